//! The invariant *names*: once the format has unique names, no task is created with, or renamed to, a name that another
//! task of its tenant has.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{TaskId, TenantId};
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::event::Event;

use super::task_history::TaskHistories;
use crate::evidence::Evidence;

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut is_enforced = false;
    let mut names = BTreeMap::<(TenantId, TaskId), &str>::new();
    let mut holders = BTreeMap::<(TenantId, &str), BTreeSet<TaskId>>::new();
    let mut found = Vec::new();

    for record in &evidence.records {
        let tenant = record.header.tenant;
        let (task, name) = match &record.event {
            Event::FormatAdopted(format, _) => {
                is_enforced = Capability::UniqueNames.is_in(*format);
                continue;
            }
            Event::TaskCreated { task, definition, .. } | Event::TaskUpdated { task, definition, .. } => {
                (*task, definition.header().ok().map(|header| header.unscoped_name()))
            }
            Event::TaskDeleted { task, .. } => (*task, None),
            _ => continue,
        };

        let former = names.remove(&(tenant, task));
        if let Some(former) = former {
            holders.entry((tenant, former)).or_default().remove(&task);
        }
        let Some(name) = name else { continue };
        let others = holders.entry((tenant, name)).or_default();
        if let Some(other) = others.first()
            && is_enforced
            && former != Some(name)
        {
            found.push(format!("task {task} gets the name `{name}`, which task {other} has"));
        }
        others.insert(task);
        names.insert((tenant, task), name);
    }
    found
}
