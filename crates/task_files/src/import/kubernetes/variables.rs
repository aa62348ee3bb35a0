//! A container's variables, and the expansion of `$(NAME)` in their values and in the command.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::collecting::CollectTree as _;
use escapement_base::limits::DEFINITION_BYTES_MAX;
use escapement_formats::json::shown;
use serde_json::{Map, Value, json};

use crate::import::source_tree::{Entry, Refusal};

const SOURCE_REASON: &str = "values from Secrets, ConfigMaps and the pod must be added to the task";
/// Prefixes of the variables that belong to the Docker client or the node.
const CLIENT_PREFIXES: [&str; 2] = ["DOCKER_", "ESCAPEMENT_"];
const CREDENTIAL_SUFFIXES: [&str; 6] = ["PASSWORD", "PASSWD", "PASS", "TOKEN", "SECRET", "_KEY"];

pub(super) struct Variables<'a> {
    values: BTreeMap<&'a str, String>,
    /// Variables whose values only the cluster knows.
    unknown: BTreeSet<&'a str>,
    /// Whether `envFrom` may define any other name.
    has_unknown_names: bool,
    /// The bytes that references may still expand to. Each variable can double the size of the previous one.
    budget: usize,
}

impl<'a> Variables<'a> {
    pub(super) fn read(container: Entry<'a>) -> Result<Self, Refusal> {
        let env_from = container.get("envFrom");
        env_from.omit(SOURCE_REASON);
        let mut variables = Self {
            values: BTreeMap::new(),
            unknown: BTreeSet::new(),
            has_unknown_names: env_from.is_set(),
            budget: DEFINITION_BYTES_MAX,
        };
        for variable in container.get("env").items() {
            let Some(name) = variable.get("name").text().filter(|name| !name.contains('=')) else {
                variable.omit("it has no valid `name`");
                continue;
            };
            let value = variable.get("value");
            if variable.get("valueFrom").is_set() {
                variable.differs(&format!("({}) is not imported: {SOURCE_REASON}", shown(name)));
                variables.values.remove(name);
                variables.unknown.insert(name);
            } else {
                let value = variables.expand(value, "value")?;
                variables.values.insert(name, value);
            }
        }
        Ok(variables)
    }

    /// The `env` of a container action.
    pub(super) fn for_container(&self) -> Map<String, Value> {
        self.values.iter().map(|(&name, value)| (name.to_owned(), json!(value))).collect_tree()
    }

    /// The values for `--env`, and the environment of the Docker client.
    ///
    /// Values are passed as arguments, so that `HOME` or `DOCKER_HOST` do not affect the client. Credentials are
    /// passed by name: arguments are visible in the process list and to viewers of the task.
    pub(super) fn for_docker(&self) -> (Vec<String>, Map<String, Value>) {
        let mut client = Map::new();
        let mut settings = Vec::new();
        for (&name, value) in &self.values {
            let affects_client = CLIENT_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
            let is_credential =
                CREDENTIAL_SUFFIXES.iter().any(|suffix| name.to_ascii_uppercase().ends_with(suffix));
            if is_credential && !affects_client {
                client.insert(name.to_owned(), json!(value));
                settings.push(name.to_owned());
            } else {
                settings.push(format!("{name}={value}"));
            }
        }
        (settings, client)
    }

    pub(super) fn expand_list(&mut self, list: Entry<'_>, key: &str) -> Result<Vec<String>, Refusal> {
        if list.is_set() && list.nodes().is_empty() {
            return Err(list.refusal(format!("`{key}` is not a list")));
        }
        list.items().map(|item| self.expand(item, key)).collect()
    }

    /// Replaces `$(NAME)` with the value of an earlier variable, and `$$` with `$`. Other references stay.
    fn expand(&mut self, source: Entry<'_>, key: &str) -> Result<String, Refusal> {
        if source.is_collection() {
            return Err(source.refusal(format!("`{key}` has a list or mapping where a string is expected")));
        }
        let mut rest = source.text().unwrap_or_default();
        if rest.len() > DEFINITION_BYTES_MAX {
            return Err(source.refusal(format!("`{key}` is larger than a task can be")));
        }
        let mut expanded = String::new();
        while let Some((before, after)) = rest.split_once('$') {
            expanded.push_str(before);
            let Some((name, after)) = after.strip_prefix('(').and_then(|inside| inside.split_once(')'))
            else {
                expanded.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
                continue;
            };
            rest = after;
            if let Some(value) = self.values.get(name) {
                let budget = self.budget.checked_sub(value.len());
                self.budget =
                    budget.ok_or_else(|| source.refusal("its variables expand to too much data"))?;
                expanded.push_str(value);
                continue;
            }
            expanded.extend(["$(", name, ")"]);
            if self.may_be_defined(name) {
                source.differs(&format!("refers to $({}), whose value is not imported", shown(name)));
            }
        }
        Ok(expanded + rest)
    }

    /// Whether the cluster may define a name. `$(date)` in a script is not a reference.
    fn may_be_defined(&self, name: &str) -> bool {
        let is_conventional = name.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'));
        let is_service_link = name.contains("_SERVICE_");
        self.unknown.contains(name) || is_conventional && (self.has_unknown_names || is_service_link)
    }
}
