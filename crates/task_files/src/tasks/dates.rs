//! The fields of a trigger that are about dates: `business_days`, `day_starts_at`, and the `timezone` and `by` of `after`.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::deadline::Deadline;
use escapement_domain::starts::run_values::TASK_NAME;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::trigger_options::TriggerOptions;
use escapement_formats::json::{
    Field, Node, Shape, ValidationError, ValidationErrors, request_body, shown, string_enum,
};
use escapement_schedule as domain;
use escapement_schedule::trigger::{AfterCondition, Dst, Syntax, Trigger};
use escapement_schedule::{DateRules, FindCalendar, LocalClock, Schedule};
use serde::Serialize;
use utoipa::ToSchema;

use super::enums::Roll;
use super::trigger_values::written_parts;
use super::{check_name, dropped_occurrences, references};

const BUSINESS_DAYS: &str = "business_days";
const DAY_STARTS_AT: &str = "day_starts_at";
pub(super) const UTC: &str = "UTC";
const OFFSET_MAX: i8 = 100;

request_body! {
    /// What happens to the occurrences of a schedule on the days that a calendar closes.
    #[derive(Debug, ToSchema)]
    pub(crate) struct BusinessDays("business_days") for domain::BusinessDays {
        /// The name of a calendar without windows. It lists the closed days or, with `mode: only`, the business days.
        #[schema(example = "bank")]
        calendar: String = required(calendar_name),
        /// Whether an occurrence on a closed day is dropped, or moves to the previous or the next business day. Default: required if the schedule fires less than weekly, otherwise `skip`.
        roll: domain::Roll as Roll = optional(Field::word) or domain::Roll::default(),
        /// The business days by which each occurrence then moves; earlier if negative. Default: `0`.
        #[schema(minimum = -100, maximum = 100)]
        offset: i8 = optional(offset) or 0,
    }
}

string_enum! {
    /// What the outcomes of a join must have in common.
    #[derive(Debug, Serialize, ToSchema)]
    pub(crate) enum JoinKey {
        Date = "date",
        Order = "order",
    }
}

/// The fields of a trigger of this type that [`read`] reads.
pub(super) fn fields_of(kind: &str) -> &'static [&'static str] {
    match kind {
        "cron" | "rrule" => &[BUSINESS_DAYS, DAY_STARTS_AT],
        "after" => &["timezone", "by"],
        _ => &[],
    }
}

fn calendar_name(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let name = field.string(errors)?;
    check_name("a calendar", &name)
        .map_err(|error| errors.add(&field.pointer, error.detail))
        .ok()
        .map(|()| name)
}

fn offset(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<i8> {
    let offset = field.node.text().parse().ok().filter(|offset| (-OFFSET_MAX..=OFFSET_MAX).contains(offset));
    if offset.is_none() {
        let found = shown(field.node.text());
        errors.add(
            &field.pointer,
            format!("expected a whole number from -{OFFSET_MAX} to {OFFSET_MAX}, got {found}"),
        );
    }
    offset
}

pub(super) fn time_of_day(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<u32> {
    let Some(Deadline::TimeOfDay(second)) =
        Deadline::parse_time_of_day(&field.node.string().unwrap_or_default())
    else {
        errors.add(&field.pointer, "expected a time of day from `00:00` to `23:59:59`");
        return None;
    };
    Some(second)
}

fn zone(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let timezone = field.string(errors)?;
    let daily =
        Trigger::Cron { expression: "@daily".into(), timezone, dst: Dst::default(), syntax: Syntax::Crontab };
    match Schedule::compile(&daily, TaskId(0), Timestamp::MIN) {
        Ok(_) => return Some(LocalClock::of(&daily).name().into()),
        Err(error) => error.faults.into_iter().for_each(|invalid| errors.add(&field.pointer, invalid.detail)),
    }
    None
}

fn read_part(part: &Field<'_>, errors: &mut ValidationErrors) -> DateRules {
    let kind = part.field("type").and_then(Node::string).unwrap_or_default();
    let field = |name: &str| {
        let node = part
            .field(name)
            .filter(|node| node.shape() != Shape::Null && fields_of(&kind).contains(&name))?;
        Some(Field::new(node, part.pointer_to(name)))
    };
    let is_by_date = matches!(field("by").and_then(|field| field.word(errors)), Some(JoinKey::Date));
    // UTC is stored as no zone, as it always was, so a plain chain needs no later format.
    let timezone =
        field("timezone").and_then(|field| zone(&field, errors)).filter(|zone| is_by_date || zone != UTC);
    DateRules {
        day_starts_at: field(DAY_STARTS_AT).and_then(|field| time_of_day(&field, errors)).unwrap_or(0),
        business_days: field(BUSINESS_DAYS)
            .and_then(|field| BusinessDays::read(&field, errors))
            .map(Into::into),
        timezone,
        is_by_date,
    }
}

/// Checks an `after` in a list of triggers. Its runs are no occurrences, so it has neither dates nor a zone.
pub(super) fn check_listed_after(part: &Field<'_>, errors: &mut ValidationErrors) {
    if part.has("timezone") {
        errors.add(
            part.pointer_to("timezone"),
            "in a list, the schedules give the task its zone; leave this out",
        );
    }

    let has_several =
        part.field("tasks").and_then(|it| it.first_elements(2)).is_some_and(|it| it.items.len() > 1);
    let by = part.field("by").and_then(Node::string);
    if by.as_deref() != Some("order") && (has_several || part.has("by")) {
        errors.add(
            part.pointer_to("by"),
            "in a list, `after` cannot join tasks by date. To pair their outcomes in the order in which they arrive, \
             write `by: order`",
        );
    }
}

/// Validates these fields of each part of the trigger, and stores them.
pub(super) fn read(
    definition: &mut Definition,
    task: &Field<'_>,
    now: Timestamp,
    errors: &mut ValidationErrors,
) {
    // Finding the parts parses the task again. The ends of the keys begin with a rarer character, so they are found faster.
    if !task.node.may_have_key(&["_days", "_starts_at"])
        && !matches!(definition.trigger, Trigger::After { .. })
    {
        return;
    }
    let parts = written_parts(task, &mut ValidationErrors::default()).unwrap_or_default();
    let all = Vec::from_iter(parts.iter().map(|part| read_part(part, errors)));
    let is_read = definition.trigger != Trigger::Manual && all.len() == definition.trigger.parts().len();
    if !is_read || all.iter().all(|rules| *rules == DateRules::NONE) {
        return;
    }

    let day_starts_at = all.iter().map(|rules| rules.day_starts_at).max().unwrap_or(0);
    for ((trigger, rules), part) in definition.trigger.parts().iter().zip(&all).zip(&parts) {
        if trigger.zoned().is_some() && rules.day_starts_at != day_starts_at {
            errors.add(
                part.pointer_to(DAY_STARTS_AT),
                "a task has one business date, so its schedules need the same `day_starts_at`",
            );
        }
        if rules.business_days.is_some()
            && Schedule::compile(trigger, TaskId(0), now).is_ok_and(|it| !it.has_local_times())
        {
            errors.add(
                part.pointer_to(BUSINESS_DAYS),
                "business days need an expression with times of day, which `@every` and `@at` lack",
            );
        } else if rules.business_days.is_some() {
            dropped_occurrences::check_roll(trigger, part, errors);
        }
    }
    definition.trigger_options.resize(all.len(), TriggerOptions::default());
    definition.trigger_options.iter_mut().zip(all).for_each(|(trigger, rules)| trigger.dates = rules);
}

/// Checks them against the rest of the definition.
pub(super) fn check(definition: &mut Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    let schedules = definition.triggers().filter(|(part, _)| part.has_schedule());
    let values = Vec::from_iter(schedules.map(|(_, options)| &options.parameters));
    if definition.has_business_days() && values.iter().any(|other| *other != values[0]) {
        let detail = "business days can move schedules onto each other, so they cannot have different `parameters`; use two tasks";
        errors.add(task.pointer_to("trigger"), detail);
    }

    if !definition.trigger.awaited().is_empty()
        && let Some(reference) =
            references::first_recorded(definition, |name| name.ends_with("business_date"))
    {
        let detail = format!(
            "`{reference}`: after other tasks, only an action has this value, and not a default, a title or a call; a called task inherits it"
        );
        errors.add(task.pointer_to("trigger"), detail);
    }

    if !definition.joins_by_date() {
        return;
    }
    if !matches!(definition.trigger, Trigger::After { condition: AfterCondition::AllSucceeded, .. }) {
        errors.add(
            format!("{}/condition", task.pointer_to("trigger")),
            "a join by date runs when all of its tasks have succeeded; leave out `condition`",
        );
    }
}

/// Whether a default, a title or a call has a date in the zone of the task, which the state knows only if the task stores it.
pub(super) fn records_local_dates(definition: &mut Definition) -> bool {
    let is_zoned = |name: &str| {
        !["id", "number", "scheduled_at", TASK_NAME].contains(&name) && !name.ends_with("business_date")
    };
    references::first_recorded(definition, is_zoned).is_some()
}

/// The pointer to the name of the calendar in a trigger's `business_days`.
#[must_use]
pub fn business_calendar_pointer(definition: &Definition) -> &'static str {
    if matches!(definition.trigger, Trigger::Schedules { .. }) {
        "/trigger"
    } else {
        "/trigger/business_days/calendar"
    }
}

/// The errors for the calendars that exist, and cannot give business days.
#[must_use]
pub fn unfit_calendars(definition: &Definition, find: FindCalendar<'_>) -> Vec<ValidationError> {
    let error = |name: &str| {
        let detail =
            format!("the calendar `{name}` {}; use a separate one", find(name)?.business_obstacle()?);
        Some(ValidationError { pointer: business_calendar_pointer(definition).into(), detail })
    };
    definition.business_calendars().filter_map(error).collect()
}
