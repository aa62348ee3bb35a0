//! Every way to start a task under every rule. A new source or rule does not compile until it is produced here.

use escapement_base::codec::Since;
use escapement_base::limits::OPEN_EXECUTIONS_PER_TASK_MAX;
use escapement_schedule::trigger::AfterCondition;

use super::leases::{lease, queued};
use super::starts::{calling, enforce, hold, plan_freeze, reopening, set_quota};
use super::*;
use crate::executions::state::Stage;
use crate::starts::rules::decision::OPEN_MAX;
use crate::starts::{BackfillValues, Effect, Rule, StartRequest, StartSource};
use crate::tasks::state::PauseTerms;
use crate::tenants::memory::MemoryRequest;
use crate::tenants::rules::memory_limits::OVERDRAWN_OPEN_MAX;
use crate::tenants::security::SecurityRequest;
use crate::timers::{DueTime, NewTimer, OPEN_PER_TASK_MAX, TimerRequest};
use crate::workflows::WorkflowRequest;

const TASK: TaskId = TaskId(1);
/// The task that calls [`TASK`], or that it follows.
const OTHER: TaskId = TaskId(2);
const DUE: i64 = 1_001_000;

struct Case {
    world: World,
    source: StartSource,
    target: Definition,
    /// The execution whose end or retry causes the start.
    cause: Option<Arc<Execution>>,
}

fn many(count: usize) -> Request {
    Request::Workflow(
        WorkflowRequest::RunMany { task: TASK, parameters: vec![None; count], since: Since },
        Since,
    )
}

fn timers(keys: std::ops::Range<usize>, delay: u64) -> Request {
    let due = DueTime::In(Span(delay));
    let timers =
        keys.map(|key| NewTimer { key: key.to_string().into(), due, max_delay: None, parameters: None });
    Request::Timer(TimerRequest::Set { task: TASK, timers: timers.collect() }, Since)
}

impl Case {
    /// Does all that comes before the start.
    fn new(source: StartSource, rule: Rule, overlap: Overlap) -> Self {
        OPEN_MAX.set(usize::MAX);
        let mut world = World::with_worker(10);
        let mut target = Definition { trigger: Trigger::Manual, overlap, ..queued() };
        if rule == Rule::Calendar {
            enforce(&mut world, &mut target);
        }

        let instants = vec![Timestamp(1), Timestamp(2)];
        let preparation = match source {
            StartSource::Manual | StartSource::Bulk => None,
            StartSource::Schedule => {
                target.trigger = definition().trigger;
                None
            }
            StartSource::Event => {
                target.trigger = events::on_finished(&[]);
                None
            }
            StartSource::Timer => {
                target.trigger = Trigger::Timer { since: Since };
                Some(timers(0..1, 1_000))
            }
            StartSource::Chain => {
                world.create(OTHER.0, &definition(), None);
                target.trigger = Trigger::After { tasks: vec![OTHER], condition: AfterCondition::AllDone };
                Some(Request::RunTask { task: OTHER })
            }
            StartSource::Call => Some(Request::RunTask { task: OTHER }),
            StartSource::Retry => Some(Request::RunTask { task: TASK }),
            StartSource::Backfill => Some(Request::Backfill { task: TASK, instants, concurrency: 1 }),
            StartSource::CatchUp => Some(
                StartRequest::CatchUp {
                    task: TASK,
                    instants,
                    concurrency: 1,
                    as_of: u64::MAX,
                    values: BackfillValues::default(),
                }
                .into(),
            ),
        };
        world.create(TASK.0, &target, (source == StartSource::Schedule).then_some(DUE));
        if source == StartSource::Call {
            world.create(OTHER.0, &calling(TASK, 2), None);
        }

        preparation.into_iter().for_each(|request| _ = world.client(request).expect("prepared"));
        let cause = world.open().into_iter().find(|open| !open.rules.is_workflow());
        if let Some(open) = cause.as_ref().filter(|_| source == StartSource::Retry) {
            world.client(Request::CancelExecution { execution: open.id }).expect("cancelled");
        }
        Self { world, source, target, cause }
    }

    fn accept(&mut self, request: Request) {
        self.world.client(request).expect("accepted");
    }

    fn set_memory(&mut self, bytes: u64) {
        let request = Request::Memory(MemoryRequest::Report { node: NodeId(1), bytes: Some(bytes) }, Since);
        self.world.scheduler(request).expect("accepted");
    }

    fn fire_timers(&mut self) -> Result<Accepted, Rejection> {
        self.world.scheduler(Request::Timer(TimerRequest::Fire { until: Timestamp(self.world.now) }, Since))
    }

    fn impose(&mut self, rule: Rule) {
        match rule {
            Rule::Pause => self.accept(Request::PauseTask { task: TASK, terms: PauseTerms::NONE }),
            Rule::Hold => hold(&mut self.world, TASK),
            Rule::Owner => self.accept(Request::Security(SecurityRequest::DisableUser {
                kept_keys: Vec::new(),
                subject: "ann".into(),
                since: Since,
            })),
            Rule::Calendar => plan_freeze(&mut self.world, false, i64::MAX),
            Rule::Quota => {
                self.accept(many(1));
                set_quota(&mut self.world, Some(1));
            }
            Rule::Memory => {
                self.accept(many(OVERDRAWN_OPEN_MAX));
                self.set_memory(1_000);
            }
            Rule::Backlog => self.fill(),
            Rule::Overlap => self.accept(Request::RunTask { task: TASK }),
        }
    }

    fn fill(&mut self) {
        if self.source == StartSource::Schedule {
            return (0..OPEN_EXECUTIONS_PER_TASK_MAX)
                .for_each(|_| self.accept(Request::RunTask { task: TASK }));
        }
        if self.source == StartSource::Timer {
            for first in (1..=OPEN_PER_TASK_MAX).step_by(500) {
                self.accept(timers(first..first + 500, 0));
                self.fire_timers().expect("fired");
            }
        }
        self.accept(many(2));
        let is_ending = matches!(self.source, StartSource::Backfill | StartSource::CatchUp);
        OPEN_MAX.set(self.world.replica.open_count(self.world.task(TASK)) - usize::from(is_ending));
    }

    fn lift(&mut self, rule: Rule) {
        match rule {
            Rule::Pause | Rule::Hold => self.accept(Request::ResumeTask { task: TASK }),
            Rule::Owner => self.accept(Request::Security(SecurityRequest::EnableUser {
                subject: "ann".into(),
                since: Since,
            })),
            Rule::Calendar => plan_freeze(&mut self.world, true, i64::MAX),
            Rule::Quota => set_quota(&mut self.world, None),
            Rule::Memory => self.set_memory(1 << 40),
            Rule::Backlog | Rule::Overlap => {
                let execution = self.world.task(TASK).activity.open[0];
                self.accept(Request::CancelExecution { execution });
            }
        }
        self.fire_timers().expect("fired");
    }

    fn start(&mut self) -> Result<Accepted, Rejection> {
        self.world.now = DUE;
        let world = &mut self.world;
        let cause = || self.cause.as_ref().expect("prepared");
        match self.source {
            StartSource::Schedule => {
                let task = world.task(TASK);
                let timetable = world.timetable(TASK, &self.target);
                let due = plan::due(
                    task,
                    world.replica.revision(task),
                    &timetable,
                    Timestamp(DUE),
                    Delay::Waived,
                    1,
                );
                world.scheduler(Request::Fire(due))
            }
            StartSource::Manual => world.client(Request::RunTask { task: TASK }),
            StartSource::Bulk => world.client(many(2)),
            StartSource::Retry => world.client(Request::RetryExecution(reopening(cause()))),
            StartSource::Event => world.client(events::event("build.finished", "{}")),
            StartSource::Timer => self.fire_timers(),
            StartSource::Call | StartSource::Chain => {
                world.report(cause().id, AttemptOutcome::Succeeded(None))
            }
            StartSource::Backfill | StartSource::CatchUp => {
                world.client(Request::CancelExecution { execution: cause().id })
            }
        }
    }

    /// What became of the start, judged by the records from a position on. `None` if it has left no trace.
    fn effect(&mut self, position: usize) -> Option<Effect> {
        let world = &mut self.world;
        let events = || world.records[position..].iter().map(|record| &record.event);
        let opened = events().filter(|event| {
            matches!(event, Event::TaskScheduled { task: TASK, .. } | Event::TaskReopened { .. })
        });
        let opened: Vec<_> = opened.filter_map(Event::execution).collect();

        let Some(&first) = opened.first() else {
            let has_timer = world.replica.pending_timers(world.tenant(), TASK).is_some();
            return Some(match self.source {
                _ if events().any(|event| matches!(event, Event::TaskSkipped { task: TASK, .. })) => {
                    Effect::Skip
                }
                _ if events().any(|event| matches!(event, Event::TaskFailed { task: OTHER, .. })) => {
                    Effect::Refuse
                }
                _ if has_timer || world.replica.backfills_of(TASK).any(|(_, it)| !it.left.is_empty()) => {
                    Effect::Defer
                }
                StartSource::Schedule => Effect::Unfired,
                _ => return None,
            });
        };
        if self.source == StartSource::Call && opened.len() == 1 {
            return Some(Effect::Throttle);
        }

        let queue =
            world.replica.queue().waiting_at(world.tenant(), &crate::placement::ConcurrencyLimit::Tenant).1;
        if !queue.into_iter().any(|(_, id)| id == first)
            && world.replica.execution(first).is_some_and(|it| it.grant().is_none())
        {
            return Some(Effect::Wait);
        }
        lease(world, "suites", "w", 1);
        match world.replica.execution(first).map(|open| &open.stage) {
            Some(Stage::Queued | Stage::Running(_)) => Some(Effect::Open),
            _ => Some(Effect::Cancel),
        }
    }
}

/// The effect of a rule. Whatever it postpones must run once the rule is lifted, also after a snapshot.
fn observe(source: StartSource, rule: Rule, overlap: Overlap) -> Effect {
    let mut case = Case::new(source, rule, overlap);
    case.impose(rule);
    let position = case.world.records.len();
    let outcome = case.start();
    let effect = case.effect(position);
    if outcome.is_err() {
        assert_eq!(effect, None, "a refused {source:?} has left a trace");
        return Effect::Refuse;
    }

    let effect = effect.unwrap_or_else(|| panic!("{source:?} under {rule:?} has left no trace"));
    if matches!(effect, Effect::Wait | Effect::Defer | Effect::Throttle) {
        case.world.replica = restored(&case.world.replica);
        case.lift(rule);
        assert_eq!(case.effect(position), Some(Effect::Open), "{source:?} after {rule:?}");
    }
    effect
}

#[test]
fn every_rule_does_to_every_way_what_the_table_says() {
    for &source in StartSource::ALL {
        for &rule in Rule::ALL {
            let effect = match rule {
                Rule::Overlap => match [Overlap::Skip, Overlap::QueueAll].map(|it| observe(source, rule, it))
                {
                    [Effect::Skip, Effect::Wait] => Effect::Policy,
                    [one, other] if one == other => one,
                    other => panic!("{source:?}: {other:?}"),
                },
                Rule::Backlog if source == StartSource::Schedule => observe(source, rule, Overlap::QueueAll),
                _ => observe(source, rule, Overlap::Allow),
            };
            assert_eq!(effect, source.effect(rule), "{source:?} under {rule:?}");
        }
    }
}

#[test]
fn the_manual_prints_the_table() {
    let row = |first: &str, cell: &dyn Fn(Rule) -> &'static str| {
        format!("| {first} | {} |\n", Vec::from_iter(Rule::ALL.iter().map(|rule| cell(*rule))).join(" | "))
    };
    let mut table = row("way", &Rule::name) + &row("---", &|_| "---");
    table
        .extend(StartSource::ALL.iter().map(|source| row(source.name(), &|rule| source.effect(rule).name())));
    assert!(
        include_str!("../../../../../docs/reference/starts.md").contains(&table),
        "starts.md must have:\n{table}"
    );
}
