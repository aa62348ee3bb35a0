//! Reports on a tenant's executions over a period, as plain text, a standalone HTML page or CSV.
//!
//! Does not contain: statistics and compliance checks, which are in the service, or the scheduling of
//! reports.

pub(crate) mod compliance;
pub(crate) mod large_ranges;
mod page;
pub mod statistics;
mod step_retries;
mod table;
#[cfg(test)]
mod tests;
mod text;
pub mod verdicts;

use escapement_audit::fires::Range;
use escapement_base::collecting::SharedSort as _;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::monitoring::ledger::{Counts, Verdict};
pub use table::table;

use self::compliance::Compliance;
use self::statistics::{ExecutionAggregates, Statistics, StatisticsQuery};
use self::step_retries::StepRetriesByTask;
use self::verdicts::{PeriodVerdicts, beside};
use crate::context::read_models::{QUARTER_HOUR, TimeWindow, UNDIGESTED_EVENTS_MAX};
use crate::{Caller, LargeRead, Service, ServiceError};

crate::context::feature::feature_service! {
    /// Reports.
    ReportService, report_service
}

/// The number of tasks listed by resource usage.
const COSTLIEST_TASKS: usize = 5;
/// The tasks that are listed with the failures that retries have cured.
const CURED_TASKS: usize = 20;

/// The parameters of a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportQuery {
    /// The end of the period.
    pub to: Timestamp,
    /// The length of the period.
    pub period: Span,
    /// Only tasks that have this label, with this value if there is one.
    pub label: Option<(String, Option<String>)>,
    /// Whether to include permissions, actions by user and audit evidence.
    pub compliance: bool,
    /// The target success rate per task, in thousandths. Tasks below it are listed.
    pub objective: Option<u32>,
}

/// The deleted tasks whose names are looked up in the log.
const DELETED_NAMES_MAX: usize = 1_000;

/// A report's data, before rendering.
#[derive(Clone, Debug)]
pub struct Report {
    tenant: String,
    query: ReportQuery,
    now: Statistics,
    /// The statistics of the previous period.
    before: ExecutionAggregates,
    verdicts: PeriodVerdicts,
    verdicts_before: Counts,
    step_retries: StepRetriesByTask,
    compliance: Option<Compliance>,
    /// The sections on test results.
    tests: Vec<(String, Vec<String>)>,
}

impl ReportQuery {
    /// The default period.
    pub const PERIOD: Span = Span::hours(7 * 24);

    /// The default end: that of the current quarter hour, because whole quarter hours are pre-aggregated.
    #[must_use]
    pub fn until(now: Timestamp) -> Timestamp {
        now.floor(QUARTER_HOUR).plus(QUARTER_HOUR)
    }

    fn step(&self) -> Span {
        if self.period > Span::hours(48) { Span::hours(24) } else { Span::hours(1) }
    }

    fn from(&self) -> Timestamp {
        self.to.minus(self.period)
    }

    /// The statistics of the selected tasks in any range.
    async fn statistics(
        &self,
        service: &Service,
        caller: &Caller,
        (from, to): TimeWindow,
        step: Option<Span>,
        tasks: Option<usize>,
    ) -> Result<Statistics, ServiceError> {
        let query = StatisticsQuery { from, to, step, task: None, label: self.label.clone(), tasks };
        let found = service.report_service().statistics(caller, &query).await?;
        found.ok_or_else(|| ServiceError::internal("the step of a report is not whole quarters of an hour"))
    }

    /// The statistics of the report's period, with the names of deleted tasks.
    async fn current_statistics(
        &self,
        service: &Service,
        caller: &Caller,
    ) -> Result<Statistics, ServiceError> {
        let range = (self.from(), self.to);
        let mut found = self.statistics(service, caller, range, Some(self.step()), None).await?;
        for (task, name, _) in
            found.tasks.iter_mut().filter(|(_, name, _)| name.is_none()).take(DELETED_NAMES_MAX)
        {
            *name = service
                .task_service()
                .name_of_deleted(caller, *task)?
                .map(|name| format!("{name} (deleted)"));
            tokio::task::coop::consume_budget().await;
        }
        Ok(found)
    }
}

impl Report {
    /// Builds a report for a caller.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed]
    pub async fn make(service: &Service, caller: &Caller, query: ReportQuery) -> Result<Self, ServiceError> {
        let _turn = service.take_turn(caller, LargeRead::Report).await;
        let now = query.current_statistics(service, caller).await?;
        // A large range is widened, and the previous period must not overlap it.
        let (from, to) = now.range;
        let earlier = from.minus(query.period);
        // Without tasks the quarters suffice, but they are exact only for whole quarters.
        let tasks = (from.floor(QUARTER_HOUR) == from && earlier.floor(QUARTER_HOUR) == earlier).then_some(0);
        let before = query.statistics(service, caller, (earlier, from), None, tasks).await?.total;

        let reports = service.report_service();
        let (verdicts, verdicts_before) =
            reports.compare_verdicts(caller, (from, to), (earlier, from), query.label.clone()).await?;
        let compliance = if query.compliance {
            Some(reports.compliance(caller, Range { from, to }, query.label.clone()).await?)
        } else {
            None
        };
        let tasks: Vec<_> = now.tasks.iter().map(|(task, ..)| *task).collect();
        let tests = service.test_result_service().report_sections(caller, &tasks, (from, to)).await?;
        let step_retries = reports.step_retries(caller, &now).await?;
        Ok(Self {
            tenant: caller.tenant().to_owned(),
            query,
            now,
            before,
            verdicts,
            verdicts_before,
            step_retries,
            compliance,
            tests,
        })
    }

    /// A one-line summary.
    #[must_use]
    pub fn title(&self) -> String {
        let total = &self.now.total;
        let due = beside(&self.verdicts.total);
        match total.success_rate() {
            None => format!("{}: no executions finished in {}{due}", self.tenant, self.query.period),
            Some(rate) => {
                format!("{}: {} of {} succeeded{due}", self.tenant, format_rate(rate), finished(total))
            }
        }
    }
}

impl Report {
    /// The sections after the statistics: missed objectives, cured failures, test results, the most costly tasks, and compliance.
    fn sections(&self) -> Vec<(String, Vec<String>)> {
        let costly = self.now.clone().by_cost().tasks.into_iter().take(COSTLIEST_TASKS);
        let costly: Vec<String> = costly
            .filter_map(|(task, name, metrics)| {
                let used = metrics.usage?;
                let name = name.unwrap_or_else(|| task.to_string());
                let time = format_duration(Some(used.cpu_ms));
                let memory = used.peak_memory_bytes.div_ceil(1 << 20);
                Some(format!(
                    "{name}: {time} of CPU time in {}, at most {memory} MiB of memory",
                    runs(&metrics)
                ))
            })
            .collect();
        let costly = (!costly.is_empty()).then(|| ("Top programs by CPU time".to_owned(), costly));
        let examined = self.compliance.iter().flat_map(findings);
        let examined = examined.map(|(heading, lines)| (heading.to_owned(), lines));
        self.missed()
            .into_iter()
            .chain(self.cured())
            .chain(self.tests.clone())
            .chain(costly)
            .chain(examined)
            .collect()
    }

    /// The tasks whose failures retries have cured most often.
    fn cured(&self) -> Option<(String, Vec<String>)> {
        let mut tasks = Vec::new();
        for (task, name, metrics) in &self.now.tasks {
            let of_steps = self.step_retries.get(task).copied().flatten();
            let cured = metrics.saved + of_steps.map_or(0, |retries| retries.cured_runs);
            if cured > 0 {
                tasks.push((cured, name.clone().unwrap_or_else(|| task.to_string()), metrics.failed()));
            }
        }
        tasks.shared_sort_by_key(|(cured, ..)| std::cmp::Reverse(*cured));

        let mut lines = Vec::new();
        for (cured, name, failed) in tasks.iter().take(CURED_TASKS) {
            lines.push(format!("{name}: {cured} of {} that failed at first", cured + failed));
        }
        lines.extend(
            (tasks.len() > CURED_TASKS).then(|| format!("and {} more tasks", tasks.len() - CURED_TASKS)),
        );
        if self.step_retries.values().any(Option::is_none) {
            lines.push("some workflows have too many executions to count the retries of their steps".into());
        }
        (!lines.is_empty()).then(|| ("Cured by retries".to_owned(), lines))
    }

    /// Each task with its statistics and verdicts. Those that were due, but have no execution, come first.
    fn tasks(&self) -> Vec<(String, ExecutionAggregates, Counts)> {
        let mut absent = self.verdicts.tasks.clone();
        let mut ran = Vec::new();
        for (task, name, metrics) in &self.now.tasks {
            let counts = absent.remove(task).map(|(_, counts)| counts).unwrap_or_default();
            ran.push((name.clone().unwrap_or_else(|| task.to_string()), metrics.clone(), counts));
        }
        // In a partial list, a task may be absent although it ran.
        let absent = absent.into_values().filter(|(_, it)| self.now.left_out.is_some() || it.problems() > 0);
        absent
            .map(|(name, counts)| (name.to_string(), ExecutionAggregates::default(), counts))
            .chain(ran)
            .collect()
    }

    /// The tasks that are below the objective, by their executions or by their verdicts, or have a missing occurrence.
    fn missed(&self) -> Option<(String, Vec<String>)> {
        let objective = u64::from(self.query.objective?);
        let mut lines = Vec::new();
        for (name, metrics, counts) in self.tasks() {
            let rate = metrics.success_rate();
            let succeeded = counts.of(Verdict::Done) + counts.of(Verdict::Late);
            let expected = counts.due() - counts.of(Verdict::Excused);
            let is_short = counts.of(Verdict::Missing) > 0 || succeeded * 1_000 < objective * expected;
            if is_short || rate.is_some_and(|rate| rate < objective) {
                lines.push(match rate {
                    Some(rate) => {
                        format!(
                            "{name}: {} of {} succeeded{}",
                            format_rate(rate),
                            finished(&metrics),
                            beside(&counts)
                        )
                    }
                    None => format!("{name}: {}", verdicts::summary(&counts)),
                });
            }
        }

        if self.verdicts.is_unknown {
            lines.push("tasks with missing occurrences cannot be listed".to_owned());
        } else if lines.is_empty() {
            lines.push(format!("every task met it{}", beside(&self.verdicts.total)));
        }
        Some((format!("Objective: {} success rate per task", format_rate(objective)), lines))
    }

    /// The comparison with the previous period, and the successes due to retries.
    fn comparison(&self) -> Vec<String> {
        let before = self.before.success_rate();
        let due = beside(&self.verdicts_before);
        let before = before
            .map(|rate| format!("the success rate in the previous period was {}{due}", format_rate(rate)));
        let of_steps = self.step_retries.values().flatten().map(|retries| retries.cured_runs);
        let saved = self.now.total.saved + of_steps.sum::<u64>();
        let saved = (saved > 0).then(|| format!("{saved} succeeded only after a retry"));
        let partial = self.now.left_out.is_none().then(|| {
            format!(
                "too many tasks ran to list each: the totals cover all, the rest covers {}",
                self.now.tasks.len()
            )
        });
        let unfiltered = (self.compliance.is_some() && self.query.label.is_some())
            .then(|| "permissions, actions and log integrity cover the whole tenant".to_owned());
        before
            .into_iter()
            .chain(saved)
            .chain(partial)
            .chain(self.verdicts.caveat.clone())
            .chain(unfiltered)
            .collect()
    }
}

fn executions(count: u64) -> String {
    format!("{count} {}", if count == 1 { "execution" } else { "executions" })
}

fn runs(metrics: &ExecutionAggregates) -> String {
    executions(metrics.count())
}

/// The executions of which the success rate is a share.
fn finished(metrics: &ExecutionAggregates) -> String {
    executions(metrics.succeeded() + metrics.failed())
}

/// The executions that the success rate leaves out.
fn others(metrics: &ExecutionAggregates) -> u64 {
    metrics.count() - metrics.succeeded() - metrics.failed()
}

fn format_rate(rate: u64) -> String {
    format!("{}.{} %", rate / 10, rate % 10)
}

/// Formats a duration, without milliseconds if it is long.
fn format_duration(millis: Option<u64>) -> String {
    let whole = |millis: u64| if millis < 10_000 { millis } else { millis / 1_000 * 1_000 };
    millis.map_or_else(String::new, |millis| Span(whole(millis)).to_string())
}

/// The compliance sections: headings and their lines.
fn findings(compliance: &Compliance) -> Vec<(&'static str, Vec<String>)> {
    let Compliance { keys, deeds: actions, fires, chain } = compliance;
    let key = |key: &crate::context::principals::ApiKeyView| {
        let roles: Vec<&str> = key.roles.iter().map(|role| &**role).collect();
        let used = key.last_used_at.map_or("never used".into(), |at| format!("last used {at}"));
        format!("API key {}: {}; {used}", key.name, roles.join(", "))
    };
    let fires = fires.as_ref().map_or_else(
        || {
            vec![
                "there are too many occurrences to reconcile at once: see `escapement audit fires`"
                    .to_owned(),
            ]
        },
        |totals| {
            let counts = escapement_audit::fires::FireStatus::ALL.iter();
            let counts = counts.map(|status| (status.name(), totals.count(*status)));
            counts.filter(|(_, count)| *count > 0).map(|(name, count)| format!("{name}: {count}")).collect()
        },
    );
    let events = match chain.broken_at {
        Some(broken) => format!("event {broken} was modified or does not follow the previous event"),
        None => format!(
            "{} events are intact and in order; the last is {} with the hash {}",
            chain.events, chain.last.sequence, chain.last.hash
        ),
    };
    let earlier = (chain.events > UNDIGESTED_EVENTS_MAX).then(|| {
        "older events were verified once, when they were summarized; `escapement audit verify` reads all again".to_owned()
    });
    let actions = actions.iter().map(|((by, what), count)| format!("{by}: {what} ({count})"));
    let or =
        |lines: Vec<String>, nothing: &str| if lines.is_empty() { vec![nothing.to_owned()] } else { lines };
    vec![
        (
            "Permissions",
            or(keys.iter().map(key).collect(), "there are no API keys; tokens carry their own roles"),
        ),
        ("Actions by user", or(actions.collect(), "no changes")),
        ("Outcomes of scheduled occurrences", or(fires, "none were scheduled")),
        ("Event log integrity", std::iter::once(events).chain(earlier).collect()),
    ]
}
