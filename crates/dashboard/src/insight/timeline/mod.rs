//! The timeline page: executions by task or by worker, and the next week by hour.

pub(crate) mod explanation;
pub(crate) mod week;

use std::collections::BTreeMap;
use std::sync::Arc;

use askama::Template;
use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_service::context::read_models::{AttemptEnding, ExecutionQuery, ExecutionRow};

use self::explanation::OccurrenceExplanation;
use self::week::Week;
use crate::context::formatting::{StatusIcon, counted, format_duration, grouped_count};
use crate::context::frame::{Frame, Page, PageError, Visitor};
use crate::context::zone::Zone;
use crate::runs::execution_list::LIVE_COUNT_MAX;

/// Maximum executions drawn, and maximum failures drawn. If the range has more, the latest are used.
const EXECUTIONS_MAX: usize = 2_000;
const PAGE: usize = 1_000;
/// Maximum number of lanes.
const LANES: usize = 20;
/// The selectable ranges, and the interval between their axis labels.
const RANGES: [(&str, &str, Span, Span); 5] = [
    ("1h", "Hour", Span::hours(1), Span::minutes(10)),
    ("12h", "12 hours", Span::hours(12), Span::hours(1)),
    ("1d", "Day", Span::hours(24), Span::hours(2)),
    ("7d", "Week", Span::hours(7 * 24), Span::hours(24)),
    ("30d", "Month", Span::hours(30 * 24), Span::hours(72)),
];
/// Marks of the same kind that are closer than this, in percent of the width, are merged.
const MARK_DISTANCE_MIN: f64 = 0.2;
/// Maximum marks of one kind across all lanes, to limit the page size.
const MARKS_MAX: f64 = 1_200.0;
const MARK_WIDTH_MIN: f64 = 0.4;

#[derive(Template)]
#[template(path = "time_line.html")]
struct TimelinePage {
    frame: Frame,
    headline: String,
    about: String,
    /// What is not drawn.
    omission: Option<String>,
    is_still: bool,
    csv: String,
    earlier: String,
    later: Option<String>,
    ranges: Vec<(&'static str, String, bool)>,
    groups: Vec<(&'static str, String, bool)>,
    caption: String,
    hours: Vec<(String, String)>,
    now: Option<String>,
    lanes: Vec<Lane>,
    /// The start and length of the range in milliseconds, for mapping a click to a time.
    begin: i64,
    length: u64,
    /// The explanation of the clicked time.
    why: Option<OccurrenceExplanation>,
    week: Week,
}

struct Lane {
    /// The page of its task; empty for a worker.
    page: String,
    name: String,
    title: String,
    marks: Vec<Mark>,
}

/// What the lanes are grouped by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Group {
    Task,
    Worker,
}

impl Group {
    const WORDS: [(&str, Self); 2] = [("task", Self::Task), ("worker", Self::Worker)];

    fn word(self) -> &'static str {
        if self == Self::Task { "task" } else { "worker" }
    }
}

/// The source of a mark: an execution, or one of its attempts.
struct Bar<'r> {
    row: &'r ExecutionRow,
    /// The task's name, if the lane does not show it.
    of: String,
    status: Status,
    due: Timestamp,
    begin: Timestamp,
    /// `None` if it never started.
    lasted: Option<Span>,
}

/// One bar, or several merged ones. Positions are percentages of the width.
struct Mark {
    run: String,
    title: String,
    tone: &'static str,
    y: usize,
    height: usize,
    due: String,
    x: String,
    width: String,
    /// Whether the lateness is large enough to draw.
    is_late: bool,
    has_failed: bool,
}

/// The displayed time range.
#[derive(Clone, Copy)]
struct TimeRange {
    from: Timestamp,
    span: Span,
    /// The user's time zone.
    zone: Zone,
}

impl TimeRange {
    fn x(self, at: Timestamp) -> f64 {
        ((at.0 - self.from.0) as f64 * 100.0 / self.span.0 as f64).clamp(0.0, 100.0)
    }

    fn to(self) -> Timestamp {
        self.from.plus(self.span)
    }
}

/// The executions of the displayed range.
struct Period {
    /// The executions that are drawn, newest first.
    rows: Vec<Arc<ExecutionRow>>,
    /// The failures of the whole range, drawn or not.
    failed: u64,
    omission: Option<String>,
}

impl Period {
    async fn read(visitor: &Visitor, time: TimeRange) -> Result<Self, PageError> {
        let executions = visitor.call.service.execution_service();
        let mut query = ExecutionQuery::newest(PAGE);
        query.from = Some(time.from);
        query.to = Some(time.to());
        let mut rows = executions.latest_executions(&visitor.caller, query, EXECUTIONS_MAX).await?;
        if rows.len() < EXECUTIONS_MAX {
            let failed = rows.iter().filter(|row| row.status.is_failure()).count() as u64;
            return Ok(Self { rows, failed, omission: None });
        }

        // A frequent task must not push the failures of the others off the page.
        let filter = ExecutionFilter {
            statuses: Status::FAILURES.into(),
            from: query.from,
            to: query.to,
            ..ExecutionFilter::default()
        };
        let failures = executions.search(&visitor.caller, &filter, None, EXECUTIONS_MAX).await?;
        let (failed, drawn) = match failures.next {
            None => (failures.items.len() as u64, "failures".to_owned()),
            Some(_) => (
                executions.count(&visitor.caller, &filter).await?,
                format!("the period's latest {}", grouped_count(EXECUTIONS_MAX, "failure", "failures")),
            ),
        };

        let oldest = rows[rows.len() - 1].clone();
        rows.extend(failures.items.into_iter().filter(|row| row.id < oldest.id));
        let omission = format!(
            "This period has too many executions to draw. Before {}, only {drawn} are shown. \
             The headline and the CSV cover the whole period.",
            visitor.zone.day(oldest.scheduled_at).text
        );
        Ok(Self { rows, failed, omission: Some(omission) })
    }
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let now = visitor.call.service.now();
    let mut parameters = visitor.call.parameters()?;
    let requested = parameters.text("range").unwrap_or_default();
    let to = parameters.instant("to");
    let group = parameters.choice("by", &Group::WORDS).unwrap_or(Group::Task);
    let clicked: (Option<TaskId>, _) = (parameters.id("task"), parameters.instant("at"));
    parameters.finish()?;
    let range = RANGES.into_iter().find(|(name, ..)| *name == requested).unwrap_or(RANGES[1]);
    let (name, _, span, step) = range;
    // Leave a margin after the current time, so that running executions visibly continue.
    let time =
        TimeRange { from: to.unwrap_or(now.plus(Span(span.0 / 40))).minus(span), span, zone: visitor.zone };
    let Period { rows, failed, omission } = Period::read(&visitor, time).await?;
    let (lanes, all) = match group {
        Group::Task => {
            let (lanes, all) = lanes(by_task(&rows, now), time);
            (lanes.into_iter().map(|lane| named(&visitor, lane)).collect(), all)
        }
        Group::Worker => lanes(by_worker(&visitor, &rows, now), time),
    };
    let headline = match (failed, rows.len()) {
        (_, 0) => "No executions".into(),
        (0, _) => "No failures".into(),
        (failed, _) => format!("{} failed", grouped_count(failed, "execution", "executions")),
    };
    let by = group.word();
    let path = |to: Timestamp| format!("/timeline?range={name}&by={by}&to={to}");
    let at = to.map(|to| format!("&to={to}")).unwrap_or_default();
    let grouped = |(word, one): (&'static str, Group)| {
        let label = if one == Group::Task { "By task" } else { "By worker" };
        (label, format!("/timeline?range={name}&by={word}{at}"), one == group)
    };
    let page = TimelinePage {
        frame: Frame::new("Timeline", "Timeline", &visitor),
        headline,
        about: format!(
            "{} to {}. Small ticks show when an execution was due.",
            visitor.zone.day(time.from).text,
            visitor.zone.day(time.to()).text
        ),
        omission,
        is_still: failed > LIVE_COUNT_MAX,
        csv: format!("/runs/csv?from={}&to={}", time.from, time.to()),
        earlier: path(time.from),
        later: (time.to() < now).then(|| path(time.to().plus(span))),
        ranges: RANGES
            .map(|(key, label, ..)| (label, format!("/timeline?range={key}&by={by}"), key == name))
            .into(),
        groups: Group::WORDS.map(grouped).into(),
        caption: caption(by, lanes.len(), all),
        hours: hours(time, step),
        now: Some(time.x(now)).filter(|x| (0.0..100.0).contains(x)).map(|x| format!("{x:.2}%")),
        lanes,
        begin: time.from.0,
        length: span.0,
        why: match clicked {
            // Allow for the imprecision of a touch.
            (Some(task), Some(at)) => {
                OccurrenceExplanation::of(&visitor, task, at, Span(span.0 / 150)).await?
            }
            _ => None,
        },
        week: Week::of(&visitor).await?,
    };
    Ok(visitor.show(&page))
}

fn caption(what: &str, shown: usize, all: usize) -> String {
    if shown < all {
        format!("{shown} of {all} {what}s, failures first")
    } else {
        counted(all, what, &format!("{what}s"))
    }
}

/// Labels a lane with its task's name, if the task still exists.
fn named(visitor: &Visitor, lane: Lane) -> Lane {
    let name = |task| visitor.call.service.visible_name(&visitor.caller, task);
    Lane { name: lane.name.parse().ok().and_then(name).unwrap_or(lane.name), ..lane }
}

/// Groups executions into lanes by task, oldest first. Lanes are labelled with the task id.
fn by_task<'r>(rows: &'r [Arc<ExecutionRow>], now: Timestamp) -> Vec<(Lane, Vec<Bar<'r>>)> {
    let mut tasks: BTreeMap<TaskId, Vec<Bar<'r>>> = BTreeMap::new();
    for row in rows.iter().rev() {
        let lasted = row.duration(now);
        let status = row.status;
        let due = row.due_at();
        let begin = begun(row);
        tasks.entry(row.task).or_default().push(Bar { row, of: String::new(), status, due, begin, lasted });
    }
    let lane = |(task, bars): (TaskId, Vec<Bar<'r>>)| {
        (
            Lane::of(
                format!("/tasks/{task}"),
                task.to_string(),
                counted(bars.len(), "execution", "executions"),
            ),
            bars,
        )
    };
    tasks.into_iter().map(lane).collect()
}

/// Groups attempts into lanes by worker, in start order.
fn by_worker<'r>(
    visitor: &Visitor,
    rows: &'r [Arc<ExecutionRow>],
    now: Timestamp,
) -> Vec<(Lane, Vec<Bar<'r>>)> {
    let mut workers: BTreeMap<String, Vec<Bar<'r>>> = BTreeMap::new();
    for row in rows {
        let name = visitor.call.service.visible_name(&visitor.caller, row.task);
        for attempt in &row.attempts {
            let begin = attempt.started_at;
            workers.entry(attempt.worker.to_string()).or_default().push(Bar {
                row,
                of: name.as_ref().map(|name| format!("{name}, ")).unwrap_or_default(),
                status: attempt.outcome.map_or(Status::Running, ended),
                due: if attempt.number == 1 { row.due_at() } else { begin },
                begin,
                lasted: Some(attempt.finished_at.unwrap_or(now).since(begin)),
            });
        }
    }
    let lane = |(worker, mut bars): (String, Vec<Bar<'r>>)| {
        bars.shared_sort_by_key(|bar| bar.begin);
        (Lane::of(String::new(), worker, counted(bars.len(), "attempt", "attempts")), bars)
    };
    workers.into_iter().map(lane).collect()
}

/// The status of an execution whose only attempt had this outcome.
fn ended(outcome: AttemptEnding) -> Status {
    match outcome {
        AttemptEnding::Succeeded => Status::Succeeded,
        AttemptEnding::Failed => Status::Failed,
        AttemptEnding::TimedOut => Status::TimedOut,
        AttemptEnding::Lost => Status::Lost,
        AttemptEnding::Cancelled | AttemptEnding::HandedBack => Status::Cancelled,
    }
}

/// Returns the lanes to draw, most failures first, and the total number of lanes.
fn lanes(mut found: Vec<(Lane, Vec<Bar<'_>>)>, time: TimeRange) -> (Vec<Lane>, usize) {
    let all = found.len();
    let failures = |bars: &[Bar<'_>]| bars.iter().filter(|bar| bar.status.is_failure()).count();
    found.shared_sort_by_key(|(_, bars)| std::cmp::Reverse((failures(bars), bars.len())));
    let apart = MARK_DISTANCE_MIN.max(100.0 * found.len().min(LANES) as f64 / MARKS_MAX);
    let drawn =
        found.into_iter().take(LANES).map(|(lane, bars)| Lane { marks: marks(&bars, time, apart), ..lane });
    (drawn.collect(), all)
}

fn marks(bars: &[Bar<'_>], time: TimeRange, apart: f64) -> Vec<Mark> {
    let mut marks = Vec::<Mark>::new();
    let mut last = BTreeMap::<&str, (f64, usize)>::new();
    for bar in bars {
        let mark = Mark::of(bar, time);
        let x = time.x(bar.begin);
        // Overlapping marks merge into one that spans them all. A failure is never merged into another kind.
        if let Some((first, place)) = last.get(mark.tone).filter(|(first, _)| x - first < apart) {
            let end = time.x(bar.begin.plus(bar.lasted.unwrap_or_default()));
            marks[*place].width = format!("{:.2}%", (end - first).max(MARK_WIDTH_MIN));
            continue;
        }
        last.insert(mark.tone, (x, marks.len()));
        marks.push(mark);
    }
    marks
}

impl Lane {
    fn of(page: String, name: String, title: String) -> Self {
        Self { page, name, title, marks: Vec::new() }
    }
}

/// An execution's position on the timeline. A backfill is drawn at its scheduled time.
fn begun(row: &ExecutionRow) -> Timestamp {
    match row.occurrence {
        Occurrence::Backfill { .. } => row.scheduled_at,
        _ => row.started_at.unwrap_or(row.scheduled_at),
    }
}

impl Mark {
    fn of(bar: &Bar<'_>, time: TimeRange) -> Self {
        let icon = StatusIcon::of(bar.status);
        let (tone, y, height) = match bar.status {
            Status::Succeeded => ("m-ok", 11, 10),
            Status::Failed | Status::TimedOut | Status::Lost => ("m-no", 22, 10),
            Status::Running | Status::Retrying => ("m-go", 11, 10),
            Status::Queued => ("m-wait", 11, 10),
            Status::Cancelled | Status::Skipped => ("m-off", 23, 5),
        };
        let end = bar.begin.plus(bar.lasted.unwrap_or_default());
        let due = time.x(bar.due);
        let x = time.x(bar.begin);
        let lasted =
            bar.lasted.map(|lasted| format!(" after {}", format_duration(lasted))).unwrap_or_default();
        let at = time.zone.clock(bar.due).text;
        let status = icon.label.to_lowercase();
        Self {
            run: bar.row.id.to_string(),
            title: format!("{}{at} {status}{lasted}", bar.of),
            tone,
            y,
            height,
            due: format!("{due:.2}%"),
            x: format!("{x:.2}%"),
            width: format!("{:.2}%", (time.x(end) - x).max(MARK_WIDTH_MIN)),
            is_late: x - due > MARK_WIDTH_MIN,
            has_failed: bar.status.is_failure(),
        }
    }
}

/// The axis labels: hours or days.
fn hours(time: TimeRange, step: Span) -> Vec<(String, String)> {
    let zone = time.zone;
    let label = |at: Timestamp| {
        if step >= Span::hours(24) {
            zone.day(at).text.split(',').next().unwrap_or_default().to_owned()
        } else {
            zone.minute(at)
        }
    };
    zone.round(time.from, time.to(), step).map(|at| (format!("{:.2}%", time.x(at)), label(at))).collect()
}
