//! Response types for planning and making changes to several tasks.

use escapement_base::identifier::TaskId;
use escapement_service::tasks::apply::AppliedTasks;
use escapement_service::tasks::by_name::{PlannedChange, PlannedTask};
use escapement_service::tasks::view::TaskState;
use escapement_task_files::tasks::TaskDefinition;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::task::ChangeKind;
use crate::OpenEnum;

/// The changes that were applied, or would be in a dry run.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TaskChangesResult {
    /// The ids of the new tasks; those of a dry run are never used.
    pub created: Vec<String>,
    /// The ids of the tasks that were replaced.
    pub changed: Vec<String>,
    /// The ids of the tasks that were deleted.
    pub deleted: Vec<String>,
    /// Warnings about input that was accepted but is probably unintended.
    pub warnings: Vec<String>,
}

impl From<AppliedTasks> for TaskChangesResult {
    fn from(AppliedTasks { changed, warnings }: AppliedTasks) -> Self {
        let ids = |tasks: &[TaskId]| tasks.iter().map(ToString::to_string).collect::<Vec<_>>();
        Self {
            created: ids(&changed.created),
            changed: ids(&changed.updated),
            deleted: ids(&changed.deleted),
            warnings,
        }
    }
}

/// The plans for several tasks.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TaskPlans {
    /// One for each task of the request, in its order.
    pub plans: Vec<TaskPlanSummary>,
}

impl TaskPlans {
    /// Parses a response. Generic code is only as optimized as the crate that calls it, and the command line's is not.
    ///
    /// # Errors
    /// The text is not such a response.
    pub fn parse(text: &str) -> serde_json::Result<Self> {
        serde_json::from_str(text)
    }
}

/// What saving one task would do. It has either `change` or `problem`.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TaskPlanSummary {
    /// The planned change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ChangeKind>, nullable = false)]
    pub change: Option<OpenEnum<ChangeKind>>,
    /// The id of the task, if it exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub id: Option<String>,
    /// Whether the task would be paused.
    pub paused: bool,
    /// The fields in which the existing task differs.
    pub fields: Vec<ChangedTaskField>,
    /// Warnings about input that would be accepted but is probably unintended.
    pub warnings: Vec<String>,
    /// Why the task would be refused: problem details, with pointers into that task.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>, nullable = false)]
    pub problem: Option<Value>,
}

/// A field in which a planned task differs from the existing one.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ChangedTaskField {
    /// Its name.
    pub field: String,
    /// Its present value.
    pub before: Value,
    /// Its planned value.
    pub after: Value,
}

impl ChangedTaskField {
    /// Compares two tasks as responses have them.
    #[must_use]
    pub fn between(present: &Value, planned: &Value) -> Vec<Self> {
        let fields = planned.as_object().into_iter().flatten();
        let change = |(field, after): (&String, &Value)| Self {
            field: field.clone(),
            before: present[field].clone(),
            after: after.clone(),
        };
        fields.filter(|(field, value)| present[*field] != **value).map(change).collect()
    }
}

impl From<PlannedTask> for TaskPlanSummary {
    fn from(plan: PlannedTask) -> Self {
        let id = plan.present.as_ref().map(|present| present.id.to_string());
        let fields = match plan.present {
            Some(present) if plan.change == PlannedChange::Replace => ChangedTaskField::between(
                &json!(TaskDefinition::of(present.definition, present.state)),
                &json!(TaskDefinition::of(plan.definition, plan.state)),
            ),
            _ => Vec::new(),
        };
        Self {
            change: Some(ChangeKind::from(plan.change).into()),
            id,
            paused: plan.state == TaskState::Paused,
            fields,
            warnings: plan.warnings,
            problem: None,
        }
    }
}
