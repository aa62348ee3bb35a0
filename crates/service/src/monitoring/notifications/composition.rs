//! Builds a message from the changes in an outbox, and adds the details of their tasks and executions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::enum_names::EnumNames as _;
use escapement_base::limits::SIGNAL_REASON_BYTES_MAX;
use escapement_base::template::first_line;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::monitoring::incident::{
    self, ChangedIncident, Detail, Envelope, IncidentKind, MessageEntry, Tracker,
};

use super::destinations::describe;
use super::reasons::with_rounded_durations;
use super::rule::{APPROVAL_REQUESTED, LATE, OVERDUE, RECOVERED};
use super::{IncidentReference, Message, NotificationService, Phase, Subject};
use crate::context::caller::{Caller, Consistency};
use crate::context::read_models::ExecutionRow;

/// Subjects that a message describes in full.
const DETAILED_SUBJECTS_MAX: usize = 20;
/// How many subjects include output.
const SUBJECTS_WITH_OUTPUT: usize = 3;
/// The causes of a failed run that a message shows, and the lines of each if there are several.
const CAUSES_MAX: usize = 3;
const LINES_OF_SEVERAL: usize = 3;
/// Failing destinations that an escalation lists, and tasks whose remaining failures a recovery lists.
const NOTES_MAX: usize = 5;

/// A message with only what the replicated state knows. All subjects are in `more_subjects`.
pub(super) fn outline(tenant: &str, name: &str, tracker: &Tracker, envelope: &Envelope) -> Option<Message> {
    let mut count = 0;
    let mut causes = BTreeSet::new();
    let mut tasks = BTreeSet::new();
    let mut firsts = Vec::new();
    let mut others = Vec::new();
    for item in &envelope.items {
        let change = tracker.change(item.change)?;
        // One event can end several incidents of a task.
        let is_repeat = change.phase == incident::Phase::Resolved
            && change.detail.task.is_some_and(|task| !tasks.insert(task));
        count += if is_repeat { 0 } else { item.count };
        // Each cause comes first once, so that a storm does not hide a different failure.
        if causes.insert(change.detail.cause()) { &mut firsts } else { &mut others }.push(change);
    }
    firsts.append(&mut others);
    let first = firsts.first()?;
    Some(Message {
        // Every retry keeps the id. A cluster that is restored from a backup uses the later numbers again, but not
        // their times.
        id: format!("{tenant}/{name}/{}/{}/{}", envelope.number, first.detail.event, first.detail.at.0),
        count,
        more_subjects: firsts.iter().map(|change| subject_of(tenant, name, change)).collect(),
        ..message_of(tenant, name, first)
    })
}

/// A message like a change, without an id or subjects.
pub(super) fn message_of(tenant: &str, name: &str, change: &MessageEntry) -> Message {
    Message {
        id: String::new(),
        tenant: tenant.into(),
        notification: name.into(),
        event: change.detail.event.to_string(),
        at: change.detail.at,
        count: 1,
        subjects: Vec::new(),
        report: None,
        phase: match change.phase {
            incident::Phase::Notice => Phase::Notice,
            incident::Phase::Opened => Phase::Opened,
            incident::Phase::Escalated => Phase::Escalated,
            incident::Phase::Reminder => Phase::Reminder,
            incident::Phase::Resolved => Phase::Resolved,
        },
        more_subjects: Vec::new(),
        notes: Vec::new(),
    }
}

pub(super) fn subject_of(tenant: &str, name: &str, change: &MessageEntry) -> Subject {
    let of = change.incident.as_ref();
    let reference = |of: &ChangedIncident| {
        let kind = of.subject.kind.word();
        let about = of.subject.task.map_or_else(|| of.subject.name.to_string(), |task| task.to_string());
        let key = format!("{tenant}/{name}/{about}");
        let key = if of.is_adopted { key } else { format!("{key}/{kind}/{}", of.number) };
        IncidentReference { number: of.number, kind, key }
    };
    Subject {
        failures: of.filter(|of| of.subject.kind == IncidentKind::Failure).map_or(0, |of| of.count),
        since: of.map(|of| of.since),
        incident: of.map(reference),
        alert_rule: of
            .filter(|of| of.subject.kind == IncidentKind::Alert && of.subject.task.is_some())
            .map(|of| of.subject.name.to_string()),
        ..Subject::from(&change.detail)
    }
}

impl From<&Detail> for Subject {
    fn from(detail: &Detail) -> Self {
        let url = match (detail.task, detail.execution) {
            (_, Some(execution)) if *detail.event == *APPROVAL_REQUESTED => format!("/approvals/{execution}"),
            (_, Some(execution)) => format!("/executions/{execution}"),
            (Some(task), None) => format!("/tasks/{task}"),
            (None, None) if detail.name.is_empty() => String::new(),
            (None, None) => "/notifications".into(),
        };
        let unnamed = detail.task.filter(|_| detail.name.is_empty());
        Self {
            task: detail.task,
            name: unnamed.map_or_else(|| detail.name.to_string(), |task| task.to_string()),
            execution: detail.execution,
            reason: detail.reason.to_string(),
            url,
            ..Self::default()
        }
    }
}

/// Says in an escalation why it was sent. The time is measured, because a step can be later than its delay: it
/// waits for the steps before it, for a snooze and for quiet hours.
fn explain_escalation(message: &mut Message, tracker: &Tracker, step: u8, now: Timestamp) {
    let reported: BTreeMap<u64, Timestamp> =
        tracker.incidents().values().filter_map(|open| Some((open.number, open.reported_at?))).collect_tree();
    for subject in message.subjects.iter_mut().chain(&mut message.more_subjects) {
        subject.escalation = Some(match subject.incident.as_ref().and_then(|of| reported.get(&of.number)) {
            Some(at) => format!("not acknowledged for {}", Span::seconds(now.since(*at).0 / 1_000)),
            // The incident ended while the message waited.
            None => "not acknowledged in time".into(),
        });
    }
    let earlier = tracker.outboxes().values().filter(|outbox| outbox.destination().step < step);
    let failing =
        earlier.filter_map(|outbox| Some((describe(&outbox.destination().id), &outbox.failing()?.1)));
    message
        .notes
        .extend(failing.take(NOTES_MAX).map(|(what, error)| format!("Messages to {what} fail: {error}")));
}

fn remaining_failures(count: u64, tasks: &str) -> String {
    match count {
        1 => format!("1 execution of {tasks} remains failed."),
        _ => format!("{count} executions of {tasks} remain failed."),
    }
}

fn open_occurrences(count: usize, tasks: &str) -> String {
    match count {
        1 => format!("1 earlier occurrence of {tasks} is still open; see `escapement status`."),
        _ => format!("{count} earlier occurrences of {tasks} are still open; see `escapement status`."),
    }
}

impl NotificationService<'_> {
    /// The next message of a destination.
    pub(super) async fn compose(self, caller: &Caller, name: &str, destination: &str) -> Option<Message> {
        let tracker = self.tracker(caller.tenant(), name)?;
        let outbox = tracker.outboxes().get(destination)?;
        let mut message = outline(caller.tenant(), name, &tracker, outbox.next_message()?)?;
        let detailed = message.more_subjects.len().min(DETAILED_SUBJECTS_MAX);
        message.subjects = message.more_subjects.drain(..detailed).collect();
        for (position, subject) in message.subjects.iter_mut().enumerate() {
            self.add_details(caller, subject, position < SUBJECTS_WITH_OUTPUT).await;
        }
        if [LATE, OVERDUE].contains(&&*message.event) {
            for subject in &mut message.subjects {
                self.add_first_cause(caller, subject).await;
            }
        }
        if matches!(message.phase, Phase::Reminder | Phase::Escalated) {
            self.refresh_alerts(&tracker, &mut message).await;
        }
        if message.phase == Phase::Escalated {
            explain_escalation(&mut message, &tracker, outbox.destination().step, self.now());
        }
        if message.event == RECOVERED {
            self.add_remaining_failures(caller, &mut message).await;
            self.add_open_occurrences(&mut message);
        }
        Some(message)
    }

    /// A later success ends an incident, but the earlier occurrences stay in the list of problems.
    fn add_open_occurrences(self, message: &mut Message) {
        let names: BTreeMap<_, _> =
            message.all_subjects().filter_map(|it| Some((it.task?, it.name.clone()))).collect_tree();
        let tasks = Vec::from_iter(names.keys().copied());
        let mut standings = match self.ledger_service().standings(&message.tenant, &tasks) {
            Ok(standings) => standings,
            Err(error) => {
                return tracing::warn!(%error, "cannot count the occurrences that remain after a recovery");
            }
        };

        let mut notes = Vec::new();
        let mut of_others = 0;
        for (task, name) in &names {
            let open = standings.remove(task).map(|standing| standing.open).unwrap_or_default();
            match open.iter().filter(|entry| entry.at <= message.at).count() {
                0 => {}
                count if notes.len() == NOTES_MAX => of_others += count,
                count => notes.push(open_occurrences(count, name)),
            }
        }
        notes.extend((of_others > 0).then(|| open_occurrences(of_others, "other tasks")));
        message.notes.append(&mut notes);
    }

    /// One success ends an incident, but retries none of the executions that have failed.
    async fn add_remaining_failures(self, caller: &Caller, message: &mut Message) {
        // The details of the subjects have caught up with the leader.
        let caller = Caller { consistency: Consistency::Local, ..caller.clone() };
        let mut notes = Vec::new();
        let mut of_others = 0;
        for subject in Vec::from_iter(message.all_subjects()) {
            let Some(task) = subject.task.filter(|_| subject.failures > 0) else { continue };
            let name = &subject.name;
            match self.execution_service().count(&caller, &ExecutionFilter::failures_of(task)).await {
                Ok(0) => {}
                Ok(count) if notes.len() == NOTES_MAX => of_others += count,
                Ok(count) => notes.push(remaining_failures(count, name)),
                Err(error) => {
                    tracing::warn!(%error, %task, "cannot count the failures that remain after a recovery")
                }
            }
        }

        notes.extend((of_others > 0).then(|| remaining_failures(of_others, "other tasks")));
        message.notes.append(&mut notes);
    }

    /// Replaces the value at which an alert was raised by its current one.
    async fn refresh_alerts(self, tracker: &Tracker, message: &mut Message) {
        for (about, open) in tracker.incidents().iter().filter(|(about, _)| about.kind == IncidentKind::Alert)
        {
            let is_about =
                |subject: &&mut Subject| subject.incident.as_ref().is_some_and(|of| of.number == open.number);
            if let Some(subject) = message.subjects.iter_mut().find(is_about)
                && let Some(reason) =
                    self.alert_service().current_alert_reason(&message.tenant, &about.name, about.task).await
            {
                subject.reason = with_rounded_durations(&reason);
            }
        }
    }

    /// Adds what is known about a subject's task and execution.
    pub(super) async fn add_details(self, caller: &Caller, subject: &mut Subject, with_output: bool) {
        if let Some(task) = subject.task
            && let Ok(view) = self.task_service().task(caller, task).await
        {
            subject.name = view.name;
            subject.labels = view.definition.labels;
            subject.next_fire_at = view.next_fire_at;
        }
        let Some(execution) = subject.execution else { return };
        if let Ok(row) = self.execution_service().execution(caller, execution).await {
            subject.scheduled_at = Some(row.scheduled_at);
            subject.attempts = row.attempt;
            let new_failures =
                if with_output { self.test_result_service().new_failures(caller, &row).await } else { None };
            let remark = match row.id.is_step() {
                true => self.title_of_run(caller, &row),
                false => self.workflow_service().step_summary_text(caller, &row).await,
            };
            if let Some(remark) = remark {
                subject.reason += if subject.reason.is_empty() { "" } else { "; " };
                subject.reason += &remark;
            }
            if row.workflow.is_some() {
                self.add_causes(caller, subject, row, with_output).await;
            } else if with_output {
                subject.output = self.execution_service().last_lines_of(caller, &[row]).await.concat();
            }
            if let Some(new_failures) = new_failures {
                subject.reason = format!("{new_failures}; {}", subject.reason);
            }
        }
    }

    /// Names the run of a step by its title, or else by that of the nearest run that has called it.
    fn title_of_run(self, caller: &Caller, step: &ExecutionRow) -> Option<String> {
        let mut id = step.run();
        loop {
            let run = self.execution_service().find_readable_execution(caller, id).ok()?;
            match run.title() {
                Some(title) => return Some(format!("run: {title}")),
                None => id = run.calling_run()?,
            }
        }
    }

    async fn add_first_cause(self, caller: &Caller, subject: &mut Subject) {
        if let Some(row) = subject.execution.and_then(|id| self.find_execution(caller, id).ok())
            && let Some(cause) = self.delay_service().first_cause(caller, &row).await
        {
            subject.reason = format!("{}; first cause: {cause}", subject.reason);
        }
    }

    /// A run has no output of its own, so the message has that of its failed steps.
    async fn add_causes(
        self,
        caller: &Caller,
        subject: &mut Subject,
        run: Arc<ExecutionRow>,
        with_output: bool,
    ) {
        if !run.status.is_failure() {
            return;
        }
        let mut causes = self.execution_service().read_causes(caller, run).await.unwrap_or_default();
        causes.retain(|cause| !cause.is_allowed);
        let Some(first) = causes.first().filter(|first| first.rows[0].workflow.is_none()) else { return };
        // From format 23, the error of the run has it already.
        if !subject.reason.contains(&first_line(&first.error, 40).replace('…', "")) {
            subject.reason =
                format!("{}: {}", subject.reason, first_line(&first.error, SIGNAL_REASON_BYTES_MAX));
        }
        subject.attempts = first.rows[0].attempt;
        let has_headings = causes.len() > 1 || first.rows.len() > 1;
        for cause in causes.iter().take(CAUSES_MAX).filter(|_| with_output) {
            subject.output.extend(has_headings.then(|| cause.heading()));
            let skipped =
                if causes.len() > 1 { cause.output.len().saturating_sub(LINES_OF_SEVERAL) } else { 0 };
            subject.output.extend(
                cause.output[skipped..]
                    .iter()
                    .map(|it| if has_headings { format!("  {it}") } else { it.clone() }),
            );
            subject.output.extend(cause.first_cause.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::identifier::TaskId;

    use super::*;

    #[test]
    fn an_adopted_incident_is_resolved_under_the_key_that_an_early_release_has_sent() {
        let task = TaskId(7);
        let key = |is_adopted| {
            let detail = Detail {
                event: "TaskRecovered".into(),
                at: Timestamp(0),
                task: Some(task),
                execution: None,
                name: "".into(),
                reason: "".into(),
            };
            let subject = incident::Subject::of_task(task, IncidentKind::Failure);
            let of = ChangedIncident { subject, number: 3, since: Timestamp(0), count: 1, is_adopted };
            let change = MessageEntry { phase: incident::Phase::Resolved, detail, incident: Some(of) };
            subject_of("acme", "pager", &change).incident.expect("it has an incident").key
        };

        assert_eq!(key(true), format!("acme/pager/{task}"));
        assert_ne!(key(false), key(true));
    }
}
