//! The defaults of `timeout` and `delivery`, which depend on what a task runs.
//!
//! A program gets six hours, and is repeated after a loss only if it has `retry`. A workflow takes the defaults of its
//! programs, and each step with other defaults gets them as its own fields.
//!
//! Invariant: [`fill`] restores exactly the values that [`omit`] removes, in each format that can store them.

use escapement_base::enum_names::EnumNames as _;
use escapement_base::timestamp::Span;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::{Definition, Delivery, Retry};
use escapement_domain::workflows::Step;
use escapement_formats::json::Field;
use serde_json::{Map, Value};

/// How long an attempt of a script, a program or a container may take by default.
const PROGRAM_TIMEOUT: Span = Span::hours(6);

/// The defaults of an action, or of a whole task.
#[derive(Clone, Copy)]
struct Defaults {
    timeout: Span,
    delivery: Delivery,
}

impl Defaults {
    /// The defaults of every action that is not a program.
    const OTHER: Self = Self { timeout: Definition::TIMEOUT, delivery: Delivery::AtLeastOnce };

    fn of_action(is_program: bool, is_repeatable: bool) -> Self {
        match (is_program, is_repeatable) {
            (false, _) => Self::OTHER,
            (true, true) => Self { timeout: PROGRAM_TIMEOUT, delivery: Delivery::AtLeastOnce },
            (true, false) => Self { timeout: PROGRAM_TIMEOUT, delivery: Delivery::AtMostOnce },
        }
    }

    /// The defaults of a task that has the actions of both.
    fn join(self, other: Self) -> Self {
        let delivery = if self.delivery == Delivery::AtMostOnce { self.delivery } else { other.delivery };
        Self { timeout: self.timeout.max(other.timeout), delivery }
    }

    fn written(self, field: &str) -> Value {
        if field == "timeout" { self.timeout.to_string().into() } else { self.delivery.word().into() }
    }
}

/// Writes the defaults into a definition whose document, `task`, leaves the fields out.
pub(super) fn fill(definition: &mut Definition, task: &Field<'_>, format: u8) {
    let is_program = |action: &Action| matches!(action, Action::Process(_) | Action::Container(..));
    let repeats =
        |retry: Retry, losses: Option<u32>| retry.max_attempts > 1 || losses.is_some_and(|most| most > 1);
    let task_repeats = repeats(definition.retry, definition.max_losses);
    let of_step = |step: &Step| {
        let action = step.action().filter(|_| step.wait().is_none())?;
        let has_retry = step.retry.map_or(task_repeats, |retry| repeats(retry, step.max_losses));
        Some(Defaults::of_action(is_program(action), has_retry || step.poll().is_some()))
    };

    let own = Defaults::of_action(is_program(&definition.action), task_repeats);
    let whole = definition.action.steps().iter().filter_map(of_step).fold(own, Defaults::join);
    let lacks_timeout = !task.has("timeout");
    // If the format cannot store a step's `delivery`, the task keeps the default of the last release.
    let can_store = Capability::BuiltInSteps.is_in(format)
        || definition.action.steps().iter().filter_map(of_step).all(|own| own.delivery == whole.delivery);
    let lacks_delivery = !task.has("delivery") && can_store;
    if lacks_timeout {
        definition.timeout = whole.timeout;
    }
    if lacks_delivery {
        definition.delivery = whole.delivery;
    }

    let Action::Workflow { steps, .. } = &mut definition.action else { return };
    for step in steps {
        let Some(own) = of_step(step) else { continue };
        if lacks_timeout && own.timeout != whole.timeout {
            step.timeout.get_or_insert(own.timeout);
        }
        if lacks_delivery && own.delivery != whole.delivery {
            step.options.change(|options| options.delivery = options.delivery.or(Some(own.delivery)));
        }
    }
}

/// Removes `timeout` and `delivery` from a response's task and its steps, where they are the defaults.
pub(super) fn omit(task: &mut Map<String, Value>) {
    let Some(action) = task.get("action") else { return };
    let is_program = |action: &Value| action["type"] == "process" || action["type"] == "container";
    let repeats = |retry: &Value| {
        let losses = retry["max_losses"].as_u64().filter(|most| *most != u64::from(Definition::MAX_LOSSES));
        retry["max_attempts"].as_u64().into_iter().chain(losses).any(|most| most > 1)
    };
    let task_repeats = task.get("retry").is_some_and(repeats);
    let of_step = |step: &Value| {
        let action = step.get("action").filter(|action| !action.is_null())?;
        let has_retry = if step["retry"].is_null() { task_repeats } else { repeats(&step["retry"]) };
        Some(Defaults::of_action(is_program(action), has_retry || !step["poll"].is_null()))
    };

    let own = Defaults::of_action(is_program(action), task_repeats);
    let steps = action["steps"].as_object().into_iter().flat_map(Map::values);
    let whole = steps.filter_map(of_step).fold(own, Defaults::join);
    for field in ["timeout", "delivery"] {
        let default = whole.written(field);
        if task.get(field) != Some(&default) {
            continue;
        }

        let steps = task.get_mut("action").and_then(|action| action.get_mut("steps")?.as_object_mut());
        let mut exceptions = Vec::new();
        for step in steps.into_iter().flat_map(Map::values_mut) {
            let own = of_step(step).map(|own| own.written(field)).filter(|own| *own != default);
            exceptions.extend(own.zip(step.as_object_mut()));
        }
        // Such a step takes the task's value, and would lose it.
        if exceptions.iter().any(|(_, step)| step.get(field).is_none_or(Value::is_null)) {
            continue;
        }

        for (own, step) in exceptions {
            step.retain(|name, value| name != field || *value != own);
        }
        task.remove(field);
    }
}
