//! Runs a task again for a date, with everything that has consumed its result.
//!
//! A rerun withdraws the date's outcomes of its tasks, and starts each task when those before it have succeeded again. It is
//! part of the state, so it survives its leader, and a manual retry of a task that failed in it continues it.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::collecting::CollectTree as _;
use escapement_base::day::Day;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};

use super::{Question, TaskKey};
use crate::dependencies::by_date::{
    DateEvent, RERUN_TASKS_MAX, Rerun, RerunEntry, RerunRejection, RerunStart, is_forgotten,
};
use crate::executions::state::{Execution, Occurrence};
use crate::messages::event::RunOrigin;
use crate::messages::response::Rejection;
use crate::starts::StartSource;
use crate::starts::rules::business_dates::dated_time;
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};

impl ClusterState {
    /// The tasks that a rerun of a task runs, each after those that it needs. They include those that its success would start
    /// anyway. The search ends above [`RERUN_TASKS_MAX`].
    #[must_use]
    pub fn rerun_list(
        &self,
        tenant: TenantId,
        first: TaskId,
        date: Day,
        is_downstream: bool,
    ) -> Vec<RerunEntry> {
        let graph = self.chains.graph();
        let mut entries = BTreeMap::new();
        entries.insert(first, RerunEntry { task: first, needs: [].into(), is_chained: false });
        let mut found = vec![first];
        while let Some(task) = found.pop().filter(|_| entries.len() <= RERUN_TASKS_MAX) {
            let members =
                if entries[&task].is_chained { BTreeSet::new() } else { graph.members(tenant, task) };
            let chained = members.into_iter().filter(|it| *it != task);
            let joins = graph.successors(tenant, task).filter(|it| self.by_date.is_join((tenant, *it)));
            let waits = self.by_date.day((tenant, task), date).into_iter().flat_map(|day| &day.consumers);
            let is_listed = |next: &TaskId| {
                let key = (tenant, *next);
                let is_owed = self.by_date.day(key, date).is_some_and(|day| day.rerun.is_some());
                if self.by_date.is_join(key) && !is_owed && !self.has_joined(tenant, *next, date) {
                    return self.lacking_predecessors(key, date).all(|it| entries.contains_key(&it));
                }
                (is_downstream || is_owed) && self.task(tenant, *next).is_some()
            };
            let consumers = Vec::from_iter(joins.chain(waits.copied()).filter(is_listed));

            for (next, is_chained) in
                chained.map(|it| (it, true)).chain(consumers.into_iter().map(|it| (it, false)))
            {
                let entry = entries.entry(next).or_insert_with(|| {
                    found.push(next);
                    RerunEntry { task: next, needs: [].into(), is_chained }
                });
                entry.is_chained |= is_chained && next != first;
                entry.needs.extend((next != first).then_some(task));
            }
        }
        let listed: BTreeSet<_> = entries.keys().copied().collect_tree();
        for (task, entry) in entries.iter_mut().filter(|(task, _)| **task != first) {
            let predecessors = graph.after(tenant, *task).into_iter().flat_map(|after| &after.tasks);
            if entry.is_chained || self.by_date.is_join((tenant, *task)) {
                entry.needs.extend(predecessors.filter(|it| listed.contains(it)));
            }
        }

        let mut ordered: Vec<RerunEntry> = Vec::with_capacity(entries.len());
        loop {
            let is_ready = |entry: &&RerunEntry| entry.needs.iter().all(|need| !entries.contains_key(need));
            // Runs of different versions can have waited for each other. Such a cycle is cut anywhere.
            let next =
                entries.get(&first).or_else(|| entries.values().find(is_ready)).or(entries.values().next());
            let Some(mut entry) = next.map(|it| it.task).and_then(|task| entries.remove(&task)) else {
                return ordered;
            };
            entry.needs.retain(|need| !entries.contains_key(need));
            ordered.push(entry);
        }
    }

    /// The latest date for which a rerun has yet to start a task, and the tasks that must succeed first.
    #[must_use]
    pub fn pending_rerun(&self, tenant: TenantId, task: TaskId) -> Option<(Day, Vec<TaskId>)> {
        let mut days = self.by_date.tasks.get(&(tenant, task))?.days.iter().rev();
        let (date, rerun) = days.find_map(|(date, day)| Some((*date, day.rerun.as_ref()?)))?;
        let lacking = rerun.needs.iter().filter(|need| self.outcome_for_date(tenant, **need, date).is_none());
        Some((date, lacking.copied().collect()))
    }

    /// How the run of an open execution began; `None` if that is no longer known.
    pub(crate) fn origin_of_run(&self, open: &Execution) -> Option<RunOrigin> {
        match open.occurrence {
            Occurrence::After { .. } => self.chains.origin_of(open.occurrence),
            occurrence => Some(RunOrigin { occurrence, scheduled_at: open.scheduled_at, role: open.role() }),
        }
    }

    fn open_run_on(&self, tenant: TenantId, start: &RerunStart, date: Day) -> Option<ExecutionId> {
        let is_on_date =
            |origin: RunOrigin| match origin.role.dates.map(|it| it.business).or(origin.occurrence.date()) {
                Some(own) => own == date,
                None => {
                    (start.day.0..=start.day.1).contains(&dated_time(origin.occurrence, origin.scheduled_at))
                }
            };
        let mut open =
            self.open_before_backlog(self.task(tenant, start.task)?).filter_map(|id| self.execution(*id));
        open.find(|open| self.origin_of_run(open).is_some_and(is_on_date)).map(|open| open.id)
    }
}

impl ApplyContext<'_> {
    pub(super) fn rerun(&mut self, rerun: &Rerun) -> Result<(), Rejection> {
        let tenant = self.tenant;
        let first = rerun.starts.first().ok_or(Rejection::NoSuchTask)?.task;
        let command = self.client.map(|client| client.command).ok_or(Rejection::NoSuchTask)?;
        self.own_task(first)?;

        let entries = self.replica.rerun_list(tenant, first, rerun.date, rerun.is_downstream);
        check_limit("tasks in one rerun", entries.len(), RERUN_TASKS_MAX)?;
        if !entries.iter().map(|entry| entry.task).eq(rerun.starts.iter().map(|start| start.task)) {
            return Err(RerunRejection::ListChanged.into());
        }

        // A success that has no date yet, or a start that is due, is neither open nor ended. The proposer tries again.
        let by_date = &self.replica.by_date;
        let mut questions =
            by_date.questions.range((tenant, (0, TaskId(0)))..=(tenant, (u64::MAX, TaskId(0))));
        let is_listed = |task: &TaskId| entries.iter().any(|entry| entry.task == *task);
        if questions.any(|((_, (_, task)), it)| matches!(it, Question::Success { .. }) && is_listed(task))
            || entries.iter().any(|entry| self.replica.chains.is_due(tenant, entry.task))
            || entries.iter().any(|entry| by_date.due.contains_key(&(tenant, (entry.task, rerun.date))))
        {
            return Err(Rejection::Overdue { due: self.at });
        }

        for start in &rerun.starts {
            if let Some(open) = self.replica.open_run_on(tenant, start, rerun.date) {
                return Err(RerunRejection::Open(open).into());
            }
            self.check_start(self.own_task(start.task)?, StartSource::Manual, 1)?;
        }
        if by_date.is_join((tenant, first))
            && !is_forgotten(rerun.date, self.at)
            && let Some(lacking) = self.replica.lacking_predecessors((tenant, first), rerun.date).next()
        {
            return Err(RerunRejection::Incomplete(self.replica.name_of(tenant, lacking)).into());
        }

        self.record(tenant, DateEvent::RerunStarted { command, rerun: rerun.clone(), entries }.into());
        Ok(())
    }

    /// Starts a task of a rerun that is no join. Returns whether it had one.
    pub(super) fn start_rerun(&mut self, key: TaskKey, date: Day) -> bool {
        let Some((task, rerun)) = self.replica.task(key.0, key.1).zip(self.replica.ready_rerun(key, date))
        else {
            return false;
        };
        let events = self.decide_rerun(task, rerun);
        self.record_decision(key.0, events);
        true
    }
}
