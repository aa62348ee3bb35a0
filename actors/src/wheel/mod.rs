//! The leader's timer wheel. It proposes due work and makes no decisions.
//!
//! A new leader waits for a read barrier and fills the wheel from the state, starting at each task's last
//! *settled* occurrence and never at the current time. Overdue occurrences are proposed immediately, under
//! the misfire policy. The records of applied entries keep the wheel current. Several batches may be in
//! flight, and in-flight work is not proposed again until its response arrives. If there is no response, the
//! state determines what is still due. Nothing fires while the disk is too full for new work; what became due
//! meanwhile is then settled by the misfire policy.
//!
//! Invariants: nothing is proposed before its time by this node's clock; only the leader proposes; a task
//! that cannot be planned, or only slowly, does not delay other tenants. Does not contain: any rule (see
//! [`plan`](escapement_domain::tasks::plan) and `decide`), or authoritative state: a dropped wheel is
//! refilled.

mod actor;
mod breakers;
mod business_days;
mod by_date;
mod calendars;
mod counters;
mod expiries;
mod filling;
mod incidents;
mod pauses;
mod planning;
mod pooled;
mod rate_limit;
mod replanning;
mod rewinding;
mod timers;
mod timetables;
mod unattended;
mod upkeep;
mod virtual_time;
mod wait_notes;

use std::fmt;
use std::sync::Arc;

pub(crate) use self::counters::WheelCounters;
pub use self::counters::WheelCounts;
pub use self::virtual_time::VirtualLeader;
pub use self::wait_notes::NOTE_RENEWAL;

use self::actor::WheelActor;
use crate::disk_space::DiskSpaceWatch;
use crate::local_replica::LocalReplica;
use crate::pool::Pool;
use crate::ports::{Clock, Log, Observer};
use crate::supervisor::Supervised;
use crate::worker::clocks::ClockWatch;

/// Dependencies of the wheel.
#[derive(Clone)]
pub struct WheelDependencies {
    /// The log of this node.
    pub log: Arc<dyn Log>,
    /// The replicated state.
    pub replica: Arc<LocalReplica>,
    /// This node's clock.
    pub clock: Arc<dyn Clock>,
    /// Whether this node may stamp.
    pub clocks: Arc<ClockWatch>,
    /// Checks for enough free disk space. Nothing fires without it.
    pub disk_space: Arc<DiskSpaceWatch>,
    /// Receives metrics.
    pub observer: Arc<dyn Observer>,
    /// Plans the tasks whose schedules can take long.
    pub pool: Pool,
    /// Returns the version of this node's time zone data, such as `2025b`. It may be updated at runtime.
    pub zone_data: Arc<dyn Fn() -> Arc<str> + Send + Sync>,
}

/// This node's timer wheel. It runs while the node is the leader.
#[derive(Clone)]
pub struct WheelHandle {
    counters: Arc<WheelCounters>,
    _actor: Supervised<WheelActor>,
}

impl fmt::Debug for WheelHandle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("WheelHandle").field("counts", &self.counts()).finish_non_exhaustive()
    }
}

impl WheelHandle {
    /// Starts the wheel on the current `LocalSet`.
    #[must_use]
    pub fn start(dependencies: WheelDependencies) -> Self {
        let counters = Arc::new(WheelCounters::default());
        let shared = counters.clone();
        let started_at = dependencies.clock.now();
        let actor = Supervised::start("wheel", move |lifeline| {
            WheelActor::new(dependencies.clone(), shared.clone(), started_at, lifeline)
        });
        Self { counters, _actor: actor }
    }

    /// Returns the counters since the wheel was started.
    #[must_use]
    pub fn counts(&self) -> WheelCounts {
        self.counters.counts()
    }
}
