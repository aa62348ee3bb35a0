//! Explains where the time of an execution went, from its scheduled time to its end.
//!
//! The phases come from the execution's events, and the reasons of queueing from the notes of its line. Invariant: the
//! periods of an explanation follow each other without a gap. Does not contain: what an execution is waiting for now,
//! which `tasks::wait_reasons` reads from the state.

mod context;
mod holders;
mod holds;
mod phases;
mod queueing;
#[cfg(test)]
mod tests;
mod tracer;

use std::collections::BTreeMap;

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::placement::ConcurrencyLimit;

use self::tracer::Tracer;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;
use crate::tasks::wait_reasons::behind_stalled_run;

/// The steps of a run that an explanation reads, and that a page or a message reads for its first cause.
const STEPS_MAX: usize = 25_000;
const STEPS_OF_SUMMARY_MAX: usize = 500;
/// A shorter delay is none.
const DELAY_MIN: Span = Span::seconds(1);
/// A shorter wait is never a period of its own.
const DISPATCH_TIME: Span = Span(250);
/// Beyond this, the periods of one step with the same reason are added up.
const PERIODS_MAX: usize = 40;

crate::context::feature::feature_service! {
    /// The causes of delays.
    DelayService, delay_service
}

/// Where the time of an execution went.
#[derive(Clone, Debug)]
pub struct DelayExplanation {
    /// One sentence about its start and its deadline.
    pub summary: String,
    /// From its scheduled time to its first attempt.
    pub start_delay: Option<Span>,
    /// How long after its deadline it ended, or is still open.
    pub past_deadline: Option<Span>,
    /// Its periods, in order. For a run, they are those of its critical path.
    pub periods: Vec<Period>,
}

/// A time in which an execution did one thing.
#[derive(Clone, Debug, Default)]
pub struct Period {
    /// When it began.
    pub from: Timestamp,
    /// How long it lasted.
    pub duration: Span,
    /// A machine-readable code.
    pub reason: &'static str,
    /// What happened, such as `waited for the pool db`.
    pub detail: String,
    /// The step, or the other task, to which it happened.
    pub step: Option<String>,
    /// The executions that held what it waited for.
    pub holders: Vec<ExecutionId>,
    /// How long the holders took, and recent changes of tasks and settings.
    pub notes: Vec<String>,
    /// The time of each known holder, until `holders` and `detail` name the longest.
    held: BTreeMap<ExecutionId, Span>,
    /// The pool or limit that it waited for.
    limit: Option<ConcurrencyLimit>,
    /// The called or earlier task's run in which it lies.
    run: Option<ExecutionId>,
}

impl Period {
    fn new(reason: &'static str, detail: impl Into<String>, from: Timestamp, to: Timestamp) -> Self {
        Self { from, duration: to.since(from), reason, detail: detail.into(), ..Self::default() }
    }

    fn end(&self) -> Timestamp {
        self.from.plus(self.duration)
    }

    /// Its detail, after its step.
    #[must_use]
    pub fn text(&self) -> String {
        self.step.as_ref().map_or_else(|| self.detail.clone(), |step| format!("{step}: {}", self.detail))
    }
}

impl DelayExplanation {
    /// The longest wait, with its length.
    #[must_use]
    pub fn first_cause(&self) -> Option<String> {
        let waits =
            self.periods.iter().filter(|it| !matches!(it.reason, "running" | "jitter" | "ended" | "unknown"));
        let longest = waits.max_by_key(|it| it.duration).filter(|it| it.duration >= DELAY_MIN)?;
        Some(format!("{} ({})", longest.text(), longest.duration.rough()))
    }
}

/// Joins equal neighbours, and adds the moments of dispatching to the period that follows.
fn condensed(periods: Vec<Period>) -> Vec<Period> {
    let is_long = periods.len() > PERIODS_MAX;
    let name =
        |period: &Period| period.step.as_deref().and_then(|step| step.split(" (").next()).map(str::to_owned);
    let mut joined: Vec<Period> = Vec::new();
    for mut period in periods {
        let is_moment = |it: &mut Period| match it.reason {
            "running" => false,
            "outage" | "jitter" => it.duration < DELAY_MIN,
            _ => it.duration < period.duration.clamp(DISPATCH_TIME, DELAY_MIN),
        };
        if let Some(moment) = joined.pop_if(is_moment) {
            (period.from, period.duration) = (moment.from, Span(period.duration.0 + moment.duration.0));
        }
        let same = match is_long {
            true => joined
                .iter_mut()
                .find(|it| (it.reason, &it.limit, name(it)) == (period.reason, &period.limit, name(&period))),
            false => joined.last_mut().filter(|it| (&it.detail, &it.step) == (&period.detail, &period.step)),
        };
        match same {
            Some(same) => {
                same.duration = Span(same.duration.0 + period.duration.0);
                for (holder, time) in &period.held {
                    same.held.entry(*holder).or_default().0 += time.0;
                }
                if same.detail != period.detail && same.step != period.step {
                    // The detail of the first item would charge the whole sum to its worker.
                    match same.reason {
                        "running" => same.detail = "ran, in total for several hosts or items".into(),
                        "offered" => same.detail = "waited for hosts or workers to accept it".into(),
                        "lost" => same.detail = "ran attempts that were lost".into(),
                        "host" => same.detail = "waited for its hosts".into(),
                        _ => {}
                    }
                }
                same.step = if same.step == period.step { period.step } else { name(&period) };
            }
            None => joined.push(period),
        }
    }
    joined
}

impl<'a> DelayService<'a> {
    /// Explains the time of an execution or a run.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn explain_delay(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<DelayExplanation, ServiceError> {
        let row = self.execution_service().execution(caller, id).await?;
        let mut explained = self.explain_within(caller, &row, STEPS_MAX).await?;

        if let Some(current) = explained.periods.last_mut() {
            let stall = self.deps.replica.read(|state| behind_stalled_run(state.execution(id)?, state));
            current.notes.extend(stall);
        }
        Ok(explained)
    }

    /// The longest wait of an execution that the caller has read.
    #[boxed('a)]
    pub async fn first_cause(self, caller: &Caller, row: &ExecutionRow) -> Option<String> {
        let is_prompt = row.start_delay_ms().is_some_and(|delay| Span(delay) < DELAY_MIN);
        let is_plain = row.attempt == 1
            && row.workflow.is_none()
            && row.status.is_final()
            && !matches!(row.occurrence, Occurrence::After { .. });
        if is_prompt && is_plain {
            return None;
        }
        self.explain_within(caller, row, STEPS_OF_SUMMARY_MAX).await.ok()?.first_cause()
    }

    async fn explain_within(
        self,
        caller: &Caller,
        row: &ExecutionRow,
        steps: usize,
    ) -> Result<DelayExplanation, ServiceError> {
        // The streams of these tasks end where the read models have arrived.
        let (tasks, applied) =
            self.deps.replica.read(|state| (state.tasks().clone(), self.deps.replica.applied()));
        self.await_folded(applied).await?;
        let (own, row) = (caller.clone(), row.clone());
        self.offload(caller.tenant(), move |service| {
            Tracer::new(service, &own, row.tenant, tasks, steps).explain(&row)
        })
        .await
    }
}
