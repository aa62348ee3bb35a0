//! The tasks of the profile `problems`. All of them are first due at the same time.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::hosts::{Hosts, IfOffline, RunOn};
use escapement_domain::messages::command::Idempotency;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::{Definition, Misfire, MisfirePolicy, Overlap};
use escapement_domain::workflows::{Step, StepWork};
use escapement_schedule::trigger::Trigger;
use escapement_service::Caller;
use escapement_task_files::tasks::ValidatedTask;

use super::{HOSTS, PERIOD};
use crate::hosts::named;
use crate::world::World;
use crate::world::agents::{administrator, insist};
use crate::world::batches::{action, steps};

/// The owner of [`Tasks::orphaned`].
pub(super) const LEAVER: &str = "leaver";
/// A queue that the operator pauses.
pub(super) const PAUSED_QUEUE: &str = "parked";
/// A queue that no worker leases from.
const UNSERVED_QUEUE: &str = "unserved";
/// Longer than any fault delays a fire, and shorter than the outages.
const MISFIRE_GRACE: Span = Span::minutes(5);

/// The tasks that the operator acts on.
pub(super) struct Tasks {
    /// It always succeeds, so it has only the problems that outages cause.
    pub(super) steady: TaskId,
    /// It always fails.
    pub(super) broken: TaskId,
    /// They fail half of the time.
    pub(super) flaky: [TaskId; 3],
    pub(super) paused: TaskId,
    pub(super) orphaned: TaskId,
    /// No worker takes their runs.
    pub(super) waiting: [TaskId; 4],
}

impl Tasks {
    pub(super) async fn create(world: &World, first: Timestamp) -> Self {
        let every = |every| Trigger::Interval { every, anchor: Some(first) };
        let task = |name: &str, action| Definition {
            start_at: Some(first),
            misfire: Misfire { policy: MisfirePolicy::Skip, grace: MISFIRE_GRACE, window: MISFIRE_GRACE },
            overlap: Overlap::Skip,
            ..Definition::new(name, every(PERIOD), action)
        };
        let queue = |name: &str| Action::Queue { queue: name.into(), payload: None };
        let create = async |definition| create_as(world, administrator(), definition).await;

        create(Definition { trigger: every(Span(PERIOD.0 / 2)), ..task("frequent", action(0)) }).await;
        let hosts = Hosts {
            selector: named(0..HOSTS),
            run: RunOn::Each,
            if_offline: IfOffline::Skip,
            ..Hosts::default()
        };
        create(Definition { hosts: Some(hosts.into()), ..task("fleet", action(0)) }).await;

        let mut leaver = administrator();
        leaver.principal.subject = LEAVER.into();
        let superseded =
            Definition { overlap: Overlap::CancelRunning, ..task("superseded", queue(UNSERVED_QUEUE)) };
        let unserved_step = Step::new("export", StepWork::Action(queue(UNSERVED_QUEUE)));
        Self {
            steady: create(task("steady", action(0))).await,
            broken: create(task("broken", action(1_000))).await,
            flaky: [
                create(task("flaky-1", action(500))).await,
                create(task("flaky-2", action(500))).await,
                create(task("flaky-3", action(500))).await,
            ],
            paused: create(task("paused", action(0))).await,
            orphaned: create_as(world, leaver, task("orphaned", action(0))).await,
            waiting: [
                create(task("unserved", queue(UNSERVED_QUEUE))).await,
                create(superseded).await,
                create(task("pipeline", steps(unserved_step))).await,
                create(Definition { overlap: Overlap::Allow, ..task("parked", queue(PAUSED_QUEUE)) }).await,
            ],
        }
    }
}

/// Creates a task once, however many responses are lost.
async fn create_as(world: &World, owner: Caller, definition: Definition) -> TaskId {
    let idempotency = Some(Idempotency { key: definition.name.unscoped().into(), digest: [0; 32] });
    let caller = Caller { idempotency, ..owner };
    let created = insist(world, move |service| async move {
        service.task_service().create_task(&caller, ValidatedTask { definition, state: None }).await
    });
    created.await.id
}
