//! The last runs of a workflow as a grid: one column per run, from the oldest, and one row per step.

use std::sync::Arc;

use escapement_base::timestamp::Span;
use escapement_domain::executions::state::Status;
use escapement_domain::monitoring::ledger::Verdict;
use escapement_service::context::read_models::ExecutionRow;
use escapement_service::runs::workflows::steps::{WorkflowStep, WorkflowView};
use escapement_service::tasks::view::TaskView;
use escapement_service::{Caller, Consistency, LargeRead};

use super::LateRuns;
use crate::context::formatting::{StatusIcon, format_duration, format_rough_duration};
use crate::context::frame::Visitor;
use crate::tasks::ledger::grid::icon;

pub(super) const COLUMNS: usize = 20;
const STEPS_MAX: usize = 24;
/// No older run is read once the newer ones have this many executions.
const EXECUTIONS_MAX: usize = 5_000;
/// The longest bar, in pixels.
const BAR_HEIGHT: u64 = 20;

pub(super) struct RunGrid {
    pub(super) summary: String,
    pub(super) median: String,
    pub(super) runs: Vec<RunColumn>,
    /// Each step's name, and its cell for each run that had it.
    pub(super) steps: Vec<(String, Vec<Option<Cell>>)>,
}

pub(super) struct RunColumn {
    pub(super) id: String,
    pub(super) number: String,
    pub(super) icon: StatusIcon,
    pub(super) duration: String,
    pub(super) bar: u64,
}

pub(super) struct Cell {
    pub(super) class: &'static str,
    /// None for a success.
    pub(super) mark: Option<StatusIcon>,
    /// The page with its failure selected.
    pub(super) page: Option<String>,
}

impl Cell {
    fn of(run: &WorkflowView, step: &WorkflowStep) -> Option<Self> {
        let status = step.status?;
        let (class, mark) = match status {
            Status::Succeeded if step.rows().any(|row| row.retries() > 0) => (
                "m-flaky",
                Some(StatusIcon { label: "Succeeded on retry", ..StatusIcon::of(Status::Retrying) }),
            ),
            Status::Succeeded => ("m-pass", None),
            _ => (if status.is_failure() { "m-fail" } else { "m-none" }, Some(StatusIcon::of(status))),
        };
        let failed = step.rows().find(|row| row.status.is_failure());
        Some(Self {
            class,
            mark,
            page: failed.map(|row| format!("/executions/{}?select={}", run.row.id, row.id)),
        })
    }
}

impl RunGrid {
    /// Removes half of the rows. Returns false if there is only one.
    pub(super) fn shrink(&mut self) -> bool {
        self.steps.drain(self.steps.len().div_ceil(2)..).count() > 0
    }

    /// `None` unless the task has steps and has run. `rows` begin with the newest.
    pub(super) async fn of(
        visitor: &Visitor,
        task: &TaskView,
        rows: &[Arc<ExecutionRow>],
        late: &LateRuns,
    ) -> Option<Self> {
        task.definition.action.steps().first()?;
        let caller = Caller { consistency: Consistency::Local, ..visitor.caller.clone() };
        let _turn = visitor.call.service.take_turn(&caller, LargeRead::Run).await;
        let (mut views, mut executions) = (Vec::new(), 0);
        for row in rows.iter().filter(|row| row.workflow.is_some()).take(COLUMNS) {
            // Retention may have removed it since.
            let Ok(Some(view)) = visitor.call.service.workflow_service().workflow_run(&caller, row.id).await
            else {
                continue;
            };
            executions += view.steps.iter().map(|step| 1 + step.items.len()).sum::<usize>();
            views.insert(0, view);
            if executions > EXECUTIONS_MAX {
                break;
            }
        }
        let now = visitor.call.service.now();
        let mut durations: Vec<Span> = views.iter().filter_map(|view| view.row.duration(now)).collect();
        durations.sort_unstable();
        let longest = durations.last()?.0.max(1);
        let column = |view: &WorkflowView| {
            let duration = view.row.duration(now).unwrap_or(Span::ZERO);
            RunColumn {
                id: view.row.id.to_string(),
                number: view.row.number.map(|number| number.to_string()).unwrap_or_default(),
                icon: if late.contains_key(&view.row.id) {
                    icon(Verdict::Late)
                } else {
                    StatusIcon::of(view.row.status)
                },
                duration: format_duration(duration),
                bar: (duration.0 * BAR_HEIGHT / longest).max(2),
            }
        };
        let cells = |name: &str| views.iter().map(|view| Cell::of(view, view.step(name)?)).collect();
        let count = |status: Status| (status, views.iter().filter(|view| view.row.status == status).count());
        let counts = Status::ALL.into_iter().map(count).filter(|(_, count)| *count > 0);
        Some(Self {
            summary: counts.map(crate::context::formatting::counted_status).collect::<Vec<_>>().join(", "),
            median: format_rough_duration(durations[durations.len() / 2]),
            runs: views.iter().map(column).collect(),
            steps: task
                .definition
                .action
                .steps()
                .iter()
                .take(STEPS_MAX)
                .map(|step| (step.name.clone(), cells(&step.name)))
                .collect(),
        })
    }
}
