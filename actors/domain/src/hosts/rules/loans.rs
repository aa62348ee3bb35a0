//! The state of [loans](crate::hosts::loan): what may be lent, and how records change them.
//!
//! Invariant: a task's lent window names a host exactly while that host has a loan of the task.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::LENT_OCCURRENCES_MAX;
use escapement_base::timestamp::{Span, Timestamp};

use crate::encoding::capability::Capability;
use crate::hosts::AgentId;
use crate::hosts::loan::{
    LentOccurrence, LentWindow, Loan, LoanEvent, LoanFact, LoanObstacle, LoanPlan, Resumption,
};
use crate::hosts::protocol::WAIT_MAX;
use crate::messages::record::Record;
use crate::placement::ConcurrencyLimit;
use crate::state::ClusterState;
use crate::state::assertions::Asserted as _;
use crate::tasks::plan::{Timetable, TimetableError};
use crate::tasks::scheduling_rules::{SchedulingRules, Timing};
use crate::tasks::state::{Phase, Task};

/// An occurrence that is overdue by more than this is settled by the cluster before anything is lent.
const OVERDUE_MAX: Span = Span::seconds(1);
/// A loan is extended in steps of this fraction of `offline`, or of the most occurrences.
const STEPS: u16 = 8;

fn keys_of(agent: &AgentId) -> RangeInclusive<(AgentId, TaskId)> {
    (agent.clone(), TaskId(0))..=(agent.clone(), TaskId(u128::MAX))
}

/// The key of a task's open loan.
fn key_of(task: &Task) -> Option<(AgentId, TaskId)> {
    Some(((task.tenant, task.activity.lent.as_ref()?.host.clone()?), task.id))
}

impl ClusterState {
    /// A task's open loan, and its holder.
    #[must_use]
    pub fn loan_of(&self, task: &Task) -> Option<(&Arc<str>, &Arc<Loan>)> {
        let (((_, host), _), loan) = self.agents.loans.get_key_value(&key_of(task)?)?;
        Some((host, loan))
    }

    /// An agent's open loans, by task.
    pub fn loans_of<'a>(
        &'a self,
        agent: &AgentId,
    ) -> impl Iterator<Item = (TaskId, &'a Arc<Loan>)> + use<'a> {
        self.agents.loans.range(keys_of(agent)).map(|((_, task), loan)| (*task, loan))
    }

    /// The tasks with `offline` that name an agent.
    pub fn offline_tasks_of<'a>(&'a self, agent: &AgentId) -> impl Iterator<Item = &'a Task> + use<'a> {
        let keys = self.agents.offline_tasks.range(keys_of(agent));
        keys.filter_map(|((tenant, _), task)| self.task(*tenant, *task))
    }

    /// Why the occurrences of a task with `offline` cannot be lent now.
    #[must_use]
    pub fn loan_obstacle(&self, task: &Task) -> Option<LoanObstacle> {
        if task.phase() != Phase::Active || self.queue.is_suspended(task.tenant) {
            return Some(LoanObstacle::NotActive);
        }
        let agent = task.rules.borrower().and_then(|host| {
            let agent = self.agents.get(&(task.tenant, host.clone())).filter(|agent| !agent.is_revoked)?;
            let needs = task.rules.requirement.host()?;
            (needs.matches(host, &agent.labels) && agent.understands(needs)).then_some(agent)
        });
        match agent {
            None => Some(LoanObstacle::NoHost),
            Some(agent) if agent.is_drained => Some(LoanObstacle::Drained),
            Some(_) if self.security.is_disabled(task.tenant, &task.owner) => {
                Some(LoanObstacle::OwnerDisabled)
            }
            Some(_) => self.limit_on(task.tenant, &task.rules).map(LoanObstacle::Limited),
        }
    }

    /// Describes a limit of the tenant that applies to these rules, if there is one.
    #[must_use]
    pub fn limit_on(&self, tenant: TenantId, rules: &SchedulingRules) -> Option<String> {
        let exists = |limit: ConcurrencyLimit| self.queue.limit(tenant, &limit).is_some();
        let mut labels = rules.claims.iter().flat_map(|claims| &claims.labels);
        match labels.find(|label| exists(ConcurrencyLimit::Label(Arc::clone(label)))) {
            Some(label) => Some(format!("the label `{label}`")),
            None => exists(ConcurrencyLimit::Tenant).then(|| "the tenant".to_owned()),
        }
    }

    /// Whether a task's loan should be opened or extended, so that it lasts for `offline` after the next heartbeat.
    #[must_use]
    pub fn wants_loan(&self, task: &Task, now: Timestamp) -> bool {
        let horizon = now.plus(task.rules.offline.unwrap_or(Span::ZERO)).plus(WAIT_MAX);
        let has_room = self.room_in_loan(task) >= LENT_OCCURRENCES_MAX / usize::from(STEPS);
        self.unlent_from(task).is_some_and(|from| {
            let first = match self.loan_of(task).map(|(_, loan)| loan) {
                Some(loan) if task.next.is_some_and(|next| next <= loan.until) => loan.following,
                Some(loan) => loan.following.max(Some(from)),
                None => Some(from),
            };
            // The cluster alone knows which instants passed during a pause.
            let is_current = |first: Timestamp| {
                first > task.activity.resumed_at && first.plus(task.rules.jitter).plus(OVERDUE_MAX) > now
            };
            has_room && first.is_some_and(|first| first <= horizon && is_current(first))
        })
    }

    /// The latest end of a loan that is planned now.
    #[must_use]
    pub fn loan_horizon(offline: Span, now: Timestamp) -> Timestamp {
        now.plus(offline).plus(WAIT_MAX).plus(Span(offline.0 / u64::from(STEPS)))
    }

    /// Computes the next part of a task's loan. `None` if nothing can be lent.
    ///
    /// # Errors
    /// [`TimetableError`], which only a different release can resolve.
    pub fn plan_loan(&self, task: &Task, now: Timestamp) -> Result<Option<LoanPlan>, TimetableError> {
        let Some((from, offline)) = self.unlent_from(task).zip(task.rules.offline) else { return Ok(None) };
        let timetable = Timetable::of(task, self.calendars.named_by(task))?;
        let horizon = Self::loan_horizon(offline, now);
        let room = self.room_in_loan(task);
        let instants: Vec<Timestamp> = timetable.allowed(from, horizon).take(room).collect();
        let following =
            timetable.next_allowed_after(instants.last().copied().unwrap_or(Timestamp(from.0 - 1)));
        // The search for allowed instants is bounded, so the period ends where its result is certain.
        let until = match following {
            Some(following) => Some(horizon.min(Timestamp(following.0 - 1))),
            None => instants.last().copied(),
        };
        Ok(until.map(|until| LoanPlan { revision: self.revision(task), from, until, instants, following }))
    }

    /// Computes where a task's schedule continues if its host returns the instants after `through`.
    ///
    /// # Errors
    /// [`TimetableError`], which only a different release can resolve.
    pub fn plan_resumption(&self, task: &Task, through: Timestamp) -> Result<Resumption, TimetableError> {
        let after = self.resumes_after(task, through);
        let timetable = Timetable::of(task, self.calendars.named_by(task))?;
        let covered = self.repeated_time(task, &timetable).filter(|at| *at > after);
        let next = timetable.next_after(covered.unwrap_or(after));
        Ok(Resumption { revision: self.revision(task), after, next, covered })
    }

    /// The only instant of a date whose last lent occurrence the host has settled since the task was changed.
    fn repeated_time(&self, task: &Task, timetable: &Timetable) -> Option<Timestamp> {
        let (_, loan) = self.loan_of(task)?;
        let decided = loan.decided.filter(|at| *at > task.updated_at)?;
        if !self.supports(Capability::RunRoles)
            || task.rules.timing != Timing::Recurring
            || loan.task_version == task.version
        {
            return None;
        }

        let date = timetable.date_of(decided);
        let following = loan.pending.front().map(|it| it.at).or(loan.following);
        if following.is_some_and(|at| timetable.date_of(at) == date) {
            return None;
        }
        timetable.daily_instant_on(date)
    }

    /// The time after which the cluster fires a task whose host returns the instants after `through`.
    pub(super) fn resumes_after(&self, task: &Task, through: Timestamp) -> Timestamp {
        let decided = self.loan_of(task).and_then(|(_, loan)| loan.decided);
        through.max(task.updated_at).max(decided.unwrap_or(Timestamp::MIN))
    }

    /// The time from which a task's instants are neither lent nor settled, if they may be lent.
    pub(super) fn unlent_from(&self, task: &Task) -> Option<Timestamp> {
        let is_recalled = self.loan_of(task).is_some_and(|(_, loan)| loan.recalled_at.is_some());
        let next = task.next.filter(|_| !is_recalled && self.loan_obstacle(task).is_none())?;
        Some(task.activity.lent.as_ref().map_or(next, |window| next.max(window.until.plus(Span(1)))))
    }

    pub(super) fn room_in_loan(&self, task: &Task) -> usize {
        LENT_OCCURRENCES_MAX.saturating_sub(self.loan_of(task).map_or(0, |(_, loan)| loan.pending.len()))
    }

    /// Lists a task under the host of its rules, or no longer does.
    pub(crate) fn index_offline(
        &mut self,
        task: (TenantId, TaskId),
        rules: &SchedulingRules,
        is_listed: bool,
    ) {
        let Some(host) = rules.borrower() else { return };
        let key = ((task.0, host.clone()), task.1);
        if is_listed {
            self.agents.offline_tasks.insert(key);
        } else {
            self.agents.offline_tasks.remove(&key).asserted("a task that can be lent is listed");
        }
    }

    /// Forgets a task that is gone.
    pub(crate) fn forget_loan(&mut self, task: &Task) {
        self.index_offline((task.tenant, task.id), &task.rules, false);
        key_of(task).iter().for_each(|key| drop(self.agents.loans.remove(key)));
    }

    /// Drops the window of an ended loan, which would cover instants again after a clock correction.
    pub(crate) fn forget_ended_window(&mut self, slot: u32) {
        let has_ended = |task: &&mut Task| task.activity.lent.as_ref().is_some_and(|it| it.host.is_none());
        if let Some(task) = self.tasks.get_mut(slot).filter(has_ended) {
            task.activity.change(|activity| activity.lent = None);
        }
    }

    /// Removes the occurrence that a record gives its outcome: the first pending one.
    pub(crate) fn settle_lent(&mut self, slot: u32, runs: u32) {
        let Some(task) = self.tasks.get_mut(slot) else { return };
        task.runs = task.runs.saturating_add(runs);
        if let Some(loan) = key_of(task).and_then(|key| self.agents.loans.get_mut(&key)) {
            let loan = Arc::make_mut(loan);
            loan.decided = loan.pending.pop_front().map(|occurrence| occurrence.at);
        }
    }

    pub(super) fn evolve_loan(&mut self, record: &Record, event: &LoanEvent) {
        let Some(revision) = self.tasks.get(event.slot).map(|task| self.revision(task)) else { return };
        let Some(task) = self.tasks.get_mut(event.slot) else { return };
        let (loans, sequence) = (&mut self.agents.loans, record.header.sequence);
        let window = match &event.fact {
            LoanFact::Lent { host, instants, until, following, token_offset } => {
                let token = sequence + token_offset;
                let loan = loans.entry(((task.tenant, host.clone()), task.id)).or_insert_with(|| {
                    Arc::new(Loan {
                        id: token,
                        task_version: task.version,
                        revision,
                        rules: task.rules.clone(),
                        until: *until,
                        following: None,
                        pending: VecDeque::new(),
                        decided: task.activity.lent.as_ref().map(|earlier| earlier.until),
                        recalled_at: None,
                    })
                });
                let loan = Arc::make_mut(loan);
                loan.until = *until;
                loan.following = *following;
                loan.pending.extend(instants.iter().map(|at| LentOccurrence { at: *at, token }));
                Some(LentWindow { until: *until, host: Some(host.clone()), is_exact: true })
            }
            // Skips stay, because the end of the loan may return their instants.
            LoanFact::Passed { first, last, next, .. } => {
                task.note_passed(*first, *last);
                task.settled = *last;
                task.next = *next;
                return task.forget_early();
            }
            LoanFact::Recalled => {
                if let Some(loan) = key_of(task).and_then(|key| loans.get_mut(&key)) {
                    Arc::make_mut(loan).recalled_at = Some(record.header.at);
                }
                task.activity.lent.as_deref().map(|window| LentWindow { is_exact: false, ..window.clone() })
            }
            LoanFact::Ended { until, next } => {
                key_of(task).iter().for_each(|key| drop(loans.remove(key)));
                if next.is_some_and(|next| next <= task.settled) {
                    task.take_back_passed(*until);
                }
                task.next = *next;
                task.drop_settled_overrides();
                let window = LentWindow { until: *until, host: None, is_exact: false };
                (*until > record.header.at || next.is_some_and(|next| next <= *until)).then_some(window)
            }
        };
        task.activity.change(|activity| activity.lent = window.map(Box::new));
    }
}
