//! The ledger's verdicts for the period of a report. A success rate sees only executions, and these see what was due.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::monitoring::ledger::{Counts, Day, Verdict};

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
    /// Those of one task.
    #[must_use]
    pub fn of(&self, task: TaskId) -> Counts {
        self.tasks.get(&task).map(|(_, counts)| *counts).unwrap_or_default()
    }

    /// Adds the tasks that were due and had no execution. Among incomplete statistics, those cannot be recognized.
    #[must_use]
    pub fn complete(&self, mut found: Statistics) -> Statistics {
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

impl<'a> ReportService<'a> {
    /// Counts the verdicts of a period. If the ledger cannot answer, the result has only a caveat.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn verdicts(
        self,
        caller: &Caller,
        (from, to): TimeWindow,
        label: Option<(String, Option<String>)>,
    ) -> Result<PeriodVerdicts, ServiceError> {
        let dates = Day::in_utc(from)..=Day::in_utc(to.minus(Span(1)));
        let query = LedgerQuery {
            // An occurrence has the date of its trigger's zone, or of its predecessor.
            days: Day(dates.start().0 - 2)..=Day(dates.end().0 + 1),
            task: None,
            label: label.map(|(name, value)| value.map_or(name.clone(), |value| format!("{name}={value}"))),
        };
        let unknown = |why: &str| PeriodVerdicts {
            caveat: Some(format!("the occurrences that were due are not counted: {why}")),
            is_unknown: true,
            ..PeriodVerdicts::default()
        };
        let view = match self.ledger_service().ledger(caller, &query).await {
            Err(ServiceError::History(error)) => return Ok(unknown(&error.to_string())),
            Err(ServiceError::Invalid { .. }) => return Ok(unknown("there are too many")),
            view => view?,
        };

        let mut verdicts = PeriodVerdicts::default();
        for task in view.tasks {
            let mut counts = Counts::default();
            for (_, counted) in task.counted.range(dates.clone()) {
                counts.merge(counted);
                verdicts.caveat.get_or_insert_with(|| {
                    "tasks that are due more than 24 times a day have the verdicts of whole days".into()
                });
            }
            for entry in &task.entries {
                let is_within = match task.counted.contains_key(&entry.day) {
                    true => dates.contains(&entry.day),
                    false => (from..to).contains(&entry.at),
                };
                counts.add(entry, u64::from(is_within));
            }
            if counts.due() > 0 {
                verdicts.total.merge(&counts);
                verdicts.tasks.insert(task.task, (task.name, counts));
            }
        }
        Ok(verdicts)
    }
}
