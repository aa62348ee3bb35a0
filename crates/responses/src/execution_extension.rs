//! The fields that an execution's response has gained since release 0.3.0, whose [`Execution`] cannot grow.

use std::collections::BTreeMap;

use escapement_domain::collecting::CollectTree as _;
use escapement_domain::execution::state::Occurrence;
use escapement_domain::sparse_box::Sparse as _;
use escapement_service::read_models::ExecutionRow;
use escapement_service::workflows::step_summary::StepSummary;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::executions::Execution;

/// Later fields of an [`Execution`]. A client reads both from the same JSON object.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ExecutionExtension {
    /// The key with which it was started. Absent in leases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The end of the delay with which it was started. Absent in leases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delayed_until: Option<String>,
    /// For a manual start with options, also for a date or in a rerun: who started, joined or last retried it. Absent in leases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requesters: Vec<String>,
    /// Why it may run despite enforced calendars. Absent in leases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub override_calendar: Option<String>,
    /// The hosts to which `on` narrowed its start. Absent in steps and leases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub narrowed_to: Vec<String>,
    /// Present and true if the run is extra, so that it counts for no verdict, join, wait, watermark or incident. Absent in steps
    /// and leases.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub extra: bool,
    /// The business date for which the run works, if its start has recorded one. Absent in steps and leases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub business_date: Option<String>,
    /// For a step of a task with `order: by_host`: the host on whose behalf it runs. `host` is where it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout_host: Option<String>,
    /// In the response to a start with options: whether it was already waiting with that key, so that no job was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined: Option<bool>,
    /// For a successful run of a workflow: its steps that were skipped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped_steps: Vec<String>,
    /// For a successful run of a workflow: its steps that failed with `allow_failure`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_steps: Vec<String>,
    /// For a successful run: the pointers that parameters read from `/previous/result`, and that its result lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_watermarks: Vec<String>,
    /// If `task_name` is null: the name that the task had when it last ran, while that definition's event is retained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_task_name: Option<String>,
    /// In the response to a start: what its requester should know, with the remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The member that its latest attempt got of each pool that has members. A step also uses those of its run.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub members: BTreeMap<String, String>,
    /// While its program runs: the CPU time so far, from a sample that is a few seconds old. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_cpu_seconds: Option<f64>,
    /// While its program runs: the memory of all its processes in that sample. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_memory_bytes: Option<u64>,
}

impl ExecutionExtension {
    /// What a successful run left undone, if anything.
    #[must_use]
    pub fn step_summary(&self) -> Option<String> {
        let mut summary = StepSummary::new(self.skipped_steps.clone(), self.failed_steps.clone());
        summary.missing_watermarks.clone_from(&self.missing_watermarks);
        summary.text()
    }
}

/// An execution with all of its fields.
#[derive(Debug, Serialize)]
pub struct ExtendedExecution {
    /// Those of release 0.3.0.
    #[serde(flatten)]
    pub execution: Execution,
    /// The later ones.
    #[serde(flatten)]
    pub extension: ExecutionExtension,
}

impl Execution {
    /// Adds the later fields from its row.
    #[must_use]
    pub fn extended(self, row: &ExecutionRow) -> ExtendedExecution {
        let options = row.options();
        let mut extension = ExecutionExtension {
            key: options.key.as_deref().map(str::to_owned),
            delayed_until: row.delayed_until().map(|until| until.to_string()),
            override_calendar: options.override_reason.as_deref().map(str::to_owned),
            rollout_host: options.rollout_host.as_deref().map(str::to_owned),
            ..ExecutionExtension::default()
        };
        let members = options.members.iter().flat_map(|members| members.iter());
        extension.members =
            members.map(|(pool, member)| (pool.to_string(), member.to_string())).collect_tree();
        if let Some(hosts) = options.hosts.as_ref().filter(|_| !row.id.is_step()) {
            extension.narrowed_to = hosts.iter().map(ToString::to_string).collect();
        }
        if !row.id.is_step() {
            let role = row.role();
            extension.extra = !role.is_regular();
            extension.business_date = role.dates.map(|dates| dates.business.to_string());
        }
        if !options.is_none() && matches!(row.occurrence, Occurrence::Manual(_) | Occurrence::Backfill { .. })
        {
            extension.requesters = row.requesters().into_iter().map(str::to_owned).collect();
        }
        ExtendedExecution { execution: self, extension }
    }
}
