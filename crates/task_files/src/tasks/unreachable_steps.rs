//! Refuses the steps of a workflow whose conditions contradict each other, so that they can never run.

use std::collections::BTreeSet;

use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::{Plan, Step, When};
use escapement_formats::json::{Field, ValidationErrors, shown};

/// The comparisons that a step inherits, which bounds the work for a dense graph.
const COMPARISONS_MAX: usize = 8;
const JOIN_ADVICE: &str = "; to join branches, write `when: none_failed`";

/// What must have happened if a step runs. Steps are referred to by position.
#[derive(Clone, Default)]
struct Preconditions {
    succeeded: BTreeSet<usize>,
    /// One step of each set has not succeeded.
    unsuccessful: BTreeSet<Vec<usize>>,
    /// The first comparisons that conditions require.
    comparisons: BTreeSet<Comparison>,
}

/// A JSON Pointer, a value as JSON text, and whether the two must be equal.
type Comparison = (String, String, bool);

/// The pointers of a step's condition, or its expression if that is a single `==` or `!=`.
fn comparisons(step: &Step) -> Vec<Comparison> {
    let Some(expression) = &step.options.expression else {
        return step
            .condition
            .iter()
            .map(|(pointer, value)| (pointer.clone(), value.clone(), true))
            .collect();
    };
    let operators: String = expression.text().chars().filter(|it| "=!<>&|(".contains(*it)).collect();
    match (&expression.comparisons()[..], &*operators) {
        ([(path, value)], "==" | "!=") => {
            vec![(format!("/{}", path.join("/")), value.to_string(), operators == "==")]
        }
        _ => Vec::new(),
    }
}

fn contradict((pointer, value, is_equal): &Comparison, other: &Comparison) -> bool {
    *pointer == other.0 && if *value == other.1 { *is_equal != other.2 } else { *is_equal && other.2 }
}

pub(super) fn check(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    let is_plain = |step: &Step| {
        step.when != When::Failed && step.condition.is_empty() && step.options.expression.is_none()
    };
    if definition.action.steps().iter().all(is_plain) {
        return;
    }
    let plan = Plan::of(definition);
    let mut all = Vec::<Preconditions>::new();
    for planned in &plan.steps {
        let (step, mut own) = (&planned.step, Preconditions::default());
        let is_approval = |other: &usize| plan.steps[*other].step.approval().is_some();
        if !step.is_finally {
            let is_required =
                |other: &usize| is_approval(other) && !plan.steps[*other].is_conditional_approval();
            own.succeeded.extend(planned.ancestors.iter().copied().filter(is_required));
            let must_succeed = |need: &&usize| !plan.steps[**need].step.options.allows_failure;
            match step.when {
                When::Succeeded if step.options.is_join => {}
                When::Succeeded => own.succeeded.extend(planned.needs.iter().filter(must_succeed)),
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
        own.comparisons.extend(comparisons(step));

        // A step that has an allowed failure has run too.
        let is_strict = step.when == When::Succeeded && !step.options.is_join && !step.is_finally;
        let have_run: BTreeSet<usize> =
            own.succeeded.iter().chain(planned.needs.iter().filter(|_| is_strict)).copied().collect();
        let mut differing = None;
        for other in have_run {
            // Each need has the comparisons of the steps before it.
            for required in all[other].comparisons.iter().filter(|_| planned.needs.contains(&other)) {
                if own.comparisons.iter().any(|it| contradict(it, required)) {
                    differing = Some(required.0.clone());
                } else if own.comparisons.len() < COMPARISONS_MAX {
                    own.comparisons.insert(required.clone());
                }
            }
            own.succeeded.extend(&all[other].succeeded);
            own.unsuccessful.extend(all[other].unsuccessful.iter().cloned());
        }
        let place = format!("{}/action/steps/{}", task.pointer, step.name);
        let mut conflicts =
            own.unsuccessful.iter().filter(|set| set.iter().all(|it| own.succeeded.contains(it)));
        if let Some(other) = conflicts.next().and_then(|set| set.first()) {
            let (name, advice) = (
                &plan.steps[*other].name,
                match is_approval(other) {
                    true => "; only `finally` steps run after an approval that was not granted",
                    false if planned.needs.len() > 1 && is_strict => JOIN_ADVICE,
                    false => "; change its `when` or its `if`",
                },
            );
            errors.add(
                place,
                format!("the step can never run, because `{name}` must both succeed and not succeed{advice}"),
            );
        } else if let Some(pointer) = differing {
            let pointer = shown(&pointer);
            errors.add(
                place,
                format!(
                    "the step can never run, because `{pointer}` must have two different values{JOIN_ADVICE}"
                ),
            );
        }
        all.push(own);
    }
}
