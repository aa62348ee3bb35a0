//! The names that tasks have had, read from their events.
//!
//! A change records the definition that it replaces, so the name at a retained event is known even if the event that
//! gave the name has been pruned.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_boxed::boxed;
use escapement_domain::messages::event::Event;
use escapement_domain::tasks::change::{ChangeEvent, Saved, Subject};
use escapement_domain::tasks::sealed::Sealed;

use super::AuditService;
use crate::context::caller::{Caller, may_audit};
use crate::context::error::ServiceError;
use crate::context::read_models::Mark;

/// The names of one task.
#[derive(Clone, Debug, Default)]
pub struct TaskNames {
    /// Each name with the sequence of the event that gave it, oldest first. That of the first is 0.
    periods: Vec<(u64, String)>,
    /// Its name now, unless it is deleted.
    pub current: Option<String>,
}

impl TaskNames {
    /// Its name once the event with this sequence had been applied.
    #[must_use]
    pub fn at(&self, sequence: u64) -> Option<&str> {
        self.periods.iter().rev().find(|(since, _)| *since <= sequence).map(|(_, name)| name.as_str())
    }

    /// Whether it has this name, or once had it.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.periods.iter().any(|(_, known)| known == name)
    }

    fn add(&mut self, since: u64, name: Option<String>) {
        if let Some(name) = name
            && self.periods.last().is_none_or(|(_, last)| *last != name)
        {
            self.periods.push((since, name));
        }
    }
}

/// The definition of a task that the event after this one replaces or deletes.
#[must_use]
pub fn replaced_definition(event: &Event) -> Option<&Sealed> {
    let Event::Change(change, _) = event else { return None };
    let ChangeEvent::Replaced { before: Saved::Task(saved), .. } = &**change else { return None };
    Some(&saved.definition)
}

impl<'a> AuditService<'a> {
    /// Returns the names of tasks in the caller's audit log, which may be deleted.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn task_names(
        self,
        caller: &Caller,
        tasks: BTreeSet<TaskId>,
    ) -> Result<BTreeMap<TaskId, TaskNames>, ServiceError> {
        let name = may_audit(caller, None)?;
        let Some(tenant) = self.tenant_number(name) else { return Ok(BTreeMap::new()) };
        self.await_applied_history().await?;
        let reader = caller.clone();
        let read = move |service: &crate::Service| -> Result<BTreeMap<TaskId, TaskNames>, ServiceError> {
            let mut names = BTreeMap::new();
            for task in tasks {
                names.insert(task, service.audit_service().names_of(&reader, tenant, task)?);
            }
            Ok(names)
        };
        self.offload(name, read).await
    }

    fn names_of(self, caller: &Caller, tenant: TenantId, id: TaskId) -> Result<TaskNames, ServiceError> {
        let name_in =
            |definition: &Sealed| Some(caller.name_in_log(&definition.header().ok()?.task_name()).to_owned());
        let task = self.deps.replica.read(|state| state.task(tenant, id).cloned());
        let current = task.as_ref().and_then(|task| name_in(&task.definition));
        let mut names = TaskNames { periods: Vec::new(), current };

        let mark = Mark::ChangeOf(Subject::Task(id));
        self.each_marked(tenant, &mark, 0..u64::MAX, false, &mut |record| {
            if let Event::TaskUpdated { definition, .. } = &record.event {
                names.add(record.header.sequence, name_in(definition));
            } else if names.periods.is_empty() {
                names.add(0, replaced_definition(&record.event).and_then(name_in));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        if names.periods.is_empty() {
            names.add(0, names.current.clone());
        }

        // Neither `delete_after` nor a change from before format 23 records the former definition.
        if names.at(0).is_none() {
            let first = self.deps.read_models.stream(tenant, id, task.map(|task| task.stream), 0, 1);
            if let Some(record) = first.ok().and_then(|mut page| page.records.pop())
                && let Event::TaskCreated { definition, .. } = &record.event
                && let Some(name) = name_in(definition)
            {
                names.periods.insert(0, (0, name));
            }
        }
        Ok(names)
    }
}
