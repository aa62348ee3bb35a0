//! Matches a range of events against a notification without its incidents: for replays, and for the batch
//! delivery below format 17.
//!
//! Invariant: the same events and the same problems give the same findings on any node, so a new leader sends
//! what its predecessor would have sent. Does not contain: clocks. Reminders about a task that keeps failing
//! are driven by the timestamps of its events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_domain::base::identifier::{ExecutionId, TaskId};
use escapement_domain::base::limits::PROBLEMS_MAX;
use escapement_domain::base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::alert::AlertEvent;
use escapement_domain::monitoring::incident::Detail;
use escapement_domain::monitoring::notification::FailureStreak;

use super::reasons::reason;
use super::rule::{LATE, RECOVERED, Rule};

/// Maximum findings kept per group. The rest are only counted.
const FINDINGS_PER_GROUP_MAX: usize = 20;
/// Groups per batch above which findings go into the last group of their event type.
const GROUPS_MAX: usize = 20;
/// Event types of an execution that failed permanently.
const FAILURES: [&str; 3] = ["TaskFailed", "TaskTimedOut", "TaskLost"];

/// The parts of an event that notifications need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedEvent {
    /// Its sequence number in the tenant's log.
    pub sequence: u64,
    /// When it happened.
    pub at: Timestamp,
    /// Its type.
    pub event: &'static str,
    /// The task that it is about.
    pub task: Option<TaskId>,
    /// The execution that it is about.
    pub execution: Option<ExecutionId>,
    /// The reason, if the event has one.
    pub reason: String,
    /// The alert rule that it is about.
    pub alert: Option<Arc<str>>,
    /// The lateness of a scheduled execution.
    late_by: Option<Span>,
}

impl ObservedEvent {
    /// Builds a failure event for an escalation.
    #[must_use]
    pub fn again(task: TaskId, execution: Option<ExecutionId>, at: Timestamp, reason: String) -> Self {
        Self {
            sequence: 0,
            at,
            event: FAILURES[0],
            task: Some(task),
            execution,
            reason,
            alert: None,
            late_by: None,
        }
    }

    /// Reads a record.
    #[must_use]
    pub fn of(record: &Record) -> Self {
        let event = &record.event;
        let at = record.header.at;
        let late_by = match event {
            Event::TaskScheduled {
                occurrence: Occurrence::Scheduled(_) | Occurrence::Moved(_),
                scheduled_at,
                ..
            } => Some(event.lent().map_or(at, |lent| lent.handled_at).since(*scheduled_at)),
            _ => None,
        };
        let (alert, about) = match event {
            Event::Alert(
                AlertEvent::Raised { name, finding, .. } | AlertEvent::Settled { name, finding, .. },
            ) => (Some(name.clone()), finding.about),
            _ => (None, None),
        };
        Self {
            sequence: record.header.sequence,
            at,
            event: event.name(),
            task: event.task().or(about.map(|(task, _)| task)),
            execution: event.execution().or(about.map(|(_, execution)| execution)),
            reason: reason(record),
            alert,
            late_by,
        }
    }
}

impl From<ObservedEvent> for Detail {
    fn from(seen: ObservedEvent) -> Self {
        let ObservedEvent { at, task, execution, .. } = seen;
        let name = seen.alert.unwrap_or_default();
        Self { event: seen.event.into(), at, task, execution, name, reason: seen.reason.into() }
    }
}

/// An event to notify about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The event.
    pub seen: ObservedEvent,
    /// The task's failure streak, if it has one.
    pub problem: Option<FailureStreak>,
}

/// Findings with the same cause, which are sent as one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FindingGroup {
    /// The type of the events.
    pub event: &'static str,
    /// How many there are.
    pub count: u64,
    /// The first findings.
    pub findings: Vec<Finding>,
}

/// The findings of a notification since its last delivery.
#[derive(Debug)]
pub struct Findings {
    rule: Rule,
    problems: BTreeMap<TaskId, FailureStreak>,
    changed: BTreeSet<TaskId>,
    groups: Vec<(String, FindingGroup)>,
}

impl Findings {
    /// Starts from the known problems.
    #[must_use]
    pub fn new(rule: Rule, problems: BTreeMap<TaskId, FailureStreak>) -> Self {
        Self { rule, problems, changed: BTreeSet::new(), groups: Vec::new() }
    }

    /// Processes an event. `covers` returns whether a task is in the notification's scope, and
    /// `is_acknowledged` whether it is acknowledged at that time.
    pub fn observe(
        &mut self,
        observed: ObservedEvent,
        covers: impl Fn(TaskId) -> bool,
        is_acknowledged: impl Fn(TaskId, Timestamp) -> bool,
    ) {
        let covers_all = self.rule.tasks.is_all();
        let is_covered = |observed: &ObservedEvent| observed.task.map_or(covers_all, &covers);
        if FAILURES.contains(&observed.event) {
            if is_covered(&observed) {
                self.fail(observed, is_acknowledged);
            }
            return;
        }
        if let (Some(task), "TaskCompleted" | "TaskDeleted") = (observed.task, observed.event)
            && let Some(problem) = self.problems.remove(&task)
        {
            self.changed.insert(task);
            if observed.event == "TaskCompleted"
                && problem.told_at.is_some()
                && self.rule.notifies_on(RECOVERED)
            {
                self.add_finding(ObservedEvent { event: RECOVERED, ..observed.clone() }, Some(problem));
            }
        }
        let is_late = observed.late_by.is_some_and(|late| late >= self.rule.late_after);
        if is_late && self.rule.notifies_on(LATE) && is_covered(&observed) {
            let reason = "it started later than scheduled".into();
            self.add_finding(ObservedEvent { event: LATE, reason, ..observed.clone() }, None);
        }
        if self.rule.notifies_on(observed.event) && is_covered(&observed) {
            self.add_finding(observed, None);
        }
    }

    fn fail(&mut self, observed: ObservedEvent, is_acknowledged: impl Fn(TaskId, Timestamp) -> bool) {
        let Some(task) = observed.task else { return };
        let at = observed.at;
        let first = FailureStreak { failures: 0, since: at, told_at: None, escalated: 0 };
        let mut problem = self.problems.get(&task).copied().unwrap_or(first);
        problem.failures = problem.failures.saturating_add(1);
        let is_due = problem.told_at.is_none_or(|notified| at.since(notified) >= self.rule.remind_every);
        let should_notify = self.rule.notifies_on(observed.event)
            && problem.failures >= self.rule.after_failures
            && is_due
            && !is_acknowledged(task, at);
        if should_notify {
            problem.told_at = Some(at);
            problem.escalated = 0;
        }
        if self.problems.len() < PROBLEMS_MAX || self.problems.contains_key(&task) {
            self.problems.insert(task, problem);
            self.changed.insert(task);
        }
        if should_notify {
            self.add_finding(observed, Some(problem));
        }
    }

    fn add_finding(&mut self, observed: ObservedEvent, problem: Option<FailureStreak>) {
        let cause = cause_of(&observed);
        let is_full = self.groups.len() >= GROUPS_MAX;
        let place = self.groups.iter().position(|(known, _)| *known == cause);
        let place = place
            .or_else(|| self.groups.iter().rposition(|(_, group)| is_full && group.event == observed.event));
        let event = observed.event;
        let finding = Finding { seen: observed, problem };
        match place {
            Some(place) => {
                let group = &mut self.groups[place].1;
                group.count += 1;
                if group.findings.len() < FINDINGS_PER_GROUP_MAX {
                    group.findings.push(finding);
                }
            }
            None => self.groups.push((cause, FindingGroup { event, count: 1, findings: vec![finding] })),
        }
    }

    /// Whether there is nothing to send.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Number of tasks that started failing, failed again or recovered.
    #[must_use]
    pub fn changes(&self) -> usize {
        self.changed.len()
    }

    /// Returns the groups to send and the changes to the problems.
    #[must_use]
    pub fn close(self) -> (Vec<FindingGroup>, Vec<(TaskId, Option<FailureStreak>)>) {
        let problem = |task: TaskId| (task, self.problems.get(&task).copied());
        let problems = self.changed.iter().copied().map(problem).collect();
        (self.groups.into_iter().map(|(_, group)| group).collect(), problems)
    }
}

/// The grouping key: the event type and the reason, ignoring numbers such as ports, durations and line
/// numbers. Exit codes are not ignored.
fn cause_of(observed: &ObservedEvent) -> String {
    format!("{} {}", observed.event, Detail::from(observed.clone()).cause())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::notifications::TaskScope;

    fn rule(events: &[&str], after_failures: u32) -> Rule {
        Rule {
            events: events.iter().map(|event| (*event).to_owned()).collect(),
            tasks: TaskScope::default(),
            after_failures,
            remind_every: Span::hours(1),
            late_after: Rule::LATE_AFTER,
            calendars: Vec::new(),
        }
    }

    fn observed(event: &'static str, task: u128, minute: i64) -> ObservedEvent {
        ObservedEvent {
            sequence: 1,
            at: Timestamp(minute * 60_000),
            event,
            task: Some(TaskId(task)),
            execution: None,
            reason: if event == "TaskFailed" {
                format!("no answer after {minute} ms")
            } else {
                String::new()
            },
            alert: None,
            late_by: None,
        }
    }

    /// Processes one task's events, each at its minute, and checks which ones are notified.
    #[track_caller]
    fn check(rule: Rule, events: &[(&'static str, i64)], expected: &[(&str, i64)]) {
        let mut found = Findings::new(rule, BTreeMap::new());
        for (event, minute) in events {
            found.observe(observed(event, 7, *minute), |_| true, |_, _| false);
        }
        let (groups, _) = found.close();
        let mut notified: Vec<(&str, i64)> = groups
            .iter()
            .flat_map(|group| &group.findings)
            .map(|finding| (finding.seen.event, finding.seen.at.0 / 60_000))
            .collect();
        notified.sort_by_key(|(_, minute)| *minute);
        assert_eq!(notified, expected);
    }

    #[test]
    fn a_failing_task_is_notified_once_then_reminded_then_on_recovery() {
        let failed = "TaskFailed";
        let done = "TaskCompleted";
        let events =
            [(failed, 1), (failed, 2), (failed, 60), (failed, 61), (failed, 62), (done, 70), (done, 71)];
        check(rule(&[failed, RECOVERED], 1), &events, &[(failed, 1), (failed, 61), (RECOVERED, 70)]);
        check(rule(&[failed, RECOVERED], 3), &events, &[(failed, 60), (RECOVERED, 70)]);
        check(rule(&[RECOVERED, done], 1), &events, &[(done, 70), (done, 71)]);
        check(rule(&[failed], 1), &[(failed, 1), (done, 2), (failed, 3)], &[(failed, 1), (failed, 3)]);
    }

    #[test]
    fn many_failures_with_one_cause_are_counted_in_one_group() {
        let mut found = Findings::new(rule(&["TaskFailed"], 1), BTreeMap::new());
        for task in 0..500 {
            let minute = i64::try_from(task).expect("small");
            found.observe(observed("TaskFailed", task, minute), |_| true, |_, _| false);
        }
        found.observe(
            ObservedEvent { reason: "disk full".into(), ..observed("TaskFailed", 501, 1) },
            |_| true,
            |_, _| false,
        );
        let (groups, problems) = found.close();
        assert_eq!(groups.iter().map(|group| group.count).collect::<Vec<_>>(), [500, 1]);
        assert_eq!((groups[0].findings.len(), problems.len()), (FINDINGS_PER_GROUP_MAX, 501));
    }

    #[test]
    fn an_acknowledged_task_is_not_notified() {
        let mut found = Findings::new(rule(&["TaskFailed"], 1), BTreeMap::new());
        let until = |_, at: Timestamp| at < Timestamp(120_000);
        found.observe(observed("TaskFailed", 7, 1), |_| true, until);
        assert!(found.is_empty());
        found.observe(observed("TaskFailed", 7, 2), |_| true, until);
        assert!(!found.is_empty());
    }

    #[test]
    fn a_late_execution_is_notified_if_subscribed() {
        let late =
            |span| ObservedEvent { late_by: Some(Span::seconds(span)), ..observed("TaskScheduled", 7, 1) };
        for (events, seconds, expected) in [(LATE, 59, false), (LATE, 60, true), ("TaskFailed", 60, false)] {
            let mut found = Findings::new(rule(&[events], 1), BTreeMap::new());
            found.observe(late(seconds), |_| true, |_, _| false);
            assert_eq!(!found.is_empty(), expected, "{events} after {seconds} s");
        }
    }
}
