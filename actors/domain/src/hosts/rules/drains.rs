//! Drains of agents, which may have an end and a reason.
//!
//! Invariant: only an agent that is drained and not revoked has terms.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::limits::AGENT_CHANGES_PER_COMMAND_MAX;
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use super::Agents;
use crate::hosts::{AgentEvent, AgentId};
use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::state::apply::ApplyContext;
use crate::tasks::state::PauseTerms;

impl Agents {
    /// The end and the reason of an agent's drain.
    #[must_use]
    pub fn drain_terms(&self, id: &AgentId) -> &PauseTerms {
        self.drains.get(id).unwrap_or(&PauseTerms::NONE)
    }

    /// When the first drain ends. It reads all of them.
    #[must_use]
    pub fn next_drain_end(&self) -> Option<Timestamp> {
        self.drains.values().filter_map(|terms| terms.until).min()
    }

    pub(crate) fn set_drain_terms(&mut self, id: AgentId, terms: &PauseTerms) {
        if *terms == PauseTerms::NONE {
            self.drains.remove(&id);
        } else {
            self.drains.insert(id, terms.clone());
        }
    }
}

impl ApplyContext<'_> {
    /// Drains an agent and replaces its earlier terms. `None` undrains it.
    pub(crate) fn drain_agent(
        &mut self,
        name: &Arc<str>,
        terms: Option<&PauseTerms>,
    ) -> Result<Accepted, Rejection> {
        let drained = terms.is_some();
        if self.own_agent(name)?.is_drained != drained {
            self.record_agent(self.tenant, AgentEvent::Drained { name: name.clone(), drained });
        }

        if let Some(terms) = terms
            && terms != self.replica.agents.drain_terms(&(self.tenant, name.clone()))
        {
            let event = Event::DrainTerms { name: name.clone(), terms: terms.clone(), since: Since };
            self.record(self.tenant, event);
        }
        Ok(Accepted::Done)
    }

    /// The request names no agent, so a drain that was extended since the proposal stays.
    pub(crate) fn end_drains(&mut self, now: Timestamp) -> Accepted {
        let mut ended = Vec::new();
        for (id, terms) in &self.replica.agents.drains {
            if terms.until.is_some_and(|until| until <= now || Bug::ShortenedDrain.is_planted())
                && ended.len() < AGENT_CHANGES_PER_COMMAND_MAX
            {
                ended.push(id.clone());
            }
        }

        for (tenant, name) in ended {
            debug_assert!(self.replica.agents.get(&(tenant, name.clone())).is_some_and(|it| it.is_drained));
            self.record_agent(tenant, AgentEvent::Drained { name, drained: false });
        }
        Accepted::Done
    }
}
