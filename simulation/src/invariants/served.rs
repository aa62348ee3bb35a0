//! A read of a task's events returns the log's records from the first one on, including all that were
//! committed before the request.

use escapement_domain::messages::record::Record;

use super::task_history::TaskHistories;
use crate::evidence::{ClientRequest, ClientResponse, EVENTS_READ, Evidence, OperationOutcome};

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut found = Vec::new();
    for operation in &evidence.operations {
        let (ClientRequest::ReadEvents(task), OperationOutcome::Done(ClientResponse::Events(served))) =
            (&operation.wish, &operation.knowledge)
        else {
            continue;
        };
        let tenant = evidence.last.tenant_number(operation.tenant);
        let of_task =
            |record: &&Record| Some(record.header.tenant) == tenant && record.event.task() == Some(*task);
        let mut records = evidence.records.iter().filter(of_task);
        let wrong = served.iter().find(|(sequence, hash)| {
            records.next().is_none_or(|record| record.header.sequence != *sequence || record.hash != *hash)
        });
        let number = operation.number;
        if let Some((sequence, _)) = wrong {
            found.push(format!(
                "operation {number} returned record {sequence} of task {task}, which differs from the log"
            ));
        } else if served.len() < EVENTS_READ
            && let Some(missing) =
                records.next().filter(|record| evidence.committed_at(record) < operation.issued)
        {
            let sequence = missing.header.sequence;
            found.push(format!(
                "operation {number} did not return record {sequence} of task {task}, which was committed"
            ));
        }
    }
    found
}
