//! "Retry from here": what it repeats, and the question before it discards an approval or repeats an occurrence.

use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::state::Status;
use escapement_domain::workflows::Plan;
use escapement_service::runs::executions::corrections::RetryCorrection;
use escapement_service::runs::workflows::steps::WorkflowView;

use crate::context::confirm::Confirmation;
use crate::context::frame::{Frame, Page, PageError, Visitor, encoded, see_other};
use crate::context::paging::excerpt;

/// What a retry from a step does.
pub(super) struct Repetition {
    /// The path to which the request is posted.
    pub(super) action: String,
    /// The names of the steps that are decided again.
    pub(super) steps: String,
    /// The names of the granted approvals that it asks for again, and of the calls that may have one; empty if there is none.
    pub(super) approvals: String,
}

impl Repetition {
    /// `None` if the run cannot be retried from a step.
    pub(super) async fn of(
        visitor: &Visitor,
        run: &WorkflowView,
        plan: Option<&Plan>,
        from: u16,
    ) -> Result<Option<Self>, PageError> {
        let Some(plan) = plan.filter(|_| run.row.status.is_final()) else { return Ok(None) };
        let Some(first) = plan.steps.get(usize::from(from)) else { return Ok(None) };
        let service = &visitor.call.service;
        let preview = service.workflow_service().preview_retry(run, plan, from).await?;

        let mut steps = Vec::new();
        let mut approvals = Vec::new();
        for (position, (planned, step)) in plan.steps.iter().zip(&run.steps).enumerate() {
            let is_repeated = preview.repeated.contains(&position) || step.position == from;
            if is_repeated {
                steps.push(format!(
                    "{}{}",
                    planned.name,
                    planned.step.call().map_or("", |_| " (the whole call)")
                ));
            }
            let has_passed =
                step.status == Some(Status::Succeeded) || step.rows().any(|row| row.callee().is_some());
            let repeats_approval = is_repeated
                && has_passed
                && service.task_service().leads_to_approval(&visitor.caller, &planned.step, |_| true);
            if repeats_approval || preview.overtaken.contains(&step.position) {
                approvals.push(&*planned.name);
            }
        }

        Ok(Some(Self {
            action: format!("/executions/{}/steps/{}/retry", run.row.id, encoded(&first.name)),
            steps: excerpt(steps.join(", ")),
            approvals: excerpt(approvals.join(", ")),
        }))
    }
}

/// Repeats a step and those that follow it.
pub(crate) async fn retry_from(visitor: Visitor) -> Page {
    let (id, name) = (visitor.call.execution()?, visitor.call.text_segment("step"));
    let is_again = visitor.call.parameters()?.has("again");
    if !is_again && let Some(question) = confirmation(&visitor, id, &name).await? {
        return Ok(visitor.show(&question));
    }

    let correction = if is_again { RetryCorrection::again() } else { RetryCorrection::default() };
    let service = visitor.call.service.correcting(correction).await?;
    service.workflow_service().retry_whole_run(&visitor.caller, id, Some(&name)).await?;
    Ok(see_other(&format!("/executions/{id}")))
}

/// The question that a retry from a step needs. Only one that says that work is repeated leads to `again`.
async fn confirmation(
    visitor: &Visitor,
    id: ExecutionId,
    name: &str,
) -> Result<Option<Confirmation>, PageError> {
    let workflows = visitor.call.service.workflow_service();
    let Some(run) = workflows.workflow_run(&visitor.caller, id).await? else { return Ok(None) };
    let Some(step) = run.step(name) else { return Ok(None) };
    let plan = workflows.plan_of(&run.row).await?;
    let Some(Repetition { action, steps, approvals }) =
        Repetition::of(visitor, &run, plan.as_deref(), step.position).await?
    else {
        return Ok(None);
    };

    let executions = visitor.call.service.execution_service();
    executions.may_control(&visitor.caller, &run.row)?;
    let mut consequence = format!("This repeats {steps}.");
    if !approvals.is_empty() {
        consequence += &format!(" The run will wait until {approvals} is approved again.");
    }

    let (question, button, answer) = match executions.closure_against_retry(&visitor.caller, &run.row)? {
        Some(closure) => {
            consequence += &format!(" The work is done again, although {closure}.");
            ("do the work again", "Do the work again", "again")
        }
        None if approvals.is_empty() || visitor.call.parameters()?.has("confirmed") => return Ok(None),
        None => ("discard the approval", "Discard approval and retry", "confirmed"),
    };
    Ok(Some(Confirmation {
        frame: Frame::new("Executions", format!("Retry from {name} and {question}?"), visitor),
        consequence,
        items: Vec::new(),
        button,
        action: format!("{action}?{answer}"),
        fields: Vec::new(),
        back: format!("/executions/{id}"),
    }))
}
