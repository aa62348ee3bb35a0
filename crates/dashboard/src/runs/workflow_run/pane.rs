//! The selected step, item or host of a run: its failed test cases, the end of its log, and its artifacts.

use std::sync::Arc;

use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_service::context::read_models::ExecutionRow;
use escapement_service::runs::executions::artifacts::ArtifactQuery;
use escapement_service::runs::test_results::CaseStatus;

use super::Run;
use super::host_groups::HostFacts;
use super::retry::Repetition;
use super::steps::{explain, icon_of};
use crate::context::formatting::StatusIcon;
use crate::context::frame::PageError;
use crate::context::paging::excerpt;
use crate::runs::artifacts::FileLink;
use crate::runs::execution::log::LogView;
use crate::runs::execution::{full_name, step_heading};

const LINES: usize = 20;
const CASES_MAX: usize = 5;
const FILES_MAX: usize = 12;

pub(super) struct Pane {
    /// The execution that is shown: the selected one, or the one in its call that explains it.
    pub(super) id: ExecutionId,
    pub(super) icon: StatusIcon,
    pub(super) heading: String,
    pub(super) sentence: String,
    /// The page and the name of the called execution.
    pub(super) called: Option<(String, String)>,
    /// The query that keeps the selection.
    pub(super) selection: String,
    pub(super) log: LogView,
    pub(super) cases: Option<FailedCases>,
    pub(super) files: Vec<FileLink>,
    pub(super) has_more_files: bool,
    pub(super) host: Option<HostSummary>,
    pub(super) repetition: Option<Repetition>,
}

pub(super) struct FailedCases {
    pub(super) failed: usize,
    pub(super) total: usize,
    /// The first ones, each with the first line of its message.
    pub(super) cases: Vec<(String, String)>,
}

pub(super) struct HostSummary {
    pub(super) name: String,
    pub(super) condition: Option<(String, bool)>,
    pub(super) labels: Vec<(String, String)>,
    /// Its results, from the oldest.
    pub(super) results: Vec<StatusIcon>,
}

impl Pane {
    pub(super) async fn of(
        run: &Run<'_>,
        attempt: Option<u32>,
        may_retry: bool,
        hosts: &HostFacts,
    ) -> Result<Option<Self>, PageError> {
        let Some(selected) = &run.selected else { return Ok(None) };
        let Occurrence::Step { step, .. } = selected.occurrence else { return Ok(None) };
        let (visitor, service, caller) = (run.visitor, &run.visitor.call.service, &run.visitor.caller);
        let (callee, row) = follow_call(run, selected).await?;
        let log = LogView::end_of(visitor, &row, attempt, LINES).await?;
        let query = ArtifactQuery { attempt: Some(log.attempt), after: None, limit: FILES_MAX };
        let has_files = row.attempts.iter().any(|attempt| !attempt.artifacts.is_empty());
        let files = if has_files {
            service.execution_service().artifacts(caller, row.id, query).await?
        } else {
            Default::default()
        };
        let duration = Some(run.duration(&row)).filter(|it| !it.is_empty());
        let duration =
            duration.map(|it| format!(" {} {it}", if row.status.is_final() { "after" } else { "for" }));
        let host = row.host().filter(|_| row.bound_host().is_none()).map(|host| format!(" on {host}"));
        let detail = Some(explain(run, &row)).filter(|it| !it.is_empty()).map(|it| format!(": {it}"));
        let icon = icon_of(run, &row);
        let inner = step_heading(&row).filter(|_| row.id != selected.id).map(|inner| format!(" / {inner}"));
        let mut repetition = None;
        if may_retry && run.hosts_step().is_none() {
            repetition = Repetition::of(visitor, &run.view, run.plan.as_deref(), step).await?;
        }
        Ok(Some(Self {
            id: row.id,
            heading: excerpt(step_heading(selected).into_iter().chain(inner).collect()),
            sentence: [Some(icon.label.to_owned()), duration, host, detail].into_iter().flatten().collect(),
            icon,
            called: callee.map(|callee| (format!("/executions/{}", callee.id), full_name(visitor, &callee))),
            selection: format!("select={}", selected.id),
            log,
            cases: FailedCases::of(run, &row).await,
            files: files.items.iter().map(FileLink::within_step).collect(),
            has_more_files: files.next.is_some(),
            host: run.hosts_step().and_then(|_| HostSummary::of(run, &row, hosts)),
            repetition,
        }))
    }
}

/// The execution that a step has called, if the user may read it, and the one whose output explains the step.
async fn follow_call(
    run: &Run<'_>,
    step: &Arc<ExecutionRow>,
) -> Result<(Option<Arc<ExecutionRow>>, Arc<ExecutionRow>), PageError> {
    let (executions, caller) = (run.visitor.call.service.execution_service(), &run.visitor.caller);
    let Some(id) = step.callee() else { return Ok((None, step.clone())) };
    let Ok(callee) = executions.execution(caller, id).await else { return Ok((None, step.clone())) };
    let shown = match callee.workflow {
        None => Some(callee.clone()),
        Some(_) if callee.status.is_failure() => {
            executions.failure_causes(caller, id).await?.first().map(|cause| cause.rows[0].clone())
        }
        Some(_) => None,
    };
    Ok((Some(callee), shown.unwrap_or_else(|| step.clone())))
}

impl FailedCases {
    /// The page of the test results says why they cannot be read, if so.
    async fn of(run: &Run<'_>, row: &ExecutionRow) -> Option<Self> {
        let (results, caller) = (run.visitor.call.service.test_result_service(), &run.visitor.caller);
        if !row.status.is_failure() || !results.may_have_results(caller, row) {
            return None;
        }
        let all = results.execution_tests(caller, row.id).await.ok()?.cases;
        let failed = all.iter().filter(|case| case.status == CaseStatus::Failed);
        let first_line =
            |message: &Option<String>| message.iter().flat_map(|it| it.lines()).take(1).collect();
        let cases = failed
            .clone()
            .take(CASES_MAX)
            .map(|case| (excerpt(case.full_name.clone()), excerpt(first_line(&case.message))));
        Some(Self { failed: failed.count(), total: all.len(), cases: cases.collect() })
    }
}

impl HostSummary {
    fn of(run: &Run<'_>, row: &ExecutionRow, facts: &HostFacts) -> Option<Self> {
        let name = row.bound_host()?;
        let labels = facts.agents.get(name).into_iter().flat_map(|view| view.agent.labels.iter());
        let earlier = facts.earlier.get(name).into_iter().flatten().rev().copied();
        Some(Self {
            name: name.to_string(),
            condition: facts.condition_of(run, name),
            labels: labels.map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            results: earlier
                .chain(Some(row.status).filter(|it| Status::is_final(*it)))
                .map(StatusIcon::of)
                .collect(),
        })
    }
}
