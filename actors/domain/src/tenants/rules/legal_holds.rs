//! The tenants' legal holds.
//!
//! Does not contain: retention, which checks the holds before it prunes anything.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::LEGAL_HOLDS_MAX;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::security::of;
use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::footprint::{Counted, account};
use crate::tenants::legal_hold::{LegalHold, LegalHoldEvent, LegalHoldRequest};
use crate::tenants::rules::shards::Transfer;

/// A hold and the user who placed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacedHold {
    /// The scope and reason of the hold.
    pub hold: LegalHold,
    /// When it took effect.
    pub placed_at: Timestamp,
    /// The user who did it.
    pub placed_by: Arc<str>,
}

footprint! {
    PlacedHold, 80 {
        heap: hold, placed_by;
        flat: placed_at;
    }
}

/// Every tenant's legal holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LegalHolds(Counted<(TenantId, Arc<str>), PlacedHold>);

account! {
    LegalHolds {
        counted: 0;
    }
}

impl LegalHolds {
    /// A tenant's holds, by name.
    pub fn of(&self, tenant: TenantId) -> impl Iterator<Item = (&Arc<str>, &PlacedHold)> {
        of(&self.0, tenant)
    }

    /// Whether nothing is held.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a tenant has any legal hold.
    #[must_use]
    pub fn has_any(&self, tenant: TenantId) -> bool {
        self.of(tenant).next().is_some()
    }

    /// Whether the history of a task is held.
    #[must_use]
    pub fn covers_task(&self, tenant: TenantId, task: TaskId) -> bool {
        self.of(tenant).any(|(_, placed)| placed.hold.task.is_none_or(|held| held == task))
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        self.0.extend(transfer.entries(&source.0));
    }

    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.0.retain(|(owner, _), _| *owner != tenant);
    }
}

impl ClusterState {
    /// The legal holds.
    #[must_use]
    pub fn legal_holds(&self) -> &LegalHolds {
        &self.legal_holds
    }

    pub(crate) fn evolve_legal_holds(&mut self, record: &Record, event: &LegalHoldEvent) {
        let tenant = record.header.tenant;
        let placed_at = record.header.at;
        match event {
            LegalHoldEvent::Placed { name, hold, .. } => {
                let placed_by = record.header.actor.clone();
                let placed = PlacedHold { hold: hold.clone(), placed_at, placed_by };
                self.legal_holds.0.insert((tenant, name.clone()), placed);
            }
            LegalHoldEvent::Released { name, .. } => {
                self.legal_holds.0.remove(&(tenant, name.clone()));
            }
        }
    }
}

impl ApplyContext<'_> {
    pub(crate) fn hold(&mut self, request: &LegalHoldRequest) -> Result<Accepted, Rejection> {
        let tenant = self.tenant;
        let since = Since;
        let holds = &self.replica.legal_holds;
        let exists = |name: &Arc<str>| holds.0.contains_key(&(tenant, name.clone()));
        let event = match request {
            LegalHoldRequest::Place { name, hold, .. } => {
                if !exists(name) {
                    check_limit("legal holds", holds.of(tenant).count() + 1, LEGAL_HOLDS_MAX)?;
                }
                LegalHoldEvent::Placed { name: name.clone(), hold: hold.clone(), since }
            }
            LegalHoldRequest::Release { name, .. } if exists(name) => {
                LegalHoldEvent::Released { name: name.clone(), since }
            }
            LegalHoldRequest::Release { name, .. } => {
                return Err(Rejection::NoSuchLegalHold { name: name.clone(), since });
            }
        };
        self.record(tenant, Event::LegalHold(event));
        Ok(Accepted::Done)
    }
}
