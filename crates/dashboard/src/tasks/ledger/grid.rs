//! Tasks by days. A day shows its worst verdict, and a day on which nothing was due stays empty.

use std::ops::RangeInclusive;

use chrono::Datelike as _;
use escapement_base::identifier::TaskId;
use escapement_domain::monitoring::ledger::{Counts, Day, TaskDays, Verdict};
use escapement_service::insight::reports::verdicts::summary;
use escapement_service::tasks::ledger::LedgerQuery;
use escapement_service::{Caller, Consistency, ServiceError};

use crate::context::formatting::{StatusIcon, grouped};
use crate::context::frame::{PageError, Visitor};
use crate::context::paging::shortened;

/// The columns of a grid. A longer range shows its last days.
pub(super) const COLUMNS_MAX: i32 = 45;

pub(crate) struct LedgerGrid {
    days: RangeInclusive<Day>,
    pub(crate) dates: Vec<DateLabel>,
    pub(crate) cell_width: String,
    pub(crate) rows: Vec<GridRow>,
}

pub(crate) struct DateLabel {
    pub(crate) x: String,
    pub(crate) day: u32,
    /// Empty unless the day is the first of its month or of the grid.
    pub(crate) month: String,
}

#[derive(Clone)]
pub(crate) struct GridRow {
    pub(crate) name: String,
    /// None for a deleted task.
    pub(crate) task: Option<TaskId>,
    pub(crate) schedule: String,
    pub(crate) cells: Vec<Cell>,
    /// Such as `28 of 31`.
    pub(crate) done: String,
}

#[derive(Clone)]
pub(crate) struct Cell {
    pub(crate) class: &'static str,
    pub(crate) x: String,
    /// None if everything was done.
    pub(crate) mark: Option<StatusIcon>,
    pub(crate) title: String,
}

pub(crate) fn icon(verdict: Verdict) -> StatusIcon {
    let (shape, tone, label) = match verdict {
        Verdict::Done => ("ok", "ok", "Done"),
        Verdict::Late => ("late", "hold", "Late"),
        Verdict::Failed => ("no", "no", "Failed"),
        Verdict::Missing => ("stop", "no", "Missing"),
        Verdict::Excused => ("pause", "off", "Excused"),
        Verdict::Resolved => ("ok", "off", "Resolved"),
        Verdict::Pending => ("soon", "off", "Pending"),
    };
    StatusIcon { shape, tone, label }
}

/// The user's date.
pub(super) fn today(visitor: &Visitor) -> Day {
    let mut now = visitor.call.service.now();
    now.0 += visitor.zone.utc_offset_ms(now);
    Day::in_utc(now)
}

/// The last `count` days, and tomorrow, which has begun in some zones.
pub(crate) fn recent_days(visitor: &Visitor, count: i32) -> RangeInclusive<Day> {
    let today = today(visitor);
    Day(today.0 + 1 - count)..=Day(today.0 + 1)
}

/// The occurrences of one task, for a page that has already made a linearizable read of the history.
///
/// # Errors
/// [`ServiceError::History`] while the ledger is catching up.
pub(crate) async fn days_of(
    visitor: &Visitor,
    task: TaskId,
    days: RangeInclusive<Day>,
) -> Result<Option<TaskDays>, ServiceError> {
    let caller = Caller { consistency: Consistency::Local, ..visitor.caller.clone() };
    let query = LedgerQuery { days, task: Some(task.to_string()), label: None };
    match visitor.call.service.ledger_service().ledger(&caller, &query).await {
        Err(ServiceError::NoTaskNamed { .. }) => Ok(None),
        view => Ok(view?.tasks.pop()),
    }
}

impl LedgerGrid {
    pub(crate) fn new(days: &RangeInclusive<Day>) -> Self {
        let first = Day(days.start().0.max(days.end().0 + 1 - COLUMNS_MAX));
        let mut grid = Self {
            days: first..=*days.end(),
            dates: Vec::new(),
            cell_width: String::new(),
            rows: Vec::new(),
        };
        grid.cell_width = grid.percent(0.86);
        for day in (first.0..=days.end().0).map(Day) {
            let date = day.date();
            // The name of the first month must not run into that of the second.
            let is_named = date.day() == 1 || (day == first && date.day() < 27);
            grid.dates.push(DateLabel {
                x: grid.percent(f64::from(day.0 - first.0) + 0.5),
                day: date.day(),
                month: if is_named { date.format("%b").to_string() } else { String::new() },
            });
        }
        grid
    }

    /// The grid of those of a few tasks that were due in the last `count` days, if any. The ledger may be catching up.
    pub(crate) async fn of_tasks(
        visitor: &Visitor,
        tasks: &[TaskId],
        count: i32,
    ) -> Result<Option<Self>, PageError> {
        let days = recent_days(visitor, count);
        let mut grid = Self::new(&days);
        for task in tasks {
            let found = match days_of(visitor, *task, days.clone()).await {
                Err(ServiceError::History(_)) => return Ok(None),
                found => found?,
            };
            let row = found.filter(|found| found.totals().due() > 0).map(|found| grid.row(visitor, &found));
            grid.rows.extend(row);
        }
        Ok((!grid.rows.is_empty()).then_some(grid))
    }

    fn percent(&self, columns: f64) -> String {
        format!("{:.2}%", columns * 100.0 / f64::from(self.days.end().0 - self.days.start().0 + 1).max(1.0))
    }

    pub(crate) fn row(&self, visitor: &Visitor, task: &TaskDays) -> GridRow {
        let cell = |(day, counts): (Day, Counts)| {
            let worst = counts.worst()?;
            let entry = task.entries.iter().rev().find(|entry| entry.day == day && entry.verdict() == worst);
            let reason =
                entry.and_then(|entry| visitor.call.service.ledger_service().reason(&visitor.caller, entry));
            let verdicts = if counts.due() > 1 { summary(&counts) } else { worst.name().to_owned() };
            let reason = reason.map(|reason| format!(" ({})", shortened(&reason))).unwrap_or_default();
            Some(Cell {
                class: match worst {
                    Verdict::Done => "m-pass",
                    Verdict::Late => "m-flaky",
                    Verdict::Failed | Verdict::Missing => "m-fail",
                    Verdict::Excused | Verdict::Resolved | Verdict::Pending => "m-none",
                },
                x: self.percent(f64::from(day.0 - self.days.start().0) + 0.07),
                mark: (worst != Verdict::Done).then(|| icon(worst)),
                title: format!("{}: {verdicts}{reason}", day.date().format("%-d %b")),
            })
        };
        let totals = task.totals();
        GridRow {
            name: shortened(&task.name),
            task: (!task.is_deleted).then_some(task.task),
            schedule: String::new(),
            cells: task
                .days()
                .into_iter()
                .filter(|(day, _)| self.days.contains(day))
                .filter_map(cell)
                .collect(),
            done: format!("{} of {}", grouped(totals.of(Verdict::Done)), grouped(totals.due())),
        }
    }

    /// The marks of the legend.
    pub(crate) fn key(&self) -> Vec<StatusIcon> {
        Verdict::ALL.into_iter().filter(|verdict| *verdict != Verdict::Done).map(icon).collect()
    }
}
