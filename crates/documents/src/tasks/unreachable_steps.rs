//! Finds the steps of a workflow whose conditions contradict each other, so that they can never run.

use std::collections::BTreeSet;

use escapement_domain::task::definition::Definition;
use escapement_domain::workflow::{Plan, When};

/// What must have happened if a step runs. Steps are referred to by position.
#[derive(Clone, Default)]
struct Premises {
    succeeded: BTreeSet<usize>,
    /// One step of each set has not succeeded.
    unsuccessful: BTreeSet<Vec<usize>>,
}

/// A warning for each step that can never run.
pub(super) fn warnings(definition: &Definition) -> Vec<String> {
    if definition.action.steps().iter().all(|step| step.when != When::Failed && step.condition.is_empty()) {
        return Vec::new();
    }
    let plan = Plan::of(definition);
    let (mut all, mut warnings) = (Vec::<Premises>::new(), Vec::new());
    for planned in &plan.steps {
        let (step, mut own) = (&planned.step, Premises::default());
        let is_approval = |other: &usize| plan.steps[*other].step.approval().is_some();
        if !step.is_finally {
            own.succeeded.extend(planned.ancestors.iter().copied().filter(is_approval));
            match step.when {
                When::Succeeded => own.succeeded.extend(&planned.needs),
                When::Failed => drop(own.unsuccessful.insert(planned.needs.clone())),
                When::Always => {}
            }
        }
        for (pointer, value) in &step.condition {
            let name = pointer.strip_prefix("/steps/").and_then(|rest| rest.strip_suffix("/status"));
            match name.and_then(|name| plan.position(name)).filter(|other| *other < all.len()) {
                Some(other) if value == "\"succeeded\"" => drop(own.succeeded.insert(other)),
                Some(other) => drop(own.unsuccessful.insert(vec![other])),
                None => {}
            }
        }
        for other in own.succeeded.clone() {
            own.succeeded.extend(&all[other].succeeded);
            own.unsuccessful.extend(all[other].unsuccessful.iter().cloned());
        }
        let mut conflicts =
            own.unsuccessful.iter().filter(|set| set.iter().all(|it| own.succeeded.contains(it)));
        if let Some(other) = conflicts.next().and_then(|set| set.first()) {
            let (name, advice) = (
                &plan.steps[*other].name,
                match is_approval(other) {
                    true => "; only `finally` steps run after an approval that was not granted",
                    false => "",
                },
            );
            warnings.push(format!(
                "/action/steps/{}: the step can never run, because `{name}` must both succeed and not succeed{advice}",
                step.name
            ));
        }
        all.push(own);
    }
    warnings
}
