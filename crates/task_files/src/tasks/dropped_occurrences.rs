//! Refuses a schedule that fires less than weekly and can lose an occurrence without saying so. That is often a month's work.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::definition::Definition;
use escapement_formats::json::{Field, Shape, ValidationError, ValidationErrors};
use escapement_schedule::trigger::Trigger;
use escapement_schedule::{FindCalendar, Roll, Schedule};

const ROLLS: &str = "`roll: previous` or `roll: next` to move it, or `roll: skip` to drop it";

/// The schedule of a trigger, if it fires less than weekly. Neither the task's id nor the present time affects that.
fn rare_schedule(trigger: &Trigger) -> Option<Schedule> {
    Schedule::compile(trigger, TaskId(0), Timestamp::MIN).ok().filter(Schedule::is_rare)
}

/// Checks a part of a trigger that has `business_days`. A stored task is always printed with its `roll`, so it can be restored.
pub(super) fn check_roll(trigger: &Trigger, part: &Field<'_>, errors: &mut ValidationErrors) {
    let roll = part.node.field("business_days").and_then(|rule| rule.field("roll"));
    if roll.is_none_or(|roll| roll.shape() == Shape::Null) && rare_schedule(trigger).is_some() {
        errors.add(
            part.pointer_to("business_days"),
            format!(
                "this schedule fires less than weekly, so it must say what happens to an occurrence on a closed day; add {ROLLS}"
            ),
        );
    }
}

/// The errors of a definition that is being saved.
pub(super) fn errors(definition: &Definition, find: FindCalendar<'_>) -> Vec<ValidationError> {
    let mut errors = Vec::new();
    for (position, name) in definition.calendars.iter().enumerate() {
        // An enforced calendar is a freeze, whose purpose is to stop every start.
        let Some(calendar) = find(name).filter(|calendar| !calendar.is_enforced()) else { continue };
        if rare_schedule(&definition.trigger).is_none() {
            break;
        }
        let remedy = match calendar.business_obstacle() {
            None => format!("give a `cron` or `rrule` trigger `business_days` with `calendar: {name}`, and {ROLLS}"),
            Some(_) => "choose a time outside its windows; for closed days, use `business_days` with a calendar of whole days".into(),
        };
        errors.push(ValidationError {
            pointer: format!("/calendars/{position}"),
            detail: format!(
                "this schedule fires less than weekly, and `{name}` can drop an occurrence; remove it here, and {remedy}"
            ),
        });
    }

    for (part, options) in definition.triggers() {
        let rolls = options.dates.business_days.as_ref().is_some_and(|rule| rule.roll != Roll::Skip);
        if rolls && rare_schedule(part).is_some_and(|schedule| schedule.misses_short_months()) {
            let is_list = matches!(definition.trigger, Trigger::Schedules { .. });
            errors.push(ValidationError {
                pointer: if is_list { "/trigger" } else { "/trigger/expression" }.into(),
                detail: "a month that is too short for this day has no occurrence, so `roll` has nothing to move; write `L` for the \
                         last day of the month, or list only the months that have the day"
                    .into(),
            });
        }
    }
    errors
}
