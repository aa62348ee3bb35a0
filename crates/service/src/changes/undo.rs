//! Returns tasks and settings to their values before a change.
//!
//! As in `apply`, settings are written first, then the tasks, atomically if they fit into one command, and settings are deleted last. What already has
//! its earlier value is left alone, so an undo that was interrupted can be repeated.

use std::collections::BTreeSet;

use escapement_boxed::boxed;
use escapement_domain::capability::Capability;
use escapement_domain::change::{Saved, Subject};
use escapement_domain::execution::state::Status;
use escapement_domain::identifier::TenantId;
use escapement_domain::replica::Replica;
use escapement_domain::replica::placement::ConcurrencyLimit;
use escapement_domain::task::rules::Rules;
use escapement_domain::timestamp::Timestamp;
use escapement_security::{CustomRoles, Permission};
use serde_json::Value;

use super::history::undo_prefix;
use super::{ChangePart, ChangeService, SuppressedOccurrences};
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::read_models::ExecutionQuery;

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
    pub(super) current: Option<Saved>,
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

pub(super) fn refusal(reason: String) -> ServiceError {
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
        self.require(Capability::ChangeHistory, "undoing changes").await?;
        let correlation_id = format!("{}{id}-{:016x}", undo_prefix(), self.entropy().bits() >> 64).into();
        let caller = &Caller { correlation_id, idempotency: None, ..caller.clone() };
        let mut undone = Undone::default();
        for part in &change.parts {
            undone.reversals.extend(self.plan(caller, tenant, change.at, part, &mut undone.notes)?);
            tokio::task::coop::consume_budget().await;
        }
        self.keep_settings_in_use(caller, tenant, &mut undone);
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

    /// A pool or a calendar stays if a task uses it that the undo leaves alone.
    fn keep_settings_in_use(
        self,
        caller: &Caller,
        tenant: TenantId,
        Undone { reversals, notes, .. }: &mut Undone,
    ) {
        let reverted: BTreeSet<Subject> = reversals.iter().map(|it| it.part.subject.clone()).collect();
        let is_used = |replica: &Replica, subject: &Subject| {
            let mut others =
                replica.tasks_of(tenant, None).filter(|task| !reverted.contains(&Subject::Task(task.id)));
            match subject {
                Subject::Limit(ConcurrencyLimit::Pool(name)) => {
                    others.any(|task| task.rules.pools().any(|it| it == name))
                }
                Subject::Calendar(name) => others.any(|task| task.rules.calendars.contains(name)),
                _ => false,
            }
        };
        reversals.retain(|Reversal { part, .. }| {
            let stays =
                part.before.is_none() && self.deps.machine.read(|replica| is_used(replica, &part.subject));
            notes.extend(
                stays.then(|| format!("{} is left as it is: another task uses it", self.label(caller, part))),
            );
            !stays
        });
    }

    /// What a task has lost with its deletion, or loses with the undo.
    fn losses(
        self,
        tenant: TenantId,
        at: Timestamp,
        part: &ChangePart,
        current: Option<&Saved>,
    ) -> Result<Vec<String>, ServiceError> {
        let ([before, current], mut losses) =
            ([part.before.as_ref(), current].map(|it| it.and_then(Saved::task)), Vec::new());
        match (&part.subject, before, current) {
            (_, None, Some(task)) if task.timers > 0 && !part.only_pauses() => {
                losses.push(format!("loses its pending timers: {}", task.timers))
            }
            (Subject::Task(id), Some(task), None) => {
                losses.extend((task.timers > 0).then(|| {
                    format!("does not get back the pending timers that were dropped with it: {}", task.timers)
                }));
                let query = ExecutionQuery {
                    task: Some(*id),
                    status: Some(Status::Cancelled),
                    ..ExecutionQuery::newest(100)
                };
                let rows = self.deps.read_models.executions(tenant, &query)?.items;
                let cancelled = rows.iter().filter(|row| row.finished_at >= Some(at)).count();
                losses.extend((cancelled > 0).then(|| {
                    format!("does not repeat the executions that were cancelled with it: {cancelled}")
                }));
                let rules = Rules::of(&task.definition.open_definition()?);
                let is_triggered = rules.listens.is_some() || rules.after.is_some();
                losses.extend(
                    is_triggered
                        .then(|| "does not run for the events and predecessors that it has missed".into()),
                );
            }
            _ => {}
        }
        Ok(losses)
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
        if let (Some(Saved::Hook(_, now)), Some(Saved::Hook(_, then))) = (&current, &part.before)
            && self.decrypted(caller.tenant(), subject, &now.encrypted)
                != self.decrypted(caller.tenant(), subject, &then.encrypted)
        {
            notes.push(format!(
                "{label} keeps its current URL, and its current secret unless `verify` changes"
            ));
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
        notes.extend(
            self.losses(tenant, at, part, current.as_ref())?
                .into_iter()
                .map(|loss| format!("{label} {loss}")),
        );
        let pause = part.pause.filter(|_| keeps_pause);
        let shown = |saved: &Option<Saved>, pause| {
            self.shown(caller, subject, saved.as_ref().filter(|_| !has_earlier_value), pause)
        };
        let values = [shown(&current, pause), shown(&part.before, pause.map(|is_paused| !is_paused))];
        let drops_timers =
            action == "deleted" && current.as_ref().and_then(Saved::task).is_some_and(|task| task.timers > 0);
        let is_overtaken = drops_timers || !has_earlier_value && !has_value(&part.after);
        Ok(Some(Reversal { part: part.clone(), action, values, is_overtaken, current }))
    }
}
