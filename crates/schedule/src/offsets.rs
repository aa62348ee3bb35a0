//! A time zone as a table. A definition stores it, so that the replicated state can compute dates without time zone data.

use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::LocalClock;
use super::zone::Zone;

/// The start of the year 2100, in seconds. Later times have the last offset.
const END: i64 = 4_102_444_800;

/// The offsets of a zone, as they were known when a definition was compiled. The default is UTC.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneOffsets {
    /// `None` for UTC.
    name: Option<String>,
    /// The second from which each offset applies, and the offset in seconds.
    changes: Vec<(i64, i64)>,
}

impl ZoneOffsets {
    /// Reads this program's time zone data.
    #[must_use]
    pub fn of(clock: LocalClock) -> Self {
        let zone = Zone::of(clock.zone());
        let mut changes = Vec::new();
        let mut second = 0;
        while second < END {
            let segment = zone.segment(second);
            if changes.last().map_or(0, |(_, offset)| *offset) != segment.offset {
                changes.push((second, segment.offset));
            }
            second = segment.end;
        }
        Self { name: (clock.name() != "UTC").then(|| clock.name().to_owned()), changes }
    }

    /// The name of the zone.
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or("UTC")
    }

    /// The local time at an instant, as if it were in UTC.
    pub fn face(&self, at: Timestamp) -> Timestamp {
        let passed = &self.changes[..self.changes.partition_point(|(second, _)| *second <= at.0 / 1_000)];
        let offset = passed.last().map_or(0, |(_, offset)| *offset);
        Timestamp(at.0.saturating_add(offset.saturating_mul(1_000)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_agrees_with_the_zone() {
        for name in ["UTC", "Europe/Berlin", "Australia/Lord_Howe", "Pacific/Apia", "Africa/Casablanca"] {
            let clock = LocalClock::named(name);
            let offsets = ZoneOffsets::of(clock);
            let changes = offsets.changes.iter().flat_map(|(second, _)| [second * 1_000 - 1, second * 1_000]);
            for at in changes.chain((0..END * 1_000).step_by(1_234_567_890)).filter(|at| *at >= 0) {
                assert_eq!(offsets.face(Timestamp(at)), clock.face(Timestamp(at)), "{name} {at}");
            }
        }
    }
}
