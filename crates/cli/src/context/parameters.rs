//! The `NAME=VALUE` arguments for labels and parameters, and the request bodies that are built from options.

use std::collections::BTreeMap;

use escapement_base::collecting::CollectTree as _;
use escapement_base::json::Json;
use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::table::visible;
use escapement_task_files::tasks::typed_value;
use serde_json::Value;

fn split_pair(text: &str, error: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or(error)?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Parses a label or a variable. The error has no example.
pub(crate) fn parse_pair(text: &str) -> Result<(String, String), String> {
    split_pair(text, "expected name=value")
}

pub(crate) fn parse_label(text: &str) -> Result<(String, String), String> {
    split_pair(text, "expected NAME=VALUE, such as team=qa")
}

/// Parses the value of a parameter.
pub(crate) fn parse_assignment(text: &str) -> Result<(String, String), String> {
    split_pair(text, "expected NAME=VALUE, such as database=crm")
}

/// The values of `--param`.
pub(crate) fn by_name(parameters: &[(String, String)]) -> Result<BTreeMap<&str, &str>, Failure> {
    let mut given = BTreeMap::new();
    for (name, text) in parameters {
        if given.insert(name.as_str(), text.as_str()).is_some() {
            return Err(Failure::Usage(format!("--param: `{}` is given twice", visible(name))));
        }
    }
    Ok(given)
}

/// Converts values to the types of their schemas.
pub(crate) fn typed_values(declared: &BTreeMap<String, Value>, given: &BTreeMap<&str, &str>) -> Json {
    let values = given.iter().map(|(name, text)| {
        let schema = declared.get(*name).unwrap_or(&Value::Null);
        ((*name).to_owned(), Json::Plain(typed_value(schema, text)))
    });
    Json::Object(values.collect_tree())
}

/// The fields of a request's body. A node of 0.5.0 rejects those that it does not know, even if they are null.
pub(crate) type Fields = BTreeMap<String, Json>;

/// Gives a request a body, unless there are no fields.
pub(crate) fn with_fields(request: Request, fields: Fields) -> Request {
    if fields.is_empty() { request } else { request.body(Json::Object(fields).to_string()) }
}
