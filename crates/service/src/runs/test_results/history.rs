//! The outcomes of a task's test cases over many runs, folded from the records in its event log.
//!
//! A record has the changes since the record before. A *base* has every case, so that older records are not
//! needed. Invariant: the stored types never change, except as the [`codec`] allows.

mod moves;
mod renames;

use std::collections::{BTreeMap, HashMap};
use std::io::{Read as _, Write as _};
use std::sync::Arc;

use escapement_base::codec::{self, Since};
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Status;
use escapement_domain::workflows::split::without_shard;
use escapement_executor::junit::{CaseCounts, CaseStatus};
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use serde::{Deserialize, Serialize};

use super::merging::{CaseSource, ExecutionTests, MergedCase};
use crate::context::read_models::ExecutionRow;

/// A new base is written after this time, because `keep_events` may prune the last one.
const BASE_AGE_MAX: Span = Span::hours(30 * 24);
/// It is also written after this many records, or this many bytes more than the base has, to bound a read.
const RECORDS_PER_BASE_MAX: usize = 200;
const CHANGES_BYTES_MAX: usize = 4 << 20;
/// A duration is stored again only if it differs by a third, and by more than this. Otherwise every case would change
/// in every run.
const DURATION_NOISE_MS: u64 = 50;
/// Bytes of a record's messages that are kept whole, and up to which further ones are shortened.
const WHOLE_MESSAGES_BYTES_MAX: usize = 32 << 10;
const MESSAGES_BYTES_MAX: usize = 128 << 10;
const SHORT_MESSAGE_BYTES: usize = 150;

/// A step and its matrix item, from format 24 without the shard. Both are absent outside a workflow.
pub(super) type Place = (Option<Arc<str>>, Option<Arc<str>>);

/// How a case ended in a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CaseOutcome {
    pub(super) status: CaseStatus,
    /// Counted only for a case that has failed.
    attempts: u32,
    pub(super) duration_ms: Option<u64>,
    pub(super) message: Option<Box<str>>,
    /// For a case that has failed in a shard, the position in [`RunDetails::shards`] from 1. Other cases change their shard
    /// too often to store it.
    #[serde(with = "Since::<24>")]
    shard: u16,
}

/// What a record says about its run as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RunSummary {
    pub(super) id: ExecutionId,
    pub(super) number: Option<u64>,
    pub(super) title: Option<String>,
    pub(super) scheduled_at: Timestamp,
    pub(super) status: Status,
    pub(super) duration: Option<Span>,
    /// Passed, failed, skipped and flaky cases.
    pub(super) counts: [usize; 4],
    pub(super) problems: Vec<String>,
    pub(super) gaps: Vec<String>,
    /// The attempts of its execution, which for a workflow are its rounds.
    pub(super) attempts: u32,
    #[serde(with = "Since::<24>")]
    pub(super) details: RunDetails,
}

/// The part of a summary that format 24 has added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RunDetails {
    /// The commit of its workspace.
    pub(super) commit: Option<String>,
    /// The full names of the cases that have failed in quarantine.
    pub(super) quarantined: Vec<String>,
    /// Playwright's projects, in the order of the reports.
    pub(super) projects: Vec<String>,
    /// Whether the places of its cases leave out the shard.
    pub(super) joins_shards: bool,
    /// The execution and the matrix item of each shard in which a case has failed.
    pub(super) shards: Vec<(ExecutionId, Arc<str>)>,
    /// For each name that a step has split: the step, the name, and the milliseconds that its cases do not show.
    #[serde(with = "Since::<25>")]
    pub(super) hidden_times: Vec<(Option<Arc<str>>, String, u64)>,
}

/// The record of one run. Places and cases are numbered in the order in which they appear since the base.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RunRecord {
    summary: RunSummary,
    pub(super) is_base: bool,
    new_places: Vec<Place>,
    /// The place, the full name, and the name if that differs.
    new_cases: Vec<(usize, Arc<str>, Option<Box<str>>)>,
    /// The distance from the previous changed case, and the outcome unless the case is absent.
    changes: Vec<(usize, Option<CaseOutcome>)>,
    /// The executions of the places in which a case has failed.
    executions: Vec<(usize, ExecutionId)>,
    /// Its size before compression, if it was read.
    #[serde(skip)]
    pub(super) bytes: usize,
}

/// One case in one place.
pub(super) struct Case {
    pub(super) place: usize,
    pub(super) full_name: Arc<str>,
    name: Option<Box<str>>,
    /// Each outcome, with the record from which it applies.
    changes: Vec<(usize, Option<CaseOutcome>)>,
    /// Its number since the base, if it has appeared since.
    number: Option<usize>,
    /// The places from which it has moved, each with the first record in which it was elsewhere.
    former_places: Vec<(usize, usize)>,
}

/// The fold of consecutive records.
#[derive(Default)]
pub(super) struct History {
    /// By record. A run that was retried has several.
    pub(super) runs: Vec<RunSummary>,
    pub(super) cases: Vec<Case>,
    pub(super) places: Vec<Place>,
    /// The projects of all runs.
    pub(super) projects: Vec<String>,
    executions: Vec<BTreeMap<usize, ExecutionId>>,
    place_positions: HashMap<Place, usize>,
    case_positions: HashMap<(usize, Arc<str>), usize>,
    since_base: SinceBase,
}

#[derive(Default)]
struct SinceBase {
    /// The positions in the history of the places and cases, by their numbers.
    places: Vec<usize>,
    cases: Vec<usize>,
    /// The bytes of each record.
    records: Vec<usize>,
}

impl RunSummary {
    pub(super) fn of(row: &ExecutionRow, tests: &ExecutionTests, now: Timestamp) -> Self {
        let CaseCounts { passed, failed, skipped, flaky } = tests.counts();
        Self {
            id: row.id,
            number: row.number.map(Into::into),
            title: row.title().map(str::to_owned),
            scheduled_at: row.scheduled_at,
            status: row.status,
            duration: row.duration(now),
            counts: [passed, failed, skipped, flaky],
            problems: tests.problems.clone(),
            gaps: tests.gaps.clone(),
            attempts: row.attempt,
            details: RunDetails::default(),
        }
    }

    pub(super) fn counts(&self) -> CaseCounts {
        let [passed, failed, skipped, flaky] = self.counts;
        CaseCounts { passed, failed, skipped, flaky }
    }
}

impl RunDetails {
    /// The value of [`CaseOutcome::shard`] for a failure in a shard.
    fn number_of_shard(&mut self, source: &CaseSource) -> u16 {
        let known = self.shards.iter().rposition(|(execution, _)| *execution == source.execution);
        if known.is_none() {
            self.shards.push((source.execution, source.matrix.clone().unwrap_or_default()));
        }
        u16::try_from(known.map_or(self.shards.len(), |position| position + 1)).unwrap_or(0)
    }
}

/// The place of a source, whichever shard it is.
pub(super) fn combination_of(source: &CaseSource) -> Place {
    (source.step.clone(), source.matrix.as_deref().and_then(without_shard).map(Into::into))
}

/// Appends the projects that are not yet known.
pub(super) fn add_projects(known: &mut Vec<String>, projects: &[String]) {
    for project in projects {
        if !known.contains(project) {
            known.push(project.clone());
        }
    }
}

impl CaseOutcome {
    fn of(case: &MergedCase, shard: u16, message_bytes_max: usize) -> Self {
        let message =
            case.message.as_deref().map(|text| &text[..text.floor_char_boundary(message_bytes_max)]);
        Self {
            status: case.status,
            attempts: if case.status.has_failed() { case.attempts } else { 0 },
            duration_ms: case.duration_ms,
            message: message.filter(|text| !text.is_empty()).map(Into::into),
            shard,
        }
    }

    /// Whether it can stand for a later result.
    fn describes(&self, case: &MergedCase) -> bool {
        let is_as_long = match (self.duration_ms, case.duration_ms) {
            (Some(one), Some(other)) => one.abs_diff(other) <= DURATION_NOISE_MS.max(one.min(other) / 3),
            (one, other) => one == other,
        };
        let has_message = match (&self.message, &case.message) {
            (Some(stored), Some(message)) => message.starts_with(&**stored),
            (stored, message) => stored.is_none() && (message.is_none() || !case.status.has_failed()),
        };
        self.status == case.status
            && (self.attempts == case.attempts || !case.status.has_failed())
            && is_as_long
            && has_message
    }
}

impl RunRecord {
    pub(super) fn compress(&self) -> Vec<u8> {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        // Writing to memory cannot fail.
        encoder.write_all(&codec::encode(self)).and_then(|()| encoder.finish()).unwrap_or_default()
    }

    pub(super) fn decompress(content: &[u8]) -> Result<Self, String> {
        let mut bytes = Vec::new();
        DeflateDecoder::new(content).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        let record = codec::decode::<Self, { usize::MAX }>("test results", &bytes);
        Ok(Self { bytes: bytes.len(), ..record.map_err(|error| error.to_string())? })
    }
}

impl Case {
    pub(super) fn name(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.full_name)
    }

    /// Its outcome in a record; `None` if that run did not report it.
    pub(super) fn outcome(&self, record: usize) -> Option<&CaseOutcome> {
        let later = self.changes.partition_point(|(from, _)| *from <= record);
        self.changes[..later].last()?.1.as_ref()
    }

    pub(super) fn fails_in(&self, record: usize) -> bool {
        self.outcome(record).is_some_and(|it| it.status == CaseStatus::Failed)
    }

    pub(super) fn has_ever_failed(&self) -> bool {
        self.changes.iter().any(|(_, outcome)| outcome.as_ref().is_some_and(|it| it.status.has_failed()))
    }

    fn latest(&self) -> Option<&CaseOutcome> {
        self.changes.last()?.1.as_ref()
    }
}

impl History {
    /// The record that continues the history with a run. Failed cases must come first.
    pub(super) fn next_record(&self, mut summary: RunSummary, cases: &[MergedCase]) -> RunRecord {
        let is_base = self.needs_base(summary.scheduled_at);
        let empty = SinceBase::default();
        let known = if is_base { &empty } else { &self.since_base };
        let mut places: HashMap<Place, usize> =
            known.places.iter().map(|at| self.places[*at].clone()).zip(0..).collect();
        let (mut new_places, mut new_cases) = (Vec::new(), Vec::new());
        let (mut changes, mut executions, mut message_bytes) = (BTreeMap::new(), BTreeMap::new(), 0);
        let mut is_present = vec![false; known.cases.len()];
        let mut added = HashMap::new();
        for case in cases {
            let place = match summary.details.joins_shards {
                true => combination_of(&case.source),
                false => (case.source.step.clone(), case.source.matrix.clone()),
            };
            let is_in_shard = place.1 != case.source.matrix;
            let full_name = Arc::<str>::from(&*case.full_name);
            let position = self.place_positions.get(&place).filter(|_| !is_base);
            let stored = position.and_then(|at| self.case_positions.get(&(*at, full_name.clone())));
            let stored = stored.and_then(|at| Some((self.cases[*at].number?, self.cases[*at].latest())));
            let count = places.len();
            let place = *places.entry(place).or_insert_with_key(|place| {
                new_places.push(place.clone());
                count
            });

            // A name that several shards report keeps its worst result.
            if is_in_shard && added.insert((place, full_name.clone()), place).is_some() {
                continue;
            }
            let mut shard = 0;
            if case.status.has_failed() && is_in_shard {
                shard = summary.details.number_of_shard(&case.source);
            } else if case.status.has_failed() {
                executions.insert(place, case.source.execution);
            }
            let number = if let Some((number, outcome)) = stored {
                is_present[number] = true;
                if outcome.is_some_and(|outcome| outcome.shard == shard && outcome.describes(case)) {
                    continue;
                }
                number
            } else {
                new_cases.push((
                    place,
                    full_name,
                    (case.name != case.full_name).then(|| case.name.as_str().into()),
                ));
                known.cases.len() + new_cases.len() - 1
            };
            let outcome = CaseOutcome::of(case, shard, message_limit(message_bytes));
            message_bytes += outcome.message.as_deref().map_or(0, str::len);
            changes.insert(number, Some(outcome));
        }
        for (number, position) in known.cases.iter().enumerate() {
            if !is_present[number] && self.cases[*position].latest().is_some() {
                changes.entry(number).or_insert(None);
            }
        }
        let mut previous = 0;
        let changes =
            changes.into_iter().map(|(number, it)| (number - std::mem::replace(&mut previous, number), it));
        let (changes, executions) = (changes.collect(), executions.into_iter().collect());
        RunRecord { summary, is_base, new_places, new_cases, changes, executions, bytes: 0 }
    }

    fn needs_base(&self, at: Timestamp) -> bool {
        let records = &self.since_base.records;
        let Some((base_bytes, changes)) = records.split_first() else { return true };
        at.since(self.runs[self.runs.len() - records.len()].scheduled_at) >= BASE_AGE_MAX
            || records.len() >= RECORDS_PER_BASE_MAX
            || changes.iter().sum::<usize>() > base_bytes + CHANGES_BYTES_MAX
    }

    /// Folds the next record. The first must be a base.
    pub(super) fn apply(&mut self, record: RunRecord) {
        let at = self.runs.len();
        if record.is_base {
            for position in std::mem::take(&mut self.since_base).cases {
                self.cases[position].number = None;
                // If the base has the case, its outcome follows.
                self.cases[position].changes.push((at, None));
            }
        }
        for place in record.new_places {
            let position = self.place_positions.entry(place).or_insert_with_key(|place| {
                self.places.push(place.clone());
                self.places.len() - 1
            });
            self.since_base.places.push(*position);
        }
        for (place, full_name, name) in record.new_cases {
            let place = self.since_base.places.get(place).copied().unwrap_or_default();
            let position =
                *self.case_positions.entry((place, full_name)).or_insert_with_key(|(_, full_name)| {
                    self.cases.push(Case {
                        place,
                        full_name: full_name.clone(),
                        name,
                        // A first push would allocate four, and most cases only appear and disappear.
                        changes: Vec::with_capacity(2),
                        number: None,
                        former_places: Vec::new(),
                    });
                    self.cases.len() - 1
                });
            self.cases[position].number = Some(self.since_base.cases.len());
            self.since_base.cases.push(position);
        }
        let mut number = 0;
        for (distance, outcome) in record.changes {
            number += distance;
            let Some(position) = self.since_base.cases.get(number) else { break };
            let changes = &mut self.cases[*position].changes;
            changes.pop_if(|(from, _)| *from == at);
            changes.push((at, outcome));
        }
        let placed = |(place, execution): (usize, _)| Some((*self.since_base.places.get(place)?, execution));
        self.executions.push(record.executions.into_iter().filter_map(placed).collect());
        self.since_base.records.push(record.bytes);
        add_projects(&mut self.projects, &record.summary.details.projects);
        self.runs.push(record.summary);
    }

    /// The last record of each run, from the oldest run.
    pub(super) fn latest_records(&self) -> Vec<usize> {
        let mut records = BTreeMap::new();
        records.extend(self.runs.iter().map(|run| run.id).zip(0..));
        records.into_values().collect()
    }

    /// The first record of a run.
    pub(super) fn first_record(&self, run: ExecutionId) -> Option<usize> {
        self.runs.iter().position(|it| it.id == run)
    }

    /// A case's result in a record. One of a step that had no failure names the execution of its run.
    pub(super) fn result(&self, case: &Case, record: usize) -> Option<MergedCase> {
        let (outcome, run) = (case.outcome(record)?, &self.runs[record]);
        let former = case.former_places.iter().find(|(until, _)| record < *until);
        let place = former.map_or(case.place, |(_, place)| *place);
        let (step, matrix) = self.places.get(place)?.clone();
        let shard = outcome.shard.checked_sub(1).and_then(|at| run.details.shards.get(usize::from(at)));
        let (execution, matrix) = match shard {
            Some((execution, item)) => (*execution, Some(item.clone())),
            None => (self.executions[record].get(&place).copied().unwrap_or(run.id), matrix),
        };

        Some(MergedCase {
            name: case.name().to_owned(),
            full_name: case.full_name.to_string(),
            source: Arc::new(CaseSource { execution, scheduled_at: run.scheduled_at, step, matrix }),
            status: outcome.status,
            attempts: outcome.attempts.max(u32::from(outcome.status == CaseStatus::Passed)),
            duration_ms: outcome.duration_ms,
            message: outcome.message.as_deref().map(str::to_owned),
        })
    }
}

/// The bytes that a message may have after those before it.
fn message_limit(bytes_so_far: usize) -> usize {
    match bytes_so_far {
        ..WHOLE_MESSAGES_BYTES_MAX => usize::MAX,
        WHOLE_MESSAGES_BYTES_MAX..MESSAGES_BYTES_MAX => SHORT_MESSAGE_BYTES,
        _ => 0,
    }
}

#[cfg(test)]
mod pins {
    use super::*;

    escapement_pins::pin!("test_history": RunRecord);
}
