//! Where a definition is written, and messages about it with the file, the line and an excerpt.
//!
//! Invariant: a message is safe for a terminal, and its excerpt has no value that looks like a credential, because
//! it often ends up in a CI log.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use escapement_base::braces;
use escapement_base::json::steps;
use escapement_domain::tasks::parameter_kinds::MASK;
use escapement_formats::json::{escaped, nearest, shown};
use escapement_formats::text::visible;
use escapement_security::credentials::is_credential_name;
use escapement_security::masking::{is_switch, masked_ranges};

use super::positions::{Position, Positions};
use super::silencing::{Silence, silences};
use crate::tasks::{Lint, Warning};

/// How much of a long line is shown on each side of the place, in bytes.
const CONTEXT_BYTES: usize = 80;
/// How much of a line is searched for credentials and counted for the column. Generated JSON may be one line.
const LINE_BYTES_MAX: usize = 1_024;

/// The text of a definition file.
#[derive(Debug, Default)]
pub struct SourceFile {
    /// Its name in messages.
    pub(super) name: String,
    /// Its extension, in lower case.
    pub extension: Option<String>,
    /// The directory to which its paths are relative.
    pub(super) directory: PathBuf,
    pub(super) text: String,
    // Most files cause no message, and are never indexed.
    positions: OnceLock<Positions>,
    line_starts: OnceLock<Vec<usize>>,
    silences: OnceLock<Vec<Silence>>,
}

impl SourceFile {
    /// `name` is a path, or a description such as `standard input`.
    pub fn new(name: &str, text: String) -> Arc<Self> {
        let path = PathBuf::from(name);
        Arc::new(Self {
            name: name.to_owned(),
            extension: path.extension().map(|extension| extension.to_string_lossy().to_ascii_lowercase()),
            directory: path.parent().map(PathBuf::from).unwrap_or_default(),
            text,
            ..Self::default()
        })
    }

    /// Whether it has only white space and comments.
    pub fn is_blank(&self) -> bool {
        self.text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#'))
    }

    /// The same file, to be read as JSON whatever its extension.
    pub fn as_json(&self) -> Arc<Self> {
        let Self { name, directory, text, .. } = self;
        let extension = Some("json".into());
        Arc::new(Self {
            name: name.clone(),
            extension,
            directory: directory.clone(),
            text: text.clone(),
            ..Self::default()
        })
    }

    fn line_starts(&self) -> &[usize] {
        self.line_starts.get_or_init(|| {
            let mut starts = vec![0];
            for (at, byte) in self.text.bytes().enumerate() {
                if byte == b'\n' || byte == b'\r' && !self.text[at..].starts_with("\r\n") {
                    starts.push(at + 1);
                }
            }
            starts
        })
    }

    /// The number of the line with this byte, from 1.
    pub(super) fn line_of(&self, byte: usize) -> usize {
        self.line_starts().partition_point(|start| *start <= byte)
    }

    /// The byte at a line and a column in characters, both from 1.
    pub(super) fn byte_at(&self, line: usize, column: usize) -> usize {
        let start = self.line_starts().get(line.saturating_sub(1)).copied().unwrap_or(self.text.len());
        let mut characters = self.text[start..].char_indices();
        characters.nth(column.saturating_sub(1)).map_or(self.text.len(), |(at, _)| start + at)
    }

    fn silences(&self) -> &[Silence] {
        self.silences.get_or_init(|| silences(&self.text))
    }

    fn is_silenced(&self, byte: usize, lint: Lint) -> bool {
        self.silences()
            .iter()
            .any(|silence| silence.name == lint.name() && silence.covered.contains(&self.line_of(byte)))
    }

    /// A warning about these bytes, unless a comment silences it.
    pub(super) fn warning(&self, bytes: Range<usize>, warning: Warning) -> Option<Warning> {
        let is_shown = !self.is_silenced(bytes.start, warning.lint);
        is_shown.then(|| Warning { text: self.message(bytes, &warning.to_string()), ..warning })
    }

    /// Warns of the comments that name no warning.
    pub(super) fn unknown_silences(&self) -> Vec<Warning> {
        let names = Lint::names();
        let unknown = self.silences().iter().filter(|silence| !names.contains(&silence.name.as_str()));
        let warning = |Silence { name, line, .. }: &Silence| {
            let advice =
                nearest(name, &names).map(|near| format!("; did you mean `{near}`?")).unwrap_or_default();
            let text = match name.is_empty() {
                true => "this comment silences nothing; add the name of a warning".into(),
                false => format!("no warning is named `{}`{advice}", shown(name)),
            };
            let at = self.byte_at(*line, 1);
            self.warning(at..at, Lint::UnknownWarning.warning(text))
        };
        unknown.filter_map(warning).collect()
    }

    /// Formats `FILE:LINE:COLUMN: text`, followed by the line with these bytes marked.
    pub(super) fn message(&self, bytes: Range<usize>, text: &str) -> String {
        let at = self.text.floor_char_boundary(bytes.start);
        let number = self.line_of(at);
        let line_start = self.line_starts()[number - 1];
        let start = self.text.ceil_char_boundary(line_start.max(at.saturating_sub(LINE_BYTES_MAX)));
        let end = self.text.floor_char_boundary(at + LINE_BYTES_MAX);
        let line = self.text[start..end].split(['\n', '\r']).next().unwrap_or_default();
        let column = start - line_start + self.text[start..at].chars().count() + 1;

        let marked = at - start..bytes.end.max(at + 1) - start;
        let (excerpt, marks) = excerpt(line, &marked);
        let heading = visible(&format!("{}:{number}:{column}: {text}", self.name));
        let margin = " ".repeat(number.to_string().len());
        format!("{heading}\n  {number} | {excerpt}\n  {margin} | {marks}")
    }
}

/// The part of a line around the marked bytes, and the marks to print below it.
fn excerpt(line: &str, marked: &Range<usize>) -> (String, String) {
    let start = line.floor_char_boundary(marked.start.saturating_sub(CONTEXT_BYTES));
    let end = line.floor_char_boundary(marked.start + CONTEXT_BYTES);
    let mut hidden = credentials(line);
    hidden.retain(|bytes| bytes.start < end && bytes.end > start);

    let mut excerpt = if start > 0 { "…" } else { "" }.to_owned();
    let mut marks = " ".repeat(excerpt.chars().count());
    let is_hidden = |at: usize| hidden.iter().any(|bytes| bytes.contains(&at));
    for (at, character) in line[start..end].char_indices().map(|(at, character)| (start + at, character)) {
        let piece = match is_hidden(at) {
            true if at > start && is_hidden(at - 1) => continue,
            true => MASK.to_owned(),
            false if character.is_control() => " ".to_owned(),
            false => character.to_string(),
        };
        marks += &if marked.contains(&at) { "^" } else { " " }.repeat(piece.chars().count());
        excerpt += &piece;
    }

    if end < line.len() {
        excerpt.push('…');
    }
    if !marks.contains('^') {
        marks.push('^');
    }
    marks.truncate(marks.trim_end().len());
    (excerpt, marks)
}

/// The bytes of a line that look like credentials: those that are masked in any text, the private parts of URLs, and the
/// values of fields with a telling name, which only the syntax of the file delimits.
fn credentials(line: &str) -> Vec<Range<usize>> {
    let mut found = masked_ranges(line);
    let mut end = 0;
    for piece in line.split_inclusive(|it: char| !it.is_ascii_alphanumeric() && !matches!(it, '_' | '-')) {
        let word = piece.trim_end_matches(|it: char| !it.is_ascii_alphanumeric());
        let before = &line[..end];
        let rest = &line[end + word.len()..];
        end += piece.len();

        if let Some(url) = rest.strip_prefix("://") {
            let start = line.len() - url.len();
            let url =
                url.split([' ', '"', '\'']).next().unwrap_or_default().trim_end_matches([',', '}', ']']);
            found.extend(
                url.rfind('@').filter(|at| !braces::occur_in(&url[..*at])).map(|at| start..start + at),
            );
            // The path of a chat's webhook is its credential.
            let path = url.find('/').filter(|at| {
                ["hook", "logic.azure", "powerplatform"].iter().any(|it| url[..*at].contains(it))
            });
            found.extend(path.map(|at| start + at + 1..start + url.len()));
            continue;
        }

        let name = word.trim_start_matches('-');
        if is_credential_name(name) || name == "routing_key" {
            found.extend(field_value(line, before, word, rest));
        }
    }
    found
}

/// The bytes of the value, if `word` is the name of a field or an option in a list. `before` and `rest` are the line
/// around the word.
fn field_value(line: &str, before: &str, word: &str, rest: &str) -> Option<Range<usize>> {
    const QUOTES: [char; 2] = ['"', '\''];
    let mut before = before.trim_end_matches(|it: char| it.is_alphanumeric() || it == '.');
    let mut rest = rest;
    if let Some(after_quote) = rest.strip_prefix(QUOTES) {
        before = before.strip_suffix(QUOTES)?;
        rest = after_quote;
    }
    let is_key = before.trim_end().chars().next_back().is_none_or(|it| "{[,-#".contains(it));
    let rest = rest.trim_start();
    let value = rest.strip_prefix([':', '=', ','])?.trim_start();
    let is_field = match &rest[..1] {
        ":" => is_key,
        "=" => value.starts_with(QUOTES),
        _ => word.starts_with("--"),
    };
    if !is_field {
        return None;
    }

    let mut start = line.len() - value.len();
    let text = match value.chars().next() {
        Some(quote @ ('"' | '\'')) => {
            start += 1;
            let inside = &value[1..];
            let is_end =
                |at: &usize| !inside[..*at].ends_with(['\\', quote]) && !inside[at + 1..].starts_with(quote);
            &inside[..inside.match_indices(quote).map(|(at, _)| at).find(is_end).unwrap_or(inside.len())]
        }
        _ if line[..start].contains(['{', '[']) => value.split([',', '}', ']']).next()?,
        _ => value,
    };
    // A reference is no credential, and it is often what the message is about.
    let is_literal = !braces::occur_in(text) && !value.starts_with(['{', '[']) && !is_switch(text);
    is_literal.then_some(start..start + text.len())
}

/// A value in a file, such as a task.
#[derive(Clone, Debug)]
pub struct Origin {
    pub(super) file: Arc<SourceFile>,
    /// Its JSON Pointer in the list of the file's documents.
    pub(super) pointer: String,
}

impl Origin {
    /// The list of a file's documents.
    pub(super) fn of(file: &Arc<SourceFile>) -> Self {
        Self { file: file.clone(), pointer: String::new() }
    }

    /// A source without a text, such as an importer.
    pub fn named(name: &str) -> Self {
        Self::of(&SourceFile::new(name, String::new()))
    }

    /// A field or an element of this value.
    pub fn child(&self, step: &str) -> Self {
        Self { file: self.file.clone(), pointer: format!("{}/{}", self.pointer, escaped(step)) }
    }

    fn position(&self, pointer: &str) -> Option<Position> {
        let SourceFile { extension, text, positions, .. } = &*self.file;
        let positions = positions.get_or_init(|| match extension.as_deref() {
            Some("toml") => Positions::of_toml(text),
            _ => Positions::of_yaml(text),
        });
        let path = steps(&format!("{}{pointer}", self.pointer)).filter(|_| pointer.starts_with('/'));
        positions.find(&path.or_else(|| steps(&self.pointer))?)
    }

    /// The line and the text of the scalar at a pointer below this value.
    pub(super) fn spelling(&self, pointer: &str) -> Option<(usize, &str)> {
        let bytes = self.position(pointer).filter(|position| position.is_exact)?.value;
        Some((self.file.line_of(bytes.start), self.file.text.get(bytes)?))
    }

    /// The first byte of the value at a pointer below this value.
    pub fn start_of(&self, pointer: &str) -> Option<usize> {
        Some(self.position(pointer)?.value.start)
    }

    /// The line of the value at a pointer below this value, or of its closest ancestor.
    pub(super) fn line(&self, pointer: &str) -> Option<usize> {
        let Position { key, value, .. } = self.position(pointer)?;
        Some(self.file.line_of(key.unwrap_or(value).start))
    }

    /// `FILE:LINE`.
    pub fn place(&self) -> String {
        let name = &self.file.name;
        self.line("").map_or_else(|| name.clone(), |line| format!("{name}:{line}"))
    }

    /// The bytes that a message about a pointer below this value marks, and the alias that leads there.
    fn marked(&self, pointer: &str, text: &str) -> Option<(Range<usize>, Option<usize>)> {
        let Position { key, value, alias, is_exact } = self.position(pointer)?;
        let written = self.file.text.get(value.clone()).unwrap_or_default();
        let bytes = match (part_named_by(text, written), key) {
            (Some(part), _) => value.start + part.start..value.start + part.end,
            (None, Some(key)) if is_exact => key.start..key.end.max(value.end),
            (None, Some(key)) => key,
            (None, None) => value,
        };
        Some((bytes, alias))
    }

    /// A message that is located at a pointer below this value.
    pub fn message(&self, pointer: &str, text: &str) -> String {
        let Some((bytes, alias)) = self.marked(pointer, text) else {
            return visible(&format!("{}: {text}", self.file.name));
        };
        let mut message = self.file.message(bytes, text);
        if let Some(alias) = alias {
            message += &format!("\n  note: it is included by the alias on line {}", self.file.line_of(alias));
        }
        message
    }

    /// A warning that is located in the same way, unless a comment silences it there or at its alias.
    pub fn warning(&self, pointer: &str, warning: Warning) -> Option<Warning> {
        let places = self
            .marked(pointer, &warning.text)
            .into_iter()
            .flat_map(|(bytes, alias)| alias.into_iter().chain([bytes.start]));
        let is_shown = places.into_iter().all(|byte| !self.file.is_silenced(byte, warning.lint));
        if !is_shown {
            return None;
        }

        let mut text = self.message(pointer, &warning.to_string());
        // An excerpt masks by the names in its line. The name may be in another line, and a step may declare an input of
        // any name.
        if warning.lint == Lint::PlainCredential
            && let Some(end) = text.find('\n')
            && (pointer.contains("/with/") || !text[end..].contains(MASK))
        {
            text.truncate(end);
        }
        Some(Warning { text, ..warning })
    }

    /// A message about a field of `subject`, which is this value. The pointer may be empty.
    pub fn about(&self, subject: &str, pointer: &str, text: &str) -> String {
        self.message(pointer, &text_about(subject, pointer, text))
    }
}

/// A message about the field of `subject` at a pointer, which may be empty.
pub fn text_about(subject: &str, pointer: &str, text: &str) -> String {
    let separator = if pointer.is_empty() { "" } else { ": " };
    format!("{subject}: {pointer}{separator}{text}")
}

/// The part of a long string, such as a script, that a message names: a reference in quotes, or a line of a block.
fn part_named_by(message: &str, written: &str) -> Option<Range<usize>> {
    let mut references = message.split('`').skip(1).step_by(2).filter(|quoted| braces::occur_in(quoted));
    if let Some((start, quoted)) = references.find_map(|quoted| Some((written.find(quoted)?, quoted))) {
        return Some(start..start + quoted.len());
    }

    let number: usize = message.split_once(": line ")?.1.split_once(':')?.0.parse().ok()?;
    let skipped =
        number.checked_sub(usize::from(!written.starts_with('|'))).filter(|_| written.contains('\n'))?;
    let start: usize = written.split_inclusive('\n').take(skipped).map(str::len).sum();
    let line = written[start..].lines().next()?;
    Some(start + line.len() - line.trim_start().len()..start + line.len())
}

/// Splits a message such as `/retry: has no effect` into its JSON Pointer, which may be empty, and the rest.
pub fn split_pointer(message: &str) -> (&str, &str) {
    message.split_once(": ").filter(|_| message.starts_with('/')).unwrap_or(("", message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(name: &str, text: &str, pointer: &str) -> String {
        Origin::of(&SourceFile::new(name, text.into())).message(pointer, "wrong")
    }

    #[test]
    fn a_field_is_marked_in_each_format() {
        let expected = "a.yaml:5:11: wrong\n  5 |   größe: {neds: one}\n    |           ^^^^^^^^^";
        assert_eq!(
            message("a.yaml", "a: 1\r\n---\r\n---\r\nb:\r\n  größe: {neds: one}\r\n", "/1/b/größe/neds"),
            expected
        );
        assert!(message("a.json", "{\n\t\"a\": [1,\n\t\t2]\n}", "/0/a/1").starts_with("a.json:3:3: "));
        assert!(message("a.toml", "[[a]]\nb = 1\n[[a]]\nb = 2", "/0/a/1/b").starts_with("a.toml:4:1: "));
        assert!(message("f", "a: 1\nb:\n  c: 2", "/0/b/missing").starts_with("f:2:1: "));
        assert!(message("f", "a: 1\n'x-{{vars.y}}':\n  c: 2", "/0/x-1/c").starts_with("f:3:3: "));
        assert_eq!(Origin::named("import").message("/name", "wrong"), "import: wrong");
    }

    #[test]
    fn a_merged_field_is_found_at_its_anchor() {
        let text = "a: &a {x: 1, y: 1}\nb: &b {<<: *a, x: 2, z: 2}\nc:\n  <<: [*b, *a]\n  z: 3\n";
        for (field, line, is_merged) in [("x", 2, true), ("y", 1, true), ("z", 5, false)] {
            let found = message("f", text, &format!("/0/c/{field}"));
            assert!(found.starts_with(&format!("f:{line}:")), "{found}");
            assert_eq!(found.ends_with("the alias on line 4"), is_merged, "{found}");
        }
    }

    #[test]
    fn an_excerpt_hides_only_the_credential() {
        for line in [
            r#"- {script: "export PGPASSWORD=hunter2; psql"}"#,
            r#"script: "PGPASSWORD=\"hunter2\" psql""#,
            r#"script: "curl -H 'Authorization: Bearer hunter2' h""#,
            r#"env: {USE_TOKEN: "true", TOKEN: 'hunter2'}"#,
            r#"email.password = "hunter2" # visible"#,
            "password = os.environ['PW']",
        ] {
            assert_eq!(excerpt(line, &(0..1)).0, line.replace("hunter2", MASK));
        }
    }

    #[test]
    fn a_warning_about_a_credential_has_no_excerpt_that_shows_it() {
        let origin = Origin::of(&SourceFile::new("f", "args:\n- --password\n- hunter2\n".into()));
        let warning = origin.warning("/0/args/1", Lint::PlainCredential.warning("plain".into()));
        assert!(!warning.expect("not silenced").text.contains("hunter2"));
    }

    #[test]
    fn an_excerpt_hides_credentials_and_is_short() {
        for line in [
            "DB_PASSWORD: hunter2, hunter2",
            "env: {TOKEN: 'hunter2''s, hunter2', visible: 1}",
            r#"{"Authorization": "Bearer \" hunter2", "visible": 1}"#,
            "args: [--password, hunter2, visible]",
            "url: https://ada:hunter2@visible/?token=hunter2",
            "channel: {url: https://hooks.slack.com/hunter2, visible: 1}",
        ] {
            let (shown, _) = excerpt(line, &(0..1));
            assert!(
                !shown.contains("hunter") && shown.contains("visible") == line.contains("visible"),
                "{shown}"
            );
        }
        let reference = r#"PASSWORD: "{{secret.x}}""#;
        assert_eq!(excerpt(reference, &(0..1)).0, reference);
        assert!(message("f", &format!("[{}]", "ü, ".repeat(9_000)), "/0/5000").len() < 500);
    }
}
