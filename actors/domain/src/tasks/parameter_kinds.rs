//! Parameters whose values are secret or are files, and how an execution records such values.
//!
//! The state treats them like any other JSON. Does not contain: encryption, or the storage of files.

use std::borrow::Cow;
use std::collections::BTreeMap;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::json::{Json, steps};

use super::parameters::Parameter;
use crate::messages::record::Hash;

/// What readers see in place of a secret value.
pub const MASK: &str = "***";
/// The size of an uploaded file.
pub const FILE_BYTES_MAX: usize = 64 << 20;
/// The directory with the files of parameters, among the artifacts that a program gets. No step can have this name.
pub const FILES_DIRECTORY: &str = ".parameters";
/// The only field of an encrypted value.
const ENCRYPTED: &str = "$encrypted";
/// The field of a file's value that names a predecessor's execution.
const KEPT_BY: &str = "execution_id";
/// Marks the token under which an upload is stored. No fencing token grows that far.
const UPLOAD_BIT: u64 = 1 << 63;

/// How the value of a parameter is given and kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParameterKind {
    /// It is recorded as it is.
    Plain,
    /// The parameter's schema has `secret: true`.
    Secret,
    /// The parameter's schema has `type: file`.
    File,
}

impl ParameterKind {
    /// The kind of a parameter.
    #[must_use]
    pub fn of(parameter: &Parameter) -> Self {
        Self::of_schema(&parameter.schema)
    }

    /// The kind of a schema, which is compact JSON.
    #[must_use]
    pub(crate) fn of_schema(schema: &str) -> Self {
        // Every attempt asks, so most schemas are ruled out without parsing.
        let has = |keyword: &str, pair: &str, value: &str| {
            schema.contains(pair)
                && Json::parse(schema)
                    .is_some_and(|it| it.field(keyword).is_some_and(|it| it.to_string() == value))
        };
        if has("type", r#""type":"file""#, r#""file""#) {
            Self::File
        } else if has("secret", r#""secret":true"#, "true") {
            Self::Secret
        } else {
            Self::Plain
        }
    }

    /// The names of the parameters of this kind.
    pub fn names(self, parameters: &BTreeMap<String, Parameter>) -> impl Iterator<Item = &String> {
        parameters.iter().filter(move |(_, parameter)| Self::of(parameter) == self).map(|(name, _)| name)
    }
}

fn text_of<'a>(value: &'a Json, field: &str) -> Option<&'a str> {
    if let Json::Text(text) = value.field(field)? { Some(text) } else { None }
}

/// The recorded form of a secret value.
#[must_use]
pub fn encrypted(ciphertext: String) -> Json {
    Json::Object([(ENCRYPTED.to_owned(), Json::Text(ciphertext))].into())
}

/// The inverse of [`encrypted`].
#[must_use]
pub fn ciphertext(value: &Json) -> Option<&str> {
    text_of(value, ENCRYPTED)
}

/// Whether some JSON text may have an encrypted value.
#[must_use]
pub fn may_be_encrypted(json: &str) -> bool {
    json.contains(ENCRYPTED)
}

/// The values of an execution as readers see them.
#[must_use]
pub fn concealed(values: &str) -> Cow<'_, str> {
    let Some(Json::Object(mut fields)) = may_be_encrypted(values).then(|| Json::parse(values)).flatten()
    else {
        return values.into();
    };
    for value in fields.values_mut().filter(|value| ciphertext(value).is_some()) {
        *value = Json::Text(MASK.into());
    }
    Json::Object(fields).to_string().into()
}

/// The path in a value by which a caller passes one of its artifacts.
#[must_use]
pub fn passed_artifact(value: &Json) -> Option<&str> {
    text_of(value, "artifact")
}

/// The execution that has kept the file of such a value, if that is a predecessor and not an earlier step.
#[must_use]
pub fn keeping_execution(value: &Json) -> Option<&str> {
    text_of(value, KEPT_BY)
}

/// The task and the path in a `from` such as `/tasks/TASK/artifacts/PATH`.
#[must_use]
pub fn artifact_source(from: &str) -> Option<(String, String)> {
    match &steps(from)?[..] {
        [root, task, kind, path @ ..] if root == "tasks" && kind == "artifacts" => {
            Some((task.clone(), path.join("/")))
        }
        _ => None,
    }
}

/// The value for such a `from`. It names the execution, so that a retry gets the same file.
pub(super) fn artifact_in(cause: &Json, from: &str) -> Option<Json> {
    let (task, path) = artifact_source(from)?;
    let execution = cause.field("tasks")?.field(&task)?.field("execution_id")?.clone();
    Some(Json::Object([("artifact".to_owned(), Json::Text(path)), (KEPT_BY.to_owned(), execution)].into()))
}

/// A file that was uploaded for a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upload {
    /// The task for which the file was uploaded.
    pub task: TaskId,
    /// It takes the place of an execution in the key of the stored file.
    pub id: ExecutionId,
    /// The file's size.
    pub bytes: u64,
    /// The digest of its content.
    pub sha256: Hash,
}

impl Upload {
    /// Reads a value such as `{"upload": "TASK/ID", "bytes": 7, "sha256": "…"}`.
    #[must_use]
    pub fn of(value: &Json) -> Option<Self> {
        let (task, id) = text_of(value, "upload")?.split_once('/')?;
        let bytes =
            value.field("bytes")?.to_string().parse().ok().filter(|it| *it <= FILE_BYTES_MAX as u64)?;
        Some(Self {
            task: task.parse().ok()?,
            id: id.parse().ok()?,
            bytes,
            sha256: text_of(value, "sha256")?.parse().ok()?,
        })
    }

    /// The uploads among the values of an execution that have any content.
    #[must_use]
    pub fn all_in(values: &str) -> Vec<Self> {
        match values.contains(r#""upload":"#).then(|| Json::parse(values)).flatten() {
            Some(Json::Object(fields)) => {
                fields.values().filter_map(Self::of).filter(|it| it.bytes > 0).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The field `upload` of its value.
    #[must_use]
    pub fn reference(self) -> String {
        format!("{}/{}", self.task, self.id)
    }

    /// The token under which it is stored. It has the size, so a node can add up uploads without reading them.
    #[must_use]
    pub fn token(self) -> u64 {
        UPLOAD_BIT | self.bytes
    }

    /// The size of the upload that is stored under a token, if it is one.
    #[must_use]
    pub fn bytes_of_token(token: u64) -> Option<u64> {
        token.checked_sub(UPLOAD_BIT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_keywords_of_the_whole_parameter_decide_its_kind() {
        for (schema, kind) in [
            (r#"{"type":"file"}"#, ParameterKind::File),
            (r#"{"secret":true,"type":"string"}"#, ParameterKind::Secret),
            (r#"{"properties":{"secret":true}}"#, ParameterKind::Plain),
            (r#"{"const":{"type":"file"}}"#, ParameterKind::Plain),
        ] {
            assert_eq!(ParameterKind::of_schema(schema), kind, "{schema}");
        }
    }

    #[test]
    fn the_file_of_a_predecessor_names_its_execution() {
        let cause = Json::parse(r#"{"tasks":{"7":{"execution_id":"9"}}}"#).expect("JSON");
        let value = |from| artifact_in(&cause, from).map(|it| it.to_string());
        let expected = r#"{"artifact":"dist/a~b","execution_id":"9"}"#;
        assert_eq!(value("/tasks/7/artifacts/dist/a~0b").as_deref(), Some(expected));
        assert_eq!([value("/tasks/8/artifacts/a"), value("/tasks/7/result/a")], [None, None]);
    }

    #[test]
    fn readers_see_no_ciphertext() {
        let values = format!(r#"{{"a":1.10,"b":{}}}"#, encrypted("abc".into()));
        assert_eq!(concealed(&values), r#"{"a":1.10,"b":"***"}"#);
    }
}
