//! The failures of an on-demand task, or of runs without a verdict, that no success has made up for.
//! The list of problems and incidents both follow them.
//!
//! A regular success ends all failures. An extra one ends only those of extra runs. If it was narrowed, it ends only those that
//! narrowed runs had on its hosts. Such a failure also outlasts every success that has skipped its host.
//! No success ends the failure of a newer run. The ledger has that rule for runs with a verdict.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::footprint;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::state::{LastExecution, Task};
use crate::executions::inputs::{ExecutionInputs, StartOptions};
use crate::executions::state::{Execution, Occurrence, Status};
use crate::starts::counting::RunRole;
use crate::workflows::rules::undone_hosts::{HOST_BYTES, UndoneHosts};

/// The place of a run among the runs of its task. A manual retry does not change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunOrder {
    /// The run's scheduled time.
    pub scheduled_at: Timestamp,
    /// The run's number, if the state keeps it.
    number: Option<u64>,
    is_backfill: bool,
    /// Whether the ledger judges the run.
    has_verdict: bool,
}

impl RunOrder {
    /// The place of the run that was opened with these values.
    #[must_use]
    pub fn of(occurrence: Occurrence, scheduled_at: Timestamp, binding: Option<&ExecutionInputs>) -> Self {
        Self {
            scheduled_at,
            number: StartOptions::of(binding).number,
            is_backfill: matches!(occurrence, Occurrence::Backfill { .. }),
            has_verdict: matches!(occurrence, Occurrence::Monitor { .. })
                || RunRole::of(binding).occurrence_time(occurrence, scheduled_at).is_some(),
        }
    }

    /// Whether the failure of this run still counts when another run ends.
    #[must_use]
    pub fn outlasts(self, other: Self, now: Timestamp) -> bool {
        let is_newer = match self.number.zip(other.number) {
            Some((own, others)) => own > others,
            // The time of a backfill is not that of its start. A time in the future is from a clock that ran ahead.
            None => !other.is_backfill && other.scheduled_at < self.scheduled_at && self.scheduled_at <= now,
        };
        is_newer && !self.has_verdict
    }
}

/// The work that has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenFailures {
    /// The run that has failed last, unless a newer one outlasts it.
    latest: LastExecution,
    /// The place of that run.
    order: RunOrder,
    /// The place of the newest regular run among them.
    regular: Option<RunOrder>,
    /// If all of them were narrowed: the hosts on which they have failed, and no run has succeeded since.
    hosts: Option<BTreeSet<Arc<str>>>,
}

footprint! {
    OpenFailures, 144 {
        flat: latest, order, regular;
        estimated: hosts = hosts.as_ref().map_or(0, BTreeSet::len) * HOST_BYTES;
    }
}

impl OpenFailures {
    fn add(&mut self, run: &Execution, ended: LastExecution, order: RunOrder, undone: &UndoneHosts) {
        if !self.order.outlasts(order, ended.finished_at) {
            self.latest = ended;
            self.order = order;
        }
        if run.role().is_regular() && !self.regular.is_some_and(|it| it.outlasts(order, ended.finished_at)) {
            self.regular = Some(order);
        }
        match (&mut self.hosts, &run.options().hosts) {
            (Some(hosts), Some(narrowed)) => hosts.extend(undone.failed_among(narrowed).iter().cloned()),
            _ => self.hosts = None,
        }
    }

    /// Takes a success into account, and returns whether that has ended all of them.
    fn end_with(&mut self, run: &Execution, order: RunOrder, now: Timestamp, undone: &UndoneHosts) -> bool {
        let is_recent = !self.order.outlasts(order, now);
        if run.role().is_regular() {
            self.regular.take_if(|it| !it.outlasts(order, now));
        } else if self.regular.is_some() {
            return false;
        }

        let narrowed = run.options().hosts.as_ref().filter(|_| !run.role().is_regular());
        let Some(hosts) = &mut self.hosts else { return is_recent && narrowed.is_none() };
        let remains =
            |host: &Arc<str>| undone.absent.contains(host) || narrowed.is_some_and(|it| !it.contains(host));
        if !hosts.iter().any(remains) {
            // After an older success the hosts stay, or a success on any other host would end the newer failure.
            return is_recent;
        }
        hosts.retain(remains);
        false
    }
}

impl Task {
    /// Whether it has a failure that was neither made up for nor acknowledged.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.failures > 0 || self.activity.carryover.open_failures.is_some()
    }

    /// Its latest failed execution, if that has ended last or is still open.
    #[must_use]
    pub fn last_failure(&self) -> Option<LastExecution> {
        let last = self.activity.last_execution.filter(|last| last.status.is_failure());
        last.or(self.activity.carryover.open_failures.as_ref().map(|open| open.latest))
    }

    /// Updates its open failures with the end of a run that counts for its health.
    pub(crate) fn note_outcome(&mut self, run: &Execution, ended: LastExecution, undone: &UndoneHosts) {
        let order = RunOrder::of(run.occurrence, run.scheduled_at, run.binding.as_deref());
        let is_open = self.activity.carryover.open_failures.is_some();

        if ended.status.is_failure() && (is_open || !order.has_verdict || self.rules.is_on_demand()) {
            self.change_open_failures(|open| {
                let none = OpenFailures { latest: ended, order, regular: None, hosts: Some(BTreeSet::new()) };
                open.get_or_insert_with(|| Box::new(none)).add(run, ended, order, undone);
            });
        } else if ended.status == Status::Succeeded && is_open {
            self.change_open_failures(|open| {
                open.take_if(|it| it.end_with(run, order, ended.finished_at, undone));
            });
        }
    }

    /// Ends its failures without a success.
    pub(crate) fn forget_failures(&mut self) {
        self.failures = 0;
        if self.activity.carryover.open_failures.is_some() {
            self.change_open_failures(|open| *open = None);
        }
    }

    fn change_open_failures(&mut self, change: impl FnOnce(&mut Option<Box<OpenFailures>>)) {
        self.activity.change(|activity| activity.carryover.change(|it| change(&mut it.open_failures)));
    }
}
