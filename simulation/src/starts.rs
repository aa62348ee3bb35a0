//! The tasks, calendars and requests of the profile `starts`.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::{Definition, Overlap, Retry};
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::workflows::{Approval, Axis, Call, Step, StepWork};
use escapement_schedule::calendar::{Calendar, CalendarMode, Window};
use escapement_schedule::trigger::{AfterCondition, Trigger};

use crate::definitions::{Behaviour, CALENDAR, EVENT, POOL, QUEUE, call};
use crate::rng::SimRng;
use crate::timers::timer_tasks;

/// A request about the work of one task.
#[derive(Clone, Debug)]
pub enum StartCall {
    /// Start jobs. More than one are a bulk start.
    Run {
        /// The jobs.
        jobs: Vec<RequestedJob>,
        /// Whether they run despite the calendar.
        is_override: bool,
    },
    /// Let an open execution run despite the calendar.
    Override(ExecutionId),
    /// Pause it with a hold.
    Hold,
    /// Undo its deletion.
    Undo {
        /// The change that deleted it.
        change: u64,
        /// Whether its occurrences are caught up.
        backfills: bool,
    },
    /// Retry all its failed executions, or cancel all its open ones.
    Bulk(escapement_domain::executions::bulk_operation::BulkAction),
    /// Give its waiting jobs its current definition, and resume it.
    ResumeWithLatest,
}

/// The options of a job.
#[derive(Clone, Debug)]
pub struct RequestedJob {
    pub(crate) key: Option<Arc<str>>,
    pub(crate) delay: Option<Span>,
    pub(crate) priority: Option<u8>,
    /// Its values as compact JSON.
    pub(crate) parameters: &'static str,
}

impl RequestedJob {
    pub(crate) fn draw(rng: &mut SimRng) -> Self {
        Self {
            key: rng.per_mille(600).then(|| format!("key-{}", rng.below(2)).into()),
            delay: rng.per_mille(250).then(|| Span(rng.between(200, 3_000))),
            priority: rng.pick(&[None, None, Some(1), Some(9)]),
            parameters: if rng.per_mille(100) { r#"{"n":2}"# } else { r#"{"n":1}"# },
        }
    }
}

/// The tasks under the enforced calendar, in the order in which they are created.
#[derive(Clone, Copy)]
pub(crate) enum GuardedTask {
    Job,
    /// Queues its events, jobs and calls. Without a pool, only its policy keeps them apart.
    Serial,
    /// Needs the pool that its caller holds, so calls must overtake.
    Pooled,
    Caller,
    /// Skips events while it is busy.
    Listener,
    Follower,
    Scheduled,
    /// Has a queue timeout, and workers that hand it back.
    Leased,
    /// Its work comes after an approval.
    Approved,
    Timed,
}

impl GuardedTask {
    pub(crate) const ALL: [Self; 10] = [
        Self::Job,
        Self::Serial,
        Self::Pooled,
        Self::Caller,
        Self::Listener,
        Self::Follower,
        Self::Scheduled,
        Self::Leased,
        Self::Approved,
        Self::Timed,
    ];

    /// Its definition, given the ids of those before it.
    pub(crate) fn definition(self, earlier: &[TaskId]) -> Definition {
        let event = Trigger::Event { name: EVENT.into(), filter: [].into() };
        let pooled = |base| Definition { resources: [(POOL.to_owned(), 1)].into(), ..base };
        let definition = match self {
            Self::Job => task(Trigger::Manual, work(900), Overlap::Allow),
            Self::Serial => task(event, work(150), Overlap::QueueAll),
            Self::Pooled => pooled(task(Trigger::Manual, work(100), Overlap::QueueAll)),
            Self::Caller => {
                let called = [Self::Serial, Self::Pooled].map(|it| earlier[it as usize]);
                pooled(task(Trigger::Manual, workflow(&called), Overlap::Skip))
            }
            Self::Listener => task(event, work(1_200), Overlap::Skip),
            Self::Follower => {
                let tasks = vec![earlier[Self::Listener as usize]];
                task(
                    Trigger::After { tasks, condition: AfterCondition::AllDone },
                    work(1_500),
                    Overlap::CancelRunning,
                )
            }
            Self::Scheduled => task(every(3), work(400), Overlap::QueueOne),
            Self::Leased => {
                let payload =
                    Behaviour { takes_ms: 200, fails_per_mille: 0 }.text().map(|text| format!("\"{text}\""));
                let base =
                    task(Trigger::Manual, Action::Queue { queue: QUEUE.into(), payload }, Overlap::Allow);
                Definition { queue_timeout: Some(Span::seconds(4)), retry: Retry::NONE, ..base }
            }
            Self::Approved => {
                let approval = Approval { expires: Some(Span::seconds(5)), ..Approval::default() };
                let deploy =
                    Step { needs: vec!["gate".into()], ..Step::new("deploy", StepWork::Action(work(100))) };
                let steps = vec![Step::new("gate", StepWork::Approval(approval)), deploy];
                task(every(1), Action::Workflow { steps, since: Since }, Overlap::Allow)
            }
            Self::Timed => {
                let [_, timed, _] = timer_tasks();
                timed
            }
        };
        Definition { calendars: vec![CALENDAR.into()], ..definition }
    }
}

/// The task that is deleted and restored.
pub(crate) fn restored_task() -> Definition {
    let mut action = work(200);
    // An undo validates the definition, and the API stores only JSON as a body.
    if let Action::Http(call) = &mut action {
        call.body = call.body.as_deref().map(escapement_base::json::quoted);
    }
    Definition { name: "restored".into(), ..task(every(1), action, Overlap::Skip) }
}

/// A task that queues its runs and has a watermark, or the version to which it is rolled back.
pub(crate) fn rolled_back_task(is_load: bool) -> Definition {
    let mut definition =
        task(Trigger::Manual, work(400), if is_load { Overlap::QueueAll } else { Overlap::Allow });
    if is_load {
        let since = Parameter {
            schema: "{}".into(),
            default: Some("0".into()),
            from: Some("/previous/result/last/n".into()),
        };
        definition.parameters.insert("since".into(), since);
        definition.reads_previous = true;
    }
    definition
}

/// One level of nested calls. It holds nothing, so under a quota it leads only by its caller's choice.
pub(crate) fn nested_task(called: Option<TaskId>, is_top: bool) -> Definition {
    task(if is_top { every(20) } else { Trigger::Manual }, workflow(called.as_slice()), Overlap::Allow)
}

/// An enforced calendar that forbids the minute which is so many minutes from now.
pub(crate) fn freeze(now: Timestamp, minutes: i64) -> Calendar {
    let [from, to] = [minutes, minutes + 1]
        .map(|offset| u16::try_from((now.0 / 60_000 + offset) % (24 * 60)).unwrap_or(0));
    let windows = vec![Window { weekly: false, from, to, timezone: None }];
    Calendar {
        mode: CalendarMode::Exclude,
        timezone: Some("UTC".into()),
        windows,
        is_enforced: true,
        ..Calendar::default()
    }
}

fn task(trigger: Trigger, action: Action, overlap: Overlap) -> Definition {
    let number = Parameter { schema: r#"{"type":"integer"}"#.into(), default: Some("1".into()), from: None };
    let retry = Retry { max_attempts: 2, initial_delay: Span(300), ..Retry::DEFAULT };
    Definition {
        parameters: [("n".into(), number)].into(),
        retry,
        overlap,
        ..Definition::new("started", trigger, action)
    }
}

fn every(seconds: u64) -> Trigger {
    Trigger::Interval { every: Span::seconds(seconds), anchor: Some(Timestamp(0)) }
}

fn work(takes_ms: u64) -> Action {
    call(Behaviour { takes_ms, fails_per_mille: 200 })
}

/// One step, and then two calls of each task.
fn workflow(called: &[TaskId]) -> Action {
    let mut steps = vec![Step::new("first", StepWork::Action(work(300)))];
    for task in called {
        let step =
            Step::new(format!("call{}", steps.len()), StepWork::Call(Call::new(*task, [].into()), Since));
        let matrix = [("item".into(), Axis::Values("[1,2]".into()))].into();
        steps.push(Step { needs: vec!["first".into()], matrix, ..step });
    }
    Action::Workflow { steps, since: Since }
}
