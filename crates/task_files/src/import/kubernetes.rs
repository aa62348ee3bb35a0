//! Imports Kubernetes CronJobs. A pod becomes a `docker run` command, a container action or a Job.

mod container;
mod job;
#[cfg(test)]
mod tests;
mod variables;

use escapement_base::limits::{SPAN_MAX, TIMEOUT_MAX};
use escapement_base::timestamp::Span;
use escapement_formats::json::shown;
use serde_json::{Value, json};

use super::job_fields::{FormerNames, attempts, capped, labels};
use super::robfig::{self, Dialect};
use super::source_tree::{Entry, Node, Refusal};
use super::source_yaml::for_each_document;
use super::{Conversion, ConvertedTask, SourceFile, UNLIMITED, put};

const DEFAULT_BACKOFF_LIMIT: u64 = 6;
/// Metadata that the API server maintains.
const SERVER_METADATA: [&str; 6] =
    ["uid", "resourceVersion", "generation", "creationTimestamp", "managedFields", "selfLink"];
const HISTORY_REASON: &str = "the cluster's retention settings apply";
const METADATA_REASON: &str = "only the CronJob's own labels are kept";

/// The action that a pod becomes.
#[derive(Clone, Copy, Debug)]
pub enum PodAction {
    /// A `docker run` command.
    Docker,
    /// A container action.
    Container,
    /// A Job with the whole Pod template. The task still needs `hosts`.
    Job,
}

/// Converts the CronJobs in YAML or JSON files to tasks. `zone` applies to schedules that name none.
#[must_use]
pub fn convert_kubernetes(files: &[SourceFile], zone: &str, action: PodAction) -> Conversion {
    let mut conversion = Conversion::default();
    for file in files {
        let mut importer = Importer { file: &file.path, zone, action, former_names: FormerNames::default() };
        for_each_document(file, &mut conversion, |object, conversion| {
            importer.object(object, None, conversion);
        });
    }
    conversion
}

struct Importer<'a> {
    file: &'a str,
    zone: &'a str,
    action: PodAction,
    former_names: FormerNames,
}

impl Importer<'_> {
    /// `item_kind` is the kind that a typed list, such as `CronJobList`, implies for its items.
    fn object(&mut self, node: &Node, item_kind: Option<&str>, conversion: &mut Conversion) {
        let object = node.entry();
        let kind = object.get("kind").text().or(item_kind);
        let items = object.get("items");
        if kind == Some("CronJob") {
            self.cron_job(node, conversion);
        } else if items.is_collection() {
            let item_kind = kind.and_then(|kind| kind.strip_suffix("List")).filter(|kind| !kind.is_empty());
            for item in items.nodes() {
                self.object(item, item_kind, conversion);
                item.entry().accept();
            }
            object.get("apiVersion").accept();
            object.get("metadata").accept();
            node.report(self.file, "List", conversion);
        } else {
            let name = object.get("metadata").get("name").peek().map(|name| format!(" `{}`", shown(name)));
            let subject = format!("{}{}", shown(kind.unwrap_or("the document")), name.unwrap_or_default());
            object.refusal("it is not a CronJob").report(self.file, &subject, conversion);
        }
    }

    fn cron_job(&mut self, node: &Node, conversion: &mut Conversion) {
        let object = node.entry();
        let metadata = object.get("metadata");
        let own_name = metadata.get("name").text().unwrap_or("job");
        // The name must not depend on the other jobs in the input: namespaces may be imported one by one.
        let name = match metadata.get("namespace").text() {
            None | Some("default") => own_name.to_owned(),
            Some(namespace) => format!("{namespace}.{own_name}"),
        };
        let pod = object.get("spec").get("jobTemplate").get("spec").get("template").get("spec");
        let had_task = !pod.get("containers").nodes().is_empty();
        let former_name = had_task.then(|| self.former_names.assign(own_name));
        match task(object, &name, self.zone, self.action) {
            Ok(definition) => {
                node.report(self.file, &name, conversion);
                conversion.add(ConvertedTask { at: node.location(self.file), definition, former_name });
            }
            Err(refusal) => refusal.report(self.file, &format!("`{}`", shown(&name)), conversion),
        }
    }
}

fn task(object: Entry<'_>, name: &str, zone: &str, action: PodAction) -> Result<Value, Refusal> {
    let spec = object.get("spec");
    let job = spec.get("jobTemplate").get("spec");
    let pod = job.get("template").get("spec");
    let policy = spec.get("concurrencyPolicy");
    let overlap = policy.parsed("Allow, Forbid or Replace", |policy| match policy {
        "Allow" => Some("allow"),
        "Forbid" => Some("skip"),
        "Replace" => Some("cancel_running"),
        _ => None,
    });
    let mut task = json!({
        "name": name,
        "trigger": trigger(spec, zone)?,
        "action": match action {
            PodAction::Docker => container::action(pod),
            PodAction::Container => container::container_action(pod),
            PodAction::Job => job::job_action(object),
        }?,
        "timeout": deadline(pod, TIMEOUT_MAX).unwrap_or_else(|| UNLIMITED.into()),
        "overlap": overlap.unwrap_or("allow"),
        "retry": { "max_attempts": attempts(job.get("backoffLimit"), DEFAULT_BACKOFF_LIMIT) },
    });
    if task["retry"]["max_attempts"] != 1 {
        task["retry"]["initial_delay"] = json!("10s");
        task["retry"]["max_delay"] = json!("6m");
    }
    put(&mut task, "execution_timeout", json!(deadline(job, SPAN_MAX)));
    let starting_deadline = spec.get("startingDeadlineSeconds");
    if let Some(seconds) = starting_deadline.integer() {
        let window = capped(Span(seconds.saturating_mul(1_000)), SPAN_MAX, starting_deadline);
        task["misfire"] = json!({ "policy": "run_latest", "window": window });
        // The default grace of a minute would admit later starts than the deadline does.
        if (1..60).contains(&seconds) {
            task["misfire"]["grace"] = json!(window);
        }
    }
    let metadata = object.get("metadata");
    let namespace = std::iter::once(("namespace", metadata.get("namespace")));
    put(&mut task, "labels", labels(metadata.get("labels").fields().chain(namespace)));
    if spec.get("suspend").boolean() == Some(true) {
        task["state"] = json!("paused");
    }
    accept_bookkeeping(object, action);
    Ok(task)
}

fn trigger(spec: Entry<'_>, default_zone: &str) -> Result<Value, Refusal> {
    let source = spec.get("schedule");
    let (prefix, schedule) =
        robfig::split_zone(source.text().ok_or_else(|| source.refusal("it has no `schedule`"))?);
    let time_zone = spec.get("timeZone");
    let named = time_zone.text();
    if prefix.is_some() && prefix != named {
        time_zone.omit("the zone in `schedule` takes precedence");
    }
    Ok(robfig::trigger(schedule, prefix.or(named).unwrap_or(default_zone), Dialect::Kubernetes, source))
}

/// The `activeDeadlineSeconds` of a job or a pod.
fn deadline(spec: Entry<'_>, max: Span) -> Option<String> {
    let source = spec.get("activeDeadlineSeconds");
    let seconds = source.integer()?;
    if seconds == 0 {
        source.omit("a time limit must be positive");
        return None;
    }
    Some(capped(Span(seconds.saturating_mul(1_000)), max, source))
}

/// Accounts for the fields that do not affect a run, and for the defaults that `kubectl get` prints.
fn accept_bookkeeping(object: Entry<'_>, action: PodAction) {
    object.get("apiVersion").accept_if(&["batch/v1", "batch/v1beta1", "batch/v2alpha1"]);
    object.get("status").accept();
    let metadata = object.get("metadata");
    for key in SERVER_METADATA {
        metadata.get(key).accept();
    }
    for (name, annotation) in metadata.get("annotations").fields() {
        if name == "kubectl.kubernetes.io/last-applied-configuration" {
            annotation.accept();
        } else {
            annotation.omit_harmless("tasks have no annotations");
        }
    }
    let spec = object.get("spec");
    spec.get("successfulJobsHistoryLimit").omit_harmless(HISTORY_REASON);
    spec.get("failedJobsHistoryLimit").omit_harmless(HISTORY_REASON);
    let job = spec.get("jobTemplate").get("spec");
    job.get("ttlSecondsAfterFinished").omit_harmless(HISTORY_REASON);
    job.get("parallelism").accept_if(&["1"]);
    job.get("completions").accept_if(&["1"]);
    job.get("completionMode").accept_if(&["NonIndexed"]);
    job.get("suspend").accept_if(&["false"]);
    // A pod's annotations remain unread: they can inject sidecars and secrets.
    let pod = (!matches!(action, PodAction::Job)).then(|| job.get("template"));
    for template in pod.into_iter().chain([spec.get("jobTemplate")]) {
        template.get("metadata").get("name").accept();
        template.get("metadata").get("labels").omit_harmless(METADATA_REASON);
    }
}
