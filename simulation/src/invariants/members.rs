//! The invariant *members*: each attempt that starts with a share of a pool with members has one of them, which no other
//! holder has.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_domain::messages::event::Event;

use super::opened_rules::OpenedRules;
use super::task_history::TaskHistories;
use crate::evidence::Evidence;

type Pool = (TenantId, Arc<str>);

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut rules = OpenedRules::default();
    let mut members = BTreeMap::<Pool, &[Arc<str>]>::new();
    let mut claimed = BTreeMap::<ExecutionId, Vec<Arc<str>>>::new();
    let mut holders = BTreeMap::<(Pool, Arc<str>), ExecutionId>::new();
    let mut found = Vec::new();

    for record in &evidence.records {
        let tenant = record.header.tenant;
        let opened = rules.follow(&record.event);
        match &record.event {
            // What a call shares with its callers depends on them, which *capacity* models.
            Event::TaskScheduled { execution, binding, .. }
            | Event::TaskReopened { execution, binding, .. }
                if !execution.is_step() && binding.as_ref().is_none_or(|it| it.caller.is_none()) =>
            {
                let pools =
                    opened.iter().flat_map(|it| &it.claims).flat_map(|claims| claims.resources.keys());
                claimed.insert(*execution, pools.cloned().collect());
            }
            Event::PoolMembers { pool, members: all, .. } => {
                members.insert((tenant, pool.clone()), all);
            }
            Event::MembersAssigned { execution, members: assigned, .. } => {
                for (name, member) in assigned.iter() {
                    let pool = (tenant, name.clone());
                    if !members.get(&pool).is_some_and(|all| all.contains(member)) {
                        found.push(format!("{execution} gets {member}, which is no member of {name}"));
                    }
                    if let Some(other) = holders.insert((pool, member.clone()), *execution) {
                        found.push(format!(
                            "{execution} gets the member {member} of {name}, which {other} has"
                        ));
                    }
                }
            }
            Event::TaskStarted { execution, .. } => {
                for name in claimed.get(execution).into_iter().flatten() {
                    let has_members = members.get(&(tenant, name.clone())).is_some_and(|all| !all.is_empty());
                    if has_members
                        && !holders.iter().any(|(((_, pool), _), holder)| pool == name && holder == execution)
                    {
                        found.push(format!("{execution} starts without a member of {name}"));
                    }
                }
            }
            Event::TaskRetry { execution, .. }
            | Event::TaskRequeued { execution, .. }
            | Event::TaskCompleted { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. } => holders.retain(|_, holder| holder != execution),
            _ => {}
        }
    }
    found
}
