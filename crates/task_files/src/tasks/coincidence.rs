//! Refuses schedules that give different values and can be due at the same time: that time fires only once.
//!
//! The search is bounded. If schedules coincide beyond it, the first in the list gives the values.

use escapement_base::identifier::TaskId;
use escapement_base::json::Json;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameters::by_name;
use escapement_domain::tasks::sealed::Sealed;
use escapement_formats::json::{Field, ValidationErrors};
use escapement_schedule::Schedule;
use escapement_schedule::trigger::Trigger;

/// How often the search passes from one schedule to another.
const STEPS_MAX: usize = 10_000;
/// After 28 years, dates fall on the same weekdays again.
const HORIZON: Span = Span::hours(28 * 366 * 24);

struct Candidate<'a> {
    pointer: &'a str,
    schedule: Schedule,
    values: Json,
    /// Equal for schedules with the same values.
    group: usize,
    /// [`Timestamp::MAX`] if it has no further instant.
    next: Timestamp,
}

/// `parts` are those of the trigger, as they were written.
pub(super) fn check(
    definition: &Definition,
    parts: &[Field<'_>],
    now: Timestamp,
    errors: &mut ValidationErrors,
) {
    let start = definition.start_at.map_or(now, |start| start.max(now));
    let end = definition.end_at.unwrap_or(Timestamp::MAX).min(start.plus(HORIZON));

    let mut candidates: Vec<Candidate<'_>> = Vec::new();
    let mut unanchored = None;
    for ((part, options), written) in definition.triggers().zip(parts) {
        let compile = |trigger: &Trigger, created_at| Schedule::compile(trigger, TaskId(0), created_at).ok();
        let Some(exact) = compile(part, now).filter(|_| part.has_schedule()) else { continue };
        if compile(part, Timestamp(now.0 - 1)).as_ref() != Some(&exact) {
            unanchored = Some(written);
        }

        let schedule = compile(&with_any_hash(part), now).unwrap_or(exact);
        let values = effective_values(definition, options.parameters.as_ref());
        let group = candidates.iter().position(|it| it.values.equals(&values)).unwrap_or(candidates.len());
        let next = first_from(&schedule, start);
        candidates.push(Candidate { pointer: &written.pointer, schedule, values, group, next });
    }

    if let Some(written) = unanchored.filter(|_| candidates.iter().any(|it| it.group > 0)) {
        let detail = "it counts from the task's creation, so it can coincide with a schedule that has other \
                      `parameters`; use an `interval` with an `anchor`";
        errors.add(&written.pointer, detail);
    } else if let Some((first, second)) = first_coincidence(&mut candidates, end) {
        let Candidate { pointer, next, .. } = candidates[first];
        let detail = format!(
            "it can coincide with `{pointer}`, as at {next}, but has other `parameters`; a shared time fires only \
             once, so change a time or use two tasks"
        );
        errors.add(candidates[second].pointer, detail);
    }
}

fn first_from(schedule: &Schedule, at: Timestamp) -> Timestamp {
    schedule.next_after(Timestamp(at.0 - 1)).unwrap_or(Timestamp::MAX)
}

/// Lets the earliest schedule leap to the next instant with other values, until two meet.
fn first_coincidence(candidates: &mut [Candidate<'_>], end: Timestamp) -> Option<(usize, usize)> {
    for _ in 0..STEPS_MAX {
        let first = earliest(candidates, None)?;
        let second = earliest(candidates, Some(candidates[first].group))?;
        let at = candidates[second].next;
        if at > end || at == Timestamp::MAX {
            return None;
        }
        if candidates[first].next == at {
            return Some((first, second));
        }
        candidates[first].next = first_from(&candidates[first].schedule, at);
    }
    None
}

fn earliest(candidates: &[Candidate<'_>], except_group: Option<usize>) -> Option<usize> {
    (0..candidates.len())
        .filter(|it| Some(candidates[*it].group) != except_group)
        .min_by_key(|it| candidates[*it].next)
}

/// The given values without those that a scheduled run has anyway.
fn effective_values(definition: &Definition, given: Option<&Sealed>) -> Json {
    let mut values = by_name(given);
    for (name, parameter) in &definition.parameters {
        if parameter.from.as_ref().is_none_or(|from| from.starts_with("/event"))
            && let Some(value) = values.get(name)
            && parameter.default.as_deref().and_then(Json::parse).is_some_and(|default| default.equals(value))
        {
            values.remove(name);
        }
    }
    Json::Object(values)
}

/// `H` depends on an id that the task may not have yet, so it stands for every value of its range.
fn with_any_hash(trigger: &Trigger) -> Trigger {
    let mut trigger = trigger.clone();
    if let Trigger::Cron { expression, .. } = &mut trigger {
        let mut widened = String::new();
        for field in expression.split_whitespace() {
            for element in field.split(',') {
                widened += match element.strip_prefix(['H', 'h']) {
                    Some(rest) => rest.split(['(', ')']).nth(1).unwrap_or("*"),
                    None => element,
                };
                widened.push(',');
            }
            widened.pop();
            widened.push(' ');
        }
        *expression = widened;
    }
    trigger
}
