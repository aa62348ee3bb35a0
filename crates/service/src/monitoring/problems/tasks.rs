//! The problems of single tasks: work that was not done, and tasks that can no longer run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::messages::event::PauseCause;
use escapement_domain::monitoring::ledger::{
    Cause, Entry, EntryOutcome, PROBLEM_LISTED_FOR, Standing, Verdict,
};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::{LastExecution, Phase, Task};

use super::hosts::hosts_of_task;
use super::{NAMES_SHOWN_MAX, Problem, ProblemKind, ProblemService, Problems, Remedy, left_out};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionQuery;
use crate::context::wording::listed;
use crate::runs::executions::causes::error_of;
use crate::runs::workflows::cancellations::system_cause;
use crate::tasks::ledger::{Health, UNHEALTHY_TASKS_MAX};

/// Tasks of the state that are inspected between two yields.
const TASKS_PER_TURN: usize = 4_096;
/// The latest successes that are searched for a regular one.
const SUCCESSES_MAX: usize = 100;

/// What the state knows about a task that may have a problem.
struct Suspect {
    name: String,
    has_failed: bool,
    /// Its latest failure, if the state still has it.
    failure: Option<LastExecution>,
    last: Option<LastExecution>,
    /// Since when it has been paused, and after how many failures.
    automatic_pause: Option<(Timestamp, u32)>,
    has_disabled_owner: bool,
}

#[derive(Default)]
struct TaskScan {
    suspects: BTreeMap<TaskId, Suspect>,
    /// The active tasks of each disabled owner.
    orphans: BTreeMap<Arc<str>, Vec<TaskId>>,
    /// Whether each task that a join follows can run again.
    can_run: BTreeMap<TaskId, bool>,
}

/// Whether a task's last execution was cancelled or skipped recently, and is no occurrence that the ledger judges.
fn was_dropped(task: TaskId, last: LastExecution, now: Timestamp) -> bool {
    matches!(last.status, Status::Cancelled | Status::Skipped)
        && now.since(last.finished_at) <= PROBLEM_LISTED_FOR
        && last.id != Occurrence::Scheduled(last.scheduled_at).execution_id(task, last.scheduled_at)
}

impl TaskScan {
    fn add(&mut self, task: &Task, caller: &Caller, state: &ClusterState, health: &Health, now: Timestamp) {
        let has_disabled_owner = state.security().is_disabled(task.tenant, &task.owner);
        if has_disabled_owner && task.phase() == Phase::Active {
            self.orphans.entry(task.owner.clone()).or_default().push(task.id);
        }

        let last = task.activity.last_execution;
        let automatic_pause = match task.paused {
            Some(PauseCause::Failures { count }) if task.phase() == Phase::Paused => {
                Some((task.updated_at, count))
            }
            _ => None,
        };
        let is_suspect = task.is_failing()
            || automatic_pause.is_some()
            || last.is_some_and(|last| was_dropped(task.id, last, now))
            || health.tasks.contains_key(&task.id)
            || health.left_out.contains_key(&task.id);
        if is_suspect {
            let name = caller.name_by_id(state, task.tenant, task.id);
            let has_failed = task.is_failing();
            let failure = task.last_failure();
            let suspect = Suspect { name, has_failed, failure, last, automatic_pause, has_disabled_owner };
            self.suspects.insert(task.id, suspect);
        }
    }

    fn can_run(&mut self, tenant: TenantId, id: TaskId, state: &ClusterState) -> bool {
        if let Some(known) = self.can_run.get(&id) {
            return *known;
        }
        let Some(task) = state.task(tenant, id) else { return false };

        let mut predecessors = task.rules.chained().into_iter().flat_map(|after| &after.tasks);
        let can_run = state.open_executions_of(task).next().is_some()
            || task.phase() != Phase::Finished && predecessors.all(|it| self.can_run(tenant, *it, state));
        self.can_run.insert(id, can_run);
        can_run
    }

    /// Why a join cannot run and since when, if some of its predecessors have ended for good. If all have, the whole chain has
    /// ended as planned.
    fn join_obstacle(
        &mut self,
        task: &Task,
        caller: &Caller,
        state: &ClusterState,
    ) -> Option<(String, Timestamp)> {
        let after =
            state.chains().graph().chained(task.tenant, task.id).filter(|after| after.tasks.len() > 1)?;
        if task.phase() != Phase::Active {
            return None;
        }
        let ended = after.tasks.iter().filter(|id| !self.can_run(task.tenant, **id, state));
        let ended = Vec::from_iter(ended.filter_map(|id| state.task(task.tenant, *id)));
        if ended.len() == after.tasks.len() {
            return None;
        }

        let end_of = |it: &Task| it.activity.last_execution.map_or(it.updated_at, |last| last.finished_at);
        let first = *ended.iter().min_by_key(|it| end_of(it))?;
        let predecessor = match caller.name_of(first) {
            Some(name) => format!("its predecessor `{name}`"),
            None => "a predecessor".to_owned(),
        };
        Some((format!("{predecessor} will not run again"), end_of(first).max(task.updated_at)))
    }

    fn dead_join(&mut self, task: &Task, caller: &Caller, state: &ClusterState) -> Option<Problem> {
        let (obstacle, since) = self.join_obstacle(task, caller, state)?;
        let cause = format!("it can no longer run, because {obstacle}");
        let name = caller.name_by_id(state, task.tenant, task.id);
        let remedies = vec![
            Remedy::of("change its predecessors", &["task", "edit", &name]),
            Remedy::of("stop expecting it", &["task", "pause", &name]),
        ];
        Some(Problem { remedies, ..Problem::of_task(ProblemKind::Blocked, task.id, &name, cause, since) })
    }
}

fn disabled_owner(
    caller: &Caller,
    owner: &Arc<str>,
    tasks: Vec<TaskId>,
    tenant: TenantId,
    state: &ClusterState,
) -> Problem {
    let disabled = state.security().disabled_users_of(tenant).find(|(subject, _)| *subject == owner);
    let since = disabled.map_or(state.logged(), |(_, user)| user.disabled_at);
    let subject = listed(tasks.iter().map(|task| caller.name_by_id(state, tenant, *task)), NAMES_SHOWN_MAX);
    let cause = format!("nothing starts, because the owner `{owner}` is disabled or revoked");
    Problem {
        remedies: vec![Remedy::of("choose another owner", &["user", "transfer", owner, "--to", "OWNER"])],
        tasks,
        ..Problem::new(ProblemKind::Blocked, format!("owner {owner}").into(), subject, cause, since)
    }
}

/// The first of the newest open occurrences that a problem of this kind describes: failed ones, or those that are missing for
/// the same cause.
fn streak_start(kind: ProblemKind, open: &[Entry]) -> Option<Timestamp> {
    let newest = open.last()?;
    let is_described = |entry: &&Entry| match kind {
        ProblemKind::Failed => entry.verdict() == Verdict::Failed,
        ProblemKind::Missing => entry.outcome == newest.outcome,
        _ => false,
    };
    open.iter().rev().take_while(is_described).map(|entry| entry.at).min()
}

fn overdue(task: TaskId, name: &str, entry: &Entry) -> Problem {
    let execution = entry.execution(task);
    let remedy = match execution {
        Some(id) => Remedy::of("see where the time goes", &["why", &id.to_string()]),
        None => Remedy::of("see what it waits for", &["task", "explain", name]),
    };
    let since = entry.deadline().unwrap_or(entry.at);
    Problem {
        remedies: vec![remedy],
        execution,
        ..Problem::of_task(ProblemKind::Overdue, task, name, Standing::OVERDUE.into(), since)
    }
}

impl ProblemService<'_> {
    /// Why an active task that the caller has already read cannot run; `None` if it can.
    #[must_use]
    pub fn why_task_cannot_run(self, caller: &Caller, id: TaskId) -> Option<String> {
        if let Some(editor) = self.disabled_editor(caller, &self.find_task(caller.tenant(), id)?) {
            return Some(format!("its editor `{editor}` is disabled or revoked"));
        }

        self.deps.replica.read(|state| {
            let task = state.task(state.tenant_number(caller.tenant())?, id)?;
            if task.phase() == Phase::Active && state.security().is_disabled(task.tenant, &task.owner) {
                return Some(format!("its owner `{}` is disabled or revoked", task.owner));
            }
            TaskScan::default().join_obstacle(task, caller, state).map(|(obstacle, _)| obstacle)
        })
    }

    pub(super) async fn list_tasks(
        self,
        caller: &Caller,
        tenant: TenantId,
        mut health: Health,
        list: &mut Problems,
    ) -> Result<(), ServiceError> {
        let mut waiting = BTreeSet::new();
        // The ledger's overdue occurrence takes the place of the one that was found among the open runs.
        let mut late_runs = BTreeMap::new();
        for (place, problem) in list.items.iter().enumerate() {
            match problem.kind {
                ProblemKind::Overdue => late_runs.extend(problem.tasks.iter().map(|task| (*task, place))),
                _ => waiting.extend(problem.tasks.iter().copied()),
            }
        }
        let scan = self.scan_tasks(caller, tenant, &health, list).await;
        self.deps.replica.read(|state| {
            let orphans = scan.orphans.into_iter();
            list.items
                .extend(orphans.map(|(owner, tasks)| disabled_owner(caller, &owner, tasks, tenant, state)));
        });

        for (task, suspect) in scan.suspects {
            let standing = match health.tasks.remove(&task) {
                Some(standing) => standing,
                None => {
                    self.ledger_service().read(caller.tenant(), |it| it.standing(task))?.unwrap_or_default()
                }
            };
            let is_waiting = waiting.contains(&task);

            if let Some(mut problem) = self.undone_work(caller, tenant, task, &suspect, &standing).await {
                if problem.kind == ProblemKind::Missing {
                    problem.is_effect = standing.problem().is_some_and(|entry| match entry.outcome {
                        EntryOutcome::NotRun(Cause::OwnerDisabled) => suspect.has_disabled_owner,
                        EntryOutcome::NotRun(Cause::NoHost | Cause::Overlap | Cause::Dropped)
                            if is_waiting =>
                        {
                            true
                        }
                        _ => self.undone_predecessor(caller, entry).is_some(),
                    });
                    if standing
                        .problem()
                        .is_some_and(|entry| entry.outcome == EntryOutcome::NotRun(Cause::NoHost))
                    {
                        problem.hosts = self.hosts_of(tenant, task);
                    }
                }
                list.items.push(problem);
            }
            list.items.extend(self.dropped_run(caller, tenant, task, &suspect));
            if let Some(entry) = standing.overdue() {
                let problem = overdue(task, &suspect.name, entry);
                match late_runs.get(&task) {
                    Some(place) => list.items[*place] = problem,
                    None => list.items.push(problem),
                }
            }
            if let Some(mut places) = health.left_out.remove(&task) {
                // A run that has found no host at all is missing or cancelled, and has that remedy.
                let mut runs = BTreeSet::from_iter(places.values().map(|left_out| left_out.run));
                runs.retain(|run| {
                    let row = self.deps.read_models.execution(tenant, *run).ok().flatten();
                    row.is_none_or(|row| row.status != Status::Cancelled)
                });
                places.retain(|_, left_out| runs.contains(&left_out.run));
                list.items.extend(
                    self.deps
                        .replica
                        .read(|state| left_out::problem(caller, state.task(tenant, task)?, places, state)),
                );
            }

            let late = standing.late.filter(|entry| entry.verdict() != Verdict::Pending);
            list.recently_late.extend(late.map(|entry| (task, entry)));
            list.recently_failed.extend(standing.recent_failure.map(|entry| (task, entry)));
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }

    /// Inspects the tasks that may have a problem, oldest first.
    async fn scan_tasks(
        self,
        caller: &Caller,
        tenant: TenantId,
        health: &Health,
        list: &mut Problems,
    ) -> TaskScan {
        let now = self.now();
        let mut scan = TaskScan::default();
        let candidates = self.candidates(tenant, health).await;
        for turn in candidates.chunks(TASKS_PER_TURN) {
            self.deps.replica.read(|state| {
                for task in turn.iter().filter_map(|id| state.task(tenant, *id)) {
                    if !caller.is_limited() || caller.reaches(task) {
                        scan.add(task, caller, state, health, now);
                        list.items.extend(scan.dead_join(task, caller, state));
                    }
                }
            });
            if scan.suspects.len() >= UNHEALTHY_TASKS_MAX {
                list.is_partial = true;
                break;
            }
            tokio::task::yield_now().await;
        }
        scan
    }

    /// One problem for a task's open occurrences, its failed latest run, and the pause that its failures have caused.
    async fn undone_work(
        self,
        caller: &Caller,
        tenant: TenantId,
        task: TaskId,
        suspect: &Suspect,
        standing: &Standing,
    ) -> Option<Problem> {
        // The last execution may be a later skip, so a resolution is compared with the failure itself.
        let failure =
            if suspect.has_failed { self.latest_failure(caller, task, suspect.failure).await } else { None };
        let has_failed = suspect.has_failed && !standing.has_resolved(failure.or(suspect.last));
        let newest = standing.problem();
        if !has_failed && newest.is_none() && suspect.automatic_pause.is_none() {
            return None;
        }

        // A run that has failed after the newest open occurrence was due explains more than that occurrence. So does the
        // run that has paused the task.
        let is_newer = |it: &LastExecution| newest.is_none_or(|entry| it.finished_at >= entry.at);
        let failure = failure.filter(|it| suspect.automatic_pause.is_some() || has_failed && is_newer(it));
        let execution = failure.map(|it| it.id).or_else(|| newest?.execution(task));
        let is_missing = match newest {
            // An execution that gave up waiting has failed, but its occurrence is missing.
            Some(entry) if entry.execution(task) == execution => entry.verdict() == Verdict::Missing,
            _ => false,
        };
        let row = execution.and_then(|id| self.deps.read_models.execution(tenant, id).ok().flatten());
        let row = row.filter(|row| !is_missing && row.status.is_final());
        let cancellation = row.as_deref().and_then(|row| system_cause(self.workflow_service(), row));
        let mut cause = cancellation
            .map(|cause| format!("it was cancelled: {}", cause.explanation()))
            .or_else(|| {
                row.as_deref()
                    .map(|row| error_of(self.names_for(caller), row))
                    .filter(|error| !error.is_empty())
            })
            .or_else(|| self.ledger_service().reason(caller, newest?))
            .unwrap_or_else(|| "its latest run failed".to_owned());

        let mut kind = if is_missing { ProblemKind::Missing } else { ProblemKind::Failed };
        let mut remedies = Vec::new();
        if let Some((_, count)) = suspect.automatic_pause {
            kind = ProblemKind::Blocked;
            let pause = format!("it has paused itself (pause_after_failures: {count})");
            cause = if is_missing { pause } else { format!("{pause}: {cause}") };
            remedies.push(Remedy::of("let it run again", &["task", "resume", &suspect.name]));
        }
        if let Some(row) = &row {
            let id = row.id.to_string();
            remedies.push(Remedy::of("read its output", &["logs", &id]));
            if !standing.open.iter().any(|entry| entry.execution(task) == Some(row.id)) {
                remedies.push(Remedy::of("run it again", &["execution", "retry", &id]));
                if kind == ProblemKind::Failed
                    && standing.open.is_empty()
                    && failure.is_some()
                    && suspect.failure == failure
                {
                    let at = row.scheduled_at.to_string();
                    remedies.push(Remedy::of(
                        Remedy::CLOSE,
                        &["resolve", &suspect.name, "--at", &at, "--reason", "REASON"],
                    ));
                }
            }
        }
        remedies.extend(self.occurrence_remedies(caller, task, &standing.open));
        if remedies.is_empty() {
            remedies.push(Remedy::of("run it again", &["task", "run", &suspect.name]));
        }

        let times = streak_start(kind, &standing.open).into_iter();
        let times =
            times.chain(failure.map(|it| it.finished_at)).chain(suspect.automatic_pause.map(|it| it.0));
        let since = times.min().or(suspect.last.map(|last| last.finished_at)).unwrap_or_else(|| self.now());
        let is_recovered = match newest {
            Some(entry) if !has_failed && kind != ProblemKind::Blocked => {
                standing.is_recovered || self.has_succeeded_since(caller, task, entry.at).await
            }
            _ => false,
        };
        Some(Problem {
            remedies,
            execution,
            occurrences: standing.open.clone(),
            is_recovered,
            is_effect: kind == ProblemKind::Failed
                && cancellation == Some(Cause::OwnerDisabled)
                && suspect.has_disabled_owner,
            ..Problem::of_task(kind, task, &suspect.name, cause, since)
        })
    }

    /// The hosts of a task that has found none. If all are still unavailable, its problem is their effect.
    fn hosts_of(self, tenant: TenantId, task: TaskId) -> Vec<Arc<str>> {
        let read = |state: &ClusterState| Some(hosts_of_task(state.task(tenant, task)?, state));
        self.deps.replica.read(read).unwrap_or_default()
    }

    /// Whether a regular run for an instant or a later one has succeeded. The ledger does not know the manual ones.
    async fn has_succeeded_since(self, caller: &Caller, task: TaskId, at: Timestamp) -> bool {
        let caller = Caller { consistency: crate::Consistency::Local, ..caller.clone() };
        let query =
            ExecutionQuery { task: Some(task), from: Some(at), ..ExecutionQuery::newest(SUCCESSES_MAX) };
        let found =
            self.execution_service().executions_by_status(&caller, &query, &[Status::Succeeded]).await;
        found.is_ok_and(|page| page.items.iter().any(|run| run.role().is_regular()))
    }

    /// A task's latest failed execution.
    async fn latest_failure(
        self,
        caller: &Caller,
        task: TaskId,
        known: Option<LastExecution>,
    ) -> Option<LastExecution> {
        if known.is_some() {
            return known;
        }
        // The caller's first read was linearizable.
        let caller = Caller { consistency: crate::Consistency::Local, ..caller.clone() };
        let query = ExecutionQuery { task: Some(task), ..ExecutionQuery::newest(1) };
        let found = self.execution_service().executions_by_status(&caller, &query, &Status::FAILURES).await;
        let row = found.ok()?.items.into_iter().next()?;
        Some(LastExecution {
            id: row.id,
            status: row.status,
            scheduled_at: row.scheduled_at,
            finished_at: row.finished_at?,
        })
    }

    /// The problem of a task whose latest run has no verdict, and was cancelled or skipped by the system.
    fn dropped_run(
        self,
        caller: &Caller,
        tenant: TenantId,
        task: TaskId,
        suspect: &Suspect,
    ) -> Option<Problem> {
        let last = suspect.last.filter(|last| was_dropped(task, *last, self.now()))?;
        let row = self.deps.read_models.execution(tenant, last.id).ok()??;
        let cause = system_cause(self.workflow_service(), &row)?;
        let entry = self.ledger_service().read(caller.tenant(), |it| it.entry(task, last.scheduled_at));
        if entry.ok().flatten().flatten().is_some_and(|entry| entry.execution(task) == Some(last.id)) {
            return None;
        }

        let text = format!("its latest run was {}: {}", last.status.name(), cause.explanation());
        let id = last.id.to_string();
        Some(Problem {
            remedies: vec![Remedy::of("run it again", &["task", "run", "--like", &id])],
            execution: Some(last.id),
            hosts: if cause == Cause::NoHost { self.hosts_of(tenant, task) } else { Vec::new() },
            is_effect: cause == Cause::OwnerDisabled && suspect.has_disabled_owner,
            ..Problem::of_task(ProblemKind::Cancelled, task, &suspect.name, text, last.finished_at)
        })
    }
}
