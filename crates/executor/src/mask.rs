//! Replaces the values of an attempt's secrets with `***` in its output, result and error.
//!
//! Encoders differ in which characters they escape, so the encoded forms of a value cannot be listed. The
//! text is decoded instead, in each supported encoding, and the decoded bytes are searched for the plain
//! value.
//!
//! Programs and servers often print a value cut short, so a long prefix is masked like the value. Prefixes are states
//! of the same automaton, and cost nothing extra.
//!
//! Invariants: text is masked before it is split or truncated. Time is linear in the text and memory is
//! linear in the values. Values shorter than [`VALUE_BYTES_MIN`] are not masked, because they would match
//! almost any text.

mod automaton;
mod escape;
mod matcher;
mod public_start;
mod search;
mod stream;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use automaton::{Automaton, Pattern};
use escapement_actors::ports::{AttemptEnd, AttemptFailure, Finished};
use escapement_base::json::{Alteration, Json};
use escapement_base::limits::STEP_RESULTS_BYTES_MAX;
use public_start::public_bytes;
pub(super) use search::{FileSearch, SecretSearch};
pub(super) use stream::{Ending, MaskedStream};

/// Length of the shortest value, or line of a value, that is masked.
const VALUE_BYTES_MIN: usize = 4;
/// Length of the shortest prefix that is masked, without the public start of its value.
const PREFIX_BYTES_MIN: usize = 16;
const REPLACEMENT: &str = "***";

/// The values to mask for one attempt. The default masks nothing. Cloning is cheap.
#[derive(Clone, Default)]
pub(crate) struct Mask(Option<Arc<Values>>);

struct Values {
    automaton: Arc<Automaton>,
    /// Values that a result can contain as JSON rather than inside a string, in canonical form.
    documents: BTreeSet<String>,
}

/// Shells and most readers strip the white space around a value.
fn trimmed(value: &str) -> &str {
    Some(value.trim()).filter(|whole| whole.len() >= VALUE_BYTES_MIN).unwrap_or(value)
}

impl Mask {
    /// Masks each value as a whole, each of its lines, and the long prefixes of both.
    pub(crate) fn of<'a>(values: impl IntoIterator<Item = &'a str>) -> Self {
        let mut patterns = BTreeSet::<&str>::new();
        let mut documents = BTreeSet::new();
        for value in values.into_iter().filter(|value| value.len() >= VALUE_BYTES_MIN) {
            let whole = trimmed(value);
            let lines = value.lines().map(str::trim).filter(|line| line.len() >= VALUE_BYTES_MIN);
            patterns.extend(lines.chain([whole]));
            if whole.len() <= STEP_RESULTS_BYTES_MAX {
                documents.extend(Json::parse(whole).map(|json| json.to_string()));
            }
        }
        // SQL and CSV double a quote, and a server's error repeats the statement.
        let mut doubled = BTreeSet::new();
        for (quote, pair) in [('\'', "''"), ('"', "\"\"")] {
            doubled.extend(patterns.iter().filter(|it| it.contains(quote)).map(|it| it.replace(quote, pair)));
        }
        patterns.extend(doubled.iter().map(String::as_str));

        if patterns.is_empty() {
            return Self::default();
        }
        let with_prefixes =
            |text| Pattern { text, prefix_bytes_min: public_bytes(text) + PREFIX_BYTES_MIN, label: 0 };
        let automaton = Automaton::new(&Vec::from_iter(patterns.into_iter().map(with_prefixes)));
        Self(Some(Arc::new(Values { automaton: Arc::new(automaton), documents })))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Starts masking bytes that arrive in pieces.
    pub(crate) fn stream(&self) -> MaskedStream {
        MaskedStream::new(self.0.as_ref().map(|values| values.automaton.clone()))
    }

    pub(crate) fn bytes(&self, bytes: Vec<u8>, ending: Ending) -> Vec<u8> {
        if self.is_empty() {
            return bytes;
        }
        let mut stream = self.stream();
        let mut masked = Vec::with_capacity(bytes.len());
        stream.push(&bytes, &mut masked);
        stream.finish(ending, &mut masked);
        masked
    }

    pub(crate) fn text(&self, text: String) -> String {
        if self.is_empty() || text.len() < VALUE_BYTES_MIN {
            return text;
        }
        String::from_utf8_lossy(&self.bytes(text.into_bytes(), Ending::Complete)).into_owned()
    }

    /// Masks JSON text so that it stays JSON, and passes each changed value through `mark`. Text without a secret keeps its
    /// formatting.
    fn json(&self, text: String, mark: fn(Json) -> Json) -> String {
        let json = Json::parse(&text).unwrap_or_else(|| Json::Text(text.clone()));
        let masked = self.json_value(json.clone(), mark);
        if masked == json { text } else { masked.to_string() }
    }

    fn json_value(&self, json: Json, mark: fn(Json) -> Json) -> Json {
        let Some(values) = &self.0 else { return json };
        if !values.documents.is_empty() && values.documents.contains(&json.to_string()) {
            return mark(Json::Text(REPLACEMENT.into()));
        }
        match json {
            Json::Object(fields) => {
                let mut masked = BTreeMap::new();
                for (name, value) in fields {
                    let masked_name = self.text(name.clone());
                    let value = self.json_value(value, mark);
                    let value = if masked_name == name { value } else { mark(value) };
                    masked.insert(masked_name, value);
                }
                Json::Object(masked)
            }
            Json::List(elements) => {
                Json::List(elements.into_iter().map(|element| self.json_value(element, mark)).collect())
            }
            Json::Text(text) => match self.text(text.clone()) {
                masked if masked == text => Json::Text(text),
                masked => mark(Json::Text(masked)),
            },
            plain @ Json::Plain(_) => plain,
        }
    }

    /// Masks the result, the error and the failed items of an attempt.
    pub(crate) fn finished(&self, finished: Finished) -> Finished {
        let json =
            |text: Option<String>| text.map(|text| self.json(text, |rest| Alteration::Masked.of(rest)));
        let end = match finished.end {
            AttemptEnd::Succeeded { result } => AttemptEnd::Succeeded { result: json(result) },
            AttemptEnd::Failed(AttemptFailure { error, class, result, retry_after, failed_items }) => {
                AttemptEnd::Failed(AttemptFailure {
                    error: self.text(error),
                    class,
                    result: json(result),
                    retry_after,
                    failed_items: failed_items.map(|text| self.json(text, |item| item)),
                })
            }
            other => other,
        };
        Finished { end, ..finished }
    }
}

#[cfg(test)]
mod tests;
