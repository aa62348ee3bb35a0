//! Reads the days of an iCalendar file (RFC 5545), such as a list of public holidays, as the `days` of a calendar.
//!
//! Invariant: whatever could change the days of a selected event is either applied or refused by name.

mod occurrences;
mod syntax;
#[cfg(test)]
mod tests;
mod times;

use std::collections::{BTreeMap, BTreeSet};

use chrono_tz::Tz;
use escapement_base::limits::{CALENDAR_DAYS_MAX, DAY_NAME_BYTES_MAX, DAY_NAMES_BYTES_MAX};
use escapement_domain::monitoring::ledger::Day;
use escapement_formats::json::{nearest, shown};

use self::occurrences::Occurrences;
use self::syntax::Event;
use self::times::Context;

/// The fields beside `file` in an entry of `days`.
#[derive(Debug, Default)]
pub(crate) struct Options {
    /// The names and categories of the events to read. If absent, all events are read.
    pub(crate) only: Option<Vec<String>>,
    /// The names and categories of the events to leave out.
    pub(crate) except: Vec<String>,
    /// The zone that decides the day of a time in UTC. It overrides the file's `X-WR-TIMEZONE`.
    pub(crate) timezone: Option<Tz>,
}

/// A day or a range as a calendar spells it, and the name of its event, which may be empty.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    days: String,
    name: String,
}

/// The days of the selected events, sorted. `today` selects the years for rules other than a plain yearly one.
///
/// # Errors
/// A message with the line of the first thing that cannot be read.
pub(crate) fn read(bytes: &[u8], options: &Options, today: Day) -> Result<BTreeSet<Entry>, String> {
    let file = syntax::parse(bytes)?;
    options.check(&file.events)?;
    let zone = options.timezone.or_else(|| times::zone(file.zone.as_deref()?));
    let context = Context::new(zone, today);

    let mut entries = BTreeSet::new();
    for series in group_by_uid(&file.events) {
        add_series(&series, options, &context, &mut entries)?;
    }
    if entries.is_empty() { Err("it has no events in the coming years".into()) } else { Ok(entries) }
}

/// The entries as a calendar takes them. Names are shortened until they fit into one calendar.
pub(crate) fn texts(entries: &[Entry]) -> Vec<String> {
    let bytes: usize = entries.iter().map(|entry| entry.name.len().min(DAY_NAME_BYTES_MAX)).sum();
    let name_bytes_max =
        if bytes > DAY_NAMES_BYTES_MAX { DAY_NAMES_BYTES_MAX / entries.len() } else { DAY_NAME_BYTES_MAX };

    let text = |Entry { days, name }: &Entry| match name[..name.floor_char_boundary(name_bytes_max)].trim() {
        "" => days.clone(),
        name => format!("{days} ({name})"),
    };
    entries.iter().map(text).collect()
}

/// Puts each event together with the changes of its occurrences, in the order of the file.
fn group_by_uid(events: &[Event]) -> Vec<Vec<&Event>> {
    let mut groups = Vec::<Vec<&Event>>::new();
    let mut positions = BTreeMap::new();
    for event in events {
        let next = groups.len();
        let position = event.value("UID").map_or(next, |uid| *positions.entry(uid).or_insert(next));
        if position == next {
            groups.push(Vec::new());
        }
        groups[position].push(event);
    }
    groups
}

fn add_series(
    series: &[&Event],
    options: &Options,
    context: &Context,
    entries: &mut BTreeSet<Entry>,
) -> Result<(), String> {
    let changes: Vec<&Event> = series.iter().copied().filter(|event| event.is_change()).collect();
    let first_original = series.iter().copied().find(|event| !event.is_change());

    let mut revisions = BTreeMap::new();
    for &event in series {
        // A changed occurrence still belongs to its series, even under another name.
        let original = first_original.filter(|_| event.is_change());
        let mut labels = event.labels();
        labels.extend(original.map(Event::labels).unwrap_or_default());
        if !options.selects(&labels) {
            continue;
        }

        let revision = event.value("SEQUENCE").unwrap_or("0");
        if *revisions.entry(event.value("RECURRENCE-ID")).or_insert(revision) != revision {
            return Err(event.error(
                "has the `UID` of an earlier event, but another `SEQUENCE`; remove the outdated one",
            ));
        }
        event.check().map_err(|detail| event.error(&detail))?;
        if event.is_cancelled() || original.is_some_and(Event::is_cancelled) {
            continue;
        }

        let found = Occurrences::of(event, context).and_then(|occurrences| {
            if event.is_change() { occurrences.changed_days(original) } else { occurrences.days(&changes) }
        });
        let name = event.name().or_else(|| original?.name()).unwrap_or_default();
        for days in found.map_err(|detail| event.error(&detail))? {
            entries.insert(Entry { days, name: name.clone() });
        }
        if entries.len() > CALENDAR_DAYS_MAX {
            return Err(format!(
                "it has more than the {CALENDAR_DAYS_MAX} days and ranges that a calendar can have"
            ));
        }
    }
    Ok(())
}

impl Options {
    /// Refuses a name or category that no event has, because a misspelt one would silently open or close days.
    fn check(&self, events: &[Event]) -> Result<(), String> {
        let labels: Vec<String> = events.iter().flat_map(Event::labels).collect();
        let lists = [("only", self.only.as_deref().unwrap_or_default()), ("except", &self.except[..])];
        for (field, list) in lists {
            let Some(unknown) = list.iter().find(|wanted| !contains(&labels, wanted)) else { continue };

            let known = Vec::from_iter(BTreeSet::from_iter(labels.iter().map(String::as_str)));
            let advice = nearest(unknown, &known).map(|label| format!("; did you mean `{label}`?"));
            return Err(format!(
                "`{field}` has `{}`, but no event has that name or category{}",
                shown(unknown),
                advice.unwrap_or_default()
            ));
        }
        Ok(())
    }

    fn selects(&self, labels: &[String]) -> bool {
        let matches = |list: &[String]| list.iter().any(|wanted| contains(labels, wanted));
        self.only.as_deref().is_none_or(matches) && !matches(&self.except)
    }
}

/// Whether a name or category is among an event's, in any case.
fn contains(labels: &[String], wanted: &str) -> bool {
    let wanted = syntax::one_line(wanted).to_lowercase();
    labels.iter().any(|label| label.to_lowercase() == wanted)
}
