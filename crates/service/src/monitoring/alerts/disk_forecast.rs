//! Forecasts when a disk will be full, from samples of its free space, and when a result or a duration will cross its limit.
//!
//! Free space is a saw-tooth: it falls steadily, and compaction and pruning return much of it. The slope of a
//! tooth says nothing, so the rate is taken from the envelope. A period is split into thirds, and the rate is
//! the slowest fall between their peaks and between their troughs. A single large file causes only one fall,
//! and so no rate. For a result, only the values nearest to its limit count, so that small weekend runs hide no trend.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use escapement_base::identifier::NodeId;
use escapement_base::timestamp::{Span, Timestamp};

/// The interval between samples.
pub const DISK_SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
/// The history that a forecast needs. Pruning runs at least hourly, so each third then has a peak.
const HISTORY_MIN: Duration = Duration::from_secs(3 * 60 * 60);
/// The history that is kept.
const HISTORY_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Recent periods that are also examined, so that a disk that begins to fill quickly is noticed quickly.
const RECENT_PERIODS: [Duration; 2] = [Duration::from_secs(30 * 60), HISTORY_MIN];
/// A longer gap between samples restarts the history, because peaks may have been missed.
const GAP_MAX: Duration = Duration::from_secs(30 * 60);
/// The fewest values of a result or a duration that form a trend: two in each third.
const TREND_POINTS_MIN: usize = 6;
/// Such a trend is followed for at most this many times as long as it has been observed.
const REACH_FACTOR: u64 = 10;
/// The largest distance from a limit, in the whole numbers with which trends are computed.
const DISTANCE_UNITS: f64 = 1e12;
const HOUR_MS: u128 = 60 * 60 * 1_000;

/// A time on the monotonic clock, and the free bytes then.
type Sample = (Duration, u64);

/// The outlook for a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Forecast {
    /// It is filling.
    Filling { full_in: Span, bytes_per_hour: u64 },
    /// There are too few samples.
    Unknown,
    /// It is not filling.
    Steady,
}

/// Recent samples of each node's free disk space.
#[derive(Debug, Default)]
pub(super) struct DiskHistory(BTreeMap<NodeId, VecDeque<Sample>>);

impl DiskHistory {
    pub(super) fn record(&mut self, now: Duration, free: impl Iterator<Item = (NodeId, u64)>) {
        self.0.retain(|_, samples| samples.back().is_some_and(|(at, _)| now.saturating_sub(*at) <= GAP_MAX));
        for (node, free) in free {
            let samples = self.0.entry(node).or_default();
            samples.push_back((now, free));
            while samples.front().is_some_and(|(at, _)| now.saturating_sub(*at) > HISTORY_MAX) {
                samples.pop_front();
            }
        }
    }

    pub(super) fn forecast(&self, node: NodeId) -> Forecast {
        let samples: Vec<Sample> = self.0.get(&node).into_iter().flatten().copied().collect();
        let (Some((first, _)), Some((last, _))) = (samples.first(), samples.last()) else {
            return Forecast::Unknown;
        };
        if last.saturating_sub(*first) < HISTORY_MIN {
            return Forecast::Unknown;
        }
        let recent = RECENT_PERIODS.into_iter().filter_map(|period| {
            let (earlier, recent) = samples.split_at(samples.partition_point(|(at, _)| *at + period < *last));
            // A short period can lie within one tooth. It counts only once it stays below every earlier trough.
            disk_trend(recent, earlier.iter().map(|(_, free)| *free).min()?)
        });
        recent.chain(disk_trend(&samples, u64::MAX)).min().unwrap_or(Forecast::Steady)
    }
}

/// When the distance of a value from its limit will reach zero, by the trend of its troughs. The distances are from the oldest.
pub(super) fn time_to_limit(distances: &[(Timestamp, f64)]) -> Option<Span> {
    let first = distances.first()?.0;
    let last = distances.last()?.0;
    let largest = distances.iter().map(|(_, distance)| *distance).fold(f64::MIN_POSITIVE, f64::max);
    let sample = |(at, distance): &(Timestamp, f64)| {
        (at.since(first).into(), (distance / largest * DISTANCE_UNITS) as u64)
    };

    let samples = Vec::from_iter(distances.iter().map(sample));
    let Forecast::Filling { full_in, .. } = trough_trend(thirds(&samples)?, u64::MAX)? else { return None };
    // Noise always has some slope, which would reach any limit in the end.
    (distances.len() >= TREND_POINTS_MIN && full_in.0 / REACH_FACTOR <= last.since(first).0)
        .then_some(full_in)
}

fn thirds(samples: &[Sample]) -> Option<[&[Sample]; 3]> {
    let start = samples.first()?.0;
    let third = samples.last()?.0.saturating_sub(start) / 3;
    let place = |thirds: u32| samples.partition_point(|(at, _)| *at < start + third * thirds);
    Some([&samples[..place(1)], &samples[place(1)..place(2)], &samples[place(2)..]])
}

/// Forecasts from a period, if its peaks and troughs fall and the last peak is below `ceiling`.
fn disk_trend(samples: &[Sample], ceiling: u64) -> Option<Forecast> {
    let thirds = thirds(samples)?;
    let peaks = thirds.map(|third| third.iter().copied().max_by_key(|(_, free)| *free));
    peaks[2].filter(|(_, last_peak)| *last_peak < ceiling)?;

    // The boundary of a third can cut a tooth, which distorts the peaks or the troughs but rarely both.
    trough_trend(thirds, fall_per_hour(peaks)?)
}

/// Forecasts from the troughs of a period, if they fall.
fn trough_trend(thirds: [&[Sample]; 3], rate_max: u64) -> Option<Forecast> {
    let troughs = thirds.map(|third| third.iter().copied().min_by_key(|(_, free)| *free));
    let rate = Some(fall_per_hour(troughs)?.min(rate_max)).filter(|rate| *rate > 0)?;

    // The disk is full when a trough reaches zero, not a peak.
    let (_, last_trough) = troughs[2]?;
    let full_in = Span(narrow(u128::from(last_trough) * HOUR_MS / u128::from(rate)));
    Some(Forecast::Filling { full_in, bytes_per_hour: rate })
}

/// The slower of the two falls between three samples, in bytes per hour.
fn fall_per_hour([first, second, last]: [Option<Sample>; 3]) -> Option<u64> {
    let fall = |(from, before): Sample, (to, after): Sample| {
        u128::from(before.saturating_sub(after)) * HOUR_MS / to.saturating_sub(from).as_millis().max(1)
    };
    Some(narrow(fall(first?, second?).min(fall(second?, last?))))
}

/// A forecast in whole minutes, or from two days on in whole days.
pub(super) fn rounded(time: Span) -> Span {
    let unit = if time < Span::hours(48) { Span::minutes(1) } else { Span::hours(24) };
    Span((time.0 / unit.0).max(1) * unit.0)
}

fn narrow(value: u128) -> u64 {
    u64::try_from(value).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const NODE: NodeId = NodeId(1);

    /// The first minute at which the disk is forecast to be full within a day, given its free MiB by minute.
    fn first_warning(minutes: u64, free_mib: impl Fn(u64) -> u64) -> Option<u64> {
        let mut history = DiskHistory::default();
        (0..minutes).find(|minute| {
            history
                .record(Duration::from_secs(minute * 60), std::iter::once((NODE, free_mib(*minute) * MIB)));
            matches!(history.forecast(NODE), Forecast::Filling { full_in, .. } if full_in < Span::hours(24))
        })
    }

    #[test]
    fn a_filling_disk_warns_once_there_is_enough_history() {
        assert_eq!(first_warning(600, |minute| 10_000 - 10 * minute), Some(180));
    }

    #[test]
    fn a_saw_tooth_does_not_warn_although_each_tooth_is_steep() {
        for period in [7, 60, 100] {
            assert_eq!(first_warning(1_500, |minute| 5_000 - 40 * (minute % period)), None, "{period}");
        }
        assert_eq!(first_warning(1_500, |minute| 5_000 - 40 * (minute % 60) - minute / 10), None);
    }

    #[test]
    fn a_trend_under_a_saw_tooth_warns_a_day_before_a_trough_reaches_zero() {
        // The first trough that reaches zero is at minute 2,039.
        let warned =
            first_warning(1_500, |minute| 12_400 - 40 * (minute % 60) - 5 * minute).expect("a warning");
        assert!((480..=660).contains(&warned), "{warned}");
    }

    #[test]
    fn one_large_file_does_not_warn() {
        assert_eq!(first_warning(1_000, |minute| if minute < 300 { 50_000 } else { 5_000 }), None);
    }

    #[test]
    fn a_disk_that_begins_to_fill_quickly_warns_within_half_an_hour() {
        let warned =
            first_warning(800, |minute| 50_000 - 200 * minute.saturating_sub(600)).expect("a warning");
        assert!((601..=630).contains(&warned), "{warned}");
    }

    #[test]
    fn a_gap_restarts_the_history() {
        let mut history = DiskHistory::default();
        let mut record = |minute: u64| {
            history.record(Duration::from_secs(minute * 60), std::iter::once((NODE, MIB)));
            history.forecast(NODE)
        };
        assert_eq!((0..200).map(&mut record).collect::<Vec<_>>().pop(), Some(Forecast::Steady));
        assert_eq!(record(300), Forecast::Unknown);
    }
}
