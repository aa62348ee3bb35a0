//! Reconciles the hosts of runs on each host, from the event log alone.
//!
//! `MatrixExpanded` fixes the hosts of a step, and the events of its items give their outcomes. Invariant: once a
//! run has ended, each host has exactly one outcome in each round that had to repeat it, or is reported as a
//! discrepancy. Does not contain: the state machine's own count of a run's hosts, or what a retry claims to keep.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::inputs::ExecutionInputs;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::messages::event::{AttemptEnded, Event, GiveUpCause};
use escapement_domain::messages::record::Record;
use escapement_domain::workflows::{KeptRollout, Matrix, MatrixError, WorkflowEvent};
use escapement_history::projection::Reason;

use super::Fire;

/// The outcomes of one step of a run on each of its hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepHosts {
    /// The step's name.
    pub step: Arc<str>,
    /// The number of its hosts; 0 if none matched.
    pub total: usize,
    /// The number of hosts on which an attempt started.
    pub ran: usize,
    /// The number of hosts on which it succeeded.
    pub succeeded: usize,
    /// The other hosts, after the discrepancies of earlier rounds.
    pub exceptions: Vec<HostException>,
}

/// A host that has not succeeded exactly once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostException {
    /// Its name.
    pub host: Arc<str>,
    /// Its outcome.
    pub outcome: HostOutcome,
    /// Whether an attempt started on it.
    pub has_run: bool,
    /// Why it has its outcome.
    pub explanation: String,
    /// Its latest execution, if it has one.
    pub execution: Option<ExecutionId>,
}

/// The outcome of an occurrence on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostOutcome {
    /// It has none yet, and its run is open.
    Pending,
    /// It ended with this status.
    Ended(Status),
    /// Its run has ended, and the log has no outcome for it.
    Missing,
    /// The log has more than one execution or outcome for it.
    Duplicate,
}

impl HostOutcome {
    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Ended(status) => status.name(),
            Self::Missing => "missing",
            Self::Duplicate => "duplicate",
        }
    }

    /// Whether the log is inconsistent about the host.
    #[must_use]
    pub fn is_discrepancy(self) -> bool {
        matches!(self, Self::Missing | Self::Duplicate)
    }
}

impl HostException {
    fn waiting(host: Arc<str>, has_run: bool) -> Self {
        let explanation = "its batch has not started".into();
        Self { host, outcome: HostOutcome::Pending, has_run, explanation, execution: None }
    }

    fn set(&mut self, outcome: HostOutcome, explanation: impl Into<String>) {
        self.outcome = outcome;
        self.explanation = explanation.into();
    }

    fn set_duplicate(&mut self) {
        self.set(HostOutcome::Duplicate, "the log records more than one execution or outcome for it");
    }
}

/// One step of a run. A host is forgotten when it succeeds, so that memory grows only with the exceptions.
#[derive(Debug, Default)]
struct StepLedger {
    name: Arc<str>,
    total: usize,
    /// By item.
    unsuccessful: BTreeMap<u32, HostException>,
    /// The discrepancies of earlier rounds.
    earlier: Vec<HostException>,
    /// Whether the current round repeats only the hosts that have not succeeded.
    continues: bool,
    /// In a retried rollout: the hosts that keep their outcome, whatever it is.
    kept: Option<BTreeSet<u32>>,
    /// Whether an item's event has named its host. A user's matrix can have the axis `host` too.
    is_confirmed: bool,
}

impl StepLedger {
    fn expand(&mut self, matrix: &Matrix) {
        let before = std::mem::take(&mut self.unsuccessful);
        self.earlier.extend(before.values().filter(|host| host.outcome.is_discrepancy()).cloned());
        self.total = matrix.items() as usize;
        for item in 0..matrix.items() {
            let known = before.get(&item).filter(|_| self.continues);
            let is_kept =
                self.kept.as_ref().map_or(self.continues && known.is_none(), |kept| kept.contains(&item));
            if is_kept {
                self.unsuccessful.extend(known.map(|known| (item, known.clone())));
            } else if let Some(host) = matrix.host(item) {
                let has_run = known.is_some_and(|known| known.has_run);
                self.unsuccessful.insert(item, HostException::waiting(host, has_run));
            }
        }
    }

    /// The entry of a host that has no outcome yet. Any other host becomes a duplicate.
    fn pending(&mut self, item: u32, host: &Arc<str>) -> Option<&mut HostException> {
        let entry = self.unsuccessful.entry(item).or_insert_with(|| HostException {
            outcome: HostOutcome::Duplicate,
            ..HostException::waiting(host.clone(), true)
        });
        match entry.outcome {
            HostOutcome::Pending => return Some(entry),
            HostOutcome::Missing => {}
            HostOutcome::Ended(_) | HostOutcome::Duplicate => entry.set_duplicate(),
        }
        None
    }

    fn close(self) -> StepHosts {
        // An open attempt may never have reached its host, so it does not count yet.
        let not_run = self
            .unsuccessful
            .values()
            .filter(|host| !host.has_run || host.outcome == HostOutcome::Pending)
            .count();
        StepHosts {
            step: self.name,
            total: self.total,
            ran: self.total.saturating_sub(not_run),
            succeeded: self.total.saturating_sub(self.unsuccessful.len()),
            exceptions: self.earlier.into_iter().chain(self.unsuccessful.into_values()).collect(),
        }
    }
}

/// What an execution of a step stands for.
#[derive(Clone, Debug)]
struct Item {
    run: ExecutionId,
    step: u16,
    name: Arc<str>,
    /// Its position and host; `None` for a step's own execution, which fails if no host matches.
    host: Option<(u32, Arc<str>)>,
}

/// Consumes a tenant's records in order, and gives fires the outcomes on their hosts.
#[derive(Debug)]
pub struct HostLedger {
    runs: BTreeMap<ExecutionId, BTreeMap<u16, StepLedger>>,
    /// The executions of open runs.
    items: BTreeMap<ExecutionId, Item>,
}

impl HostLedger {
    /// A ledger for the fires that may have [hosts](Fire::hosts); `None` if there are none. It needs the events of
    /// their tasks from each fire on.
    #[must_use]
    pub fn of(fires: &[Fire]) -> Option<Self> {
        let runs =
            fires.iter().filter(|fire| fire.hosts.is_some()).filter_map(|fire| fire.settled?.execution);
        let runs: BTreeMap<_, _> = runs.map(|run| (run, BTreeMap::new())).collect_tree();
        (!runs.is_empty()).then(|| Self { runs, items: BTreeMap::new() })
    }

    /// Consumes the next record.
    pub fn take(&mut self, record: &Record) {
        match &record.event {
            Event::Workflow(event, _) => self.take_workflow(event),
            Event::TaskScheduled { execution, occurrence, binding: Some(binding), .. } => {
                self.begin(*execution, *occurrence, binding);
            }
            Event::TaskSkipped { execution, occurrence, binding: Some(binding), reason, .. } => {
                self.begin(*execution, *occurrence, binding);
                self.end(*execution, Status::Skipped, &reason.explanation());
            }
            Event::TaskStarted { execution, .. } => {
                if let Some(Item { run, step, host: Some((item, _)), .. }) = self.items.get(execution)
                    && let Some(step) = self.runs.get_mut(run).and_then(|steps| steps.get_mut(step))
                    && let Some(host) = step.unsuccessful.get_mut(item)
                {
                    host.has_run = true;
                }
            }
            Event::TaskCompleted { execution, .. } => self.end(*execution, Status::Succeeded, ""),
            Event::TaskFailed { execution, ended, cause, .. } => {
                self.end(*execution, Status::Failed, why(Some(ended), *cause));
            }
            Event::TaskTimedOut { execution, ended, cause, .. } => {
                self.end(*execution, Status::TimedOut, why(ended.as_ref(), *cause));
            }
            Event::TaskCancelled { execution, cause, .. } => {
                self.end(*execution, Status::Cancelled, &Reason::Cancelled(*cause).explanation());
            }
            Event::TaskLost { execution, cause, .. } => {
                self.end(*execution, Status::Lost, &Reason::Lost(*cause).explanation());
            }
            _ => {}
        }
    }

    /// Stores the outcomes in the fires.
    pub fn close(mut self, fires: &mut [Fire]) {
        for fire in fires {
            if let Some(steps) = fire.settled.and_then(|settled| self.runs.remove(&settled.execution?)) {
                fire.hosts = Some(steps.into_values().map(StepLedger::close).collect());
            }
        }
    }

    fn take_workflow(&mut self, event: &WorkflowEvent) {
        let Some(steps) = self.runs.get_mut(&event.execution()) else { return };
        match event {
            WorkflowEvent::MatrixExpanded { step, name, matrix, .. } if is_of_hosts(matrix) => {
                let step = steps.entry(*step).or_default();
                step.name = name.clone();
                step.expand(matrix);
            }
            WorkflowEvent::WorkflowResumed { kept, .. } => {
                let continued: BTreeSet<u16> = kept.iter().map(|kept| kept.step).collect_tree();
                let rollout = KeptRollout::of_steps(kept);
                for (position, step) in steps {
                    step.kept = rollout.as_ref().map(|it| {
                        it.outcomes.keys().filter(|key| key.1 == *position).map(|key| key.0).collect_tree()
                    });
                    step.continues = step.total > 0 && continued.contains(position);
                }
            }
            _ => {}
        }
    }

    fn begin(&mut self, execution: ExecutionId, occurrence: Occurrence, binding: &ExecutionInputs) {
        let Occurrence::Step { run, step, item, .. } = occurrence else { return };
        let Some(steps) = self.runs.get_mut(&run) else { return };
        let host = item.zip(binding.host.clone().or_else(|| binding.options.rollout_host.clone()));
        if let Some(((item, name), ledger)) = host.as_ref().zip(steps.get_mut(&step)) {
            ledger.is_confirmed = true;
            match ledger.pending(*item, name) {
                Some(entry) if entry.execution.is_some() => entry.set_duplicate(),
                Some(entry) => {
                    entry.execution = Some(execution);
                    entry.explanation = "it has not ended".into();
                }
                None => {}
            }
        } else if item.is_some() {
            steps.remove(&step);
            return;
        }
        self.items
            .insert(execution, Item { run, step, name: binding.step.clone().unwrap_or_default(), host });
    }

    fn end(&mut self, execution: ExecutionId, status: Status, explanation: &str) {
        if !execution.is_step() {
            self.end_run(execution, status);
            return;
        }
        let Some(Item { run, step, name, host }) = self.items.get(&execution) else { return };
        let Some(steps) = self.runs.get_mut(run) else { return };
        let Some((item, host)) = host else {
            if explanation == MatrixError::NoHost.to_string() {
                steps.insert(
                    *step,
                    StepLedger { name: name.clone(), is_confirmed: true, ..StepLedger::default() },
                );
            }
            return;
        };
        let Some(step) = steps.get_mut(step) else { return };
        let Some(entry) = step.pending(*item, host) else { return };
        entry.set(HostOutcome::Ended(status), explanation);
        if status == Status::Succeeded {
            step.unsuccessful.remove(item);
        }
    }

    fn end_run(&mut self, run: ExecutionId, status: Status) {
        let Some(steps) = self.runs.get_mut(&run) else { return };
        // A stopped run may have started no item of a user's matrix.
        steps.retain(|_, step| step.is_confirmed || !matches!(status, Status::Cancelled | Status::TimedOut));
        let hosts = steps.values_mut().flat_map(|step| step.unsuccessful.values_mut());
        for host in hosts.filter(|host| host.outcome == HostOutcome::Pending) {
            host.set(HostOutcome::Missing, "its run has ended, and the log records no outcome for it");
        }
        self.items.retain(|_, item| item.run != run);
    }
}

/// Whether a matrix has the one axis `host`.
fn is_of_hosts(matrix: &Matrix) -> bool {
    let first = matrix.host(0).and_then(|host| Matrix::of_hosts(&[host]).ok());
    first.is_some_and(|first| first.item(0) == matrix.item(0))
}

fn why(ended: Option<&AttemptEnded>, cause: GiveUpCause) -> &str {
    ended.and_then(|ended| ended.error.as_deref()).unwrap_or(cause.explanation())
}
