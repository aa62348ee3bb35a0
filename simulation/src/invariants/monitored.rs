//! The invariants of monitors. Deadlines are derived from the recorded pings, never from a monitor's state.

use std::collections::BTreeMap;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::monitor::{MonitorEvent, MonitorRun, MonitorState, PingKind};

use crate::evidence::{Evidence, Violation};
use crate::world::monitored_jobs::{GRACE_MS, PERIOD_MS, PingResponses};

const PERIOD: Span = Span(PERIOD_MS);
const GRACE: Span = Span(GRACE_MS);
/// How early a ping may be for a scheduled time.
const EARLY: Span = Span(PERIOD_MS / 10);
/// How long after its deadline an outage may be recorded while no fault is active.
const ALARM_DELAY_MAX: Span = Span(500);

/// A recorded ping other than a log message.
struct RecordedPing {
    sequence: u64,
    at: Timestamp,
    kind: PingKind,
    run_id: Option<u128>,
}

/// The records of one monitor.
struct MonitorHistory<'a> {
    created_at: Timestamp,
    has_period: bool,
    pings: Vec<RecordedPing>,
    runs: Vec<(u64, MonitorRun)>,
    records: Vec<&'a Record>,
}

/// Checks a run of monitored jobs.
#[must_use]
pub fn judge(evidence: &Evidence, responses: &PingResponses) -> Vec<Violation> {
    let mut found = evidence.seen.clone();
    let mut add = |invariant, details: Vec<String>| {
        found.extend(details.into_iter().map(|detail| Violation { invariant, detail }));
    };
    add("ping-accepted", unaccepted_pings(evidence, responses));
    for (task, history) in histories(evidence) {
        let of_task =
            |details: Vec<String>| details.iter().map(|detail| format!("task {task}: {detail}")).collect();
        add("ping-period", of_task(history.pings_counted_ahead()));
        add("false-alarm", of_task(history.false_alarms()));
        add("outage-raised", of_task(history.hidden_outages(evidence)));
    }
    found
}

fn unaccepted_pings(evidence: &Evidence, responses: &PingResponses) -> Vec<String> {
    let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
    for record in &evidence.records {
        if matches!(record.event, Event::Monitor(MonitorEvent::Pinged { .. })) {
            *counts.entry(&record.header.correlation_id).or_default() += 1;
        }
    }
    let rejected =
        responses.rejected.iter().map(|(ping, error)| format!("ping {ping} was rejected: {error}"));
    let miscounted = responses.acknowledged.iter().filter(|ping| counts.get(ping.as_str()) != Some(&1));
    rejected.chain(miscounted.map(|ping| format!("ping {ping} was not recorded exactly once"))).collect()
}

fn histories(evidence: &Evidence) -> BTreeMap<TaskId, MonitorHistory<'_>> {
    let mut histories = BTreeMap::new();
    for record in &evidence.records {
        let (sequence, at) = (record.header.sequence, record.header.at);
        if let Event::Monitor(MonitorEvent::Configured { task, settings, .. }) = &record.event {
            let has_period = settings.period.is_some();
            let history = MonitorHistory {
                created_at: at,
                has_period,
                pings: Vec::new(),
                runs: Vec::new(),
                records: Vec::new(),
            };
            histories.insert(*task, history);
        }
        let Some(history) = record.event.task().and_then(|task| histories.get_mut(&task)) else { continue };
        history.records.push(record);
        if let Event::Monitor(MonitorEvent::Pinged { kind, run_id, started, .. }) = record.event
            && kind != PingKind::Log
        {
            history.pings.push(RecordedPing { sequence, at, kind, run_id });
            history.runs.extend(started.map(|run| (sequence, run)));
        }
    }
    histories
}

impl MonitorHistory<'_> {
    fn alarms(&self) -> impl Iterator<Item = &Record> {
        self.records.iter().copied().filter(|record| matches!(record.event, Event::TaskTimedOut { .. }))
    }

    /// The first ping that ends the run which started at a sequence.
    fn end_of(&self, started: u64, run: &MonitorRun) -> Option<&RecordedPing> {
        let ends = |ping: &&RecordedPing| ping.kind != PingKind::Start && ping.run_id == run.run_id;
        self.pings.iter().filter(|ping| ping.sequence > started).find(ends)
    }

    fn pings_counted_ahead(&self) -> Vec<String> {
        let ahead = self.records.iter().filter_map(|record| match record.event {
            Event::Monitor(MonitorEvent::Expecting { expectation: Some(ping), .. }) => {
                Some((record.header.at, ping.at)).filter(|(now, expected)| expected.since(*now) > PERIOD)
            }
            _ => None,
        });
        ahead
            .map(|(now, expected)| format!("at {now}, the next ping is expected only at {expected}"))
            .collect()
    }

    fn false_alarms(&self) -> Vec<String> {
        let unjustified = self.alarms().filter(|alarm| !self.is_justified(alarm));
        unjustified.map(|alarm| format!("it went down at {} without an outage", alarm.header.at)).collect()
    }

    fn is_justified(&self, alarm: &Record) -> bool {
        let (sequence, at) = (alarm.header.sequence, alarm.header.at);
        if let Some((started, run)) =
            self.runs.iter().find(|(_, run)| Some(run.execution) == alarm.event.execution())
        {
            let has_ended = self.end_of(*started, run).is_some_and(|end| end.sequence < sequence);
            return !has_ended && at.since(run.started_at) >= GRACE;
        }
        let last = self.pings.iter().rfind(|ping| ping.sequence < sequence);
        if self.has_period {
            return at >= last.map_or(self.created_at, |ping| ping.at).plus(PERIOD).plus(GRACE);
        }
        let missed = at.minus(GRACE).floor(PERIOD);
        // The end of an earlier run is not an early ping.
        let is_own_run = |last: &RecordedPing| {
            last.kind == PingKind::Start || self.runs.iter().all(|(_, run)| run.run_id != last.run_id)
        };
        last.is_none_or(|last| last.at < if is_own_run(last) { missed.minus(EARLY) } else { missed })
    }

    /// Each deadline, with the time from which it was running and the time of the ping that met or followed it.
    fn deadlines(&self, end: Timestamp) -> Vec<(Timestamp, Timestamp, Option<Timestamp>)> {
        let of_run = |(started, run): &(u64, MonitorRun)| {
            (run.started_at, run.started_at.plus(GRACE), self.end_of(*started, run).map(|ping| ping.at))
        };
        let mut deadlines: Vec<_> = self.runs.iter().map(of_run).collect();
        if self.has_period {
            let pings = self.pings.iter().map(|ping| (ping.kind != PingKind::Start).then_some(ping.at));
            let following = self.pings.iter().map(|ping| Some(ping.at)).chain([None]);
            let periods = [Some(self.created_at)].into_iter().chain(pings).zip(following);
            deadlines.extend(
                periods.filter_map(|(from, next)| Some((from?, from?.plus(PERIOD).plus(GRACE), next))),
            );
        } else {
            let first = self.created_at.floor(PERIOD).plus(PERIOD);
            for due in
                std::iter::successors(Some(first), |due| Some(due.plus(PERIOD))).take_while(|due| *due < end)
            {
                let next = self.pings.iter().map(|ping| ping.at).find(|at| *at >= due.minus(EARLY));
                deadlines.push((due.minus(PERIOD), due.plus(GRACE), next));
            }
        }
        deadlines
    }

    fn hidden_outages(&self, evidence: &Evidence) -> Vec<String> {
        let end = evidence.last.logged();
        let mut found = Vec::new();
        for (from, deadline, ping) in self.deadlines(end) {
            let latest = deadline.plus(ALARM_DELAY_MAX);
            let must_alarm = ping.unwrap_or(end) > latest
                && !evidence.disturbed(evidence.world_time(from), evidence.world_time(latest));
            if must_alarm && !self.alarms().any(|alarm| (deadline..=latest).contains(&alarm.header.at)) {
                found.push(format!("no outage was recorded for the deadline {deadline}"));
            }
        }
        let state = self.records.iter().rev().find_map(|record| match record.event {
            Event::Monitor(MonitorEvent::StateChanged { to, .. }) => Some(to),
            _ => None,
        });
        if state != Some(MonitorState::Down) {
            found.push(format!("it is {state:?} after its job fell silent"));
        }
        found
    }
}
