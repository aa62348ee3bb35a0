//! The pending timers of one task, by key and by time.
//!
//! Invariant: both orders hold the same timers.

use std::fmt;
use std::sync::Arc;

use escapement_base::chunked_list::ChunkedList;
use escapement_base::footprint;
use escapement_base::timestamp::Timestamp;
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::TimerId;

/// The offsets of the fields of a [`Timer`]. The key, the subject and the parameters follow each other.
const AT: usize = 0;
const SEQUENCE: usize = 8;
const FIRST_SET_AT: usize = 16;
const KEY_LENGTH: usize = 24;
const SUBJECT_LENGTH: usize = 25;
const KEY: usize = 27;
/// What a timer counts in its tenant's account, besides its fields.
const TIMER_BYTES: usize = 64;
/// The first chunks of the two lists.
const LISTS_BYTES: usize = 256;

/// A pending timer. There are millions, so its fields are packed into one allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timer(Arc<[u8]>);

impl Timer {
    /// Returns `None` if the key or the subject is too long.
    #[must_use]
    pub fn new(
        id: TimerId,
        first_set_at: Timestamp,
        key: &str,
        set_by: &str,
        parameters: Option<&str>,
    ) -> Option<Self> {
        let fields: [&[u8]; 8] = [
            &id.at.0.to_le_bytes(),
            &id.sequence.to_le_bytes(),
            &first_set_at.0.to_le_bytes(),
            &[u8::try_from(key.len()).ok()?],
            &u16::try_from(set_by.len()).ok()?.to_le_bytes(),
            key.as_bytes(),
            set_by.as_bytes(),
            parameters.unwrap_or_default().as_bytes(),
        ];
        Some(Self(fields.concat().into()))
    }

    /// The timer's identifier, with the time at which it is due.
    #[must_use]
    pub fn id(&self) -> TimerId {
        TimerId {
            sequence: u64::from_le_bytes(self.field(SEQUENCE)),
            at: Timestamp(i64::from_le_bytes(self.field(AT))),
        }
    }

    /// When the first of the timers that it replaced was set, or else when it was.
    #[must_use]
    pub fn first_set_at(&self) -> Timestamp {
        Timestamp(i64::from_le_bytes(self.field(FIRST_SET_AT)))
    }

    /// The timer's key.
    #[must_use]
    pub fn key(&self) -> &str {
        str::from_utf8(self.key_bytes()).unwrap_or_default()
    }

    /// Who set it.
    #[must_use]
    pub fn set_by(&self) -> &str {
        str::from_utf8(&self.0[self.key_end()..self.subject_end()]).unwrap_or_default()
    }

    /// The given values of its parameters as a JSON object.
    #[must_use]
    pub fn parameters(&self) -> Option<&str> {
        str::from_utf8(&self.0[self.subject_end()..]).ok().filter(|text| !text.is_empty())
    }

    fn field<const BYTES: usize>(&self, offset: usize) -> [u8; BYTES] {
        self.0[offset..].first_chunk().copied().unwrap_or([0; BYTES])
    }

    fn key_end(&self) -> usize {
        KEY + usize::from(self.0[KEY_LENGTH])
    }

    fn subject_end(&self) -> usize {
        self.key_end() + usize::from(u16::from_le_bytes(self.field(SUBJECT_LENGTH)))
    }

    fn key_bytes(&self) -> &[u8] {
        &self.0[KEY..self.key_end()]
    }

    /// Timers with the same time fire in the order in which they were set.
    fn turn(&self) -> (Timestamp, u64) {
        let TimerId { sequence, at } = self.id();
        (at, sequence)
    }
}

impl Serialize for Timer {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Timer {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Packed;
        impl Visitor<'_> for Packed {
            type Value = Timer;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a timer")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Timer, E> {
                let timer = Timer(bytes.into());
                let is_whole = bytes.len() >= KEY && timer.subject_end() <= bytes.len();
                if is_whole { Ok(timer) } else { Err(E::invalid_length(bytes.len(), &self)) }
            }
        }
        deserializer.deserialize_bytes(Packed)
    }
}

/// The pending timers of one task.
#[derive(Clone, Debug, Default)]
pub struct PendingTimers {
    by_key: ChunkedList<Timer>,
    by_time: ChunkedList<Timer>,
    count: usize,
    bytes: usize,
}

footprint! {
    PendingTimers, 64 {
        estimated: count = LISTS_BYTES + count * TIMER_BYTES, bytes = bytes;
        free: by_key = "`count` and `bytes` measure it", by_time = "it has the same timers";
    }
}

impl PendingTimers {
    /// Restores the output of [`PendingTimers::by_key`].
    pub(crate) fn restore(timers: Vec<Timer>) -> Self {
        let count = timers.len();
        let by_key = ChunkedList::from_sorted(timers.into_iter());
        let mut turns = Vec::with_capacity(count);
        turns.extend(by_key.iter().map(|timer| (timer.turn(), timer)));
        turns.sort_unstable_by_key(|(turn, _)| *turn);
        let by_time = ChunkedList::from_sorted(turns.into_iter().map(|(_, timer)| timer.clone()));
        let bytes = by_key.iter().map(|timer| timer.0.len()).sum();
        Self { by_key, by_time, count, bytes }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.count * TIMER_BYTES + self.bytes
    }

    /// The number of pending timers.
    #[must_use]
    pub fn count(&self) -> usize {
        self.count
    }

    /// The timer with a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Timer> {
        let key = key.as_bytes();
        self.by_key.iter_from(|it| it.key_bytes() < key).next().filter(|it| it.key_bytes() == key)
    }

    /// The timer that fires next.
    #[must_use]
    pub fn first(&self) -> Option<&Timer> {
        self.by_time.iter().next()
    }

    /// The timers in the order in which they fire, after one that need not be pending.
    pub fn after(&self, after: Option<TimerId>) -> impl Iterator<Item = &Timer> {
        self.by_time.iter_from(move |it| after.is_some_and(|id| it.turn() <= (id.at, id.sequence)))
    }

    pub(crate) fn by_key(&self) -> impl Iterator<Item = &Timer> {
        self.by_key.iter()
    }

    /// Adds a timer whose key is not pending.
    pub(crate) fn insert(&mut self, timer: &Timer) {
        let (key, turn) = (timer.key_bytes(), timer.turn());
        self.by_key.insert(timer.clone(), |it| it.key_bytes() < key);
        self.by_time.insert(timer.clone(), |it| it.turn() < turn);
        self.count += 1;
        self.bytes += timer.0.len();
    }

    pub(crate) fn remove(&mut self, key: &str) -> Option<Timer> {
        let key = key.as_bytes();
        let removed = self.by_key.remove(|it| it.key_bytes() < key, |it| it.key_bytes() == key)?;
        let turn = removed.turn();
        self.bytes -= removed.0.len();
        self.count -= 1;
        self.by_time.remove(|it| it.turn() < turn, |it| it.turn() == turn)
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::codec;

    use super::*;

    /// `tests/pins` cannot make up a timer, because serde sees only its bytes.
    #[test]
    fn the_bytes_of_a_timer_are_pinned() {
        let id = TimerId { at: Timestamp(1), sequence: 2 };
        let timer = Timer::new(id, Timestamp(3), "key", "me", Some("{}")).expect("short fields");

        let numbers = [1_u64, 2, 3].map(u64::to_le_bytes).concat();
        let stored = [&[codec::OLDEST, 34][..], &numbers, &[3, 2, 0], b"keyme{}"].concat();
        assert_eq!(codec::encode(&timer), stored);
        assert_eq!(codec::decode::<Timer, 64>("timer", &stored), Ok(timer));
    }
}
