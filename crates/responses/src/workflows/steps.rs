//! The steps and matrix items of a workflow's run.

use std::collections::BTreeMap;

use escapement_base::collecting::CollectTree as _;
use escapement_domain::executions::state::Status as DomainStatus;
pub use escapement_domain::workflows::item_label;
use escapement_service::context::read_models::ExecutionRow;
use escapement_service::context::scope::ScopedNames;
use escapement_service::runs::workflows::steps::{WholeRun, WorkflowStep, WorkflowView};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::run::{Run, Step};
use crate::executions::Status;
use crate::{List, OpenEnum};

/// Items of each matrix that a run includes.
const ITEMS_IN_RUN: usize = 100;

/// The items of a step's matrix.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MatrixProgress {
    /// The number of items; null while a retried run has not reached the step.
    #[schema(required = true)]
    pub total: Option<u32>,
    /// The number of started items with each status that occurs.
    pub counts: BTreeMap<String, usize>,
    /// The number of items that wait for `max_parallel` or their batch, or that a cancellation prevented.
    pub not_started: usize,
    /// The first 100 started items.
    pub items: Vec<MatrixItem>,
    /// The `cursor` with which `GET /api/runs/{id}/steps/{step}/items` continues; null if there are no more.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// One item of a matrix.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MatrixItem {
    /// Its position in the matrix, from 0.
    pub index: u32,
    /// Its value of each axis.
    #[schema(required = true, value_type = Option<Object>)]
    pub matrix: Option<Box<RawValue>>,
    /// Its host, if its step runs on each host or an agent ran its latest attempt.
    /// With `order: by_host`, the host on whose behalf it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Why its host was skipped or cancelled, was given up on, or is unreachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Its execution.
    #[schema(format = "uuid")]
    pub execution_id: String,
    /// That execution's status.
    #[schema(value_type = Status)]
    pub status: OpenEnum<Status>,
    /// Why its last attempt failed.
    #[schema(required = true)]
    pub error: Option<String>,
    /// When it was queued.
    #[schema(required = true)]
    pub started_at: Option<String>,
    /// The end time.
    #[schema(required = true)]
    pub finished_at: Option<String>,
}

impl MatrixItem {
    fn of(index: u32, row: &ExecutionRow, names: ScopedNames<'_>) -> Self {
        let host = row.item_host().map(|host| &**host).or_else(|| row.host());
        Self {
            index,
            matrix: row.matrix_text().and_then(escapement_formats::json::raw),
            host: host.map(str::to_owned),
            reason: host.and_then(|_| host_reason(row)),
            execution_id: row.id.to_string(),
            status: Status::from(row.status).into(),
            error: row.error.as_ref().map(|error| names.error(error)),
            started_at: row.fired_at.map(|instant| instant.to_string()),
            finished_at: row.finished_at.map(|instant| instant.to_string()),
        }
    }
}

/// Why the execution of a host has its status, if there is more to say than its error.
pub fn host_reason(row: &ExecutionRow) -> Option<String> {
    if row.is_unreachable() {
        return Some("its host is unreachable; it may still be running there".into());
    }
    Some(row.reason.as_ref()?.explanation().into_owned())
}

/// A page of a step's items from position `start`. `cursor` encodes the position at which the next one starts.
pub fn items_of(
    step: &WorkflowStep,
    names: ScopedNames<'_>,
    status: Option<DomainStatus>,
    start: u32,
    limit: usize,
    cursor: impl FnOnce(u32) -> String,
) -> List<MatrixItem> {
    let mut rows = step.items.range(start..).filter(|(_, row)| status.is_none_or(|only| only == row.status));
    let items = rows.by_ref().take(limit).map(|(index, row)| MatrixItem::of(*index, row, names)).collect();
    List { items, next_cursor: rows.next().map(|(index, _)| cursor(*index)) }
}

impl Run {
    /// Converts a run. `cursor` encodes the position at which the items of the named step continue.
    pub fn whole(whole: &WholeRun, names: ScopedNames<'_>, cursor: impl Fn(&str, u32) -> String) -> Self {
        let mut run = Self::of_chain(&whole.run, names);
        if let Some(workflow) = &whole.workflow {
            run.steps.splice(..0, workflow.steps.iter().map(|step| step_of(workflow, step, names, &cursor)));
        }
        run
    }
}

fn step_of(
    workflow: &WorkflowView,
    step: &WorkflowStep,
    names: ScopedNames<'_>,
    cursor: impl Fn(&str, u32) -> String,
) -> Step {
    let row = step.row.as_deref();
    let skip = workflow.row.workflow.as_ref().and_then(|rounds| rounds.skip_of(step.position));
    let matrix = (step.total.is_some() || !step.items.is_empty()).then(|| {
        let List { items, next_cursor } =
            items_of(step, names, None, 0, ITEMS_IN_RUN, |next| cursor(&step.name, next));
        let counts = step.counts().into_iter().map(|(status, count)| (status.name().to_owned(), count));
        MatrixProgress {
            total: step.total,
            counts: counts.collect_tree(),
            not_started: step.not_started(),
            items,
            next_cursor,
        }
    });
    let has_ended = step.status.is_some_and(DomainStatus::is_final);
    let finished = step.rows().filter_map(|row| row.finished_at).max().filter(|_| has_ended);
    Step {
        name: Some(step.name.to_string()),
        needs: step.needs.iter().map(ToString::to_string).collect(),
        matrix,
        error: if skip.is_some() { None } else { row.and_then(|row| Some(names.error(row.error.as_ref()?))) },
        task_id: workflow.row.task.to_string(),
        task_name: workflow.task_name.as_ref().map(|task| format!("{task}/{}", step.name)),
        execution_id: row.map(|row| row.id.to_string()),
        called_execution_id: row.and_then(ExecutionRow::callee).map(|callee| callee.to_string()),
        status: step.status.map(|status| Status::from(status).into()),
        reason: skip.or_else(|| Some(row?.reason.as_ref()?.explanation().into_owned())),
        started_at: step.rows().filter_map(|row| row.fired_at).min().map(|instant| instant.to_string()),
        finished_at: finished.map(|instant| instant.to_string()),
        after: Vec::new(),
    }
}
