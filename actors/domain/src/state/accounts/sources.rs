//! Counts the definitions and rules of open executions, which many of them share.
//!
//! While they are also their task's, they count only for the task. Otherwise each distinct value counts once: the definition of a
//! step or of an earlier version, and rules that were narrowed to some hosts.
//!
//! Invariant: executions of a task share one copy of each counted value.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use escapement_base::footprint;
use escapement_base::footprint::Footprint;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::planted::Bug;

use crate::executions::state::Execution;
use crate::state::footprint::{Tally, account};
use crate::state::index::Index;
use crate::state::slots::Slots;
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;

/// A shorter definition is covered by the fixed cost of its executions.
const COUNTED_DEFINITION_BYTES_MIN: usize = 512;
/// The allocations of rules that the fixed cost of a task or an execution covers. Tasks of one kind share their rules.
const COVERED_RULES_BYTES: usize = 256;

/// The bytes of rules beyond the fixed cost of their task or execution.
pub(crate) fn bytes_of_rules(rules: &SchedulingRules) -> usize {
    rules.heap().saturating_sub(COVERED_RULES_BYTES)
}

/// A definition as the key of a map. Comparing it is cheaper than computing its digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Body(pub(crate) Sealed);

impl Ord for Body {
    fn cmp(&self, other: &Self) -> Ordering {
        // Equality first compares addresses.
        if self == other {
            return Ordering::Equal;
        }
        (self.0.open().ok(), self.0.ciphertext()).cmp(&(other.0.open().ok(), other.0.ciphertext()))
    }
}

impl PartialOrd for Body {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

// It shares its bytes with the value that it was made from.
footprint! {
    match Body, 16 {
        Self(_) => [],
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Definition(Body),
    Rules(Arc<SchedulingRules>),
}

impl Source {
    /// The sources of a task or an execution that are large enough to be counted.
    fn counted(definition: &Sealed, rules: &Arc<SchedulingRules>) -> impl Iterator<Item = Self> + use<> {
        let is_long = definition.size() >= COUNTED_DEFINITION_BYTES_MIN;
        let definition = is_long.then(|| Self::Definition(Body(definition.clone())));
        let rules = (bytes_of_rules(rules) > 0).then(|| Self::Rules(rules.clone()));
        definition.into_iter().chain(rules)
    }

    fn is_of(&self, task: &Task) -> bool {
        match self {
            Self::Definition(Body(definition)) => *definition == task.definition,
            Self::Rules(rules) => *rules == task.rules,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Definition(Body(definition)) => definition.heap(),
            Self::Rules(rules) => rules.heap(),
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Users {
    executions: usize,
    /// Whether the task has the same value, and so pays for it.
    has_task: bool,
}

/// The large definitions and rules that open executions use.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sources {
    users: BTreeMap<(TenantId, TaskId, Source), Users>,
    held: Tally,
}

account! {
    Sources {
        counted: held;
        free: users = "an entry is small beside its source";
    }
}

impl Sources {
    /// Counts the sources of an execution, and makes it share them with the others.
    pub(crate) fn opened(&mut self, open: &mut Execution, tasks: &Slots, index: &Index) {
        for source in Source::counted(&open.definition, &open.rules) {
            match self.users.entry((open.tenant, open.task, source)) {
                Entry::Occupied(mut entry) => {
                    entry.get_mut().executions += 1;
                    match &entry.key().2 {
                        Source::Definition(Body(definition)) => open.definition = definition.clone(),
                        Source::Rules(rules) => open.rules = rules.clone(),
                    }
                }
                Entry::Vacant(entry) => {
                    let source = &entry.key().2;
                    // A task that was deleted and restored may be in another slot than its execution names.
                    let task = index.get(open.tenant, open.task).and_then(|slot| tasks.get(slot));
                    let has_task = task.is_some_and(|task| source.is_of(task));
                    if !has_task {
                        self.held.add(open.tenant, source.bytes());
                    }
                    entry.insert(Users { executions: 1, has_task });
                }
            }
        }
    }

    pub(crate) fn closed(&mut self, open: &Execution) {
        if Bug::LeakedAccount.is_planted() {
            self.held.add(open.tenant, Execution::SIZE);
        }

        for source in Source::counted(&open.definition, &open.rules) {
            let Entry::Occupied(mut entry) = self.users.entry((open.tenant, open.task, source)) else {
                debug_assert!(false, "the sources of an open execution are counted");
                continue;
            };
            entry.get_mut().executions -= 1;
            if entry.get().executions == 0
                && let ((_, _, source), Users { has_task: false, .. }) = entry.remove_entry()
            {
                self.held.remove(open.tenant, source.bytes());
            }
        }
    }

    /// Notes that a version of a task has begun or ended.
    pub(crate) fn set_task(&mut self, task: &Task, has_task: bool) {
        if self.users.is_empty() {
            return;
        }
        for source in Source::counted(&task.definition, &task.rules) {
            let key = (task.tenant, task.id, source);
            let Some(users) = self.users.get_mut(&key).filter(|it| it.has_task != has_task) else { continue };
            users.has_task = has_task;
            if has_task {
                self.held.remove(task.tenant, key.2.bytes());
            } else {
                self.held.add(task.tenant, key.2.bytes());
            }
        }
    }
}
