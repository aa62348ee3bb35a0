//! Starting work: the ways to start a task, the rules that apply to each, and their requests and events.
//!
//! The decisions are in `rules/decision`.

pub mod counting;
pub mod hook;
mod messages;
pub mod rules;
pub mod run_values;
mod table;

pub use self::messages::{
    BackfillValues, FireKind, Hold, NewJob, StartEvent, StartRejection, StartRequest, StartedJob, Unstarted,
    UnstartedCause,
};
pub use self::table::{Effect, Rule, StartSource};
use escapement_base::timestamp::Span;

/// Bytes of a job's key.
pub const KEY_BYTES_MAX: usize = 256;
/// The longest delay of a job.
pub const DELAY_MAX: Span = Span::hours(366 * 24);
/// Bytes of the reason for overriding a calendar.
pub const REASON_BYTES_MAX: usize = 1_024;
/// The requesters of one job with a key.
pub(crate) const REQUESTERS_MAX: usize = 1_000;
