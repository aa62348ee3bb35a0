//! The rerun of a date.

use escapement_domain::tasks::parameter_kinds::concealed;
use escapement_formats::json::raw;
use escapement_service::runs::dates::{ListedRerun, RerunRequest};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

/// The tasks that run again for a date.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Rerun {
    /// The business date.
    pub date: String,
    /// Whether the rerun has started. It has not if the request had no `confirm`.
    pub(crate) is_started: bool,
    /// The tasks, each after those that it needs.
    pub tasks: Vec<RerunTask>,
}

/// A task of a rerun.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RerunTask {
    /// The task.
    pub task_id: String,
    /// Its name.
    pub task_name: String,
    /// The names of the listed tasks that must have succeeded again first.
    pub after: Vec<String>,
    /// The values that it keeps from its latest run for the date, in place of its defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub parameters: Option<Box<RawValue>>,
}

impl Rerun {
    /// Converts the list that a request has returned.
    pub fn of(request: &RerunRequest, listed: &[ListedRerun]) -> Self {
        let task = |own: &ListedRerun| RerunTask {
            task_id: own.entry.task.to_string(),
            task_name: own.name.clone(),
            parameters: own.parameters.as_ref().and_then(|values| raw(&concealed(values.text()?))),
            after: listed
                .iter()
                .filter(|it| own.entry.needs.contains(&it.entry.task))
                .map(|it| it.name.clone())
                .collect(),
        };
        Self {
            date: request.date.to_string(),
            is_started: request.confirmed.is_some(),
            tasks: listed.iter().map(task).collect(),
        }
    }
}
