//! Names the occurrences that a plain calendar removes from a rare schedule. Each is a month without its run.

use escapement_domain::schedule::FindCalendar;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::plan::Timetable;
use escapement_domain::timestamp::{Span, Timestamp};

use super::assumed_id;

const EXAMINED: usize = 24;
const NAMED_MAX: usize = 4;
/// Less than any month, also across a clock change.
const RARE_GAP: Span = Span::hours(27 * 24);

pub(super) fn warning(definition: &Definition, find: FindCalendar<'_>, now: Timestamp) -> Option<String> {
    definition.calendars.first()?;
    let timetable = Timetable::with_calendars(definition, assumed_id(&definition.name), now, find).ok()?;
    let instants = std::iter::successors(timetable.next_after(now), |at| timetable.next_after(*at));
    let instants = Vec::from_iter(instants.take(EXAMINED));
    if instants.windows(2).any(|pair| pair[1].since(pair[0]) < RARE_GAP) {
        return None;
    }

    let clock = definition.clock();
    let removed = instants.into_iter().filter(|at| timetable.forbidden_by(*at).is_some());
    let mut days =
        Vec::from_iter(removed.map(|at| format!("{} {}", clock.weekday(at), &clock.show(at)[..10])));
    if days.len() > NAMED_MAX {
        let others = days.split_off(NAMED_MAX).len();
        days.push(format!("and {others} more of its next {EXAMINED}"));
    }
    (!days.is_empty()).then(|| {
        format!("/calendars: the task does not run for {}; to move such occurrences instead, give the trigger `business_days`", days.join(", "))
    })
}
