//! A job that was lost twice shares its worker with no other in its first ten minutes. A job that was handed back is offered to
//! the next worker that has not tried it, and early to no other.

use std::collections::BTreeMap;

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Holder;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::messages::event::Event;
use escapement_domain::placement::lease::LeaseEvent;

use super::task_history::TaskHistories;
use crate::evidence::Evidence;

/// The wait that the manual states.
const ISOLATION_WAIT_MAX: Span = Span::minutes(10);

#[derive(Default)]
struct Job<'e> {
    holder: Option<&'e str>,
    losses: Vec<Timestamp>,
    tried_by: Vec<&'e str>,
    is_aside: bool,
}

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut jobs: BTreeMap<(TenantId, ExecutionId), Job<'_>> = BTreeMap::new();
    let mut format = 0;
    let mut last_offer = None;
    let mut found = Vec::new();
    for record in &evidence.records {
        let header = &record.header;
        if let Event::FormatAdopted(adopted, _) = record.event {
            format = adopted;
        }
        let Some(id) = record.event.execution() else { continue };
        let key = (header.tenant, id);

        if let Event::TaskStarted { holder: Holder::Outside { worker, .. }, .. } = &record.event {
            let job = jobs.remove(&key).unwrap_or_default();
            let needs_idle =
                matches!(job.losses[..], [_, .., last] if header.at.since(last) < ISOLATION_WAIT_MAX);
            for ((tenant, other_id), other) in &jobs {
                if *tenant != header.tenant
                    || !Capability::LeaseRules.is_in(format)
                    || header.command.is_none()
                {
                    continue;
                }
                let is_suspect = other.losses.len() >= 2;
                if other.holder == Some(worker) && (needs_idle || is_suspect) {
                    found.push(format!("{worker} holds {id} and {other_id}, of which one was lost twice"));
                }
                let is_untried = !other.tried_by.is_empty() && !other.tried_by.contains(&&**worker);
                if other.is_aside && is_untried && !is_suspect && last_offer != header.command {
                    found.push(format!("{worker} leased {id}, and was not offered {other_id}"));
                }
            }
            jobs.insert(key, Job { holder: Some(worker), ..job });
        }

        let Some(job) = jobs.get_mut(&key) else { continue };
        match (&record.event, record.event.lease_event()) {
            (_, Some((LeaseEvent::HandedBack { worker, .. }, ..))) => job.tried_by.push(worker),
            (_, Some((LeaseEvent::Offered(worker), ..))) => {
                last_offer = header.command;
                if !job.is_aside || job.tried_by.contains(&&**worker) {
                    found.push(format!("{id} was offered to {worker} before its delay had passed"));
                }
            }
            (Event::Agent(AgentEvent::Deferred { .. }, _), _) => job.is_aside = true,
            (Event::TaskRetry { .. }, _) => job.holder = None,
            (Event::TaskRequeued { cause, .. }, _) => {
                job.holder = None;
                job.is_aside = false;
                if cause.lost_token().is_some() && Capability::CountedLosses.is_in(format) {
                    job.losses.push(header.at);
                }
            }
            (
                Event::TaskCompleted { .. }
                | Event::TaskFailed { .. }
                | Event::TaskTimedOut { .. }
                | Event::TaskCancelled { .. }
                | Event::TaskLost { .. },
                _,
            ) => drop(jobs.remove(&key)),
            _ => {}
        }
    }
    found
}
