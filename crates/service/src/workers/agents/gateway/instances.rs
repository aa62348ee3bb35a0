//! The instance that sent a request: its admission, its acceptances, and the timeouts of its attempts.

use std::collections::BTreeSet;

use escapement_base::codec::Since;
use escapement_base::limits::AGENT_CHANGES_PER_COMMAND_MAX;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Execution;
use escapement_domain::hosts::instance::{
    Acceptance, InstanceReport, InstanceRequest, KILL_TIMEOUT, Standing, TIMEOUT_MARGIN,
};
use escapement_domain::hosts::protocol::{Admission, Assignment, AttemptId};
use escapement_domain::hosts::{AgentId, AgentRequest};
use escapement_domain::state::ClusterState;

use super::batches::BatchPart;
use super::sync::Listed;
use crate::ServiceError;
use crate::workers::agents::AgentService;

/// The shortest time for which a request is held while an attempt is near its timeout.
const RECHECK_DELAY_MIN: Span = Span::seconds(2);

/// What one request says about its instance. That of an older release says nothing.
pub(super) struct InstanceExchange<'a> {
    pub(super) agent: &'a AgentId,
    pub(super) report: Option<InstanceReport>,
    pub(super) accepts: Vec<AttemptId>,
    /// The running attempts, each with whether the agent knows that it is overdue.
    pub(super) running: Vec<(AttemptId, bool)>,
}

fn request(request: InstanceRequest) -> AgentRequest {
    AgentRequest::Instance(request, Since)
}

/// The next step of a timeout, and the earliest time for it.
fn timeout_step(
    state: &ClusterState,
    (execution, token): AttemptId,
) -> Option<(&Execution, Acceptance, Timestamp)> {
    let open = state.execution(execution).filter(|open| open.grant().is_some_and(|it| it.token == token))?;
    // A Job has no supervisor that could hang, and its Pod may take long to go.
    let acceptance = state.acceptance(open).filter(|_| !state.runs_as_job(open))?;
    let due = match acceptance {
        Acceptance::Accepted { at, .. } => at.plus(open.rules.timeout).plus(TIMEOUT_MARGIN),
        Acceptance::Overdue(at) => at.plus(KILL_TIMEOUT),
        _ => return None,
    };
    Some((open, acceptance, due))
}

impl InstanceExchange<'_> {
    fn standing(&self, state: &ClusterState) -> Option<(Standing, u64)> {
        Some(state.standing_of(self.agent, self.report.as_ref()?.instance.id))
    }

    fn has_changes(&self, state: &ClusterState, now: Timestamp) -> bool {
        !state.instance_changes(self.agent, self.report.as_ref(), now).is_empty()
    }

    /// The sender's admission, if it does not get the agent's attempts and loans.
    pub(super) fn refusal(&self, state: &ClusterState) -> Option<Admission> {
        let (standing, probe) = self.standing(state)?;
        (!matches!(standing, Standing::Untracked | Standing::Current))
            .then(|| Admission::new(standing, probe, None))
    }

    /// The requests that accept attempts and enforce timeouts.
    pub(super) fn requests(&self, state: &ClusterState, now: Timestamp) -> Vec<AgentRequest> {
        let is_current = matches!(self.standing(state), Some((Standing::Current, _)));
        let Some(report) = self.report.as_ref().filter(|_| is_current) else { return Vec::new() };
        let is_due = |(id, is_asked): &(AttemptId, bool)| match timeout_step(state, *id) {
            Some((_, Acceptance::Overdue(_), due)) => *is_asked && now >= due,
            Some((open, _, due)) => now >= due && now >= due.plus(open.kill_grace()),
            None => false,
        };
        let overdue = self.running.iter().copied().filter(is_due).take(AGENT_CHANGES_PER_COMMAND_MAX);
        let overdue: Vec<_> = overdue.filter(|_| !Bug::UnenforcedTimeout.is_planted()).collect();
        let accepts = self.accepts.chunks(AGENT_CHANGES_PER_COMMAND_MAX);
        accepts
            .map(|ids| InstanceRequest::Accept {
                agent: self.agent.clone(),
                instance: report.instance.id,
                attempts: ids.to_vec(),
            })
            .chain(
                (!overdue.is_empty())
                    .then(|| InstanceRequest::Overdue { agent: self.agent.clone(), attempts: overdue }),
            )
            .map(request)
            .collect()
    }

    /// How long the request may be held, so that the next one arrives when a timeout is due.
    pub(super) fn wait_max(&self, state: &ClusterState, now: Timestamp) -> Option<Span> {
        let due = self.running.iter().filter_map(|(id, _)| Some(timeout_step(state, *id)?.2)).min()?;
        Some(due.since(now).max(RECHECK_DELAY_MIN))
    }

    /// Whether the sender must learn of a probe or of an overdue attempt, or report again.
    pub(super) fn has_news(&self, state: &ClusterState, now: Timestamp) -> bool {
        let has_probe =
            self.standing(state).map(|(_, probe)| probe) != self.report.as_ref().map(|it| it.probe);
        let is_overdue = |(id, is_asked): &(AttemptId, bool)| {
            !is_asked && matches!(timeout_step(state, *id), Some((_, Acceptance::Overdue(_), _)))
        };
        has_probe || self.has_changes(state, now) || self.running.iter().any(is_overdue)
    }

    /// Returns the sender's admission, and the attempts that must get no order. Those that another instance has
    /// accepted are marked like lent ones, so that every release reports them as lost unless it has them.
    pub(super) fn admit(
        &self,
        state: &ClusterState,
        attempts: &mut [Assignment],
        listed: &Listed,
        now: Option<Timestamp>,
    ) -> (Option<Admission>, BTreeSet<AttemptId>) {
        let mut admission =
            self.standing(state).map(|(standing, probe)| Admission::new(standing, probe, now));
        let own = self.report.as_ref().map(|report| report.instance.id);
        let mut without_order = BTreeSet::new();
        for attempt in attempts {
            let acceptance = state.execution(attempt.id.0).and_then(|open| state.acceptance(open));
            match (acceptance, &mut admission) {
                (None, _) | (Some(Acceptance::Offered), Some(_)) => continue,
                // An older release would start it without accepting it.
                (Some(Acceptance::Offered), None) => {}
                (Some(Acceptance::Accepted { instance, .. }), Some(admission))
                    if Some(instance) == own || Bug::ResentAttempt.is_planted() =>
                {
                    admission.accepted.push(attempt.id);
                    if Bug::ResentAttempt.is_planted() {
                        continue;
                    }
                }
                (Some(acceptance), admission) => {
                    let is_overdue = matches!(acceptance, Acceptance::Overdue(_));
                    admission.iter_mut().filter(|_| is_overdue).for_each(|it| it.overdue.push(attempt.id));
                    attempt.is_lent |= !listed.contains_key(&attempt.id);
                }
            }
            without_order.insert(attempt.id);
        }
        (admission, without_order)
    }
}

impl AgentService<'_> {
    /// Records what the sender says about itself, and returns its admission if it is not served. It sends no heartbeat, which would
    /// keep another instance's attempts alive.
    pub(super) async fn register_instance(
        self,
        exchange: &InstanceExchange<'_>,
    ) -> Result<Option<Admission>, ServiceError> {
        let replica = &self.deps.replica;
        let has_changes = replica.read(|state| exchange.has_changes(state, self.now()));
        let refusal = || replica.read(|state| exchange.refusal(state));
        if !has_changes && refusal().is_none() {
            return Ok(None);
        }
        let report = || {
            request(InstanceRequest::Report {
                agent: exchange.agent.clone(),
                report: exchange.report.clone(),
            })
        };
        let part = BatchPart { requests: Vec::from_iter(has_changes.then(report)), ..BatchPart::default() };
        self.await_applied(self.gateway.batcher.submit(part).await?.index).await?;
        Ok(refusal())
    }
}
