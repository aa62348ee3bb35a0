//! The invariant *silent-timeouts*: the cluster ends an attempt on a silent host only under `if_offline: fail`, and only when the
//! attempt's supervisor has enforced its timeout.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::ExecutionId;
use escapement_domain::hosts::instance::TIMEOUT_MARGIN;
use escapement_domain::hosts::{AgentEvent, IfOffline};
use escapement_domain::messages::event::{Event, GiveUpCause};
use escapement_domain::messages::record::Record;

use super::opened_rules::OpenedRules;
use super::task_history::TaskHistories;
use crate::evidence::Evidence;

/// The executions that the cluster has ended on a silent host, by the log entry that did so.
pub(super) fn given_up(evidence: &Evidence) -> BTreeSet<(ExecutionId, u64)> {
    // Giving up closes the attempt's silence, in the same entry.
    let mut silences_closed = BTreeSet::new();
    let mut found = BTreeSet::new();

    for Record { header, event, .. } in &evidence.records {
        match event {
            Event::Agent(AgentEvent::Contact { execution, is_reachable: true, .. }, _) => {
                silences_closed.insert((*execution, header.log_index));
            }
            Event::TaskTimedOut {
                execution, cause: GiveUpCause::OutcomeUnknown, ended: Some(ended), ..
            } if ended.finished_at == header.at => {
                found.extend(silences_closed.take(&(*execution, header.log_index)));
            }
            _ => {}
        }
    }
    found
}

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let given_up = given_up(evidence);
    let mut rules = OpenedRules::default();
    let mut opened = BTreeMap::new();
    let mut accepted_at = BTreeMap::new();
    let mut found = Vec::new();

    for record in &evidence.records {
        if let Some((execution, rules)) = record.event.execution().zip(rules.follow(&record.event)) {
            opened.insert(execution, rules);
        }
        match &record.event {
            Event::Agent(AgentEvent::Acceptance { execution, is_overdue: false, .. }, _) => {
                accepted_at.insert(*execution, record.header.at);
            }
            Event::TaskTimedOut { execution, .. }
                if given_up.contains(&(*execution, record.header.log_index)) =>
            {
                let Some((rules, at)) = opened.get(execution).zip(accepted_at.get(execution)) else {
                    continue;
                };
                if record.header.at < at.plus(rules.timeout).plus(TIMEOUT_MARGIN) {
                    found.push(format!("{execution} is given up on a silent host while it may still run"));
                }
                if rules.requirement.host().is_none_or(|needs| needs.if_offline != IfOffline::Fail) {
                    found
                        .push(format!("{execution} is given up on a silent host without `if_offline: fail`"));
                }
            }
            _ => {}
        }
    }
    found
}
