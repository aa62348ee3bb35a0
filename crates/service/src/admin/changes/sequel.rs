//! The changes that have followed a change: when it was reverted, and which tasks have stood in for its tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::Event;
use escapement_domain::tasks::change::{ChangeEvent, Saved, Subject};
use escapement_domain::tasks::name::TaskName;
use escapement_domain::tasks::sealed::Sealed;
use escapement_task_files::tasks::definition_json;

use super::history::UNDO_PREFIX;
use super::successors::Successors;
use super::{ChangeService, LoggedChange};
use crate::context::error::ServiceError;
use crate::context::read_models::Mark;

/// The stand-ins of one task whose events are read.
pub(super) const STAND_INS_MAX: usize = 100;

/// A task that may have done the work of another.
#[derive(Clone)]
pub(super) struct StandIn {
    pub(super) name: TaskName,
    /// Whether it replaced a deleted task and has its trigger. Its instants may still differ, as those of intervals do.
    pub(super) has_same_trigger: bool,
    /// Whether it is only a [possible successor](Successors), whose occurrences say nothing about particular instants.
    pub(super) is_uncertain: bool,
}

/// What has happened since a change.
#[derive(Default)]
pub(super) struct Sequel {
    /// When each of its parts was first undone, or got its earlier value in another way.
    pub(super) reverted_at: BTreeMap<Subject, Timestamp>,
    pub(super) stand_ins: BTreeMap<TaskId, BTreeMap<TaskId, StandIn>>,
}

/// What a stand-in has in common with a task. A rename by `--prune` leaves no other link between the two.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Likeness {
    Name(TaskName),
    ActionAndTrigger(String, String),
    /// This and the next count only within the change itself.
    Action(String),
    Trigger(String),
}

/// The name, the action and the trigger of a definition.
fn traits_of(definition: &Sealed) -> Result<(TaskName, String, String), ServiceError> {
    let definition = definition.open_definition()?;
    let json = definition_json(&definition);
    Ok((definition.name, json["action"].to_string(), json["trigger"].to_string()))
}

/// The tasks that have each wanted likeness, with their names and triggers.
#[derive(Default)]
struct Lookalikes(BTreeMap<Likeness, BTreeMap<TaskId, (TaskName, String)>>);

impl Lookalikes {
    fn add(
        &mut self,
        task: TaskId,
        definition: &Sealed,
        is_created_by_change: bool,
    ) -> Result<(), ServiceError> {
        let (name, action, trigger) = traits_of(definition)?;
        let mut likenesses =
            vec![Likeness::Name(name.clone()), Likeness::ActionAndTrigger(action.clone(), trigger.clone())];
        if is_created_by_change {
            // A task that matches one deleted task by action is not matched to another by trigger.
            let action = Likeness::Action(action);
            likenesses.push(if self.0.contains_key(&action) {
                action
            } else {
                Likeness::Trigger(trigger.clone())
            });
        }

        for likeness in likenesses {
            // One more than the limit shows that it is exceeded.
            if let Some(tasks) = self.0.get_mut(&likeness).filter(|tasks| tasks.len() <= STAND_INS_MAX) {
                tasks.entry(task).or_insert_with(|| (name.clone(), trigger.clone()));
            }
        }
        Ok(())
    }
}

impl ChangeService<'_> {
    /// `earlier` has the definitions that the affected tasks had before the change.
    pub(super) fn sequel_of(
        self,
        tenant: TenantId,
        tenant_name: &str,
        change: &LoggedChange,
        earlier: &BTreeMap<TaskId, Sealed>,
        successors: &mut Successors,
    ) -> Result<Sequel, ServiceError> {
        let mut wanted = BTreeMap::new();
        let mut lookalikes = Lookalikes::default();
        let mut names = BTreeSet::new();
        for (id, definition) in earlier {
            let (name, action, trigger) = traits_of(definition)?;
            names.insert(name.clone());
            let mut likenesses = vec![Likeness::Name(name)];
            if change.part(&Subject::Task(*id)).is_some_and(|part| part.action == "deleted") {
                likenesses.push(Likeness::ActionAndTrigger(action.clone(), trigger.clone()));
                likenesses.extend([Likeness::Action(action), Likeness::Trigger(trigger)]);
            }
            lookalikes.0.extend(likenesses.iter().map(|it| (it.clone(), BTreeMap::new())));
            wanted.insert(*id, likenesses);
        }

        let mut sequel = Sequel::default();
        let undo = format!("{UNDO_PREFIX}{}-", change.id);
        let has_deletions = change.parts.iter().any(|part| part.action == "deleted");
        self.each_marked(tenant, &Mark::Change, change.id..u64::MAX, false, &mut |record| {
            // A task that was changed or deleted since is in the state no more as it was.
            if let Event::Change(event, _) = &record.event
                && let ChangeEvent::Replaced { subject: Subject::Task(id), before: Saved::Task(then) } =
                    &**event
            {
                successors.add(*id, then.lineage.created_at, &then.definition)?;
            }
            let Some((subject, value)) = Subject::set_by(&record.event) else {
                return Ok(ControlFlow::Continue(()));
            };
            let part = change.part(&subject);
            if let (Subject::Task(id), Some(Saved::Task(task))) = (&subject, &value)
                && !earlier.contains_key(id)
                && part.is_none_or(|part| part.action != "deleted")
            {
                let is_created = matches!(record.event, Event::TaskCreated { .. });
                if is_created && has_deletions || names.contains(&task.definition.header()?.task_name()) {
                    lookalikes.add(
                        *id,
                        &task.definition,
                        part.is_some_and(|part| is_created && part.before.is_none()),
                    )?;
                }
            }
            if let Some(part) = part.filter(|part| part.last < record.header.sequence)
                && (record.header.correlation_id.starts_with(&undo)
                    || part.pause.is_none()
                        && self.are_same(tenant_name, &subject, [value.as_ref(), part.before.as_ref()]))
            {
                sequel.reverted_at.entry(subject).or_insert(record.header.at);
            }
            Ok(ControlFlow::Continue(()))
        })?;

        for (id, likenesses) in wanted {
            let found = likenesses.iter().flat_map(|it| &lookalikes.0[it]).map(|(other, (name, trigger))| {
                let has_same_trigger = likenesses.contains(&Likeness::Trigger(trigger.clone()));
                successors.explain(*other);
                (*other, StandIn { name: name.clone(), has_same_trigger, is_uncertain: false })
            });
            sequel.stand_ins.insert(id, found.collect_tree());
        }
        Ok(sequel)
    }
}
