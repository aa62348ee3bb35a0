//! Which tasks the pool plans, and in which pieces.

use std::sync::atomic::{AtomicU64, Ordering};

use escapement_base::codec::{Since, VERSION};
use escapement_base::identifier::{CommandId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::{Client, NewTask, Origin, Request};
use escapement_domain::tasks::action::{Action, Operation};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::calendar::CalendarMode;
use escapement_schedule::trigger::Trigger;

use super::*;
use crate::wheel::VirtualLeader;
use crate::wheel::planning::{Batch, Effort, PlanOutcome};

const DUE: Timestamp = Timestamp(60_000);

/// Each task seems to take half of a piece's time.
struct SlowClock(AtomicU64);

impl Clock for SlowClock {
    fn now(&self) -> Timestamp {
        DUE
    }

    fn monotonic(&self) -> Duration {
        PIECE_TIME_MAX / 2 * u32::try_from(self.0.fetch_add(1, Ordering::Relaxed)).expect("a few readings")
    }
}

/// A leader with one task of every minute for each tenant in the list, and whether it has a calendar.
fn leader_with(tasks: &[(&str, bool)]) -> VirtualLeader {
    let mut leader = VirtualLeader::new(Timestamp(0));
    leader
        .apply(Origin::Scheduler, Request::AdoptFormat { version: VERSION, since: Since })
        .expect("adopted");
    for ((tenant, has_calendar), number) in tasks.iter().zip(1..) {
        let calendar = Calendar {
            mode: CalendarMode::Exclude,
            days: vec!["12-24".parse().expect("a day")],
            ..Calendar::default()
        };
        let trigger = Trigger::Interval { every: Span::minutes(1), anchor: None };
        let action = Action::Builtin { operation: Operation::Noop, parameters: None };
        let mut definition = Definition::new(format!("task-{number}"), trigger, action);
        definition.calendars.extend(has_calendar.then(|| "holidays".to_owned()));
        let task = NewTask {
            task: TaskId(number),
            rules: Box::new(SchedulingRules::of(&definition)),
            definition: Sealed::definition(&definition),
            created_at: Timestamp(0),
            next: Some(DUE),
            paused: false,
        };

        let requests =
            [Request::PutCalendar { name: "holidays".into(), calendar }, Request::CreateTasks(vec![task])];
        for (request, command) in requests.into_iter().zip(2 * number..) {
            let client = Client {
                command: CommandId(command),
                issued_at: Timestamp(0),
                idempotency: None,
                tenant: (*tenant).into(),
                subject: "ann".into(),
                correlation_id: "test".into(),
            };
            leader.apply(Origin::Client(client), request).expect("accepted");
        }
    }
    leader
}

#[test]
fn the_wheel_plans_only_a_plain_schedule_that_is_not_far_behind() {
    let leader = leader_with(&[("acme", false), ("acme", true)]);
    let mut timetables = Timetables::default();
    let mut plan =
        |slot, now| Batch::default().plan(slot, leader.state(), &mut timetables, now, Effort::Quick);

    assert_eq!(plan(0, DUE), PlanOutcome::Due);
    assert_eq!(plan(0, DUE.plus(Span::hours(2))), PlanOutcome::Slow);
    assert_eq!(plan(1, DUE), PlanOutcome::Slow);
}

#[test]
fn a_tenant_has_one_piece_at_a_time_and_gets_back_the_tasks_that_exceed_its_budget() {
    let leader = leader_with(&[("busy", true), ("busy", true), ("busy", true), ("quiet", true)]);
    let replica = leader.state();
    let clock = SlowClock(AtomicU64::new(0));
    let mut timetables = Timetables::default();
    let mut pooled = PooledPlanning::default();
    let fired = |piece: &Piece| {
        assert!(piece.fires.iter().all(|fire| fire.items.as_ref().is_some_and(|items| items[0].due == DUE)));
        Vec::from_iter(piece.fires.iter().map(|fire| fire.slot))
    };
    replica.tasks().iter().for_each(|task| pooled.add_due(task));

    let mut busy = pooled.next_piece(replica, &timetables).expect("a piece").plan(&clock);
    let quiet = pooled.next_piece(replica, &timetables).expect("a piece").plan(&clock);
    assert_eq!([fired(&busy), fired(&quiet)], [vec![0, 1], vec![3]]);
    pooled.add_unchecked(replica.tasks().get(0).expect("a task"));
    assert!(!pooled.is_ready());

    pooled.finish(&mut busy, &mut timetables);
    let mut rest = pooled.next_piece(replica, &timetables).expect("a piece").plan(&clock);
    assert_eq!(fired(&rest), [2]);
    pooled.finish(&mut rest, &mut timetables);
    assert!(!pooled.is_ready());
}
