//! Finds the later runs whose work a retry could undo, and the approvals that it must therefore ask for again.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_domain::workflows::{KeptStep, Plan, PlannedStep, RetryFrom, When};

use super::WorkflowService;
use super::step_retries::ended_steps;
use super::steps::{HostsByStep, WorkflowStep, WorkflowView};
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};

/// The later runs whose steps are read. If there are more, one of the others may have passed the step.
const RUNS_MAX: usize = 20;
const PAGE: usize = 1_000;

/// A later run of the same task that has passed a step which a retry repeats, or that may do so first.
#[derive(Clone, Debug)]
pub struct LaterRun {
    /// The run.
    pub row: Arc<ExecutionRow>,
    /// The step, if it has succeeded there.
    pub passed: Option<Arc<str>>,
}

impl LaterRun {
    /// Names the run and the risk.
    #[must_use]
    pub fn sentence(&self) -> String {
        let run = self.row.number.map_or_else(|| self.row.id.to_string(), |number| format!("#{number}"));
        match &self.passed {
            Some(step) => format!(
                "the later run {run} has already passed step `{step}`, so a retry of this run may undo its work"
            ),
            None if self.row.status.is_final() => {
                format!("many runs have followed, such as {run}, so a retry of this run may undo their work")
            }
            None => format!("the later run {run} has not ended, and a retry of this run may undo its work"),
        }
    }
}

/// What an uncorrected retry from a step would do, by the positions of the steps.
#[derive(Clone, Debug)]
pub struct RetryPreview {
    /// The steps that it decides again.
    pub repeated: BTreeSet<usize>,
    /// The granted approvals before them that it asks for again, because a later run has overtaken this one.
    pub overtaken: BTreeSet<u16>,
}

/// Whether an approval before a step guards it.
fn is_guarded_work(planned: &PlannedStep) -> bool {
    let step = &planned.step;
    step.approval().is_none()
        && step.wait().is_none()
        && !planned.is_set_up()
        && (!step.is_finally || step.when == When::Succeeded)
}

impl<'a> WorkflowService<'a> {
    /// The later run to name beside a run that can be retried, or that is being retried. It is only advice, so a run
    /// that cannot be read has none.
    #[boxed('a)]
    pub async fn later_run_of(self, run: &WorkflowView) -> Option<LaterRun> {
        let is_retried = run.row.workflow.as_ref()?.round > 1;
        if !(run.row.status.is_failure()
            || run.row.status == Status::Cancelled
            || is_retried && !run.row.status.is_final())
        {
            return None;
        }
        let plan = self.plan_of(&run.row).await.ok()??;
        let steps = plan.steps.iter().zip(&run.steps);
        let owed = steps
            .filter(|(planned, step)| is_guarded_work(planned) && step.status != Some(Status::Succeeded));
        let names = owed.map(|(planned, _)| &*planned.name).collect();
        self.later_run(&run.row, &names, None).await.ok()?
    }

    /// Applies the rules of a retry from the step at `from` to a run that has ended, without changing anything.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn preview_retry(
        self,
        run: &WorkflowView,
        plan: &Plan,
        from: u16,
    ) -> Result<RetryPreview, ServiceError> {
        let from = Some(RetryFrom { step: from, is_forced: false });
        let (ended, repeated) =
            ended_steps(&run.row, plan, &run.steps, &HostsByStep::new(), from, BTreeSet::new());

        let overtaken =
            self.renewed_approvals((&run.row, plan, &run.steps), &repeated, false, &ended).await?;
        Ok(RetryPreview { repeated, overtaken })
    }

    /// The kept approvals before `repeated` steps that a retry asks for again: all of them if `has_other_subject`, and
    /// otherwise those that a later run has overtaken.
    #[boxed('a)]
    pub(super) async fn renewed_approvals(
        self,
        (run, plan, steps): (&ExecutionRow, &Plan, &[WorkflowStep]),
        repeated: &BTreeSet<usize>,
        has_other_subject: bool,
        kept: &[KeptStep],
    ) -> Result<BTreeSet<u16>, ServiceError> {
        let mut renewed = BTreeSet::new();
        for kept in kept {
            let position = usize::from(kept.step);
            let is_granted = kept.status == Some(Status::Succeeded);
            // Other values may no longer waive it.
            let is_waived =
                kept.status == Some(Status::Skipped) && plan.steps[position].is_conditional_approval();
            if plan.steps[position].step.approval().is_none()
                || !(is_granted || is_waived && has_other_subject)
            {
                continue;
            }

            let later = repeated.iter().map(|step| &plan.steps[*step]);
            let guarded = later.filter(|it| it.ancestors.contains(&position) && is_guarded_work(it));
            let names: BTreeSet<&str> = guarded.map(|it| &*it.name).collect();
            let granted_at = steps[position].rows().find_map(|row| row.finished_at);
            if !names.is_empty()
                && (has_other_subject || self.later_run(run, &names, granted_at).await?.is_some())
            {
                renewed.insert(kept.step);
            }
        }
        Ok(renewed)
    }

    /// The newest later run in which one of these steps has succeeded `since`, or else one in which it may.
    #[boxed('a)]
    async fn later_run(
        self,
        run: &ExecutionRow,
        names: &BTreeSet<&str>,
        since: Option<Timestamp>,
    ) -> Result<Option<LaterRun>, ServiceError> {
        let mut later = Vec::new();
        let mut query = ExecutionQuery {
            task: Some(run.task),
            from: Some(run.scheduled_at),
            ..ExecutionQuery::newest(PAGE)
        };
        while later.len() <= RUNS_MAX {
            let page = self.deps.read_models.executions(run.tenant, &query)?;
            let may_have_steps = |row: &Arc<ExecutionRow>| row.workflow.is_some() || !row.status.is_final();
            later.extend(page.items.into_iter().filter(|row| row.id > run.id && may_have_steps(row)));
            let Some(next) = page.next else { break };
            query.before = Some(next);
            tokio::task::yield_now().await;
        }

        for row in later.iter().take(RUNS_MAX).filter(|row| row.workflow.is_some()) {
            let steps = self.read_step_rows(row.tenant, row.id).await?;
            let succeeded =
                steps.iter().filter(|step| step.status == Status::Succeeded && step.finished_at >= since);
            if let Some(step) =
                succeeded.filter_map(|step| step.step_name()).find(|name| names.contains(name))
            {
                return Ok(Some(LaterRun { row: row.clone(), passed: Some(step.into()) }));
            }
        }
        let undecided = later.iter().find(|row| !row.status.is_final()).or(later.get(RUNS_MAX));
        Ok(undecided.filter(|_| !names.is_empty()).map(|row| LaterRun { row: row.clone(), passed: None }))
    }
}
