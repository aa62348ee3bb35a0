//! The chart of the last hour, day or week, including the current column: successes above the axis, failures
//! below.

use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Status;
use escapement_service::context::read_models::{ExecutionQuery, QUARTER_HOUR};

use crate::context::formatting::{counted, grouped};
use crate::context::frame::{PageError, Visitor};
use crate::context::zone::Zone;

const HOUR: ChartRange = ChartRange {
    key: "1h",
    label: "Hour",
    period: "the last hour",
    length: Span::hours(1),
    column: Span::minutes(1),
    tick: Span::minutes(10),
};
const DAY: ChartRange = ChartRange {
    key: "1d",
    label: "Day",
    period: "24 hours",
    length: Span::hours(24),
    column: QUARTER_HOUR,
    tick: Span::hours(3),
};
const WEEK: ChartRange = ChartRange {
    key: "7d",
    label: "Week",
    period: "7 days",
    length: Span::hours(7 * 24),
    column: Span::hours(2),
    tick: Span::hours(24),
};
pub(crate) const RANGES: [ChartRange; 3] = [HOUR, DAY, WEEK];
/// Statistics are kept per 15 minutes, so columns of a minute need each execution. A busier hour is drawn from the
/// statistics.
const HOUR_EXECUTIONS_MAX: usize = 2_000;
/// The y position of the axis, and the height of a mark above and below it.
const LINE: usize = 84;
const ABOVE: usize = 6;
const BELOW: usize = 8;
/// The number of marks that fit above and below the axis. Beyond that, each mark stands for several
/// executions.
const ABOVE_MAX: usize = 13;
const BELOW_MAX: usize = 4;

/// A time range of the chart.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChartRange {
    /// Its name in the URL.
    pub(crate) key: &'static str,
    pub(crate) label: &'static str,
    pub(crate) period: &'static str,
    length: Span,
    column: Span,
    /// The distance between axis labels.
    tick: Span,
}

/// The number of executions with one status at one time.
struct Sample {
    at: Timestamp,
    status: Status,
    count: usize,
}

/// The chart.
pub(crate) struct ExecutionChart {
    pub(crate) range: ChartRange,
    total: Counts,
    pub(crate) column_width: String,
    pub(crate) mark_width: String,
    pub(crate) columns: Vec<Column>,
    /// Axis labels, each with its position and whether it is hidden on narrow screens.
    pub(crate) hours: Vec<(String, String, bool)>,
    pub(crate) now: String,
    /// Executions per mark.
    pub(crate) per_mark: usize,
}

/// A column. Positions are percentages of the width, or pixels from the top.
pub(crate) struct Column {
    pub(crate) title: String,
    pub(crate) has_failed: bool,
    pub(crate) x: String,
    pub(crate) mark: String,
    pub(crate) succeeded: (usize, usize),
    pub(crate) running: (usize, usize),
    pub(crate) failed: usize,
    pub(crate) skipped: Vec<usize>,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    succeeded: usize,
    running: usize,
    failed: usize,
    skipped: usize,
}

impl Counts {
    fn add(&mut self, sample: &Sample) {
        let count = match sample.status {
            Status::Succeeded => &mut self.succeeded,
            Status::Queued | Status::Running | Status::Retrying => &mut self.running,
            Status::Failed | Status::TimedOut | Status::Lost => &mut self.failed,
            Status::Cancelled | Status::Skipped => &mut self.skipped,
        };
        *count += sample.count;
    }

    fn summary(self) -> String {
        let parts = [
            (self.succeeded, "succeeded"),
            (self.running, "unfinished"),
            (self.failed, "failed"),
            (self.skipped, "skipped or cancelled"),
        ];
        let parts: Vec<String> = parts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("{} {what}", grouped(*count)))
            .collect();
        parts.join(", ")
    }
}

impl ChartRange {
    /// The start of the range whose last column contains `now`.
    fn begin(self, now: Timestamp) -> Timestamp {
        now.floor(self.column).plus(self.column).minus(self.length)
    }

    fn columns(self) -> usize {
        (self.length.0 / self.column.0) as usize
    }

    fn percent(self, columns: f64) -> String {
        format!("{:.2}%", columns * 100.0 / self.columns() as f64)
    }

    fn time(self, zone: Zone, at: Timestamp) -> String {
        if self == WEEK { zone.weekday(at) } else { zone.minute(at) }
    }
}

async fn quarter_samples(
    visitor: &Visitor,
    from: Timestamp,
    now: Timestamp,
) -> Result<Vec<Sample>, PageError> {
    let executions = visitor.call.service.execution_service();
    let mut samples = Vec::new();
    for (at, metrics) in
        executions.quarter_hour_aggregates(&visitor.caller, (from, now.plus(DAY.length))).await?
    {
        let all = Status::ALL.map(|status| Sample { at, status, count: metrics.of_status(status) as usize });
        samples.extend(all.into_iter().filter(|sample| sample.count > 0));
    }
    Ok(samples)
}

impl ExecutionChart {
    /// Reads the chosen range. The default is the day; the hour if it holds all executions of the day, and the week
    /// if only that has any.
    pub(crate) async fn read(
        visitor: &Visitor,
        chosen: Option<ChartRange>,
        now: Timestamp,
    ) -> Result<Self, PageError> {
        let mut range = chosen.unwrap_or(DAY);
        let mut samples = quarter_samples(visitor, range.begin(now), now).await?;
        if chosen.is_none() && samples.is_empty() {
            samples = quarter_samples(visitor, WEEK.begin(now), now).await?;
            range = if samples.is_empty() { DAY } else { WEEK };
        } else if chosen.is_none() && samples.iter().all(|sample| sample.at >= HOUR.begin(now)) {
            range = HOUR;
        }
        if range == HOUR && samples.iter().map(|sample| sample.count).sum::<usize>() > HOUR_EXECUTIONS_MAX {
            range.column = QUARTER_HOUR;
        } else if range == HOUR {
            let query = ExecutionQuery {
                from: Some(range.begin(now)),
                ..ExecutionQuery::newest(HOUR_EXECUTIONS_MAX)
            };
            let rows =
                visitor.call.service.execution_service().executions(&visitor.caller, &query).await?.items;
            samples = rows
                .iter()
                .map(|row| Sample { at: row.scheduled_at, status: row.status, count: 1 })
                .collect();
        }
        Ok(Self::of(range, &samples, now, visitor.zone))
    }

    fn of(range: ChartRange, samples: &[Sample], now: Timestamp, zone: Zone) -> Self {
        let begin = range.begin(now);
        let mut counts = vec![Counts::default(); range.columns()];
        let mut total = Counts::default();
        for sample in samples.iter().filter(|sample| sample.at >= begin) {
            let column = (sample.at.since(begin).0 / range.column.0) as usize;
            counts[column.min(range.columns() - 1)].add(sample);
            total.add(sample);
        }
        let most = |count: fn(&Counts) -> usize| counts.iter().map(count).max().unwrap_or(0);
        let above = most(|one| one.succeeded + one.running).div_ceil(ABOVE_MAX);
        let per_mark = above.max(most(|one| one.failed + one.skipped).div_ceil(BELOW_MAX)).max(1);
        let columns = (0..).zip(counts).filter(|(_, one)| !one.summary().is_empty());
        let hours = zone.round(begin, now, range.tick).enumerate().filter_map(|(place, at)| {
            let x = at.since(begin).0 as f64 * 100.0 / range.length.0 as f64;
            // The last label would overlap the current time; on a narrow screen, so would the one before it.
            let is_wide_only = place % 2 == 1 || !(8.0..=78.0).contains(&x);
            (2.0..94.0).contains(&x).then(|| (format!("{x:.2}%"), range.time(zone, at), is_wide_only))
        });
        Self {
            range,
            total,
            column_width: range.percent(1.0),
            mark_width: range.percent(0.82),
            columns: columns
                .map(|(column, one)| Column::of(range, column, one, begin, zone, per_mark))
                .collect(),
            hours: hours.collect(),
            now: zone.minute(now),
            per_mark,
        }
    }

    /// The totals of the range, as a sentence.
    pub(crate) fn summary(&self) -> String {
        let Counts { succeeded, running, failed, skipped } = self.total;
        match succeeded + running + failed + skipped {
            0 => "Each execution appears as a mark on this line.".into(),
            1 => format!("1 execution in {}: {}.", self.range.period, self.total.summary()),
            all => format!("{} executions in {}: {}.", grouped(all), self.range.period, self.total.summary()),
        }
    }

    /// The legend for the scale, if a mark stands for more than one execution.
    pub(crate) fn scale(&self) -> String {
        if self.per_mark == 1 {
            String::new()
        } else {
            format!("each mark is up to {}", counted(self.per_mark, "execution", "executions"))
        }
    }
}

impl Column {
    fn of(
        range: ChartRange,
        column: usize,
        counts: Counts,
        begin: Timestamp,
        zone: Zone,
        per_mark: usize,
    ) -> Self {
        let marks = |count: usize| count.div_ceil(per_mark);
        let from = begin.plus(Span(range.column.0 * column as u64));
        let to = from.plus(range.column);
        let succeeded = marks(counts.succeeded);
        let running = marks(counts.running);
        let failed = marks(counts.failed);
        let top = LINE - (succeeded * ABOVE).min(LINE);
        let below = LINE + failed * BELOW;
        Self {
            title: format!("{} to {}: {}", range.time(zone, from), zone.minute(to), counts.summary()),
            has_failed: counts.failed > 0,
            x: range.percent(column as f64),
            mark: range.percent(column as f64 + 0.09),
            succeeded: (top, succeeded * ABOVE),
            running: (top.saturating_sub(running * ABOVE), running * ABOVE),
            failed: failed * BELOW,
            skipped: (0..marks(counts.skipped)).map(|place| below + place * BELOW + 2).collect(),
        }
    }
}
