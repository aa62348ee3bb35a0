//! Monitors: jobs that run elsewhere and report by pings.

mod keys;
mod overview;
pub mod pings;
mod queued_pings;
mod tail;
mod views;

pub(crate) use self::keys::signed_task;
pub use self::keys::{PING_SECRET_PURPOSE, TENANT_KEY_LENGTH};
pub use self::overview::{MonitorOverview, MonitorQuery, OVERVIEW_MONITORS_MAX};
pub use self::pings::{PING_BODY_BYTES_MAX, PingReport, ping_caller};
pub use self::tail::OutputTail;
pub use self::views::{MonitorView, NOT_A_MONITOR};

crate::context::feature::feature_service! {
    /// Monitors: jobs that run elsewhere and report by pings.
    MonitorService, monitor_service
}
