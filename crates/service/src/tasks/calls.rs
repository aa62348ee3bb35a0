//! Checks that the author of a definition may start the tasks that its steps call.

use escapement_domain::starts::StartSource;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::Call;
use escapement_formats::json::ValidationError;
use escapement_task_files::tasks::{TaskNames, placed_calls};

use super::TaskService;
use crate::context::caller::Caller;

impl TaskService<'_> {
    /// A call lets everyone who may start this task start the other one, so its author must be allowed to.
    pub(super) fn refused_calls(
        self,
        caller: &Caller,
        definition: &Definition,
        pointer: &str,
        names: &TaskNames,
    ) -> Vec<ValidationError> {
        let refused = |(place, call): (String, &Call)| {
            let detail = match self.find_task(caller.tenant(), call.task).filter(|task| caller.reaches(task))
            {
                Some(task) => {
                    format!(
                        "you may not start the called task: {}",
                        caller.may_start(StartSource::Call, &task).err()?
                    )
                }
                // The same request creates it.
                None if names.values().any(|tasks| tasks.contains(&call.task)) => return None,
                None => format!("there is no task {}", call.task),
            };
            Some(ValidationError { pointer: format!("{pointer}{place}/task"), detail })
        };
        placed_calls(definition).filter_map(refused).collect()
    }
}
