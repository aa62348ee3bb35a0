//! The leader's table of contact with agents. Monotonic time is passed in as an argument.
//!
//! Heartbeats are known only here, so a new leader counts all silence from its election. Invariants: an attempt is
//! given up only after its supervisor's deadline has passed, and stays given up for the rest of the term. Does not
//! contain: clocks, the log, or mailboxes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::limits::AGENT_CHANGES_PER_COMMAND_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Execution;
use escapement_domain::hosts::instance::{
    Acceptance, InstanceRequest, Instances, RESPONSE_TIMEOUT, STALLS_PER_COMMAND_MAX,
};
use escapement_domain::hosts::protocol::AttemptId;
use escapement_domain::hosts::{AgentId, AgentRequest, reboot};
use escapement_domain::state::ClusterState;

/// How long an agent is silent before it is offline.
const OFFLINE_AFTER: Duration = Duration::from_secs(60);
/// The silence that counts towards an outage. Heartbeats are staggered, so agents that are cut off together do not
/// reach [`OFFLINE_AFTER`] together.
const OVERDUE_AFTER: Duration = Duration::from_secs(30);
/// The fewest overdue agents that suggest an outage of the cluster's own network.
const OUTAGE_AGENTS_MIN: usize = 5;
/// How much longer agents stay online during such an outage.
const OUTAGE_DELAY: Duration = Duration::from_secs(5 * 60);
/// How long an outage is assumed to last after most agents are back, so that the rest can reconnect.
const OUTAGE_TAIL: Duration = Duration::from_secs(30);
/// How long a silent agent keeps offers that other hosts could take. With the sweeps, that makes two to three seconds.
const MOVABLE_OFFER_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How often all agents are checked.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// What the state says about an attempt on an agent.
#[derive(Clone, Copy, Debug)]
struct AttemptState {
    id: AttemptId,
    silence_timeout: Duration,
    is_offered: bool,
    /// Whether it is an offer that another host could take, and has not been withdrawn early before.
    is_movable: bool,
    outlasts_silence: bool,
    is_unreachable: bool,
    reboots: bool,
    /// Whether it must end without a report from its host.
    is_overdue: bool,
    timeout: Duration,
}

/// Contact by agent, for one term.
#[derive(Debug, Default)]
pub(super) struct ContactTable {
    agents: BTreeMap<AgentId, Contact>,
    next_sweep: Duration,
    outage_until: Duration,
    /// The open executions with a withdrawn offer. Their next hosts get the full time, or slow hosts would pass them around.
    withdrawn: BTreeSet<ExecutionId>,
}

#[derive(Debug)]
struct Contact {
    /// When the last heartbeat was received, or else when this leader first saw the agent.
    silent_since: Duration,
    /// Whether this leader has received a heartbeat.
    has_heartbeat: bool,
    attempts: BTreeMap<AttemptId, WatchedAttempt>,
}

#[derive(Clone, Copy, Debug)]
struct WatchedAttempt {
    first_seen: Duration,
    is_given_up: bool,
}

/// The changes of condition that a sweep found.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Findings {
    online: Vec<(AgentId, bool)>,
    silent: Vec<AttemptId>,
    reached: Vec<AttemptId>,
    unaccepted: Vec<AttemptId>,
    stalled: Vec<ExecutionId>,
    overdue: Vec<(AgentId, AttemptId)>,
    /// The numbers of overdue and of online agents, if an outage has just begun.
    pub(super) outage: Option<(usize, usize)>,
}

impl Findings {
    /// The requests that record them. Agents go offline first, so that a lost attempt is not granted to them again.
    pub(super) fn requests(&self) -> Vec<AgentRequest> {
        let online = self.online.chunks(AGENT_CHANGES_PER_COMMAND_MAX);
        let reached = self.reached.chunks(AGENT_CHANGES_PER_COMMAND_MAX);
        let unaccepted = self.unaccepted.chunks(AGENT_CHANGES_PER_COMMAND_MAX);
        let stalled = self.stalled.chunks(STALLS_PER_COMMAND_MAX);
        let mut requests: Vec<AgentRequest> = online
            .map(|changes| AgentRequest::SetOnline(changes.to_vec()))
            .chain(
                unaccepted.map(|ids| AgentRequest::Instance(InstanceRequest::Withdraw(ids.to_vec()), Since)),
            )
            .chain(silence_requests(&self.silent))
            .chain(reached.map(|ids| AgentRequest::SetContact { silent: Vec::new(), reached: ids.to_vec() }))
            .chain(stalled.map(|ids| AgentRequest::Instance(InstanceRequest::EndStalls(ids.to_vec()), Since)))
            .collect();
        for (agent, id) in &self.overdue {
            requests.push(AgentRequest::Instance(
                InstanceRequest::Overdue { agent: agent.clone(), attempts: vec![(*id, false)] },
                Since,
            ));
        }
        requests
    }
}

/// The requests that record the silence of attempts.
pub(super) fn silence_requests(silent: &[AttemptId]) -> impl Iterator<Item = AgentRequest> {
    let chunks = silent.chunks(AGENT_CHANGES_PER_COMMAND_MAX);
    chunks.map(|ids| AgentRequest::SetContact { silent: ids.to_vec(), reached: Vec::new() })
}

fn has_other_host(state: &ClusterState, open: &Execution, holder: &AgentId) -> bool {
    let Some(needs) = open.rules.requirement.host().filter(|_| !state.is_bound(open)) else { return false };
    let takes_work = |host: &AgentId| state.instances(host).is_none_or(Instances::takes_work);
    state.queue().available_hosts(open.tenant, needs).any(|host| host != holder && takes_work(host))
}

impl ContactTable {
    /// Records heartbeats. If one changes a condition, the next sweep is not delayed.
    pub(super) fn receive(&mut self, state: &ClusterState, agents: &[AgentId], now: Duration) {
        for id in agents {
            self.record_heartbeat(id, now);
            let Some(agent) = state.agents().get(id) else { continue };
            if !agent.is_online || agent.held.values().any(|held| held.is_unreachable) {
                self.next_sweep = now;
            }
        }
    }

    /// The attempts of these agents that this leader has given up.
    pub(super) fn given_up(&self, agents: &[AgentId]) -> Vec<AttemptId> {
        let attempts = agents.iter().filter_map(|id| self.agents.get(id)).flat_map(|it| &it.attempts);
        attempts.filter(|(_, watched)| watched.is_given_up).map(|(id, _)| *id).collect()
    }

    /// Syncs the table with the state. Returns each change of condition repeatedly, until the state records it.
    pub(super) fn sweep(&mut self, state: &ClusterState, now: Duration, wall_clock: Timestamp) -> Findings {
        if now < self.next_sweep {
            return Findings::default();
        }
        self.next_sweep = now + SWEEP_INTERVAL;
        let mut withdrawn = std::mem::take(&mut self.withdrawn);
        withdrawn.retain(|execution| state.execution(*execution).is_some());
        let agents = state.agents().iter().map(|(id, agent)| {
            let attempts = agent.held.iter().filter_map(|(execution, held)| {
                let open = state.execution(*execution)?;
                let is_offered = state.acceptance(open) == Some(Acceptance::Offered);
                Some(AttemptState {
                    id: (open.id, open.grant()?.token),
                    silence_timeout: open.rules.silence_timeout().into(),
                    is_offered,
                    is_movable: is_offered
                        && !withdrawn.contains(execution)
                        && has_other_host(state, open, id),
                    outlasts_silence: state.outlasts_silence(open),
                    is_unreachable: held.is_unreachable,
                    reboots: open.rules.requirement.reboots(),
                    is_overdue: state.is_reboot_overdue(open, wall_clock)
                        || state.is_silent_past_timeout(open, wall_clock),
                    timeout: open.rules.timeout.into(),
                })
            });
            // The state does not record the connection of a revoked agent.
            (id, (!agent.is_revoked).then_some(agent.is_online), attempts)
        });
        let findings =
            Findings { stalled: state.stalled_runs(wall_clock).collect(), ..self.check(agents, now) };
        withdrawn.extend(findings.unaccepted.iter().map(|(execution, _)| *execution));
        self.withdrawn = withdrawn;
        if self.agents.len() > state.agents().iter().len() {
            self.agents.retain(|id, _| state.agents().get(id).is_some());
        }
        findings
    }

    fn record_heartbeat(&mut self, id: &AgentId, now: Duration) {
        let contact = self.contact(id, now);
        contact.silent_since = contact.silent_since.max(now);
        contact.has_heartbeat = true;
    }

    fn contact(&mut self, id: &AgentId, now: Duration) -> &mut Contact {
        let new = || Contact { silent_since: now, has_heartbeat: false, attempts: BTreeMap::new() };
        self.agents.entry(id.clone()).or_insert_with(new)
    }

    /// Checks agents, each with whether it is online and its attempts.
    fn check<'a>(
        &mut self,
        agents: impl Iterator<Item = (&'a AgentId, Option<bool>, impl Iterator<Item = AttemptState>)>,
        now: Duration,
    ) -> Findings {
        let mut findings = Findings::default();
        let (mut online, mut overdue) = (0, Vec::new());
        for (id, is_online, attempts) in agents {
            let contact = self.contact(id, now);
            contact.check_attempts(id, attempts, now, &mut findings);
            let silence = now.saturating_sub(contact.silent_since);
            online += usize::from(is_online == Some(true));
            match is_online {
                Some(true) if silence >= OVERDUE_AFTER => overdue.push((id, silence)),
                Some(false) if contact.has_heartbeat && silence < OFFLINE_AFTER => {
                    findings.online.push((id.clone(), true));
                }
                _ => {}
            }
        }
        if overdue.len() >= OUTAGE_AGENTS_MIN && overdue.len() * 2 > online {
            findings.outage = (now >= self.outage_until).then_some((overdue.len(), online));
            self.outage_until = now + OUTAGE_TAIL;
        }
        let limit = if now < self.outage_until { OFFLINE_AFTER + OUTAGE_DELAY } else { OFFLINE_AFTER };
        let offline = overdue.into_iter().filter(|(_, silence)| *silence >= limit);
        findings.online.extend(offline.map(|(id, _)| (id.clone(), false)));
        findings
    }
}

impl Contact {
    fn check_attempts(
        &mut self,
        agent: &AgentId,
        attempts: impl Iterator<Item = AttemptState>,
        now: Duration,
        findings: &mut Findings,
    ) {
        let known = std::mem::take(&mut self.attempts);
        let mut neglected = Vec::new();
        let mut are_offers_movable = true;
        for attempt in attempts {
            let new = WatchedAttempt { first_seen: now, is_given_up: false };
            let mut watched = known.get(&attempt.id).copied().unwrap_or(new);
            let allowed = attempt.silence_timeout;
            if attempt.is_offered && now >= watched.first_seen + Duration::from(RESPONSE_TIMEOUT) {
                findings.unaccepted.push(attempt.id);
            } else if attempt.is_offered
                && now >= self.silent_since.max(watched.first_seen) + MOVABLE_OFFER_TIMEOUT
            {
                neglected.push(attempt.id);
            }
            are_offers_movable &= attempt.is_movable || !attempt.is_offered;

            let may_be_silent = attempt.is_offered || attempt.reboots && attempt.outlasts_silence;
            let is_silent = !may_be_silent && now >= self.silent_since.max(watched.first_seen) + allowed;
            watched.is_given_up |= is_silent && !attempt.outlasts_silence;
            if watched.is_given_up || (is_silent && !attempt.is_unreachable) {
                findings.silent.push(attempt.id);
            } else if attempt.is_unreachable && self.has_heartbeat && now < self.silent_since + allowed {
                findings.reached.push(attempt.id);
            }

            // The host may have returned in time, while the cluster had no leader.
            let could_report = now >= watched.first_seen + attempt.timeout.min(reboot::REPORT_TIMEOUT.into());
            // A host that is back reports the attempt itself. If that was overdue by then, a loss would count as a timeout.
            let is_back = !attempt.reboots && findings.reached.last() == Some(&attempt.id);
            if attempt.is_overdue && could_report && !is_back {
                findings.overdue.push((agent.clone(), attempt.id));
            }
            self.attempts.insert(attempt.id, watched);
        }

        // A withdrawal takes all offers from the agent, and one without another host might then fail.
        if are_offers_movable {
            findings.unaccepted.extend(neglected);
        }
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::identifier::TenantId;

    use super::*;

    const ID: AttemptId = (ExecutionId(1), 7);
    /// It is silent after 13 s.
    const UNBOUND: AttemptState = AttemptState {
        id: ID,
        silence_timeout: Duration::from_secs(13),
        is_offered: false,
        is_movable: false,
        outlasts_silence: false,
        is_unreachable: false,
        reboots: false,
        is_overdue: false,
        timeout: Duration::from_secs(600),
    };
    const BOUND: AttemptState = AttemptState { outlasts_silence: true, ..UNBOUND };
    const UNREACHABLE: AttemptState = AttemptState { is_unreachable: true, ..BOUND };

    fn agent(number: usize) -> AgentId {
        (TenantId::CLUSTER, format!("web-{number}").into())
    }

    fn heartbeat(table: &mut ContactTable, number: usize, second: u64) {
        table.record_heartbeat(&agent(number), Duration::from_secs(second));
    }

    fn check_attempt(table: &mut ContactTable, attempt: AttemptState, second: u64) -> Findings {
        table.check([(&agent(0), Some(true), [attempt].into_iter())].into_iter(), Duration::from_secs(second))
    }

    fn check_idle(table: &mut ContactTable, count: usize, is_online: bool, second: u64) -> Findings {
        let ids: Vec<AgentId> = (0..count).map(agent).collect();
        let agents = ids.iter().map(|id| (id, Some(is_online), std::iter::empty()));
        table.check(agents, Duration::from_secs(second))
    }

    #[test]
    fn a_silent_attempt_is_not_overdue_once_its_host_is_back() {
        let attempt = AttemptState { is_overdue: true, timeout: Duration::from_secs(1), ..UNREACHABLE };
        let mut table = ContactTable::default();
        check_attempt(&mut table, attempt, 100);
        assert_eq!(check_attempt(&mut table, attempt, 130).overdue, [(agent(0), ID)]);
        heartbeat(&mut table, 0, 131);
        assert_eq!(
            check_attempt(&mut table, attempt, 131),
            Findings { reached: vec![ID], ..Findings::default() }
        );
    }

    #[test]
    fn an_attempt_is_given_up_after_its_timeout_and_the_margin_and_stays_so() {
        let mut table = ContactTable::default();
        check_attempt(&mut table, UNBOUND, 100);
        heartbeat(&mut table, 0, 105);
        assert_eq!(check_attempt(&mut table, UNBOUND, 117), Findings::default());
        assert_eq!(table.given_up(&[agent(0)]), []);
        assert_eq!(check_attempt(&mut table, UNBOUND, 118).silent, [ID]);
        heartbeat(&mut table, 0, 119);
        assert_eq!(table.given_up(&[agent(0)]), [ID]);
        assert_eq!(check_attempt(&mut table, UNBOUND, 120).silent, [ID]);
    }

    #[test]
    fn a_new_attempt_gets_its_full_timeout_however_old_the_last_heartbeat_is() {
        let mut table = ContactTable::default();
        heartbeat(&mut table, 0, 0);
        assert_eq!(check_attempt(&mut table, UNBOUND, 19), Findings::default());
        assert_eq!(check_attempt(&mut table, UNBOUND, 31), Findings::default());
        assert_eq!(check_attempt(&mut table, UNBOUND, 32).silent, [ID]);
    }

    #[test]
    fn an_offer_is_withdrawn_after_ten_seconds_despite_heartbeats_and_is_never_lost() {
        let (mut table, offered) = (ContactTable::default(), AttemptState { is_offered: true, ..UNBOUND });
        check_attempt(&mut table, offered, 0);
        heartbeat(&mut table, 0, 8);
        assert_eq!(check_attempt(&mut table, offered, 9), Findings::default());
        for second in [10, 25] {
            let withdrawn = Findings { unaccepted: vec![ID], ..Findings::default() };
            assert_eq!(check_attempt(&mut table, offered, second), withdrawn);
        }
    }

    #[test]
    fn a_silent_agent_loses_its_offers_early_only_if_all_can_move() {
        let fixed = AttemptState { id: (ExecutionId(2), 8), is_offered: true, ..UNBOUND };
        let movable = AttemptState { id: ID, is_movable: true, ..fixed };
        let mut table = ContactTable::default();
        let mut check = |attempts: &[AttemptState], heartbeat_at: u64, second: u64| {
            heartbeat(&mut table, 0, heartbeat_at);
            let host = agent(0);
            let agents = [(&host, Some(true), attempts.iter().copied())];
            table.check(agents.into_iter(), Duration::from_secs(second)).unaccepted
        };

        assert_eq!(check(&[movable], 0, 0), []);
        assert_eq!(check(&[movable], 1, 2), [], "the agent is in contact");
        assert_eq!(check(&[movable, fixed], 1, 3), []);
        assert_eq!(check(&[movable], 1, 4), [ID]);
    }

    #[test]
    fn a_rebooting_host_may_be_silent_and_a_new_leader_lets_it_report() {
        let mut table = ContactTable::default();
        let overdue = AttemptState { reboots: true, is_overdue: true, ..BOUND };
        check_attempt(&mut table, overdue, 0);
        assert_eq!(check_attempt(&mut table, overdue, 29), Findings::default());
        assert_eq!(check_attempt(&mut table, overdue, 30).overdue, [(agent(0), ID)]);
    }

    #[test]
    fn a_bound_attempt_is_reported_once_and_reached_again() {
        let mut table = ContactTable::default();
        check_attempt(&mut table, BOUND, 0);
        assert_eq!(check_attempt(&mut table, BOUND, 13).silent, [ID]);
        assert_eq!(check_attempt(&mut table, UNREACHABLE, 14), Findings::default());
        assert_eq!(table.given_up(&[agent(0)]), []);
        heartbeat(&mut table, 0, 15);
        assert_eq!(check_attempt(&mut table, UNREACHABLE, 15).reached, [ID]);
    }

    #[test]
    fn an_unreachable_attempt_is_given_up_once_it_is_cancelled() {
        let mut table = ContactTable::default();
        assert_eq!(check_attempt(&mut table, UNREACHABLE, 0), Findings::default());
        let cancelled = AttemptState { outlasts_silence: false, ..UNREACHABLE };
        assert_eq!(check_attempt(&mut table, cancelled, 13).silent, [ID]);
        assert_eq!(table.given_up(&[agent(0)]), [ID]);
    }

    #[test]
    fn an_agent_goes_offline_after_a_minute_and_online_only_with_a_heartbeat() {
        let mut table = ContactTable::default();
        check_idle(&mut table, 1, true, 100);
        assert_eq!(check_idle(&mut table, 1, true, 159), Findings::default());
        assert_eq!(check_idle(&mut table, 1, true, 160).online, [(agent(0), false)]);
        let mut successor = ContactTable::default();
        assert_eq!(check_idle(&mut successor, 1, false, 170), Findings::default());
        heartbeat(&mut successor, 0, 171);
        assert_eq!(check_idle(&mut successor, 1, false, 171).online, [(agent(0), true)]);
    }

    #[test]
    fn agents_that_go_silent_together_stay_online_for_five_more_minutes() {
        let mut table = ContactTable::default();
        (0..6).for_each(|number| heartbeat(&mut table, number, 4 * number as u64));
        assert_eq!(
            check_idle(&mut table, 6, true, 60),
            Findings { outage: Some((6, 6)), ..Findings::default() }
        );
        for second in 61..360 {
            assert_eq!(check_idle(&mut table, 6, true, second), Findings::default());
        }
        assert_eq!(check_idle(&mut table, 6, true, 360).online, [(agent(0), false)]);
    }

    #[test]
    fn half_of_the_agents_are_no_outage() {
        let mut table = ContactTable::default();
        check_idle(&mut table, 10, true, 0);
        (0..5).for_each(|number| heartbeat(&mut table, number, 50));
        let findings = check_idle(&mut table, 10, true, 60);
        assert_eq!((findings.online.len(), findings.outage), (5, None));
    }
}
