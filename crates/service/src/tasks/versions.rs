//! The version history of a task's definition, read from its events.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::change::Subject;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::state::Stream;
use escapement_security::Permission;

use super::TaskService;
use super::redaction::Concealed;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::lookups::first_position;
use crate::context::read_models::{ExecutionQuery, Mark, StreamPage};

/// The most events read per batch while searching for one that has a version.
const SCAN_BATCH_MAX: usize = 32;
/// A task with up to this many events is searched without the index of changes.
pub(crate) const SHORT_STREAM_MAX: u64 = 1_024;
/// The latest changes of a task among which a version is looked up.
const INDEXED_CHANGES_MAX: usize = 256;

/// One version of a definition.
#[derive(Clone, Debug)]
pub struct DefinitionVersion {
    /// The version, starting at 1 when the task was created.
    pub version: u32,
    /// When it took effect.
    pub at: Timestamp,
    /// Who wrote it.
    pub by: Arc<str>,
    /// The definition. Credentials are masked for callers who may not change the task.
    pub definition: Definition,
    /// The credentials that were masked in it.
    pub concealed: Concealed,
}

impl<'a> TaskService<'a> {
    /// Returns up to `limit` versions of a task's definition, newest first, starting at `newest` or the
    /// current version. The list ends at the first version whose event was pruned.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn definitions(
        self,
        caller: &Caller,
        id: TaskId,
        newest: Option<u32>,
        limit: usize,
    ) -> Result<Vec<DefinitionVersion>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.require_readable(caller, id)?;
        let task = self.find_task(caller.tenant(), id).ok_or(ServiceError::NoSuchTask)?;
        let head = self.stream_head(task.tenant, id).await?;
        let sees_secrets = caller.may_change_task(&task).is_ok();
        let newest = newest.map_or(task.version, |newest| newest.min(task.version));
        let oldest = newest.saturating_sub(u32::try_from(limit).unwrap_or(u32::MAX)) + 1;
        let indexed = self.indexed_updates(task.tenant, id, head, oldest..=newest)?;
        let mut found = Vec::new();
        for version in (oldest..=newest).rev() {
            let known = match indexed.get(&version) {
                Some(update) => read(update)?,
                None => self.searched_version(task.tenant, id, head, version)?,
            };
            let Some(mut known) = known else { break };
            if !sees_secrets {
                known.concealed = Concealed::take_from(&mut known.definition);
            }
            found.push(known);
        }
        Ok(found)
    }

    /// The name of a deleted task for display, if the caller may see it and its event can be read.
    #[must_use]
    pub fn visible_name_of_deleted(self, caller: &Caller, id: TaskId) -> Option<String> {
        self.require_readable(caller, id).ok()?;
        self.name_of_deleted(caller, id).ok()?
    }

    /// The name that a deleted task had at its last execution, while both are retained.
    pub(crate) fn name_of_deleted(self, caller: &Caller, id: TaskId) -> Result<Option<String>, ServiceError> {
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(None) };
        let query = ExecutionQuery { task: Some(id), ..ExecutionQuery::newest(1) };
        let Some(last) = self.deps.read_models.executions(tenant, &query)?.items.pop() else {
            return Ok(None);
        };
        let version = self.stored_version(tenant, id, None, last.task_version)?;
        Ok(version.map(|version| caller.name_in(&version.definition).to_owned()))
    }

    /// One version of a task's definition, unless its event was pruned. `head` is none for a deleted task.
    pub(crate) fn stored_version(
        self,
        tenant: TenantId,
        id: TaskId,
        head: Option<Stream>,
        version: u32,
    ) -> Result<Option<DefinitionVersion>, ServiceError> {
        match self.indexed_updates(tenant, id, head, version..=version)?.get(&version) {
            Some(update) => read(update),
            None => self.searched_version(tenant, id, head, version),
        }
    }

    /// Finds a version by a binary search in the task's stream.
    fn searched_version(
        self,
        tenant: TenantId,
        id: TaskId,
        head: Option<Stream>,
        version: u32,
    ) -> Result<Option<DefinitionVersion>, ServiceError> {
        let stream = |after, limit| Ok(self.deps.read_models.stream(tenant, id, head, after, limit)?);
        let position = first_position(|before| has_begun(version, before, stream))?;
        let found = stream(position, 1)?.records.first().map(read).transpose()?.flatten();
        Ok(found.filter(|found| found.version == version))
    }

    /// The events of some versions of a busy task, as far as they are recent and the index of changes has them.
    ///
    /// A search in its stream reads on until an event states its version, which none does while a backlog drains.
    fn indexed_updates(
        self,
        tenant: TenantId,
        id: TaskId,
        head: Option<Stream>,
        wanted: RangeInclusive<u32>,
    ) -> Result<BTreeMap<u32, Record>, ServiceError> {
        let mut found = BTreeMap::new();
        // The first version is no update.
        let oldest = (*wanted.start()).max(2);
        if *wanted.end() < oldest || head.is_some_and(|head| head.length <= SHORT_STREAM_MAX) {
            return Ok(found);
        }

        let mut examined = 0;
        let mark = Mark::ChangeOf(Subject::Task(id));
        self.each_marked(tenant, &mark, 0..u64::MAX, true, &mut |record| {
            examined += 1;
            if let Event::TaskUpdated { version, .. } = record.event
                && wanted.contains(&version)
            {
                found.entry(version).or_insert(record);
            }
            let is_done = found.contains_key(&oldest) || examined == INDEXED_CHANGES_MAX;
            Ok(if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(found)
    }
}

fn read(record: &Record) -> Result<Option<DefinitionVersion>, ServiceError> {
    let (version, definition) = match &record.event {
        Event::TaskCreated { definition, .. } => (1, definition),
        Event::TaskUpdated { version, definition, .. } => (*version, definition),
        _ => return Ok(None),
    };
    let at = record.header.at;
    let by = record.header.actor.clone();
    let definition = definition.open_definition()?;
    Ok(Some(DefinitionVersion { version, at, by, definition, concealed: Concealed::default() }))
}

/// Whether the event after position `before` in a task's stream belongs to this version or a later one.
/// Versions only increase along a stream, but not every event states its version.
fn has_begun(
    version: u32,
    before: u64,
    stream: impl Fn(u64, usize) -> Result<StreamPage, ServiceError>,
) -> Result<bool, ServiceError> {
    let mut after = before;
    let mut is_next = true;
    // One of the next few events usually answers, and each may lie in another block.
    let mut batch = 1;
    loop {
        let page = stream(after, batch)?;
        batch = SCAN_BATCH_MAX.min(2 * batch);
        for record in &page.records {
            match &record.event {
                // A restored task is created again, and continues its versions.
                Event::TaskCreated { .. } if record.header.stream.is_none_or(|link| link.position == 1) => {
                    return Ok(version <= 1);
                }
                // Events before an update belong to the previous version.
                Event::TaskUpdated { version: changed, .. } => {
                    return Ok(if is_next { *changed >= version } else { *changed > version });
                }
                // A step or a lent occurrence may have an older version than the task.
                event if event.is_of_step() || event.lent().is_some() => is_next = false,
                Event::TaskScheduled { task_version, .. } | Event::TaskSkipped { task_version, .. } => {
                    return Ok(*task_version >= version);
                }
                _ => is_next = false,
            }
        }
        match page.next {
            Some(next) => after = next,
            None => return Ok(true),
        }
    }
}
