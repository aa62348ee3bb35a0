//! The executions that another one waited for.
//!
//! Invariant: a holder is charged only with the part of the wait in which it was in the way. A wait note does not show that: it
//! names the holders of one moment, and may be 30 s old.

use std::sync::Arc;

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_history::projection::Reason;

use super::phases::first_grant;
use super::tracer::Tracer;
use super::{DELAY_MIN, Period};
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};

/// The holders that a period names.
const NAMED_MAX: usize = 3;
/// The earlier executions of a task that are searched for the slow one.
const PREDECESSORS_MAX: usize = 1_000;

impl Tracer<'_> {
    /// Finds how long each holder's attempts overlapped with the period.
    pub(super) fn measure_holders(&self, period: &mut Period) -> Result<(), ServiceError> {
        let to = period.end();
        for (id, held) in &mut period.held {
            let Some(row) = self.service.deps.read_models.execution(self.tenant, *id)? else { continue };
            for attempt in &row.attempts {
                // The leader's times, where the row has them: a share is held from the grant until the result arrives.
                let start = first_grant(&row).filter(|_| attempt.number == 1).unwrap_or(attempt.started_at);
                let end = row.finished_at.filter(|_| attempt.number == row.attempt).or(attempt.finished_at);
                held.0 += end.unwrap_or(to).min(to).since(start.max(period.from)).0;
            }
        }
        Ok(())
    }

    /// Divides a wait among the earlier executions, which took turns. The end of `last` released it.
    pub(super) fn behind_predecessors(
        &mut self,
        row: &ExecutionRow,
        last: Option<ExecutionId>,
        mut period: Period,
    ) -> Result<Period, ServiceError> {
        let mut rows = self.predecessors(row, last)?;
        rows.retain(|it| period.reason != "key" || it.options().key == row.options().key);

        let mut previous_end = None;
        // The longest turn since the task was last idle.
        let mut slowest: Option<(Span, &ExecutionRow)> = None;
        for earlier in &rows {
            let due = earlier.delayed_until().or(earlier.fired_at).unwrap_or(self.now);
            let end = earlier.finished_at.unwrap_or(self.now);
            if due >= period.end() {
                continue;
            }
            let may_have_waited = earlier.reason == Some(Reason::Held) || earlier.status.is_final();
            let turn = match previous_end.replace(end) {
                Some(previous) if previous > due => previous,
                // Its own predecessors are unknown.
                None if may_have_waited => first_grant(earlier).unwrap_or(end),
                _ => {
                    slowest = None;
                    due
                }
            };

            period.held.insert(earlier.id, end.min(period.end()).since(turn.max(period.from)));
            if slowest.is_none_or(|(took, _)| end.since(turn) > took) {
                slowest = Some((end.since(turn), earlier));
            }
        }

        // A backlog outlasts its cause.
        let longest = period.held.values().copied().fold(DELAY_MIN, Span::max);
        if let Some((took, slow)) = slowest.filter(|(took, _)| took.0 > 2 * longest.0)
            && period.held[&slow.id] < longest
        {
            let name = self.label(slow);
            period.notes.push(format!("the backlog built up behind {name}, which took {}", took.rough()));
        }
        Ok(period)
    }

    /// The executions of its task that had their turn before it, or still wait for it, in that order.
    fn predecessors(
        &mut self,
        row: &ExecutionRow,
        last: Option<ExecutionId>,
    ) -> Result<Vec<Arc<ExecutionRow>>, ServiceError> {
        let limit = PREDECESSORS_MAX.min(self.events_left);
        let mut rows = Vec::new();
        if limit > 0 && !row.id.is_step() {
            let until = last.map(|id| self.readable(id)).transpose()?.flatten().map(|it| it.scheduled_at);
            let to = until.max(row.fired_at).map(|at| at.plus(Span(1)));
            let query = ExecutionQuery { task: Some(row.task), to, ..ExecutionQuery::newest(limit) };
            rows = self.service.deps.read_models.executions(self.tenant, &query)?.items;
            self.events_left = self.events_left.saturating_sub(rows.len());
        }

        let own_turn = row.attempts.last().map(|it| it.started_at).or(row.finished_at);
        rows.retain(|it| {
            let is_earlier = match first_grant(it) {
                Some(at) => own_turn.is_none_or(|own| at < own),
                None => !it.status.is_final() && it.number < row.number,
            };
            is_earlier && it.id != row.id && Some(it.id) != last
        });
        rows.extend(last.map(|id| self.readable(id)).transpose()?.flatten());
        rows.sort_unstable_by_key(|it| {
            (it.finished_at.unwrap_or(Timestamp::MAX), it.attempts.is_empty(), it.number)
        });
        Ok(rows)
    }

    /// Names the longest holders that the caller may read, each with its time unless that is the whole period.
    pub(super) fn name_holders(&self, period: &mut Period) -> Result<(), ServiceError> {
        let mut held = std::mem::take(&mut period.held);
        let mut names = Vec::new();
        let mut named_ms = 0;
        let mut has_hidden = false;
        for _ in 0..NAMED_MAX {
            let longest = held.iter().rev().max_by_key(|(_, time)| **time);
            let Some((&id, &time)) = longest.filter(|(_, time)| time.0 > 0) else { break };
            held.remove(&id);
            named_ms += time.0;
            let Some(row) = self.readable(id)? else {
                has_hidden = true;
                continue;
            };
            let name = self.label(&row);
            let is_whole = time.0 + DELAY_MIN.0 > period.duration.0;
            names.push(if is_whole { name } else { format!("{name} ({})", time.rough()) });
            period.holders.push(id);
        }

        names.extend(has_hidden.then(|| "an execution that you cannot read".to_owned()));
        if !names.is_empty() {
            let verb =
                if matches!(period.reason, "overlap" | "max_concurrent" | "key") { ":" } else { ", held by" };
            let rest = if named_ms + DELAY_MIN.0 <= period.duration.0 { " and others" } else { "" };
            period.detail = format!("{}{verb} {}{rest}", period.detail, names.join(", "));
        }
        Ok(())
    }
}
