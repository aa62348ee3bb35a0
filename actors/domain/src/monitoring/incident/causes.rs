//! Reports the causes of failures that appear while an incident is open, even if it is acknowledged. A failure that is
//! *worse*, as with a newly failing test case, counts as new whatever its error.
//!
//! Invariants: the pause between two such reports of an incident doubles from [`PAUSE_MIN`] to [`PAUSE_MAX`], and the causes
//! that still wait are reported when it ends; a cause of more than a fifth of the waiting failures is never displaced.

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::planted::Bug;
use escapement_base::template::first_line;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::{Detail, IncidentEvent, IncidentKind, Signal, Subject, Tracker};
use crate::executions::cause::{Cause, headline};

/// The event type of a message about new causes.
pub const ERROR_CHANGED: &str = "TaskErrorChanged";

const PAUSE_MIN: Span = Span::minutes(1);
const PAUSE_MAX: Span = Span::hours(1);
/// The causes that an incident remembers. The oldest is forgotten first.
const KNOWN_MAX: usize = 64;
/// The causes in one report, and the bytes of each.
const WAITING_MAX: usize = 5;
const ERROR_BYTES_MAX: usize = 190;

/// The causes of an incident that has had more than one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Causes {
    known: Vec<Cause>,
    /// The most frequent first.
    waiting: Vec<WaitingCause>,
    pub(super) reported_at: Timestamp,
    pause: Span,
}

footprint! {
    Causes, 64 {
        heap: known, waiting;
        flat: reported_at, pause;
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct WaitingCause {
    cause: Cause,
    /// The cause's failures, and those of the causes that it has displaced (the Space-Saving algorithm).
    weight: u64,
    example: Detail,
}

footprint! {
    WaitingCause, 144 {
        heap: example;
        flat: cause, weight;
    }
}

impl Causes {
    /// Starts with the cause of an incident's failures so far.
    pub(super) fn after(latest: &Detail, now: Timestamp) -> Self {
        Self {
            known: vec![Cause::of(&latest.reason)],
            waiting: Vec::new(),
            reported_at: now,
            pause: Span::ZERO,
        }
    }

    pub(super) fn due_at(&self) -> Option<Timestamp> {
        (!self.waiting.is_empty()).then(|| self.reported_at.plus(self.pause))
    }

    fn position(&self, cause: Cause) -> Option<usize> {
        self.waiting.iter().position(|it| it.cause == cause)
    }

    fn remember(&mut self, cause: Cause) {
        self.known.retain(|known| *known != cause);
        if self.known.len() == KNOWN_MAX {
            self.known.remove(0);
        }
        self.known.push(cause);
    }

    /// A worse failure has the event type [`ERROR_CHANGED`].
    pub(super) fn add(&mut self, failure: &Detail, announce: bool) {
        let cause = Cause::of(&failure.reason);
        if !announce {
            return self.remember(cause);
        }

        let displaced = match self.position(cause) {
            Some(position) => Some(self.waiting.remove(position)),
            None if self.waiting.len() == WAITING_MAX => self.waiting.pop(),
            None => None,
        };
        let reason = first_line(&headline(&failure.reason).replace('\n', " "), ERROR_BYTES_MAX).into();
        let example = Detail { event: ERROR_CHANGED.into(), reason, ..failure.clone() };
        let weight = displaced.map_or(0, |it| it.weight);
        if *failure.event == *ERROR_CHANGED {
            // The message describes the execution of the first cause.
            let weight = self.waiting.first().map_or(weight, |first| first.weight.max(weight));
            self.waiting.insert(0, WaitingCause { cause, weight, example });
        } else {
            self.waiting.push(WaitingCause { cause, weight, example });
        }
    }

    pub(super) fn count(&mut self, failure: &Detail) {
        let Some(mut position) = self.position(Cause::of(&failure.reason)) else { return };
        self.waiting[position].weight += 1;
        while position > 0 && self.waiting[position - 1].weight < self.waiting[position].weight {
            self.waiting.swap(position - 1, position);
            position -= 1;
        }
    }

    /// Takes the waiting causes, and returns an example of the most frequent whose reason names all.
    pub(super) fn report(&mut self, now: Timestamp) -> Option<Detail> {
        self.reported_at = now;
        self.pause = Span(2 * self.pause.0).clamp(PAUSE_MIN, PAUSE_MAX);

        let waiting = std::mem::take(&mut self.waiting);
        let mut errors = Vec::new();
        for one in &waiting {
            self.remember(one.cause);
            errors.push(&*one.example.reason);
        }
        Some(Detail { reason: errors.join("; also: ").into(), ..waiting.first()?.example.clone() })
    }
}

pub(super) fn reported(subject: &Subject) -> IncidentEvent {
    IncidentEvent::CausesReported(subject.clone(), Since)
}

impl Tracker {
    /// The event about causes that precedes a signal's own, if any.
    pub(crate) fn observe_cause(&self, signal: &Signal) -> Option<IncidentEvent> {
        match signal {
            Signal::Problem { subject, detail, announce, is_worse }
                if subject.kind == IncidentKind::Failure =>
            {
                let open = self.incidents.get(subject).filter(|open| open.reported_at.is_some())?;
                let cause = Cause::of(&detail.reason);
                let is_known = match self.causes.get(subject) {
                    Some(causes) => causes.known.contains(&cause) || causes.position(cause).is_some(),
                    None => cause == Cause::of(&open.detail.reason),
                };

                if is_known && (!is_worse || Bug::IgnoredNewCase.is_planted()) {
                    return None;
                }

                let has_own_reminder = self.policy.remind_every == Span::ZERO && open.acknowledged.is_none();
                // An adopted streak has no recorded cause to compare with.
                let is_first = open.is_adopted && open.detail.reason.is_empty() && !is_worse;
                let is_reported = *announce && !has_own_reminder && !is_first;
                let event = if *is_worse { ERROR_CHANGED.into() } else { detail.event.clone() };
                let detail = Detail { event, ..detail.clone() };
                Some(IncidentEvent::CauseSeen {
                    subject: subject.clone(),
                    detail,
                    announce: is_reported,
                    since: Since,
                })
            }
            Signal::Clear { subject, .. } if !Bug::ForgottenCause.is_planted() => {
                self.causes.get(subject)?.due_at().map(|_| reported(subject))
            }
            _ => None,
        }
    }
}
