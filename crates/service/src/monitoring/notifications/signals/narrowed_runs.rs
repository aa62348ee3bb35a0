//! Decides whether the success of a run on some of its task's hosts, or with few of its test cases, ends an incident.
//!
//! An incident names no hosts, so they come from the task's history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::incident::{Incident, IncidentKind, Signal, Subject};
use escapement_domain::starts::counting::RunKind;

use super::Translator;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};
use crate::monitoring::notifications::NotificationService;
use crate::monitoring::notifications::labels::confined_notifier;
use crate::monitoring::notifications::observation::TEST_RESULTS_TIMEOUT;
use crate::monitoring::notifications::service::read_rule;
use crate::runs::executions::causes::lacked_host;

/// The failed runs, and the successful ones, that are compared.
const RUNS_MAX: usize = 100;
/// The latest successes whose steps are read, to find the hosts that they have skipped.
const SKIPPING_RUNS_MAX: usize = 10;

fn host_of(row: &ExecutionRow) -> Option<&str> {
    row.options().rollout_host.as_deref().or(row.host())
}

impl<'a> NotificationService<'a> {
    /// The failure incidents that a partial success has left open, one for each task that the caller may read and that is not
    /// among the `known` ones.
    #[boxed('a)]
    pub(crate) async fn unrecovered_failures(
        self,
        caller: &Caller,
        known: BTreeSet<TaskId>,
    ) -> Vec<(TaskId, Incident)> {
        let tenant = caller.tenant();
        let Some(number) = self.tenant_number(tenant) else { return Vec::new() };
        let names = self
            .deps
            .replica
            .read(|state| Vec::from_iter(state.notifications().of(number).map(|(name, _)| name.clone())));

        let mut found = BTreeMap::new();
        for name in names {
            let Some(tracker) = self.tracker(tenant, &name) else { continue };
            let Some(stored) = self.stored_notification(tenant, &name) else { continue };
            let Ok(rule) = read_rule(&stored) else { continue };
            let notifier = confined_notifier(tenant, &name, &rule.labels);
            let translator = Translator::new(self, &notifier, &name, &rule, &tracker);

            for (subject, open) in tracker.incidents() {
                if let Some(task) = subject.task
                    && subject.kind == IncidentKind::Failure
                    && !known.contains(&task)
                    && !found.contains_key(&task)
                    && tracker.recovery_at(subject).is_none()
                    && self.reaches_task(caller, task)
                    && translator.has_partial_success(subject, open).await
                {
                    found.insert(task, open.clone());
                }
            }
        }
        found.into_iter().collect()
    }

    /// The latest success that says something about its task's health.
    #[boxed('a)]
    pub(crate) async fn latest_success(
        self,
        caller: &Caller,
        task: Option<TaskId>,
    ) -> Result<Option<Arc<ExecutionRow>>, ServiceError> {
        let query = ExecutionQuery { task, ..ExecutionQuery::newest(RUNS_MAX) };
        let successes =
            self.execution_service().executions_by_status(caller, &query, &[Status::Succeeded]).await?;
        let counted = successes.items.into_iter().filter(|run| !self.task_service().ignores_run(run));
        Ok(counted.max_by_key(|run| run.finished_at))
    }

    /// Whether a run may have succeeded by leaving out test cases.
    #[boxed('a)]
    pub(crate) async fn has_too_few_cases(self, caller: &Caller, run: &ExecutionRow) -> bool {
        let tests = self.test_result_service();
        tests.may_have_results(caller, run)
            && tests.news(caller, run, TEST_RESULTS_TIMEOUT).await.is_some_and(|it| it.is_inconclusive)
    }
}

impl Translator<'_> {
    /// Whether a success leaves a part of the problem.
    pub(super) async fn remains_after(&self, subject: &Subject, success: &Record) -> bool {
        let Some(id) = success.event.execution() else { return false };
        let Ok(run) = self.service.execution_service().execution(self.caller, id).await else { return false };
        self.has_newer_failure(subject, &run, success.header.at).await
            || self.is_partial(subject, &run, success.header.at).await
    }

    /// Whether the latest success that counts has left a part of an incident's problem. The state does not know such parts.
    pub(super) async fn has_partial_success(&self, subject: &Subject, open: &Incident) -> bool {
        match self.service.latest_success(self.caller, subject.task).await {
            Ok(Some(run)) if run.finished_at >= Some(open.detail.at) => {
                self.is_partial(subject, &run, self.service.now()).await
            }
            Ok(_) => false,
            Err(_) => true,
        }
    }

    /// Whether a successful run is extra, was narrowed, has skipped hosts, or has too few test cases.
    async fn is_partial(&self, subject: &Subject, run: &ExecutionRow, now: Timestamp) -> bool {
        if !self.may_end(subject, run).await {
            return true;
        }
        if !matches!(subject.kind, IncidentKind::Failure | IncidentKind::Missed) {
            return false;
        }

        if subject.kind == IncidentKind::Failure && self.service.has_too_few_cases(self.caller, run).await {
            return true;
        }
        if run.options().hosts.is_some() {
            match run.role().kind {
                RunKind::Regular | RunKind::Extra if subject.kind == IncidentKind::Missed => return true,
                // Before format 26, a narrowed run is not extra, and the state does not know which hosts have failed.
                RunKind::Regular => return self.have_all_recovered(subject, now).await != Some(true),
                RunKind::Extra | RunKind::Declared => {}
            }
        }

        // In doubt the incident ends, because a large fleet may never be complete. It stays while the list has its problem.
        let is_listed =
            || self.service.find_task(self.caller.tenant(), run.task).is_some_and(|task| task.is_failing());
        subject.kind == IncidentKind::Failure
            && self.skipped_hosts(run).await.is_some_and(|hosts| !hosts.is_empty())
            && (is_listed() || self.have_all_recovered(subject, now).await == Some(false))
    }

    /// The hosts that were unavailable for a run.
    async fn skipped_hosts(&self, run: &ExecutionRow) -> Option<BTreeSet<String>> {
        let mut hosts = BTreeSet::new();
        if run.workflow.is_some() {
            for row in self.service.workflow_service().read_step_rows(run.tenant, run.id).await.ok()? {
                hosts.extend(host_of(&row).filter(|_| lacked_host(&row)).map(str::to_owned));
            }
        }
        Some(hosts)
    }

    /// Since when an incident has been open, and its latest execution.
    pub(super) fn latest_problem(&self, subject: &Subject) -> Option<(Timestamp, Option<ExecutionId>)> {
        // The tracker does not have the signals of this batch yet.
        let mut open = self.tracker.incidents().get(subject).map(|open| (open.since, open.detail.execution));
        for (_, signal) in &self.signals {
            match signal {
                Signal::Problem { subject: of, detail, .. } if of == subject => {
                    open = Some((open.map_or(detail.at, |(since, _)| since), detail.execution));
                }
                Signal::Clear { subject: of, .. } if of == subject => open = None,
                _ => {}
            }
        }
        open
    }

    /// Whether every host that failed during the incident has succeeded since. `None` if the history cannot tell.
    async fn have_all_recovered(&self, subject: &Subject, now: Timestamp) -> Option<bool> {
        let (since, latest) = self.latest_problem(subject)?;

        // A run that is pruned or being retried is not listed as a failure.
        let executions = self.service.execution_service();
        let latest = executions.execution(self.caller, latest?).await.ok()?.status;
        if !latest.is_failure() && latest != Status::Succeeded {
            return None;
        }
        let query = ExecutionQuery { task: subject.task, ..ExecutionQuery::newest(RUNS_MAX) };
        let failed = [Status::Failed, Status::TimedOut, Status::Lost];
        let failures = executions.executions_by_status(self.caller, &query, &failed).await.ok()?;
        let successes =
            executions.executions_by_status(self.caller, &query, &[Status::Succeeded]).await.ok()?;
        if failures.next.is_some() && failures.items.last()?.finished_at? >= since {
            return None;
        }

        let has_ended_since =
            |row: &ExecutionRow, from| row.finished_at.is_some_and(|at| from <= at && at <= now);
        let mut skipped = Vec::new();
        for run in successes.items.iter().take(SKIPPING_RUNS_MAX) {
            skipped.push(if has_ended_since(run, since) { self.skipped_hosts(run).await } else { None });
        }

        for run in &failures.items {
            if !has_ended_since(run, since) {
                continue;
            }
            let failed_at = run.finished_at?;
            let has_recovered = |host: &str| {
                successes.items.iter().enumerate().any(|(position, later)| {
                    let skipped = skipped.get(position).and_then(Option::as_ref);
                    let is_selected = later
                        .options()
                        .hosts
                        .as_ref()
                        .map_or(skipped.is_some(), |hosts| hosts.contains(host));
                    has_ended_since(later, failed_at)
                        && is_selected
                        && skipped.is_none_or(|it| !it.contains(host))
                })
            };
            if run.options().hosts.as_ref().is_some_and(|hosts| hosts.iter().all(|host| has_recovered(host)))
            {
                continue;
            }

            let mut rows = self.service.workflow_service().read_step_rows(run.tenant, run.id).await.ok()?;
            rows.retain(|row| row.status.is_failure());
            if rows.is_empty() {
                rows.push(run.clone());
            }
            for row in &rows {
                if !has_recovered(host_of(row)?) {
                    return Some(false);
                }
            }
        }
        Some(true)
    }
}
