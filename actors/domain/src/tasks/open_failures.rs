//! The failures of an on-demand task that no success has made up for. The list of problems and incidents both follow them.
//!
//! A regular success ends all failures. An extra one ends only those of extra runs. If it was narrowed, it ends only those of
//! runs that were narrowed to its hosts.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::footprint;
use serde::{Deserialize, Serialize};

use super::state::{LastExecution, Task};
use crate::executions::state::{Execution, Status};

/// What the name of a host counts for. There can be thousands, too many to measure at each change of a task.
const HOST_BYTES: usize = 64;

/// The work that has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenFailures {
    latest: LastExecution,
    /// Whether a regular run is among them.
    is_regular: bool,
    /// If all of them were narrowed: those of their hosts that no success has had since.
    hosts: Option<BTreeSet<Arc<str>>>,
}

footprint! {
    OpenFailures, 96 {
        flat: latest, is_regular;
        estimated: hosts = hosts.as_ref().map_or(0, BTreeSet::len) * HOST_BYTES;
    }
}

impl OpenFailures {
    fn add(&mut self, run: &Execution, ended: LastExecution) {
        self.latest = ended;
        self.is_regular |= run.role().is_regular();
        match (&mut self.hosts, &run.options().hosts) {
            (Some(hosts), Some(narrowed)) => hosts.extend(narrowed.iter().cloned()),
            _ => self.hosts = None,
        }
    }

    /// Takes a success into account, and returns whether that has ended all of them.
    fn end_with(&mut self, run: &Execution) -> bool {
        if run.role().is_regular() {
            return true;
        }
        if self.is_regular {
            return false;
        }

        let Some(narrowed) = &run.options().hosts else { return true };
        let Some(hosts) = &mut self.hosts else { return false };
        for host in narrowed.iter() {
            hosts.remove(host);
        }
        hosts.is_empty()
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
    pub(crate) fn note_outcome(&mut self, run: &Execution, ended: LastExecution) {
        if ended.status.is_failure() && self.rules.is_on_demand() {
            self.change_open_failures(|open| {
                let none = OpenFailures { latest: ended, is_regular: false, hosts: Some(BTreeSet::new()) };
                open.get_or_insert_with(|| Box::new(none)).add(run, ended);
            });
        } else if ended.status == Status::Succeeded && self.activity.carryover.open_failures.is_some() {
            self.change_open_failures(|open| {
                open.take_if(|it| it.end_with(run));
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
