//! Converts between a field's JSON value and the text in its form control.

use escapement_base::timestamp::Timestamp;
use escapement_schedule::local_time;
use escapement_task_files::files::read_value;
use serde_json::{Map, Value, json};

use super::{Context, phrases, yaml};

/// How a value is written in the form.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Control {
    Text,
    /// Text whose line breaks and white space matter.
    Script,
    Number,
    Time,
    /// One of these words, which are separated by spaces. The first is the default; an empty one omits the field.
    Choice(&'static str),
    Flag,
    /// Whether an object exists, even without fields.
    Presence,
    /// Strings, separated by commas.
    Words,
    /// Numbers and percentages, separated by commas.
    Sizes,
    /// One string per line.
    Lines,
    /// One `name=value` per line.
    Pairs,
    Yaml,
}

impl Control {
    pub(super) fn is_multiline(self) -> bool {
        matches!(self, Self::Script | Self::Lines | Self::Pairs | Self::Yaml)
    }

    pub(super) fn is_checkbox(self) -> bool {
        matches!(self, Self::Flag | Self::Presence)
    }

    /// Removes the differences that a browser introduces when it submits an untouched control.
    pub(super) fn normalize(self, text: &str) -> String {
        let text = text.replace("\r\n", "\n").replace('\r', "\n").replace('\0', "\u{fffd}");
        if self.is_multiline() { text } else { text.trim().to_owned() }
    }

    pub(super) fn show(self, value: &Value, context: &Context) -> String {
        match (self, value) {
            (Self::Choice(words), Value::Null) => words.split(' ').next().unwrap_or_default().into(),
            (_, Value::Null) | (Self::Flag, Value::Bool(false)) => String::new(),
            (Self::Flag | Self::Presence, _) => "true".into(),
            (Self::Yaml, _) => yaml::write(value),
            (Self::Time, Value::String(text)) => {
                let local = Timestamp::parse(text).ok().and_then(|at| local_time(context.zone, at));
                local.map_or_else(|| text.clone(), |at| at.format("%Y-%m-%d %H:%M:%S").to_string())
            }
            (Self::Words | Self::Sizes, Value::Array(items)) => {
                items.iter().map(plain).collect::<Vec<_>>().join(", ")
            }
            (Self::Lines, Value::Array(items)) => items.iter().map(quote).collect::<Vec<_>>().join("\n"),
            (Self::Pairs, Value::Object(pairs)) => {
                let line = |(name, value): (&String, &Value)| match name.contains('=') {
                    true => format!("{}={}", json!(name).to_string().replace('=', "\\u003d"), quote(value)),
                    false => format!("{}={}", quote(&json!(name)), quote(value)),
                };
                pairs.iter().map(line).collect::<Vec<_>>().join("\n")
            }
            _ => plain(value),
        }
    }

    /// The value of a text, or null if it is empty. Types and ranges are left to the API's validation.
    pub(super) fn read(self, text: &str, context: &Context) -> Result<Value, String> {
        if text.trim().is_empty() {
            return Ok(Value::Null);
        }
        let items = |separator: char| text.split(separator).map(str::trim).filter(|item| !item.is_empty());
        let number = |text: &str| text.parse().map_or_else(|_| text.into(), Value::Number);
        Ok(match self {
            Self::Text | Self::Script | Self::Choice(_) => text.into(),
            Self::Number => number(text),
            Self::Time => phrases::instant(text, context.now, context.zone)
                .ok_or_else(|| {
                    format!(
                        "not a time in {}; write `2027-01-31 08:00`, `tomorrow at 9:00` or `in 30m`",
                        context.zone
                    )
                })?
                .to_string()
                .into(),
            Self::Flag => true.into(),
            Self::Presence => json!({}),
            Self::Words => items(',').collect(),
            Self::Sizes => items(',').map(number).collect(),
            Self::Lines => items('\n').map(unquote).collect(),
            Self::Pairs => {
                let mut pairs = Map::new();
                for line in items('\n') {
                    let (name, value) = line.split_once('=').ok_or("write each line as `name=value`")?;
                    if pairs.insert(unquote(name), unquote(value).into()).is_some() {
                        return Err(format!("`{name}` is given twice"));
                    }
                }
                pairs.into()
            }
            Self::Yaml => read_value(text).map_err(|(line, detail)| format!("line {line}: {detail}"))?,
        })
    }
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Quotes an item that would otherwise change when another line of its control is edited.
fn quote(value: &Value) -> String {
    let text = plain(value);
    let is_safe = !text.is_empty() && !text.contains(char::is_control) && unquote(&text) == text;
    if is_safe { text } else { value.to_string() }
}

fn unquote(text: &str) -> String {
    serde_json::from_str(text).unwrap_or_else(|_| text.trim().to_owned())
}
