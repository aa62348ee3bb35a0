//! Places the waits and attempts of a run's executions on one time axis.
//!
//! The time between a round's end and its manual retry is left out, or a long pause would squeeze the steps into lines.

use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Occurrence;
use escapement_service::context::read_models::{AttemptEnding, ExecutionRow};

use super::Run;

/// Keeps a short attempt visible.
const BAR_PERCENT_MIN: f64 = 0.6;
const ATTEMPTS_DRAWN_MAX: usize = 4;
/// The size of a pause on the axis, as a part of the time before it.
const PAUSE_DIVISOR: u64 = 25;

/// A rectangle whose `x` and `width` are in per cent.
pub(super) struct Bar {
    pub(super) class: &'static str,
    pub(super) x: f64,
    pub(super) width: f64,
    pub(super) y: u8,
    pub(super) height: u8,
}

pub(super) struct TimeAxis {
    /// The periods in which executions were open, in order, each with its offset on the axis.
    periods: Vec<(Timestamp, Timestamp, Span)>,
    pub(super) length: Span,
    now: Timestamp,
}

impl TimeAxis {
    pub(super) fn of(run: &Run<'_>) -> Self {
        let now = run.visitor.call.service.now();
        let mut rounds = std::collections::BTreeMap::new();
        for row in run.rows() {
            let (Occurrence::Step { round, .. }, Some(from)) = (row.occurrence, row.fired_at) else {
                continue;
            };
            let (first, last) = rounds.entry(round).or_insert((from, from));
            (*first, *last) = (from.min(*first), row.finished_at.unwrap_or(now).max(*last));
        }
        let mut axis = Self { periods: Vec::new(), length: Span::ZERO, now };
        for (from, to) in rounds.into_values() {
            let offset = Span(axis.length.0 + axis.length.0 / PAUSE_DIVISOR);
            axis.periods.push((from, to, offset));
            axis.length = Span(offset.0 + to.since(from).0);
        }
        axis
    }

    fn percent(&self, at: Timestamp) -> f64 {
        let period = self.periods.iter().rfind(|(from, ..)| *from <= at);
        let offset = period.map_or(0, |(from, to, offset)| offset.0 + at.min(*to).since(*from).0);
        offset as f64 * 100.0 / self.length.0.max(1) as f64
    }

    /// The offset and width of a period that lasts until now unless it has an end.
    pub(super) fn place(&self, from: Timestamp, to: Option<Timestamp>) -> (f64, f64) {
        let x = self.percent(from).min(100.0 - BAR_PERCENT_MIN);
        (x, (self.percent(to.unwrap_or(self.now)) - x).max(BAR_PERCENT_MIN))
    }

    pub(super) fn bar(&self, class: &'static str, from: Timestamp, to: Option<Timestamp>) -> Bar {
        let (x, width) = self.place(from, to);
        let (y, height) = match class {
            "m-hold" => (10, 4),
            "m-span" => (8, 9),
            "m-no" | "m-off" => (13, 9),
            _ => (3, 9),
        };
        Bar { class, x, width, y, height }
    }

    /// Success is above the line, failure below, and waiting on it.
    pub(super) fn bars(&self, row: &ExecutionRow) -> Vec<Bar> {
        let mut bars = Vec::new();
        let mut idle_since = row.fired_at;
        let is_visible = |bar: &Bar| bar.width > BAR_PERCENT_MIN;
        for attempt in &row.attempts[row.attempts.len().saturating_sub(ATTEMPTS_DRAWN_MAX)..] {
            bars.extend(
                idle_since.map(|from| self.bar("m-hold", from, Some(attempt.started_at))).filter(is_visible),
            );
            let class = match attempt.outcome {
                None => "m-go",
                _ if attempt.is_try() => "m-off",
                Some(AttemptEnding::Succeeded) => "m-ok",
                Some(AttemptEnding::Cancelled | AttemptEnding::HandedBack) => "m-off",
                Some(AttemptEnding::Failed | AttemptEnding::TimedOut | AttemptEnding::Lost) => "m-no",
            };
            bars.push(self.bar(class, attempt.started_at, attempt.finished_at));
            idle_since = attempt.finished_at;
        }
        bars.extend(idle_since.map(|from| self.bar("m-hold", from, row.finished_at)).filter(is_visible));
        bars
    }
}
