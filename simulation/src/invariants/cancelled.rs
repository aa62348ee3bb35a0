//! A cancelled attempt stops promptly.
//!
//! External workers are not checked: they learn of a cancellation only through heartbeats, and some are dead. Nor
//! are hosts, whose faults are not recorded as disturbances.

use std::collections::BTreeMap;

use escapement_base::identifier::ExecutionId;
use escapement_domain::messages::event::Event;

use super::overlap::ran_until;
use super::task_history::TaskHistories;
use crate::evidence::Evidence;
use crate::hosts::witnessed_host;
use crate::profile::{LEASE_MS, STOPPED_WITHIN_MS};
use crate::world::external_workers::EXTERNAL_NODE;

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let requested_at = cancel_requested(evidence);
    let mut found = Vec::new();
    let is_node = |node| node != EXTERNAL_NODE && witnessed_host(node).is_none();
    for attempt in evidence.attempts.iter().filter(|attempt| is_node(attempt.node)) {
        let Some(requested_at) = requested_at.get(&(attempt.execution, attempt.token)) else { continue };
        let execution = attempt.execution;
        let token = attempt.token;
        if attempt.started > requested_at + LEASE_MS {
            let late = attempt.started - requested_at;
            let at = evidence.epoch + attempt.started.cast_signed();
            found.push(format!(
                "execution {execution} started at {at}, {late} ms after it was cancelled, under token {token}"
            ));
        }
        let stopped = ran_until(evidence, attempt);
        let quiet = !evidence.disturbed(requested_at.cast_signed(), stopped.cast_signed());
        if quiet && stopped > requested_at + STOPPED_WITHIN_MS {
            let late = stopped - requested_at;
            found.push(format!("execution {execution} kept running for {late} ms after it was cancelled"));
        }
    }
    found
}

/// When cancellation was requested for each granted attempt, in simulated ms.
fn cancel_requested(evidence: &Evidence) -> BTreeMap<(ExecutionId, u64), u64> {
    let mut newest = BTreeMap::new();
    let mut cancel_requested = BTreeMap::new();
    for record in &evidence.records {
        match &record.event {
            Event::TaskStarted { execution, holder, .. } => {
                newest.insert(*execution, holder.token(record.header.sequence));
            }
            Event::TaskCancelRequested { execution, .. } => {
                if let Some(token) = newest.get(execution) {
                    cancel_requested.entry((*execution, *token)).or_insert(evidence.committed_at(record));
                }
            }
            _ => {}
        }
    }
    cancel_requested
}
