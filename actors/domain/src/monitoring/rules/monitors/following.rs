//! Keeps each monitor in step with its task: its definition, occurrences, pauses and executions.

use std::collections::BTreeSet;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;

use crate::encoding::capability::Capability;
use crate::executions::state::{CancelCause, Execution, Holder, Occurrence, Stage};
use crate::messages::event::{Event, GiveUpCause, SkipReason};
use crate::monitoring::monitor::{
    self, Expectation, MONITORS_PER_COMMAND_MAX, MonitorEvent, MonitorRun, MonitorSettings, WORKER, decide,
};
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;
use crate::tasks::decide::OpenExecutions;
use crate::tasks::state::{Phase, Task};

/// The cause of a cancellation that a monitor decides.
const RESET: CancelCause = CancelCause::MonitorReset { since: Since };

/// Whether a ping started the execution's attempt.
fn is_pinged(open: &Execution) -> bool {
    let is_ping = |holder: &Holder| matches!(holder, Holder::Outside { worker, .. } if **worker == *WORKER);
    monitor::grace_of(&open.rules).is_some() && open.grant().is_some_and(|grant| is_ping(&grant.holder))
}

impl ApplyContext<'_> {
    /// Decides an occurrence with `fire`. For a monitor, the execution is replaced by the expected ping. `next`
    /// is the instant after a skipped occurrence.
    pub(crate) fn decide_occurrence(
        &self,
        task: &Task,
        next: Option<Timestamp>,
        fire: impl FnOnce(&Task, &OpenExecutions) -> Vec<Event>,
    ) -> Vec<Event> {
        let Some(monitor) = self.replica.monitors.get(task.tenant, task.id) else {
            let events = self.decide_scheduled(task, next, fire);
            let Some(needs) = task.rules.requirement.host() else { return events };
            return events
                .into_iter()
                .map(|event| self.skip_without_host(task.tenant, needs, event))
                .collect();
        };
        // The overlap policy does not apply: the job starts whether or not its last run has ended.
        let mut events = fire(task, &OpenExecutions::new());
        let expectation = match events.first() {
            Some(&Event::TaskScheduled { slot, occurrence, scheduled_at, next, .. }) => {
                let due =
                    MonitorEvent::Due { slot, task: task.id, occurrence, scheduled_at, next, since: Since };
                events = vec![Event::Monitor(due)];
                decide::after_occurrence(monitor, task, (occurrence, scheduled_at), next, self.at)
            }
            // An occurrence that a user skipped or moved excuses one period.
            Some(Event::TaskSkipped { reason: SkipReason::ByHand, .. } | Event::TaskMoved { .. }) => {
                let pending = monitor.expectation.filter(|ping| !ping.is_overdue);
                let later =
                    pending.and_then(|ping| decide::one_period_after(monitor, task, ping.at, self.at));
                later.or(monitor.expectation)
            }
            _ => monitor.expectation,
        };
        if expectation != monitor.expectation {
            events.push(Event::Monitor(MonitorEvent::Expecting { task: task.id, expectation, since: Since }));
        }
        events
    }

    /// A monitor has no workers, so the queue timeout of a manual start is a missed ping.
    pub(crate) fn as_missed_ping(&self, tenant: TenantId, mut event: Event) -> Event {
        if let Event::TaskTimedOut { task, cause: cause @ GiveUpCause::QueueTimeout, .. } = &mut event
            && self.replica.supports(Capability::ExpectedPings)
            && self.replica.monitors.get(tenant, *task).is_some()
        {
            *cause = GiveUpCause::NoPing { since: Since };
        }
        event
    }

    /// Updates the monitors whose tasks this command has touched, and migrates more tasks.
    pub(crate) fn follow_monitors(&mut self) {
        if !self.replica.supports(Capability::Monitors) {
            return;
        }
        let monitors = &self.replica.monitors;
        let mut defined: BTreeSet<_> =
            monitors.unmigrated.iter().take(MONITORS_PER_COMMAND_MAX).copied().collect();
        let mut touched = defined.clone();
        let mut cancelled = Vec::new();
        for record in self.recorded() {
            let Some(task) = record.event.task() else { continue };
            let key = (record.header.tenant, task);
            let is_known = monitors.by_task.contains_key(&key) || monitors.unmigrated.contains(&key);
            match &record.event {
                Event::TaskCreated { rules, .. } | Event::TaskUpdated { rules, .. }
                    if is_known || monitor::grace_of(rules).is_some() =>
                {
                    defined.insert(key);
                }
                Event::TaskCancelRequested { execution, cause, .. } => cancelled.push((*execution, *cause)),
                _ if !is_known => continue,
                _ => {}
            }
            touched.insert(key);
        }
        // No worker exists that could confirm the cancellation.
        for (execution, cause) in cancelled {
            if self.replica.executions.get(&execution).is_some_and(|open| is_pinged(open)) {
                self.cancel_execution(execution, cause);
            }
        }
        for (tenant, task) in touched {
            if defined.contains(&(tenant, task)) {
                self.configure_monitor(tenant, task);
            }
            self.update_monitor(tenant, task);
        }
    }

    /// Creates, changes or removes the monitor of a task, as its definition says.
    pub(super) fn configure_monitor(&mut self, tenant: TenantId, id: TaskId) {
        let Some(task) = self.replica.task(tenant, id) else { return };
        let present = self.replica.monitors.get(tenant, id).cloned();
        let is_migration = self.replica.monitors.unmigrated.contains(&(tenant, id));
        let is_migrated =
            is_migration || present.as_ref().is_some_and(|monitor| monitor.settings.is_migrated);
        let settings = monitor::grace_of(&task.rules).and_then(|grace| {
            Some(MonitorSettings::of(&task.definition.open_definition().ok()?, grace, is_migrated))
        });
        let Some(settings) = settings else {
            if present.is_some() || is_migration {
                self.reset_monitor(tenant, id);
                self.record(tenant, Event::Monitor(MonitorEvent::Removed { task: id, since: Since }));
            }
            return;
        };
        if present.as_ref().is_some_and(|monitor| monitor.settings == settings) {
            return;
        }
        let period = settings.period;
        let open = task.activity.open.iter().filter_map(|id| self.replica.executions.get(id));
        let inherited: Vec<_> = open.filter(|_| present.is_none()).cloned().collect();
        let runs = inherited.iter().filter(|open| is_pinged(open)).filter_map(|open| {
            Some(MonitorRun { execution: open.id, run_id: None, started_at: open.grant()?.since })
        });
        let configured = MonitorEvent::Configured { task: id, settings, runs: runs.collect(), since: Since };
        self.record(tenant, Event::Monitor(configured));
        if present.is_some_and(|monitor| monitor.settings.period != period) {
            self.expect_ping(tenant, id, None);
        }
        if is_migration {
            self.migrate_executions(tenant, id, &inherited);
        }
    }

    /// Replaces the executions that wait for a ping with the monitor's expected ping.
    fn migrate_executions(&mut self, tenant: TenantId, id: TaskId, open: &[std::sync::Arc<Execution>]) {
        let waiting = open.iter().filter(|open| {
            open.grant().is_none()
                && matches!(open.occurrence, Occurrence::Scheduled(_) | Occurrence::Moved(_))
        });
        let mut overdue = None;
        for open in waiting {
            let ping = Expectation { at: open.scheduled_at, recorded_at: open.queued_at, is_overdue: true };
            overdue = overdue.or((open.stage == Stage::Queued).then_some(ping));
            self.cancel_execution(open.id, RESET);
        }
        let Some((monitor, task)) = self.monitored(tenant, id).asserted("the monitor was just configured")
        else {
            return;
        };
        let from_last_ping = monitor.last_ping.filter(|_| monitor.runs.is_empty());
        let from_last_ping =
            from_last_ping.and_then(|(at, _)| decide::one_period_after(&monitor, task, at, self.at));
        self.expect_ping(tenant, id, from_last_ping.or(overdue));
    }

    /// Arms or clears a monitor's deadlines as its task's phase requires, and records a change of its state.
    fn update_monitor(&mut self, tenant: TenantId, id: TaskId) {
        let Some((monitor, task)) = self.monitored(tenant, id) else { return };
        if task.phase() == Phase::Paused {
            self.reset_monitor(tenant, id);
        } else if monitor.expectation.is_none() && monitor.runs.is_empty() {
            let expectation = decide::one_period_after(&monitor, task, self.at, self.at);
            self.expect_ping(tenant, id, expectation);
        }
        let Some((monitor, task)) = self.monitored(tenant, id) else { return };
        let (from, to) = (monitor.state, decide::state(&monitor, task));
        if from != to {
            self.record(
                tenant,
                Event::Monitor(MonitorEvent::StateChanged { task: id, from, to, since: Since }),
            );
        }
    }

    /// Clears all deadlines of a monitor.
    fn reset_monitor(&mut self, tenant: TenantId, id: TaskId) {
        let Some((monitor, _)) = self.monitored(tenant, id) else { return };
        monitor.runs.iter().for_each(|run| self.cancel_execution(run.execution, RESET));
        self.expect_ping(tenant, id, None);
    }

    /// Starts every monitor's period again, because a backup lacks the pings that followed it.
    pub(crate) fn restart_monitors(&mut self) {
        for (tenant, task) in self.replica.monitors.by_task.keys().copied().collect::<Vec<_>>() {
            self.reset_monitor(tenant, task);
            self.update_monitor(tenant, task);
        }
    }

    fn cancel_execution(&mut self, execution: ExecutionId, cause: CancelCause) {
        self.end_execution(execution, |task, _| match cause {
            CancelCause::OutOfTime => {
                Event::TaskTimedOut { task, execution, ended: None, cause: GiveUpCause::ExecutionTimeout }
            }
            _ => Event::TaskCancelled { task, execution, cause, ended: None },
        });
    }
}
