//! The part of a workflow's row that tells which executions of its steps count.
//!
//! Each retry of a run is a round, in which the repeated steps get new executions. The steps and matrix items
//! that a retry keeps are those of earlier rounds.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::limits::CALL_DEPTH_MAX;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::messages::record::{Hash, Record};
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::approval::StepPath;
use escapement_domain::workflows::{KeptRollout, KeptStep, SkipCause, StepSkip, WorkflowEvent};
use serde::{Deserialize, Serialize};

use super::execution::ExecutionRow;

/// The rounds of a run of a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowRow {
    /// The current round, from 1.
    pub round: u32,
    /// Who started the run or retried it.
    pub requesters: Vec<Arc<str>>,
    /// The definition with which it started, once it was retried.
    pub definition: Option<Sealed>,
    /// Whether the next record reopens the run.
    pub(super) is_resuming: bool,
    /// The steps that have a matrix or were kept, by position.
    steps: BTreeMap<u16, StepRounds>,
    /// The digest of each step's last matrix.
    #[serde(with = "Since::<23>")]
    pub matrices: BTreeMap<u16, Hash>,
    /// For a retried rollout: the round of each outcome that it keeps, by item and step.
    #[serde(with = "Since::<24>")]
    kept_of_hosts: Option<BTreeMap<(u32, u16), u32>>,
    /// The steps that an operator has skipped, by position, each with the operator.
    #[serde(with = "Since::<26>")]
    skips: BTreeMap<u16, (Arc<str>, StepSkip)>,
}

/// The rounds of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRounds {
    /// Matrix items that succeeded in this round or a later one count.
    pub first: u32,
    /// The round in which it was decided last, or will be. All its executions of this round count.
    pub last: u32,
    /// The number of items of its matrix, if that was determined in its last round.
    pub items: Option<u32>,
    /// Its status, if the current round kept it.
    pub kept: Option<Status>,
}

impl ExecutionRow {
    /// Applies an event of the workflow whose run this is.
    pub(super) fn evolve_workflow(&mut self, event: &WorkflowEvent) {
        if !self.id.is_step() {
            let attempts = self.attempt;
            let workflow = self.workflow.get_or_insert_with(|| Box::new(WorkflowRow::new(attempts, None)));
            workflow.evolve(event, attempts, self.number.is_some());
        }
    }

    pub(super) fn note_skip(&mut self, skip: &StepSkip, record: &Record) {
        if let Some(workflow) = &mut self.workflow {
            workflow.skips.insert(skip.step, (record.header.actor.clone(), skip.clone()));
        }
    }

    /// The name of its step, if it is a step of a workflow.
    #[must_use]
    pub fn step_name(&self) -> Option<&str> {
        self.binding.as_ref()?.step.as_deref()
    }

    /// The place of its artifacts and test cases in its run.
    #[must_use]
    pub fn step_path(&self) -> StepPath {
        StepPath::of(self.occurrence, self.binding.as_deref())
    }

    /// The run at the top of the calls that led to it, or else its own run.
    ///
    /// # Errors
    /// Those of `find`, which reads a row of its tenant.
    pub fn outermost_run<E>(
        &self,
        find: impl Fn(ExecutionId) -> Result<Option<Arc<Self>>, E>,
    ) -> Result<ExecutionId, E> {
        let Some(mut run) = self.calling_run().or(self.id.is_step().then(|| self.run())) else {
            return Ok(self.run());
        };
        for _ in 0..CALL_DEPTH_MAX {
            let Some(caller) = find(run)?.and_then(|row| row.calling_run()) else { break };
            run = caller;
        }
        Ok(run)
    }

    /// The title of its run.
    #[must_use]
    pub fn title(&self) -> Option<&str> {
        self.binding.as_ref()?.title.as_deref().filter(|title| !title.is_empty())
    }

    /// The run whose step has called it.
    #[must_use]
    pub fn calling_run(&self) -> Option<ExecutionId> {
        Some(self.binding.as_ref()?.caller.as_ref()?.run)
    }

    /// The execution that it calls, if it is such a step. It does not exist if the call could not be made.
    #[must_use]
    pub fn callee(&self) -> Option<ExecutionId> {
        self.binding.as_ref()?.callee.as_deref().copied()
    }

    /// Its item of the step's matrix as JSON text, if it is one.
    #[must_use]
    pub fn matrix_text(&self) -> Option<&str> {
        self.binding.as_ref()?.matrix.as_ref()?.text()
    }
}

impl WorkflowRow {
    /// A run that decides all its steps in this round.
    pub(super) fn new(round: u32, requested_by: Option<Arc<str>>) -> Self {
        let requesters = requested_by.into_iter().collect();
        Self {
            round,
            requesters,
            definition: None,
            is_resuming: false,
            steps: BTreeMap::new(),
            matrices: BTreeMap::new(),
            kept_of_hosts: None,
            skips: BTreeMap::new(),
        }
    }

    /// The rounds of the step at a position.
    #[must_use]
    pub fn step(&self, position: u16) -> StepRounds {
        let current = StepRounds { first: self.round, last: self.round, items: None, kept: None };
        self.steps.get(&position).copied().unwrap_or(current)
    }

    /// If an operator has skipped the step at a position: who did, and why.
    #[must_use]
    pub fn skip_of(&self, position: u16) -> Option<String> {
        self.skips.get(&position).map(|(by, skip)| format!("skipped by {by}: {}", skip.reason))
    }

    /// Whether an execution belongs to one of the run's steps that an operator has skipped.
    #[must_use]
    pub fn has_skipped(&self, row: &ExecutionRow) -> bool {
        matches!(row.occurrence, Occurrence::Step { step, .. } if self.skips.contains_key(&step))
    }

    /// Whether an execution of one of the run's steps counts, or a retry has replaced it.
    #[must_use]
    pub fn counts(&self, row: &ExecutionRow) -> bool {
        let Occurrence::Step { round, step, item, .. } = row.occurrence else { return false };
        if let Some((kept, item)) = self.kept_of_hosts.as_ref().zip(item) {
            return round == *kept.get(&(item, step)).unwrap_or(&self.round);
        }
        let StepRounds { first, last, .. } = self.step(step);
        round == last || (first..last).contains(&round) && item.is_some() && row.status == Status::Succeeded
    }

    /// The number of outcomes on hosts that the current round of a rollout has kept.
    #[must_use]
    pub fn kept_outcomes(&self) -> usize {
        self.kept_of_hosts.as_ref().map_or(0, BTreeMap::len)
    }

    /// Applies an event to a run that has had `attempts` rounds. One without a number may have to stay readable by an
    /// older release.
    pub(super) fn evolve(&mut self, event: &WorkflowEvent, attempts: u32, has_number: bool) {
        match event {
            WorkflowEvent::MatrixExpanded { step, matrix, .. } => {
                let mut rounds = StepRounds { items: Some(matrix.items()), ..self.step(*step) };
                let digest = has_number.then(|| matrix.digest());
                if digest.is_some_and(|digest| {
                    self.matrices.insert(*step, digest).is_some_and(|old| old != digest)
                }) {
                    rounds.first = rounds.last;
                }
                self.steps.insert(*step, rounds);
            }
            WorkflowEvent::WorkflowResumed { definition, kept, requesters, .. } => {
                let round = attempts.saturating_add(1);
                // The further entries of a rollout's step are about single hosts.
                let mut steps = BTreeMap::new();
                for kept in kept {
                    steps.entry(kept.step).or_insert_with(|| self.rounds_of_kept(kept, round));
                }
                let earlier = self.kept_of_hosts.take().unwrap_or_default();
                let kept_of_hosts = KeptRollout::of_steps(kept).map(|rollout| {
                    let mut rounds = BTreeMap::new();
                    for key in rollout.outcomes.into_keys() {
                        rounds.insert(key, *earlier.get(&key).unwrap_or(&self.round));
                    }
                    rounds
                });
                self.skips.retain(|step, _| {
                    kept.iter().any(|it| it.step == *step && it.skip_cause == Some(SkipCause::Operator))
                });
                let (requesters, definition) = (requesters.clone(), Some(definition.clone()));
                *self = Self {
                    round,
                    requesters,
                    definition,
                    is_resuming: true,
                    kept_of_hosts,
                    steps,
                    matrices: std::mem::take(&mut self.matrices),
                    skips: std::mem::take(&mut self.skips),
                };
            }
            WorkflowEvent::ApprovalRequested { .. } | WorkflowEvent::ApprovalDecided { .. } => {}
        }
    }

    fn rounds_of_kept(&self, kept: &KeptStep, round: u32) -> StepRounds {
        let before = self.step(kept.step);
        match kept.status {
            Some(_) => StepRounds { items: kept.items, kept: kept.status, ..before },
            None => StepRounds { first: before.first, last: round, items: None, kept: None },
        }
    }
}
