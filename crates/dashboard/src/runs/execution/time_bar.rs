//! The bar that explains an execution's time: its waits, its attempts and its expected end.

use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Status;
use escapement_service::context::read_models::{AttemptEnding, ExecutionQuery, ExecutionRow};
use escapement_service::{Caller, Consistency};

use crate::context::formatting::format_duration;
use crate::context::frame::{PageError, Visitor};

/// Successful executions from which the usual duration is taken.
const DURATION_SAMPLES: usize = 20;
/// The space that a label needs, in per cent of the bar.
const LABEL_PERCENT: f64 = 24.0;
/// Earlier attempts are drawn as one segment.
const ATTEMPTS_DRAWN_MAX: usize = 18;
/// Keeps a short attempt visible.
const SEGMENT_PERCENT_MIN: f64 = 0.3;

pub(super) struct BarSegment {
    pub(super) class: &'static str,
    pub(super) x: f64,
    pub(super) width: f64,
    pub(super) y: u8,
    pub(super) height: u8,
    pub(super) title: String,
}

/// Positions are in per cent.
pub(super) struct TimeBar {
    pub(super) segments: Vec<BarSegment>,
    pub(super) labels: Vec<(f64, String)>,
    pub(super) start: String,
    pub(super) end: String,
    pub(super) now: Option<f64>,
}

/// When the running attempt ends if it takes the median time; `None` if that is unknown or has passed.
pub(super) async fn expected_end(
    visitor: &Visitor,
    row: &ExecutionRow,
) -> Result<Option<Timestamp>, PageError> {
    // The duration of a workflow says nothing about one of its steps.
    let running = row.attempts.last().filter(|_| row.status == Status::Running && !row.id.is_step());
    let Some(running) = running else { return Ok(None) };
    let service = &visitor.call.service;
    let caller = Caller { consistency: Consistency::Local, ..visitor.caller.clone() };
    let status = Some(Status::Succeeded);
    let query = ExecutionQuery { task: Some(row.task), status, ..ExecutionQuery::newest(DURATION_SAMPLES) };
    let rows = service.execution_service().executions(&caller, &query).await?.items;
    let attempts = rows.iter().filter(|row| !row.id.is_step()).filter_map(|row| row.attempts.last());
    let mut durations: Vec<i64> =
        attempts.filter_map(|it| Some(it.finished_at?.0 - it.started_at.0)).collect();
    durations.sort_unstable();
    let end = durations.get(durations.len() / 2).map(|median| Timestamp(running.started_at.0 + median));
    Ok(end.filter(|end| *end > service.now()))
}

impl TimeBar {
    /// `None` if the execution took no time.
    pub(super) fn of(visitor: &Visitor, row: &ExecutionRow, expected: Option<Timestamp>) -> Option<Self> {
        let start = row.fired_at?;
        let reached = row.finished_at.unwrap_or_else(|| visitor.call.service.now());
        let end = expected.unwrap_or(reached);
        let length = Some(end.since(start)).filter(|length| length.0 > 0)?;
        let percent = |at: Timestamp| (at.since(start).0 as f64 * 100.0 / length.0 as f64).min(100.0);
        let zone = visitor.zone;
        let time = |at| if length < Span::hours(24) { zone.clock(at).text } else { zone.weekday(at) };
        let mut segments = Vec::new();
        let mut add = |class, from: Timestamp, to: Timestamp, what: &str| {
            let (y, height) = match class {
                "m-wait" if to <= from => return,
                "m-wait" => (18, 6),
                "m-no" | "m-off" => (25, 12),
                _ => (12, 12),
            };
            let x = percent(from).min(100.0 - SEGMENT_PERCENT_MIN);
            let width = (percent(to) - x).max(SEGMENT_PERCENT_MIN);
            let title = format!("{what}: {}", format_duration(to.since(from)));
            segments.push(BarSegment { class, x, width, y, height, title });
        };
        let mut labels: Vec<(f64, String)> = Vec::new();
        let mut idle_since = start;
        let (merged, drawn) = row.attempts.split_at(row.attempts.len().saturating_sub(ATTEMPTS_DRAWN_MAX));
        if let Some(last) = merged.last() {
            idle_since = last.finished_at.unwrap_or(reached);
            add("m-off", start, idle_since, &format!("attempts up to {}", last.number));
        }
        for attempt in drawn {
            add("m-wait", idle_since, attempt.started_at, "waited");
            idle_since = attempt.finished_at.unwrap_or(reached);
            let class = match attempt.outcome {
                None => "m-go",
                _ if attempt.is_try() => "m-off",
                Some(AttemptEnding::Succeeded) => "m-ok",
                Some(AttemptEnding::Cancelled | AttemptEnding::HandedBack) => "m-off",
                Some(AttemptEnding::Failed | AttemptEnding::TimedOut | AttemptEnding::Lost) => "m-no",
            };
            let outcome = attempt.outcome_name().unwrap_or("running").replace('_', " ");
            let what = format!("attempt {} {outcome}", attempt.number);
            add(class, attempt.started_at, idle_since, &what);
            let x = percent(attempt.started_at);
            let free_from = labels.last().map_or(LABEL_PERCENT * 0.6, |(last, _)| last + LABEL_PERCENT);
            if x >= free_from && x <= 100.0 - LABEL_PERCENT * 1.6 {
                labels.push((x, format!("{} {what}", time(attempt.started_at))));
            }
        }
        add("m-wait", idle_since, reached, "waited");
        let end = match (expected, row.finished_at) {
            (Some(_), _) => {
                add("m-soon", reached, end, "expected to remain");
                format!("about {}", time(end))
            }
            (None, Some(_)) => format!("{} ended", time(end)),
            (None, None) => "now".into(),
        };
        let now = row.finished_at.is_none().then(|| percent(reached));
        Some(Self { segments, labels, start: format!("{} queued", time(start)), end, now })
    }
}
