//! The cause of an execution, as the JSON document from which it takes its inputs.

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::json::quoted;
use escapement_base::timestamp::Timestamp;

use crate::executions::state::{Execution, Occurrence};
use crate::state::ClusterState;
use crate::tasks::scheduling_rules::SchedulingRules;

impl ClusterState {
    /// The cause of an open execution as JSON text; `None` if it has none, as for a manual start.
    #[must_use]
    pub fn cause_of(&self, execution: &Execution) -> Option<String> {
        if let Some(brought) = &execution.cause {
            return brought.text().map(str::to_owned);
        }
        if let Occurrence::Step { run, .. } = execution.occurrence
            && execution.binding.as_ref().is_some_and(|binding| binding.host.is_some())
        {
            return self.cause_of(self.executions.get(&run)?);
        }
        self.cause_of_occurrence(execution.task, &execution.rules, execution.id, execution.occurrence)
    }

    /// The cause of an execution that is open or about to be.
    pub(crate) fn cause_of_occurrence(
        &self,
        task: TaskId,
        rules: &SchedulingRules,
        execution: ExecutionId,
        occurrence: Occurrence,
    ) -> Option<String> {
        match occurrence {
            Occurrence::Event(event) => {
                let publication = self.publications.get(event)?;
                Some(event_document(&publication.name, publication.payload.text()?, publication.at))
            }
            Occurrence::After { .. } | Occurrence::Joined { .. } => {
                self.chains.cause_of(task, rules, execution, occurrence)
            }
            Occurrence::Scheduled(_)
            | Occurrence::Manual(_)
            | Occurrence::Monitor { .. }
            | Occurrence::Timer { .. }
            | Occurrence::Called { .. }
            | Occurrence::Step { .. }
            | Occurrence::Moved(_)
            | Occurrence::Backfill { .. } => None,
        }
    }
}

/// The cause document of an execution that an event started.
#[must_use]
pub fn event_document(name: &str, payload: &str, at: Timestamp) -> String {
    let name = quoted(name);
    let at = quoted(&at.to_string());
    format!(r#"{{"event":{{"name":{name},"payload":{payload},"at":{at}}}}}"#)
}
