//! Derives an attempt's [`TestPlan`] from its task's history and quarantines.
//!
//! Invariant: a shard's durations depend only on the history up to the position that its step has pinned.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::state::{Execution, Occurrence, Status};
use escapement_domain::messages::record::Hash;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::action::Action;
use escapement_domain::workflows::split::{RECEIPT_PATH, without_shard};
use escapement_executor::InputArtifact;
use escapement_executor::junit::{CaseResult, CaseStatus, FAILED_SETUP, failed_in_setup, is_stand_in};
use escapement_executor::test_plan::quarantine_files::names_command;
use escapement_executor::test_plan::{PLAN_PATH, TestPlan};
use futures::StreamExt as _;

use super::TestResultService;
use super::history::{Case, History, Place};
use super::loading::Budget;
use super::merging::{MergedCase, Merger};
use super::recording::Extent;
use crate::Service;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

/// The latest runs that a plan considers.
const RUNS_MAX: usize = 30;
/// A case's duration is the median of this many results, so that one slow night does not move it.
const DURATION_SAMPLES: usize = 5;

impl<'a> TestResultService<'a> {
    /// Marks the action of an attempt whose plan would not be empty.
    pub(crate) fn announce_plan(self, state: &ClusterState, open: &Execution, action: &mut Action) {
        let is_shard = open.options().shard.is_some();
        if is_shard
            || action.junit().is_some() && is_retry(open)
            || !self.quarantined_in(state, open).is_empty()
                && (action.junit().is_some() || names_command(action))
        {
            TestPlan::announce(action, is_shard);
        }
    }

    fn quarantined_in(self, state: &ClusterState, open: &Execution) -> Vec<String> {
        let Some(task) = state.task(open.tenant, open.task) else { return Vec::new() };
        task.activity.carryover.exemptions.quarantined(self.now()).map(|(name, _)| name.to_owned()).collect()
    }

    /// The plan as an input, which is computed when it is read.
    pub(crate) fn plan_input(self, execution: ExecutionId) -> InputArtifact {
        let service = Service::clone(&self);
        let content = async move { Ok(service.test_result_service().plan(execution).await.encode().into()) };
        InputArtifact {
            path: PLAN_PATH.into(),
            executable: false,
            link: None,
            is_optional: true,
            content: futures::stream::once(content).boxed(),
        }
    }

    /// The plan of a running attempt. One with a problem is otherwise empty.
    pub(crate) async fn plan(self, execution: ExecutionId) -> TestPlan {
        self.read_plan(execution).await.unwrap_or_else(|error| {
            tracing::warn!(%execution, %error, "cannot read the test history for an attempt");
            TestPlan { problem: Some(error.to_string()), ..TestPlan::default() }
        })
    }

    /// The position that a shard's step has pinned in an earlier round. The state forgets it when a retry keeps no shard, but
    /// the rounds of a shard are merged, so its cases must stay.
    fn first_pin(self, row: &ExecutionRow) -> Result<Option<u64>, ServiceError> {
        let Occurrence::Step { run, round, step, since, .. } = row.occurrence else { return Ok(None) };
        for round in 1..round {
            let first = Occurrence::Step { run, round, step, item: Some(0), since };
            let id = first.execution_id(row.task, row.scheduled_at);
            if let Some(first) = self.deps.read_models.execution(row.tenant, id)? {
                return Ok(first.binding.as_ref().and_then(|it| Some(it.options.shard.as_ref()?.history)));
            }
        }
        Ok(None)
    }

    /// An execution, after those of its step and matrix item that retries of the run have replaced.
    fn rounds_of(self, row: &Arc<ExecutionRow>) -> Result<Vec<Arc<ExecutionRow>>, ServiceError> {
        let mut rows = Vec::new();
        if let Occurrence::Step { run, round, step, item, since } = row.occurrence {
            for round in 1..round {
                let id = Occurrence::Step { run, round, step, item, since }
                    .execution_id(row.task, row.scheduled_at);
                let earlier = self.deps.read_models.execution(row.tenant, id)?;
                rows.extend(earlier.filter(|it| it.matrix_text() == row.matrix_text()));
            }
        }
        rows.push(Arc::clone(row));
        Ok(rows)
    }

    #[boxed('a)]
    async fn read_plan(self, execution: ExecutionId) -> Result<TestPlan, ServiceError> {
        let mut plan = TestPlan::default();
        let found = self.deps.replica.read(|state| {
            let attempt = state.attempt(execution)?;
            plan.expectations.quarantined = self.quarantined_in(attempt.state, attempt.open);
            Some((
                attempt.tenant,
                attempt.state.tenant_name(attempt.open.tenant)?.clone(),
                attempt.open.clone(),
            ))
        });
        let (tenant, tenant_name, open) = found.ok_or(ServiceError::NoSuchExecution)?;
        let pinned = open.options().shard.as_ref().map(|shard| shard.history);
        let needs_history = pinned.is_some() || !plan.expectations.quarantined.is_empty();
        if !needs_history && !is_retry(&open) {
            return Ok(plan);
        }

        let last = pinned.unwrap_or_else(|| self.head(tenant, open.task).last);
        // A part of the history would give this shard other durations than the rest.
        self.await_complete_history().await?;
        let row = self.deps.read_models.execution(tenant, execution)?.ok_or(ServiceError::NoSuchExecution)?;

        if is_retry(&open) {
            let mut budget = Budget::share(self.clock().monotonic(), 1);
            let mut merger = Merger::default();
            for (round, row) in self.rounds_of(&row)?.iter().enumerate() {
                let tests = self.load(&tenant_name, row, &mut budget).await?.unwrap_or_default();
                let receipt = receipt_of(row).or(plan.earlier_receipt);
                let is_incomplete = budget.has_missing || budget.is_exhausted;
                if is_incomplete || plan.earlier_receipt.is_some() && receipt != plan.earlier_receipt {
                    merger = Merger::default();
                }
                plan.earlier_receipt = receipt;
                if let Some(source) =
                    tests.cases.first().filter(|_| !is_incomplete).map(|it| Arc::clone(&it.source))
                {
                    merger.add(&source, round, tests.cases.into_iter().map(earlier_result).collect());
                }
            }
            plan.expectations.earlier = merger.finish().map(earlier_result).collect();
        }
        if !needs_history {
            return Ok(plan);
        }

        let last = self.first_pin(&row)?.unwrap_or(last);
        let complete = move |service: &Service| {
            let extent = Extent { runs: RUNS_MAX, since: Timestamp::MIN };
            let (mut history, _) = service.test_result_service().read_history(tenant, last, extent)?;
            history.continue_renamed();

            let place = (row.step_path().step, row.matrix_text().map(Into::into));
            add_history(&mut plan, &history, &place, pinned.is_some());
            Ok(plan)
        };
        self.offload(&tenant_name, complete).await
    }
}

/// Whether earlier attempts may have left failed cases.
fn is_retry(open: &Execution) -> bool {
    open.retry_items.is_some() || matches!(open.occurrence, Occurrence::Step { round: 2.., .. })
}

fn receipt_of(row: &ExecutionRow) -> Option<Hash> {
    row.attempts
        .iter()
        .rev()
        .find_map(|attempt| Some(attempt.artifacts.iter().find(|it| &*it.path == RECEIPT_PATH)?.sha256))
}

fn earlier_result(case: MergedCase) -> CaseResult {
    let message = if case.has_only_failed_in_setup() {
        Some(FAILED_SETUP)
    } else {
        case.message
            .as_deref()
            .and_then(|text| text.lines().next())
            .filter(|line| !failed_in_setup(Some(line)))
    };
    CaseResult {
        full_name: Some(case.full_name).filter(|full_name| *full_name != case.name),
        name: case.name,
        status: case.status,
        duration_ms: None,
        message: message.map(str::to_owned),
    }
}

/// Adds the expected cases of a place, and for a shard their durations.
fn add_history(plan: &mut TestPlan, history: &History, place: &Place, is_shard: bool) {
    let combination = |(_, item): &Place| match item.as_deref()? {
        item if is_shard => without_shard(item),
        item => Some(item.to_owned()),
    };
    let mut is_read: Vec<bool> = history
        .places
        .iter()
        .map(|other| other.0 == place.0 && combination(other) == combination(place))
        .collect();
    // A new combination borrows the durations of the others, but may run other cases.
    let is_new = !is_read.contains(&true);
    if is_new {
        is_read = history.places.iter().map(|other| other.0 == place.0).collect();
    }
    let cases: Vec<&Case> =
        history.cases.iter().filter(|case| is_read.get(case.place) == Some(&true)).collect();

    let mut records = history.latest_records();
    records.reverse();
    records.truncate(RUNS_MAX);
    records.retain(|record| cases.iter().any(|case| case.outcome(*record).is_some()));
    // A failed run may have stopped early, so only a successful one shows that a case was removed.
    let last_success = records.iter().position(|record| history.runs[*record].status == Status::Succeeded);
    let recent = last_success.map_or(&records[..], |position| &records[..=position]);

    let expects_cases = !is_new && (is_shard || !plan.expectations.quarantined.is_empty());
    let mut durations = BTreeMap::new();
    for case in cases {
        let Some(latest) = recent.iter().find_map(|record| case.outcome(*record)) else { continue };
        if is_shard {
            let results = records.iter().filter_map(|record| case.outcome(*record)?.duration_ms);
            durations.insert(case.full_name.to_string(), median(results.take(DURATION_SAMPLES).collect()));
        }

        if expects_cases && !is_stand_in(case.name(), latest.message.as_deref()) {
            // A flaky entry may be a hook or subtest, which is listed only when it fails.
            let has_run = |record: &usize| {
                case.outcome(*record)
                    .is_some_and(|it| matches!(it.status, CaseStatus::Passed | CaseStatus::Failed))
            };
            if recent.iter().any(has_run) {
                plan.expectations.expected.push(case.full_name.to_string());
            }
        }
    }
    plan.durations = durations.into_iter().collect();

    // They are passed on like cases, so that hosts of all releases divide a list alike.
    let mut hidden = BTreeMap::<&str, Vec<u64>>::new();
    for record in records.iter().take(DURATION_SAMPLES).filter(|_| is_shard) {
        for (_, name, millis) in
            history.runs[*record].details.hidden_times.iter().filter(|it| it.0 == place.0)
        {
            hidden.entry(name).or_default().push(*millis);
        }
    }
    plan.durations.extend(hidden.into_iter().map(|(name, samples)| (name.to_owned(), median(samples))));
}

fn median(mut samples: Vec<u64>) -> u64 {
    samples.sort_unstable();
    samples.get(samples.len().saturating_sub(1) / 2).copied().unwrap_or(0)
}
