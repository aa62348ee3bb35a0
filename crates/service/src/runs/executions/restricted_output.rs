//! Withholds the output of compliance reports from callers who may not read the audit log.
//!
//! The decision is made when the output is read, from the definition that the execution ran, so it also
//! covers output that earlier releases stored.

use escapement_domain::tasks::action::{Action, Operation};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::Requirement;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::Step;
use escapement_security::Permission;
use serde_json::Value;

use super::ExecutionService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{AttemptRow, ExecutionRow, LineStream, OutputLine};
use crate::tasks::authorship::label_limit;
use crate::tasks::builtin_rights::parameters_of;

/// The line that a caller gets in place of an attempt's output.
pub(crate) fn withheld_notice(attempt: &AttemptRow) -> OutputLine {
    OutputLine {
        attempt: attempt.number,
        at: attempt.started_at,
        stream: LineStream::System,
        text: "output withheld: reading a compliance report requires the role admin (audit.read)".into(),
    }
}

/// `step` is the name of the step, if the execution is one.
fn may_report_compliance(definition: &Definition, step: Option<&str>) -> bool {
    let steps = definition.steps();
    let action = match step {
        Some(name) => steps.iter().find(|step| step.name == name).and_then(Step::action),
        None => Some(&definition.action),
    };
    let Some(action @ Action::Builtin { operation: Operation::Report { .. }, .. }) = action else {
        return false;
    };
    let is_input = ["", "/compliance"].iter().any(|target| definition.inputs.contains_key(*target));
    is_input || parameters_of(action)["compliance"] == true
}

impl ExecutionService<'_> {
    /// Whether the output of an execution may hold a compliance report that the caller must not read.
    pub(crate) async fn is_output_withheld(
        self,
        caller: &Caller,
        row: &ExecutionRow,
    ) -> Result<bool, ServiceError> {
        if caller.may(Permission::Audit).is_ok() && label_limit(&caller.principal).is_empty() {
            return Ok(false);
        }
        let definition = match self.find_task(caller.tenant(), row.task) {
            Some(task) if task.version == row.task_version => {
                if task.rules.requirement != Requirement::Builtin && !task.rules.is_workflow() {
                    return Ok(false);
                }
                Some(task.definition.open_definition()?)
            }
            _ => {
                let head = self.stream_head(row.tenant, row.task).await?;
                self.task_service()
                    .stored_version(row.tenant, row.task, head, row.task_version)?
                    .map(|found| found.definition)
            }
        };
        let result = row.result.as_ref().and_then(Sealed::text);
        let result: Value = result.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let step = row.binding.as_ref().and_then(|binding| binding.step.as_deref());
        let is_suspect = match definition {
            Some(definition) => may_report_compliance(&definition, step),
            // The event with its definition was pruned. A report is recognised by its result.
            None => result["title"].is_string(),
        };
        Ok(is_suspect && result["compliance"] != false)
    }
}
