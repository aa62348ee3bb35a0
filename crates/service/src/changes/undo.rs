//! Returns tasks and settings to their values before a change.
//!
//! As in `apply`, settings are written first, then all tasks atomically, and settings are deleted last. What already has
//! its earlier value is left alone, so an undo that was interrupted can be repeated.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_actors::intent::{Draft, TaskChangeRequest, TaskChangeRequests};
use escapement_actors::task::parts;
use escapement_boxed::boxed;
use escapement_documents::tasks::{TaskNames, definition_json};
use escapement_domain::change::{ChangeEvent, FORMAT, Lineage, Saved, SavedTask, Subject};
use escapement_domain::codec::Since;
use escapement_domain::event::Event;
use escapement_domain::identifier::{TaskId, TenantId};
use escapement_domain::replica::Replica;
use escapement_domain::response::Rejection;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::rules::Rules;
use escapement_domain::task::state::{Stream, Task};
use escapement_domain::timestamp::Timestamp;
use escapement_formats::json;
use escapement_security::{CustomRoles, Permission};
use serde_json::Value;

use super::history::undo_prefix;
use super::{ChangePart, ChangeService, SuppressedOccurrences};
use crate::access::grants::WantedGrant;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::tasks::apply_order::ordered;

/// How a change is undone.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct UndoOptions {
    /// Changes nothing.
    pub is_dry: bool,
    /// Overwrites later changes.
    pub is_forced: bool,
    /// Runs the occurrences that the change has suppressed.
    pub backfills: bool,
    /// Only this part of the change.
    pub only: Option<Subject>,
}

/// What an undo does to one task or setting.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Reversal {
    /// The part of the change.
    pub part: ChangePart,
    /// `restored`, `changed`, `deleted`, `paused` or `resumed`.
    pub action: &'static str,
    /// Its value now and afterwards, as the caller may see them.
    pub values: [Value; 2],
    /// Whether it has changed again since.
    pub is_overtaken: bool,
    current: Option<Saved>,
}

/// The result of an undo or its dry run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Undone {
    /// What is reverted. It is empty if the change has been undone already.
    pub reversals: Vec<Reversal>,
    /// What cannot be brought back.
    pub notes: Vec<String>,
    /// The occurrences that did not run because of the change.
    pub suppressed: Vec<SuppressedOccurrences>,
}

fn refusal(reason: String) -> ServiceError {
    ServiceError::Unprepared { reason }
}

impl<'a> ChangeService<'a> {
    /// Undoes a change. Returns `None` if there is no such change or part.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn undo(
        self,
        caller: &Caller,
        id: u64,
        options: &UndoOptions,
        roles: &CustomRoles,
    ) -> Result<Option<Undone>, ServiceError> {
        let Some(mut change) = self.whole_change(caller, id).await? else { return Ok(None) };
        change.parts.retain(|part| options.only.as_ref().is_none_or(|only| *only == part.subject));
        let Some(tenant) = self.tenant_number(caller.tenant()).filter(|_| !change.parts.is_empty()) else {
            return Ok(None);
        };
        self.require_format(FORMAT, "undoing changes").await?;
        let correlation_id = format!("{}{id}-{:016x}", undo_prefix(), self.entropy().bits() >> 64).into();
        let caller = &Caller { correlation_id, idempotency: None, ..caller.clone() };
        let mut undone = Undone::default();
        for part in &change.parts {
            undone.reversals.extend(self.plan(caller, tenant, change.at, part, &mut undone.notes)?);
            tokio::task::coop::consume_budget().await;
        }
        let overtaken =
            undone.reversals.iter().filter(|it| it.is_overtaken && !options.is_forced && !options.is_dry);
        let overtaken: Vec<String> = overtaken.take(10).map(|it| self.label(caller, &it.part)).collect();
        if !overtaken.is_empty() {
            return Err(refusal(format!(
                "nothing was undone: {} changed again since; force the undo to overwrite that",
                overtaken.join(", ")
            )));
        }
        self.revert(caller, tenant, &undone.reversals, options.is_dry, roles).await?;
        let is_reverted = !options.is_dry || undone.reversals.is_empty();
        undone.suppressed = self.suppressed_by(caller, tenant, change, is_reverted).await?;
        for occurrences in undone.suppressed.iter_mut().filter(|_| options.backfills && !options.is_dry) {
            self.run_suppressed(caller, id, occurrences).await?;
        }
        Ok(Some(undone))
    }

    fn label(self, caller: &Caller, part: &ChangePart) -> String {
        format!("{} `{}`", part.subject.kind(), self.name_of(caller, part))
    }

    /// Checks the caller's rights to a part, and decides what becomes of it.
    fn plan(
        self,
        caller: &Caller,
        tenant: TenantId,
        at: Timestamp,
        part: &ChangePart,
        notes: &mut Vec<String>,
    ) -> Result<Option<Reversal>, ServiceError> {
        let (subject, label) = (&part.subject, self.label(caller, part));
        match subject {
            Subject::Task(_) => caller.may_on_some_tasks(Permission::CreateTasks),
            Subject::Calendar(_) => caller.may(Permission::ManageCalendars),
            Subject::Limit(_) => caller.may(Permission::ManageLimits),
            Subject::Hook(_) => caller.may(Permission::ManageHooks),
            Subject::Grant(_) => caller.may(Permission::ManageTokens),
            Subject::Secret(_) => caller.may(Permission::ManageSecrets),
            _ => caller.may(Permission::ManageNotifications),
        }?;
        let current = self.deps.machine.read(|replica| replica.saved(tenant, subject));
        let is_locked = match &part.before {
            Some(Saved::Notification(_, value)) => self.decrypted(caller.tenant(), subject, value).is_none(),
            Some(Saved::Hook(_, it)) => self.decrypted(caller.tenant(), subject, &it.encrypted).is_none(),
            _ => false,
        };
        // Before format 23, the event for a hook's new URL is the same as that for its creation.
        let was_there = |replica: &Replica| {
            replica
                .hooks()
                .get(tenant, &subject.key())
                .is_some_and(|it| it.version > 1 && it.updated_at <= at)
        };
        let is_rotation =
            matches!(subject, Subject::Hook(_)) && part.before.is_none() && self.deps.machine.read(was_there);
        let obstacle = match subject {
            Subject::Secret(_) => Some("earlier values of secrets are not kept"),
            _ if !part.is_before_known || is_rotation => {
                Some("its earlier value was not recorded before format 23")
            }
            _ if is_locked => Some("its earlier credentials were encrypted under a master key that is gone"),
            _ if part.only_pauses() && current.is_none() => Some("it has been deleted since"),
            _ => None,
        };
        if let Some(obstacle) = obstacle {
            notes.push(format!("{label} is left as it is: {obstacle}"));
            return Ok(None);
        }
        let is_paused = current.as_ref().and_then(Saved::task).map(|task| task.is_paused);
        let keeps_pause = part.pause.is_some() && part.pause == is_paused;
        let has_value = |value: &Option<Saved>| {
            self.are_same(caller.tenant(), subject, [current.as_ref(), value.as_ref()])
        };
        let has_earlier_value = part.only_pauses() || has_value(&part.before);
        if has_earlier_value && !keeps_pause {
            return Ok(None);
        }
        let action = match (&current, &part.before) {
            _ if has_earlier_value && part.pause == Some(true) => "resumed",
            _ if has_earlier_value => "paused",
            (None, _) => "restored",
            (_, None) => "deleted",
            _ => "changed",
        };
        if let Some(task) =
            part.before.as_ref().and_then(Saved::task).filter(|task| current.is_none() && task.timers > 0)
        {
            notes.push(format!(
                "{label} does not get back the pending timers that were dropped with it: {}",
                task.timers
            ));
        }
        let pause = part.pause.filter(|_| keeps_pause);
        let shown = |saved: &Option<Saved>, pause| {
            self.shown(caller, subject, saved.as_ref().filter(|_| !has_earlier_value), pause)
        };
        let values = [shown(&current, pause), shown(&part.before, pause.map(|is_paused| !is_paused))];
        let is_overtaken = !has_earlier_value && !has_value(&part.after);
        Ok(Some(Reversal { part: part.clone(), action, values, is_overtaken, current }))
    }

    #[boxed('a)]
    async fn revert(
        self,
        caller: &Caller,
        tenant: TenantId,
        reversals: &[Reversal],
        is_dry: bool,
        roles: &CustomRoles,
    ) -> Result<(), ServiceError> {
        let (tasks, settings): (Vec<_>, Vec<_>) =
            reversals.iter().partition(|it| matches!(it.part.subject, Subject::Task(_)));
        let changes = self.task_changes(caller, tenant, &tasks).await?;
        let written: Vec<_> =
            settings.iter().filter_map(|it| Some((&it.part.subject, it.part.before.as_ref()?))).collect();
        for (subject, saved) in written.iter().filter(|_| !is_dry) {
            self.put_setting(caller, subject, saved, roles).await?;
        }
        let outcome = match is_dry {
            // The tasks may need the settings, which a dry run has not written.
            _ if changes.items.is_empty() || is_dry && !written.is_empty() => Ok(()),
            true => self.task_service().dry_run_changes(caller, &changes).map(drop),
            false => self.task_service().change_tasks(caller, changes).await.map(drop),
        };
        outcome.map_err(|refused| match refused.error {
            ServiceError::Rejected(Rejection::WrongStatus { .. }) => refusal(
                "executions of a deleted task are still being stopped; try again when they have ended".into(),
            ),
            ServiceError::Rejected(Rejection::Overtaken { .. }) => {
                refusal("a task was changed during the undo; try again".into())
            }
            error @ ServiceError::Rejected(_) if let Some(place) = refused.pointer => {
                refusal(format!("no task was changed: {place}: {error}"))
            }
            error => error,
        })?;
        for reversal in settings.iter().rev().filter(|it| it.part.before.is_none() && !is_dry) {
            self.delete_setting(caller, &reversal.part.subject).await?;
        }
        Ok(())
    }

    async fn put_setting(
        self,
        caller: &Caller,
        subject: &Subject,
        saved: &Saved,
        roles: &CustomRoles,
    ) -> Result<(), ServiceError> {
        let (name, unreadable) =
            (&subject.key(), || ServiceError::internal("an earlier value cannot be read"));
        match (subject, saved) {
            (Subject::Limit(limit), Saved::Limit(capacity, rate)) => {
                self.limit_service().put_limit(caller, limit.clone(), *capacity, *rate).await.map(drop)
            }
            (_, Saved::Calendar(calendar)) => {
                self.schedule_service().put_calendar(caller, name, (**calendar).clone()).await.map(drop)
            }
            (_, Saved::Notification(..)) => {
                let input = self.notification_in(caller.tenant(), subject, saved).ok_or_else(unreadable)?;
                self.notification_service().put_notification(caller, name, input).await.map(drop)
            }
            (_, Saved::Alert(rule)) => {
                let rule = serde_json::from_str(rule).map_err(|_| unreadable())?;
                self.alert_service().put_alert(caller, name, rule).await.map(drop)
            }
            (_, Saved::Hook(hook, credentials)) => {
                let credentials = self
                    .decrypted(caller.tenant(), subject, &credentials.encrypted)
                    .ok_or_else(unreadable)?;
                self.hook_service().restore_hook(caller, name, (**hook).clone(), &credentials).await
            }
            (_, Saved::Grant(grant)) => {
                let labels = grant.labels.iter().filter_map(|label| label.split_once('='));
                let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
                let wanted =
                    WantedGrant { subject: grant.subject.to_string(), role: grant.role.to_string(), labels };
                self.access_service().put_grant(caller, name, wanted, roles).await.map(drop)
            }
            _ => Err(unreadable()),
        }
    }

    async fn delete_setting(self, caller: &Caller, subject: &Subject) -> Result<(), ServiceError> {
        match subject {
            Subject::Limit(limit) => self.limit_service().delete_gate(caller, limit.clone()).await,
            Subject::Calendar(name) => self.schedule_service().delete_calendar(caller, name).await,
            Subject::Notification(name) => {
                self.notification_service().delete_notification(caller, name).await
            }
            Subject::Alert(name) => self.alert_service().delete_alert(caller, name).await,
            Subject::Hook(name) => self.hook_service().delete_hook(caller, name).await,
            Subject::Grant(name) => self.access_service().revoke_grant(caller, name).await,
            _ => Ok(()),
        }
    }

    #[boxed('a)]
    async fn task_changes(
        self,
        caller: &Caller,
        tenant: TenantId,
        reversals: &[&Reversal],
    ) -> Result<TaskChangeRequests, ServiceError> {
        let seen = self.deps.machine.read(Replica::revisions);
        let with_ids = reversals
            .iter()
            .filter_map(|it| if let Subject::Task(id) = it.part.subject { Some((id, it)) } else { None });
        let restored = with_ids.clone().filter(|(_, it)| it.current.is_none());
        let names: TaskNames = restored.map(|(id, it)| (self.name_of(caller, &it.part), vec![id])).collect();
        let leaving =
            with_ids.clone().filter(|(_, it)| it.current.is_some()).map(|(id, _)| id).collect::<Vec<_>>();
        let taken: BTreeMap<_, _> =
            self.task_service().tasks_named(caller, names.keys().cloned().collect()).await;
        if let Some((name, _)) =
            taken.iter().find(|(_, tasks)| tasks.iter().any(|task| !leaving.contains(task)))
        {
            return Err(refusal(format!(
                "nothing was undone: another task is now named `{name}`; rename or delete it first"
            )));
        }
        let mut items = Vec::new();
        for (id, reversal) in with_ids.collect::<Vec<_>>() {
            let place: Arc<str> = format!("/{}", self.name_of(caller, &reversal.part)).into();
            items.push((
                place.clone(),
                self.task_change(caller, (tenant, id), reversal, &place, &names).await?,
            ));
        }
        parts::fit_into_one(&items)
            .map_err(|error| refusal(format!("nothing was undone: {error}; undo one part at a time")))?;
        let items = self.deps.machine.read(|replica| ordered(items, replica, caller));
        Ok(TaskChangeRequests {
            items: items.map_err(|cycle| ServiceError::Invalid { faults: vec![cycle] })?,
            seen,
            since: Since,
        })
    }

    #[boxed('a)]
    async fn task_change(
        self,
        caller: &Caller,
        (tenant, id): (TenantId, TaskId),
        reversal: &Reversal,
        place: &str,
        names: &TaskNames,
    ) -> Result<TaskChangeRequest, ServiceError> {
        let (part, current) = (&reversal.part, reversal.current.as_ref().and_then(Saved::task));
        let wanted = if part.only_pauses() { current } else { part.before.as_ref().and_then(Saved::task) };
        let (task, lineage) = match (current, wanted) {
            (None, Some(deleted)) => {
                let lineage = self.last_lineage(tenant, id)?;
                (stand_in((tenant, id), deleted, &lineage)?, Some(lineage))
            }
            _ => (self.task_service().require_task(caller, id).await?, None),
        };
        caller.may_change_task(&task)?;
        let version = current.map_or(0, |current| current.lineage.version);
        let Some(wanted) = wanted else { return Ok(TaskChangeRequest::Delete { task: id, version }) };
        let text = definition_json(&wanted.definition.open_definition()?).to_string();
        let node = json::parse(text.as_bytes()).map_err(|error| ServiceError::internal(error.to_string()))?;
        let definition: Definition =
            self.task_service().check_replacement_among(caller, &task, node, place, names).await?.definition;
        Ok(match lineage {
            Some(lineage) => TaskChangeRequest::Restore(
                Box::new(Draft { task: id, definition, paused: wanted.is_paused }),
                Box::new(lineage),
                Since,
            ),
            None => TaskChangeRequest::Update {
                task: id,
                version,
                definition: Box::new(definition),
                paused: part.pause.map(|is_paused| !is_paused),
            },
        })
    }

    /// Where a deleted task has left off. It may have been restored and deleted again since the change.
    fn last_lineage(self, tenant: TenantId, id: TaskId) -> Result<Lineage, ServiceError> {
        let is_replacement = |event: &Event| matches!(event, Event::Change(event, _) if matches!(**event, ChangeEvent::Replaced(..)));
        let record = self
            .latest_change_of(tenant, Subject::Task(id), u64::MAX, is_replacement)?
            .ok_or(ServiceError::NoSuchTask)?;
        let Event::Change(event, _) = record.event else { return Err(ServiceError::NoSuchTask) };
        let ChangeEvent::Replaced(_, Saved::Task(task)) = *event else {
            return Err(ServiceError::NoSuchTask);
        };
        let deletion = self
            .event_at(tenant, record.header.sequence + 1)?
            .filter(|it| matches!(it.event, Event::TaskDeleted { .. }));
        let expired =
            || refusal("nothing was undone: a task has since been deleted by its `delete_after`".into());
        let (link, last) =
            deletion.and_then(|it| Some((it.header.stream?, it.header.sequence))).ok_or_else(expired)?;
        let mut lineage = task.lineage;
        lineage.stream = Stream { length: link.position, last };
        Ok(lineage)
    }
}

/// A deleted task as the checks of a replacement need it.
fn stand_in(
    (tenant, id): (TenantId, TaskId),
    saved: &SavedTask,
    lineage: &Lineage,
) -> Result<Task, ServiceError> {
    Ok(Task {
        id,
        slot: 0,
        tenant,
        owner: lineage.owner.clone(),
        version: lineage.version,
        revision: 0,
        paused: None,
        settled: lineage.created_at,
        next: None,
        runs: lineage.runs,
        failures: 0,
        created_at: lineage.created_at,
        updated_at: lineage.created_at,
        rules: Arc::new(Rules::of(&saved.definition.open_definition()?)),
        definition: saved.definition.clone(),
        activity: Default::default(),
        stream: lineage.stream,
    })
}
