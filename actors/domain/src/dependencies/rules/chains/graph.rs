//! The task dependency graph: an index that is rebuilt from the tasks' rules.
//!
//! Invariant: it is acyclic and every traversal is bounded, because each link is checked before it is added.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use escapement_base::footprint;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::{
    AWAITED_PER_TASK_MAX, CHAIN_DEPTH_MAX, CHAIN_TASKS_MAX, SUCCESSORS_PER_TASK_MAX,
};

use crate::messages::response::Rejection;
use crate::state::footprint::{Counted, account};
use crate::tasks::scheduling_rules::After;

type Key = (TenantId, TaskId);

/// Dependency edges in both directions.
#[derive(Clone, Debug, Default)]
pub struct Graph {
    successors: Counted<Key, BTreeSet<TaskId>>,
    links: Counted<Key, Link>,
}

account! {
    Graph {
        counted: successors, links;
    }
}

/// A task that runs after others.
#[derive(Clone, Debug)]
struct Link {
    after: Arc<After>,
    /// The task whose runs it belongs to; itself if its dependencies have different roots, or are in a list.
    root: TaskId,
    /// Whether it joins them by date, and so is its own root.
    is_by_date: bool,
}

footprint! {
    Link, 32 {
        flat: root, is_by_date;
        free: after = "it is shared with the task's rules";
    }
}

impl Graph {
    /// A task's dependencies.
    #[must_use]
    pub fn after(&self, tenant: TenantId, task: TaskId) -> Option<&Arc<After>> {
        self.links.get(&(tenant, task)).map(|link| &link.after)
    }

    /// A task's dependencies, unless they are [in a list](After::is_listed).
    #[must_use]
    pub fn chained(&self, tenant: TenantId, task: TaskId) -> Option<&Arc<After>> {
        self.after(tenant, task).filter(|after| !after.is_listed)
    }

    /// A tenant's tasks that have dependencies, in order, starting after `after`.
    pub fn dependents(&self, tenant: TenantId, after: Option<TaskId>) -> impl Iterator<Item = TaskId> {
        let start =
            after.map_or(Bound::Included((tenant, TaskId(0))), |after| Bound::Excluded((tenant, after)));
        let keys = self.links.range((start, Bound::Unbounded)).map(|(key, _)| *key);
        keys.take_while(move |(owner, _)| *owner == tenant).map(|(_, task)| task)
    }

    /// The tasks that run after a task, in order.
    pub fn successors(&self, tenant: TenantId, task: TaskId) -> impl Iterator<Item = TaskId> + '_ {
        self.successors.get(&(tenant, task)).into_iter().flatten().copied()
    }

    /// Whether others run after a task.
    #[must_use]
    pub fn is_awaited(&self, tenant: TenantId, task: TaskId) -> bool {
        self.successors.contains_key(&(tenant, task))
    }

    /// The task whose executions begin the runs that a task belongs to.
    #[must_use]
    pub fn root(&self, tenant: TenantId, task: TaskId) -> TaskId {
        self.links.get(&(tenant, task)).map_or(task, |link| link.root)
    }

    /// Whether a task runs after others without belonging to their runs: it begins runs of its own.
    pub(crate) fn joins(&self, tenant: TenantId, task: TaskId) -> bool {
        self.links.get(&(tenant, task)).is_some_and(|link| link.root == task)
    }

    pub(crate) fn joins_by_date(&self, tenant: TenantId, task: TaskId) -> bool {
        self.links.get(&(tenant, task)).is_some_and(|link| link.is_by_date)
    }

    /// The tasks of a run that began with `begun_by`: that task, and every task whose dependencies are all
    /// members.
    #[must_use]
    pub fn members(&self, tenant: TenantId, begun_by: TaskId) -> BTreeSet<TaskId> {
        let mut members = BTreeSet::from([begun_by]);
        let mut found = vec![begun_by];
        while let Some(task) = found.pop() {
            for next in self.successors(tenant, task) {
                let whole = |after: &Arc<After>| after.tasks.iter().all(|task| members.contains(task));
                if !members.contains(&next)
                    && self.chained(tenant, next).is_some_and(whole)
                    && !self.joins_by_date(tenant, next)
                {
                    members.insert(next);
                    found.push(next);
                }
            }
        }
        members
    }

    /// Whether a task belongs to the runs that begin with another one.
    pub(crate) fn is_member(&self, tenant: TenantId, begun_by: TaskId, task: TaskId) -> bool {
        if self.root(tenant, begun_by) == begun_by {
            return self.root(tenant, task) == begun_by;
        }
        self.members(tenant, begun_by).contains(&task)
    }

    /// The tasks that are [chained](Self::chained) to the given tasks, directly or through others.
    pub(crate) fn followers(
        &self,
        tenant: TenantId,
        of: impl IntoIterator<Item = TaskId>,
    ) -> BTreeSet<TaskId> {
        let mut followers = BTreeSet::new();
        let mut found = Vec::from_iter(of);
        while let Some(task) = found.pop() {
            let chained = self.successors(tenant, task).filter(|next| self.chained(tenant, *next).is_some());
            found.extend(chained.filter(|next| followers.insert(*next)));
        }
        followers
    }

    /// Checks whether a task may depend on these tasks. The caller checks that they exist.
    pub(crate) fn check(&self, tenant: TenantId, task: TaskId, after: &After) -> Result<(), Rejection> {
        at_most("tasks after which one task runs", after.tasks.len(), AWAITED_PER_TASK_MAX)?;
        if let Some(tasks) = self.find_cycle(tenant, task, after) {
            return Err(Rejection::ChainCycle { tasks });
        }
        for awaited in &after.tasks {
            let others = self.successors(tenant, *awaited).filter(|next| *next != task).count();
            at_most("tasks that run after one task", others + 1, SUCCESSORS_PER_TASK_MAX)?;
        }
        let connected = self.connected(tenant, task, after);
        at_most("tasks of one chain", connected, CHAIN_TASKS_MAX)?;
        // No path has more tasks than its chain.
        if connected <= CHAIN_DEPTH_MAX {
            return Ok(());
        }

        let mut above = BTreeMap::new();
        let mut below = BTreeMap::new();
        let before = after.tasks.iter().map(|awaited| self.height(tenant, *awaited, &mut above)).max();
        let depth = before.unwrap_or(0) + self.depth(tenant, task, &mut below);
        at_most("tasks of a chain of which each runs after the one before", depth, CHAIN_DEPTH_MAX)
    }

    /// The cycle that the new dependencies would create, if any.
    fn find_cycle(&self, tenant: TenantId, task: TaskId, after: &After) -> Option<Vec<TaskId>> {
        if after.tasks.contains(&task) {
            return Some(vec![task, task]);
        }
        let mut predecessors = BTreeMap::new();
        let mut found = vec![task];
        while let Some(at) = found.pop() {
            if after.tasks.contains(&at) {
                let before = |at: &TaskId| predecessors.get(at).copied();
                let mut path: Vec<TaskId> = std::iter::successors(Some(at), before).collect();
                path.reverse();
                path.push(task);
                return Some(path);
            }
            for next in self.successors(tenant, at) {
                if next != task && !predecessors.contains_key(&next) {
                    predecessors.insert(next, at);
                    found.push(next);
                }
            }
        }
        None
    }

    /// The size of the resulting connected component. Counting stops just above the limit.
    fn connected(&self, tenant: TenantId, task: TaskId, after: &After) -> usize {
        let mut visited = BTreeSet::from([task]);
        // Each task with the one that it was reached from, which needs no lookup.
        let mut found = vec![(task, task)];
        while let Some((at, from)) = found.pop() {
            let mut visit = |next: &TaskId| {
                if *next != from && visited.insert(*next) {
                    found.push((*next, at));
                }
            };
            // The present links of the task are not counted: the new ones take their place.
            let awaited = if at == task { Some(after) } else { self.after(tenant, at).map(|after| &**after) };
            if let Some(awaited) = awaited {
                awaited.tasks.iter().for_each(&mut visit);
            }
            if let Some(successors) = self.successors.get(&(tenant, at)) {
                successors.iter().for_each(&mut visit);
            }
            if visited.len() > CHAIN_TASKS_MAX {
                break;
            }
        }
        visited.len()
    }

    /// The number of tasks on the longest path to a task, including itself.
    fn height(&self, tenant: TenantId, task: TaskId, known: &mut BTreeMap<TaskId, usize>) -> usize {
        if let Some(known) = known.get(&task) {
            return *known;
        }
        let awaited = self.after(tenant, task).map_or(&[][..], |after| &after.tasks);
        let before = awaited.iter().map(|awaited| self.height(tenant, *awaited, known)).max();
        let height = before.unwrap_or(0) + 1;
        known.insert(task, height);
        height
    }

    /// The number of tasks on the longest path from a task, including itself.
    fn depth(&self, tenant: TenantId, task: TaskId, known: &mut BTreeMap<TaskId, usize>) -> usize {
        if let Some(known) = known.get(&task) {
            return *known;
        }
        let behind = self.successors(tenant, task).map(|next| self.depth(tenant, next, known)).max();
        let depth = behind.unwrap_or(0) + 1;
        known.insert(task, depth);
        depth
    }

    /// Replaces or removes a task's dependencies.
    pub(crate) fn link(&mut self, tenant: TenantId, task: TaskId, after: Option<(&Arc<After>, bool)>) {
        let former = self.links.remove(&(tenant, task));
        for awaited in former.iter().flat_map(|former| &former.after.tasks) {
            let key = (tenant, *awaited);
            let Some(successors) = self.successors.get_mut(&key) else { continue };
            successors.remove(&task);
            if successors.is_empty() {
                self.successors.remove(&key);
            }
        }
        if let Some((after, is_by_date)) = after {
            self.links.insert((tenant, task), Link { after: after.clone(), root: task, is_by_date });
            for awaited in &after.tasks {
                self.successors.entry((tenant, *awaited)).or_default().insert(task);
            }
        }
        if former.is_some() || after.is_some() {
            self.update_roots(tenant, task);
        }
    }

    /// Updates the roots of a task and of its dependents.
    fn update_roots(&mut self, tenant: TenantId, task: TaskId) {
        // Breadth first, with each task at most once per round: depth first would follow every path, and each
        // fork that joins again doubles their number.
        let mut round = BTreeSet::from([task]);
        let mut next_round = BTreeSet::new();
        while let Some(at) = round.pop_first() {
            let roots = |link: &Link| {
                let roots = link.after.tasks.iter().map(|awaited| self.root(tenant, *awaited));
                roots.collect::<BTreeSet<_>>()
            };
            let link = self.links.get(&(tenant, at)).filter(|link| !link.is_by_date && !link.after.is_listed);
            let roots = link.map(roots).unwrap_or_default();
            let root = if roots.len() == 1 { roots.first().copied().unwrap_or(at) } else { at };
            let changed = match self.links.get_mut(&(tenant, at)) {
                Some(link) => std::mem::replace(&mut link.root, root) != root,
                None => false,
            };
            if changed || at == task {
                next_round.extend(self.successors(tenant, at));
            }
            if round.is_empty() {
                std::mem::swap(&mut round, &mut next_round);
            }
        }
    }
}

fn at_most(what: &'static str, found: usize, limit: usize) -> Result<(), Rejection> {
    if found <= limit { Ok(()) } else { Err(Rejection::TooMany { what: what.into(), limit: limit as u64 }) }
}
