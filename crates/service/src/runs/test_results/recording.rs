//! Writes the results of ended runs into the event log, and reads them back.
//!
//! The state lists the runs that wait, so any leader continues where another has stopped.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_domain::executions::test_history::{TestHistoryHead, TestRecordPart};
use escapement_domain::messages::command::Request;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::Workspace;
use escapement_security::Principal;
use tokio::sync::Notify;

use super::history::{History, RunDetails, RunRecord, RunSummary};
use super::loading::{Budget, Loaded};
use super::{CaseStatus, ExecutionTests, TestResultService};
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

/// How often runs with results are checked for their end.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long a run waits for a node that has some of its results. Then it is recorded without them.
const UNREACHABLE_TIMEOUT: Span = Span::hours(24);
/// Bytes of records after which a read goes no further back than the next base.
const READ_BYTES_MAX: usize = 128 << 20;
/// The length of a SHA-256 commit id.
const COMMIT_DIGITS_MAX: usize = 64;
/// The subject of the records in the audit log.
const SUBJECT: &str = "test-history";

/// How far back a read of the history must go. It stops at the first of these.
#[derive(Clone, Copy)]
pub(super) struct Extent {
    pub(super) runs: usize,
    /// A time before which nothing is needed.
    pub(super) since: Timestamp,
}

/// A run as it was before its first manual retry, if it has had one.
pub(super) fn first_round(row: &ExecutionRow) -> Option<Arc<ExecutionRow>> {
    let attempt = match row.workflow {
        Some(_) => 1,
        None => row.attempts.iter().find(|attempt| attempt.precedes_manual_retry)?.number,
    };
    (attempt < row.attempt).then(|| Arc::new(ExecutionRow { attempt, status: Status::Failed, ..row.clone() }))
}

/// The commit that the set-up of a run's workspace has resolved.
fn commit_of(groups: &[Vec<Arc<ExecutionRow>>]) -> Option<String> {
    let set_up = groups
        .iter()
        .flatten()
        .rfind(|row| row.step_name() == Some(Workspace::SET_UP_STEP) && row.result.is_some())?;
    let result: serde_json::Value = serde_json::from_str(set_up.result.as_ref()?.text()?).ok()?;
    let commit = result["commit"].as_str()?;
    (commit.len() <= COMMIT_DIGITS_MAX && commit.bytes().all(|byte| byte.is_ascii_hexdigit()))
        .then(|| commit.into())
}

impl<'a> TestResultService<'a> {
    /// Records the results of each run that ends, whenever this node is the leader, and copies them until then. Returns when the node stops.
    #[boxed(?Send)]
    pub async fn record_history(service: crate::Service) {
        // The tasks with runs that wait, each with the time of the next try on the monotonic clock.
        let waiting = RefCell::new(BTreeMap::<(TenantId, TaskId), Duration>::new());
        // The same for the executions whose results this node has to copy.
        let uncopied = RefCell::new(BTreeMap::<(TenantId, ExecutionId), Duration>::new());
        let (needs_scan, news) = (Cell::new(true), Notify::new());
        let mut entries = service
            .deps
            .replica
            .subscribe_to(|event| event.has_test_results() || matches!(event, Event::Shard(..)));
        let listening = async {
            while let Some(applied) = entries.recv().await {
                let records = || applied.records.iter();
                let has_arrived =
                    applied.restored || records().any(|it| matches!(it.event, Event::Shard(..)));
                needs_scan.set(needs_scan.get() || has_arrived);
                for Record { header, event, .. } in records().filter(|record| record.event.has_test_results())
                {
                    waiting.borrow_mut().extend(event.task().map(|id| ((header.tenant, id), Duration::ZERO)));
                    uncopied
                        .borrow_mut()
                        .extend(event.execution().map(|id| ((header.tenant, id), Duration::ZERO)));
                }
                if has_arrived || !waiting.borrow().is_empty() {
                    news.notify_one();
                }
            }
        };
        let tests = service.test_result_service();
        let recording = async {
            loop {
                if needs_scan.take() {
                    for (tenant, task) in tests.tasks_that_wait() {
                        waiting.borrow_mut().insert((tenant, task), Duration::ZERO);
                        let runs = tests.head(tenant, task).unrecorded.into_keys();
                        uncopied.borrow_mut().extend(runs.map(|run| ((tenant, run), Duration::ZERO)));
                    }
                }
                tests.copy_due_results(&uncopied).await;
                tests.drop_copies_of_recorded_runs();
                waiting
                    .borrow_mut()
                    .retain(|(tenant, task), _| !tests.head(*tenant, *task).unrecorded.is_empty());
                let due = waiting.borrow().clone();
                for (&(tenant, task), at) in &due {
                    if service.deps.log.leadership().borrow().leading && *at <= service.clock().monotonic() {
                        let is_done = tests.record_ended_runs(tenant, task).await;
                        let delay = if is_done { Duration::ZERO } else { RETRY_DELAY };
                        waiting.borrow_mut().insert((tenant, task), service.clock().monotonic() + delay);
                    }
                }
                if due.is_empty() {
                    news.notified().await;
                }
                // A move has many events, and each asks for a scan.
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! { biased; () = listening => {}, () = recording => {} }
    }

    async fn copy_due_results(self, uncopied: &RefCell<BTreeMap<(TenantId, ExecutionId), Duration>>) {
        let now = self.clock().monotonic();
        let due: Vec<_> =
            uncopied.borrow_mut().extract_if(.., |_, at| *at <= now).map(|(key, _)| key).collect();
        let mut has_failed = false;
        for (tenant, execution) in due {
            // Each request to an unreachable node takes seconds, so the rest waits too.
            has_failed = has_failed || !self.copy_results(tenant, execution).await.unwrap_or(false);
            if has_failed {
                uncopied.borrow_mut().insert((tenant, execution), self.clock().monotonic() + RETRY_DELAY);
            }
        }
    }

    fn tasks_that_wait(self) -> Vec<(TenantId, TaskId)> {
        self.deps.replica.read(|state| {
            let tasks = state.tasks().iter();
            let waiting =
                tasks.filter(|task| task.activity.tests.as_ref().is_some_and(|it| !it.unrecorded.is_empty()));
            waiting.map(|task| (task.tenant, task.id)).collect()
        })
    }

    pub(super) fn head(self, tenant: TenantId, task: TaskId) -> TestHistoryHead {
        self.deps
            .replica
            .read(|state| state.task(tenant, task)?.activity.tests.as_deref().cloned())
            .unwrap_or_default()
    }

    /// Returns false if a run has to be tried again later.
    pub(super) async fn record_ended_runs(self, tenant: TenantId, task: TaskId) -> bool {
        let mut is_done = true;
        for run in self.head(tenant, task).unrecorded.into_keys() {
            if self.deps.replica.read(|state| state.execution(run).is_some()) {
                continue;
            }
            match self.record_run(tenant, task, run).await {
                Ok(is_recorded) => is_done &= is_recorded,
                Err(error) => {
                    tracing::warn!(%task, execution = %run, %error, "cannot record test results; will retry");
                    return false;
                }
            }
        }
        is_done
    }

    pub(super) fn details_of(
        self,
        row: &ExecutionRow,
        groups: &[Vec<Arc<ExecutionRow>>],
        tests: &ExecutionTests,
        projects: Vec<String>,
    ) -> RunDetails {
        let exemptions = self.deps.replica.read(|state| {
            state.task(row.tenant, row.task).map(|task| task.activity.carryover.exemptions.clone())
        });
        let exemptions = exemptions.unwrap_or_default();

        let mut quarantined = Vec::new();
        for case in tests.cases.iter().take_while(|case| case.status == CaseStatus::Failed) {
            let quarantine =
                exemptions.quarantine(&case.full_name, row.started_at.unwrap_or(row.scheduled_at));
            if quarantine.is_some_and(|it| row.finished_at.is_none_or(|end| it.since <= end))
                && !quarantined.contains(&case.full_name)
            {
                quarantined.push(case.full_name.clone());
            }
        }
        RunDetails {
            commit: commit_of(groups),
            quarantined,
            projects,
            joins_shards: true,
            ..RunDetails::default()
        }
    }

    /// Returns false if it waits for a node.
    #[boxed('a)]
    async fn record_run(
        self,
        tenant: TenantId,
        task: TaskId,
        run: ExecutionId,
    ) -> Result<bool, ServiceError> {
        let name = self.deps.replica.read(|state| state.tenant_name(tenant).cloned()).unwrap_or_default();
        let mut head = self.head(tenant, task);
        // An older row would lack the results, and the record would end the wait without them.
        self.await_applied_history().await?;
        let (mut budget, now) = (Budget::for_recording(self.clock().monotonic()), self.now());
        let (mut content, mut is_base) = (Vec::new(), false);
        let mut row = self.deps.read_models.execution(tenant, run)?;
        let mut loaded = None;
        // A script can retry a run before its end is recorded.
        if let Some(first) = row.as_deref().and_then(first_round) {
            let own = first.clone();
            if self.offload(&name, move |it| it.test_result_service().recorded(&own)).await?.is_none() {
                loaded = self.load_with_details(&name, &first, &mut budget).await?;
            }
            if loaded.is_some() {
                row = Some(first);
                // This record does not cover the latest results, so the run keeps waiting.
                head.unrecorded.entry(run).and_modify(|covers| *covers -= 1);
            }
        }
        if let Some(row) = row.as_ref().filter(|_| loaded.is_none()) {
            loaded = self.load_with_details(&name, row, &mut budget).await?;
        }

        // Without results, an empty record ends the wait.
        if let Some((row, Loaded { mut tests, details })) = row.zip(loaded) {
            let has_waited = row.finished_at.is_some_and(|at| now.since(at) >= UNREACHABLE_TIMEOUT);
            if !row.status.is_final() || budget.has_unreachable && !has_waited {
                return Ok(false);
            }
            budget.explain(&mut tests);
            let last = head.last;
            let encode = move |service: &crate::Service| {
                let extent = Extent { runs: 0, since: Timestamp::MIN };
                let (history, _) = service.test_result_service().read_history(tenant, last, extent)?;
                let summary = RunSummary { details, ..RunSummary::of(&row, &tests, now) };
                let record = history.next_record(summary, &tests.cases);
                Ok::<_, ServiceError>((record.compress(), record.is_base))
            };
            (content, is_base) = self.offload(&name, encode).await?;
        }
        let principal =
            Principal { subject: SUBJECT.into(), tenant: name.to_string(), roles: Vec::new(), limits: None };
        let correlation_id = run.to_string().into();
        let caller = Caller { principal, correlation_id, idempotency: None, consistency: Consistency::Local };
        for part in TestRecordPart::split(&head, task, run, is_base, &content) {
            self.execute_with_key(&caller, None, Intent::Shared(Request::RecordTests(Box::new(part), Since)))
                .await?;
        }
        Ok(true)
    }

    /// Folds the records up to the part with the sequence `last`. Also returns whether it left some out for their size.
    pub(super) fn read_history(
        self,
        tenant: TenantId,
        last: u64,
        extent: Extent,
    ) -> Result<(History, bool), ServiceError> {
        let (mut records, mut parts) = (Vec::<RunRecord>::new(), Vec::<Sealed>::new());
        let (mut sequence, mut runs, mut bytes) = (last, BTreeSet::<ExecutionId>::new(), 0);
        while let Some(Record { header, event: Event::TestResultsRecorded { part, previous, .. }, .. }) =
            self.event_at(tenant, sequence)?
        {
            sequence = previous;
            // A leader has stopped before the end of its record.
            if parts.is_empty() && !part.is_last {
                continue;
            }
            parts.extend(part.content);
            if part.part > 0 || parts.is_empty() {
                continue;
            }
            let content: Vec<&[u8]> = parts.iter().rev().map(Sealed::open).collect::<Result<_, _>>()?;
            let record = RunRecord::decompress(&content.concat()).map_err(ServiceError::internal)?;
            parts.clear();
            bytes += record.bytes;
            records.push(record);
            runs.insert(part.run);
            if part.is_base
                && (runs.len() >= extent.runs || header.at < extent.since || bytes > READ_BYTES_MAX)
            {
                break;
            }
        }
        let mut history = History::default();
        // The base of the oldest records may have been pruned.
        records
            .into_iter()
            .rev()
            .skip_while(|record| !record.is_base)
            .for_each(|record| history.apply(record));
        Ok((history, bytes > READ_BYTES_MAX && runs.len() < extent.runs && sequence > 0))
    }
}
