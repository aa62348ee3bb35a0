//! Parses the text of a definition file as YAML, TOML or JSON.
//!
//! Does not contain: the meaning of a document.

use std::collections::BTreeSet;
use std::ops::Range;

use escapement_base::braces;
use escapement_formats::json::{self, JsonError};
use escapement_formats::text::odd_character;
use escapement_formats::yaml::{self, Rejection, RespelledNumber};
use serde_json::{Number, Value};

use super::origin::{Origin, SourceFile};
use crate::tasks::{Lint, Warning};

/// The key under which the TOML crate stores an unquoted date.
const TOML_DATE: &str = "$__toml_private_datetime";
/// Maximum errors of one kind for one file.
const ERRORS_MAX: usize = 20;
/// A float holds any decimal number with this many digits.
const EXACT_DIGITS: usize = 15;

/// Why no definition of a file can be read.
#[derive(Debug, Default)]
pub struct FileError {
    /// The problem, with its file, line and excerpt.
    pub message: String,
    /// How to correct it.
    pub advice: Option<&'static str>,
    /// The line and the problem alone, for an editor that shows the text itself.
    pub(super) brief: Option<(usize, String)>,
}

impl FileError {
    pub(super) fn new(message: String) -> Self {
        Self { message, ..Self::default() }
    }

    pub(super) fn advise(self, advice: &'static str) -> Self {
        Self { advice: Some(advice), ..self }
    }
}

/// What parsing has lost of a file.
pub(super) struct Syntax {
    respelled: Vec<RespelledNumber>,
    tagged_lines: Vec<usize>,
    /// The first lines of the scripts whose commands YAML has joined.
    pub(super) joined_lines: Vec<usize>,
    /// The first key of a JSON text that replaces an earlier one.
    repeated_key: Option<JsonError>,
    /// The lines and texts of the numbers whose spelling was restored.
    kept: BTreeSet<(usize, String)>,
}

impl Syntax {
    /// The text of a number or a boolean as it is written at a pointer below `origin`.
    pub(super) fn keep_spelling(&mut self, value: &Value, origin: &Origin, pointer: &str) -> String {
        let is_plain = |text: &str| !text.is_empty() && !text.contains(['"', '\'', ' ']);
        let Some((line, text)) = origin.spelling(pointer).filter(|(_, text)| is_plain(text)) else {
            return value.to_string();
        };
        self.kept.insert((line, text.to_owned()));
        text.to_owned()
    }

    /// The errors about keys, tags, numbers and scripts whose values parsing has changed, each with its bytes.
    pub(super) fn misreadings(mut self, file: &SourceFile) -> Vec<(Range<usize>, String)> {
        let mut found = Vec::new();
        if let Some(JsonError { line, column, detail, .. }) = &self.repeated_key {
            let at = file.byte_at(*line, 1) + column.saturating_sub(1);
            found.push((at..at, format!("{detail}, and only its last value would count; remove one")));
        }
        for (lines, text) in [
            (
                &self.tagged_lines,
                "YAML reads a leading `!` as a tag, and drops that word; put the value into quotes",
            ),
            (
                &self.joined_lines,
                "YAML joins these lines into one command; write `script: |`, and end a line that continues with `\\`",
            ),
        ] {
            let starts = lines.iter().take(ERRORS_MAX).map(|line| file.byte_at(*line, 1));
            found.extend(starts.map(|at| (at..at, text.to_owned())));
        }

        self.respelled.retain(|number| !self.kept.contains(&(number.line, number.written.clone())));
        for RespelledNumber { line, written, read } in self.respelled.iter().take(ERRORS_MAX) {
            let line_start = file.byte_at(*line, 1);
            let start = line_start + file.text[line_start..].find(written).unwrap_or_default();
            let text = format!(
                "{written} is read as the number {read}; write that, or put it into quotes if it is text"
            );
            found.push((start..start + written.len(), text));
        }
        if let Some(number) = self.respelled.get(ERRORS_MAX) {
            let at = file.byte_at(number.line, 1);
            found.push((
                at..at,
                format!("{} more such numbers, from here on", self.respelled.len() - ERRORS_MAX),
            ));
        }
        found
    }

    /// Adds the messages about the [misreadings](Self::misreadings), and about a character that may be one.
    pub(super) fn report(self, file: &SourceFile, errors: &mut Vec<String>, warnings: &mut Vec<Warning>) {
        errors.extend(self.misreadings(file).into_iter().map(|(bytes, text)| file.message(bytes, &text)));
        if let Some((at, text)) = odd_character_at(file) {
            warnings.extend(file.warning(at..at, Lint::Syntax.warning(text)));
        }
    }
}

/// A no-break space is valid YAML, but becomes part of a key.
fn odd_character_at(file: &SourceFile) -> Option<(usize, String)> {
    let found = odd_character(&file.text, None)?;
    let mut numbers = found.split([' ', ',']).filter_map(|word| word.parse().ok());
    let at = file.byte_at(numbers.next()?, numbers.next()?);
    Some((at, found))
}

/// Parses the documents of a file that are not empty. Without a known extension it is YAML, a superset of JSON.
pub(super) fn parse(file: &SourceFile) -> Result<(Vec<Value>, Syntax), FileError> {
    let text = &file.text;
    let mut tagged_lines = Vec::new();
    let mut repeated_key = None;
    let (mut documents, respelled) = match file.extension.as_deref() {
        Some("toml") if file.is_blank() => return Err(FileError::new(format!("{} is empty", file.name))),
        Some("toml") => {
            let document = toml::from_str(text).map_err(|error| {
                syntax_error(file, error.span().map(|bytes| bytes.start), "is not TOML", error.message())
            })?;
            (vec![dated(document)], Vec::new())
        }
        Some("json") => {
            let document = serde_json::from_str(text).map_err(|error| {
                let at = file.byte_at(error.line(), 1) + error.column().saturating_sub(1);
                syntax_error(file, Some(at), "is not JSON", &error.to_string())
            })?;
            repeated_key = json::parse(text.as_bytes()).err().filter(|error| error.detail.contains("twice"));
            (vec![document], rounded_numbers(text))
        }
        _ => {
            let parsed = yaml::parse(text).map_err(|error| yaml_error(file, &error))?;
            tagged_lines = yaml::lines_with_dropped_tags(text);
            (parsed.documents, parsed.respelled)
        }
    };
    documents.retain(|document| !document.is_null());
    Ok((
        documents,
        Syntax { respelled, tagged_lines, joined_lines: Vec::new(), repeated_key, kept: BTreeSet::new() },
    ))
}

fn syntax_error(file: &SourceFile, at: Option<usize>, problem: &str, detail: &str) -> FileError {
    let mut brief = None;
    let mut message = match at.filter(|_| !file.is_blank()) {
        Some(at) => {
            let detail = detail.rsplit_once(" at line ").map_or(detail, |(detail, _)| detail);
            // The end of the file is shown at its last line.
            let at = at.min(file.text.trim_end().len());
            brief = Some((file.line_of(at), detail.to_owned()));
            file.message(at..at, &format!("the file {problem}: {detail}"))
        }
        None => format!("{} {problem}: {detail}", file.name),
    };
    if let Some((at, text)) = odd_character_at(file) {
        message += &format!("\nwarning: {}", file.message(at..at, &text));
    }
    FileError { message, advice: None, brief }
}

fn yaml_error(file: &SourceFile, error: &serde_saphyr::Error) -> FileError {
    let place = error.location().map(|location| (location.line() as usize, location.column() as usize));
    let line =
        place.and_then(|(number, _)| file.text.lines().nth(number.checked_sub(1)?)).unwrap_or_default();
    let at = place.map(|(line, column)| file.byte_at(line, column));
    // The parser's advice about its own options is of no use to the author of a file.
    let detail =
        error.without_snippet().to_string().replace(", set DuplicateKeyPolicy in Options if acceptable", "");
    let failure = |problem| syntax_error(file, at, problem, &detail);
    match Rejection::of(error) {
        Rejection::Number => failure("has a number that is out of range")
            .advise("put the number into quotes to keep it as text"),
        Rejection::Limit => failure("exceeds a size limit").advise("use fewer aliases or less nesting"),
        Rejection::Syntax if has_unquoted_schedule(line) => failure("is not YAML")
            .advise("put the expression into quotes, such as \"*/5 * * * *\" or \"@daily\""),
        Rejection::Syntax if braces::occur_in(line) => failure("is not YAML")
            .advise("put a value with a reference into quotes, such as \"{{vars.database}}\""),
        Rejection::Syntax => failure("is not YAML"),
    }
}

/// Whether a line has a schedule that YAML misreads: `*` starts an alias, `@` is reserved, and a comma ends a
/// value between braces.
fn has_unquoted_schedule(line: &str) -> bool {
    line.match_indices(": ").any(|(at, separator)| {
        let value = line[at + separator.len()..].trim_start();
        let is_list = value.split(' ').next().is_some_and(|word| word.trim_end_matches(',').contains(','));
        let is_expression = line[..at].ends_with("expression") && !value.starts_with(['"', '\'']);
        ["@", "* ", "*/", "*,"].iter().any(|start| value.starts_with(start))
            || is_expression && (is_list || value.contains(" *"))
    })
}

/// The numbers in valid JSON that have too many digits to be kept.
fn rounded_numbers(text: &str) -> Vec<RespelledNumber> {
    let mut found = Vec::new();
    // A JSON string has no line break, so each line starts outside of one.
    for (line, content) in (1..).zip(text.lines()) {
        let mut is_quoted = false;
        let mut is_escaped = false;
        let is_separator = |character: char| {
            is_quoted ^= character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            is_quoted || !matches!(character, '0'..='9' | '.' | '-' | '+' | 'e' | 'E')
        };
        for written in content.split(is_separator).filter(|token| token.len() > EXACT_DIGITS) {
            let read = written.parse::<Number>().ok().filter(|read| read.to_string() != written);
            found.extend(read.map(|read| RespelledNumber { line, written: written.to_owned(), read }));
        }
    }
    found
}

/// Converts TOML dates to strings, as the API expects.
fn dated(value: Value) -> Value {
    match value {
        Value::Object(fields) => match fields.get(TOML_DATE) {
            Some(date) => date.clone(),
            None => fields.into_iter().map(|(name, value)| (name, dated(value))).collect(),
        },
        Value::Array(items) => items.into_iter().map(dated).collect(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(name: &str, text: &str) -> String {
        let failure = parse(&SourceFile::new(name, text.into())).err().expect(text);
        format!("{} {:?}", failure.message, failure.advice)
    }

    #[test]
    fn a_syntax_error_has_its_position() {
        assert!(error("f.json", "{\n  a").contains("f.json:2:3: the file is not JSON: "));
        assert!(error("f.toml", "a = 1\nb = ").contains("f.toml:2:4: the file is not TOML: "));
        assert!(error("f", "a: 1\n---\nb: *c").contains("f:3:4: the file is not YAML: "));
        assert!(error("f", "name: {{vars.a}}-b").contains("put a value with a reference into quotes"));
    }

    #[test]
    fn an_unquoted_schedule_gets_advice() {
        let is_advised = |text: &str| error("f", text).contains("put the expression into quotes");
        for expression in ["* * * * *", "*/5 * * * *", "@daily", "@every 5m"] {
            assert!(is_advised(&format!("trigger:\n  expression: {expression}\nname: a\n")), "{expression}");
            assert!(is_advised(&format!("trigger: {{expression: {expression}}}")), "{expression}");
        }
        assert!(!is_advised("retry: *misspelled"));
    }

    #[test]
    fn valid_yaml_is_not_reported_as_a_syntax_error() {
        let bomb = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a, ".repeat(2_000));
        for (text, expected) in [
            ("payload: {big: 123456789012345678901234567890}", "put the number into quotes"),
            ("a: .inf", "put the number into quotes"),
            (&bomb, "f exceeds a size limit"),
        ] {
            let error = error("f", text);
            assert!(error.contains(expected) && !error.contains("not YAML"), "{error}");
        }
        assert!(error("f", "a: [number out of range").contains("is not YAML"));
    }

    #[test]
    fn json_numbers_that_lose_digits_are_found() {
        let text = r#"{"a": "\" 123456789012345678901234 \\", "b": 18446744073709551615, "c": 1.10,
                       "d": 123456789012345678901234}"#;
        let found: Vec<_> =
            rounded_numbers(text).into_iter().map(|number| (number.line, number.written)).collect();
        assert_eq!(found, [(2, "123456789012345678901234".to_owned())]);
    }
}
