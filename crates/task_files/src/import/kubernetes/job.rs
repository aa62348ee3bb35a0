//! Converts a CronJob's Pod template to a container action that runs as a Job.

use escapement_base::braces;
use serde_json::{Map, Value, json};

use super::container::pull_policy;
use crate::import::put;
use crate::import::source_tree::{Entry, Refusal};

/// That of Kubernetes. A task's is shorter.
const DEFAULT_GRACE_SECONDS: u64 = 30;

/// Whether a text means the same in an action as in a Pod, where `$` may begin a reference.
fn is_literal(text: &str) -> bool {
    !braces::occur_in(text) && !["$(", "$$", "\n", "\r"].iter().any(|special| text.contains(special))
}

/// Takes the variables with plain values out of a container. In the action's `env`, credentials are hidden from viewers.
fn take_variables(container: &mut Map<String, Value>) -> Map<String, Value> {
    let mut taken = Map::new();
    let Some(Value::Array(entries)) = container.get_mut("env") else { return taken };
    let all = entries.clone();
    entries.retain(|entry| {
        let Some((name, value)) = entry["name"].as_str().zip(entry["value"].as_str()) else { return true };
        let is_plain = is_literal(value)
            && escapement_formats::container::check_container_variable(name, value).is_ok()
            && !name.starts_with("ESCAPEMENT_")
            && all.iter().filter(|other| other["name"] == name).count() == 1;
        taken.extend(is_plain.then(|| (name.to_owned(), value.into())));
        !is_plain
    });
    taken
}

/// `object` is the CronJob.
pub(super) fn job_action(object: Entry<'_>) -> Result<Value, Refusal> {
    let source = object.get("spec").get("jobTemplate").get("spec").get("template");
    let first = source
        .get("spec")
        .get("containers")
        .items()
        .next()
        .ok_or_else(|| source.refusal("it has no container"))?;
    let image =
        first.get("image").text().ok_or_else(|| first.refusal("its container has no valid `image`"))?;
    let mut action = json!({ "type": "container", "image": image, "kubernetes": {} });
    put(&mut action, "pull", json!(pull_policy(first, image)));
    let mut template = source.json();
    if let Some(container) = template["spec"]["containers"][0].as_object_mut() {
        put(&mut action, "env", take_variables(container).into());
        for (key, field) in [("command", "entrypoint"), ("args", "command")] {
            let words = container.get(key).and_then(Value::as_array);
            if words.is_some_and(|words| words.iter().all(|word| word.as_str().is_some_and(is_literal))) {
                action[field] = container.remove(key).unwrap_or_default();
            }
        }
        container.retain(|key, value| !matches!(&**key, "image" | "imagePullPolicy") && *value != json!([]));
    }
    if let Some(spec) = template["spec"].as_object_mut() {
        // They become the task's `retry` and `timeout`.
        spec.retain(|key, _| !matches!(&**key, "restartPolicy" | "activeDeadlineSeconds"));
        spec.entry("terminationGracePeriodSeconds").or_insert(DEFAULT_GRACE_SECONDS.into());
    }
    put(&mut action["kubernetes"], "namespace", json!(object.get("metadata").get("namespace").text()));
    action["kubernetes"]["template"] = template;
    Ok(action)
}
