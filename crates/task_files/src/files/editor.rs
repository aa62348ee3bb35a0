//! Reads the YAML that somebody has typed into a form.

use serde_json::Value;

use super::origin::{Origin, SourceFile};
use super::reading::{Environment, FileScope, Reader};
use super::syntax::{Syntax, parse};

fn parse_one(text: &str) -> Result<(Value, Origin, Syntax), (usize, String)> {
    let file = SourceFile::new("the text", text.into());
    let (mut documents, syntax) = parse(&file).map_err(|error| {
        let (line, detail) = error.brief.unwrap_or((1, error.message));
        (line, error.advice.map(|advice| format!("{detail}; {advice}")).unwrap_or(detail))
    })?;
    if documents.len() > 1 {
        return Err((Origin::of(&file).line("/1").unwrap_or(1), "only one document is allowed".into()));
    }
    Ok((documents.pop().unwrap_or_default(), Origin::of(&file).child("0"), syntax))
}

/// Reads the YAML of one field in an editor.
///
/// # Errors
/// The line of a syntax error, from 1, and its description.
pub fn read_value(text: &str) -> Result<Value, (usize, String)> {
    let (value, origin, syntax) = parse_one(text)?;
    check_reading(syntax, &origin).map(|()| value)
}

/// Reads the YAML of one task in an editor, where it has neither variables nor files.
///
/// # Errors
/// As [`read_value`].
pub fn read_task(text: &str) -> Result<Value, (usize, String)> {
    let (mut task, origin, syntax) = parse_one(text)?;
    // What cannot be filled in stays as it is, and validation reports it.
    let mut scope = FileScope { syntax, variables: None };
    Reader::new(Environment::without_files()).expand(&mut task, &origin, &mut scope);
    check_reading(scope.syntax, &origin).map(|()| task)
}

fn check_reading(syntax: Syntax, origin: &Origin) -> Result<(), (usize, String)> {
    let first = syntax.misreadings(&origin.file).into_iter().next();
    first.map_or(Ok(()), |(bytes, detail)| Err((origin.file.line_of(bytes.start), detail)))
}

/// The line, from 1, of the value at a JSON Pointer into such a text, or of its closest ancestor.
#[must_use]
pub fn line_in_task(text: &str, pointer: &str) -> usize {
    Origin::of(&SourceFile::new("", text.into())).child("0").line(pointer).unwrap_or(1)
}
