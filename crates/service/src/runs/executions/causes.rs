//! Why an execution or a run has failed: its failed steps, items and hosts, grouped by how they failed.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::ExecutionId;
use escapement_base::template::first_line;
use escapement_boxed::boxed;
use escapement_domain::executions::error_line::ErrorLine;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::executions::progress;
use escapement_domain::executions::state::{CancelCause, Occurrence, Status};
use escapement_domain::hosts::Hosts;
use escapement_domain::messages::event::{GiveUpCause, SkipReason};
use escapement_domain::workflows::Workspace;
use escapement_domain::workflows::{Plan, item_label};
use escapement_history::projection::Reason;
use futures::{FutureExt as _, StreamExt as _};

use super::ExecutionService;
use super::service::LogQuery;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionRow, LineStream};
use crate::context::scope::ScopedNames;

/// The failures whose output is compared, how many are read at once, and how long nodes may take for all.
const OUTPUTS_MAX: usize = 100;
const PARALLEL_READS: usize = 8;
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(3);
/// The last lines of a failure, and the bytes of each.
const LINES: usize = 8;
const LINE_BYTES_MAX: usize = 500;
/// The calls that are followed.
const CALLS_MAX: usize = 100;
/// A number this short, such as an HTTP status, tells causes apart.
const SHORT_NUMBER_BYTES_MAX: usize = 3;
const CAUSES_MAX: usize = 50;
/// The hosts or items that a heading names.
const NAMES_SHOWN: usize = 5;

/// Executions of one step that failed in the same way.
#[derive(Clone, Debug)]
pub struct FailureCause {
    /// The step, after those that called it, as in `build/compile`. Empty if the task has no steps of its own.
    pub step: String,
    /// The executions, from the first that failed.
    pub rows: Vec<Arc<ExecutionRow>>,
    /// Their hosts or matrix items, and those of the steps that called them, in alphabetical order.
    pub places: Vec<String>,
    /// Their error.
    pub error: String,
    /// The last lines of the first. Empty if there are none, or if they were not read.
    pub output: Vec<String>,
    /// Whether the step, or one that called it, has `allow_failure`. It is then not why the run failed.
    pub is_allowed: bool,
    /// How an earlier attempt of the first failed, if that differs.
    pub first_cause: Option<String>,
}

/// The end of an attempt's output. It is empty if the caller may not read the output, or if its node does not respond.
#[derive(Clone, Default)]
pub(super) struct OutputTail {
    pub(super) lines: Vec<String>,
    /// It may precede all of `lines`.
    pub(super) error_line: ErrorLine,
}

/// One failed execution, and where it is in its run.
pub(super) struct Failure {
    step: String,
    place: String,
    /// Its place without a host that was chosen for it, which may differ in every run.
    item: String,
    pub(super) row: Arc<ExecutionRow>,
    is_allowed: bool,
}

impl Failure {
    /// `outer` has the place and the item of the step that called it.
    fn within(step: &str, outer: (&str, &str), row: &Arc<ExecutionRow>, is_allowed: bool) -> Self {
        let item = row.item_host().map(ToString::to_string).or_else(|| row.matrix_text().map(item_label));
        let joined =
            |outer: &str, own: Option<&str>| format!("{outer} {}", own.unwrap_or_default()).trim().to_owned();
        Self {
            step: step.to_owned(),
            place: joined(outer.0, item.as_deref().or(row.host())),
            item: joined(outer.1, item.as_deref()),
            row: row.clone(),
            is_allowed,
        }
    }
}

/// Whether an execution belongs to a step whose `allow_failure` covers it. `plan` is that of its run.
#[must_use]
pub fn allows_failure(plan: Option<&Plan>, row: &ExecutionRow) -> bool {
    let Occurrence::Step { step, .. } = row.occurrence else { return false };
    plan.and_then(|plan| plan.steps.get(usize::from(step))).is_some_and(|it| it.step.options.allows_failure)
        && !lacked_inputs(row)
}

/// Whether `if_offline: skip` has kept it from running.
pub(crate) fn lacked_host(row: &ExecutionRow) -> bool {
    matches!(
        row.reason,
        Some(
            Reason::Skipped(SkipReason::HostUnavailable { .. })
                | Reason::Cancelled(CancelCause::HostUnavailable { .. })
        )
    )
}

/// Whether a step could not start for lack of a valid value, its workspace, an approval or its rollout's host.
pub(crate) fn lacked_inputs(row: &ExecutionRow) -> bool {
    // Only an attempt has a failure class.
    let without_attempt = row.reason == Some(Reason::GivenUp(GiveUpCause::NotRetried))
        && (row.attempts.is_empty() || row.error.as_ref().is_some_and(|it| it.starts_with(Workspace::LOST)));
    let is_absent = matches!(row.reason, Some(Reason::GivenUp(GiveUpCause::HostUnavailable { .. })))
        && row.error.as_ref().is_some_and(|it| it.starts_with(Hosts::NOT_STARTED));
    without_attempt
        || is_absent
        || row.attempts.last().is_some_and(|it| it.failure == Some(FailureClass::Inputs))
}

/// What went wrong with an execution, or why it did not run.
#[must_use]
pub fn error_of(names: ScopedNames<'_>, row: &ExecutionRow) -> String {
    match row.error.as_ref().filter(|error| !error.is_empty()) {
        Some(error) => names.error(error),
        None => row.reason.as_ref().map(|reason| reason.explanation().into_owned()).unwrap_or_default(),
    }
}

/// Lines that differ only in a host's name or in long numbers, such as times and process ids, mean the same.
#[must_use]
pub fn pattern_of(text: &str, row: &ExecutionRow) -> String {
    let hosts = row.item_host().map(|host| &**host).into_iter().chain(row.host());
    let text = hosts.fold(text.to_owned(), |text, host| text.replace(host, ""));
    let is_numeric = |character: char| character.is_ascii_digit() || ":.-".contains(character);
    let piece = |piece: &'_ str| {
        let number = piece.len() - piece.trim_start_matches(is_numeric).len();
        piece[if number > SHORT_NUMBER_BYTES_MAX { number } else { 0 }..].to_owned()
    };
    text.split_inclusive(|character| !is_numeric(character)).map(piece).collect()
}

impl FailureCause {
    /// One line, such as ``step `patch` on web-2, web-5: exit code 1``.
    #[must_use]
    pub fn heading(&self) -> String {
        let mut places = self.places[..self.places.len().min(NAMES_SHOWN)].join(", ");
        if self.places.len() > NAMES_SHOWN {
            places += &format!(" and {} more", self.places.len() - NAMES_SHOWN);
        }
        let allowed = if self.is_allowed { " (allow_failure)" } else { "" };
        let error = first_line(&self.error, LINE_BYTES_MAX) + allowed;
        match (&*self.step, &*places) {
            ("", "") => error,
            ("", _) => format!("{places}: {error}"),
            (step, "") => format!("step `{step}`: {error}"),
            (step, _) => format!("step `{step}`, {places}: {error}"),
        }
    }

    fn is_like(&self, other: &Self) -> bool {
        let last = |cause: &Self| cause.output.last().map(|line| pattern_of(line, &cause.rows[0]));
        self.step == other.step && self.error == other.error && last(self) == last(other)
    }
}

impl<'a> ExecutionService<'a> {
    /// The causes of an execution's failure, from the first, and then the failures that it allows. A run that is still open has
    /// those so far.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn failure_causes(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<Vec<FailureCause>, ServiceError> {
        let causes = self.read_causes(caller, self.execution(caller, id).await?).await?;
        for cause in causes.iter().filter(|cause| !cause.output.is_empty()) {
            self.note_execution_read(caller, &cause.rows[0], false);
        }
        Ok(causes)
    }

    /// As [`Self::failure_causes`], without a record of the read.
    #[boxed('a)]
    pub(crate) async fn read_causes(
        self,
        caller: &Caller,
        row: Arc<ExecutionRow>,
    ) -> Result<Vec<FailureCause>, ServiceError> {
        let failures = self.failures_in(caller, row).await?;
        let rows: Vec<_> = failures.iter().take(OUTPUTS_MAX).map(|failure| failure.row.clone()).collect();
        let mut outputs = self.last_lines_of(caller, &rows).await.into_iter();
        let mut causes: Vec<FailureCause> = Vec::new();
        for Failure { step, place, row, is_allowed, .. } in failures {
            let cause = FailureCause {
                step,
                error: error_of(self.names_for(caller), &row),
                output: outputs.next().unwrap_or_default(),
                rows: vec![row],
                places: Some(place).into_iter().filter(|place| !place.is_empty()).collect(),
                is_allowed,
                first_cause: None,
            };
            match causes.iter().position(|known| known.is_like(&cause)) {
                Some(known) => {
                    causes[known].rows.extend(cause.rows);
                    causes[known].places.extend(cause.places);
                }
                None if causes.len() < CAUSES_MAX => causes.push(cause),
                None => {}
            }
        }
        causes.iter_mut().for_each(|cause| cause.places.sort_unstable());
        self.add_first_causes(caller, &mut causes).await;
        Ok(causes)
    }

    /// What a first attempt has left behind may fail all later ones, and hide the cause.
    #[boxed('a)]
    async fn add_first_causes(self, caller: &Caller, causes: &mut [FailureCause]) {
        let mut repeated = Vec::new();
        let mut firsts = Vec::new();
        for cause in causes {
            let row = &cause.rows[0];
            let failed = row.attempts.iter().find(|it| it.failure.is_some());
            if let Some(first) = failed.filter(|first| first.number < row.attempt && row.workflow.is_none()) {
                firsts.push(Arc::new(ExecutionRow {
                    attempt: first.number,
                    error: first.error.clone(),
                    ..(**row).clone()
                }));
                repeated.push(cause);
            }
        }

        let outputs = self.last_lines_of(caller, &firsts).await;
        for ((cause, first), output) in repeated.into_iter().zip(firsts).zip(outputs) {
            let error = error_of(self.names_for(caller), &first);
            // Without both outputs, only the errors can be compared.
            let lines = output.last().zip(cause.output.last());
            let differs = |one: &str, other: &str| pattern_of(one, &first) != pattern_of(other, &first);
            if differs(&error, &cause.error) || lines.is_some_and(|(one, other)| differs(one, other)) {
                let line = output.last().map(|line| format!(": {line}")).unwrap_or_default();
                cause.first_cause = Some(format!(
                    "attempt {} failed for another reason: {}{line}",
                    first.attempt,
                    first_line(&error, LINE_BYTES_MAX)
                ));
            }
        }
    }

    /// The matrix items and hosts that have failed a run, each after its step.
    #[boxed('a)]
    pub(crate) async fn failed_items(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<BTreeSet<(String, String)>, ServiceError> {
        let mut items = BTreeSet::new();
        for failure in self.failures_in(caller, self.execution(caller, id).await?).await? {
            if !failure.is_allowed && !failure.item.is_empty() {
                items.insert((failure.step, failure.item));
            }
        }
        Ok(items)
    }

    /// The executions that failed on their own, each with its step. A call is followed if the caller may read its task.
    pub(super) async fn failures_in(
        self,
        caller: &Caller,
        row: Arc<ExecutionRow>,
    ) -> Result<Vec<Failure>, ServiceError> {
        let first = Failure::within(row.step_name().unwrap_or_default(), ("", ""), &row, false);
        let (mut pending, mut failures, mut calls) = (VecDeque::from([first]), Vec::new(), 0);
        while let Some(Failure { step: path, place, item, row, is_allowed }) = pending.pop_front() {
            let callee = row.callee().filter(|_| calls < CALLS_MAX && row.status.is_failure());
            if let Some(Ok(callee)) = callee.map(|callee| self.find_readable_execution(caller, callee)) {
                calls += 1;
                pending.push_back(Failure::within(&path, (&place, &item), &callee, is_allowed));
                continue;
            }
            let mut steps = match row.workflow {
                Some(_) => self.workflow_service().read_step_rows(row.tenant, row.id).await?,
                None => Vec::new(),
            };
            // A task that runs on each host has one step, which its author never named.
            let is_named =
                steps.iter().any(|step| step.step_name() != Some("hosts") || step.bound_host().is_none());
            let is_skipped =
                |step: &ExecutionRow| row.workflow.as_ref().is_some_and(|it| it.has_skipped(step));
            steps.retain(|step| step.status.is_failure() && !is_skipped(step));
            let plan = if steps.is_empty() { None } else { self.workflow_service().plan_of(&row).await? };
            // The definition may have been pruned.
            let allows = |step: &ExecutionRow| {
                row.status == Status::Succeeded || allows_failure(plan.as_deref(), step)
            };

            for step in &steps {
                let names = [&*path, step.step_name().filter(|_| is_named).unwrap_or_default()].join("/");
                pending.push_back(Failure::within(
                    names.trim_matches('/'),
                    (&place, &item),
                    step,
                    is_allowed || allows(step),
                ));
            }
            if row.status.is_failure() && steps.iter().all(|step| allows(step)) {
                failures.push(Failure { step: path, place, item, row, is_allowed });
            }
        }
        failures.shared_sort_by_key(|failure| (failure.is_allowed, failure.row.finished_at));
        Ok(failures)
    }

    /// The last lines that each of these readable executions wrote in its last attempt.
    #[boxed('a)]
    pub async fn last_lines_of(self, caller: &Caller, rows: &[Arc<ExecutionRow>]) -> Vec<Vec<String>> {
        self.output_tails(caller, rows, LINES).await.into_iter().map(|tail| tail.lines).collect()
    }

    /// As [`Self::last_lines_of`], with up to `count` lines of each.
    pub(super) async fn output_tails(
        self,
        caller: &Caller,
        rows: &[Arc<ExecutionRow>],
        count: usize,
    ) -> Vec<OutputTail> {
        let read = |(position, row)| self.last_lines(caller, row, count).map(move |lines| (position, lines));
        let reads: Vec<_> = rows.iter().map(|row| &**row).enumerate().map(read).collect();
        // The node that has the output may be the one that is down.
        let reads = futures::stream::iter(reads)
            .buffer_unordered(PARALLEL_READS)
            .take_until(tokio::time::sleep(OUTPUT_TIMEOUT));
        let mut outputs = vec![OutputTail::default(); rows.len()];
        for (position, lines) in reads.collect::<Vec<_>>().await {
            outputs[position] = lines;
        }
        outputs
    }

    #[boxed('a)]
    async fn last_lines(self, caller: &Caller, row: &ExecutionRow, count: usize) -> OutputTail {
        let mut lines = Vec::new();
        let mut error_line = ErrorLine::default();
        let mut query = LogQuery { attempt: Some(row.attempt), after: None, limit: 1_000 };
        while let Ok(page) = self.read_logs(caller, row, query).await {
            for line in page.items.iter().filter(|line| line.stream == LineStream::Stderr) {
                error_line.push(&line.text);
            }
            let written = page.items.into_iter().filter(|line| line.stream != LineStream::System);
            lines.extend(
                written
                    .map(|line| line.text)
                    .filter(|it| !it.trim().is_empty() && progress::parse(it).is_none()),
            );
            lines.drain(..lines.len().saturating_sub(count));
            let Some(next) = page.next else { break };
            query.after = Some(next);
            tokio::task::yield_now().await;
        }
        let shortened = |line: String| line[..line.floor_char_boundary(LINE_BYTES_MAX)].trim_end().to_owned();
        OutputTail { lines: lines.into_iter().map(shortened).collect(), error_line }
    }
}
