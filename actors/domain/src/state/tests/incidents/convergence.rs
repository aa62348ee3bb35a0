//! After any order of signals, deadlines and delivery results, every destination shows the current state.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

const DESTINATIONS: [&str; 4] = [CHAT, PAGER, SECOND_CHAT, SECOND_PAGER];
const TASKS: u128 = 3;

#[derive(Clone, Debug)]
enum Operation {
    Fail {
        task: u128,
        code: u8,
    },
    Recover {
        task: u128,
    },
    Snooze {
        task: u128,
    },
    Wait(Span),
    WaitQuietly(Span),
    /// The destination receives its next message. The leader may fail before it records that.
    Deliver {
        destination: &'static str,
        is_recorded: bool,
    },
    Refuse {
        destination: &'static str,
    },
    Resend,
    /// Resends only the newest undelivered message, which changes the order.
    ResendNewest {
        destination: &'static str,
    },
    /// A former leader's request arrives again.
    Repeat(prop::sample::Index),
}

fn operations() -> impl Strategy<Value = Vec<Operation>> {
    let task = || 1..=TASKS;
    let destination = || prop::sample::select(DESTINATIONS.to_vec());
    let span = || prop::sample::select(vec![Span(300), MESSAGE_GATHER_PERIOD, ESCALATION_DELAY]);
    let operation = prop_oneof![
        5 => (task(), 1..6_u8).prop_map(|(task, code)| Operation::Fail { task, code }),
        3 => task().prop_map(|task| Operation::Recover { task }),
        1 => task().prop_map(|task| Operation::Snooze { task }),
        6 => span().prop_map(Operation::Wait),
        1 => span().prop_map(Operation::WaitQuietly),
        8 => (destination(), prop::bool::weighted(0.8))
            .prop_map(|(destination, is_recorded)| Operation::Deliver { destination, is_recorded }),
        4 => destination().prop_map(|destination| Operation::Refuse { destination }),
        1 => Just(Operation::Resend),
        1 => destination().prop_map(|destination| Operation::ResendNewest { destination }),
        1 => any::<prop::sample::Index>().prop_map(Operation::Repeat),
    ];
    prop::collection::vec(operation, 0..120)
}

/// What a destination knows from its messages.
#[derive(Default)]
struct Receiver {
    /// For each task, whether its last message said that it is failing.
    is_failing: BTreeMap<TaskId, bool>,
    /// The incidents that were started and not ended, as at a pager.
    open: BTreeSet<u64>,
}

/// The notification with its receivers, and the tasks that really fail.
struct Scenario {
    fixture: Fixture,
    failing: BTreeSet<TaskId>,
    receivers: BTreeMap<&'static str, Receiver>,
    contents: BTreeMap<u64, Vec<MessageEntry>>,
    observations: Vec<IncidentRequest>,
}

impl Scenario {
    fn observe(&mut self, signal: Signal) {
        let request = self.fixture.observation(&[signal]);
        self.observations.push(request.clone());
        self.fixture.submit(request);
    }

    /// The next message of a destination. Every attempt of a message must have the same content.
    fn attempt(&mut self, destination: &str) -> Option<(u64, Vec<MessageEntry>)> {
        let message = self.fixture.outbox(destination).next_message()?;
        let changes = self.fixture.changes_of(message);
        assert_eq!(*self.contents.entry(message.number).or_insert_with(|| changes.clone()), changes);
        Some((message.number, changes))
    }

    /// Returns whether there was a message.
    fn deliver(&mut self, destination: &'static str, is_recorded: bool) -> bool {
        let Some((number, changes)) = self.attempt(destination) else { return false };
        let receiver = self.receivers.entry(destination).or_default();
        for change in changes {
            let incident = change.incident.expect("an incident");
            let is_end = change.phase == Phase::Resolved;
            receiver.is_failing.insert(incident.subject.task.expect("a task"), !is_end);
            if is_end {
                let open = self.fixture.tracker().incidents().get(&incident.subject);
                assert_ne!(open.map(|open| open.number), Some(incident.number), "it ended too early");
                receiver.open.remove(&incident.number);
            } else {
                receiver.open.insert(incident.number);
            }
        }
        if is_recorded {
            self.fixture.report(destination, number, MessageOutcome::Accepted);
        }
        true
    }

    fn apply(&mut self, operation: &Operation) {
        match *operation {
            Operation::Fail { task, code } => {
                self.failing.insert(TaskId(task));
                self.observe(self.fixture.failure(task, &format!("exit code {code}")));
            }
            Operation::Recover { task } => {
                self.failing.remove(&TaskId(task));
                self.observe(self.fixture.recovery(task, true));
            }
            Operation::Snooze { task } => {
                let outcome = self.fixture.acknowledge(task, Some(ESCALATION_DELAY));
                assert_eq!(outcome.is_ok(), self.failing.contains(&TaskId(task)));
            }
            Operation::Wait(span) => self.fixture.wait(span),
            Operation::WaitQuietly(span) => self.fixture.wait_quietly(span),
            Operation::Deliver { destination, is_recorded } => {
                self.deliver(destination, is_recorded);
            }
            Operation::Refuse { destination } => {
                if let Some((number, _)) = self.attempt(destination) {
                    self.fixture.report(destination, number, refusal());
                }
            }
            Operation::Resend => self.fixture.submit(IncidentRequest::Resend { message: None }),
            Operation::ResendNewest { destination } => {
                if let Some(newest) = self.fixture.outbox(destination).undelivered().back() {
                    let message = Some(newest.envelope.number);
                    self.fixture.submit(IncidentRequest::Resend { message });
                }
            }
            Operation::Repeat(index) => {
                if !self.observations.is_empty() {
                    self.fixture.submit(index.get(&self.observations).clone());
                }
            }
        }
    }

    /// Ends every snooze, resends what was refused or only corrects the channels, and delivers everything.
    fn heal(&mut self, resends: bool) {
        self.fixture.wait(ESCALATION_DELAY);
        if resends {
            self.fixture.submit(IncidentRequest::Resend { message: None });
        } else {
            self.fixture.replace(self.fixture.tracker().policy().clone());
        }
        for destination in DESTINATIONS {
            self.fixture.wait(MESSAGE_GATHER_PERIOD);
            while self.deliver(destination, true) {
                self.fixture.wait(Span::ZERO);
            }
        }
    }

    fn assert_converged(&mut self) {
        let incidents = self.fixture.tracker().incidents();
        assert_eq!(
            incidents.keys().filter_map(|subject| subject.task).collect::<BTreeSet<_>>(),
            self.failing
        );
        let numbers = incidents.values().map(|open| open.number).collect::<BTreeSet<_>>();
        for destination in DESTINATIONS {
            let receiver = self.receivers.entry(destination).or_default();
            assert_eq!(receiver.open, numbers, "{destination}");
            // A pager goes by keys, and a reader by the last message about a task.
            if !self.fixture.outbox(destination).destination().is_pager {
                let shown = receiver.is_failing.iter().filter(|(_, is_failing)| **is_failing);
                assert_eq!(
                    shown.map(|(task, _)| *task).collect::<BTreeSet<_>>(),
                    self.failing,
                    "{destination}"
                );
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_destination_converges_on_the_open_incidents(
        format in current_formats(), operations in operations(), resends: bool,
    ) {
        let policy = Policy { remind_every: Span::minutes(10), ..policy(&DESTINATIONS) };
        let mut scenario = Scenario {
            fixture: in_format(format, || Fixture::new(policy)),
            failing: BTreeSet::new(),
            receivers: BTreeMap::new(),
            contents: BTreeMap::new(),
            observations: Vec::new(),
        };
        for operation in &operations {
            scenario.apply(operation);
        }
        scenario.fixture.assert_reproducible();
        scenario.heal(resends);
        scenario.assert_converged();
    }
}
