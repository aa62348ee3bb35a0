//! Every timer that is neither replaced nor cancelled fires exactly once, at its time and with its values, and every
//! response agrees with that. An application that was told "cancelled" relies on nothing running.
//!
//! Does not contain: that a request is applied at most once, as sent, and before its response, which *acknowledged* and
//! *linearizable* check.

use std::collections::BTreeMap;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::{Event, PlacementEvent};
use escapement_domain::messages::record::Record;
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::timers::{DueTime, TimerEvent, TimerId};

use crate::evidence::{ClientRequest, ClientResponse, Evidence, Operation, OperationOutcome, Violation};
use crate::timers::{TimerCall, TimerKey, TimerReply};

#[derive(Clone, Copy)]
struct PendingTimer<'a> {
    id: TimerId,
    first_set_at: Timestamp,
    values: &'a str,
}

/// The state of a key from a commit on.
#[derive(Clone, Copy, Default)]
struct KeyState<'a> {
    /// In simulated ms.
    since: u64,
    pending: Option<PendingTimer<'a>>,
    /// The execution in the response to a late cancellation.
    fired: Option<ExecutionId>,
}

struct TimerModel<'a> {
    evidence: &'a Evidence,
    histories: BTreeMap<TimerKey, Vec<KeyState<'a>>>,
    /// The correct response to each operation that changed a timer.
    replies: BTreeMap<usize, TimerReply>,
    /// When each task was last resumed, in simulated ms.
    resumed: BTreeMap<TaskId, u64>,
    /// When the enforced calendar last opened, in simulated ms.
    opened: u64,
    found: Vec<Violation>,
}

/// The violations of the invariants of timers.
pub(crate) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let mut model = TimerModel {
        evidence,
        histories: BTreeMap::new(),
        replies: BTreeMap::new(),
        resumed: BTreeMap::new(),
        opened: 0,
        found: Vec::new(),
    };
    evidence.records.iter().for_each(|record| model.read(record));
    evidence.operations.iter().for_each(|operation| model.check_response(operation));
    for ((task, key), history) in &model.histories {
        if let Some(pending) = history.last().and_then(|state| state.pending) {
            let detail = format!("timer {key} of task {task} was due at {}, but never fired", pending.id.at);
            model.found.push(Violation { invariant: "timer-once", detail });
        }
    }
    model.found
}

fn reply_of(operation: &Operation) -> Option<TimerReply> {
    match operation.knowledge {
        OperationOutcome::Done(ClientResponse::Timer(reply)) => Some(reply),
        _ => None,
    }
}

/// The coverage minimums that the run missed.
pub(crate) fn shortfalls(evidence: &Evidence) -> Vec<String> {
    let replies = |is_kind: fn(&TimerReply) -> bool| {
        evidence.operations.iter().filter_map(reply_of).filter(is_kind).count()
    };
    let events =
        |is_kind: fn(&Event) -> bool| evidence.records.iter().filter(|record| is_kind(&record.event)).count();
    [
        ("replaced timers", replies(|reply| matches!(reply, TimerReply::Replaced(_))), 20),
        ("cancelled timers", replies(|reply| *reply == TimerReply::Cancelled), 10),
        ("late cancellations", replies(|reply| matches!(reply, TimerReply::Fired(_))), 10),
        (
            "renewals of rates",
            events(|event| matches!(event, Event::Placement(PlacementEvent::RatesRenewed { .. }))),
            20,
        ),
        ("expired tasks", events(|event| matches!(event, Event::TaskDeleted { .. })), 3),
    ]
    .into_iter()
    .filter(|(_, found, floor)| found < floor)
    .map(|(what, found, floor)| format!("only {found} {what}, minimum {floor}"))
    .collect()
}

impl<'a> TimerModel<'a> {
    fn ensure(&mut self, holds: bool, invariant: &'static str, record: &Record, otherwise: &str) {
        if !holds {
            let detail = format!("{} in record {} {otherwise}", record.event.name(), record.header.sequence);
            self.found.push(Violation { invariant, detail });
        }
    }

    fn read(&mut self, record: &'a Record) {
        match (&record.event, record.event.start_event()) {
            (Event::TaskResumed { task, .. }, _) => {
                self.resumed.insert(*task, self.evidence.committed_at(record));
            }
            (_, Some(StartEvent::Calendar { state, .. })) if state.is_open => {
                self.opened = self.evidence.committed_at(record)
            }
            _ => {}
        }

        let name = match &record.event {
            Event::Timer(TimerEvent::Set { key, .. } | TimerEvent::Cancelled { key, .. }, _) => Some(key),
            event => event.timer().map(|origin| &origin.key),
        };
        let Some(key) = record.event.task().zip(name.cloned()) else { return };
        let before = self.histories.get(&key).and_then(|history| history.last().copied()).unwrap_or_default();
        let since = self.evidence.committed_at(record);
        let after = if let Event::Timer(event, _) = &record.event {
            KeyState { since, pending: self.change(record, event, before.pending), fired: before.fired }
        } else {
            self.check_fire(record, before);
            KeyState { since, pending: None, fired: record.event.execution() }
        };
        self.histories.entry(key).or_default().push(after);
    }

    /// Checks a set or a cancellation against its request. Returns the pending timer after it.
    fn change(
        &mut self,
        record: &Record,
        event: &TimerEvent,
        before: Option<PendingTimer<'a>>,
    ) -> Option<PendingTimer<'a>> {
        let ended = match event {
            TimerEvent::Set { replaces, .. } => *replaces,
            TimerEvent::Cancelled { timer, .. } => Some(*timer),
        };
        self.ensure(
            ended == before.map(|pending| pending.id),
            "timer-once",
            record,
            "does not end the pending timer",
        );
        let number = record.header.correlation_id.parse().unwrap_or(usize::MAX);
        match (event, self.evidence.operations.get(number).map(|operation| &operation.wish)) {
            (
                TimerEvent::Set { at, .. },
                Some(ClientRequest::Timer(_, TimerCall::Set { due, max_delay, parameters })),
            ) => {
                let now = record.header.at;
                let first_set_at = before.map_or(now, |pending| pending.first_set_at);
                let latest = max_delay.map_or(Timestamp::MAX, |delay| first_set_at.plus(delay));
                let wanted = latest.min(match due {
                    DueTime::At(at) => now.max(*at),
                    DueTime::In(delay) => now.plus(*delay),
                });
                self.ensure(*at == wanted, "timer-time", record, &format!("is due at {at}, not at {wanted}"));
                let id = TimerId { sequence: record.header.sequence, at: *at };
                self.replies.insert(
                    number,
                    if before.is_some() { TimerReply::Replaced(id) } else { TimerReply::Created(id) },
                );
                return Some(PendingTimer { id, first_set_at, values: parameters });
            }
            (TimerEvent::Cancelled { .. }, Some(ClientRequest::Timer(_, TimerCall::Cancel))) => {
                self.replies.insert(number, TimerReply::Cancelled);
            }
            _ => self.ensure(false, "timer-once", record, "was not requested"),
        }
        None
    }

    fn check_fire(&mut self, record: &Record, before: KeyState<'_>) {
        let (
            Event::TaskScheduled { task, execution, scheduled_at, binding: Some(binding), .. },
            Some(PendingTimer { id, values, .. }),
        ) = (&record.event, before.pending)
        else {
            return self.ensure(false, "timer-once", record, "is not the fire of a pending timer");
        };
        self.ensure(*execution == id.execution(*task), "timer-once", record, "fires a replaced timer");
        let bound = binding.parameters.as_ref().and_then(Sealed::text);
        self.ensure(bound == Some(values), "timer-values", record, "has other values than were set");
        self.ensure(*scheduled_at == id.at && record.header.at >= id.at, "timer-time", record, "is early");
        let allowed_since = before.since.max(self.opened).max(self.resumed.get(task).copied().unwrap_or(0));
        let due = self.evidence.world_time(id.at).max(allowed_since.cast_signed());
        let at = self.evidence.committed_at(record).cast_signed();
        let is_late = self.evidence.is_late(record, due);
        self.ensure(!is_late, "timer-time", record, &format!("is {} ms late", at - due));
    }

    fn check_response(&mut self, operation: &Operation) {
        let (ClientRequest::Timer(key, _), Some(reply)) = (&operation.wish, reply_of(operation)) else {
            return;
        };
        let explains = |state: &KeyState<'_>| match reply {
            TimerReply::Read(timer) => timer == state.pending.map(|pending| pending.id),
            _ => {
                state.pending.is_none() && reply == state.fired.map_or(TimerReply::Unknown, TimerReply::Fired)
            }
        };
        let history = self.histories.get(key).map_or(&[][..], Vec::as_slice);
        let (earlier, later) =
            history.split_at(history.partition_point(|state| state.since < operation.issued));
        let is_consistent = match self.replies.get(&operation.number) {
            Some(correct) => *correct == reply,
            None => {
                explains(&earlier.last().copied().unwrap_or_default())
                    || later.iter().take_while(|state| state.since <= operation.answered).any(explains)
            }
        };
        if !is_consistent {
            let detail = format!("operation {} got {reply:?}, which contradicts the log", operation.number);
            self.found.push(Violation { invariant: "timer-response", detail });
        }
    }
}
