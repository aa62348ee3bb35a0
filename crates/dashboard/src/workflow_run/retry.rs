//! "Retry from here": what it repeats, and the question before it discards an approval.

use escapement_domain::execution::state::Status;
use escapement_domain::workflow::{Plan, PlannedStep};
use escapement_service::workflows::steps::WorkflowView;

use crate::confirm::Confirmation;
use crate::frame::{Frame, Page, Visitor, encoded, see_other};
use crate::paging::excerpt;

/// What a retry from a step does.
pub(super) struct Repetition {
    /// The path to which the request is posted.
    pub(super) action: String,
    /// The names of the steps that are decided again.
    pub(super) steps: String,
    /// The names of the granted approvals among them, and of the calls that may have one; empty if there is none.
    pub(super) approvals: String,
}

impl Repetition {
    /// `None` if the run cannot be retried from a step.
    pub(super) fn of(visitor: &Visitor, run: &WorkflowView, plan: Option<&Plan>, from: u16) -> Option<Self> {
        let from = usize::from(from);
        let steps = plan?.steps.iter().zip(&run.steps).enumerate();
        let repeated =
            steps.filter(|(position, (planned, _))| *position == from || planned.ancestors.contains(&from));
        let repeated: Vec<_> = repeated.map(|(_, step)| step).collect();
        let tasks = visitor.call.service.task_service();
        let granted = repeated.iter().filter(|(planned, step)| {
            let has_passed =
                step.status == Some(Status::Succeeded) || step.rows().any(|row| row.callee().is_some());
            has_passed && tasks.leads_to_approval(&visitor.caller, &planned.step, |_| true)
        });
        let name = |planned: &PlannedStep| {
            format!("{}{}", planned.name, planned.step.call().map_or("", |_| " (the whole call)"))
        };
        Some(Self {
            action: format!("/executions/{}/steps/{}/retry", run.row.id, encoded(&repeated.first()?.0.name)),
            steps: excerpt(repeated.iter().map(|(planned, _)| name(planned)).collect::<Vec<_>>().join(", ")),
            approvals: excerpt(granted.map(|(planned, _)| &*planned.name).collect::<Vec<_>>().join(", ")),
        })
    }
}

/// Repeats a step and those that follow it.
pub(crate) async fn retry_from(visitor: Visitor) -> Page {
    let (id, name) = (visitor.call.execution()?, visitor.call.text_segment("step"));
    let (workflows, caller) = (visitor.call.service.workflow_service(), &visitor.caller);
    let back = format!("/executions/{id}");
    if !visitor.call.parameters()?.has("confirmed")
        && let Some(run) = workflows.workflow_run(caller, id).await?
        && let Some(step) = run.step(&name)
        && let Some(repetition) =
            Repetition::of(&visitor, &run, workflows.plan_of(&run.row).await?.as_deref(), step.position)
        && !repetition.approvals.is_empty()
    {
        visitor.call.service.execution_service().may_control(caller, &run.row)?;
        let Repetition { action, steps, approvals } = repetition;
        return Ok(visitor.show(&Confirmation {
            frame: Frame::new("Executions", format!("Retry from {name} and discard the approval?"), &visitor),
            consequence: format!(
                "This repeats {steps}. The run will wait until {approvals} is approved again."
            ),
            items: Vec::new(),
            button: "Discard approval and retry",
            action: format!("{action}?confirmed"),
            fields: Vec::new(),
            back,
        }));
    }
    workflows.retry_whole_run(caller, id, Some(&name)).await?;
    Ok(see_other(&back))
}
