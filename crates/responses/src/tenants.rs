//! Response types for tenants and their moves between shards.

use escapement_formats::string_enum;
use escapement_service::admin::shards::{LoadView, MovePhase, MoveReport, TenantView};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::OpenEnum;

string_enum! {
    /// How far a tenant's last move is.
    #[derive(Debug, Serialize, ToSchema)]
    pub enum TenantPhase {
        /// The tenant was never moved.
        Unmoved = "unmoved",
        /// It works on the source, while its history is copied.
        Copying = "copying",
        /// It is paused until the target takes over.
        HandedOver = "handed_over",
        /// It works on the target, while attempts finish on the source.
        Draining = "draining",
        /// Its last move or import has ended.
        Completed = "completed",
        /// Its last move was aborted or refused, and it works on the source.
        Aborted = "aborted",
        /// It is being imported from a file.
        Importing = "importing",
        /// In the list only: it was deleted, but copies of its history remain.
        Deleted = "deleted",
        /// In the list only: its shard has not reported it.
        Unknown = "unknown",
    }
}

impl From<&MoveReport> for TenantPhase {
    fn from(MoveReport { view, .. }: &MoveReport) -> Self {
        match view.phase {
            _ if view.is_deleted => Self::Deleted,
            MovePhase::Here if view.epoch == 0 => Self::Unmoved,
            MovePhase::Here => Self::Completed,
            MovePhase::Aborted => Self::Aborted,
            MovePhase::Arriving if view.peer.is_none() => Self::Importing,
            MovePhase::Copying | MovePhase::Arriving => Self::Copying,
            MovePhase::HandedOver => Self::HandedOver,
            MovePhase::Draining | MovePhase::Arrived => Self::Draining,
            MovePhase::Moved => Self::Unknown,
        }
    }
}

/// A tenant's last move.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TenantMove {
    /// The shard that has the tenant. It changes at the takeover.
    pub shard: String,
    /// How far the move is.
    #[schema(value_type = TenantPhase)]
    pub phase: OpenEnum<TenantPhase>,
    /// Grows with each move of the tenant; 0 before the first.
    pub epoch: u64,
    /// The source, during a move.
    #[schema(required = true)]
    pub source: Option<String>,
    /// The target, during a move and in the response to a request for one.
    #[schema(required = true)]
    pub target: Option<String>,
    /// The sequence number of the tenant's last event.
    pub events: u64,
    /// The sequence number of the last event that the target is known to have.
    pub copied_events: u64,
    /// The attempts that still run on the source's nodes after the handover.
    pub attempts_on_source: u64,
    /// What the move is waiting for, or why it was aborted.
    #[schema(required = true)]
    pub problem: Option<String>,
    /// In the response to a request for a move: what may not work on the target.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl From<MoveReport> for TenantMove {
    fn from(report: MoveReport) -> Self {
        let (source, target) = report.route().map(|(from, to)| (from.to_string(), to.to_string())).unzip();
        Self {
            shard: report.holder().to_string(),
            phase: TenantPhase::from(&report).into(),
            epoch: report.view.epoch,
            source,
            target,
            events: report.view.events.max(report.view.copied),
            copied_events: report.view.copied,
            attempts_on_source: report.view.attempts as u64,
            problem: report.view.problem,
            warnings: Vec::new(),
        }
    }
}

/// A tenant's load on its shard.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TenantLoad {
    /// The number of tasks.
    pub tasks: u64,
    /// The number of pending timers.
    pub timers: u64,
    /// The number of unfinished executions.
    pub open_executions: u64,
    /// The mean rate of executions over the last 15 to 30 minutes; null if the node cannot read its history.
    #[schema(required = true)]
    pub fires_per_hour: Option<u64>,
    /// The size of the tenant's events on one node's disk, in bytes.
    pub stored_bytes: u64,
}

impl From<LoadView> for TenantLoad {
    fn from(LoadView { tasks, timers, open_executions, fires_per_hour, stored_bytes }: LoadView) -> Self {
        Self { tasks, timers, open_executions, fires_per_hour, stored_bytes }
    }
}

/// A tenant and where it lives.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Tenant {
    /// Its name, as in its tokens.
    pub name: String,
    /// The name of its cluster.
    pub shard: String,
    /// How far its last move is.
    #[schema(value_type = TenantPhase)]
    pub phase: OpenEnum<TenantPhase>,
    /// The target, during a move.
    #[schema(required = true)]
    pub target: Option<String>,
    /// Whether it is still paused after an import.
    pub paused: bool,
    /// Its load; null if its shard has not reported it.
    #[schema(required = true)]
    pub load: Option<TenantLoad>,
    /// The shards on which moves have left a copy of its history.
    pub copies_on: Vec<String>,
}

impl From<TenantView> for Tenant {
    fn from(view: TenantView) -> Self {
        let TenantMove { shard, phase, target, .. } = view.report.into();
        Self {
            name: view.name.to_string(),
            shard,
            phase,
            target,
            paused: view.is_paused,
            load: view.load.map(Into::into),
            copies_on: view.copies_on.iter().map(ToString::to_string).collect(),
        }
    }
}

/// A shard that was queried for its tenants.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Shard {
    /// The name of its cluster.
    pub name: String,
    /// Why its tenants are missing: `unreachable` or `refused`, and the reason.
    #[schema(required = true)]
    pub problem: Option<String>,
}

/// A page of the tenants of all shards.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TenantList {
    /// The tenants on this page.
    pub items: Vec<Tenant>,
    /// Pass as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
    /// All shards, the responding one first.
    pub shards: Vec<Shard>,
}
