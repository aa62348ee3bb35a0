//! The commands about dates, and the work that follows a success or a published event.

use std::collections::BTreeMap;

use escapement_base::day::Day;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::json::{Json, quoted};
use escapement_base::planted::Bug;

use super::Offer;
use crate::dependencies::by_date::{
    AwaitedDate, DateEvent, DateRequest, PLANS_PER_COMMAND_MAX, RECALLED_MAX,
};
use crate::encoding::capability::Capability;
use crate::messages::response::{Accepted, Rejection};
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::budget::{JSON_BYTE_COST, Work};
use crate::tasks::sealed::Sealed;

/// The waits against which one record's worth of work matches an event.
const OFFERED_PER_TURN_MAX: usize = 256;
/// The waits that one [`DateRequest::Pass`] ends. Each of their records has the task's result.
const PASSED_PER_COMMAND_MAX: usize = 32;

impl Offer {
    /// The result of the steps that it ends.
    pub(super) fn document(&self) -> Sealed {
        let payload = self.payload.text().unwrap_or("null");
        let text = format!(r#"{{"name":{},"payload":{payload},"at":"{}"}}"#, quoted(&self.name), self.at);
        Sealed::in_clear(text.into_bytes())
    }
}

impl ApplyContext<'_> {
    pub(crate) fn date_request(&mut self, request: &DateRequest) -> Result<Accepted, Rejection> {
        match request {
            DateRequest::Plan(plans) => {
                check_limit("dates in one command", plans.len(), PLANS_PER_COMMAND_MAX)?;
                for plan in plans {
                    if self.replica.by_date.questions.contains_key(&(plan.tenant, (plan.sequence, plan.task)))
                    {
                        let planned = DateEvent::Planned {
                            task: plan.task,
                            sequence: plan.sequence,
                            answer: plan.answer.clone(),
                        };
                        self.record(plan.tenant, planned.into());
                    }
                }
            }
            DateRequest::Warn(risks) => {
                check_limit("warnings in one command", risks.len(), PLANS_PER_COMMAND_MAX)?;
                for (tenant, risk) in risks {
                    let key = (*tenant, risk.task);
                    // A watch reports its own deadline, but a step of a chain has none before it starts.
                    let is_watched = risk.execution.is_some() || self.replica.by_date.is_join(key);
                    if (self.at < risk.due || !is_watched) && self.replica.deadlines.may_warn(key, risk) {
                        self.record(*tenant, DateEvent::AtRisk(risk.clone()).into());
                    }
                }
            }
            DateRequest::Recall { task, successes } => {
                check_limit("successes in one command", successes.len(), RECALLED_MAX)?;
                if self.replica.by_date.unrecalled.contains_key(&(self.tenant, *task)) {
                    self.record(
                        self.tenant,
                        DateEvent::Recalled { task: *task, successes: successes.clone() }.into(),
                    );
                }
            }
            DateRequest::Continue { task, date, at } => {
                self.own_task(*task)?;
                // A date with several occurrences can have the outcome of another one.
                let day = self.replica.by_date.day((self.tenant, *task), *date);
                let is_new = self.replica.supports(Capability::RunRoles)
                    && day.is_none_or(|day| !day.continued.contains(at));
                if is_new || self.replica.outcome_for_date(self.tenant, *task, *date).is_none() {
                    self.record(
                        self.tenant,
                        DateEvent::Continued { task: *task, date: *date, at: *at }.into(),
                    );
                }
            }
            DateRequest::Rerun(rerun) => self.rerun(rerun)?,
            DateRequest::Pass(awaited, _) => self.pass_waits(*awaited),
            &DateRequest::Resolve { task, at, date, ref reason, as_of, since } => {
                self.check_unclaimed(task, &[at], as_of)?;
                self.resolve_occurrence(task, at, reason)?;

                let key = (self.tenant, task);
                let is_owed = self.replica.by_date.day(key, date).is_some_and(|day| day.rerun.is_some());
                if is_owed || self.replica.chains.graph().chained(self.tenant, task).is_some() {
                    self.record(self.tenant, DateEvent::GivenUp { task, date, at, since }.into());
                }
            }
        }
        Ok(Accepted::Done)
    }

    /// The leader repeats the request for the waits beyond the limit.
    fn pass_waits(&mut self, awaited: AwaitedDate) {
        if !self.replica.is_passable(self.tenant, awaited) {
            return;
        }

        let outcome = self.replica.outcome_for_date(self.tenant, awaited.task, awaited.date);
        let result = outcome.and_then(|outcome| outcome.result.clone());
        let steps = self.replica.workflows.steps_awaiting(self.tenant, awaited);
        for step in Vec::from_iter(steps.take(PASSED_PER_COMMAND_MAX)) {
            self.as_scheduler(|context| _ = context.end_wait(step, result.clone()));
        }
    }

    /// Ends the waits and starts the reruns that are due, and matches published events against waits.
    pub(crate) fn follow_dates(&mut self) {
        if !self.replica.by_date.left_over() {
            return;
        }

        let mut tenants = Vec::from_iter(self.replica.by_date.due.keys().map(|(tenant, _)| *tenant));
        tenants.dedup();
        self.take_turns(Work::Dates, tenants, Self::follow_date);
        self.take_turns(Work::Offers, self.replica.by_date.tenants_with_offers(), Self::offer_event);
    }

    /// Returns whether the tenant had something due.
    fn follow_date(&mut self, tenant: TenantId) -> bool {
        let first = self.replica.by_date.due.range((tenant, (TaskId(0), Day(i32::MIN)))..).next();
        let Some((&(_, (task, date)), ())) = first.filter(|((owner, _), ())| *owner == tenant) else {
            return false;
        };

        let waiting = self.replica.workflows.first_waiting_for(tenant, task, date);
        match self.replica.outcome_for_date(tenant, task, date).zip(waiting) {
            Some((outcome, step)) => self.end_wait(step, outcome.result.clone()),
            None => self.start_rerun((tenant, task), date),
        }
    }

    /// Matches a tenant's next event against some more waits. Returns whether it has one.
    fn offer_event(&mut self, tenant: TenantId) -> bool {
        let Some((sequence, offer)) = self.replica.by_date.next_offer(tenant) else { return false };
        let listeners = self.replica.workflows.listeners(tenant, &offer.name, offer.after);
        let most = if Bug::OverlookedWait.is_planted() { 1 } else { OFFERED_PER_TURN_MAX + 1 };
        let listeners = Vec::from_iter(listeners.take(most));
        let document = offer.document();
        self.charge(JSON_BYTE_COST * document.size());
        let event = document.text().and_then(Json::parse).unwrap_or_else(Json::null);
        let mut values = Json::Object(BTreeMap::from([("event".to_owned(), event)]));

        let work_end = self.work.get().saturating_add(self.budget_left(Work::Offers));
        let mut checked = 0;
        for &(run, step) in listeners.iter().take(OFFERED_PER_TURN_MAX) {
            if checked > 0 && self.work.get() >= work_end {
                break;
            }
            checked += 1;
            if let Some(task) = self.receiver((run, step), sequence, &mut values, document.size()) {
                self.record(tenant, DateEvent::Received { task, sequence, wait: (run, step) }.into());
            }
        }

        let after = (checked < listeners.len()).then(|| listeners[checked - 1]);
        self.record(tenant, DateEvent::Offered { sequence, after }.into());
        true
    }
}
