//! Converts local times in a zone to instants, across clock changes.
//!
//! A zone is a sequence of segments with one offset each. Within a segment the next occurrence is a bit
//! search and a subtraction; the gap and fold rules apply only where segments meet. Invariant: the result is
//! always later than the input, whatever the clocks do.
//!
//! Does not contain: the limit above which Debian's cron treats a clock change as a correction rather than a
//! gap. A whole skipped day (Apia, 30 December 2011) is an ordinary gap.

use escapement_base::timestamp::Timestamp;

use super::civil::DAY_SECONDS;
use super::cron::Cron;
use super::zone::{OFFSET_BOUND_SECONDS, SETTLED, Segment, Zone};
use crate::trigger::{Dst, Fold, Gap};

/// The policy for local times that do not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum GapRule {
    Skip,
    /// They fire together at the first whole minute after the gap.
    Collapse,
    Shift,
}

/// The policy for local times that exist twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FoldRule {
    First,
    Second,
    Both,
}

/// The two rules of a schedule, with Debian's distinction of wildcard and fixed times resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClockRules {
    gap: GapRule,
    fold: FoldRule,
}

impl ClockRules {
    pub(super) fn new(dst: Dst, wildcard: bool) -> Self {
        let gap = match dst.gap {
            Gap::Cron if wildcard => GapRule::Skip,
            Gap::Cron => GapRule::Collapse,
            Gap::Skip => GapRule::Skip,
            Gap::Shift => GapRule::Shift,
        };
        let fold = match dst.fold {
            Fold::Cron if wildcard => FoldRule::Both,
            Fold::Cron | Fold::First => FoldRule::First,
            Fold::Second => FoldRule::Second,
            Fold::Both => FoldRule::Both,
        };
        Self { gap, fold }
    }
}

/// Every kind of year, by its length and the weekday on which it begins, occurs within this many years: 28 in
/// a row hold all of them, unless a leap day among them is skipped.
const EVERY_KIND_OF_YEAR: i64 = 60;

/// A set of local times, in seconds since 1970.
pub(super) trait LocalTimes {
    /// The first one at or after `local`.
    fn at_or_after(&self, local: i64) -> Option<i64>;

    /// The instant at which a search from `from` that has found nothing can stop.
    fn search_end(&self, _from: i64) -> i64 {
        i64::MAX
    }
}

impl LocalTimes for Cron {
    fn at_or_after(&self, local: i64) -> Option<i64> {
        Self::at_or_after(self, local)
    }

    /// Once a zone's rules are stable, years of the same kind are identical, so a time that matches in none
    /// of them never matches.
    fn search_end(&self, from: i64) -> i64 {
        from.max(SETTLED).saturating_add(EVERY_KIND_OF_YEAR * 366 * DAY_SECONDS)
    }
}

/// Returns the first second after `after` at which one of `times` is due in `zone`; `None` if there is none before
/// the year 10000.
pub(super) fn next_after(times: &impl LocalTimes, zone: &Zone, rules: ClockRules, after: i64) -> Option<i64> {
    const HORIZON: i64 = Timestamp::MAX.0 / 1_000;
    let mut cursor = after.saturating_add(1).max(0);
    let search_end = times.search_end(cursor);
    while cursor <= HORIZON.min(search_end) {
        let segment = zone.segment(cursor);
        let upcoming = times.at_or_after(cursor + segment.offset);
        let found = first_in(times, &segment, rules, cursor, upcoming);
        if let Some(found) = found {
            return (found <= HORIZON).then_some(found);
        }
        cursor = skip_to(&segment, cursor, upcoming);
    }
    None
}

/// Returns the first occurrence at or after `cursor` that `segment` holds. `upcoming` is the first local time
/// at or after the cursor's, gaps and folds aside.
fn first_in(
    times: &impl LocalTimes,
    segment: &Segment,
    rules: ClockRules,
    cursor: i64,
    upcoming: Option<i64>,
) -> Option<i64> {
    let offset = segment.offset;
    let regular = first_regular(times, segment, rules.fold, cursor, upcoming);
    let moved = match rules.gap {
        GapRule::Collapse if segment.offset_before < offset => collapsed(times, segment, cursor),
        GapRule::Shift if segment.offset_before < offset => shifted(times, segment, cursor),
        _ => None,
    };
    match (regular, moved) {
        (Some(regular), Some(moved)) => Some(regular.min(moved)),
        (found, None) | (None, found) => found,
    }
}

fn first_regular(
    times: &impl LocalTimes,
    segment: &Segment,
    fold: FoldRule,
    cursor: i64,
    upcoming: Option<i64>,
) -> Option<i64> {
    let from = cursor + segment.offset;
    let mut until = segment.end + segment.offset;
    let mut local = upcoming?;
    match fold {
        FoldRule::First => {
            // The fold behind this segment ends where its first pass did.
            let fresh = segment.start + segment.offset_before;
            if from < fresh && local < fresh {
                local = times.at_or_after(fresh)?;
            }
        }
        FoldRule::Second => until = until.min(segment.end + segment.offset_after),
        FoldRule::Both => {}
    }
    (local < until).then(|| local - segment.offset)
}

fn collapsed(times: &impl LocalTimes, segment: &Segment, cursor: i64) -> Option<i64> {
    let resumed = segment.start + segment.offset;
    let minute = resumed + (-resumed).rem_euclid(60) - segment.offset;
    if minute < cursor {
        return None;
    }
    let missing = times.at_or_after(segment.start + segment.offset_before)?;
    (missing < resumed).then_some(minute)
}

fn shifted(times: &impl LocalTimes, segment: &Segment, cursor: i64) -> Option<i64> {
    let resumed = segment.start + segment.offset;
    let missing_from = cursor.max(segment.start) + segment.offset_before;
    if missing_from >= resumed {
        return None;
    }
    let missing = times.at_or_after(missing_from)?;
    (missing < resumed).then_some(missing - segment.offset_before)
}

/// Returns where to look next when a segment holds nothing: its end, or a later instant before which no local
/// time can match. Local time runs at most [`OFFSET_BOUND_SECONDS`] from UTC, and within three times that of
/// the cursor a fold could still bring back local times before the cursor's.
fn skip_to(segment: &Segment, cursor: i64, upcoming: Option<i64>) -> i64 {
    const CLEARANCE: i64 = 3 * OFFSET_BOUND_SECONDS;
    let far = upcoming.map_or(i64::MAX, |local| local - CLEARANCE);
    if segment.end - cursor >= CLEARANCE { segment.end.max(far) } else { segment.end }
}
