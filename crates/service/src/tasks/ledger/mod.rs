//! The [ledger](escapement_domain::monitoring::ledger) as a caller may see it, and resolving its occurrences.

pub(crate) mod closures;
mod counted_runs;
mod health;
mod packed;
mod resolving;

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::monitoring::ledger::{Counts, Day, Entry, Reader, TaskDays, Verdict};
use escapement_security::Permission;

pub use self::health::Health;
pub(crate) use self::health::UNHEALTHY_TASKS_MAX;
pub use self::packed::{PackedTask, PackedView};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::feature::feature_service;

/// The dates of one query.
pub const DAYS_MAX: i32 = 1_100;
/// The tasks that one query looks at.
pub const TASKS_MAX: usize = 100_000;
/// The listed occurrences of a [`LedgerView`].
pub const ENTRIES_MAX: usize = 2_000_000;
/// The listed occurrences of a [`PackedView`], which needs about as much memory for them.
const PACKED_ENTRIES_MAX: usize = 4 * ENTRIES_MAX;
/// The tasks of the state that are searched for more than [`TASKS_MAX`] scheduled ones.
const SEARCHED_TASKS_MAX: usize = 4 * TASKS_MAX;
/// Tasks that are read between two yields.
const TASKS_PER_TURN: usize = 16;
/// How far ahead ends are estimated, and for how many occurrences.
const TONIGHT: Span = Span::hours(24);
const ESTIMATES_PER_TASK_MAX: usize = 2;
const ESTIMATES_MAX: usize = 500;

feature_service! {
    /// The verdicts of due occurrences.
    LedgerService, ledger_service
}

/// Selects occurrences.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedgerQuery {
    /// Their dates.
    pub days: RangeInclusive<Day>,
    /// Only those of the task with this id, or of the tasks with this name, deleted ones included.
    pub task: Option<String>,
    /// Only those of tasks with this label, as `name` or `name=value`.
    pub label: Option<String>,
}

impl LedgerQuery {
    /// Whether it selects a task.
    #[must_use]
    pub fn selects(&self, task: TaskId, name: &str, labels: &[Arc<str>]) -> bool {
        let has_label = |wanted: &String| {
            labels.iter().any(|label| {
                **label == **wanted || label.split_once('=').is_some_and(|(name, _)| name == wanted)
            })
        };
        self.task.as_ref().is_none_or(|wanted| wanted == name || wanted.parse().ok() == Some(task))
            && self.label.as_ref().is_none_or(has_label)
    }
}

/// The occurrences that a query selects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LedgerView {
    /// When they were read.
    pub as_of: Timestamp,
    /// The tasks that have any, by name.
    pub tasks: Vec<TaskDays>,
    /// When pending occurrences of tonight are expected to have succeeded, by task and scheduled time.
    pub expected_ends: BTreeMap<(TaskId, Timestamp), Timestamp>,
}

impl LedgerView {
    /// The occurrences of all tasks.
    #[must_use]
    pub fn totals(&self) -> Counts {
        let mut totals = Counts::default();
        self.tasks.iter().for_each(|task| totals.merge(&task.totals()));
        totals
    }

    /// A part of the listed occurrences with some verdicts, newest first, and the number of all of them. A pending one counts
    /// only if it has an expected end.
    #[must_use]
    pub fn newest(&self, verdicts: &[Verdict], part: Range<usize>) -> (Vec<(&TaskDays, &Entry)>, usize) {
        let mut found = Vec::new();
        for (place, task) in self.tasks.iter().enumerate() {
            let is_listed = |entry: &&Entry| {
                let verdict = entry.verdict();
                verdicts.contains(&verdict)
                    && (verdict != Verdict::Pending
                        || self.expected_ends.contains_key(&(task.task, entry.at)))
            };
            found.extend(task.entries.iter().filter(is_listed).map(|entry| (place, entry)));
        }

        let count = found.len();
        let order = |(place, entry): &(usize, &Entry)| (Reverse(entry.at), *place);
        if part.end < count {
            found.select_nth_unstable_by_key(part.end, order);
            found.truncate(part.end);
        }
        found.sort_unstable_by_key(order);
        (
            found.into_iter().skip(part.start).map(|(place, entry)| (&self.tasks[place], entry)).collect(),
            count,
        )
    }
}

/// The pending occurrences of a task whose ends are estimated.
fn tonight(task: &TaskDays, now: Timestamp) -> impl Iterator<Item = &Entry> {
    let is_tonight =
        move |entry: &&Entry| entry.verdict() == Verdict::Pending && entry.at.since(now) < TONIGHT;
    task.entries.iter().filter(is_tonight).take(ESTIMATES_PER_TASK_MAX)
}

impl<'a> LedgerService<'a> {
    /// The occurrences of the tasks that the caller may read.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if the query selects too much, [`ServiceError::NoTaskNamed`], or another [`ServiceError`].
    #[boxed('a)]
    pub async fn ledger(self, caller: &Caller, query: &LedgerQuery) -> Result<LedgerView, ServiceError> {
        self.read_view(caller, query, ENTRIES_MAX, &mut |task, _| task).await
    }

    /// As [`LedgerService::ledger`], but packs each task as soon as it is read.
    ///
    /// # Errors
    /// The same.
    #[boxed('a)]
    pub async fn packed_ledger(
        self,
        caller: &Caller,
        query: &LedgerQuery,
    ) -> Result<PackedView, ServiceError> {
        let mut packed = BTreeMap::new();
        // The view keeps only what it needs to name, sort and estimate the tasks.
        let mut pack = |task: TaskDays, now: Timestamp| {
            let entries = tonight(&task, now).cloned().collect();
            let outline = TaskDays {
                name: task.name.clone(),
                labels: Vec::new(),
                entries,
                counted: BTreeMap::new(),
                ..task
            };
            packed.insert(task.task, PackedTask::of(task));
            outline
        };
        let view = self.read_view(caller, query, PACKED_ENTRIES_MAX, &mut pack).await?;

        let tasks = view.tasks.into_iter().filter_map(|outline| {
            let mut task = packed.remove(&outline.task)?;
            task.head.name = outline.name;
            Some(task)
        });
        Ok(PackedView { as_of: view.as_of, tasks: tasks.collect(), expected_ends: view.expected_ends })
    }

    /// `keep` receives each task with the time of the view, and returns what the view has of it.
    async fn read_view(
        self,
        caller: &Caller,
        query: &LedgerQuery,
        entries_max: usize,
        keep: &mut (dyn FnMut(TaskDays, Timestamp) -> TaskDays + Send),
    ) -> Result<LedgerView, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        if !(0..DAYS_MAX).contains(&(query.days.end().0 - query.days.start().0)) {
            return Err(ServiceError::invalid(
                "/to",
                format!("must not be before `from`, and the range can have up to {DAYS_MAX} days"),
            ));
        }
        self.await_history(caller.consistency).await?;

        let mut view = LedgerView { as_of: self.now(), ..LedgerView::default() };
        let mut is_known = false;
        let mut listed = 0;
        for (tenant, batch) in self.candidates(caller, query).await? {
            let mut read = Vec::with_capacity(batch.len());
            self.deps.read_models.read_ledger(tenant, view.as_of, &mut |reader| {
                for task in batch.iter().copied() {
                    // Asking for the name separately would read every row twice.
                    let has_name = Cell::new(false);
                    let found = reader.days(task, query.days.clone(), &|name, labels| {
                        has_name.set(!name.is_empty() && query.task.as_deref() == Some(name));
                        query.selects(task, name, labels)
                    });
                    is_known |= has_name.get();
                    listed += found.as_ref().map_or(0, |found| found.entries.len());
                    read.extend(found);
                }
            })?;
            // Outside the lock, which stops the fold.
            for task in read {
                view.tasks.push(keep(task, view.as_of));
            }
            if listed > entries_max {
                return Err(ServiceError::invalid(
                    "/from",
                    format!("more than {entries_max} occurrences match: choose fewer days or tasks"),
                ));
            }
            tokio::task::yield_now().await;
        }

        // A misspelled name must not pass for a task without problems.
        if let Some(name) = query.task.as_deref().filter(|_| !is_known && view.tasks.is_empty()) {
            let exists = name.parse().is_ok_and(|id| self.visible_name(caller, id).is_some())
                || !self.task_service().ids_named(caller, name).is_empty();
            if !exists {
                return Err(ServiceError::NoTaskNamed { name: name.into() });
            }
        }
        for task in view.tasks.iter_mut().filter(|task| task.name.is_empty()) {
            task.name = self.visible_name(caller, task.task).unwrap_or_else(|| task.task.to_string()).into();
        }
        view.tasks.sort_by_cached_key(|task| (task.name.to_lowercase(), task.task));
        view.expected_ends = self.expected_ends(caller, &view);
        Ok(view)
    }

    /// Whether the caller may still read some tasks of an earlier view. A task can lose the labels that put it in scope.
    ///
    /// # Errors
    /// [`ServiceError`] if the caller may read no task, or the node cannot serve the read.
    #[boxed('a)]
    pub async fn still_reads(self, caller: &Caller, tasks: &[TaskId]) -> Result<bool, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        Ok(tasks.iter().all(|task| self.reaches_task(caller, *task)))
    }

    /// Estimates the first pending occurrences of each task that are due within a day.
    fn expected_ends(self, caller: &Caller, view: &LedgerView) -> BTreeMap<(TaskId, Timestamp), Timestamp> {
        let pending =
            view.tasks.iter().flat_map(|days| tonight(days, view.as_of).map(move |entry| (days.task, entry)));
        let estimate = |(id, entry): (TaskId, &Entry)| {
            let end = self.deps.replica.read(|state| {
                let task = state.task(state.tenant_number(caller.tenant())?, id)?;
                state.expected_end(task, entry.day, entry.at, view.as_of)
            });
            Some(((id, entry.at), end?))
        };
        pending.filter_map(estimate).take(ESTIMATES_MAX).collect_tree()
    }

    /// The tasks that the caller may read and the query may select, in batches.
    async fn candidates(
        self,
        caller: &Caller,
        query: &LedgerQuery,
    ) -> Result<Vec<(TenantId, Vec<TaskId>)>, ServiceError> {
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(Vec::new()) };
        let too_many = || {
            let detail =
                format!("the tenant has more than {TASKS_MAX} scheduled tasks: choose one by its id");
            ServiceError::invalid("/task", detail)
        };
        let mut tasks = match query.task.as_ref().and_then(|task| task.parse().ok()) {
            Some(task) => vec![task],
            None if self.has_more_scheduled_tasks(tenant, TASKS_MAX) => return Err(too_many()),
            None => match query.task.as_deref() {
                Some(name) => self.tasks_named(tenant, name).await?,
                None => Vec::from_iter(self.deps.read_models.ledger_tasks(tenant, None, TASKS_MAX + 1)?),
            },
        };
        if tasks.len() > TASKS_MAX {
            return Err(too_many());
        }

        tasks.retain(|task| self.reaches_task(caller, *task));
        Ok(tasks.chunks(TASKS_PER_TURN).map(|batch| (tenant, batch.to_vec())).collect())
    }

    /// The tasks in a tenant's ledger that may have a name.
    async fn tasks_named(self, tenant: TenantId, name: &str) -> Result<Vec<TaskId>, ServiceError> {
        loop {
            // A ledger that is catching up lacks names, which must not be reported as unknown.
            self.deps.read_models.read_ledger(tenant, self.now(), &mut |_| {})?;
            if let Some(tasks) = self.deps.read_models.ledger_tasks_named(tenant, name, TASKS_MAX + 1)? {
                return Ok(Vec::from_iter(tasks));
            }
            tokio::task::yield_now().await;
        }
    }

    /// Whether the state shows that a tenant's ledger has more than `limit` tasks. That is far cheaper than listing them from
    /// the storage. The ledger also has deleted tasks, so `false` proves nothing.
    fn has_more_scheduled_tasks(self, tenant: TenantId, limit: usize) -> bool {
        // The copy shares the tasks, and is searched without the lock.
        let slots = self
            .deps
            .replica
            .read(|state| (state.used(tenant).tasks > limit as u64).then(|| state.tasks().clone()));
        let Some(slots) = slots else { return false };

        let own = slots.iter().filter(|task| task.tenant == tenant).take(SEARCHED_TASKS_MAX);
        own.filter(|task| task.rules.can_be_due()).nth(limit).is_some()
    }

    /// Reads the ledger of a tenant as this node has it now, without any check of rights. `None` for an unknown tenant.
    pub(crate) fn read<T>(
        self,
        tenant: &str,
        read: impl Fn(Reader<'_>) -> T,
    ) -> Result<Option<T>, ServiceError> {
        let Some(tenant) = self.tenant_number(tenant) else { return Ok(None) };
        let mut found = None;
        self.deps.read_models.read_ledger(tenant, self.now(), &mut |reader| found = Some(read(reader)))?;
        Ok(found)
    }

    /// Explains a verdict, without naming tasks that are hidden from the caller.
    #[must_use]
    pub fn reason(self, caller: &Caller, entry: &Entry) -> Option<String> {
        entry.reason(&|task| self.visible_name(caller, task))
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::identifier::ExecutionId;
    use escapement_domain::executions::state::Status;
    use escapement_formats::json;
    use escapement_security::Role;

    use super::*;
    use crate::testing::{TestNode, caller};

    #[test]
    fn the_newest_occurrences_come_first_and_ties_keep_the_order_of_their_tasks() {
        let failure = |at| Entry::of_run(ExecutionId(1), Timestamp(at), Status::Failed, None);
        let task = |id| TaskDays {
            task: TaskId(id),
            name: "".into(),
            labels: Vec::new(),
            is_deleted: false,
            entries: [1, 2, 3].map(failure).into(),
            counted: BTreeMap::new(),
        };
        let view = LedgerView { tasks: vec![task(9), task(8)], ..LedgerView::default() };
        let newest = |verdict, part| {
            let (found, count) = view.newest(&[verdict], part);
            (Vec::from_iter(found.iter().map(|(task, entry)| (entry.at.0, task.task.0))), count)
        };

        assert_eq!(newest(Verdict::Failed, 1..4), (vec![(3, 8), (2, 9), (2, 8)], 6));
        assert_eq!(newest(Verdict::Failed, 5..50), (vec![(1, 8)], 6));
        assert_eq!(newest(Verdict::Missing, 0..50), (vec![], 0));
    }

    #[actix_web::test]
    async fn only_tasks_that_can_be_due_count_against_the_limit() {
        let node = TestNode::newest();
        let ada = caller("ada", "acme", &[Role::Admin]);
        let tasks = node.service.task_service();
        let daily = r#"{"type":"cron","expression":"0 2 * * *"}"#;
        for (name, trigger) in [("a", daily), ("b", r#"{"type":"manual"}"#), ("c", daily)] {
            let text = format!(
                r#"{{"name":"{name}","trigger":{trigger},"action":{{"type":"builtin","operation":"noop"}}}}"#
            );
            let checked = tasks.check_new(&ada, json::parse(text.as_bytes()).expect("JSON"), "");
            tasks.create_task(&ada, checked.expect("intact")).await.expect("created");
        }

        let tenant = node.service.tenant_number("acme").expect("a known tenant");
        let has_more = |limit| node.service.ledger_service().has_more_scheduled_tasks(tenant, limit);
        assert_eq!([1, 2, 3].map(has_more), [true, false, false]);
    }
}
