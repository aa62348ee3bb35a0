//! The reasons of a time in the queue, from the notes of the execution's line.

use std::ops::ControlFlow;

use escapement_actors::wheel::NOTE_RENEWAL;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::event::Event;
use escapement_domain::placement::{WaitNote, WaitsFor};
use escapement_domain::tasks::scheduling_rules::{Requirement, SchedulingRules};

use super::Period;
use super::tracer::Tracer;
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionRow, Mark};
use crate::tasks::wait_reasons::{gate_name, offer};

/// The time within which the leader notes a new wait.
const NOTED_WITHIN: Span = Span(2_500);
/// The events that are read to find one note.
pub(super) const EVENTS_PER_NOTE: usize = 8;

fn describe(note: &WaitNote) -> (&'static str, String) {
    let requirement = &note.line.requirement;
    let (reason, what) = match &note.reason {
        WaitsFor::Gate(limit) => gate_name(limit),
        WaitsFor::Impossible { limit, .. } => {
            (gate_name(limit).0, format!("{}, whose capacity was too low", gate_name(limit).1))
        }
        WaitsFor::Rate { limit, rate } => ("rate", format!("{} (rate: {rate})", gate_name(limit).1)),
        WaitsFor::Task(most) => {
            ("max_concurrent", format!("other executions of its task (max_concurrent: {most})"))
        }
        WaitsFor::KeySlot(most) => {
            ("per_key", format!("other executions with its key (per_key.max_concurrent: {most})"))
        }
        WaitsFor::KeyRate(rate) => ("per_key", format!("the rate of its key (per_key.rate: {rate})")),
        WaitsFor::Breaker(target) => ("breaker", format!("the circuit breaker of `{target}` to close")),
        WaitsFor::PausedQueue(queue) => ("queue_paused", format!("the queue `{queue}` to be resumed")),
        WaitsFor::Minute(_) => ("quota", "the tenant's quota (fires_per_minute)".into()),
        _ if let Requirement::Queue(queue) = requirement => {
            ("queue", format!("a worker to lease it from the queue `{queue}`"))
        }
        WaitsFor::Worker if let Some(host) = requirement.host().and_then(|needs| needs.workspace_host()) => {
            ("no_host", format!("`{host}`, the host of its workspace, to be available"))
        }
        WaitsFor::Worker if requirement.host().is_some() => {
            ("no_host", "a matching host to be available".into())
        }
        WaitsFor::Worker => ("no_worker", format!("a node that offers {}", offer(requirement))),
        _ if note.hosts.is_empty() => ("workers_busy", "a free slot on a node".into()),
        _ => ("hosts_busy", format!("a free slot on {}", note.hosts.join(" or "))),
    };
    (reason, format!("waited for {what}"))
}

impl Tracer<'_> {
    pub(super) fn queueing(
        &mut self,
        row: &ExecutionRow,
        rules: Option<&SchedulingRules>,
        from: Timestamp,
        to: Timestamp,
    ) -> Result<Vec<Period>, ServiceError> {
        let mut notes = match rules.filter(|_| to.since(from) >= Span(500)) {
            Some(rules) => self.notes_of_line(row, rules, from, to)?,
            None => Vec::new(),
        };
        // An earlier note applies only if the line has waited ever since, and then no new one follows at once.
        let earlier = notes.partition_point(|(at, _)| *at < from);
        let is_renoted = notes.get(earlier).map_or(to, |(at, _)| *at).since(from) < NOTED_WITHIN;
        notes.drain(..if is_renoted { earlier } else { earlier.saturating_sub(1) });
        let known_from = notes.first().map_or(to, |(at, _)| if is_renoted { from } else { from.max(*at) });
        let mut periods = match known_from.since(from) {
            Span::ZERO => Vec::new(),
            short if short < NOTED_WITHIN => vec![Period::new("queued", "was queued", from, known_from)],
            _ => vec![Period::new(
                "unknown",
                "was queued for a reason that was not recorded",
                from,
                known_from,
            )],
        };
        for (position, (at, note)) in notes.iter().enumerate() {
            let (start, end) = (
                if position == 0 { known_from } else { *at },
                notes.get(position + 1).map_or(to, |(at, _)| *at),
            );
            let (reason, detail) = describe(note);
            let limit = match &note.reason {
                WaitsFor::Gate(limit) | WaitsFor::Impossible { limit, .. } | WaitsFor::Rate { limit, .. } => {
                    Some(limit.clone())
                }
                _ => None,
            };
            // One period for each reason, so that a holder's whole time counts, whichever note names it.
            let mut period = periods
                .pop_if(|last| last.detail == detail)
                .unwrap_or_else(|| Period { limit, ..Period::new(reason, detail, start, end) });
            period.duration = end.since(period.from);
            period.held.extend(note.holders.iter().map(|holder| (*holder, Span::ZERO)));
            periods.push(period);
        }

        for period in &mut periods {
            self.measure_holders(period)?;
        }
        Ok(periods)
    }

    fn notes_of_line(
        &mut self,
        row: &ExecutionRow,
        rules: &SchedulingRules,
        from: Timestamp,
        to: Timestamp,
    ) -> Result<Vec<(Timestamp, WaitNote)>, ServiceError> {
        let (service, tenant, mut notes) = (self.service, self.tenant, Vec::new());
        let first = service.deps.read_models.before(tenant, from.minus(NOTE_RENEWAL).minus(NOTED_WITHIN))?;
        let parameters = row.binding.as_ref().and_then(|binding| binding.parameters.as_ref()?.text());
        service.each_marked(tenant, &Mark::Wait, first..u64::MAX, false, &mut |record| {
            self.events_left = self.events_left.saturating_sub(EVENTS_PER_NOTE);
            let Event::WaitNoted(note, _) = record.event else { return Ok(ControlFlow::Continue(())) };
            if record.header.at >= to || self.events_left == 0 {
                return Ok(ControlFlow::Break(()));
            }
            notes.extend(note.line.admits(row.task, rules, parameters).then_some((record.header.at, *note)));
            Ok(ControlFlow::Continue(()))
        })?;
        // A line that has noted nothing during the wait may have stopped waiting before it.
        let during = notes.iter().filter(|(at, _)| *at >= from);
        let own = during
            .clone()
            .find(|(_, note)| note.first == row.id)
            .or_else(|| during.max_by_key(|(_, note)| note.line.specificity()));
        let line = own
            .or_else(|| notes.iter().max_by_key(|(_, note)| note.line.specificity()))
            .map(|(_, note)| note.line.clone());
        notes.retain(|(_, note)| Some(&note.line) == line.as_ref() || note.first == row.id);
        Ok(if self.events_left == 0 { Vec::new() } else { notes })
    }
}
