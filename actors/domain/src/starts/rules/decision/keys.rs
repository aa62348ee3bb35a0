//! The open jobs with a key.
//!
//! Invariant: of a task's jobs with one key, at most one is not held.

use std::collections::btree_map::Entry;
use std::sync::Arc;

use escapement_base::identifier::ExecutionId;

use crate::executions::state::{Execution, Stage};
use crate::messages::event::ReleaseCause;
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::footprint::{Counted, account};
use crate::tasks::state::Task;
use crate::timers::rules::TaskKey;

/// The jobs of each key in ID order. They are derived from the open executions.
#[derive(Clone, Debug, Default)]
pub(crate) struct JobKeys(Counted<(TaskKey, Arc<str>), Vec<ExecutionId>>);

account! {
    JobKeys {
        counted: 0;
    }
}

impl JobKeys {
    pub(crate) fn opened(&mut self, open: &Execution) {
        let Some(key) = &open.options().key else { return };
        let jobs = self.0.entry(((open.tenant, open.task), key.clone())).or_default();
        jobs.insert(jobs.partition_point(|id| *id < open.id), open.id);
    }

    pub(crate) fn closed(&mut self, open: &Execution) {
        let Some(key) = &open.options().key else { return };
        if let Entry::Occupied(mut jobs) = self.0.entry(((open.tenant, open.task), key.clone())) {
            jobs.get_mut().retain(|id| *id != open.id);
            if jobs.get().is_empty() {
                jobs.remove();
            }
        }
    }
}

impl ClusterState {
    /// A task's open jobs with a key.
    pub fn with_key(&self, task: &Task, key: &Arc<str>) -> impl Iterator<Item = &Execution> + use<'_> {
        let jobs = self.backlogs.keys.0.get(&((task.tenant, task.id), key.clone()));
        jobs.into_iter().flatten().filter_map(|id| self.executions.get(id)).map(|open| &**open)
    }
}

impl ApplyContext<'_> {
    /// Releases the next job with the key of this one, unless the key is in use.
    pub(super) fn release_key(&mut self, job: &Execution, cause: ReleaseCause) {
        let Some(key) = &job.options().key else { return };
        let Some(task) = self.replica.task(job.tenant, job.task) else { return };
        if self.replica.with_key(task, key).any(|open| open.stage != Stage::Held) {
            return;
        }

        let ready = self
            .replica
            .with_key(task, key)
            .filter(|open| !open.is_delayed() && !self.replica.waits_for_turn(open, task));
        if let Some(next) = ready.min_by_key(|open| open.turn).map(|open| open.id) {
            self.release((job.tenant, job.task), next, cause);
        }
    }
}
