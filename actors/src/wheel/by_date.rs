//! Proposes the dates that the state has asked for, and warns of deadlines that a predecessor or a step puts at risk.
//!
//! A search for such deadlines follows each change of the state, and the time at which the last search expects one.

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::dependencies::by_date::DateRequest;
use escapement_domain::messages::command::Request;
use escapement_domain::state::ClusterState;

/// The pauses between the steps of a search and between two searches, so that they cannot delay the fires.
const STEP_DELAY: Span = Span(50);
const SEARCH_DELAY: Span = Span::seconds(1);

#[derive(Debug)]
pub(super) struct DateChecks {
    /// No step is taken before this time.
    earliest: Timestamp,
    /// When a deadline can next be at risk; [`Timestamp::MIN`] if the state has changed since the last search began.
    at_risk: Option<Timestamp>,
    /// The task after which a search continues.
    after: Option<(TenantId, TaskId)>,
}

impl Default for DateChecks {
    fn default() -> Self {
        Self { earliest: Timestamp::MIN, at_risk: Some(Timestamp::MIN), after: None }
    }
}

impl DateChecks {
    pub(super) fn on_entry(&mut self) {
        self.at_risk = Some(Timestamp::MIN);
    }

    pub(super) fn due(&mut self, state: &ClusterState, now: Timestamp) -> Option<Request> {
        if state.has_date_questions() {
            return Some(DateRequest::Plan(state.date_plans()).into());
        }
        // The clock may have been set back.
        self.earliest = self.earliest.min(now.plus(SEARCH_DELAY));
        self.next_step(state).filter(|at| *at <= now)?;

        if self.after.is_none() {
            self.at_risk = None;
        }
        let search = state.deadlines_at_risk(self.after, now);
        self.at_risk = self.at_risk.into_iter().chain(search.next).min();
        self.after = search.after;
        self.earliest = now.plus(if self.after.is_some() { STEP_DELAY } else { SEARCH_DELAY });
        (!search.risks.is_empty()).then(|| DateRequest::Warn(search.risks).into())
    }

    fn next_step(&self, state: &ClusterState) -> Option<Timestamp> {
        let is_needed = state.deadlines().has_rules();
        let at = if self.after.is_some() { self.earliest } else { self.at_risk?.max(self.earliest) };
        is_needed.then_some(at)
    }

    pub(super) fn next(&self, state: &ClusterState) -> Option<Timestamp> {
        if state.has_date_questions() { Some(Timestamp::MIN) } else { self.next_step(state) }
    }
}
