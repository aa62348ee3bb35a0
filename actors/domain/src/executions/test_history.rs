//! The history of a task's test results: a list of records in the event log, each naming the one before.
//!
//! Invariants: a run that has kept results stays unrecorded until a record covers the last of them. The parts of
//! a record are adjacent in the list, whichever nodes propose parts. Does not contain: the content of a record,
//! which the service encodes.

use std::collections::BTreeMap;

use escapement_base::identifier::{ExecutionId, TaskId};
use serde::{Deserialize, Serialize};

use crate::executions::artifact::Artifact;
use crate::tasks::sealed::Sealed;

/// The path of the artifact that holds the parsed results of an attempt.
pub const RESULTS_PATH: &str = ".escapement/test-results.json";
/// The error of a worker's or target's success that does not show that the failed cases have passed.
pub(crate) const UNREPORTED_RETRY: &str =
    "reported as succeeded, but the retry of failed test cases had no test report";
/// Bytes of one part of a record.
pub const PART_BYTES_MAX: usize = 192 * 1024;
/// Runs of a task that wait to be recorded. Beyond that, the oldest is left out of the history.
pub(crate) const UNRECORDED_RUNS_MAX: usize = 1_000;

/// Whether the artifacts of an attempt include test results.
#[must_use]
pub fn has_results(artifacts: &[Artifact]) -> bool {
    artifacts.last().is_some_and(|last| last.junit && &*last.path == RESULTS_PATH)
}

/// Marks a JSON list of retry items as the names of failed cases, which the retry must report again. The items of an engine
/// mean nothing to the cluster, and never end with white space.
#[must_use]
pub fn mark_as_cases(list: &str) -> String {
    format!("{list}\n")
}

/// Whether a list of retry items was [marked](mark_as_cases).
#[must_use]
pub fn names_cases(list: &str) -> bool {
    list.ends_with('\n')
}

/// The state of a task's history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestHistoryHead {
    /// The sequence of the last part; 0 before the first.
    pub last: u64,
    /// The number of all parts.
    pub parts: u64,
    /// The runs that wait to be recorded, each with the sequence of the event that has its latest results.
    pub unrecorded: BTreeMap<ExecutionId, u64>,
}

/// A part of the record of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestRecordPart {
    /// The task.
    pub task: TaskId,
    /// The run.
    pub run: ExecutionId,
    /// The run's entry in [`TestHistoryHead::unrecorded`] when its results were read.
    pub covers: u64,
    /// The number of parts that the history had before this one.
    pub position: u64,
    /// The part's position in the record, from 0.
    pub part: u32,
    /// Whether it ends the record. A record without an end counts for nothing.
    pub is_last: bool,
    /// Whether the record has every case, and not only the changes since the record before.
    pub is_base: bool,
    /// The part's content.
    pub content: Option<Sealed>,
}

impl TestRecordPart {
    /// Splits the record of a run that waits in `head`. One without content only ends the wait.
    #[must_use]
    pub fn split(
        head: &TestHistoryHead,
        task: TaskId,
        run: ExecutionId,
        is_base: bool,
        content: &[u8],
    ) -> Vec<Self> {
        let Some(&covers) = head.unrecorded.get(&run) else { return Vec::new() };
        let mut chunks = content.chunks(PART_BYTES_MAX);
        let count = u32::try_from(chunks.len().max(1)).unwrap_or(u32::MAX);
        let part = |part| {
            let content = chunks.next().map(|chunk| Sealed::in_clear(chunk.to_vec()));
            Self {
                task,
                run,
                covers,
                position: head.parts + u64::from(part),
                part,
                is_last: part + 1 == count,
                is_base,
                content,
            }
        };
        (0..count).map(part).collect()
    }
}
