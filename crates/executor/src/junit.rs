//! Test reports in `JUnit` XML: reads those of an attempt, and decides what they mean for it.
//!
//! The node that ran an attempt parses its reports once, and stores the masked results as one more artifact.
//! Does not contain: finding and opening the reports (see the guardian), or merging attempts (see the service).

mod collector;
mod names;
mod observed;
mod results;
mod retries;
mod suites;
#[cfg(test)]
mod tests;
mod verdict;
mod xml;

use std::io::{self, Read};

use bytes::{Buf as _, Bytes};
use escapement_actors::ports::AttemptEnd;
use tokio::sync::{mpsc, oneshot};

use self::collector::Collector;
pub(crate) use self::collector::Origins;
pub use self::names::{is_stand_in, numbered, undated};
pub(crate) use self::observed::{Observed, Selection, commands_of};
pub use self::results::hidden_times_of;
pub use self::results::{AttemptResults, CaseCounts, CaseResult, CaseStatus, projects_of};
pub use self::retries::{FAILED_SETUP, Retry, failed_in_setup};
use self::verdict::Evidence;
pub use self::verdict::Expectations;
pub(crate) use self::verdict::{Engine, RetryItems, listed};
use crate::mask::Mask;
use crate::test_plan::part::{Coverage, Part};

/// The path of the artifact that holds an attempt's [`AttemptResults`] as JSON.
pub const RESULTS_PATH: &str = escapement_domain::executions::test_history::RESULTS_PATH;

/// Chunks that may wait for the parser.
const QUEUED_CHUNKS_MAX: usize = 4;

/// The input of the parser's thread.
enum Input {
    /// A report with this path starts. An empty chunk ends it.
    Report(String),
    Chunk(Bytes),
    Problem(String),
}

/// Parses the reports of one attempt while they arrive. A separate thread does the work, because a large report
/// would delay the other attempts of the node.
pub(crate) struct ReportReader {
    /// The problem if no report arrives.
    absence: String,
    input: mpsc::Sender<Input>,
    parser: oneshot::Receiver<Collector>,
    has_input: bool,
    /// For a shard, the names that the reports must cover.
    pub(crate) part: Option<Part>,
}

impl ReportReader {
    pub(crate) fn new(absence: String, mask: Mask) -> Self {
        let (input, mut receiver) = mpsc::channel(QUEUED_CHUNKS_MAX);
        let parser = on_thread(move || {
            let mut collector = Collector::new(mask);
            while let Some(input) = receiver.blocking_recv() {
                match input {
                    Input::Report(path) => {
                        collector.read(&path, Chunks { receiver: &mut receiver, chunk: Some(Bytes::new()) });
                    }
                    Input::Problem(problem) => collector.add_problem(problem),
                    // The rest of a report that has an error.
                    Input::Chunk(_) => {}
                }
            }
            collector
        });
        Self { absence, input, parser, has_input: false, part: None }
    }

    /// Starts the next report.
    pub(crate) async fn begin(&mut self, path: &str) {
        self.send(Input::Report(path.to_owned())).await;
    }

    /// Continues the current report. An empty chunk ends it.
    pub(crate) async fn write(&mut self, chunk: Bytes) {
        self.send(Input::Chunk(chunk)).await;
    }

    /// Records that a report may be missing from the results.
    pub(crate) async fn add_problem(&mut self, problem: String) {
        self.write(Bytes::new()).await;
        self.send(Input::Problem(problem)).await;
    }

    async fn send(&mut self, input: Input) {
        self.has_input = true;
        // This fails only if the parser's thread is gone, which `finish` reports.
        let _ = self.input.send(input).await;
    }

    /// Applies the results to the attempt's end, and returns them in their stored form. `note` gets the lines
    /// for the attempt's output. Nothing is `observed` of an attempt that runs elsewhere.
    pub(crate) async fn finish(
        mut self,
        end: &mut AttemptEnd,
        items: RetryItems<'_>,
        expectations: &Expectations,
        observed: Option<Observed>,
        mut note: impl FnMut(String),
    ) -> Vec<u8> {
        if !self.has_input {
            self.add_problem(self.absence.clone()).await;
        }
        drop(self.input);
        let mut collector = self.parser.await.unwrap_or_else(|_| {
            let mut empty = Collector::new(Mask::default());
            empty.add_problem("internal error while reading the test reports".into());
            empty
        });
        let mut evidence = Evidence { observed: observed.unwrap_or_default(), coverage: Coverage::default() };
        let mask = collector.mask.clone();
        let projects = std::mem::take(&mut collector.projects);
        let origins = collector.origins();
        let mut hidden_times = Vec::new();
        let results = collector.finish(matches!(end, AttemptEnd::Succeeded { .. }));
        if let Some(part) = self.part {
            let cases = results.cases.clone();
            let has_items = items.given.is_some();
            let deselected = evidence.observed.deselected;
            let compared = on_thread(move || {
                (part.hidden_times(&cases, &origins), part.coverage(&cases, has_items, deselected))
            });
            (hidden_times, evidence.coverage) = compared.await.unwrap_or_else(|_| {
                let problem = Some("internal error while comparing the reports with the shard's part".into());
                (Vec::new(), Coverage { problem, ..Coverage::default() })
            });
            hidden_times.iter_mut().for_each(|(name, _)| *name = mask.text(std::mem::take(name)));
            evidence.coverage.problem = evidence.coverage.problem.take().map(|problem| mask.text(problem));
        }

        *end = verdict::apply(&results, end.clone(), items, expectations, &evidence, &mut note);
        let stored = on_thread(move || results.stored(projects, &hidden_times));
        stored.await.unwrap_or_default()
    }
}

/// Runs `work` on a new thread. The receiver fails if no thread can be spawned.
fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
    let (sender, receiver) = oneshot::channel();
    let _ = std::thread::Builder::new().spawn(move || drop(sender.send(work())));
    receiver
}

/// The chunks of one report.
struct Chunks<'a> {
    receiver: &'a mut mpsc::Receiver<Input>,
    /// The unread part of the current chunk, or `None` at the end of the report.
    chunk: Option<Bytes>,
}

impl Read for Chunks<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk.as_ref().is_some_and(Bytes::is_empty) {
            self.chunk = match self.receiver.blocking_recv() {
                Some(Input::Chunk(chunk)) if !chunk.is_empty() => Some(chunk),
                _ => None,
            };
        }
        self.chunk.as_mut().map_or(Ok(0), |chunk| chunk.reader().read(buffer))
    }
}
