//! The sliding window of one rate.
//!
//! Invariant: a start counts for at least one period, so no period contains more starts than the rate allows.

use escapement_base::footprint;
use escapement_base::planted::Bug;
use escapement_base::rate::Rate;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

/// Starts within the same fraction of a period share an entry, with the time of the last one. This bounds the size of
/// a window whatever its rate, and costs at most this fraction of the throughput.
const SLICES: u64 = 100;

/// The recent starts under a rate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RateWindow {
    pub(super) rate: Rate,
    /// Oldest first.
    starts: Vec<(Timestamp, u32)>,
    /// The time under which it is listed among its tenant's renewals.
    #[serde(skip)]
    pub(super) renewal: Option<Timestamp>,
}

footprint! {
    RateWindow, 56 {
        heap: starts;
        flat: rate, renewal;
    }
}

impl RateWindow {
    pub(super) fn new(rate: Rate) -> Self {
        // Most keys have one entry.
        Self { rate, starts: Vec::with_capacity(1), renewal: None }
    }

    /// Whether this many attempts may start without a renewal.
    pub(super) fn has(&self, amount: u64) -> bool {
        let started: u64 = self.starts.iter().map(|(_, count)| u64::from(*count)).sum();
        started + amount <= u64::from(self.rate.count)
    }

    /// The number of starts in the period before `now`.
    pub(super) fn started(&self, now: Timestamp) -> u64 {
        let recent = self.starts.iter().filter(|(at, _)| at.plus(self.rate.period) > now);
        recent.map(|(_, count)| u64::from(*count)).sum()
    }

    /// The times at which its entries stop counting, in order.
    pub(super) fn expiries(&self) -> impl DoubleEndedIterator<Item = Timestamp> {
        self.starts.iter().map(|(at, _)| at.plus(self.rate.period))
    }

    pub(super) fn count_start(&mut self, now: Timestamp) {
        self.expire(now);
        let slice = (self.rate.period.0 / SLICES).max(1).cast_signed();
        match self.starts.last_mut() {
            Some((at, count)) if at.0 / slice == now.0 / slice => {
                *at = now;
                *count = count.saturating_add(1);
            }
            _ => self.starts.push((now, 1)),
        }
    }

    /// Drops the starts that no longer count at `now`.
    pub(super) fn expire(&mut self, now: Timestamp) {
        let expired = self.expiries().take_while(|expiry| *expiry <= now).count();
        self.starts.drain(..expired);
        if expired > 0 && Bug::ForgottenStarts.is_planted() {
            self.starts.clear();
        }
    }

    /// Clamps its starts to a corrected time. Their true time is unknown, and this is the latest that it can be.
    pub(super) fn set_back(&mut self, to: Timestamp) {
        self.starts.iter_mut().for_each(|(at, _)| *at = to.min(*at));
    }
}
