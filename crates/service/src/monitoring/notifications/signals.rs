//! Translates logged events into the signals that move a notification's incidents. [`listed`] adds what no event shows.
//!
//! Invariant: the end of a problem is passed on whatever the rule selects now, so changing a rule or a task's
//! labels cannot leave an incident open.

mod agents;
mod extra_runs;
mod listed;
mod narrowed_runs;
mod older_runs;
mod verdicts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_base::limits::{NAME_BYTES_MAX, SIGNAL_REASON_BYTES_MAX};
use escapement_base::timestamp::Span;
use escapement_domain::executions::cause::headline;
use escapement_domain::executions::state::{CancelCause, Occurrence};
use escapement_domain::hosts::agent_id;
use escapement_domain::messages::event::{
    CorrectionEvent, Event, PauseCause, PlacementEvent, ShardCheck, SkipReason,
};
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::alert::AlertEvent;
use escapement_domain::monitoring::incident::{
    Detail, Incident, IncidentEvent, IncidentKind, Signal, Subject, Tracker,
};
use escapement_domain::monitoring::notification::NotificationEvent;
use escapement_domain::tasks::state::Task;
use escapement_domain::tenants::memory::MemoryEvent;
use escapement_domain::tenants::security::{API_KEY_SUBJECT, SecurityEvent};
use escapement_schedule::jitter_of;

pub(super) use self::listed::RecentEvents;
use super::destinations::{channel_type, describe};
use super::reasons::reason;
use super::rule::{ALERT_RESOLVED, DESTINATION_FAILING, LATE, MISSED, ON_TIME, OVERDUE, RECOVERED};
use super::{NotificationService, Rule};
use crate::context::caller::Caller;
use crate::context::task_rights::OwnedTask;
use crate::monitoring::problems::hosts_of_task;

/// Event types that are read whatever the rule selects: they count failures, end problems, or are
/// reported without being selected.
const ALWAYS_READ: [&str; 18] = [
    "TaskFailed",
    "TaskTimedOut",
    "TaskLost",
    "TaskCompleted",
    "TaskDeleted",
    "OccurrenceResolved",
    OVERDUE,
    ALERT_RESOLVED,
    "AlertDeleted",
    "BreakerClosed",
    "QueueAttended",
    DESTINATION_FAILING,
    "DestinationRecovered",
    "NotificationDeleted",
    "ShardUnconfirmed",
    "ShardConfirmed",
    "MemoryHigh",
    "MemoryRecovered",
];
/// Notices of one type that a batch keeps. Further ones are only counted.
const NOTICES_PER_BATCH_MAX: usize = 20;

/// The event types that a notification must read.
pub(super) fn event_types(rule: &Rule, tracker: &Tracker) -> Vec<String> {
    let starts = watches_starts(rule, tracker).then_some("TaskStarted");
    let misses = ["TaskSkipped", "TaskPaused"].into_iter().filter(|_| rule.notifies_on(MISSED));
    let always = ALWAYS_READ.into_iter().chain(agents::EVENT_TYPES).chain(misses);
    rule.events.iter().map(String::as_str).chain(always).chain(starts).map(str::to_owned).collect()
}

/// Whether notifications ignore an event: a workflow has one incident, which follows its runs and not their steps.
/// An approval, a retry or a loss of contact belongs to a step too, but nothing else would announce it.
pub(super) fn is_reported_by_its_run(event: &Event) -> bool {
    event.is_of_step() && !matches!(event, Event::Workflow(..) | Event::Agent(..) | Event::TaskRetry { .. })
}

fn watches_starts(rule: &Rule, tracker: &Tracker) -> bool {
    rule.notifies_on(LATE) || tracker.incidents().keys().any(|subject| subject.kind == IncidentKind::Late)
}

/// Builds a detail within the size limits of a command.
pub(super) fn bounded(mut detail: Detail) -> Detail {
    let cut = |text: &str, bytes_max: usize| Arc::from(&text[..text.floor_char_boundary(bytes_max)]);
    detail.name = cut(&detail.name, NAME_BYTES_MAX);
    let start: Arc<str> = cut(&detail.reason, SIGNAL_REASON_BYTES_MAX);
    // A long traceback names its exception at the end.
    let line = headline(&detail.reason);
    detail.reason = if start.contains(line) { start } else { cut(line, SIGNAL_REASON_BYTES_MAX) };
    detail
}

/// A destination in words. A mail channel has one destination for each recipient, and the others may work.
pub(crate) fn describe_receiver(destination: &str) -> String {
    match channel_type(destination) {
        "email" => format!("a recipient of {}", describe(destination)),
        _ => describe(destination),
    }
}

/// Translates one batch of events.
pub(super) struct Translator<'a> {
    service: NotificationService<'a>,
    caller: &'a Caller,
    name: &'a str,
    rule: &'a Rule,
    tracker: &'a Tracker,
    watches_starts: bool,
    /// Whether a subject has an incident after the signals so far, where that differs from the tracker.
    is_open: BTreeMap<Subject, bool>,
    /// The tasks that have an incident in the tracker, or got one from the signals so far.
    tasks_with_incident: BTreeSet<TaskId>,
    /// For each type of notice, how many there are and the position of the last.
    notices: BTreeMap<&'static str, (usize, usize)>,
    /// The signals, with the sequence numbers of their events.
    signals: Vec<(u64, Signal)>,
}

impl<'a> Translator<'a> {
    pub(super) fn new(
        service: NotificationService<'a>,
        caller: &'a Caller,
        name: &'a str,
        rule: &'a Rule,
        tracker: &'a Tracker,
    ) -> Self {
        Self {
            service,
            caller,
            name,
            rule,
            tracker,
            watches_starts: watches_starts(rule, tracker),
            is_open: BTreeMap::new(),
            tasks_with_incident: tracker.incidents().keys().filter_map(|subject| subject.task).collect_tree(),
            notices: BTreeMap::new(),
            signals: Vec::new(),
        }
    }

    pub(super) fn into_signals(self) -> Vec<(u64, Signal)> {
        self.signals
    }

    /// Whether an event can give a signal. Every notification asks this for the events of every execution, and most
    /// of those are successes, or belong to tasks outside its scope.
    fn may_signal(&self, event: &Event) -> bool {
        let (task, may_report) = match event {
            Event::TaskCompleted { task, .. }
            | Event::TaskRetry { task, .. }
            | Event::TaskRequeued { task, .. } => (*task, self.rule.notifies_on(event.name())),
            Event::TaskStarted { task, .. }
            | Event::TaskFailed { task, .. }
            | Event::TaskTimedOut { task, .. }
            | Event::TaskLost { task, .. }
            | Event::TaskCancelled { task, .. }
            | Event::TaskSkipped { task, .. }
            | Event::TaskMissed { task, .. } => (*task, true),
            _ => return true,
        };
        self.tasks_with_incident.contains(&task) || may_report && self.covers(Some(task))
    }

    pub(super) async fn read(&mut self, record: &Record) {
        if !self.may_signal(&record.event) {
            return;
        }

        self.read_end_of_attempt(record);
        if self.read_declined(record) || is_reported_by_its_run(&record.event) {
            return;
        }
        let is_handled = match &record.event {
            Event::Agent(event, _) => return self.read_agent(record, event),
            Event::Corrected(CorrectionEvent::Shard { shard, check, .. }) => {
                let detail = Detail { name: shard.clone(), ..self.detail(record) };
                let subject = Subject::named(IncidentKind::Shard(Since), shard.clone());
                return self.read_condition(record, subject, detail, *check != ShardCheck::Confirmed);
            }
            Event::Memory(event, _) => {
                let detail = Detail { name: self.caller.tenant().into(), ..self.detail(record) };
                let subject = Subject::named(IncidentKind::Memory(Since), detail.name.clone());
                return self.read_condition(record, subject, detail, matches!(**event, MemoryEvent::High(_)));
            }
            Event::Alert(event) => self.read_alert(record, event),
            Event::Placement(event) => self.read_placement(record, event),
            Event::Notification(event) => self.read_delivery(record, event),
            Event::Security(event) => self.follows_from_api_key(record, event),
            _ => self.read_task(record).await,
        };
        if !is_handled {
            self.notice(record, None);
        }
    }

    /// Returns whether the event is reported through an incident instead of a notice.
    async fn read_task(&mut self, record: &Record) -> bool {
        let Some(task) = record.event.task() else { return false };
        let event = record.event.name();
        let is_selected = self.rule.notifies_on(event);
        let kind = match &record.event {
            Event::TaskFailed { .. } | Event::TaskTimedOut { .. } | Event::TaskLost { .. } => {
                // One that found no host or got no ping is missing, but one incident is enough.
                if !is_selected {
                    self.read_missing(record, task);
                }
                IncidentKind::Failure
            }
            Event::TaskMissed { first, last, .. } if is_selected => {
                self.read_gap(record, task, [*first, *last]);
                return true;
            }
            Event::TaskSkipped { reason: SkipReason::HostUnavailable { .. }, .. }
            | Event::TaskCancelled { cause: CancelCause::HostUnavailable { .. }, .. }
                if self.rule.notifies_on(MISSED) && self.read_absence(record, task) =>
            {
                return false;
            }
            Event::TaskSkipped { .. } | Event::TaskCancelled { .. } => {
                // A host reports a missed occurrence as a skip, which then needs no notice.
                return self.read_missing(record, task)
                    && record.event.lent().is_some()
                    && matches!(record.event, Event::TaskSkipped { reason: SkipReason::Missed, .. });
            }
            Event::TaskPaused { cause: PauseCause::Failures { .. }, .. } if self.rule.notifies_on(MISSED) => {
                self.read_automatic_pause(record, task);
                return false;
            }
            Event::Deadline(_) if is_selected => IncidentKind::Overdue,
            Event::Date(..) if is_selected && record.event.overdue().is_some() => IncidentKind::Overdue,
            Event::TaskCompleted { .. } => {
                self.read_success(record, task).await;
                return false;
            }
            Event::TaskDeleted { .. } => {
                let announce = is_selected || self.rule.notifies_on(RECOVERED);
                return self.clear_all(record, announce, |subject| subject.task == Some(task));
            }
            Event::TaskRetry { execution, .. } if is_selected => {
                let row = self.service.execution_service().execution(self.caller, *execution).await;
                let mut detail = self.detail(record);
                if let Some(step) = row.as_ref().ok().and_then(|row| row.step_name()) {
                    detail.reason = format!("step {step}: {}", detail.reason).into();
                }
                self.notice(record, Some(detail));
                return true;
            }
            Event::TaskStarted { attempt: 1, .. } if self.watches_starts => {
                self.read_start(record, task).await;
                return false;
            }
            _ => return false,
        };
        self.problem(record, Subject::of_task(task, kind), self.detail(record), is_selected);
        true
    }

    /// An execution that found no host is missed, even if it was not due. Returns `false` if the list of problems decides: its
    /// hosts were drained on purpose, or are offline and reported instead.
    fn read_absence(&mut self, record: &Record, task: TaskId) -> bool {
        let tenant = record.header.tenant;
        let reports_hosts = self.reports_condition("AgentOffline");
        let reason = self.service.deps.replica.read(|state| {
            let hosts = hosts_of_task(state.task(tenant, task)?, state);
            let agent = |name: &Arc<str>| state.agents().get(&agent_id(tenant, name));
            let is_drained = |name| agent(name).is_some_and(|it| it.is_drained);
            let is_reported = |name| reports_hosts && agent(name).is_some_and(|it| !it.is_online);
            match &hosts[..] {
                [_, ..] if hosts.iter().all(is_drained) || hosts.iter().all(is_reported) => None,
                [name] => Some(format!("its host {name} was unavailable (if_offline: skip)")),
                _ => Some("no matching host was available (if_offline: skip)".to_owned()),
            }
        });

        let Some(reason) = reason else { return false };
        self.miss(record, task, reason);
        true
    }

    async fn read_success(&mut self, record: &Record, task: TaskId) {
        let announce = self.rule.notifies_on(RECOVERED);
        for kind in [IncidentKind::Failure, IncidentKind::Missed, IncidentKind::Overdue, IncidentKind::Late] {
            let subject = Subject::of_task(task, kind);
            if self.has_incident(&subject)
                && self.is_ended_by_success(&subject, record)
                && !self.stays_listed(&subject, record)
                && !self.remains_after(&subject, record).await
            {
                let detail = Detail { event: RECOVERED.into(), ..self.detail(record) };
                self.clear(record, subject, detail, announce);
            }
        }
    }

    fn is_ended_by_success(&self, subject: &Subject, success: &Record) -> bool {
        let Some(task) = subject.task else { return false };
        match subject.kind {
            // The success of another execution does not help one that is still overdue.
            IncidentKind::Overdue => {
                let overdue = self.tracker.incidents().get(subject).and_then(|open| open.detail.execution);
                let is_open = |id| self.service.deps.replica.read(|state| state.execution(id).is_some());
                overdue == success.event.execution() || !overdue.is_some_and(is_open)
            }
            // Otherwise it ends when an execution starts on time.
            IncidentKind::Late => {
                self.service.find_task(self.caller.tenant(), task).is_none_or(|task| task.next.is_none())
            }
            _ => true,
        }
    }

    async fn read_start(&mut self, record: &Record, task: TaskId) {
        let Some(execution) = record.event.execution() else { return };
        let Ok(row) = self.service.execution_service().execution(self.caller, execution).await else {
            return;
        };
        let jitter = match row.occurrence {
            Occurrence::Scheduled(at) => {
                let found = self.service.find_task(self.caller.tenant(), task);
                found.map_or(Span::ZERO, |found| jitter_of(task, at, found.rules.jitter))
            }
            Occurrence::Moved(_)
            | Occurrence::Manual(_)
            | Occurrence::Event(_)
            | Occurrence::Called { .. }
            | Occurrence::Timer { .. } => Span::ZERO,
            // These wait by design, have a scheduled time in the past, or run elsewhere.
            Occurrence::Backfill { .. }
            | Occurrence::After { .. }
            | Occurrence::Joined { .. }
            | Occurrence::Step { .. }
            | Occurrence::Monitor { .. } => return,
        };
        let started_at = record.event.lent().map_or(record.header.at, |lent| lent.handled_at);
        let lateness = started_at.since(row.due_at().plus(jitter));
        let subject = Subject::of_task(task, IncidentKind::Late);
        if lateness >= self.rule.late_after && self.rule.notifies_on(LATE) {
            let rounded =
                if lateness > Span::seconds(1) { Span::seconds(lateness.0 / 1_000) } else { lateness };
            let reason = format!("it started {rounded} after its scheduled time").into();
            self.problem(record, subject, Detail { event: LATE.into(), reason, ..self.detail(record) }, true);
        } else if self.has_incident(&subject) && self.may_end(&subject, &row).await {
            let detail = Detail { event: ON_TIME.into(), ..self.detail(record) };
            self.clear(record, subject, detail, self.rule.notifies_on(RECOVERED));
        }
    }

    fn read_alert(&mut self, record: &Record, event: &AlertEvent) -> bool {
        match event {
            AlertEvent::Raised { name, finding, .. } | AlertEvent::Settled { name, finding, .. } => {
                let (task, execution) = finding.about.unzip();
                let part = execution.map(|execution| execution.to_string().into()).unwrap_or_default();
                let subject = Subject { task, kind: IncidentKind::Alert, name: name.clone(), part };
                let mut detail = Detail { task, execution, ..self.detail(record) };
                detail.name = task.and_then(|task| self.task_name(task)).unwrap_or_else(|| name.clone());
                self.start_or_end(record, subject, detail, matches!(event, AlertEvent::Raised { .. }));
            }
            AlertEvent::Deleted { name, .. } => {
                let announce = self.rule.notifies_on(ALERT_RESOLVED);
                self.clear_all(record, announce, |subject| {
                    subject.kind == IncidentKind::Alert && subject.name == *name
                });
            }
            _ => return false,
        }
        true
    }

    fn read_placement(&mut self, record: &Record, event: &PlacementEvent) -> bool {
        let (kind, name, is_start) = match event {
            PlacementEvent::BreakerOpened { target, .. } => (IncidentKind::Breaker, target, true),
            PlacementEvent::BreakerClosed { target, .. } => (IncidentKind::Breaker, target, false),
            PlacementEvent::QueueUnattended { queue } => (IncidentKind::Queue, queue, true),
            PlacementEvent::QueueAttended { queue, .. } => (IncidentKind::Queue, queue, false),
            _ => return false,
        };
        let detail = Detail { name: name.clone(), ..self.detail(record) };
        self.start_or_end(record, Subject::named(kind, name.clone()), detail, is_start);
        true
    }

    /// A failing destination is reported to people without being selected, but not to channels that start
    /// programs or tasks.
    fn reports_destinations(&self) -> bool {
        let first = self.tracker.policy().destinations.first().map(|first| channel_type(&first.id));
        self.rule.notifies_on(DESTINATION_FAILING) || !matches!(first, Some("program" | "queue" | "event"))
    }

    fn read_delivery(&mut self, record: &Record, event: &NotificationEvent) -> bool {
        let (name, event) = match event {
            NotificationEvent::Incident { name, event, .. } => (name, &**event),
            NotificationEvent::Deleted { name, .. } => {
                self.clear_all(record, true, |subject| {
                    subject.kind == IncidentKind::Destination && subject.name == *name
                });
                return true;
            }
            _ => return false,
        };
        let subject = |destination: &Arc<str>| Subject {
            part: destination.clone(),
            ..Subject::named(IncidentKind::Destination, name.clone())
        };
        let detail =
            |reason: String| Detail { name: name.clone(), reason: reason.into(), ..self.detail(record) };
        // The list opens one incident for all channels of a notification that cannot be decrypted.
        let is_known = self.has_incident(&subject(&Arc::default()));
        match event {
            IncidentEvent::Failing { destination, error } if self.reports_destinations() && !is_known => {
                let detail = detail(format!("{}: {error}", describe_receiver(destination)));
                self.open(record, subject(destination), detail, true);
            }
            IncidentEvent::Recovered { destination, is_removed } => {
                let outcome = if *is_removed { "was removed" } else { "accepts messages again" };
                let detail = detail(format!("{} {outcome}", describe_receiver(destination)));
                self.clear(record, subject(destination), detail, true);
            }
            _ => {}
        }
        true
    }

    /// Whether the event only repeats that an API key was revoked or created, which disables or enables the
    /// key's subject.
    fn follows_from_api_key(&self, record: &Record, event: &SecurityEvent) -> bool {
        let (SecurityEvent::UserDisabled { subject, .. } | SecurityEvent::UserEnabled { subject, .. }) =
            event
        else {
            return false;
        };
        let Some(name) = subject.strip_prefix(API_KEY_SUBJECT) else { return false };
        // A key that is older than the event and still exists was disabled or enabled explicitly.
        self.service.deps.replica.read(|state| {
            let mut keys = state.security().api_keys_of(record.header.tenant);
            !keys.any(|(known, key)| **known == *name && key.created_at < record.header.at)
        })
    }

    /// Handles an event of a pair. An end without an incident is a notice.
    fn start_or_end(&mut self, record: &Record, subject: Subject, detail: Detail, is_start: bool) {
        let is_selected = self.rule.notifies_on(record.event.name());
        if is_start {
            if is_selected {
                self.problem(record, subject, detail, true);
            }
        } else if self.has_incident(&subject) {
            self.clear(record, subject, detail, is_selected);
        } else {
            self.notice(record, Some(detail));
        }
    }

    /// Opens an incident, if the subject is in the notification's scope.
    fn problem(&mut self, record: &Record, subject: Subject, detail: Detail, announce: bool) {
        if !self.covers(subject.task) || self.is_about_ignored_run(&subject, record) {
            return;
        }
        self.open(record, subject.clone(), detail.clone(), announce);
        // An execution can end after its task was deleted, and then no later event would end the incident.
        if subject.task.is_some_and(|task| self.task_name(task).is_none()) {
            let end =
                Detail { event: "TaskDeleted".into(), execution: None, reason: Arc::default(), ..detail };
            self.clear(record, subject, end, self.rule.notifies_on(RECOVERED));
        }
    }

    fn open(&mut self, record: &Record, subject: Subject, detail: Detail, announce: bool) {
        self.is_open.insert(subject.clone(), true);
        self.tasks_with_incident.extend(subject.task);
        // A deadline that has now passed is news after the warning about the same execution.
        let is_same = |open: &Incident| open.detail.execution == detail.execution;
        let is_worse = subject.kind == IncidentKind::Overdue
            && self.tracker.incidents().get(&subject).is_some_and(is_same);
        let signal = Signal::Problem { subject, detail: bounded(detail), announce, is_worse };
        self.signals.push((record.header.sequence, signal));
    }

    fn clear(&mut self, record: &Record, subject: Subject, detail: Detail, announce: bool) {
        if self.has_incident(&subject) {
            self.is_open.insert(subject.clone(), false);
            self.signals
                .push((record.header.sequence, Signal::Clear { subject, detail: bounded(detail), announce }));
        }
    }

    /// Ends every incident that `ends` selects, and returns whether there was one.
    fn clear_all(&mut self, record: &Record, announce: bool, ends: impl Fn(&Subject) -> bool) -> bool {
        let known = self.tracker.incidents().keys().chain(self.is_open.keys());
        let ended: Vec<Subject> =
            known.filter(|subject| ends(subject) && self.has_incident(subject)).cloned().collect();
        for subject in &ended {
            // The incident supplies the name.
            let detail = Detail { task: subject.task, name: Arc::default(), ..self.detail(record) };
            self.clear(record, subject.clone(), detail, announce);
        }
        !ended.is_empty()
    }

    fn notice(&mut self, record: &Record, detail: Option<Detail>) {
        let event = record.event.name();
        let task = detail.as_ref().map_or_else(|| record.event.task(), |detail| detail.task);
        let is_security = matches!(record.event, Event::Security(_));
        if !self.rule.notifies_on(event) || !is_security && !self.covers(task) {
            return;
        }
        let (kept, last) = self.notices.get(event).copied().unwrap_or_default();
        if kept < NOTICES_PER_BATCH_MAX {
            self.notices.insert(event, (kept + 1, self.signals.len()));
            let detail = bounded(detail.unwrap_or_else(|| self.detail(record)));
            self.signals
                .push((record.header.sequence, Signal::Notice { detail, count: 1, is_replay: false }));
        } else if let Some((_, Signal::Notice { count, .. })) = self.signals.get_mut(last) {
            *count += 1;
        }
    }

    fn has_incident(&self, subject: &Subject) -> bool {
        self.is_open.get(subject).copied().unwrap_or_else(|| self.tracker.incidents().contains_key(subject))
    }

    fn covers(&self, task: Option<TaskId>) -> bool {
        self.service.is_in_scope(self.caller.tenant(), self.name, self.rule, task)
    }

    fn task_name(&self, task: TaskId) -> Option<Arc<str>> {
        self.service.visible_name(self.caller, task).map(Into::into)
    }

    fn detail(&self, record: &Record) -> Detail {
        let task = record.event.task();
        Detail {
            event: record.event.name().into(),
            at: record.header.at,
            task,
            execution: record.event.execution(),
            name: task.and_then(|task| self.task_name(task)).unwrap_or_default(),
            reason: reason(record).into(),
        }
    }
}

impl NotificationService<'_> {
    /// Whether a notification covers a task. An event without a task is covered only if all tasks are.
    pub(super) fn is_in_scope(self, tenant: &str, name: &str, rule: &Rule, task: Option<TaskId>) -> bool {
        let found = || task.and_then(|task| self.find_task(tenant, task));
        let has_labels = |task: &Task| rule.labels.iter().all(|label| OwnedTask::from(task).has_label(label));
        rule.covers_tenant()
            || found().is_some_and(|task| has_labels(&task) && rule.tasks.covers(&task, name))
    }
}
