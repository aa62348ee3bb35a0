//! Finds the literal credentials of a definition. One search decides what is masked in the definition and in the output,
//! what gets a warning, and what an artifact must not contain.
//!
//! A reusable step declares its credentials. Others are recognised by the names of headers, variables, fields and options,
//! and in URLs. The [walk](escapement_domain::tasks::texts) decides which texts are searched.
//!
//! Invariant: a masked text is recognised as one when it comes back, so that it is never stored.

#[cfg(test)]
mod tests;
mod words;

use std::ops::Range;

use escapement_base::braces;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::parameter_kinds::MASK;
use escapement_domain::tasks::texts::{Content, Slot, Text, standard_credentials};
use serde_json::{Map, Value};

pub use self::words::is_switch;
use self::words::{Found, UrlLogin, after_scheme, credentials_in};
use crate::credentials::is_credential_name;
use crate::references;

/// Longer names of credentials are cut, so that `secrets_in_artifacts` accepts them.
const NAME_CHARS_MAX: usize = 60;

/// What the surroundings of a text say about it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Hint {
    None,
    /// Its name, or the option before it, suggests a credential.
    Named,
    /// Its step declares it a credential.
    Declared,
}

impl Hint {
    fn of_name(name: &str) -> Self {
        if is_credential_name(name) { Self::Named } else { Self::None }
    }
}

fn takes_credential(argument: &str) -> bool {
    let name = argument.strip_prefix("--").or(argument.strip_suffix(':'));
    argument == "Bearer"
        || name
            .is_some_and(|name| !name.contains('=') && !name.starts_with("no-") && is_credential_name(name))
}

/// The literal part of a credential, with a line break for each reference. `None` if references supply all of it.
fn literal_part(text: &str) -> Option<String> {
    let literal = braces::replace(text, &mut |_| Some("\n".into()));
    let is_supplied = after_scheme(&literal).unwrap_or(&literal).trim().is_empty();
    (!is_supplied && references(text).is_empty()).then_some(literal)
}

/// The result of searching one text.
#[derive(Default)]
pub struct Findings {
    /// The text with masks in place of its credentials, if it has any.
    pub masked: Option<String>,
    /// Whether it has a mask in the place of a credential.
    pub has_mask: bool,
    /// The texts that would reveal its credentials in output, each after the name that it has within the text.
    values: Vec<(Option<String>, String)>,
    /// Whether it is the JSON of tasks, in which `uses` names a step.
    is_document: bool,
}

impl Findings {
    /// Returns the masked text, if it has a credential or a mask. So do the methods below.
    fn search_words(&mut self, text: &str, login: UrlLogin) -> Option<String> {
        let mut masked = String::new();
        let mut end = 0;
        for Found { range, values, name } in credentials_in(text, login) {
            self.has_mask |= values.is_empty();
            self.values.extend(values.into_iter().map(|value| (name.clone(), value)));
            masked.extend([&text[end..range.start], MASK]);
            end = range.end;
        }
        (end > 0).then(|| masked + &text[end..])
    }

    fn search_text(&mut self, text: &str, hint: Hint) -> Option<String> {
        let earlier = self.values.len();
        let in_words = self.search_words(text, UrlLogin::Whole);
        if hint == Hint::None || hint == Hint::Named && is_switch(text) {
            return in_words;
        }
        if text == MASK {
            self.has_mask = true;
            return None;
        }

        let Some(literal) = literal_part(text) else { return in_words };
        // A name within the text is part of the credential, so no message may have it.
        for (name, _) in &mut self.values[earlier..] {
            *name = None;
        }
        self.values.push((None, after_scheme(&literal).unwrap_or(&literal).to_owned()));
        Some(MASK.into())
    }

    /// A repository's path has no query, so whatever one holds can only be a credential.
    fn search_repository(&mut self, url: &str) -> Option<String> {
        let Some((path, query)) = url.split_once('?') else { return self.search_words(url, UrlLogin::Whole) };
        self.search_text(query, Hint::Declared);
        let masked = self.search_words(path, UrlLogin::Whole);
        Some(format!("{}?{MASK}", masked.as_deref().unwrap_or(path)))
    }

    fn search_json_text(&mut self, text: &str, hint: Hint) -> Option<String> {
        // JSON with a number that is out of range cannot be taken apart, so all of it is masked.
        let Ok(mut value) = serde_json::from_str::<Value>(text) else {
            self.search_text(text, Hint::Declared);
            return Some(Value::from(MASK).to_string());
        };
        self.has_mask |= value == MASK;
        self.mask_json(&mut value, hint);
        (!self.values.is_empty()).then(|| value.to_string())
    }

    fn mask_json(&mut self, value: &mut Value, hint: Hint) {
        match value {
            Value::Object(fields) if self.is_document && fields.get("uses").is_some_and(Value::is_string) => {
                self.mask_step(fields);
            }
            Value::Object(fields) => {
                for (name, value) in fields {
                    self.mask_json(value, if hint == Hint::Declared { hint } else { Hint::of_name(name) });
                }
            }
            Value::Array(items) => {
                let mut follows_option = false;
                for item in items {
                    let text = item.as_str().unwrap_or_default();
                    let is_value = follows_option && !text.starts_with('-');
                    follows_option = takes_credential(text);
                    self.mask_json(item, if is_value && hint == Hint::None { Hint::Named } else { hint });
                }
            }
            Value::String(text) => {
                if let Some(masked) = self.search_text(text, hint) {
                    *text = masked;
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// Masks an action with `uses` and `with`, as a file has it.
    fn mask_step(&mut self, fields: &mut Map<String, Value>) {
        let standard = standard_credentials(fields["uses"].as_str().unwrap_or_default());
        let own = fields.get("credentials").and_then(Value::as_array).cloned().unwrap_or_default();

        for (name, value) in fields {
            match (name.as_str(), value) {
                ("script", _) => {}
                ("with", Value::Object(inputs)) => {
                    for (name, input) in inputs {
                        let is_declared =
                            standard.contains(&name.as_str()) || own.iter().any(|it| it == name);
                        self.mask_json(input, if is_declared { Hint::Declared } else { Hint::of_name(name) });
                    }
                }
                (_, value) => self.mask_json(value, Hint::None),
            }
        }
    }
}

/// A text of an action that can hold a credential.
pub struct Searched<'a> {
    /// The text.
    pub text: Text<'a>,
    /// The option before an argument, if that suggests a credential.
    option: Option<String>,
}

impl Searched<'_> {
    /// Its pointer. That of an argument has the option before it, but no position.
    #[must_use]
    pub fn place(&self) -> String {
        let Text { owner, field, slot, .. } = self.text;
        match (slot, &self.option) {
            (Slot::Item(_), Some(option)) => format!("{owner}/{field} ({option})"),
            (Slot::Item(_), None) => format!("{owner}/{field}"),
            (Slot::Whole | Slot::Entry(_), _) => self.text.pointer(),
        }
    }

    /// The name of its variable, header or option, or else that of its field.
    fn name(&self) -> &str {
        match (self.text.slot, &self.option) {
            (Slot::Entry(name), _) => name,
            (_, Some(option)) => option.trim_start_matches('-').trim_end_matches(':'),
            (_, None) => self.text.field,
        }
    }

    /// Searches it.
    #[must_use]
    pub fn findings(&self) -> Findings {
        let value = self.text.value.as_str();
        let hint = match self.text.slot {
            Slot::Entry(name) => Hint::of_name(name),
            Slot::Item(_) if self.option.is_some() && !value.starts_with('-') => Hint::Named,
            Slot::Item(_) | Slot::Whole => Hint::None,
        };

        // The name that caused a mask may have been changed since.
        let mut findings = Findings { has_mask: value == MASK, ..Findings::default() };
        let masked = match self.text.content {
            Content::Public => None,
            Content::Words => findings.search_text(value, hint),
            Content::Credential => findings.search_text(value, Hint::Declared),
            Content::Url => findings.search_words(value, UrlLogin::Password),
            Content::Repository => findings.search_repository(value),
            Content::Json => findings.search_json_text(value, hint),
            // Earlier releases masked these scripts too, and files may still have those masks.
            Content::StepScript => {
                findings.has_mask = value.contains(MASK)
                    && credentials_in(value, UrlLogin::Whole).iter().any(|it| it.values.is_empty());
                None
            }
        };
        findings.masked = masked.filter(|_| !findings.values.is_empty());
        findings
    }
}

/// Visits the texts of a task's action that can hold a credential.
pub fn visit_searched(action: &mut Action, visit: &mut dyn FnMut(Searched<'_>)) {
    let mut next_option = None;
    action.visit_texts("/action", &mut |text| {
        let option = next_option.take().filter(|_| matches!(text.slot, Slot::Item(1..)));
        if matches!(text.slot, Slot::Item(_)) && takes_credential(text.value) {
            next_option = Some(text.value.clone());
        }
        if text.content != Content::Public {
            visit(Searched { text, option });
        }
    });
}

/// The values that are masked in an action, each after the name that it has in `secrets_in_artifacts`. The action is not
/// changed.
pub fn masked_values(action: &mut Action) -> Vec<(String, String)> {
    let mut values = Vec::new();
    visit_searched(action, &mut |searched| {
        for (name, value) in searched.findings().values {
            let name = name.as_deref().unwrap_or(searched.name());
            values.push((format!("literal.{name:.NAME_CHARS_MAX$}"), value));
        }
    });
    values
}

/// The bytes that are masked in a free text, such as a script.
#[must_use]
pub fn masked_ranges(text: &str) -> Vec<Range<usize>> {
    credentials_in(text, UrlLogin::Whole).into_iter().map(|found| found.range).collect()
}

/// Masks the credentials in the JSON of a task or a setting, or in a part of it.
pub fn mask_document(document: &mut Value) {
    Findings { is_document: true, ..Findings::default() }.mask_json(document, Hint::None);
}
