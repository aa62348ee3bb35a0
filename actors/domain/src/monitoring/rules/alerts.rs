//! The tenants' alert rules and their raised alerts.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::limits::{ALERTS_MAX, ALERTS_RAISED_MAX};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::encoding::capability::Capability;
use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::monitoring::alert::{AlertEvent, AlertFinding, AlertRequest};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::footprint::{Counted, account};
use crate::tenants::rules::security::of;
use crate::tenants::rules::shards::Transfer;

/// A rule and its raised alerts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredAlert {
    /// The rule as JSON text.
    pub rule: Arc<str>,
    /// The rule's version, from 1.
    pub version: u32,
    /// When it last changed.
    pub updated_at: Timestamp,
    /// Who changed it.
    pub updated_by: Arc<str>,
    /// The raised alerts and when each was raised, by execution.
    pub raised: BTreeMap<Option<ExecutionId>, (Timestamp, AlertFinding)>,
}

footprint! {
    StoredAlert, 72 {
        heap: rule, updated_by, raised;
        flat: version, updated_at;
    }
}

/// Every tenant's alert rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alerts(Counted<(TenantId, Arc<str>), StoredAlert>);

account! {
    Alerts {
        counted: 0;
    }
}

impl Alerts {
    /// A tenant's rule.
    #[must_use]
    pub fn get(&self, tenant: TenantId, name: &str) -> Option<&StoredAlert> {
        self.0.get(&(tenant, name.into()))
    }

    /// A tenant's rules, by name.
    pub fn of(&self, tenant: TenantId) -> impl Iterator<Item = (&Arc<str>, &StoredAlert)> {
        of(&self.0, tenant)
    }

    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.0.retain(|(owner, _), _| *owner != tenant);
    }

    /// All rules, with their tenants.
    pub fn all(&self) -> impl Iterator<Item = (TenantId, &Arc<str>, &StoredAlert)> {
        self.0.iter().map(|((tenant, name), stored)| (*tenant, name, stored))
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        self.0.extend(transfer.entries(&source.0));
    }
}

impl ClusterState {
    /// The alert rules.
    #[must_use]
    pub fn alerts(&self) -> &Alerts {
        &self.alerts
    }

    pub(crate) fn evolve_alerts(&mut self, record: &Record, event: &AlertEvent) {
        let tenant = record.header.tenant;
        let at = record.header.at;
        let all = &mut self.alerts.0;
        match event {
            AlertEvent::Put { name, version, rule, .. } => {
                let stored = StoredAlert {
                    rule: rule.clone(),
                    version: *version,
                    updated_at: at,
                    updated_by: record.header.actor.clone(),
                    // Alerts raised by the previous rule do not carry over.
                    raised: BTreeMap::new(),
                };
                all.insert((tenant, name.clone()), stored);
            }
            AlertEvent::Deleted { name, .. } => drop(all.remove(&(tenant, name.clone()))),
            AlertEvent::Raised { name, finding, .. } => {
                if let Some(stored) = all.get_mut(&(tenant, name.clone())) {
                    stored.raised.insert(key_of(finding), (at, finding.clone()));
                }
            }
            AlertEvent::Settled { name, finding, .. } => {
                if let Some(stored) = all.get_mut(&(tenant, name.clone())) {
                    stored.raised.remove(&key_of(finding));
                }
            }
        }
    }
}

fn key_of(finding: &AlertFinding) -> Option<ExecutionId> {
    finding.about.map(|(_, execution)| execution)
}

impl ApplyContext<'_> {
    pub(crate) fn alert(&mut self, request: &AlertRequest) -> Result<Accepted, Rejection> {
        let tenant = self.tenant;
        let since = Since;
        let all = &self.replica.alerts;
        let find = |name: &Arc<str>| {
            all.get(tenant, name).ok_or_else(|| Rejection::NoSuchAlert { name: name.clone(), since: Since })
        };
        let event = match request {
            AlertRequest::Put { name, rule, .. } => {
                let before = all.get(tenant, name);
                if before.is_none() {
                    check_limit("alert rules", all.of(tenant).count() + 1, ALERTS_MAX)?;
                }
                let version = before.map_or(1, |stored| stored.version.saturating_add(1));
                AlertEvent::Put { name: name.clone(), version, rule: rule.clone(), since }
            }
            AlertRequest::Delete { name, .. } => {
                find(name)?;
                AlertEvent::Deleted { name: name.clone(), since }
            }
            AlertRequest::Raise { name, version, finding, .. } => {
                let stored = find(name)?;
                let is_known = stored.raised.contains_key(&key_of(finding));
                if stored.version != *version || is_known || stored.raised.len() >= ALERTS_RAISED_MAX {
                    return Ok(Accepted::Done);
                }
                AlertEvent::Raised { name: name.clone(), finding: finding.clone(), since }
            }
            AlertRequest::Settle { name, version, execution, reason, .. } => {
                let stored = find(name)?;
                let Some((_, finding)) = stored.raised.get(execution).filter(|_| stored.version == *version)
                else {
                    return Ok(Accepted::Done);
                };
                let reason = reason.as_ref().unwrap_or(&finding.reason).clone();
                AlertEvent::Settled {
                    name: name.clone(),
                    finding: AlertFinding { about: finding.about, reason },
                    since,
                }
            }
        };
        match &event {
            AlertEvent::Put { name, .. } => self.settle_alerts_of(name, "the rule was replaced"),
            AlertEvent::Deleted { name, .. } => self.settle_alerts_of(name, "the rule was deleted"),
            AlertEvent::Raised { .. } | AlertEvent::Settled { .. } => {}
        }
        self.record(tenant, Event::Alert(event));
        Ok(Accepted::Done)
    }

    /// Resolves every raised alert of a rule that is about to end.
    fn settle_alerts_of(&mut self, name: &Arc<str>, reason: &str) {
        if !self.replica.supports(Capability::AlertSettlement) {
            return;
        }
        let tenant = self.tenant;
        let raised =
            self.replica.alerts.get(tenant, name).into_iter().flat_map(|stored| stored.raised.values());
        let subjects: Vec<_> = raised.map(|(_, finding)| finding.about).collect();
        for about in subjects {
            let finding = AlertFinding { about, reason: reason.into() };
            self.record(
                tenant,
                Event::Alert(AlertEvent::Settled { name: name.clone(), finding, since: Since }),
            );
        }
    }
}
