//! The tenants of all shards, with their load.
//!
//! Each shard reports at its own instant, so both parties of a move may claim a tenant, or neither.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency::join_few;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_domain::state::{CLUSTER_TENANT, ClusterState};
use escapement_domain::tenants::shard::{Location, Place, original_of};
use escapement_security::Permission;
use serde::{Deserialize, Serialize};

use super::{LinkStatus, MovePhase, MoveReport, MoveView, ShardService};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::QUARTER_HOUR;
use crate::context::shard_messages::{LinkError, LinkRequest};

/// How long the list waits for another shard.
const SHARD_TIMEOUT: Duration = Duration::from_secs(5);

/// A tenant's load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadView {
    /// Its tasks.
    pub tasks: u64,
    /// Its pending timers.
    pub timers: u64,
    /// Its open executions.
    pub open_executions: u64,
    /// The mean rate of its executions in this quarter of an hour and the previous one, if history can be read.
    pub fires_per_hour: Option<u64>,
    /// Bytes of its events on one node.
    pub stored_bytes: u64,
}

/// One shard's record of a tenant.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LocalTenant {
    name: Arc<str>,
    view: MoveView,
    is_paused: bool,
    load: Option<LoadView>,
    has_copy: bool,
}

/// A tenant in the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantView {
    /// Its name.
    pub name: Arc<str>,
    /// Where it is, and its last move.
    pub report: MoveReport,
    /// Whether it is still paused after an import.
    pub is_paused: bool,
    /// Its load, if its shard has reported it.
    pub load: Option<LoadView>,
    /// The shards on which moves have left a copy of its history.
    pub copies_on: Vec<Arc<str>>,
}

/// The tenants of all shards.
#[derive(Debug)]
pub struct Inventory {
    /// The tenants, by name.
    pub tenants: Vec<TenantView>,
    /// The shards, this one first, each with the reason why its tenants are missing.
    pub shards: Vec<(Arc<str>, Option<String>)>,
}

impl<'a> ShardService<'a> {
    /// Lists the tenants of this cluster and of all other shards.
    ///
    /// # Errors
    /// [`ServiceError`], only for a failure of this cluster.
    #[boxed('a)]
    pub async fn inventory(self, caller: &Caller) -> Result<Inventory, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        self.await_readable(caller.consistency).await?;
        let own = (self.deps.name.clone(), Ok(self.local_tenants()));
        let others = self.peers().into_iter().map(async |shard| {
            let tenants = tokio::time::timeout(SHARD_TIMEOUT, self.tenants_of(&shard)).await;
            (shard, tenants.unwrap_or_else(|_| Err("unreachable: timed out".into())))
        });
        let mut shards = Vec::new();
        let mut by_name: BTreeMap<Arc<str>, Vec<TenantView>> = BTreeMap::new();
        for (shard, tenants) in std::iter::once(own).chain(join_few(others).await) {
            shards.push((shard.clone(), tenants.as_ref().err().cloned()));
            for LocalTenant { name, view, is_paused, load, has_copy } in tenants.unwrap_or_default() {
                let report = MoveReport { shard: shard.clone(), view };
                let copies_on = has_copy.then(|| shard.clone()).into_iter().collect();
                by_name.entry(name.clone()).or_default().push(TenantView {
                    name,
                    report,
                    is_paused,
                    load,
                    copies_on,
                });
            }
        }
        let responded =
            shards.iter().filter(|(_, problem)| problem.is_none()).map(|(shard, _)| shard).collect();
        let tenants = by_name.into_values().flat_map(|views| merge(views, &responded)).collect();
        Ok(Inventory { tenants, shards })
    }

    async fn tenants_of(self, shard: &str) -> Result<Vec<LocalTenant>, String> {
        // The list already names the shard.
        let unreachable = |reason: String| {
            format!("unreachable: {}", reason.trim_start_matches(&format!("shard `{shard}`: ")))
        };
        match self.link_status(shard).await {
            LinkStatus::Linked => self
                .call_shard(shard, &LinkRequest::Inventory)
                .await
                .map_err(|error| unreachable(error.to_string())),
            LinkStatus::Refused(reason) => Err(format!("refused: {reason}")),
            LinkStatus::Unreachable(reason) => Err(unreachable(reason)),
        }
    }

    pub(super) async fn serve_inventory(self) -> Result<Vec<LocalTenant>, LinkError> {
        self.barrier().await?;
        Ok(self.local_tenants())
    }

    fn local_tenants(self) -> Vec<LocalTenant> {
        // History is read outside the lock on the state.
        let with_history = |(mut tenant, number): (LocalTenant, Option<TenantId>)| {
            if let (Some(load), Some(number)) = (&mut tenant.load, number) {
                load.stored_bytes = self.deps.read_models.stored_bytes(number);
                load.fires_per_hour = self.fires_per_hour(number);
            }
            tenant
        };
        self.deps.replica.read(known_tenants).into_iter().map(with_history).collect()
    }

    fn fires_per_hour(self, tenant: TenantId) -> Option<u64> {
        let now = self.unix_millis();
        let elapsed = QUARTER_HOUR.0 + now % QUARTER_HOUR.0;
        let [from, to] = [now.saturating_sub(elapsed), now].map(|at| Timestamp(0).plus(Span(at)));
        let quarter_hours = self.deps.read_models.quarter_hour_aggregates(tenant, (from, to)).ok()?;
        let fires: u64 =
            quarter_hours.iter().map(|(_, all)| all.count() - all.of_status(Status::Skipped)).sum();
        self.deps.read_models.complete().then_some(fires * Span::minutes(60).0 / elapsed)
    }
}

/// Every tenant that a cluster knows of, with the number of its current hash chain there.
fn known_tenants(cluster_state: &ClusterState) -> Vec<(LocalTenant, Option<TenantId>)> {
    let mut has_copy: BTreeMap<&str, bool> =
        cluster_state.residencies().keys().map(|name| (&**name, false)).collect_tree();
    for (number, chain) in (0..).map(TenantId).zip(cluster_state.tenants()) {
        let original = original_of(&chain.name);
        let is_empty = cluster_state.is_gone(number) || chain.head == cluster_state.chain_begin(number);
        *has_copy.entry(original.unwrap_or(&chain.name)).or_default() |=
            original.is_some() && !is_empty && !cluster_state.is_moving(number);
    }
    has_copy.retain(|name, _| *name != CLUSTER_TENANT && cluster_state.location(name) != Location::Unknown);
    let describe = |(name, has_copy): (&str, bool)| {
        let (state, chain) = match cluster_state.place(name) {
            Place::HandedOver(departure) if !departure.is_confirmed => {
                (cluster_state.for_attempts_of(name), Some(departure.number))
            }
            _ => (
                cluster_state,
                cluster_state.tenant_number(name).filter(|number| !cluster_state.is_gone(*number)),
            ),
        };
        let number = chain.and(state.tenant_number(name));
        let load = number.map(|number| LoadView {
            tasks: state.used(number).tasks,
            timers: state.timers_of(number).map(|(_, timers)| timers.count() as u64).sum(),
            open_executions: state.used(number).open_executions,
            ..LoadView::default()
        });
        let is_paused = number.is_some_and(|number| state.queue().is_suspended(number));
        (
            LocalTenant {
                name: name.into(),
                view: MoveView::of(cluster_state, name),
                is_paused,
                load,
                has_copy,
            },
            chain,
        )
    };
    has_copy.into_iter().map(describe).collect()
}

/// Combines the shards' records of one name. The result has several items only if the name is active twice.
fn merge(mut views: Vec<TenantView>, responded: &BTreeSet<&Arc<str>>) -> Vec<TenantView> {
    let mut copies_on: Vec<Arc<str>> = views.iter().flat_map(|it| it.copies_on.clone()).collect();
    copies_on.sort();
    views.iter_mut().for_each(|it| it.copies_on.clone_from(&copies_on));
    let is_settled = |it: &TenantView| it.load.is_some() && it.report.route().is_none();
    if views.iter().any(is_settled) {
        views.retain(is_settled);
        return views;
    }
    let best = views.into_iter().max_by_key(|it| {
        let MoveView { epoch, phase, .. } = it.report.view;
        (it.load.is_some(), epoch, phase == MovePhase::Arrived, phase != MovePhase::Moved)
    });
    let is_listed = |it: &TenantView| match it.report.view.phase {
        // Otherwise the name was assigned to a shard, and never used.
        MovePhase::Moved => !responded.contains(it.report.holder()) || !copies_on.is_empty(),
        _ => !it.report.view.is_deleted || !copies_on.is_empty(),
    };
    best.filter(is_listed).into_iter().collect()
}
