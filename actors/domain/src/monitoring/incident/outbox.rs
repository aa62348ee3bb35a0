//! The outbox of one destination.
//!
//! It holds what the destination needs to reach the current state, not a history: a new start of a subject
//! replaces an unsent one, and reminders are merged. So its size is bounded however long the destination is down.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::identifier::TaskId;
use escapement_base::limits::{
    MESSAGE_CAUSES_APART_MAX, MESSAGE_DELAY_MAX, MESSAGE_GATHER_PERIOD, MESSAGE_ITEMS_MAX,
    OUTBOX_NOTICES_MAX, OUTBOX_SUBJECTS_MAX, UNDELIVERED_ITEMS_MAX,
};
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Destination, Detail, ERROR_CHANGED, MessageEntry, Phase, Subject};

/// Unsent reports of new causes for one subject. The oldest is dropped.
const CAUSE_REPORTS_MAX: usize = 8;

/// The messages of one destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outbox {
    pub(super) destination: Destination,
    /// Changes that are in no message yet.
    pending: BTreeMap<Topic, Vec<Item>>,
    /// Fixed messages, in the order in which they are sent.
    ready: VecDeque<Envelope>,
    undelivered: VecDeque<Undelivered>,
    pub(super) failing: Option<(Timestamp, Arc<str>)>,
    dropped: u64,
    /// The newest messages that were resent automatically.
    #[serde(with = "Since::<18>")]
    caught_up: BTreeSet<u64>,
}

footprint! {
    Outbox, 168 {
        heap: destination, pending, ready, undelivered, failing, caught_up;
        flat: dropped;
    }
}

/// The changes that an outbox merges.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Topic {
    Incident(Subject),
    /// Notices of one event type.
    Notice(Arc<str>),
}

footprint! {
    match Topic, 80 {
        Self::Incident(subject) => [subject],
        Self::Notice(name) => [name],
    }
}

/// A change in an outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The number of the [`MessageEntry`].
    pub change: u64,
    /// The number of events that it stands for.
    pub count: u64,
    /// The incident's number; 0 for a notice.
    incident: u64,
    /// A report of new causes counts as a notice here, because no later change makes it obsolete.
    phase: Phase,
    queued_at: Timestamp,
}

/// A message whose content is fixed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The message's number, which is unique within the tenant.
    pub number: u64,
    /// The message's changes, all of one event type and phase.
    pub items: Vec<Item>,
}

/// A message that is no longer retried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undelivered {
    /// The message.
    pub envelope: Envelope,
    /// When delivery was abandoned.
    pub at: Timestamp,
    /// The last error.
    pub error: Arc<str>,
}

impl Outbox {
    pub(super) fn new(destination: Destination) -> Self {
        Self {
            destination,
            pending: BTreeMap::new(),
            ready: VecDeque::new(),
            undelivered: VecDeque::new(),
            failing: None,
            dropped: 0,
            caught_up: BTreeSet::new(),
        }
    }

    /// The destination.
    #[must_use]
    pub fn destination(&self) -> &Destination {
        &self.destination
    }

    /// The message to send now.
    #[must_use]
    pub fn next_message(&self) -> Option<&Envelope> {
        self.ready.front()
    }

    /// The number of changes that wait for delivery.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.pending.values().map(Vec::len).chain(self.ready.iter().map(|message| message.items.len())).sum()
    }

    /// The undelivered messages, oldest first.
    #[must_use]
    pub fn undelivered(&self) -> &VecDeque<Undelivered> {
        &self.undelivered
    }

    /// Since when the destination has been failing, and its latest error.
    #[must_use]
    pub fn failing(&self) -> Option<&(Timestamp, Arc<str>)> {
        self.failing.as_ref()
    }

    /// The number of changes that were dropped because the outbox was full.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.ready.is_empty() && self.undelivered.is_empty()
    }

    /// The changes that it refers to.
    pub(super) fn changes(&self) -> impl Iterator<Item = u64> {
        let messages = self.ready.iter().chain(self.undelivered.iter().map(|message| &message.envelope));
        self.pending.values().chain(messages.map(|message| &message.items)).flatten().map(|item| item.change)
    }

    /// Queues a change and removes those that it makes obsolete. `count` is the number of new events.
    pub(super) fn push(&mut self, number: u64, change: &MessageEntry, count: u64, at: Timestamp) {
        let phase = if *change.detail.event == *ERROR_CHANGED && change.phase == Phase::Reminder {
            Phase::Notice
        } else {
            change.phase
        };
        let mut item = Item { change: number, count: count.max(1), incident: 0, phase, queued_at: at };
        let Some(incident) = &change.incident else {
            let notices = self.pending.entry(Topic::Notice(change.detail.event.clone())).or_default();
            let is_full = notices.len() >= OUTBOX_NOTICES_MAX;
            match notices.last_mut() {
                Some(last) if is_full => last.count = last.count.saturating_add(count),
                _ => notices.push(item),
            }
            return;
        };
        item.incident = incident.number;
        let is_full = self.pending.len() > OUTBOX_SUBJECTS_MAX;
        let topic = Topic::Incident(incident.subject.clone());
        let items = self.pending.entry(topic.clone()).or_default();
        let unsent = items.iter().find(|item| item.phase.is_start()).map(|item| item.incident);
        let is_unsent = unsent == Some(incident.number);
        if Bug::SwallowedReopening.is_planted() && phase.is_start() && !items.is_empty() {
            return;
        }
        match phase {
            Phase::Opened | Phase::Escalated => {
                // An unsent incident keeps its new causes, and then also its end, or it would seem to stay open.
                let is_report = |item: &&Item| Some(item.incident) == unsent && item.phase == Phase::Notice;
                let reports = items.iter().filter(is_report).count();
                let keeps_reports = reports > 0 && items.len() <= 2 * CAUSE_REPORTS_MAX;
                if !keeps_reports {
                    self.dropped += reports as u64;
                }

                items.retain(|item| {
                    let is_needed = Some(item.incident) != unsent || keeps_reports && !item.phase.is_start();
                    is_needed && item.phase != Phase::Reminder
                });
                items.push(item);
            }
            Phase::Reminder if is_unsent && items.last().is_some_and(|last| last.phase.is_start()) => {
                if let Some(start) = items.last_mut() {
                    start.count += count;
                }
            }
            Phase::Reminder => {
                // The earlier time is kept, or frequent reminders would postpone their message for ever.
                let earlier = items.iter().find(|item| item.phase == Phase::Reminder);
                item.queued_at = earlier.map_or(at, |earlier| earlier.queued_at);
                item.count = earlier.map_or(item.count, |earlier| earlier.count + count);
                items.retain(|item| item.phase != Phase::Reminder);
                items.push(item);
            }
            Phase::Resolved if is_unsent && is_full => {
                items.retain(|item| item.incident != incident.number && item.phase != Phase::Notice);
                self.dropped += 2;
            }
            Phase::Notice => {
                let mut reports = (0..items.len()).filter(|position| items[*position].phase == Phase::Notice);
                if let Some(oldest) = reports.nth_back(CAUSE_REPORTS_MAX - 1) {
                    items.remove(oldest);
                    self.dropped += 1;
                }
                items.push(item);
            }
            Phase::Resolved => {
                items.retain(|item| {
                    item.incident != incident.number || item.phase.is_start() || item.phase == Phase::Notice
                });
                items.push(item);
            }
        }
        if items.is_empty() {
            self.pending.remove(&topic);
        }
    }

    /// Removes the reminders of an incident that ended without a message. In a full outbox, also removes its
    /// unsent start.
    pub(super) fn withdraw(&mut self, subject: &Subject) {
        let is_full = self.pending.len() > OUTBOX_SUBJECTS_MAX;
        let topic = Topic::Incident(subject.clone());
        let Some(items) = self.pending.get_mut(&topic) else { return };
        items.retain(|item| item.phase != Phase::Reminder && !(is_full && item.phase == Phase::Notice));
        if is_full && items.pop_if(|last| last.phase.is_start()).is_some() {
            self.dropped += 1;
        }
        if items.is_empty() {
            self.pending.remove(&topic);
        }
    }

    /// When the next message is fixed: after a pause in the changes, so that a storm becomes one message.
    pub(super) fn dispatch_at(&self) -> Option<Timestamp> {
        if !self.ready.is_empty() || self.pending.is_empty() {
            return None;
        }
        if self.destination.is_pager {
            return Some(Timestamp::MIN);
        }
        let times = || self.pending.values().flatten().map(|item| item.queued_at);
        Some(times().min()?.plus(MESSAGE_DELAY_MAX).min(times().max()?.plus(MESSAGE_GATHER_PERIOD)))
    }

    /// Chooses the changes of the next message: the oldest, and all that can be sent with it.
    pub(super) fn select(&self, changes: &BTreeMap<u64, MessageEntry>) -> Vec<u64> {
        let numbers = self.pending.values().flatten().map(|item| item.change);
        if self.destination.is_pager {
            return numbers.min().into_iter().collect();
        }
        let numbers: BTreeSet<u64> = numbers.collect();
        let queued: Vec<(u64, &MessageEntry)> =
            numbers.into_iter().filter_map(|number| Some((number, changes.get(&number)?))).collect();
        let Some((_, oldest)) = queued.first() else { return Vec::new() };
        let is_alike = |change: &MessageEntry| {
            change.phase == oldest.phase && change.detail.event == oldest.detail.event
        };
        let alike = queued.iter().filter(|(_, change)| is_alike(change));
        let causes: BTreeSet<String> = alike.map(|(_, change)| change.detail.cause()).collect();
        let only_cause = (causes.len() <= MESSAGE_CAUSES_APART_MAX).then(|| oldest.detail.cause());
        // A change must not overtake an earlier one about the same thing.
        let mut held_back: BTreeSet<(Option<TaskId>, &str)> = BTreeSet::new();
        let mut selected = Vec::new();
        for (number, change) in &queued {
            let about = change.detail.about();
            let fits =
                is_alike(change) && only_cause.as_ref().is_none_or(|only| *only == change.detail.cause());
            if fits && !held_back.contains(&about) && selected.len() < MESSAGE_ITEMS_MAX {
                selected.push(*number);
            } else {
                held_back.insert(about);
            }
        }
        selected
    }

    pub(super) fn dispatch(&mut self, number: u64, changes: &[u64]) {
        let changes: BTreeSet<u64> = changes.iter().copied().collect();
        let mut items = Vec::new();
        self.pending.retain(|_, queued| {
            items.extend(queued.extract_if(.., |item| changes.contains(&item.change)));
            !queued.is_empty()
        });
        items.sort_unstable_by_key(|item| item.change);
        self.ready.push_back(Envelope { number, items });
    }

    pub(super) fn deliver(&mut self) {
        self.ready.pop_front();
    }

    pub(super) fn abandon(&mut self, at: Timestamp, error: Arc<str>) {
        self.undelivered.extend(self.ready.pop_front().map(|envelope| Undelivered { envelope, at, error }));
        let mut items: usize = self.undelivered.iter().map(|message| message.envelope.items.len()).sum();
        while items > UNDELIVERED_ITEMS_MAX
            && let Some(oldest) = self.undelivered.pop_front()
        {
            items -= oldest.envelope.items.len();
            self.dropped += oldest.envelope.items.len() as u64;
        }
    }

    /// Queues undelivered messages again, and returns their changes in order.
    pub(super) fn resend(&mut self, messages: &[u64]) -> Vec<u64> {
        let (resent, kept): (VecDeque<_>, _) = std::mem::take(&mut self.undelivered)
            .into_iter()
            .partition(|message| messages.contains(&message.envelope.number));
        self.undelivered = kept;
        let changes =
            resent.iter().flat_map(|message| &message.envelope.items).map(|item| item.change).collect();
        self.ready.extend(resent.into_iter().map(|message| message.envelope));
        changes
    }

    pub(super) fn discard(&mut self, messages: &[u64]) {
        self.undelivered.retain(|message| !messages.contains(&message.envelope.number));
    }

    /// Whether a message was resent automatically.
    pub(crate) fn was_caught_up(&self, message: u64) -> bool {
        self.caught_up.contains(&message)
    }

    pub(super) fn mark_caught_up(&mut self, messages: &[u64]) {
        self.caught_up.extend(messages);
        while self.caught_up.len() > UNDELIVERED_ITEMS_MAX {
            self.caught_up.pop_first();
        }
    }

    /// The undelivered messages without which the destination may have a wrong state: those about an incident
    /// that is still open, and those that end one.
    pub(super) fn needed(&self, open: &BTreeSet<u64>) -> impl Iterator<Item = u64> {
        let is_needed = |item: &Item| item.phase == Phase::Resolved || open.contains(&item.incident);
        let messages = self.undelivered.iter().map(|message| &message.envelope);
        messages.filter(move |message| message.items.iter().any(is_needed)).map(|message| message.number)
    }

    /// Whether the end of an incident waits for its message.
    pub(super) fn has_pending_end(&self, subject: &Subject, incident: u64) -> bool {
        let mut items = self.pending.get(&Topic::Incident(subject.clone())).into_iter().flatten();
        items.any(|item| item.incident == incident && item.phase == Phase::Resolved)
    }

    pub(super) fn rewind(&mut self, back: &impl Fn(Timestamp) -> Timestamp) {
        self.pending.values_mut().flatten().for_each(|item| item.queued_at = back(item.queued_at));
    }
}

impl Detail {
    /// The reason without numbers such as ports, durations and line numbers. Exit codes are kept.
    #[must_use]
    pub fn cause(&self) -> String {
        if self.reason.starts_with("exit code ") {
            return self.reason.to_string();
        }
        let mut cause = String::new();
        for character in self.reason.chars() {
            match character {
                '0'..='9' if cause.ends_with('0') => {}
                '0'..='9' => cause.push('0'),
                character => cause.push(character),
            }
        }
        cause
    }

    /// What a reader takes the event to be about.
    fn about(&self) -> (Option<TaskId>, &str) {
        (self.task, if self.task.is_some() { "" } else { &self.name })
    }
}
