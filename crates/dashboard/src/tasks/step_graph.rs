//! The graph of a workflow's steps on its task's page.

use escapement_domain::monitoring::deadline::Deadline;
use escapement_domain::workflows::Wait;
use escapement_domain::workflows::{Plan, PlannedStep, StepWork};
use escapement_service::tasks::view::TaskView;

use crate::context::formatting::StatusIcon;
use crate::context::frame::Visitor;
use crate::context::paging::shortened;
use crate::runs::chain::{Chain, ChainStep};
use crate::runs::execution_list::task_name;

/// The definition lists the others.
const STEPS_MAX: usize = 40;

/// `None` unless the task has steps.
pub(crate) fn graph(visitor: &Visitor, task: &TaskView) -> Option<Chain> {
    task.definition.action.steps().first()?;
    let plan = Plan::of(&task.definition);
    let node = |planned: &PlannedStep| {
        // A need that another need implies has no line of its own.
        let is_direct =
            |need: &usize| !planned.needs.iter().any(|other| plan.steps[*other].ancestors.contains(need));
        let needs: Vec<usize> = planned.needs.iter().copied().filter(is_direct).collect();
        let node = ChainStep {
            page: format!("/tasks/{}#definition", task.id),
            name: planned.name.to_string(),
            icon: StatusIcon { shape: "", tone: "", label: "" },
            status_text: summary(visitor, planned),
            after: needs.iter().map(|need| &*plan.steps[*need].name).collect::<Vec<_>>().join(" and "),
            is_here: false,
            is_reached: !planned.step.is_finally,
            x: 0,
            y: 0,
        };
        (node, needs)
    };
    Some(Chain::lay_out("", plan.steps.iter().take(STEPS_MAX).map(node).collect()))
}

/// The most telling fact about a step.
fn summary(visitor: &Visitor, planned: &PlannedStep) -> String {
    let step = &planned.step;
    let has_condition = !step.condition.is_empty() || step.options.expression.is_some();
    let text = match &step.work {
        _ if step.is_finally => "finally".into(),
        _ if step.options.allows_failure => "may fail".into(),
        _ if let Some(wait) = step.wait() => match wait {
            Wait::Duration(span) => format!("waits {span}"),
            Wait::TimeOfDay(second) => format!("waits until {}", Deadline::TimeOfDay(*second)),
            Wait::Event { event, .. } => format!("waits for {}", event.name),
            Wait::Task { task, .. } => format!("waits for {}", task_name(visitor, *task)),
            Wait::Previous { task: Some(task), .. } => {
                format!("waits for the previous date of {}", task_name(visitor, *task))
            }
            Wait::Previous { task: None, .. } => "waits for the previous date".into(),
        },
        _ if let Some(poll) = step.poll() => format!("polls every {}", poll.every),
        StepWork::Approval(_) if has_condition => "approval on a condition".into(),
        StepWork::Approval(approval) => {
            approval.role.as_ref().map_or("approval".into(), |role| format!("approval: {role}"))
        }
        StepWork::Call(call, _) => format!("calls {}", task_name(visitor, call.task)),
        StepWork::Action(_) if planned.each_host.is_some() => "on each host".into(),
        StepWork::Action(_) if planned.is_by_host() => "for each host".into(),
        StepWork::Action(_) if let Some(count @ 2..) = step.options.split => format!("in {count} shards"),
        StepWork::Action(_) if let Some(axis) = step.matrix.keys().next() => format!("for each {axis}"),
        StepWork::Action(_) if let Some(pool) = step.resources.keys().next() => {
            format!("uses the pool {pool}")
        }
        StepWork::Action(_) if has_condition => "on a condition".into(),
        StepWork::Action(_) if step.options.is_join && step.needs.len() > 1 => "if none failed".into(),
        StepWork::Action(_) => String::new(),
    };
    shortened(&text)
}
