//! `task run --like`: the values and the hosts that an earlier run gives to a new one.
//!
//! Invariant: a secret value is never copied, and every value that is left out is named.

use std::collections::BTreeMap;

use escapement_base::braces;
use escapement_base::json::Json;
use escapement_client::client::Client;
use escapement_client::failure::Failure;
use escapement_client::screen::note;
use escapement_client::table::visible;
use escapement_domain::tasks::parameter_kinds::MASK;
use escapement_domain::tasks::parameters::PREVIOUS_RESULT;
use escapement_responses::executions::{Execution, TriggeredBy};
use serde_json::Value;

use crate::context::task_ref::ResolvedTask;
use crate::runs::executions::changed_task::run_of;
use crate::runs::executions::execution_ref::ExecutionRef;
use crate::tasks::versions::version;

type Schemas = BTreeMap<String, Value>;

/// A run whose values and hosts are used again.
pub(super) struct EarlierRun {
    pub(super) task: ResolvedTask,
    /// The hosts to which it was narrowed.
    pub(super) hosts: Vec<String>,
    run: Execution,
    /// The parameters of its definition, unless that version was pruned.
    declared: Option<Schemas>,
}

/// What becomes of an earlier value.
#[derive(Debug, PartialEq, Eq)]
enum Reuse {
    Copied,
    /// Somebody gave it, and it is not stored in a readable form.
    Secret,
    /// It belongs to its own run, so the new one gets another in the same way.
    Computed,
}

fn reuse_of(schema: &Value, value: &Json, has_cause: bool) -> Reuse {
    // The schema may be a later one, in which the parameter is no longer secret.
    if matches!(value, Json::Text(text) if text == MASK) {
        return Reuse::Secret;
    }
    if schema["secret"] == true {
        return Reuse::Computed;
    }

    // A manual start has no cause, so its requester has given the value that would come from one.
    let is_read = |from: &str| has_cause || from.starts_with(PREVIOUS_RESULT) || from == "/scheduled_at";
    let has_references = braces::find(&schema["default"].to_string()).next().is_some();
    if schema["from"].as_str().is_some_and(is_read) || has_references {
        Reuse::Computed
    } else {
        Reuse::Copied
    }
}

impl EarlierRun {
    pub(super) async fn find(named: &ExecutionRef, client: &Client) -> Result<Self, Failure> {
        let run = run_of(&named.find_and_name(client).await?.to_string(), client).await?;
        let task = ResolvedTask(run.task_id.parse().map_err(Failure::stopped)?);

        let used = version(client, task, Some(run.task_version)).await.ok();
        let declared =
            used.and_then(|mut it| serde_json::from_value(it.definition["parameters"].take()).ok());
        Ok(Self { task, hosts: run.narrowed_to.clone(), run, declared })
    }

    /// Its values for the parameters that the task declares now, other than those in `given`.
    pub(super) fn values(
        &self,
        current: &Schemas,
        given: &BTreeMap<&str, &str>,
    ) -> Result<BTreeMap<String, Json>, Failure> {
        let mut values = BTreeMap::new();
        let recorded = self.run.parameters.as_ref().and_then(|values| Json::parse(values.get()));
        let Some(Json::Object(recorded)) = recorded else { return Ok(values) };
        let label = self.run.run_label();
        let has_cause = self.run.trigger != TriggeredBy::Manual && self.run.trigger != TriggeredBy::Backfill;

        for (name, value) in recorded.into_iter().filter(|(name, _)| !given.contains_key(name.as_str())) {
            let Some(schema) = current.get(&name) else {
                note(&visible(&format!("`{name}` of {label} is not copied: the task no longer declares it")));
                continue;
            };
            let former = self.declared.as_ref().and_then(|declared| declared.get(&name)).unwrap_or(schema);
            match reuse_of(former, &value, has_cause) {
                Reuse::Copied => _ = values.insert(name, value),
                Reuse::Computed => note(&visible(&format!(
                    "`{name}` is computed again; {label} had {value}, which `--param` can give"
                ))),
                Reuse::Secret => {
                    let problem = format!("the secret parameter `{name}` of {label} is never copied");
                    let remedy = format!("give it again with `--secret-param {name}=FILE`");
                    return Err(Failure::stopped(visible(&problem)).advise(visible(&remedy)));
                }
            }
        }
        Ok(values)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_values_that_do_not_belong_to_their_run_are_copied() {
        for (schema, value, has_cause, expected) in [
            (json!({ "default": "all" }), "north", true, Reuse::Copied),
            (json!({ "secret": true }), MASK, false, Reuse::Secret),
            (json!({ "default": "{{run.date}}" }), "2026-03-01", false, Reuse::Computed),
            (json!({ "from": "/previous/result/last" }), "100", false, Reuse::Computed),
            (json!({ "from": "/payload/branch" }), "main", true, Reuse::Computed),
            (json!({ "from": "/payload/branch" }), "main", false, Reuse::Copied),
        ] {
            assert_eq!(reuse_of(&schema, &Json::Text(value.into()), has_cause), expected, "{schema}");
        }
    }
}
