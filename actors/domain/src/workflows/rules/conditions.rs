//! Decides whether a step runs: by its run, the approvals and outcomes before it, and its `if`.
//!
//! Invariant: a step passes an approval only if that was granted, or if the approval's own expression is false and a join
//! lies on every path between the two.

use escapement_base::codec::Since;
use escapement_base::json::{Alteration, Json};
use escapement_base::planted::Bug;
use escapement_expression::Expression;
use escapement_schedule::trigger::AfterCondition;

use super::moves::position;
use super::run::WorkflowRun;
use crate::dependencies::rules::chains::condition::{Unmet, verdict};
use crate::encoding::capability::Capability;
use crate::executions::state::Status;
use crate::messages::event::SkipReason;
use crate::state::ClusterState;
use crate::tasks::listening::has_values;
use crate::workflows::{PlannedStep, When};

/// Checks that a step's `if` does not depend on a value that was masked or cut.
fn check_condition(planned: &PlannedStep, values: &Json) -> Result<(), String> {
    match &planned.step.options.expression {
        Some(expression) => expression.check_unaltered(values),
        None => planned.step.condition.keys().try_for_each(|pointer| Alteration::check(values, pointer)),
    }
}

impl WorkflowRun {
    pub(super) fn allows_failure(&self, step: usize) -> bool {
        self.plan
            .steps
            .get(step)
            .is_some_and(|it| it.step.options.allows_failure && !self.steps[step].lacked_inputs)
    }

    /// Whether it has failed in a way that `allow_failure` does not cover in a caller either.
    pub(super) fn was_refused(&self) -> bool {
        self.steps.iter().zip(&self.plan.steps).any(|(state, planned)| {
            state.lacked_inputs
                || planned.step.approval().is_some()
                    && !matches!(state.status, Some(Status::Succeeded | Status::Skipped))
        })
    }

    /// How a step has ended for the run and for later steps: an allowed failure is a success, and so is an operator's skip.
    pub(super) fn outcome(&self, step: usize) -> Option<Status> {
        let status = self.steps[step].status?;
        let is_allowed =
            status.is_failure() && self.allows_failure(step) || self.is_skipped_by_operator(step);
        Some(if is_allowed { Status::Succeeded } else { status })
    }

    /// Why a step whose needs have ended does not run.
    ///
    /// # Errors
    /// The reason why its expression has no value. The step then fails.
    pub(super) fn reason_to_skip(
        &self,
        step: usize,
        values: &Json,
        replica: &ClusterState,
    ) -> Result<Option<SkipReason>, String> {
        let planned = &self.plan.steps[step];
        if self.stops(planned) {
            return Ok(Some(SkipReason::RunStopped { since: Since }));
        }
        if self.lacks_workspace() && self.plan.follows_set_up(step) && !planned.step.is_finally {
            return Ok(Some(SkipReason::NoWorkspace(Since)));
        }
        if (!planned.step.is_finally || Bug::SkippedFinally.is_planted())
            && !Bug::BypassedApproval.is_planted()
            && let Some(approval) = self.missing_approval(step, values)
        {
            return Ok(Some(SkipReason::NotApproved {
                step: self.plan.steps[approval].name.clone(),
                since: Since,
            }));
        }
        if self.forced == Some(position(step)) {
            return Ok(None);
        }
        if planned.is_set_up() && !self.may_use_workspace(values) {
            let reason = "every step that uses the workspace is skipped".into();
            return Ok(Some(SkipReason::ExpressionFalse(reason, Since)));
        }
        if let Some(reason) = self.unmet_when(step) {
            return Ok(Some(reason));
        }

        self.check_skips_in_condition(planned).map_err(|error| format!("if: {error}"))?;
        if replica.supports(Capability::AlteredValues) {
            check_condition(planned, values).map_err(|error| format!("if: {error}"))?;
        }
        if let Some(expression) = &planned.step.options.expression {
            let explanation = expression.refute(values).map_err(|error| format!("if: {error}"))?;
            return Ok(explanation.map(|it| SkipReason::ExpressionFalse(it.into(), Since)));
        }
        let expected = planned.step.condition.iter().map(|(pointer, value)| (&**pointer, &**value));
        Ok((!has_values(values, expected)).then_some(SkipReason::ValuesDiffer { since: Since }))
    }

    /// Every expression that [`reason_to_skip`](Self::reason_to_skip) may evaluate for a step.
    pub(super) fn expressions_of_decision<'a>(&'a self, planned: &'a PlannedStep) -> Vec<&'a Expression> {
        let steps = &self.plan.steps;
        let may_be_waived = |it: &usize| {
            !planned.step.is_finally
                && steps[*it].is_conditional_approval()
                && self.steps[*it].status == Some(Status::Skipped)
        };
        let approvals = planned.ancestors.iter().copied().filter(may_be_waived).map(|it| &steps[it]);
        let foreseen = steps.iter().filter(|it| planned.is_set_up() && it.decision_reads.is_empty());
        approvals
            .chain([planned])
            .chain(foreseen)
            .filter_map(|it| it.step.options.expression.as_ref())
            .collect()
    }

    /// The first approval that keeps a step from running.
    fn missing_approval(&self, step: usize, values: &Json) -> Option<usize> {
        let steps = &self.plan.steps;
        let is_ungranted = |ancestor: &usize| {
            steps[*ancestor].step.approval().is_some()
                && self.steps[*ancestor].status != Some(Status::Succeeded)
        };
        steps[step].ancestors.iter().copied().filter(is_ungranted).find(|approval| {
            !self.is_waived(*approval, values) || self.is_reached_without_join(*approval, step)
        })
    }

    /// The expression is evaluated again, so that a retry needs no record of why the approval was skipped.
    fn is_waived(&self, approval: usize, values: &Json) -> bool {
        let expression = self.plan.steps[approval].step.options.expression.as_ref();
        Bug::WaivedApproval.is_planted()
            || self.steps[approval].status == Some(Status::Skipped)
                && self.check_skips_in_condition(&self.plan.steps[approval]).is_ok()
                && expression.is_some_and(|expression| expression.evaluate(values) == Ok(false))
    }

    fn is_reached_without_join(&self, approval: usize, step: usize) -> bool {
        let mut is_reached = vec![false; step + 1];
        is_reached[approval] = true;
        for (later, planned) in self.plan.steps.iter().enumerate().take(step + 1).skip(approval + 1) {
            is_reached[later] =
                !planned.step.options.is_join && planned.needs.iter().any(|need| is_reached[*need]);
        }
        is_reached[step]
    }

    fn unmet_when(&self, step: usize) -> Option<SkipReason> {
        let planned = &self.plan.steps[step];
        let is_harmless =
            |other: usize| matches!(self.outcome(other), Some(Status::Succeeded | Status::Skipped));
        let unsuccessful = |other: usize, status| SkipReason::NeedUnsuccessful {
            step: self.plan.steps[other].name.clone(),
            status,
            since: Since,
        };

        if planned.step.is_finally {
            let mut others = (0..self.steps.len()).filter(|other| !self.plan.steps[*other].step.is_finally);
            let has_succeeded = self.stopped.is_none() && others.all(is_harmless);
            let differs = planned.step.when == if has_succeeded { When::Failed } else { When::Succeeded };
            return differs.then_some(SkipReason::RunOutcome { has_succeeded, since: Since });
        }
        if planned.step.options.is_join {
            // A failure further back shows in the needs only as a skip.
            let counts = |other: &usize| !Bug::ShallowJoin.is_planted() || planned.needs.contains(other);
            let failed =
                planned.ancestors.iter().copied().filter(counts).find(|other| !is_harmless(*other))?;
            return Some(unsuccessful(failed, self.steps[failed].status?));
        }

        let (condition, sees_allowed_failures) = match planned.step.when {
            When::Succeeded => (AfterCondition::AllSucceeded, false),
            When::Failed => (AfterCondition::AnyFailed, true),
            When::Always => (AfterCondition::AllDone, true),
        };
        let status =
            |need: usize| if sees_allowed_failures { self.steps[need].status } else { self.outcome(need) };
        Some(match verdict(condition, planned.needs.iter().map(|need| (*need, status(*need)))).flatten()? {
            Unmet::Unsuccessful { step: need, status } => unsuccessful(need, status),
            Unmet::NoneFailed => SkipReason::NoneFailed,
        })
    }
}
