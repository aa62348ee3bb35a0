//! The values of a step's `with`, after the host has resolved their references.
//!
//! They arrive in the variables that a user's own step gets, so a step can also be run from a shell:
//!
//! ```sh
//! INPUT_URL=sqlite:shop.db INPUT_TRANSACTION=true             # a text and a flag
//! INPUT_TO='0 1' INPUT_TO__0=a@example.com INPUT_TO__1=b@…    # a list has its indexes
//! INPUT_PARAMETERS='city years' INPUT_PARAMETERS__city=Ulm INPUT_PARAMETERS__years=18    # a map has its keys
//! ESCAPEMENT_JSON_INPUTS='INPUT_PARAMETERS__years'            # these hold JSON, and all others text
//! ESCAPEMENT_EXECUTION_ID=e1 ESCAPEMENT_TEMP_DIR=. ESCAPEMENT_RESULT_FILE=result ESCAPEMENT_RESULT_BYTES_MAX=65536
//! ```
//!
//! The last line is required. The defaults of a step's file are filled in when a task is saved. Here, an input without
//! a variable is empty or `false`.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::attempt::Failure;

/// Names the variables whose value is JSON.
const JSON_INPUTS: &str = "ESCAPEMENT_JSON_INPUTS";

/// A value with the type that the task gave it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scalar {
    Null,
    Bool(bool),
    /// A JSON number, with its digits as they were written.
    Number(String),
    Text(String),
}

impl Scalar {
    /// `None` for a list, a map, and what is not JSON.
    fn from_json(json: &str) -> Option<Self> {
        let json = serde_json::from_str::<&RawValue>(json).ok()?.get();
        match json.as_bytes().first()? {
            b'n' => Some(Self::Null),
            b't' => Some(Self::Bool(true)),
            b'f' => Some(Self::Bool(false)),
            b'"' => serde_json::from_str(json).ok().map(Self::Text),
            b'[' | b'{' => None,
            _ => Some(Self::Number(json.to_owned())),
        }
    }
}

/// Every input that the step's file declares is present, with its default if the task gave none.
pub(crate) struct Inputs {
    variables: BTreeMap<String, String>,
}

fn variable_of(input: &str) -> String {
    format!("INPUT_{}", input.to_ascii_uppercase())
}

impl Inputs {
    pub(crate) fn from_environment() -> Result<Self, Failure> {
        let mut variables = BTreeMap::new();
        for (name, value) in std::env::vars_os() {
            let Some(name) = name.to_str().filter(|it| it.starts_with("INPUT_") || *it == JSON_INPUTS) else {
                continue;
            };
            let value = value.into_string().map_err(|_| Failure(format!("{name} is not UTF-8")))?;
            variables.insert(name.to_owned(), value);
        }
        Ok(Self { variables })
    }

    /// For tests: `with` as a JSON object, including the defaults.
    #[cfg(test)]
    pub(crate) fn of(with: &serde_json::Value) -> Self {
        use serde_json::Value;

        let mut variables = BTreeMap::new();
        let mut typed = Vec::new();
        for (name, value) in with.as_object().into_iter().flatten() {
            let variable = variable_of(name);
            let parts: Vec<(String, &Value)> = match value {
                Value::Array(all) => {
                    all.iter().enumerate().map(|(index, it)| (index.to_string(), it)).collect()
                }
                Value::Object(all) => all.iter().map(|(key, it)| (key.clone(), it)).collect(),
                _ => {
                    variables
                        .insert(variable, value.as_str().map_or_else(|| value.to_string(), str::to_owned));
                    continue;
                }
            };
            for (key, part) in &parts {
                variables.insert(format!("{variable}__{key}"), part.to_string());
                typed.push(format!("{variable}__{key}"));
            }
            variables.insert(variable, Vec::from_iter(parts.into_iter().map(|(key, _)| key)).join(" "));
        }
        variables.insert(JSON_INPUTS.to_owned(), typed.join(" "));
        Self { variables }
    }

    fn get(&self, variable: &str) -> &str {
        self.variables.get(variable).map_or("", String::as_str)
    }

    fn is_json(&self, variable: &str) -> bool {
        self.get(JSON_INPUTS).split(' ').any(|it| it == variable)
    }

    #[expect(clippy::unnecessary_wraps, reason = "a step reads all of its inputs in the same way")]
    pub(crate) fn text(&self, name: &str) -> Result<String, Failure> {
        Ok(self.get(&variable_of(name)).to_owned())
    }

    pub(crate) fn flag(&self, name: &str) -> Result<bool, Failure> {
        match self.variables.get(&variable_of(name)).map(String::as_str) {
            Some("true") => Ok(true),
            Some("false") | None => Ok(false),
            Some(other) => Err(Failure(format!("{name}: expected `true` or `false`, got `{other}`"))),
        }
    }

    /// A reference to a list has become its elements.
    pub(crate) fn list(&self, name: &str) -> Result<Vec<String>, Failure> {
        let list = variable_of(name);
        let mut texts = Vec::new();
        for index in self.get(&list).split_whitespace() {
            let variable = format!("{list}__{index}");
            let value = self.get(&variable);
            if !self.is_json(&variable) {
                texts.push(value.to_owned());
                continue;
            }
            let elements = serde_json::from_str::<Vec<&RawValue>>(value);
            let elements =
                elements.map_or_else(|_| vec![value], |all| all.into_iter().map(RawValue::get).collect());
            for element in elements {
                match Scalar::from_json(element) {
                    Some(Scalar::Text(text) | Scalar::Number(text)) => texts.push(text),
                    Some(Scalar::Bool(flag)) => texts.push(flag.to_string()),
                    Some(Scalar::Null) | None => {
                        return Err(Failure(format!(
                            "{name}: expected text or a list of texts, got `{element}`"
                        )));
                    }
                }
            }
        }
        Ok(texts)
    }

    pub(crate) fn map(&self, name: &str) -> Result<Vec<(String, Scalar)>, Failure> {
        let map = variable_of(name);
        let mut entries = Vec::new();
        for key in self.get(&map).split_whitespace() {
            let variable = format!("{map}__{key}");
            let value = self.get(&variable);
            // A list or a map stays JSON text, which databases can take apart.
            let typed = if self.is_json(&variable) { Scalar::from_json(value) } else { None };
            entries.push((key.to_owned(), typed.unwrap_or_else(|| Scalar::Text(value.to_owned()))));
        }
        Ok(entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inputs(variables: &[(&str, &str)]) -> Inputs {
        Inputs {
            variables: variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
        }
    }

    #[test]
    fn only_a_listed_variable_has_a_type() {
        let given = inputs(&[
            ("INPUT_P", "a b c"),
            ("INPUT_P__a", "120.50"),
            ("INPUT_P__b", "120.50"),
            ("INPUT_P__c", "null"),
            (JSON_INPUTS, " INPUT_P__a INPUT_P__c"),
        ]);
        let values = Vec::from_iter(given.map("p").unwrap().into_iter().map(|(_, value)| value));
        assert_eq!(values, [Scalar::Number("120.50".into()), Scalar::Text("120.50".into()), Scalar::Null]);
    }

    #[test]
    fn a_list_in_a_list_becomes_its_elements() {
        let list = |json| {
            let variables = [
                ("INPUT_TO", "0 1"),
                ("INPUT_TO__0", json),
                ("INPUT_TO__1", "[1]"),
                (JSON_INPUTS, "INPUT_TO__0"),
            ];
            inputs(&variables).list("to")
        };
        assert_eq!(list(r#"["a",7]"#).unwrap(), ["a", "7", "[1]"]);
        assert_eq!(list("[]").unwrap(), ["[1]"]);
        assert!(list("null").is_err() && list("[{}]").is_err());
    }
}
