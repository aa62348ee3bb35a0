//! The tasks, requests and responses of the profile `timers`.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::rate::Rate;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::claims::PerKey;
use escapement_domain::tasks::definition::{Definition, Retry};
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::timers::{DueTime, TimerId};
use escapement_schedule::trigger::{IfPast, Trigger};

use crate::definitions::{Behaviour, LABEL, QUEUE, call};
use crate::rng::SimRng;

/// A request about the timer with one key.
#[derive(Clone, Debug)]
pub enum TimerCall {
    /// Set or replace it.
    Set {
        /// When it fires.
        due: DueTime,
        /// The bound on postponing it.
        max_delay: Option<Span>,
        /// Its values as a compact JSON object with sorted fields.
        parameters: String,
    },
    /// Cancel it.
    Cancel,
    /// Read it.
    Read,
}

/// The definite response to a [`TimerCall`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimerReply {
    /// It was set, and its key was not pending.
    Created(TimerId),
    /// It was set in place of a pending one.
    Replaced(TimerId),
    /// It was cancelled in time.
    Cancelled,
    /// The cancellation came too late.
    Fired(ExecutionId),
    /// There was nothing to cancel.
    Unknown,
    /// The pending timer.
    Read(Option<TimerId>),
}

/// A task and the key of one of its timers.
pub type TimerKey = (TaskId, Arc<str>);

/// The tasks with timers: one with concurrency per key, one with a rate per key and retries, and one for external
/// workers. The last two share a label, which gets a rate.
pub(crate) fn timer_tasks() -> [Definition; 3] {
    let task = |action, max_concurrent, rate| {
        let number = Parameter { schema: r#"{"type":"integer"}"#.into(), default: None, from: None };
        Definition {
            parameters: ["customer", "nonce"].map(|name| (name.into(), number.clone())).into(),
            per_key: Some(Arc::new(PerKey { parameter: "customer".into(), max_concurrent, rate })),
            ..Definition::new("timed", Trigger::Timer { since: Since }, action)
        }
    };
    let labelled = |base| Definition { labels: [(LABEL.0.into(), LABEL.1.into())].into(), ..base };
    let slow = Behaviour { takes_ms: 1_800, fails_per_mille: 0 };
    let flaky = Behaviour { takes_ms: 100, fails_per_mille: 200 };
    let leased =
        Action::Queue { queue: QUEUE.into(), payload: flaky.text().map(|text| format!("\"{text}\"")) };
    let rate = Rate { count: 2, period: Span::seconds(2) };
    let retry = Retry { max_attempts: 2, max_delay: Span::seconds(1), ..Retry::DEFAULT };
    [
        task(call(slow), Some(2), None),
        labelled(Definition { retry, max_concurrent: Some(2), ..task(call(flaky), None, Some(rate)) }),
        labelled(task(leased, Some(1), Some(rate))),
    ]
}

/// A task that runs once and is then deleted.
pub(crate) fn draw_expiring(rng: &mut SimRng, now: Timestamp) -> Definition {
    let trigger = Trigger::Once { at: now.plus(Span(rng.between(500, 4_000))), if_past: IfPast::Run };
    let action = call(Behaviour { takes_ms: rng.between(5, 2_000), fails_per_mille: 200 });
    Definition { delete_after: Some(Span(rng.below(3_000))), ..Definition::new("expiring", trigger, action) }
}

/// A request. Its delay is about the time between two requests for a key, so that they race with the fire.
pub(crate) fn draw_call(rng: &mut SimRng, now: Timestamp) -> TimerCall {
    let due = match rng.below(10) {
        0 | 1 => return TimerCall::Cancel,
        2 => return TimerCall::Read,
        3 | 4 => DueTime::At(Timestamp(now.0 + 1_000 + rng.around(1_500))),
        _ => DueTime::In(Span(rng.below(2_000))),
    };
    let max_delay = rng.per_mille(400).then(|| Span(rng.between(500, 3_000)));
    let parameters = format!(r#"{{"customer":{},"nonce":{}}}"#, rng.below(2), rng.below(1_000_000));
    TimerCall::Set { due, max_delay, parameters }
}
