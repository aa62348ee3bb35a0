//! Follows an execution, and the critical path of a run, from its scheduled time to its end.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::inputs::StartOptions;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::monitoring::deadline::Deadline;
use escapement_domain::state::slots::Slots;
use escapement_domain::tasks::definition::Overlap;
use escapement_domain::tasks::name::HIDDEN_NAME;
use escapement_domain::tasks::scheduling_rules::{Requirement, SchedulingRules, Timing};
use escapement_domain::workflows::{Plan, Wait, item_label};
use escapement_schedule::jitter_of;

use super::holds::BETWEEN_STEPS;
use super::phases::Phase;
use super::{DELAY_MIN, DelayExplanation, Period, condensed};
use crate::Service;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};
use crate::runs::workflows::cancellations::system_cause;

/// The events that one explanation reads.
const EVENTS_MAX: usize = 100_000;

/// The rules and the steps of one version of a task.
type Version = Option<(Arc<SchedulingRules>, Arc<Plan>)>;

/// The reads of one explanation.
pub(super) struct Tracer<'a> {
    pub(super) service: &'a Service,
    pub(super) caller: &'a Caller,
    pub(super) tenant: TenantId,
    pub(super) tasks: Slots,
    pub(super) now: Timestamp,
    pub(super) events_left: usize,
    steps_left: usize,
    versions: BTreeMap<(TaskId, u32), Version>,
}

/// The rows that lead to `until`, in order. A step starts in the command that ends the last one that it waits for.
fn critical_path(
    mut rows: Vec<Arc<ExecutionRow>>,
    from: Timestamp,
    mut until: Timestamp,
    now: Timestamp,
) -> Vec<Arc<ExecutionRow>> {
    let end = |row: &ExecutionRow| row.finished_at.unwrap_or(now);
    // The order of their ids would choose another of two equally long steps in each run.
    rows.shared_sort_by(|a, b| {
        let by_time = (end(b), a.fired_at).cmp(&(end(a), b.fired_at));
        by_time.then_with(|| step_label(a).cmp(&step_label(b)))
    });
    rows.retain(|row| {
        match row.fired_at.filter(|start| (from..end(row)).contains(start) && end(row) <= until) {
            Some(start) => {
                until = start;
                true
            }
            None => false,
        }
    });
    rows.reverse();
    rows
}

impl<'a> Tracer<'a> {
    pub(super) fn new(
        service: &'a Service,
        caller: &'a Caller,
        tenant: TenantId,
        tasks: Slots,
        steps: usize,
    ) -> Self {
        Self {
            service,
            caller,
            tenant,
            tasks,
            now: service.now(),
            events_left: EVENTS_MAX,
            steps_left: steps,
            versions: BTreeMap::new(),
        }
    }

    pub(super) fn explain(mut self, row: &ExecutionRow) -> Result<DelayExplanation, ServiceError> {
        let label = self.label(row);
        let Some(fired_at) = row.fired_at else {
            let reason = row.reason.as_ref().map(|reason| reason.explanation()).unwrap_or_default();
            return Ok(DelayExplanation {
                summary: format!("{label} did not run at {}: {reason}", row.scheduled_at),
                start_delay: None,
                past_deadline: None,
                periods: Vec::new(),
            });
        };
        let rules = self.rules_of(row);
        let mut periods = self.before_fire(row, rules.as_deref(), fired_at)?;
        let due = row.delayed_until().or(periods.first().map(|first| first.from)).unwrap_or(fired_at);
        let own = self.after_fire(row)?;
        // A row counts an offer as a start until it is accepted or withdrawn.
        let started_at = match row.workflow.is_none() && own.iter().any(|it| it.reason == "offered") {
            true => own.iter().find(|it| matches!(it.reason, "running" | "lost")).map(|it| it.from),
            false => row.started_at,
        };
        periods.extend(own);

        let mut periods = condensed(periods);
        for period in &mut periods {
            self.name_holders(period)?;
        }
        self.add_context(row, &mut periods)?;

        let start_delay = started_at.map(|at| at.since(due));
        let counted_from =
            if matches!(row.occurrence, Occurrence::After { .. }) { fired_at } else { row.due_at() };
        // Only the ledger knows the deadline of a join by date, which has the zone of its tasks and none in a backfill.
        let is_watched = !row.id.is_step()
            && !matches!(row.occurrence, Occurrence::Backfill { .. })
            && row.occurrence.date().is_none();
        let deadline =
            rules.and_then(|it| it.deadline.as_ref().filter(|_| is_watched).map(|it| it.plan(counted_from)));
        let end = row.finished_at.unwrap_or(self.now);
        let past_deadline = deadline.filter(|deadline| end > *deadline).map(|deadline| end.since(deadline));
        // The reason of a workflow names only its step. Any other execution without an attempt has the cause in its reason.
        let cancellation = match row.status {
            Status::Cancelled if start_delay.is_some() || row.workflow.is_some() => {
                system_cause(self.service.workflow_service(), row)
            }
            _ => None,
        };
        let start = match start_delay {
            _ if let Some(cause) = cancellation => {
                format!("was cancelled by the system, because {}", cause.explanation())
            }
            Some(delay) if delay < DELAY_MIN => "started on time".to_owned(),
            Some(delay) => format!("started {} after its scheduled time", delay.rough()),
            None if end < due && row.options().delay.is_some() => match row.status.is_final() {
                true => format!("ended as {} during its delay", row.status.name()),
                false => format!("is delayed for another {}", due.since(end).rough()),
            },
            None if periods.last().is_some_and(|last| last.reason == "wait") => {
                if row.status.is_final() { "has only waited" } else { "is waiting" }.to_owned()
            }
            None if row.status.is_final() => {
                let reason = row.reason.as_ref().filter(|_| row.status == Status::Cancelled);
                let reason = reason.map(|it| format!(": {}", it.explanation())).unwrap_or_default();
                format!(
                    "ended as {} after {}, without an attempt{reason}",
                    row.status.name(),
                    end.since(due).rough()
                )
            }
            None => format!("has not started, {} after its scheduled time", end.since(due).rough()),
        };
        let deadline =
            past_deadline.map(|by| format!(" and missed its deadline by {}", by.rough())).unwrap_or_default();
        let error = row.attempts.last().and_then(|it| it.error.as_ref());
        let error = error.map(|it| self.service.names_for(self.caller).error(it));
        let error = error.as_deref().and_then(|it| it.lines().next()).filter(|_| row.status.is_failure());
        let lead = |error: &str| if error.starts_with("it failed") { "" } else { "it failed: " };
        let failure = error.map(|error| format!("; {}{error}", lead(error))).unwrap_or_default();
        Ok(DelayExplanation {
            summary: format!("{label} {start}{deadline}{failure}"),
            start_delay,
            past_deadline,
            periods,
        })
    }

    /// `payroll#88`, or `release#7/test (env=dev)` for a step.
    pub(super) fn label(&self, row: &ExecutionRow) -> String {
        let task = self.task_name(row.task);
        match (step_label(row), row.number) {
            (Some(step), _) => {
                let number = self.readable(row.run()).ok().flatten().and_then(|run| run.number);
                format!("{task}{}/{step}", number.map(|it| format!("#{it}")).unwrap_or_default())
            }
            (None, Some(number)) => format!("{task}#{number}"),
            (None, None) => task,
        }
    }

    pub(super) fn task_name(&self, task: TaskId) -> String {
        let name = self.task(task).map(|task| self.caller.name_of(task).unwrap_or(HIDDEN_NAME));
        name.unwrap_or("a deleted task").to_owned()
    }

    /// An execution, if it is retained and the caller may read it.
    pub(super) fn readable(&self, id: ExecutionId) -> Result<Option<Arc<ExecutionRow>>, ServiceError> {
        let row = self.service.deps.read_models.execution(self.tenant, id)?;
        Ok(row.filter(|row| self.service.reaches_task(self.caller, row.task)))
    }

    /// The rules with which it ran, or the task's current ones if that version has been pruned.
    fn rules_of(&mut self, row: &ExecutionRow) -> Option<Arc<SchedulingRules>> {
        if !self.versions.contains_key(&(row.task, row.task_version)) {
            let current = self.task(row.task);
            let stored = match current.filter(|task| task.version == row.task_version) {
                Some(_) => None,
                None => self
                    .service
                    .task_service()
                    .stored_version(self.tenant, row.task, current.map(|it| it.stream), row.task_version)
                    .ok()
                    .flatten(),
            };
            let definition =
                stored.map(|it| it.definition).or_else(|| current?.definition.open_definition().ok());
            self.versions.insert(
                (row.task, row.task_version),
                definition.map(|it| (Arc::new(SchedulingRules::of(&it)), Arc::new(Plan::of(&it)))),
            );
        }
        let (rules, plan) = self.versions.get(&(row.task, row.task_version))?.as_ref()?;
        let Some(step) = row.step_name() else { return Some(rules.clone()) };
        let planned = &plan.steps[plan.position(step)?];
        let rules = &planned.rules;
        if planned.step.shares_workspace()
            && let Occurrence::Step { round, .. } = row.occurrence
            && let Ok(Some(set_up)) = self.service.workflow_service().last_set_up(row, round)
        {
            return Some(Arc::new(rules.in_workspace_on(&set_up.host()?.into(), planned.step.is_finally)));
        }
        Some(row.bound_host().map_or_else(|| rules.clone(), |host| Arc::new(rules.bound_to(host))))
    }

    fn before_fire(
        &mut self,
        row: &ExecutionRow,
        rules: Option<&SchedulingRules>,
        fired_at: Timestamp,
    ) -> Result<Vec<Period>, ServiceError> {
        let due = row.scheduled_at;
        let jitter = match row.occurrence {
            Occurrence::After { run, .. } => {
                let mut rows = self.rows_of_run(run)?.unwrap_or_default();
                rows.retain(|it| !it.id.is_step() && self.service.reaches_task(self.caller, it.task));
                return self.along(rows, due, fired_at, ("predecessor", "waited for the tasks before it"));
            }
            Occurrence::Step { .. }
            | Occurrence::Backfill { .. }
            | Occurrence::Monitor { .. }
            | Occurrence::Called { .. } => {
                return Ok(Vec::new());
            }
            // It is due when the last of its tasks has succeeded.
            occurrence if occurrence.date().is_some() => return Ok(Vec::new()),
            Occurrence::Scheduled(_) if let Some(rules) = rules => {
                due.plus(jitter_of(row.task, due, rules.jitter)).min(fired_at)
            }
            _ => due,
        };
        let is_lent = row.binding.as_ref().is_some_and(|binding| binding.lent.is_some());
        let is_timer = matches!(row.occurrence, Occurrence::Timer { .. });
        let (reason, detail) = match self.pause_ended(row, fired_at)? {
            true => ("paused", "was not fired, because its task was paused"),
            false if is_lent => ("host", "waited for its host to start it"),
            false if is_timer => {
                ("outage", "was not fired, because the cluster was down or behind, or a limit deferred it")
            }
            false => ("outage", "was not fired, because the cluster was down, had no leader, or was behind"),
        };
        if is_timer {
            return self.with_holds(row, rules, due..fired_at, &|_, from, to| {
                Ok(vec![Period::new(reason, detail, from, to)])
            });
        }

        let saved_at = self.saved_after_due(row, rules)?.map_or(due, |at| at.min(fired_at));
        let jitter = jitter.max(saved_at);
        let past = "was already in the past when its task was saved (if_past: run)";
        let mut periods = Vec::from_iter((due < saved_at).then(|| Period::new("past", past, due, saved_at)));
        periods.push(Period::new("jitter", "waited for its jitter", saved_at, jitter));
        periods.push(Period::new(reason, detail, jitter, fired_at));
        Ok(periods)
    }

    /// When a task with `if_past: run` was saved, if that was after its time.
    fn saved_after_due(
        &self,
        row: &ExecutionRow,
        rules: Option<&SchedulingRules>,
    ) -> Result<Option<Timestamp>, ServiceError> {
        if !rules.is_some_and(|it| matches!(it.timing, Timing::Once { run_if_past: true, .. })) {
            return Ok(None);
        }
        let task = self.task(row.task);
        let head = task.map(|it| it.stream);
        let version =
            self.service.task_service().stored_version(self.tenant, row.task, head, row.task_version)?;
        Ok(version.map(|it| it.at).or(task.map(|it| it.created_at)).filter(|at| *at > row.scheduled_at))
    }

    /// The reason and the detail of the periods of a step that waits or polls. Its rules must have been read.
    fn awaited(&self, row: &ExecutionRow) -> Option<(&'static str, String)> {
        let (_, plan) = self.versions.get(&(row.task, row.task_version))?.as_ref()?;
        let step = &plan.steps[plan.position(row.step_name()?)?].step;
        let is_open = !row.status.is_final();
        if let Some(poll) = step.poll() {
            let detail = match row.fired_at.filter(|_| is_open) {
                Some(at) => format!("polling every {} until {} at most", poll.every, at.plus(poll.within)),
                None => format!("polled every {}, up to try {}", poll.every, row.attempt),
            };
            return Some(("poll", detail));
        }

        let past = match step.wait()? {
            Wait::Duration(span) => format!("waited for {span}"),
            Wait::TimeOfDay(second) => format!("waited until {}", Deadline::TimeOfDay(*second)),
            Wait::Event { event, .. } => format!("waited for an event `{}`", event.name),
            Wait::Task { task, .. } => format!("waited for `{}` to succeed", self.task_name(*task)),
            Wait::Previous { task, .. } => {
                format!("waited for the previous date of `{}`", self.task_name(task.unwrap_or(row.task)))
            }
        };
        let present =
            self.service.execution_service().standing(self.caller, row.id).and_then(|open| open.waiting_for);
        Some(("wait", present.unwrap_or(past)))
    }

    fn after_fire(&mut self, row: &ExecutionRow) -> Result<Vec<Period>, ServiceError> {
        let (rules, mut periods) = (self.rules_of(row), Vec::new());
        let is_approval =
            rules.as_ref().is_some_and(|it| matches!(it.requirement, Requirement::Approval { .. }));
        let awaited = self.awaited(row);
        let waits_for_key = StartOptions::of(row.binding.as_deref()).key.is_some()
            && rules.as_ref().is_some_and(|it| it.overlap == Overlap::Allow);

        let mut has_begun = false;
        for (from, to, phase) in self.phases(row, rules.as_deref())? {
            has_begun =
                matches!(phase, Phase::BackOff | Phase::Lost(_)) || has_begun && phase != Phase::Ended;
            let period = |reason, detail: &str| vec![Period::new(reason, detail, from, to)];
            periods.extend(match phase {
                _ if is_approval => period("approval", "waited for an approval"),
                _ if let Some(("wait", detail)) = &awaited => period("wait", detail),
                Phase::Running(_) | Phase::BackOff | Phase::Unknown
                    if let Some((reason, detail)) = &awaited =>
                {
                    period(reason, detail)
                }
                Phase::Held(earlier) => {
                    self.with_holds(row, rules.as_deref(), from..to, &|tracer, from, to| {
                        let period = if waits_for_key {
                            Period::new("key", "waited for the earlier job with its key", from, to)
                        } else {
                            Period::new("overlap", "waited for earlier executions of its task", from, to)
                        };
                        Ok(vec![tracer.behind_predecessors(row, earlier, period)?])
                    })?
                }
                Phase::Queued if has_begun => self.queueing(row, rules.as_deref(), from, to)?,
                Phase::Queued => self.with_holds(row, rules.as_deref(), from..to, &|tracer, from, to| {
                    tracer.queueing(row, rules.as_deref(), from, to)
                })?,
                Phase::Delayed => period("delay", "waited for the delay with which it was started"),
                Phase::Offered(detail) => period("offered", &detail),
                Phase::HandedBack => period("back_off", "was handed back, and waited to be offered again"),
                Phase::AbsentHost(host) => period(
                    "no_host",
                    &format!("waited for `{host}`, the host of its rollout, to be available"),
                ),
                Phase::Fenced => period(
                    "fenced",
                    "waited until no attempt from before a restore or copy could still be running",
                ),
                Phase::Running(_) if row.workflow.is_some() => match self.rows_of_run(row.id)? {
                    Some(mut rows) => {
                        rows.retain(
                            |it| matches!(it.occurrence, Occurrence::Step { run, .. } if run == row.id),
                        );
                        let path = self.along(rows, from, to, BETWEEN_STEPS)?;
                        self.with_holds_between_steps(row, rules.as_deref(), path)?
                    }
                    None => period("running", "ran more steps than can be followed"),
                },
                Phase::Running(_) if let Some(callee) = row.callee() => {
                    let rows = Vec::from_iter(self.readable(callee)?);
                    self.along(rows, from, to, ("running", "waited for the task that it called"))?
                }
                Phase::Running(detail) => period("running", &detail),
                Phase::Lost(detail) => period("lost", &detail),
                Phase::BackOff => period("back_off", "waited for the time of its next attempt"),
                Phase::Overdue => period(
                    "outage",
                    "was not retried, because the cluster was down, had no leader, or was behind",
                ),
                Phase::Unreported
                    if row.status == Status::Succeeded
                        && rules.as_ref().is_some_and(|it| it.requirement.reboots()) =>
                {
                    period("host", "waited for its host to reconnect after the reboot")
                }
                Phase::Unreported => {
                    period("outage", "had ended, but the cluster was down or out of its host's reach")
                }
                Phase::Ended => period("ended", "had ended, until somebody retried it"),
                Phase::Unknown => period("unknown", "waited for a reason that was not recorded"),
            });
        }
        Ok(periods)
    }

    /// The periods of the critical path through some rows. `gap` describes the time that none of them accounts for.
    fn along(
        &mut self,
        rows: Vec<Arc<ExecutionRow>>,
        mut from: Timestamp,
        to: Timestamp,
        gap: (&'static str, &str),
    ) -> Result<Vec<Period>, ServiceError> {
        let mut periods = Vec::new();
        for row in critical_path(rows, from, to, self.now) {
            periods
                .extend(row.fired_at.filter(|at| *at > from).map(|at| Period::new(gap.0, gap.1, from, at)));
            let name = step_label(&row).unwrap_or_else(|| self.label(&row));
            for mut period in self.after_fire(&row)? {
                period.step =
                    Some(period.step.map_or_else(|| name.clone(), |inner| format!("{name}/{inner}")));
                period.run = period.run.or((!row.id.is_step()).then_some(row.id));
                periods.push(period);
            }
            from = row.finished_at.unwrap_or(self.now);
        }
        periods.extend((from < to).then(|| Period::new(gap.0, gap.1, from, to)));
        Ok(periods)
    }

    /// `None` if there are too many.
    fn rows_of_run(&mut self, run: ExecutionId) -> Result<Option<Vec<Arc<ExecutionRow>>>, ServiceError> {
        let (mut rows, mut query) =
            (Vec::new(), ExecutionQuery { run: Some(run), ..ExecutionQuery::newest(500) });
        loop {
            let page = self.service.deps.read_models.executions(self.tenant, &query)?;
            self.steps_left = self.steps_left.saturating_sub(page.items.len());
            rows.extend(page.items);
            query.before = page.next;
            if query.before.is_none() || self.steps_left == 0 {
                return Ok(query.before.is_none().then_some(rows));
            }
        }
    }
}

fn step_label(row: &ExecutionRow) -> Option<String> {
    let item = row.item_host().map(ToString::to_string).or_else(|| row.matrix_text().map(item_label));
    Some(format!("{}{}", row.step_name()?, item.map(|item| format!(" ({item})")).unwrap_or_default()))
}
