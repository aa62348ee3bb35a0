//! The `kubernetes` of a container action: schema and validation.
//!
//! Does not contain: the schema of a Pod, which the API server checks, or what an agent allows in one.

use escapement_domain::hosts::Hosts;
use escapement_domain::tasks::action::{self as domain, Action};
use escapement_formats::container::is_kubernetes_name;
use escapement_formats::json::{Field, ValidationErrors, raw};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

/// Fields of a Pod that the task has itself, with the one value that they may have.
const OWN_FIELDS: [(&str, Option<&str>, &str); 2] = [
    ("restartPolicy", Some("Never"), "must be `Never`; use the task's `retry`"),
    ("activeDeadlineSeconds", None, "use the task's `timeout`"),
];

/// How an agent with a `[kubernetes]` section runs a container as a Job.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct KubernetesJob {
    /// The Job's namespace. Default: the agent's first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    /// The `requests` and `limits` of the container, as in Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    resources: Option<Box<RawValue>>,
    /// A Pod template, with `metadata` and `spec`. The action fills in its first container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    template: Option<Box<RawValue>>,
}

impl From<Box<domain::KubernetesJob>> for KubernetesJob {
    fn from(job: Box<domain::KubernetesJob>) -> Self {
        let [resources, template] = [&job.resources, &job.template].map(|json| json.as_deref().and_then(raw));
        Self { namespace: job.namespace, resources, template }
    }
}

pub(super) fn read(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Box<domain::KubernetesJob>> {
    let (mut fields, mut job) = (field.object(errors)?, domain::KubernetesJob::default());
    job.namespace = fields.read("namespace", errors, |field, errors| {
        let name = field.string(errors)?;
        if !is_kubernetes_name(&name) {
            errors.add(
                &field.pointer,
                "expected a namespace: at most 63 lowercase letters, digits and hyphens",
            );
        }
        Some(name)
    });
    job.resources =
        fields.read("resources", errors, |field, errors| passed_on(field, ["requests", "limits"], errors));
    job.template = fields.read("template", errors, template);
    fields.finish("`kubernetes`", errors);
    Some(Box::new(job))
}

/// The JSON text of an object that has only these objects.
fn passed_on(field: &Field<'_>, names: [&'static str; 2], errors: &mut ValidationErrors) -> Option<String> {
    let mut fields = field.object(errors)?;
    for name in names {
        fields.read(name, errors, |field, errors| field.object(errors).map(drop));
    }
    fields.finish("it", errors);
    Some(field.node.canonical())
}

fn template(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let spec = field.node.field("spec");
    for (name, allowed, advice) in OWN_FIELDS {
        if spec
            .and_then(|spec| spec.field(name))
            .is_some_and(|it| allowed.is_none() || it.string().as_deref() != allowed)
        {
            errors.add(format!("{}/spec/{name}", field.pointer), advice);
        }
    }
    let first = spec.and_then(|spec| spec.field("containers")?.elements()?.into_iter().next());
    if first.is_some_and(|container| container.field("image").is_some()) {
        errors.add(
            format!("{}/spec/containers/0/image", field.pointer),
            "the first container runs the action's `image`",
        );
    }
    passed_on(field, ["metadata", "spec"], errors)
}

/// Checks an action with `kubernetes` against its other fields and its hosts. `place` is the action's pointer.
pub(super) fn check(action: &Action, hosts: Option<&Hosts>, place: &str, errors: &mut ValidationErrors) {
    let Action::Container(container @ domain::ContainerAction { kubernetes: Some(_), .. }, _) = action else {
        return;
    };
    if hosts.is_none() {
        errors.add(
            format!("{place}/kubernetes"),
            "requires `hosts`, to choose an agent with a `[kubernetes]` section",
        );
    }
    if let Some(field) = container.field_without_job_support() {
        let advice = match field {
            "result" => ", because its log mixes both streams; write the result to $ESCAPEMENT_RESULT_FILE",
            _ => "",
        };
        errors.add(
            format!("{place}/{}", field.replace('.', "/")),
            format!("a Kubernetes Job cannot have `{field}`{advice}"),
        );
    }
}
