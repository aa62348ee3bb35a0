//! Converts output to YAML, names or ids.
//!
//! Commands print machine-readable output as one JSON value per line, which is converted here as it is
//! written.

use std::io::{self, Write};

use serde_json::Value;

use crate::table::visible;

/// The target format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// YAML documents.
    Yaml,
    /// One name per line, or the id if there is no name.
    Names,
    /// One id per line, or the name if there is no id.
    Ids,
}

/// A writer that converts JSON lines to another format.
pub struct Converter<W> {
    to: W,
    form: Form,
    line: Vec<u8>,
}

impl<W: Write> Converter<W> {
    /// Writes to `to` in this form.
    pub fn new(to: W, form: Form) -> Self {
        Self { to, form, line: Vec::new() }
    }

    fn convert(&mut self) -> io::Result<()> {
        let line = std::mem::take(&mut self.line);
        // Anything that is not JSON passes through unchanged.
        let Ok(value) = serde_json::from_slice::<Value>(&line) else { return self.to.write_all(&line) };
        match self.form {
            Form::Yaml => {
                let text = serde_saphyr::to_string(&value).map_err(io::Error::other)?;
                write!(self.to, "---\n{text}")
            }
            Form::Names => self.names(&value, ["name", "id"]),
            Form::Ids => self.names(&value, ["id", "name"]),
        }
    }

    fn names(&mut self, value: &Value, fields: [&str; 2]) -> io::Result<()> {
        let list = value["items"].as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        for item in list {
            let name = fields.iter().find_map(|field| match &item[*field] {
                Value::String(name) => Some(visible(name)),
                Value::Number(number) => Some(number.to_string()),
                _ => None,
            });
            name.map_or(Ok(()), |name| writeln!(self.to, "{name}"))?;
        }
        Ok(())
    }
}

impl<W: Write> Write for Converter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(line);
            if line.ends_with(b"\n") {
                self.convert()?;
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(form: Form, text: &str) -> String {
        let mut out = Vec::new();
        Converter::new(&mut out, form).write_all(text.as_bytes()).expect("memory");
        String::from_utf8(out).expect("a text")
    }

    #[test]
    fn json_is_converted_to_yaml_or_names() {
        let list = "{\"items\":[{\"id\":\"7\",\"name\":\"a\"},{\"id\":\"8\"},{\"name\":\"c\"}],\"next_cursor\":null}\n";
        assert_eq!(converted(Form::Names, list), "a\n8\nc\n");
        assert_eq!(converted(Form::Ids, list), "7\n8\nc\n");
        assert_eq!(converted(Form::Ids, "{\"id\":4}\n"), "4\n");
        assert_eq!(
            converted(Form::Yaml, "{\"cron\":\"* * * * *\"}\n{}\n"),
            "---\ncron: \"* * * * *\"\n---\n{}\n"
        );
    }
}
