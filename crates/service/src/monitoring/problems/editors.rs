//! The tasks whose attempts fail because an editor is disabled. The checks that fail those attempts decide.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::state::{Phase, Task};

use super::{NAMES_SHOWN_MAX, Problem, ProblemKind, ProblemService, Problems, Remedy};
use crate::context::caller::Caller;
use crate::context::wording::listed;

impl ProblemService<'_> {
    fn has_disabled_users(self, tenant: TenantId) -> bool {
        self.deps.replica.read(|state| state.security().disabled_users_of(tenant).next().is_some())
    }

    fn disabled_at(self, tenant: TenantId, subject: &str) -> Option<Timestamp> {
        self.deps.replica.read(|state| {
            let found = state.security().disabled_users_of(tenant).find(|(name, _)| ***name == *subject);
            found.map(|(_, user)| user.disabled_at)
        })
    }

    /// The disabled editor whose rights an active task needs. A disabled owner is a problem of its own.
    pub(super) fn disabled_editor(self, caller: &Caller, task: &Task) -> Option<Arc<str>> {
        let is_disabled = |subject: &str| self.disabled_at(task.tenant, subject).is_some();
        if task.phase() != Phase::Active || !self.has_disabled_users(task.tenant) || is_disabled(&task.owner)
        {
            return None;
        }

        let tenant = caller.tenant();
        let definition = task.definition.open_definition().ok()?;
        if let Some(author) = &definition.author
            && is_disabled(&author.subject)
            && !self.secret_service().may_use_its_secrets(tenant, &task.owner, &definition)
        {
            return Some(author.subject.clone());
        }

        let tasks = self.task_service();
        for step in definition.action.steps() {
            if let Some(call) = step.call()
                && let Some(author) = &call.author
                && is_disabled(&author.subject)
                && self.deps.replica.read(|state| tasks.check_author(state, tenant, call)).is_err()
            {
                return Some(author.subject.as_str().into());
            }
        }
        None
    }

    /// Adds one problem for each disabled editor.
    pub(super) async fn list_disabled_editors(self, caller: &Caller, tenant: TenantId, list: &mut Problems) {
        if !self.has_disabled_users(tenant) {
            return;
        }

        let mut blocked: BTreeMap<Arc<str>, Vec<TaskId>> = BTreeMap::new();
        let chunk_at =
            |index: usize| self.deps.replica.read(|state| state.tasks().chunks().get(index).cloned());
        for chunk in (0..).map_while(chunk_at) {
            for task in chunk.with_other_author() {
                if task.tenant == tenant
                    && caller.reaches(task)
                    && let Some(editor) = self.disabled_editor(caller, task)
                {
                    blocked.entry(editor).or_default().push(task.id);
                }
            }
            tokio::task::coop::consume_budget().await;
        }

        for (editor, tasks) in blocked {
            let Some(since) = self.disabled_at(tenant, &editor) else { continue };
            let subject = self.deps.replica.read(|state| {
                listed(tasks.iter().map(|task| caller.name_by_id(state, tenant, *task)), NAMES_SHOWN_MAX)
            });
            let cause = format!("attempts fail, because the editor `{editor}` is disabled or revoked");
            list.items.push(Problem {
                remedies: vec![Remedy::of("save each task again as its owner", &["apply", "-f", "FILE"])],
                tasks,
                ..Problem::new(ProblemKind::Blocked, format!("editor {editor}").into(), subject, cause, since)
            });
        }
    }
}
