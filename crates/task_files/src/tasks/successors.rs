//! Fills in the defaults of an `after` trigger that depend on other tasks: its `timezone`, and the `by` of a join.
//!
//! A stored trigger without a zone is in UTC, unless it joins by date and so has the zone of its schedules. A stored
//! join that is not by date is by order. Documents print both defaults, so a printed task needs no other task.
//!
//! Invariant: nothing is filled in, and nothing is refused, because of a task that is not known.

use escapement_base::limits::CHAIN_TASKS_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::trigger_options::TriggerOptions;
use escapement_formats::json::{Node, Shape, ValidationError};
use escapement_schedule::{DateRules, ZoneOffsets};

use super::dates::{UTC, records_local_dates};
use super::joins::{Find, joins_by_order, obstacle_to_default, predecessors};

/// The predecessors in a document that has not been validated yet, as names or ids.
#[must_use]
pub fn written_predecessors(task: Node<'_>) -> Vec<String> {
    if !task.may_have_key(&["tasks"]) {
        return Vec::new();
    }
    task.field("trigger").map(super::predecessors::awaited_in).unwrap_or_default()
}

/// Completes the valid definition of the document `task`. Returns whether `find` knew all the tasks that this needs.
///
/// # Errors
/// If the document leaves out a field that has no right default. The pointers are relative to the task.
pub fn complete_successor(
    definition: &mut Definition,
    task: Node<'_>,
    find: Find<'_>,
    now: Timestamp,
) -> Result<bool, Vec<ValidationError>> {
    if predecessors(definition).is_empty() {
        return Ok(true);
    }
    let trigger = task.field("trigger");
    let is_written =
        |name: &str| trigger.and_then(|it| it.field(name)).is_some_and(|it| it.shape() != Shape::Null);
    let error = |name: &str, detail| ValidationError { pointer: format!("/trigger/{name}"), detail };
    let mut errors = Vec::new();

    // The join comes first, because one by date takes its zone from elsewhere.
    if !is_written("by") {
        let Some(is_join) = joins_by_order(definition, find) else { return Ok(false) };
        if is_join {
            match obstacle_to_default(definition, find, now) {
                None => change_rules(definition, |rules| {
                    rules.is_by_date = true;
                    // Only a join by date stores a written UTC.
                    if is_written("timezone") {
                        rules.timezone.get_or_insert_with(|| UTC.into());
                    }
                }),
                Some(reason) => {
                    let detail = format!(
                        "these tasks cannot be joined by date: {reason}. To pair their outcomes in the order in which \
                         they arrive, write `by: order`"
                    );
                    errors.push(error("by", detail));
                }
            }
        }
    }

    let mut is_complete = true;
    if !is_written("timezone") && (!definition.joins_by_date() || records_local_dates(definition)) {
        match inherited_zone(definition, find) {
            None => is_complete = false,
            Some(Ok(zone)) => set_zone(definition, zone),
            Some(Err(detail)) => errors.push(error("timezone", detail)),
        }
    }
    if errors.is_empty() { Ok(is_complete) } else { Err(errors) }
}

/// The zone of a task's dates. A join by date that has none of its own has that of its schedules.
#[must_use]
pub fn zone_of(definition: &Definition, find: Find<'_>) -> Option<&'static str> {
    if definition.joins_by_date() && !definition.has_zone() {
        zone_of_schedules(definition, find)
    } else {
        Some(definition.clock().name())
    }
}

fn zone_of_schedules(join: &Definition, find: Find<'_>) -> Option<&'static str> {
    let mut first = *predecessors(join).first()?;
    // The bound ends a cycle, which a later check refuses.
    for _ in 0..CHAIN_TASKS_MAX {
        let earlier = find(first)?;
        match predecessors(&earlier).first() {
            Some(next) => first = *next,
            None => return Some(earlier.clock().name()),
        }
    }
    None
}

/// The zone that a successor gets unless it names one, or why it must name one.
fn inherited_zone(successor: &Definition, find: Find<'_>) -> Option<Result<&'static str, String>> {
    if successor.joins_by_date() {
        return zone_of_schedules(successor, find).map(Ok);
    }

    let mut zones = Vec::new();
    for id in predecessors(successor) {
        let predecessor = find(*id)?;
        zones.push((zone_of(&predecessor, find)?, predecessor.name.unscoped().to_owned()));
    }
    let (zone, name) = zones.first()?;
    Some(match zones.iter().find(|(other, _)| other != zone) {
        None => Ok(*zone),
        Some((other_zone, other)) => Err(format!(
            "`{name}` has its dates in {zone}, and `{other}` in {other_zone}, so this task cannot inherit a zone; \
             name one with `timezone`"
        )),
    })
}

/// Whether a stored successor has the zone that it inherits among the tasks `before`, but not among those `after`.
#[must_use]
pub fn loses_inherited_zone(successor: &Definition, before: Find<'_>, after: Find<'_>) -> bool {
    let follows_by_itself = successor.joins_by_date() && !successor.has_zone();
    let own = Ok(successor.clock().name());
    !follows_by_itself
        && inherited_zone(successor, before).is_some_and(|zone| zone == own)
        && inherited_zone(successor, after).is_some_and(|zone| zone != own)
}

/// Older releases stored a `timezone: UTC` that somebody wrote. Saving such a task again must not change it.
pub fn keep_stored_utc(definition: &mut Definition, present: &Definition) {
    let is_in_utc = |it: &Definition| !predecessors(it).is_empty() && !it.joins_by_date() && it.is_in_utc();
    if is_in_utc(definition) && is_in_utc(present) && present.has_zone() {
        change_rules(definition, |rules| rules.timezone = Some(UTC.into()));
    }
}

fn set_zone(definition: &mut Definition, zone: &str) {
    if zone == UTC && !definition.joins_by_date() {
        return;
    }
    change_rules(definition, |rules| rules.timezone = Some(zone.into()));

    // The compiler has derived the offsets from a trigger without a zone.
    if definition.offsets.is_some() {
        let offsets = ZoneOffsets::of(definition.clock());
        definition.offsets = Some(offsets);
    }
}

fn change_rules(definition: &mut Definition, change: impl FnOnce(&mut DateRules)) {
    definition.trigger_options.resize(1, TriggerOptions::default());
    change(&mut definition.trigger_options[0].dates);
}
