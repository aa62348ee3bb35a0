//! The names that release 0.1.0 had for items that were renamed or moved since. Each module re-exports its old
//! names from here, and each old method forwards to the new one.

use std::ops::Range;
use std::sync::Arc;

use crate::codec::CodecError;
use crate::command::WorkerCapabilities;
use crate::identifier::{TaskId, TenantId};
use crate::record::Record;
use crate::replica::Replica;
use crate::replica::bloom_index::BloomQuery;
use crate::replica::legal_holds::LegalHolds;
use crate::replica::placement::{ConcurrencyLimit, LimitState, Queue};
use crate::security::KeyLimits;
use crate::task::definition::DefinitionHeader;
use crate::task::plan::TimetableError;
use crate::task::rules::{Requirement, Rules};
use crate::task::sealed::Sealed;
use crate::task::state::Task;
use crate::timestamp::Stamp;

/// Declares a released constant that a [capability](crate::capability) has replaced.
macro_rules! format_constant {
    ($name:ident = $capability:ident) => {
        #[doc(hidden)]
        pub const $name: u8 = crate::capability::Capability::$capability.since();
    };
}
pub(crate) use format_constant;

pub(crate) mod in_root {
    #[doc(hidden)]
    pub use crate::{response as answer, sparse_box as rare};
}

pub(crate) mod in_codec {
    #[doc(hidden)]
    pub use crate::codec::decode_prefix as decode_beginning;
}

pub(crate) mod in_command {
    #[doc(hidden)]
    pub use crate::command::{
        ExecutionClaim as Taking, ExecutionSelection as Choice, SkippedRange as Passed,
        SkippedRangeCause as PassedCause, WorkerCapabilities as Offers,
    };
}

pub(crate) mod in_execution_decide {
    #[doc(hidden)]
    pub use crate::execution::decide::{revoked as taken_back, timer_expired as wait_over};
}

pub(crate) mod in_json {
    #[doc(hidden)]
    pub use crate::json::InsertError as NoPlace;
}

pub(crate) mod in_limits {
    #[doc(hidden)]
    pub use crate::limits::{
        API_KEY_USE_RECORD_INTERVAL as API_KEY_USE_NOTED,
        EVENT_EXECUTIONS_LISTED_MAX as EVENT_EXECUTIONS_TOLD_MAX, PAUSE_CATCH_UP_MAX as PAUSE_REACH_MAX,
        REVOKED_TOKEN_GRACE as TOKEN_KEPT_REVOKED,
    };
}

pub(crate) mod in_replica {
    #[doc(hidden)]
    pub use crate::replica::QuotaUsage as Used;
}

pub(crate) mod in_replica_bloom_index {
    #[doc(hidden)]
    pub use crate::replica::bloom_index::BloomQuery as Wanted;
}

pub(crate) mod in_replica_chains {
    #[doc(hidden)]
    pub use crate::replica::chains::StepOutcome as End;
}

pub(crate) mod in_replica_placement {
    #[doc(hidden)]
    pub use crate::replica::placement::{
        ConcurrencyLimit as Gate, LimitState as Stock, OVERTAKES_MAX as PASSED_MAX, QueueSnapshot as Kept,
    };
}

pub(crate) mod in_replica_window {
    #[doc(hidden)]
    pub use crate::replica::window::CommandTimes as Moments;
}

pub(crate) mod in_response {
    #[doc(hidden)]
    pub use crate::response::CommandResponse as Answer;
}

pub(crate) mod in_schedule {
    #[doc(hidden)]
    pub use crate::schedule::{DisplayedInstant as Occasion, ScheduleFieldError as ScheduleFault};
}

pub(crate) mod in_sparse_box {
    #[doc(hidden)]
    pub use crate::sparse_box::{Sparse as Seldom, SparseBox as Rare};
}

pub(crate) mod in_task_clock_skew {
    #[doc(hidden)]
    pub use crate::task::clock_skew::InstantRange as Run;
}

pub(crate) mod in_task_decide {
    #[doc(hidden)]
    pub use crate::task::decide::{check_first_instant_unsettled as still_to_come, match_event as hear};
}

pub(crate) mod in_task_plan {
    #[doc(hidden)]
    pub use crate::task::plan::is_catch_up as is_made_good;
}

pub(crate) mod in_event {
    #[doc(hidden)]
    pub use crate::event::{CorrectionEvent as Correcting, PlacementEvent as Placing, RunEvent as Chaining};
}

pub(crate) mod in_notification {
    #[doc(hidden)]
    pub use crate::notification::FailureStreak as Problem;
}

pub(crate) mod in_task_definition {
    #[doc(hidden)]
    pub use crate::task::definition::DefinitionHeader as Heading;
}

impl Replica {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `scan_candidates`")]
    pub fn look_through(
        &self,
        tenant: TenantId,
        after: Option<TaskId>,
        query: &BloomQuery,
        pass: usize,
        take: impl FnMut(&Task) -> bool,
    ) -> Option<TaskId> {
        self.scan_candidates(tenant, after, query, pass, take)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `revoke_open_work`")]
    pub fn take_over(&mut self, index: u64, stamp: Stamp, skip_catch_up: bool) -> Vec<Record> {
        self.revoke_open_work(index, stamp, skip_catch_up)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `mark_missed`")]
    pub fn forgo(
        &mut self,
        index: u64,
        stamp: Stamp,
        slots: Range<u32>,
    ) -> Result<Vec<Record>, TimetableError> {
        self.mark_missed(index, stamp, slots)
    }
}

impl LegalHolds {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `has_any`")]
    pub fn concern(&self, tenant: TenantId) -> bool {
        self.has_any(tenant)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `covers_task`")]
    pub fn cover(&self, tenant: TenantId, task: TaskId) -> bool {
        self.covers_task(tenant, task)
    }
}

impl Queue {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `limit`")]
    pub fn gate(&self, tenant: TenantId, limit: &ConcurrencyLimit) -> Option<&LimitState> {
        self.limit(tenant, limit)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `limits`")]
    pub fn gates(&self, tenant: TenantId) -> impl Iterator<Item = (&ConcurrencyLimit, &LimitState)> {
        self.limits(tenant)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `runnable_queues`")]
    pub fn going(&self) -> impl ExactSizeIterator<Item = (TenantId, &Arc<str>)> {
        self.runnable_queues()
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `blocked_queues`")]
    pub fn held_up(&self) -> impl ExactSizeIterator<Item = (TenantId, &Arc<str>)> {
        self.blocked_queues()
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `is_blocked`")]
    pub fn is_held_up(&self, tenant: TenantId, queue: &Arc<str>) -> bool {
        self.is_blocked(tenant, queue)
    }
}

impl WorkerCapabilities {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `satisfies`")]
    pub fn meet(&self, requirement: &Requirement) -> bool {
        self.satisfies(requirement)
    }
}

impl KeyLimits {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `restricts_resources`")]
    pub fn bounds_reach(&self) -> bool {
        self.restricts_resources()
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `allows_task`")]
    pub fn reaches(&self, rules: &Rules) -> bool {
        self.allows_task(rules)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `allows_queue`")]
    pub fn reaches_queue(&self, queue: &str) -> bool {
        self.allows_queue(queue)
    }
}

impl Sealed {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `encrypted`")]
    pub fn locked(scheme: u8, key: u32, bytes: Vec<u8>) -> Self {
        Self::encrypted(scheme, key, bytes)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `ciphertext`")]
    pub fn lock(&self) -> Option<(u8, u32, &[u8])> {
        self.ciphertext()
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `header`")]
    pub fn heading(&self) -> Result<DefinitionHeader<'_>, CodecError> {
        self.header()
    }
}
