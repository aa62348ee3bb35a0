//! Replays a tenant's recorded arrivals, durations and failures on the real state machine, in virtual time.
//!
//! The history is replayed twice: as it was, and with a proposal. The two replays are compared with each other, so what
//! neither can reproduce is never taken for an effect of the proposal. Does not contain: a model of scheduling, or I/O.

mod outcomes;
mod recording;
mod replay;
mod report;
mod state;
#[cfg(test)]
mod tests;
mod workers;

use std::collections::BTreeMap;

use escapement_domain::change::Subject;
use escapement_domain::rate::Rate;
use escapement_domain::schedule::calendar::Calendar;
use escapement_domain::task::definition::Definition;
use escapement_domain::timestamp::Span;

pub use self::outcomes::Totals;
pub use self::recording::Recording;
use self::replay::Replay;
pub use self::report::{Backtest, Fidelity, PoolUse, TaskDifference};
pub use self::state::SchedulingState;

/// How far a replayed start may be from the recorded one. A replay has no latency of the log, and polls no queue.
pub const TOLERANCE: Span = Span::seconds(2);

/// What a task or setting is to become.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Proposed {
    /// A definition, and whether the task is paused if the proposal says so.
    Task(Box<Definition>, Option<bool>),
    /// A calendar.
    Calendar(Calendar),
    /// The capacity and the rate of a pool or limit.
    Limit(u32, Option<Rate>),
    /// It is deleted.
    Deleted,
}

/// The tasks and settings that differ from the current ones. They apply for the whole time.
pub type Proposal = BTreeMap<Subject, Proposed>;

impl Recording {
    /// Compares the history with what a proposal would have made of it. An attempt of which nothing is known succeeds after
    /// `assumed`.
    #[must_use]
    pub fn backtest(mut self, proposal: &Proposal, assumed: Span) -> Backtest {
        self.finish();
        let (recording, unchanged) = (&self, Proposal::new());
        let (before, after) = std::thread::scope(|scope| {
            let after = scope.spawn(|| Replay::run(recording, proposal, assumed));
            (
                Replay::run(recording, &unchanged, assumed),
                after.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            )
        });
        Backtest::of(recording, &before, &after, assumed)
    }
}
