//! Parses YAML documents into JSON values.
//!
//! A first pass computes what aliases would expand to without expanding them, so an alias bomb is rejected in
//! time proportional to its text.

mod writing;

use std::collections::HashMap;

use serde::de::Error as _;
use serde_json::{Number, Value};
use serde_saphyr::granit_parser::{Event, Parser, Tag};
use serde_saphyr::{Budget, Error, Options, from_multiple_with_options};

pub use self::writing::{difference, write};

/// What aliases may add to a text of any length.
const EXPANSION_BASE: Size = Size { values: 500_000, bytes: 64 << 20 };
/// What they may add for each byte of the text.
const EXPANSION_PER_BYTE: Size = Size { values: 10, bytes: 200 };
/// What they may add at most.
const EXPANSION_MAX: Size = Size { values: 20_000_000, bytes: 1 << 30 };
/// The fields below which the user chooses the keys, so that `script` is not a task's script.
const DATA_FIELDS: [&str; 10] = [
    "payload",
    "parameters",
    "body",
    "headers",
    "env",
    "labels",
    "match",
    "matrix",
    "resources",
    "kubernetes",
];

/// The documents of a text.
#[derive(Debug, PartialEq)]
pub struct Parsed {
    /// One value for each document.
    pub documents: Vec<Value>,
    /// The numbers whose spelling is lost, in order.
    pub respelled: Vec<RespelledNumber>,
}

/// An unquoted value that is read as a number with another spelling, such as the version `1.10`.
#[derive(Debug, PartialEq, Eq)]
pub struct RespelledNumber {
    /// Its line, from 1.
    pub line: usize,
    /// The text in the input.
    pub written: String,
    /// The number that it became.
    pub read: Number,
}

/// Why a text was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// It is not valid YAML.
    Syntax,
    /// It has a number that JSON cannot hold.
    Number,
    /// It exceeds a limit on size or depth.
    Limit,
}

impl Rejection {
    /// Classifies an error of [`read`] or [`parse`].
    #[must_use]
    pub fn of(error: &Error) -> Self {
        // Errors from `serde_json` and from `scan` have no variant of their own. Further lines quote the input.
        let text = error.to_string();
        let has = |part: &str| text.lines().next().is_some_and(|message| message.contains(part));
        if has("number out of range") || has("non-finite float") {
            Self::Number
        } else if has("aliases expand to more than") || has("budget breached") {
            Self::Limit
        } else {
            Self::Syntax
        }
    }
}

/// Parses every document in a text. `yes`, `no` and `on` are strings, as in YAML 1.2, because they occur as
/// country codes and names. Digits with a leading zero are a string too, because they occur as postal codes
/// and file modes.
pub fn read(text: &str) -> Result<Vec<Value>, Box<Error>> {
    parse(text).map(|parsed| parsed.documents)
}

/// Like [`read`], and also returns the numbers that the author may have meant as text.
pub fn parse(text: &str) -> Result<Parsed, Box<Error>> {
    let allowed =
        Size { values: allowance(text, |size| size.values), bytes: allowance(text, |size| size.bytes) };
    let respelled = scan(text, allowed)?;
    let documents = from_multiple_with_options(text, options(text, allowed)).map_err(Box::new)?;
    Ok(Parsed { documents, respelled })
}

/// The lines, from 1, with a tag that parsing ignores. Its `!` was probably meant as text.
#[must_use]
pub fn lines_with_dropped_tags(text: &str) -> Vec<usize> {
    let mut lines = Vec::new();
    if !text.contains('!') {
        return lines;
    }

    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        if let Event::Scalar { tag, .. } | Event::SequenceStart { tag, .. } | Event::MappingStart { tag, .. } =
            event
            && tag.is_some_and(|tag| !is_standard(&tag))
        {
            lines.push(span.start.line());
        }
    }
    lines.dedup();
    lines
}

fn is_standard(tag: &Tag) -> bool {
    tag.core_suffix().is_some()
        || tag.original_handle() == "!!"
            && matches!(tag.suffix(), "binary" | "timestamp" | "merge" | "set" | "omap" | "pairs")
}

fn allowance(text: &str, unit: fn(Size) -> usize) -> usize {
    let earned = text.len().saturating_mul(unit(EXPANSION_PER_BYTE));
    earned.saturating_add(unit(EXPANSION_BASE)).min(unit(EXPANSION_MAX))
}

/// The parser's own limits lie above those of [`scan`], which gives the better error.
fn options(text: &str, allowed: Size) -> Options {
    // `?` and a line break are a mapping with an empty key and an empty value.
    let values = text.len().saturating_mul(3).saturating_add(allowed.values);
    let events = values.saturating_mul(3);
    let bytes = text.len().saturating_mul(2).saturating_add(allowed.bytes);
    let mut budget = Budget::default();
    budget.enforce_alias_anchor_ratio = false;
    budget.max_documents = values;
    budget.max_aliases = values;
    budget.max_anchors = values;
    budget.max_merge_keys = values;
    budget.max_nodes = values;
    budget.max_events = events;
    budget.max_recorded_anchor_events = events;
    budget.max_total_scalar_bytes = bytes;
    budget.max_recorded_anchor_bytes = bytes;
    let mut options = Options::default();
    options.budget = Some(budget);
    options.alias_limits.max_total_replayed_events = events;
    options.strict_booleans = true;
    options.leading_zero_numbers_as_strings = true;
    options
}

/// The size of a node with its aliases expanded.
#[derive(Clone, Copy, Debug, Default)]
struct Size {
    values: usize,
    bytes: usize,
}

impl Size {
    fn add(&mut self, other: Self) {
        self.values = self.values.saturating_add(other.values);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}

/// A list or mapping whose end has not been read yet.
struct OpenCollection {
    anchor: usize,
    size: Size,
    is_mapping: bool,
    children: usize,
    /// Whether it is below one of the [`DATA_FIELDS`].
    is_data: bool,
    latest_key: KeyKind,
}

/// What the value of a key is.
#[derive(Clone, Copy, PartialEq)]
enum KeyKind {
    Expression,
    Script,
    Data,
    Other,
}

/// Checks the expansion of aliases, and finds respelled numbers. Syntax errors are left to the second pass.
fn scan(text: &str, allowed: Size) -> Result<Vec<RespelledNumber>, Box<Error>> {
    let mut open: Vec<OpenCollection> = Vec::new();
    let mut anchors: HashMap<usize, Size> = HashMap::new();
    let mut expanded = Size::default();
    let mut respelled = Vec::new();
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        let line = span.start.line();
        let is_mapping = matches!(event, Event::MappingStart { .. });
        let (anchor, size) = match event {
            Event::SequenceStart { anchor_id, .. } | Event::MappingStart { anchor_id, .. } => {
                let size = Size { values: 1, bytes: 0 };
                open.push(OpenCollection {
                    anchor: anchor_id,
                    size,
                    is_mapping,
                    children: 0,
                    is_data: open
                        .last()
                        .is_some_and(|parent| parent.is_data || parent.latest_key == KeyKind::Data),
                    latest_key: KeyKind::Other,
                });
                continue;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => match open.pop() {
                Some(collection) => (collection.anchor, collection.size),
                None => continue,
            },
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                // Keys keep their spelling.
                let is_key = open.last().is_some_and(|parent| parent.is_mapping && parent.children % 2 == 0);
                if let Some(parent) = open.last_mut() {
                    if is_key {
                        parent.latest_key = match &*value {
                            "if" | "filter" | "expression" => KeyKind::Expression,
                            "script" if !parent.is_data => KeyKind::Script,
                            key if DATA_FIELDS.contains(&key) => KeyKind::Data,
                            _ => KeyKind::Other,
                        };
                    } else if let Some(tag) = &tag {
                        check_negation(parent.latest_key, tag, &value, line)?;
                    }
                }
                if style.is_plain() && tag.is_none() && !is_key {
                    let number = |read| RespelledNumber { line, written: value.to_string(), read };
                    respelled.extend(respelling(&value).map(number));
                }
                (anchor_id, Size { values: 1, bytes: value.len() })
            }
            Event::Alias { anchor_id, .. } => {
                let size = anchors.get(&anchor_id).copied().unwrap_or_default();
                expanded.add(size);
                if expanded.values > allowed.values || expanded.bytes > allowed.bytes {
                    return Err(Box::new(Error::custom(format!(
                        "line {line}: aliases expand to more than {} values or {} MiB, the limit for a file of this size",
                        allowed.values,
                        allowed.bytes >> 20
                    ))));
                }
                (0, size)
            }
            _ => continue,
        };
        if anchor != 0 {
            anchors.insert(anchor, size);
        }
        if let Some(parent) = open.last_mut() {
            parent.size.add(size);
            parent.children += 1;
        }
    }
    Ok(respelled)
}

/// Refuses `if: !parameters.dry_run` and `script: ! test -e lock`. The first word is a tag, and dropping that would remove or
/// invert the condition.
fn check_negation(key: KeyKind, tag: &Tag, value: &str, line: usize) -> Result<(), Box<Error>> {
    let text = [tag.suffix(), value].concat();
    let operands = ["(", "'", "has(", "parameters", "steps", "event", "true", "false"];
    let has_operand = operands.iter().any(|operand| text.trim_start_matches('!').starts_with(operand));
    let advice = match key {
        KeyKind::Expression if has_operand => "put the expression into double quotes",
        KeyKind::Script if !is_standard(tag) => "put the script into quotes, or below `script: |`",
        _ => return Ok(()),
    };
    Err(Box::new(Error::custom(format!("line {line}: YAML reads a leading `!` as a tag; {advice}"))))
}

/// The number that an unquoted scalar is read as, if it is spelled differently.
fn respelling(scalar: &str) -> Option<Number> {
    let unsigned = scalar.trim_start_matches(['+', '-']);
    let has_radix = matches!(unsigned.as_bytes(), [b'0', b'x' | b'X' | b'o' | b'O' | b'b' | b'B', ..]);
    let may_be_number = unsigned.starts_with(|first: char| first.is_ascii_digit() || first == '.')
        && (has_radix || unsigned.replace('_', "").parse::<f64>().is_ok());
    if !may_be_number || scalar.parse::<Number>().is_ok_and(|number| number.to_string() == scalar) {
        return None;
    }
    let documents: Vec<Value> = from_multiple_with_options(scalar, options(scalar, EXPANSION_BASE)).ok()?;
    documents.first()?.as_number().filter(|number| number.to_string() != scalar).cloned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn yaml_1_1_booleans_stay_strings() {
        let read = read("{name: y, country: no, flag: true, time: 12:30, number: 7}").expect("intact");
        assert_eq!(
            read,
            [json!({ "name": "y", "country": "no", "flag": true, "time": "12:30", "number": 7 })]
        );
    }

    #[test]
    fn a_number_keeps_its_spelling_or_is_reported() {
        let kept =
            parse("{zip: 01234, mode: 0644, 1.10: -007, a: 0, b: 0.5, c: '1.10', d: 1.2.3}").expect("valid");
        let expected = json!({ "zip": "01234", "mode": "0644", "1.10": "-007", "a": 0, "b": 0.5, "c": "1.10", "d": "1.2.3" });
        assert_eq!(kept, Parsed { documents: vec![expected], respelled: Vec::new() });
        for written in
            ["1.10", "12e3", "0x1F", "0o17", "1_000", "+4930123", "01.5", ".5", "0.12345678901234567891"]
        {
            let found = parse(&format!("a: 1\nb: [{written}]")).expect("valid").respelled;
            let found: Vec<_> = found.iter().map(|number| (number.line, number.written.as_str())).collect();
            assert_eq!(found, [(2, written)]);
        }
    }

    #[test]
    fn a_negation_is_not_dropped_as_a_tag() {
        for text in ["!parameters.a", "! parameters.a", "!!parameters.a", "!has(event.a) && b", "!(a == b)"] {
            let error = read(&format!("a: 1\nif: {text}\nb: 2")).expect_err(text).to_string();
            assert!(error.contains("line 2: YAML reads a leading `!` as a tag"), "{text}: {error}");
        }
        let kept = read("if: '!parameters.a'\nfilter: !!str true\nother: !event a").expect("valid");
        assert_eq!(kept, [json!({ "if": "!parameters.a", "filter": "true", "other": "a" })]);
    }

    #[test]
    fn a_tag_is_refused_on_a_script_and_reported_elsewhere() {
        for text in ["script: ! test -d /", "steps:\n- env: {}\n  script: !grep a b"] {
            assert!(read(text).is_err_and(|error| error.to_string().contains("as a tag")), "{text}");
        }
        let text = "script: !!str ls\nshell: ! ls\npayload: [{script: !x a}]\nb: '! a'";
        assert!(read(text).is_ok());
        assert_eq!(lines_with_dropped_tags(text), [2, 3]);
    }

    #[test]
    fn many_documents_and_many_uses_of_an_anchor_are_read() {
        assert_eq!(read(&"---\na: 1\n".repeat(2_000)).expect("valid").len(), 2_000);
        let uses = read(&format!("- &base {{a: 1}}\n{}", "- {<<: *base}\n".repeat(11_000))).expect("valid");
        assert_eq!(uses[0][11_000], json!({ "a": 1 }));
    }

    #[test]
    fn alias_bombs_are_rejected_before_they_expand() {
        let mut nested = "a0: &a0 [x]\n".to_owned();
        for level in 1..30 {
            nested += &format!("a{level}: &a{level} [{}]\n", format!("*a{}, ", level - 1).repeat(9));
        }
        let long = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a, ".repeat(2_000));
        for (text, line) in [(nested, 7), (long, 2)] {
            let error = read(&text).expect_err("a bomb");
            assert_eq!(Rejection::of(&error), Rejection::Limit);
            let error = error.to_string();
            assert!(error.contains(&format!("line {line}: aliases expand to more than")), "{error}");
        }
    }
}
