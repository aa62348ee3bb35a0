//! Writes the earlier values that an undo has planned.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_actors::intent::{Draft, Intent, TaskChangeRequest, TaskChangeRequests};
use escapement_actors::task::parts;
use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::CHANGES_PER_COMMAND_MAX;
use escapement_boxed::boxed;
use escapement_domain::executions::test_exemption::ExemptionChange;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::response::Rejection;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::starts::StartRequest;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::change::{ChangeEvent, Lineage, Saved, SavedTask, Subject};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::state::{PauseTerms, Stream, Task};
use escapement_formats::json;
use escapement_security::CustomRoles;
use escapement_task_files::tasks::{TaskNames, definition_json};

use super::undo::refusal;
use super::{ChangeService, Reversal};
use crate::admin::access::grants::WantedGrant;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::monitoring::alerts::AlertRule;
use crate::tasks::Occasion;
use crate::tasks::apply_order::ordered;
use crate::tasks::successors::{EarlierTasks, OtherTasks};
use crate::workers::limits::pools::PoolDefinition;

impl<'a> ChangeService<'a> {
    /// Returns warnings about what that breaks.
    #[boxed('a)]
    pub(super) async fn revert(
        self,
        caller: &Caller,
        tenant: TenantId,
        reversals: &[Reversal],
        is_dry: bool,
        roles: &CustomRoles,
    ) -> Result<Vec<String>, ServiceError> {
        let (tasks, settings): (Vec<_>, Vec<_>) =
            reversals.iter().partition(|it| matches!(it.part.subject, Subject::Task(_)));
        let changes = self.task_changes(caller, tenant, &tasks).await?;
        let (warnings, _) = self.task_service().breakage_and_losses(caller, &changes.items).await;
        let written: Vec<_> =
            settings.iter().filter_map(|it| Some((&it.part.subject, it.part.before.as_ref()?))).collect();
        for (subject, saved) in written.iter().filter(|_| !is_dry) {
            self.put_setting(caller, subject, saved, roles).await?;
        }
        // The tasks may need settings and other tasks, which a dry run has not written.
        let (mut left, is_atomic) = (&changes.items[..], parts::fit_into_one(&changes.items).is_ok());
        while !left.is_empty() && (!is_dry || written.is_empty() && is_atomic) {
            let mut count = left.len().min(CHANGES_PER_COMMAND_MAX);
            while count > 1 && parts::fit_into_one(&left[..count]).is_err() {
                count /= 2;
            }
            self.change_tasks(
                caller,
                TaskChangeRequests { items: left[..count].to_vec(), seen: changes.seen, since: Since },
                is_dry,
            )
            .await?;
            left = &left[count..];
        }
        for reversal in tasks.iter().filter(|it| it.restores_hold && !is_dry) {
            if let Subject::Task(task) = reversal.part.subject {
                let hold = Intent::OfTask {
                    task,
                    request: StartRequest::Hold { task, terms: PauseTerms::NONE }.into(),
                };
                self.task_service().operate(caller, task, hold).await?;
            }
        }
        for reversal in settings.iter().rev().filter(|it| it.part.before.is_none() && !is_dry) {
            self.delete_setting(caller, &reversal.part.subject).await?;
        }
        Ok(warnings)
    }

    async fn change_tasks(
        self,
        caller: &Caller,
        changes: TaskChangeRequests,
        is_dry: bool,
    ) -> Result<(), ServiceError> {
        let outcome = match is_dry {
            true => self.task_service().dry_run_changes(caller, &[changes]).map(drop),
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
                refusal(format!("the undo has stopped at {place}: {error}"))
            }
            error => error,
        })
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
            (
                Subject::Limit(ConcurrencyLimit::Pool(pool)),
                Saved::Limit { capacity, .. } | Saved::Pool { capacity, .. },
            ) => {
                let members = Some(saved.members().to_vec());
                let definition =
                    PoolDefinition { capacity: *capacity, members, labels: Some(saved.labels()) };
                self.limit_service().restore_pool(caller, pool, definition).await.map(drop)
            }
            (Subject::Limit(limit), Saved::Limit { capacity, rate }) => {
                self.limit_service().put_limit(caller, limit.clone(), *capacity, *rate).await.map(drop)
            }
            (_, Saved::Calendar(calendar)) => {
                self.schedule_service().put_calendar(caller, name, (**calendar).clone()).await.map(drop)
            }
            (_, Saved::Notification { .. }) => {
                let input = self.notification_in(caller.tenant(), subject, saved).ok_or_else(unreadable)?;
                self.notification_service().put_notification(caller, name, input).await.map(drop)
            }
            (_, Saved::Alert(rule)) => {
                let rule = AlertRule::from_stored(rule).map_err(|_| unreadable())?;
                self.alert_service().put_alert(caller, name, rule).await.map(drop)
            }
            (_, Saved::Hook { hook, credentials }) => {
                let credentials = self
                    .decrypted(caller.tenant(), subject, &credentials.encrypted)
                    .ok_or_else(unreadable)?;
                self.hook_service().restore_hook(caller, name, (**hook).clone(), &credentials).await
            }
            (_, Saved::Grant(grant)) => {
                let labels = grant.labels.iter().filter_map(|label| label.split_once('='));
                let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect_tree();
                let wanted =
                    WantedGrant { subject: grant.subject.to_string(), role: grant.role.to_string(), labels };
                self.access_service().put_grant(caller, name, wanted, roles).await.map(drop)
            }
            (Subject::Exemption { task, .. }, Saved::Exemption(exemption, _)) => {
                let change = ExemptionChange::Set((**exemption).clone());
                self.test_result_service().change_exemption(caller, *task, change).await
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
            Subject::Exemption { task, target, .. } => {
                let change = ExemptionChange::End(target.clone());
                match self.test_result_service().change_exemption(caller, *task, change).await {
                    // The same undo has deleted the task.
                    Err(ServiceError::NoSuchTask) => Ok(()),
                    outcome => outcome,
                }
            }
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
        let seen = self.deps.replica.read(ClusterState::revisions);
        let with_ids = reversals
            .iter()
            .filter_map(|it| if let Subject::Task(id) = it.part.subject { Some((id, it)) } else { None });
        let restored = with_ids.clone().filter(|(_, it)| it.current.is_none());
        let names: TaskNames =
            restored.map(|(id, it)| (self.name_of(caller, &it.part), vec![id])).collect_tree();
        // A simultaneous undo may have restored one of them already.
        let reverted = Vec::from_iter(with_ids.clone().map(|(id, _)| id));
        let taken: BTreeMap<_, _> =
            self.task_service().tasks_named(caller, names.keys().cloned().collect()).await;
        if let Some((name, _)) =
            taken.iter().find(|(_, tasks)| tasks.iter().any(|task| !reverted.contains(task)))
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
        self.task_service().check_date_changes(caller, &items)?;
        let items = self.deps.replica.read(|state| ordered(items, state, caller));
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
                let mut lineage = self.last_lineage(tenant, id)?;
                lineage.is_held |= deleted.lineage.is_held;
                (stand_in((tenant, id), deleted, &lineage)?, Some(lineage))
            }
            _ => (self.require_task(caller, id).await?, None),
        };
        caller.may_change_task(&task)?;
        let version = current.map_or(0, |current| current.lineage.version);
        let Some(wanted) = wanted else { return Ok(TaskChangeRequest::Delete { task: id, version }) };
        let text = definition_json(&wanted.definition.open_definition()?).to_string();
        let node = json::parse(text.as_bytes()).map_err(|error| ServiceError::internal(error.to_string()))?;
        // A printed definition inherits nothing, so it needs none of the other reversals.
        let others = OtherTasks { names, earlier: &EarlierTasks::new() };
        let definition: Definition = self
            .task_service()
            .check_replacement_among(caller, &task, node, place, others, Occasion::Restore)
            .await?
            .definition;
        if lineage.is_some() {
            self.task_service().check_restoration(caller, &task.owner, &definition, place)?;
        }
        Ok(match lineage {
            Some(lineage) => TaskChangeRequest::Restore {
                draft: Box::new(Draft { task: id, definition, paused: wanted.is_paused || lineage.is_held }),
                lineage: Box::new(lineage),
                since: Since,
            },
            None => TaskChangeRequest::Update {
                task: id,
                version,
                definition: Box::new(definition),
                paused: part.pause.map(|is_paused| !is_paused),
                covers: Vec::new(),
            },
        })
    }

    /// Where a deleted task has left off. It may have been restored and deleted again since the change.
    fn last_lineage(self, tenant: TenantId, id: TaskId) -> Result<Lineage, ServiceError> {
        let is_replacement = |event: &Event| matches!(event, Event::Change(event, _) if matches!(**event, ChangeEvent::Replaced { .. }));
        let record = self
            .latest_change_of(tenant, Subject::Task(id), u64::MAX, is_replacement)?
            .ok_or(ServiceError::NoSuchTask)?;
        let Event::Change(event, _) = record.event else { return Err(ServiceError::NoSuchTask) };
        let ChangeEvent::Replaced { before: Saved::Task(task), .. } = *event else {
            return Err(ServiceError::NoSuchTask);
        };
        let deletion = self
            .event_at(tenant, record.header.sequence + 1)?
            .filter(|it| matches!(it.event, Event::TaskDeleted { .. }));
        let expired = || {
            refusal(
                "nothing was undone: a task has been changed meanwhile, or deleted by its `delete_after`"
                    .into(),
            )
        };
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
        rules: Arc::new(SchedulingRules::of(&saved.definition.open_definition()?)),
        definition: saved.definition.clone(),
        activity: Default::default(),
        stream: lineage.stream,
    })
}
