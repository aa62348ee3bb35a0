//! Validates parameters that come `from: /previous/result/…`.

use escapement_domain::tasks::definition::{Definition, Overlap};
use escapement_domain::tasks::parameters::by_name;
use escapement_formats::json::{Field, ValidationErrors, suggestion};
use escapement_schedule::trigger::Trigger;

/// Checks them against the rest of the definition, and marks a definition that has any.
pub(super) fn check(definition: &mut Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    if definition.parameters.values().all(|parameter| parameter.previous_pointer().is_none()) {
        return;
    }
    definition.reads_previous = true;

    let mut steps = Vec::new();
    for step in definition.action.steps() {
        steps.push(step.name.as_str());
    }
    for (name, parameter) in definition.parameters.iter().filter(|(_, it)| it.previous_pointer().is_some()) {
        let place = format!("{}/parameters/{name}", task.pointer);
        let step = parameter.previous_step().unwrap_or_default();
        if !steps.is_empty() && !steps.contains(&step) {
            let advice = suggestion(step, &steps);
            errors.add(
                format!("{place}/from"),
                format!("in a workflow, name the step, as in `/previous/result/STEP/…`; {advice}"),
            );
        }
        let has_items = definition.action.steps().iter().any(|it| it.name == step && it.has_items());
        let below = parameter.previous_pointer().and_then(|pointer| pointer.split('/').nth(2));
        if has_items && below.is_some_and(|key| key.parse::<u32>().is_err()) {
            let detail =
                format!("`{step}` has a matrix, so its result is a list; return the value from a later step");
            errors.add(format!("{place}/from"), detail);
        }
        if parameter.default.is_none() {
            errors.add(place, "`from: /previous/result` requires a `default`, for the first run");
        }
    }

    let is_per_host = steps.is_empty() && definition.runs_on_each_host()
        || matches!(&definition.steps()[..], [only] if definition.hosts_of(only).is_some_and(|hosts| hosts.is_each()));
    for (field, overlaps, advice) in [
        ("overlap", definition.overlap == Overlap::Allow, "use `skip`, `queue_one` or `queue_all`"),
        ("trigger", matches!(definition.trigger, Trigger::Timer { .. }), "timers ignore `overlap`"),
        ("hosts", definition.is_rollout(), "in a rollout, each host has its own results"),
        ("hosts", is_per_host, "with `run: each`, `overlap` applies to each host on its own"),
    ] {
        if overlaps {
            errors.add(
                task.pointer_to(field),
                format!("`from: /previous/result` requires runs that do not overlap; {advice}"),
            );
        }
    }
}

/// Refuses triggers with different values, because the runs for one region would continue where those for another have stopped.
pub(super) fn check_triggers(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    if !definition.reads_previous {
        return;
    }
    let selections = Vec::from_iter(definition.triggers().map(|(_, trigger)| {
        let given = by_name(trigger.parameters.as_ref());
        // A trigger may set the watermark itself, to load everything again.
        let others = definition.parameters.iter().filter(|(_, it)| it.previous_pointer().is_none());
        Vec::from_iter(
            others.map(|(name, it)| given.get(name).map(ToString::to_string).or(it.default.clone())),
        )
    }));
    if selections.windows(2).any(|pair| pair[0] != pair[1]) {
        errors.add(
            task.pointer_to("trigger"),
            "its runs have different `parameters`, but would share one `/previous/result`; use a task for each, or to share \
             it, move each trigger to a task that has a `call` of this one",
        );
    }
}
