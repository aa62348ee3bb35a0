//! Incidents and outboxes of a notification, driven by commands as the leader sends them.
//!
//! This file has the fixture. Messages are written as `opened t1#1 t2#2`: the phase, then each task with the
//! number of its incident.

mod adoption;
mod causes;
mod convergence;
mod lifecycle;
mod outboxes;
mod recoveries;

use std::fmt::Write as _;

use escapement_base::codec::{self, Since};
use escapement_base::enum_names::EnumNames as _;
use escapement_base::limits::{MESSAGE_GATHER_PERIOD, SIGNALS_PER_COMMAND_MAX};
use escapement_base::timestamp::Stamp;

use super::*;
use crate::monitoring::incident::{
    Destination, Detail, Envelope, IncidentKind, IncidentRequest, Log, MessageEntry, MessageOutcome, Outbox,
    Phase, Policy, Selection, Signal, Subject, Tracker,
};
use crate::monitoring::notification::NotificationRequest;

const NAME: &str = "on-call";
const CHAT: &str = "0-slack";
const PAGER: &str = "0-pagerduty";
const SECOND_CHAT: &str = "1-slack";
const SECOND_PAGER: &str = "1-pagerduty";
const THIRD_PAGER: &str = "2-pagerduty";
const ESCALATION_DELAY: Span = Span::minutes(15);
const NOTHING: [&str; 0] = [];

/// A policy that reports the first failure, reminds daily, and escalates one step every `ESCALATION_DELAY`.
fn policy(destinations: &[&str]) -> Policy {
    let destination = |id: &&str| Destination {
        id: (*id).into(),
        step: id[..1].parse().expect("a step"),
        is_pager: id.contains("pagerduty"),
    };
    let destinations: Vec<Destination> = destinations.iter().map(destination).collect();
    let steps = destinations.iter().map(|destination| u64::from(destination.step)).max().unwrap_or(0);
    Policy {
        version: 0,
        after_failures: 1,
        remind_every: Span::hours(24),
        escalate_after: (1..=steps).map(|step| Span(step * ESCALATION_DELAY.0)).collect(),
        calendars: Vec::new(),
        reads_cluster_log: false,
        destinations,
    }
}

fn subject(task: u128) -> Subject {
    Subject::of_task(TaskId(task), IncidentKind::Failure)
}

fn refusal() -> MessageOutcome {
    MessageOutcome::Abandoned("status 410".into())
}

/// A replica with one notification.
struct Fixture {
    world: World,
}

impl Fixture {
    fn new(policy: Policy) -> Self {
        let mut fixture = Self { world: World::new() };
        fixture.replace(policy);
        fixture
    }

    /// A replica that has no notification yet.
    fn on_format(version: u8) -> Self {
        Self { world: World::at(version) }
    }

    /// The stamp of a leader that knows of every clock correction.
    fn stamp(&self) -> Stamp {
        Stamp { corrections: self.world.replica.corrections().count, ..self.now().into() }
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.world.now)
    }

    fn send(&mut self, request: NotificationRequest) -> Result<Accepted, Rejection> {
        let mut command = self.world.client_command("acme", Request::Notification(request));
        command.stamp = self.stamp();
        self.world.apply(&command).outcome
    }

    fn request(&mut self, request: IncidentRequest) -> Result<Accepted, Rejection> {
        self.send(NotificationRequest::Incident { name: NAME.into(), request, since: Since })
    }

    #[track_caller]
    fn submit(&mut self, request: IncidentRequest) {
        assert_eq!(self.request(request), Ok(Accepted::Done));
    }

    /// Stores a new version of the notification, without its policy.
    fn put(&mut self) -> u32 {
        let text = || Sealed::in_clear(b"{}".to_vec());
        let put = NotificationRequest::Put { name: NAME.into(), rule: text(), channel: text(), since: Since };
        match self.send(put) {
            Ok(Accepted::Notification { version, .. }) => version,
            other => panic!("the notification is stored: {other:?}"),
        }
    }

    fn replace(&mut self, policy: Policy) {
        let version = self.put();
        self.submit(IncidentRequest::Configure(Policy { version, ..policy }));
    }

    fn tracker(&self) -> &Tracker {
        self.world.replica.notifications().tracker(self.world.tenant(), NAME).expect("it has a policy")
    }

    fn outbox(&self, destination: &str) -> &Outbox {
        &self.tracker().outboxes()[destination]
    }

    fn position(&self) -> u64 {
        self.world.replica.notifications().get(self.world.tenant(), NAME).expect("it exists").settled
    }

    fn detail(&self, event: &str, task: u128, reason: &str) -> Detail {
        Detail {
            event: event.into(),
            at: self.now(),
            task: Some(TaskId(task)),
            execution: None,
            name: format!("t{task}").into(),
            reason: reason.into(),
        }
    }

    fn failure(&self, task: u128, reason: &str) -> Signal {
        let detail = self.detail("TaskFailed", task, reason);
        Signal::Problem { subject: subject(task), detail, announce: true, is_worse: false }
    }

    fn recovery(&self, task: u128, announce: bool) -> Signal {
        Signal::Clear { subject: subject(task), detail: self.detail("TaskRecovered", task, ""), announce }
    }

    /// The request for the next event of the tenant's log.
    fn observation(&self, signals: &[Signal]) -> IncidentRequest {
        let version = self.tracker().policy().version;
        let after = self.position();
        IncidentRequest::Observe {
            version,
            log: Log::Tenant,
            after,
            up_to: after + 1,
            signals: signals.to_vec(),
        }
    }

    fn observe(&mut self, signals: &[Signal]) {
        for batch in signals.chunks(SIGNALS_PER_COMMAND_MAX) {
            self.submit(self.observation(batch));
        }
    }

    fn fail(&mut self, tasks: impl IntoIterator<Item = u128>) {
        let signals: Vec<Signal> = tasks.into_iter().map(|task| self.failure(task, "exit code 1")).collect();
        self.observe(&signals);
    }

    fn recover(&mut self, tasks: impl IntoIterator<Item = u128>) {
        let signals: Vec<Signal> = tasks.into_iter().map(|task| self.recovery(task, true)).collect();
        self.observe(&signals);
    }

    fn acknowledge(&mut self, task: u128, period: Option<Span>) -> Result<Accepted, Rejection> {
        let until = period.map(|period| self.now().plus(period));
        self.request(IncidentRequest::Acknowledge { selection: Selection::Task(TaskId(task)), until })
    }

    /// Proposes the notification's deadlines, whether or not one is due.
    fn propose_deadlines(&mut self) {
        let notifications = vec![(self.world.tenant(), NAME.into())];
        let request = Request::Notification(NotificationRequest::Due { notifications, since: Since });
        let command = Command { stamp: self.stamp(), origin: Origin::Scheduler, request };
        assert_eq!(self.world.apply(&command).outcome, Ok(Accepted::Done));
    }

    /// Lets time pass, and proposes each deadline when it is due, as the wheel does.
    fn wait(&mut self, span: Span) {
        let end = self.now().plus(span);
        while let Some(deadline) = self.tracker().next_deadline().filter(|deadline| *deadline <= end) {
            self.world.now = self.world.now.max(deadline.0);
            let records = self.world.records.len();
            self.propose_deadlines();
            assert!(self.world.records.len() > records, "a deadline without an event is a busy loop");
        }
        self.world.now = end.0;
    }

    /// Lets time pass without proposing deadlines, as in quiet hours.
    fn wait_quietly(&mut self, span: Span) {
        self.world.now = self.now().plus(span).0;
    }

    fn changes_of(&self, message: &Envelope) -> Vec<MessageEntry> {
        let change = |number| self.tracker().change(number).expect("a queued change is stored").clone();
        message.items.iter().map(|item| change(item.change)).collect()
    }

    fn describe(&self, message: &Envelope) -> String {
        let changes = self.changes_of(message);
        let mut text = changes[0].phase.word().to_owned();
        for change in &changes {
            assert_eq!((change.phase, &change.detail.event), (changes[0].phase, &changes[0].detail.event));
            let incident = change.incident.as_ref().map(|of| format!("#{}", of.number)).unwrap_or_default();
            write!(text, " {}{incident}", change.detail.name).expect("a string");
        }
        text
    }

    fn report(&mut self, destination: &str, message: u64, outcome: MessageOutcome) {
        let destination = destination.into();
        self.submit(IncidentRequest::Report { destination, message: Some(message), outcome });
    }

    /// Waits until the queued changes are gathered, and ends every message of a destination with `outcome`.
    fn drain(&mut self, destination: &str, outcome: &MessageOutcome) -> Vec<String> {
        self.wait(MESSAGE_GATHER_PERIOD);
        let mut messages = Vec::new();
        while let Some(message) = self.outbox(destination).next_message().cloned() {
            messages.push(self.describe(&message));
            self.report(destination, message.number, outcome.clone());
            self.wait(Span::ZERO);
        }
        messages
    }

    fn deliver(&mut self, destination: &str) -> Vec<String> {
        self.drain(destination, &MessageOutcome::Accepted)
    }

    fn refuse(&mut self, destination: &str) -> Vec<String> {
        self.drain(destination, &refusal())
    }

    /// Checks that the event log and a snapshot each reproduce the state.
    #[track_caller]
    fn assert_reproducible(&self) {
        let replica = &self.world.replica;
        let mut folded = ClusterState::default();
        self.world.records.iter().for_each(|record| folded.evolve(record));
        for copy in [folded, restored(replica)] {
            assert_eq!(copy.notifications(), replica.notifications());
            assert_eq!(copy.state_hash(), replica.state_hash());
        }
    }
}
