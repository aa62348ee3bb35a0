//! Atomic changes to several tasks.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Cover, NewTask};
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;

/// Changes of tasks, made in their order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskChanges {
    /// Each with the JSON Pointer that identifies it in a rejection.
    pub items: Vec<(Arc<str>, TaskChange)>,
    /// The [revision count](crate::state::ClusterState::revisions) at which the names of the new tasks were
    /// checked to be free.
    pub seen: u64,
    /// The format version that added this variant.
    pub since: Since<14>,
}

/// A change to one task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskChange {
    /// It is created.
    Create(NewTask),
    /// The task's definition is replaced.
    Update {
        /// The task.
        task: TaskId,
        /// The expected version.
        version: u32,
        /// The new rules.
        rules: Box<SchedulingRules>,
        /// The new definition.
        #[serde(serialize_with = "Sealed::serialize_definition")]
        definition: Sealed,
        /// The task's first instant after the command's.
        next: Option<Timestamp>,
        /// The new paused state, if given.
        paused: Option<bool>,
        /// The times of the new schedule that would repeat a date.
        #[serde(with = "Since::<26>")]
        covers: Vec<Cover>,
    },
    /// It is deleted.
    Delete {
        /// The task.
        task: TaskId,
        /// The expected version.
        version: u32,
    },
    /// It was deleted, and is created again.
    Restore {
        /// The task to create.
        new: NewTask,
        /// What it continues of the deleted task.
        lineage: Box<crate::tasks::change::Lineage>,
        /// The format version that added this variant.
        since: Since<23>,
    },
}

/// The tasks that were changed atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// The created tasks.
    pub created: Vec<TaskId>,
    /// The updated tasks.
    pub updated: Vec<TaskId>,
    /// The deleted tasks.
    pub deleted: Vec<TaskId>,
    /// The format version that added this variant.
    pub since: Since<14>,
}
