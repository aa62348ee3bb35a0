//! Returns tasks and settings to their values before a change.
//!
//! As in `apply`, settings are written first, then the tasks, atomically if they fit into one command, and settings are deleted last. What already has
//! its earlier value is left alone, so an undo that was interrupted can be repeated.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::change::{Saved, Subject};
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_security::{CustomRoles, Permission};
use serde_json::Value;

use super::history::UNDO_PREFIX;
use super::{ChangePart, ChangeService, SuppressedOccurrences};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionQuery;

/// How a change is undone.
#[derive(Clone, Debug, Default)]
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
    /// Whether the change has ended a hold, which the undo sets again.
    pub(super) restores_hold: bool,
}

/// The result of an undo or its dry run.
#[derive(Clone, Debug, Default)]
pub struct Undone {
    /// What is reverted. It is empty if the change has been undone already.
    pub reversals: Vec<Reversal>,
    /// What cannot be brought back.
    pub notes: Vec<String>,
    /// The occurrences that did not run because of the change.
    pub suppressed: Vec<SuppressedOccurrences>,
    /// The callers, pending timers and queued jobs that the undo breaks.
    pub warnings: Vec<String>,
    /// Whether a requested backfill was refused, or lacks occurrences that may not have run. The notes say why.
    pub is_backfill_incomplete: bool,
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
        let Some(change) = self.whole_change(caller, id).await?.map(Arc::new) else { return Ok(None) };
        let mut parts = change.parts.clone();
        parts.retain(|part| options.only.as_ref().is_none_or(|only| *only == part.subject));
        let Some(tenant) = self.tenant_number(caller.tenant()).filter(|_| !parts.is_empty()) else {
            return Ok(None);
        };

        let subjects = Vec::from_iter(parts.iter().map(|part| part.subject.clone()));
        let at = change.at;
        let own = caller.clone();
        let plan = move |service: &crate::Service| {
            let mut undone = Undone::default();
            for part in &parts {
                undone.reversals.extend(service.change_service().plan(
                    &own,
                    tenant,
                    at,
                    part,
                    &mut undone.notes,
                )?);
            }
            Ok::<_, ServiceError>(undone)
        };
        let mut undone = self.offload(caller.tenant(), plan).await?;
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

        let correlation_id = format!("{UNDO_PREFIX}{id}-{:016x}", self.entropy().bits() >> 64).into();
        let labelled = Caller { correlation_id, idempotency: None, ..caller.clone() };
        undone.warnings = self.revert(&labelled, tenant, &undone.reversals, options.is_dry, roles).await?;

        if options.backfills && !options.is_dry {
            self.catch_up(caller, tenant, &change, subjects, &mut undone).await?;
        } else {
            let is_reverted = !options.is_dry || undone.reversals.is_empty();
            let findings = self.suppressed_by(caller, tenant, &change, &subjects, is_reverted).await?;
            undone.suppressed = findings.suppressed;
            undone.notes.extend(findings.notes);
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
        let reverted: BTreeSet<Subject> = reversals.iter().map(|it| it.part.subject.clone()).collect_tree();
        let is_used = |replica: &ClusterState, subject: &Subject| {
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
                part.before.is_none() && self.deps.replica.read(|replica| is_used(replica, &part.subject));
            notes.extend(
                stays.then(|| format!("{} is left as it is: another task uses it", self.label(caller, part))),
            );
            !stays
        });
    }

    /// What a task that is restored has lost with its deletion.
    fn losses(self, tenant: TenantId, at: Timestamp, part: &ChangePart) -> Result<Vec<String>, ServiceError> {
        let mut losses = Vec::new();
        let (Subject::Task(id), Some(Saved::Task(task))) = (&part.subject, &part.before) else {
            return Ok(losses);
        };
        if task.timers > 0 {
            losses.push(format!(
                "does not get back the pending timers that were dropped with it: {}",
                task.timers
            ));
        }
        if let cancelled @ 1.. = task.cancelled.map_or_else(|| self.cancelled_since(tenant, *id, at), Ok)? {
            losses.push(format!("does not repeat the executions that were cancelled with it: {cancelled}"));
        }
        let rules = SchedulingRules::of(&task.definition.open_definition()?);
        if rules.listens.is_some() || rules.after.is_some() {
            losses.push("does not run for the events and predecessors that it has missed".into());
        }
        Ok(losses)
    }

    /// Counts retained rows, for a deletion that has not recorded the number.
    fn cancelled_since(self, tenant: TenantId, task: TaskId, at: Timestamp) -> Result<u64, ServiceError> {
        let mut query = ExecutionQuery {
            task: Some(task),
            status: Some(Status::Cancelled),
            ..ExecutionQuery::newest(1_000)
        };
        let mut count = 0;
        loop {
            let page = self.deps.read_models.executions(tenant, &query)?;
            count += page.items.iter().filter(|row| row.finished_at >= Some(at)).count() as u64;
            let Some(next) = page.next else { return Ok(count) };
            query.before = Some(next);
        }
    }

    /// Whether undoing a resumption must restore a hold, or undoing a pause would end the hold of another change.
    fn touches_hold(self, tenant: TenantId, part: &ChangePart) -> Result<bool, ServiceError> {
        let Subject::Task(task) = part.subject else { return Ok(false) };
        if part.pause == Some(false) {
            return Ok(self.hold_before(tenant, task, part.last)?.is_some());
        }
        let Some(hold) = self.hold_before(tenant, task, u64::MAX)? else { return Ok(false) };
        let pause = self.event_at(tenant, part.last)?;
        Ok(pause.is_none_or(|pause| pause.header.correlation_id != hold.header.correlation_id))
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
            Subject::Exemption { task, .. } => match self.find_task(caller.tenant(), *task) {
                Some(task) => caller.may_operate_task(&task),
                None => {
                    notes.push(format!("{label} is left as it is: its task has been deleted since"));
                    return Ok(None);
                }
            },
            _ => caller.may(Permission::ManageNotifications),
        }?;
        let current = self.deps.replica.read(|state| state.saved(tenant, subject));
        let encrypted = match &part.before {
            Some(Saved::Notification { channels, .. }) => Some(channels),
            Some(Saved::Hook { credentials, .. }) => Some(&credentials.encrypted),
            _ => None,
        };
        let is_locked = encrypted.is_some_and(|it| self.decrypted(caller.tenant(), subject, it).is_none());
        // Before format 23, the event for a hook's new URL is the same as that for its creation.
        let was_there = |state: &ClusterState| {
            state.hooks().get(tenant, &subject.key()).is_some_and(|it| it.version > 1 && it.updated_at <= at)
        };
        let is_rotation =
            matches!(subject, Subject::Hook(_)) && part.before.is_none() && self.deps.replica.read(was_there);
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
        if let (Some(Saved::Hook { credentials: now, .. }), Some(Saved::Hook { credentials: then, .. })) =
            (&current, &part.before)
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
        if action == "restored" {
            notes.extend(self.losses(tenant, at, part)?.into_iter().map(|loss| format!("{label} {loss}")));
        }
        if matches!(&part.before, Some(Saved::Exemption(it, _)) if !it.is_in_force(self.now())) {
            notes.push(format!("{label} gets back an end that has passed, so its case fails runs"));
        }
        let pause = part.pause.filter(|_| keeps_pause);
        let shown = |saved: &Option<Saved>, pause| {
            self.shown(caller, subject, saved.as_ref().filter(|_| !has_earlier_value), pause)
        };
        let values = [shown(&current, pause), shown(&part.before, pause.map(|is_paused| !is_paused))];
        let drops_timers =
            action == "deleted" && current.as_ref().and_then(Saved::task).is_some_and(|task| task.timers > 0);
        let touches_hold = keeps_pause && self.touches_hold(tenant, part)?;
        let restores_hold = touches_hold && pause == Some(false) && action != "deleted";
        let is_overtaken = drops_timers
            || touches_hold && pause == Some(true)
            || !has_earlier_value && !has_value(&part.after);
        Ok(Some(Reversal { part: part.clone(), action, values, is_overtaken, current, restores_hold }))
    }
}
