//! Clock skew detection: the leader's clock is trusted only while a majority of voters agrees with it.
//!
//! A leader stamps commands only while a majority of voters, itself included, has recently reported a wall
//! clock within a second of its own. One bad clock therefore does no harm on any node: a leader whose clock
//! is the outlier stamps nothing, and [`ClockWatch::trouble`] tells the node to transfer leadership. When the
//! wall clock jumps relative to the monotonic clock, all readings are discarded and requested again. Does not
//! contain: querying peers, which the node does, or fixing clocks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use escapement_base::identifier::NodeId;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{LogTime, Stamp, Timestamp};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::intent::SubmitError;
use crate::ports::Clock;

/// How far a clock may be off, in milliseconds.
pub const TOLERANCE_MS: i64 = 1_000;
/// Minimum offset that a stamp records, in milliseconds.
const RECORDED_OFFSET_MIN_MS: i64 = 50;
/// How old a message of unknown delay may appear and still count as a reading of its sender's clock, in
/// milliseconds.
const ONE_WAY_AGE_MAX_MS: i64 = TOLERANCE_MS / 2;
/// The longest that reading both clocks may take to count as one moment.
const READING_MAX: Duration = Duration::from_millis(100);
/// How long a peer's clock reading stays valid.
const READING_TTL: Duration = Duration::from_secs(10);

/// No majority can agree with this node's clock, because too many voters show another time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockTrouble {
    /// Voters that show another time.
    pub elsewhere: usize,
    /// Total number of voters.
    pub voters: usize,
}

impl fmt::Display for ClockTrouble {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { elsewhere, voters } = self;
        write!(formatter, "the clocks of {elsewhere} of {voters} voters are more than a second from this one")
    }
}

/// Tracks clock agreement. One per node, shared by everything that stamps commands.
pub struct ClockWatch {
    own: NodeId,
    clock: Arc<dyn Clock>,
    readings: Mutex<PeerReadings>,
    trouble: watch::Sender<Option<ClockTrouble>>,
    jumps: watch::Sender<u64>,
}

#[derive(Default)]
struct PeerReadings {
    /// Wall time minus monotonic time at the last check.
    baseline: Option<i64>,
    voters: BTreeSet<NodeId>,
    others: BTreeMap<NodeId, ClockReading>,
}

/// A reading of a peer's wall clock.
struct ClockReading {
    /// The peer's wall time minus this node's monotonic time, in milliseconds. Later changes to this node's
    /// wall clock do not affect it.
    wall_less_monotonic: i64,
    /// The uncertainty, in milliseconds.
    error: i64,
    /// When it was received.
    at: Duration,
}

impl ClockReading {
    /// Returns how far the peer is ahead of a clock whose offset from monotonic time is `own`.
    fn ahead_of(&self, own: i64) -> i64 {
        self.wall_less_monotonic.saturating_sub(own)
    }
}

impl fmt::Debug for ClockWatch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ClockWatch").field("own", &self.own).finish_non_exhaustive()
    }
}

impl ClockWatch {
    /// Watches the clock of node `own`. It stamps nothing until it knows the voters and has readings from a
    /// majority.
    #[must_use]
    pub fn new(own: NodeId, clock: Arc<dyn Clock>) -> Arc<Self> {
        let trouble = watch::Sender::new(None);
        let jumps = watch::Sender::new(0);
        Arc::new(Self { own, clock, readings: Mutex::default(), trouble, jumps })
    }

    /// The stamp of a command: this node's clock, never before what was logged.
    ///
    /// # Errors
    /// [`SubmitError::NotLeader`] while no majority is known to agree with this node's clock.
    pub fn stamp(&self, logged: impl Into<LogTime>) -> Result<Stamp, SubmitError> {
        let logged = logged.into();
        let ClockCheck { now, agreed, ahead_ms } = self.check();
        let stamp = Stamp { at: now.max(logged.at), ahead_ms, corrections: logged.corrections };
        if agreed { Ok(stamp) } else { Err(SubmitError::NotLeader { leader: None }) }
    }

    /// Sets the voters whose clocks count.
    pub fn count(&self, voters: BTreeSet<NodeId>) {
        self.readings.lock().voters = voters;
        self.check();
    }

    /// Records a reading of a peer's wall clock, taken `ago` before now.
    pub fn record_reading(&self, node: NodeId, wall_clock: Timestamp, ago: Duration) {
        if node == self.own {
            return;
        }
        // First detect any jump of this node's clock since the request was sent.
        self.check();
        let at = self.clock.monotonic();
        let error = millis(ago);
        let wall_less_monotonic = wall_clock.0.saturating_add(error).saturating_sub(millis(at));
        self.readings.lock().others.insert(node, ClockReading { wall_less_monotonic, error, at });
        self.check();
    }

    /// Records a peer's wall clock from a message whose delay is unknown, such as a lease renewal.
    ///
    /// A delayed message looks like a clock that is behind, so such a reading is ignored: it counts neither
    /// for nor against this node's clock, and the next round trip measures the peer.
    pub(crate) fn record_one_way(&self, node: NodeId, wall_clock: Timestamp) {
        self.check();
        // Read first, so that a pause between the two readings can only cause the message to be ignored.
        let at = self.clock.monotonic();
        if node == self.own || self.clock.now().0.saturating_sub(wall_clock.0) > ONE_WAY_AGE_MAX_MS {
            return;
        }
        let wall_less_monotonic = wall_clock.0.saturating_sub(millis(at));
        self.readings.lock().others.insert(node, ClockReading { wall_less_monotonic, error: 0, at });
        self.check();
    }

    /// Returns how far each node's wall clock is ahead of this one by its last reading, in milliseconds.
    #[must_use]
    pub fn offsets(&self) -> BTreeMap<NodeId, i64> {
        let own = self.clock.now().0.saturating_sub(millis(self.clock.monotonic()));
        self.readings.lock().others.iter().map(|(node, reading)| (*node, reading.ahead_of(own))).collect()
    }

    /// Whether a majority is known to agree with this node's clock.
    pub fn is_agreed(&self) -> bool {
        self.check().agreed
    }

    /// Signals when no majority can agree with this node's clock. The subscriber should transfer leadership.
    #[must_use]
    pub fn trouble(&self) -> watch::Receiver<Option<ClockTrouble>> {
        self.trouble.subscribe()
    }

    /// Signals when this node's wall clock jumps. The subscriber should query the voters' clocks.
    #[must_use]
    pub fn jumps(&self) -> watch::Receiver<u64> {
        self.jumps.subscribe()
    }

    /// Reads the clock and checks whether a majority agrees with it.
    fn check(&self) -> ClockCheck {
        let mut readings = self.readings.lock();
        let before = self.clock.monotonic();
        let now = self.clock.now();
        let monotonic = self.clock.monotonic();
        let own = now.0.saturating_sub(millis(monotonic));
        // If the thread was paused between the two readings, they say nothing about a jump.
        let together = monotonic.saturating_sub(before) < READING_MAX;
        let baseline = if together { readings.baseline.replace(own) } else { None };
        let jump = baseline.map_or(0, |before| own.saturating_sub(before));
        let jumped = jump.abs() > TOLERANCE_MS && !Bug::WildClock.is_planted();
        if jumped {
            readings.others.clear();
        }
        let voter_offsets = readings.voter_offsets(self.own, own, monotonic);
        let (agreeing, elsewhere) = voter_offsets.counted();
        let voters = readings.voters.len();
        drop(readings);
        if jumped {
            tracing::warn!(
                by_ms = jump,
                "this node's wall clock jumped; it stamps no commands until a majority of voters agrees with it"
            );
            self.jumps.send_modify(|jumps| *jumps += 1);
        }
        let majority = voters / 2 + 1;
        let alone = elsewhere > 0 && voters - elsewhere < majority;
        self.trouble.send_if_modified(|trouble| {
            let found = alone.then_some(ClockTrouble { elsewhere, voters });
            let changed = found.is_some() != trouble.is_some();
            if let Some(found) = found.filter(|_| changed) {
                tracing::error!(trouble = %found, "this node must not stamp commands and should let another one lead");
            }
            *trouble = found;
            changed
        });
        let ahead_ms = if together { voter_offsets.ahead(majority) } else { 0 };
        ClockCheck { now, agreed: agreeing >= majority || Bug::WildClock.is_planted(), ahead_ms }
    }
}

/// The result of a clock check.
struct ClockCheck {
    now: Timestamp,
    agreed: bool,
    /// As in a [`Stamp`].
    ahead_ms: i32,
}

impl PeerReadings {
    /// Returns the offsets of voters with recent readings, including this node. `own` is its wall time minus
    /// its monotonic time `now`.
    fn voter_offsets(&self, node: NodeId, own: i64, now: Duration) -> VoterOffsets {
        let is_recent = |reading: &&ClockReading| now.saturating_sub(reading.at) <= READING_TTL;
        let offset_of = |voter: &NodeId| match self.others.get(voter).filter(is_recent) {
            _ if *voter == node => Some((0, 0)),
            reading => reading.map(|reading| (reading.ahead_of(own), reading.error)),
        };
        VoterOffsets(self.voters.iter().filter_map(offset_of).collect())
    }
}

/// Each voter's clock offset from this node and its uncertainty, in milliseconds.
struct VoterOffsets(Vec<(i64, i64)>);

impl VoterOffsets {
    /// How many agree with this node's clock, and how many do not.
    fn counted(&self) -> (usize, usize) {
        let agreeing = self.0.iter().filter(|(offset, _)| offset.abs() <= TOLERANCE_MS).count();
        (agreeing, self.0.len() - agreeing)
    }

    /// Returns the milliseconds by which at least `majority` clocks are certainly behind this node's,
    /// negative if they are ahead. Zero if the offset is too small to record.
    fn ahead(&self, majority: usize) -> i32 {
        // The bound that a majority shares, after subtracting each reading's uncertainty.
        let shared = |mut bounds: Vec<i64>| {
            bounds.sort_unstable_by_key(|bounds| Reverse(*bounds));
            bounds.get(majority.saturating_sub(1)).copied().unwrap_or(0)
        };
        let behind = shared(self.0.iter().map(|(offset, error)| -offset - error).collect());
        let ahead = shared(self.0.iter().map(|(offset, error)| offset - error).collect());
        let recorded = if behind >= RECORDED_OFFSET_MIN_MS {
            behind
        } else if ahead >= RECORDED_OFFSET_MIN_MS {
            -ahead
        } else {
            0
        };
        i32::try_from(recorded).unwrap_or(0)
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use super::*;

    #[derive(Default)]
    struct FakeClock {
        wall: AtomicI64,
        monotonic: AtomicI64,
    }

    impl Clock for FakeClock {
        fn now(&self) -> Timestamp {
            Timestamp(self.wall.load(Ordering::Relaxed))
        }

        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.monotonic.load(Ordering::Relaxed).unsigned_abs())
        }
    }

    /// The clock of node 1 among the given number of voters.
    fn watch(voters: u64) -> (Arc<FakeClock>, Arc<ClockWatch>) {
        let clock = Arc::new(FakeClock::default());
        clock.wall.store(1_000_000, Ordering::Relaxed);
        let clocks = ClockWatch::new(NodeId(1), clock.clone());
        clocks.count((1..=voters).map(NodeId).collect());
        (clock, clocks)
    }

    #[test]
    fn a_leader_stamps_only_when_a_majority_agrees() {
        let (_clock, clocks) = watch(3);
        assert!(clocks.stamp(Timestamp(0)).is_err(), "there is no reading yet");
        clocks.record_reading(NodeId(2), Timestamp(9_000_000), Duration::ZERO);
        assert!(clocks.stamp(Timestamp(0)).is_err(), "one against one");
        assert_eq!(*clocks.trouble().borrow(), None, "the third may agree");
        clocks.record_reading(NodeId(3), Timestamp(999_400), Duration::from_millis(500));
        assert!(clocks.stamp(Timestamp(0)).is_ok(), "two against one");
        assert_eq!(clocks.offsets(), BTreeMap::from([(NodeId(2), 8_000_000), (NodeId(3), -100)]));
        clocks.record_reading(NodeId(3), Timestamp(1_005_000), Duration::ZERO);
        assert!(clocks.stamp(Timestamp(0)).is_err());
        assert_eq!(*clocks.trouble().borrow(), Some(ClockTrouble { elsewhere: 2, voters: 3 }));
        clocks.record_reading(NodeId(3), Timestamp(1_000_000), Duration::ZERO);
        assert_eq!(*clocks.trouble().borrow(), None, "a corrected clock is trusted again");
    }

    #[test]
    fn old_readings_and_those_before_a_jump_are_discarded() {
        let (clock, clocks) = watch(2);
        clocks.record_reading(NodeId(2), Timestamp(1_000_000), Duration::ZERO);
        assert!(clocks.is_agreed());
        clock.wall.fetch_add(500, Ordering::Relaxed);
        clock.monotonic.fetch_add(400, Ordering::Relaxed);
        assert!(clocks.is_agreed(), "a small step is not a jump");
        clock.wall.fetch_sub(2_000, Ordering::Relaxed);
        assert!(!clocks.is_agreed());
        assert_eq!(*clocks.jumps().borrow(), 1);
        clocks.record_reading(NodeId(2), Timestamp(998_500), Duration::ZERO);
        assert!(clocks.is_agreed(), "it was corrected");
        clock.wall.fetch_add(10_001, Ordering::Relaxed);
        clock.monotonic.fetch_add(10_001, Ordering::Relaxed);
        assert!(!clocks.is_agreed());
    }

    #[test]
    fn a_stamp_is_never_before_what_was_logged_and_a_lone_voter_agrees_with_itself() {
        let (_clock, clocks) = watch(1);
        assert_eq!(clocks.stamp(Timestamp(2_000_000)), Ok(Timestamp(2_000_000).into()));
    }

    #[test]
    fn a_stamp_records_the_offset_from_the_majority() {
        let (clock, clocks) = watch(3);
        let ahead_ms = || clocks.stamp(Timestamp(0)).map(|stamp| stamp.ahead_ms);
        clocks.record_reading(NodeId(2), Timestamp(999_380), Duration::from_millis(10));
        assert_eq!(ahead_ms(), Ok(0), "only one of three clocks differs");
        clocks.record_reading(NodeId(3), Timestamp(999_300), Duration::from_millis(10));
        assert_eq!(ahead_ms(), Ok(600), "the minimum that two of three agree on, whatever the network delay");
        clock.wall.fetch_sub(1_000, Ordering::Relaxed);
        assert_eq!(ahead_ms(), Ok(-300), "a small step is detected without new readings");
        clock.wall.fetch_add(400, Ordering::Relaxed);
        assert_eq!(ahead_ms(), Ok(0), "the offset is too small to record");
        clocks.record_reading(NodeId(2), Timestamp(998_700), Duration::from_millis(400));
        clocks.record_reading(NodeId(3), Timestamp(998_700), Duration::from_millis(400));
        assert_eq!(ahead_ms(), Ok(0), "a slow response is too uncertain");
    }

    #[test]
    fn a_delayed_renewal_neither_counts_as_skew_nor_verifies_the_clock() {
        let (clock, clocks) = watch(3);
        let renew = |sent| [2, 3].map(|node| clocks.record_one_way(NodeId(node), Timestamp(sent)));
        renew(1_000_000);
        assert!(clocks.is_agreed());
        // The leader is paused, and then reads the renewals that were waiting.
        clock.wall.fetch_add(13_000, Ordering::Relaxed);
        clock.monotonic.fetch_add(13_000, Ordering::Relaxed);
        renew(1_001_000);
        assert_eq!(*clocks.trouble().borrow(), None);
        assert!(clocks.stamp(Timestamp(0)).is_err(), "there is no recent measurement");
        renew(1_020_000);
        assert!(clocks.trouble().borrow().is_some(), "no delay explains clocks that are ahead");
    }
}
