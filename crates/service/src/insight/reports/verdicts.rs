//! The ledger's verdicts for the period of a report. A success rate sees only executions, and these see what was due.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::monitoring::ledger::{Counts, Day, TaskDays, Verdict};

use super::ReportService;
use super::statistics::{ExecutionAggregates, Statistics};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::TimeWindow;
use crate::tasks::ledger::LedgerQuery;

/// The verdicts of the occurrences that were due in a period.
#[derive(Clone, Debug, Default)]
pub struct PeriodVerdicts {
    /// Those of all tasks.
    pub total: Counts,
    /// The name and the verdicts of each task that was due.
    pub tasks: BTreeMap<TaskId, (Arc<str>, Counts)>,
    /// Why the counts are absent or approximate.
    pub caveat: Option<String>,
    pub(super) is_unknown: bool,
}

impl PeriodVerdicts {
    fn unknown(error: &ServiceError) -> Self {
        let why = match error {
            ServiceError::History(error) => error.to_string(),
            _ => "there are too many".to_owned(),
        };
        Self {
            caveat: Some(format!("the occurrences that were due are not counted: {why}")),
            is_unknown: true,
            ..Self::default()
        }
    }

    /// Counts the occurrences of a period. The tasks may also have those of other dates.
    fn count(tasks: &[TaskDays], (from, to): TimeWindow) -> Self {
        let dates = utc_dates((from, to));
        let days = ledger_days((from, to));
        let mut verdicts = Self::default();
        for task in tasks {
            let mut counts = Counts::default();
            for (_, counted) in task.counted.range(dates.clone()) {
                counts.merge(counted);
                verdicts.caveat.get_or_insert_with(|| {
                    "tasks that are due more than 24 times a day have the verdicts of whole days".into()
                });
            }
            for entry in task.entries.iter().filter(|entry| days.contains(&entry.day)) {
                let is_within = match task.counted.contains_key(&entry.day) {
                    true => dates.contains(&entry.day),
                    false => (from..to).contains(&entry.at),
                };
                counts.add(entry, u64::from(is_within));
            }
            if counts.due() > 0 {
                verdicts.total.merge(&counts);
                verdicts.tasks.insert(task.task, (task.name.clone(), counts));
            }
        }
        verdicts
    }

    /// Those of one task.
    #[must_use]
    pub fn of(&self, task: TaskId) -> Counts {
        self.tasks.get(&task).map(|(_, counts)| *counts).unwrap_or_default()
    }

    /// Adds the tasks that were due and had no execution. Among incomplete statistics, those cannot be recognized.
    pub(super) fn complete(&self, mut found: Statistics) -> Statistics {
        if found.left_out == Some(0) {
            let listed: BTreeSet<TaskId> = found.tasks.iter().map(|(task, ..)| *task).collect();
            let idle = self.tasks.iter().filter(|(task, _)| !listed.contains(task));
            let row = |(task, (name, _)): (&TaskId, &(Arc<str>, Counts))| {
                (*task, Some(name.to_string()), ExecutionAggregates::default())
            };
            found.tasks.extend(idle.map(row));
        }
        found
    }
}

/// Such as `5 due: 4 done, 1 missing`. Empty if nothing was due.
#[must_use]
pub fn summary(counts: &Counts) -> String {
    if counts.due() == 0 {
        return String::new();
    }
    let settled = Verdict::ALL.into_iter().filter(|it| *it != Verdict::Pending && counts.of(*it) > 0);
    let parts: Vec<String> = settled.map(|it| format!("{} {}", counts.of(it), it.name())).collect();
    format!("{} due: {}", counts.due(), parts.join(", "))
}

/// The [`summary`] in parentheses, to follow a rate.
#[must_use]
pub fn beside(counts: &Counts) -> String {
    if counts.due() == 0 { String::new() } else { format!(" ({})", summary(counts)) }
}

fn utc_dates((from, to): TimeWindow) -> RangeInclusive<Day> {
    Day::in_utc(from)..=Day::in_utc(to.minus(Span(1)))
}

/// The dates that the occurrences of a period can have. An occurrence has the date of its trigger's zone, or of its predecessor.
fn ledger_days(period: TimeWindow) -> RangeInclusive<Day> {
    let dates = utc_dates(period);
    Day(dates.start().0 - 2)..=Day(dates.end().0 + 1)
}

fn ledger_query(period: TimeWindow, label: Option<(String, Option<String>)>) -> LedgerQuery {
    let label = label.map(|(name, value)| value.map_or(name.clone(), |value| format!("{name}={value}")));
    LedgerQuery { days: ledger_days(period), task: None, label }
}

impl<'a> ReportService<'a> {
    /// Counts the verdicts of a period. If the ledger cannot answer, the result has only a caveat.
    pub(super) async fn verdicts(
        self,
        caller: &Caller,
        period: TimeWindow,
        label: Option<(String, Option<String>)>,
    ) -> Result<PeriodVerdicts, ServiceError> {
        let query = ledger_query(period, label);
        match self.ledger_service().ledger(caller, &query).await {
            Ok(view) => Ok(PeriodVerdicts::count(&view.tasks, period)),
            Err(error @ (ServiceError::History(_) | ServiceError::Invalid { .. })) => {
                Ok(PeriodVerdicts::unknown(&error))
            }
            Err(error) => Err(error),
        }
    }

    /// Counts the verdicts of a period, and the totals of the period before it. If the ledger cannot answer, the result has
    /// only a caveat.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn compare_verdicts(
        self,
        caller: &Caller,
        period: TimeWindow,
        previous: TimeWindow,
        label: Option<(String, Option<String>)>,
    ) -> Result<(PeriodVerdicts, Counts), ServiceError> {
        // One query reads each task's row once for both periods.
        let query = ledger_query((previous.0, period.1), label.clone());
        match self.ledger_service().ledger(caller, &query).await {
            Ok(view) => {
                let before = PeriodVerdicts::count(&view.tasks, previous).total;
                return Ok((PeriodVerdicts::count(&view.tasks, period), before));
            }
            // The range has too many occurrences, but each period alone may not.
            Err(ServiceError::Invalid { faults }) if faults.iter().any(|fault| fault.pointer == "/from") => {}
            Err(error @ (ServiceError::History(_) | ServiceError::Invalid { .. })) => {
                return Ok((PeriodVerdicts::unknown(&error), Counts::default()));
            }
            Err(error) => return Err(error),
        }

        let verdicts = self.verdicts(caller, period, label.clone()).await?;
        let before = self.verdicts(caller, previous, label).await?;
        Ok((verdicts, before.total))
    }
}
