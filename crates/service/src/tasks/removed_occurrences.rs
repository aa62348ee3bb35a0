//! Names the occurrences that a calendar removes from a rare schedule. Each is a month without its run.

use escapement_domain::identifier::TaskId;
use escapement_domain::schedule::{FindCalendar, Roll};
use escapement_domain::task::definition::Definition;
use escapement_domain::task::plan::Timetable;
use escapement_domain::timestamp::{Span, Timestamp};

const EXAMINED: usize = 24;
const NAMED_MAX: usize = 4;
/// Less than any month, also across a clock change.
const RARE_GAP: Span = Span::hours(27 * 24);

pub(super) fn warning(definition: &Definition, find: FindCalendar<'_>, now: Timestamp) -> Option<String> {
    definition.calendar_names().first()?;
    // With `H` in a field of the day, the days depend on the id, which a new task does not have yet.
    let found = warning_for(TaskId(1), definition, find, now)?;
    (warning_for(TaskId(u128::MAX), definition, find, now)? == found).then_some(found)
}

fn warning_for(
    id: TaskId,
    definition: &Definition,
    find: FindCalendar<'_>,
    now: Timestamp,
) -> Option<String> {
    let rules = Vec::from_iter(definition.date_rules().into_iter().map(|rules| rules.business_days));
    let dropping = match &rules[..] {
        [Some(rule)] if rule.roll == Roll::Skip => Some(rule.calendar.as_str()),
        _ => None,
    };

    // Without that calendar, the timetable still has the occurrences that it drops.
    let others = |name: &str| find(name).filter(|_| Some(name) != dropping);
    let timetable = Timetable::with_calendars(definition, id, now, &others).ok()?;
    let instants = std::iter::successors(timetable.next_after(now), |at| timetable.next_after(*at));
    let instants = Vec::from_iter(instants.take(EXAMINED));
    if instants.windows(2).any(|pair| pair[1].since(pair[0]) < RARE_GAP) {
        return None;
    }

    let clock = definition.clock();
    let calendar = dropping.and_then(find);
    let is_dropped =
        |at| calendar.as_ref().is_some_and(|it| !it.is_open_on(definition.business_clock().date(at)));
    let removed = instants.into_iter().filter(|at| is_dropped(*at) || timetable.forbidden_by(*at).is_some());
    let mut days =
        Vec::from_iter(removed.map(|at| format!("{} {}", clock.weekday(at), &clock.show(at)[..10])));
    if days.len() > NAMED_MAX {
        let others = days.split_off(NAMED_MAX).len();
        days.push(format!("and {others} more of its next {EXAMINED}"));
    }
    (!days.is_empty()).then(|| {
        let pointer = if dropping.is_some() { "/trigger" } else { "/calendars" };
        format!(
            "{pointer}: the task does not run for {}; to move such occurrences instead, give the trigger `business_days` with \
             `roll: previous` or `roll: next`",
            days.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use escapement_documents::tasks::{TaskNames, validate_without_cluster};
    use escapement_formats::json::parse;

    use super::*;
    use crate::schedules::calendar_input::calendar;

    #[test]
    fn a_month_is_named_unless_its_occurrence_rolls() {
        let now = Timestamp::parse("2027-01-02T00:00:00Z").expect("an instant");
        let bank =
            Arc::new(calendar(parse(br#"{"days": ["2027-01-31"]}"#).expect("JSON")).expect("a calendar"));
        for (rule, calendars, is_named) in [
            ("", r#""bank""#, true),
            (r#", "business_days": {"calendar": "bank"}"#, "", true),
            (r#", "business_days": {"calendar": "bank", "roll": "previous"}"#, "", false),
        ] {
            let trigger = format!(r#"{{"type": "cron", "expression": "0 18 L * *"{rule}}}"#);
            let text = format!(
                r#"{{"name": "close", "script": "true", "calendars": [{calendars}], "trigger": {trigger}}}"#
            );
            let task =
                validate_without_cluster(parse(text.as_bytes()).expect("JSON"), &TaskNames::default(), now)
                    .expect("valid");
            let found = warning(&task.definition, &|_| Some(bank.clone()), now).unwrap_or_default();
            assert_eq!(found.contains("does not run for Sun 2027-01-31;"), is_named, "{text}: {found}");
        }
    }
}
