//! Workflows: the order of steps, matrices, approvals, cancellation, resources and retries.

mod altered_values;
mod approvals;
mod bounds;
mod holds;
mod joins;
mod rollouts;
mod skips;
mod split;
mod workspaces;

use std::collections::BTreeMap;

use escapement_base::codec::Since;

use super::*;
use crate::messages::command::Reopening;
use crate::messages::record::Hash;
use crate::placement::{ConcurrencyLimit, WaitsFor};
use crate::tasks::parameters::Parameter;
use crate::workflows::{
    Approval, ApprovalDecision, Axis, KeptStep, RecalledWorkflow, RetryFrom, Step, StepWork, When,
    WorkflowRejection, WorkflowRequest,
};

const TASK: TaskId = TaskId(1);

fn reading(name: &str, needs: &[&str], reference: &str) -> Step {
    let action = Action::Builtin { operation: Operation::Noop, parameters: Some(format!("\"{reference}\"")) };
    Step {
        needs: needs.iter().map(|need| (*need).into()).collect(),
        ..Step::new(name, StepWork::Action(action))
    }
}

fn step(name: &str, needs: &[&str]) -> Step {
    reading(name, needs, "")
}

fn when(when: When, name: &str, needs: &[&str]) -> Step {
    Step { when, ..step(name, needs) }
}

fn approval(needs: &[&str]) -> Step {
    let approval = Approval { not_requester: true, expires: Some(Span::seconds(60)), ..Approval::default() };
    Step { work: StepWork::Approval(approval), ..step("approve", needs) }
}

fn over(axis: Axis, base: Step) -> Step {
    Step { matrix: [("n".into(), axis)].into(), ..base }
}

fn workflow(steps: Vec<Step>) -> Definition {
    Definition::new("release", Trigger::Manual, Action::Workflow { steps, since: Since })
}

fn release() -> Definition {
    workflow(vec![
        step("build", &[]),
        over(Axis::Values("[0,1,2]".into()), Step { max_parallel: Some(2), ..step("test", &["build"]) }),
        approval(&["test"]),
        reading("deploy", &["approve"], "{{steps.build.result}}"),
        when(When::Failed, "roll-back", &["deploy"]),
        when(When::Always, "announce", &["deploy"]),
        when(When::Always, "clean-up", &["test"]),
    ])
}

fn json(text: &str) -> Sealed {
    Sealed::in_clear(text.into())
}

fn name_of(open: &Execution) -> Option<String> {
    let binding = open.binding.as_ref()?;
    Some(format!(
        "{}{}",
        binding.step.as_ref()?,
        binding.matrix.as_ref().and_then(Sealed::text).unwrap_or("")
    ))
}

impl World {
    fn started(definition: &Definition) -> (Self, ExecutionId) {
        let mut world = Self::with_worker(2_000);
        world.create(1, definition, None);
        let run = world.start_run();
        (world, run)
    }

    fn start_run(&mut self) -> ExecutionId {
        match self.client(Request::RunTask { task: TASK }) {
            Ok(Accepted::Execution { execution, .. }) => execution,
            other => panic!("{other:?}"),
        }
    }

    /// The open steps, after checking that a fold and a snapshot give the same state.
    fn open_steps(&self) -> String {
        let mut folded = ClusterState::default();
        self.records.iter().for_each(|record| folded.evolve(record));
        assert_eq!(folded.state_hash(), self.replica.state_hash());
        assert_eq!(restored(&self.replica).state_hash(), self.replica.state_hash());
        let mut names: Vec<String> = self.open().iter().filter_map(|open| name_of(open)).collect();
        names.sort();
        names.join(" ")
    }

    fn open_step(&self, name: &str) -> Arc<Execution> {
        self.open().into_iter().find(|open| name_of(open).as_deref() == Some(name)).expect(name)
    }

    /// Ends a step on a state that was restored from a snapshot, so that nothing derived is relied on.
    fn end_step(&mut self, name: &str, outcome: AttemptOutcome) {
        self.replica = restored(&self.replica);
        self.report(self.open_step(name).id, outcome).expect("accepted");
    }

    fn succeed_steps(&mut self, names: &[&str]) {
        names.iter().for_each(|name| self.end_step(name, AttemptOutcome::Succeeded(Some(json("7")))));
    }

    fn decide_as(
        &mut self,
        subject: &str,
        execution: ExecutionId,
        is_granted: bool,
    ) -> Result<Accepted, Rejection> {
        let decision = ApprovalDecision {
            execution,
            is_granted,
            comment: None,
            artifacts: Hash::of(b""),
            parameters: None,
        };
        let mut command =
            self.client_command("acme", Request::Workflow(WorkflowRequest::Decide(decision), Since));
        if let Origin::Client(client) = &mut command.origin {
            client.subject = subject.into();
        }
        self.apply(&command).outcome
    }

    fn skipped_steps(&self) -> String {
        let skips = self.records.iter().filter_map(|record| match &record.event {
            Event::TaskSkipped { binding: Some(binding), reason, .. } => {
                Some(format!("{}:{}", binding.step.as_ref()?, reason.name()))
            }
            _ => None,
        });
        skips.collect::<Vec<_>>().join(" ")
    }

    fn retry_workflow(&mut self, before: &Execution, steps: Vec<KeptStep>, from: Option<RetryFrom>) {
        let reopening = self.reopening_of_workflow(before, steps, from);
        self.client(Request::RetryExecution(Box::new(reopening))).expect("retried");
    }

    fn reopening_of_workflow(
        &self,
        before: &Execution,
        steps: Vec<KeptStep>,
        from: Option<RetryFrom>,
    ) -> Reopening {
        let definition = Some(before.definition.clone());
        let recalled =
            RecalledWorkflow { version: 1, definition, steps, from, requesters: Vec::new(), skip: None };
        Reopening {
            execution: before.id,
            task: TASK,
            occurrence: before.occurrence,
            scheduled_at: before.scheduled_at,
            status: status_of_last(self, TASK).expect("ended"),
            attempts: before.attempts,
            retry_items: None,
            cause: None,
            as_of: self.index,
            run: None,
            binding: before.binding.clone().filter(|_| before.options().members.is_some()),
            workflow: Some(Box::new(recalled)),
            skip: None,
        }
    }
}

fn kept(step: u16, status: Status) -> KeptStep {
    KeptStep {
        step,
        status: Some(status),
        items: None,
        succeeded: Vec::new(),
        results: Vec::new(),
        hosts: Vec::new(),
        calls: Vec::new(),
        retry_items: Vec::new(),
        matrix: None,
        skip_cause: None,
    }
}

const ITEMS: [&str; 3] = [r#"test{"n":0}"#, r#"test{"n":1}"#, r#"test{"n":2}"#];

fn awaiting_approval() -> (World, ExecutionId, ExecutionId) {
    let (mut world, run) = World::started(&release());
    world.succeed_steps(&["build"]);
    assert_eq!(world.open_steps(), ITEMS[..2].join(" "), "max_parallel");
    world.succeed_steps(&ITEMS);
    world.succeed_steps(&["clean-up"]);
    assert_eq!(world.open_steps(), "approve");
    let approval = world.open_step("approve");
    assert_eq!(world.replica.queue().waits_for(&approval), Some(WaitsFor::Approval));
    (world, run, approval.id)
}

#[test]
fn steps_run_in_order_and_read_the_results_of_ancestors() {
    let (mut world, _, approval) = awaiting_approval();
    let own = Rejection::Workflow(WorkflowRejection::OwnRequest, Since);
    assert_eq!(world.decide_as("ann", approval, true), Err(own));
    world.decide_as("bob", approval, true).expect("approved");
    let values = world.replica.values_of(&world.open_step("deploy")).expect("a step");
    let expected = r#"{"parameters":{},"matrix":{},"steps":{"build":{"status":"succeeded","result":7}}}"#;
    assert_eq!(values.document, expected);
    assert_eq!(status_of_last(&world, TASK), None, "steps are not in the task's history");
    world.succeed_steps(&["deploy", "announce"]);
    assert_eq!(world.skipped_steps(), "roll-back:condition");
    assert_eq!((status_of_last(&world, TASK), world.open().len()), (Some(Status::Succeeded), 0));
}

#[test]
fn a_key_whose_earlier_secret_the_requester_has_may_not_approve() {
    let (mut world, _, approval) = awaiting_approval();
    super::api_keys::create(&mut world, "ann", "a").unwrap();
    super::api_keys::rotate(&mut world, "root", "a", 2, 1_000).unwrap();
    super::api_keys::create(&mut world, "key:a", "b").unwrap();
    super::api_keys::create(&mut world, "root", "other").unwrap();
    for key in ["key:a", "key:b"] {
        let own = Rejection::Workflow(WorkflowRejection::OwnRequest, Since);
        assert_eq!(world.decide_as(key, approval, true), Err(own), "{key}");
    }
    world.decide_as("key:other", approval, true).expect("approved");
}

#[test]
fn a_stopped_run_cleans_up_before_it_releases_its_resources() {
    for (times_out, expected) in [(false, Status::Cancelled), (true, Status::TimedOut)] {
        let mut world = World::with_worker(10);
        let gate = ConcurrencyLimit::Pool("staging".into());
        world.client(Request::PutGate { gate, capacity: 1 }).expect("a pool");
        let definition = Definition {
            resources: [("staging".into(), 1)].into(),
            overlap: Overlap::Allow,
            execution_timeout: Some(Span::seconds(5)),
            ..release()
        };
        world.create(1, &definition, None);
        let (run, next) = (world.start_run(), world.start_run());
        world.succeed_steps(&["build"]);
        if times_out {
            world.now += 5_000;
            world.scheduler(Request::WaitsOver(vec![(run, Wait::Whole)])).expect("expired");
        } else {
            world.client(Request::CancelRun { run }).expect("cancelled");
        }
        ITEMS[..2].iter().for_each(|item| world.end_step(item, AttemptOutcome::Cancelled));
        assert_eq!(world.open_steps(), "clean-up");
        assert_eq!(world.replica.execution(next).expect("open").status(), Status::Queued);
        world.succeed_steps(&["clean-up"]);
        assert_eq!((status_of_last(&world, TASK), world.open_steps()), (Some(expected), "build".into()));
    }
}

#[test]
fn limits_of_one_leave_room_for_a_run_s_steps() {
    let mut world = World::with_worker(1);
    for gate in [ConcurrencyLimit::Tenant, ConcurrencyLimit::Label("team=qa".into())] {
        world.client(Request::PutGate { gate, capacity: 1 }).expect("a limit");
    }
    let labels = [("team".into(), "qa".into())].into();
    world.create(1, &Definition { labels, max_concurrent: Some(1), ..workflow(vec![step("a", &[])]) }, None);
    world.start_run();
    world.succeed_steps(&["a"]);
    assert_eq!(status_of_last(&world, TASK), Some(Status::Succeeded));
}

#[test]
fn deleting_the_task_or_the_tenant_ends_its_runs() {
    let (mut world, ..) = awaiting_approval();
    world.client(Request::DeleteTask { task: TASK, expected_version: None }).expect("deleted");
    assert_eq!((world.open_steps(), world.open().len()), (String::new(), 0));
    let (mut world, run, _) = awaiting_approval();
    world.replica.forget_tenant(world.tenant());
    assert!(world.open().is_empty() && world.replica.workflow_run(run).is_none());
}

#[test]
fn a_retry_repeats_the_failed_items_with_the_original_definition() {
    let (mut world, run) = World::started(&release());
    let before = world.replica.execution(run).expect("open").clone();
    let changed = workflow(vec![step("other", &[])]);
    let (rules, definition) = (Box::new(SchedulingRules::of(&changed)), Sealed::definition(&changed));
    let update = task_update(TASK, rules, definition, None);
    world.client(update).expect("changed");
    world.succeed_steps(&["build", ITEMS[0]]);
    world.end_step(ITEMS[1], failed());
    world.succeed_steps(&[ITEMS[2], "clean-up"]);
    assert_eq!(status_of_last(&world, TASK), Some(Status::Failed));
    let tests = KeptStep { items: Some(3), succeeded: vec![0, 2], ..kept(1, Status::Failed) };
    let skipped = (2..6).map(|step| kept(step, Status::Skipped));
    let ended: Vec<KeptStep> =
        [kept(0, Status::Succeeded), tests, kept(6, Status::Succeeded)].into_iter().chain(skipped).collect();

    world.retry_workflow(&before, ended.clone(), Some(RetryFrom { step: 3, is_forced: true }));
    assert_eq!(world.open().len(), 0, "force does not replace an approval");

    let before = Execution { attempts: 2, ..(*before).clone() };
    world.retry_workflow(&before, ended, None);
    assert_eq!(world.open_steps(), ITEMS[1]);
    world.succeed_steps(&[ITEMS[1]]);
    assert_eq!(world.open_steps(), "approve clean-up");
}

#[test]
fn a_retry_that_keeps_steps_never_continues_on_another_member() {
    for (steps, expected) in [(vec![kept(0, Status::Succeeded)], "prepare"), (Vec::new(), "prepare prepare")]
    {
        let mut world = World::with_worker(10);
        let pool = Request::PutPool {
            name: "staging".into(),
            capacity: 2,
            members: vec!["a".into(), "b".into()],
            since: Since,
        };
        world.client(pool).expect("a pool");
        let definition = Definition {
            resources: [("staging".into(), 1)].into(),
            overlap: Overlap::Allow,
            ..workflow(vec![step("prepare", &[]), step("test", &["prepare"])])
        };
        world.create(1, &definition, None);
        let run = world.start_run();
        let before = world.replica.execution(run).expect("open").clone();
        world.succeed_steps(&["prepare"]);
        world.end_step("test", failed());

        world.start_run();
        let is_kept = !steps.is_empty();
        world.retry_workflow(&before, steps, None);
        assert_eq!(world.open_steps(), expected);
        assert_eq!(world.replica.execution(run).is_none(), is_kept);
    }
}

#[test]
fn a_matrix_comes_from_a_result() {
    let definition = workflow(vec![
        step("plan", &[]),
        over(Axis::From("/steps/plan/result".into()), step("test", &["plan"])),
        Step { condition: [("/steps/plan/result".into(), "[]".into())].into(), ..step("none", &["test"]) },
    ]);
    let list = |items: usize| format!("[{}]", vec!["1"; items].join(","));
    for (result, started, status) in [
        (list(10_000), 10_001, Status::Succeeded),
        (list(0), 2, Status::Succeeded),
        (list(10_001), 1, Status::Failed),
        ("{}".to_owned(), 1, Status::Failed),
    ] {
        let (mut world, _) = World::started(&definition);
        world.end_step("plan", AttemptOutcome::Succeeded(Some(json(&result))));
        while !world.open().is_empty() {
            world.scheduler(Request::Continue).expect("continued");
            for open in world.open().iter().filter(|open| open.grant().is_some()) {
                world.report(open.id, AttemptOutcome::Succeeded(None)).expect("accepted");
            }
        }
        let is_step_start = |event: &Event| event.is_of_step() && matches!(event, Event::TaskStarted { .. });
        assert_eq!((world.count(is_step_start), status_of_last(&world, TASK)), (started, Some(status)));
    }
}

#[test]
fn a_given_value_precedes_the_cause_and_the_default() {
    let parameter = |default: Option<&str>, from: Option<&str>| Parameter {
        schema: "{}".into(),
        default: default.map(str::to_owned),
        from: from.map(str::to_owned),
    };
    let parameters = BTreeMap::from([
        ("commit".into(), parameter(Some(r#""head""#), Some("/event/payload/after"))),
        ("days".into(), parameter(Some("7"), None)),
        ("due".into(), parameter(None, Some("/scheduled_at"))),
    ]);
    let trigger = Trigger::Event { name: "push".into(), filter: BTreeMap::new() };
    let given = WorkflowRequest::Run { task: TASK, parameters: json(r#"{"days":1}"#) };
    for (request, expected) in [
        (
            Request::PublishEvent { name: "push".into(), payload: json(r#"{"after":"abc"}"#) },
            r#""abc","days":7"#,
        ),
        (Request::Workflow(given, Since), r#""head","days":1"#),
    ] {
        let mut world = World::with_worker(1);
        world.create(
            1,
            &Definition { parameters: parameters.clone(), trigger: trigger.clone(), ..definition() },
            None,
        );
        world.client(request).expect("accepted");
        let expected = format!(r#"{{"commit":{expected},"due":"{}"}}"#, Timestamp(world.now));
        assert_eq!(world.only_open().parameters(), Some(expected.as_str()));
    }
}

#[test]
fn a_user_who_caused_a_run_through_an_event_or_a_chain_may_not_approve_it() {
    let on_push = Trigger::Event { name: "push".into(), filter: BTreeMap::new() };
    let condition = escapement_schedule::trigger::AfterCondition::AllSucceeded;
    for is_chain in [false, true] {
        let mut world = World::with_worker(1);
        let mut trigger = on_push.clone();
        if is_chain {
            world.create(2, &Definition { trigger, ..definition() }, None);
            trigger = Trigger::After { tasks: vec![TaskId(2)], condition };
        }
        world.create(1, &Definition { trigger, ..workflow(vec![approval(&[])]) }, None);
        world.client(Request::PublishEvent { name: "push".into(), payload: json("{}") }).expect("published");
        if is_chain {
            world.report(world.only_open().id, AttemptOutcome::Succeeded(None)).expect("accepted");
        }
        assert_eq!(world.open_steps(), "approve");
        let approval = world.open_step("approve").id;
        let own = Rejection::Workflow(WorkflowRejection::OwnRequest, Since);
        assert_eq!(world.decide_as("ann", approval, true), Err(own));
        world.decide_as("bob", approval, true).expect("approved");
    }
}

#[test]
fn a_clean_up_needs_only_the_parameters_that_it_uses() {
    let parameter = Parameter { schema: "{}".into(), default: None, from: None };
    let parameters = ["commit", "host"].map(|name| (name.to_owned(), parameter.clone())).into();
    let clean_up = Step { when: When::Always, ..reading("clean-up", &["build"], "{{parameters.host}}") };
    let (mut world, _) =
        World::started(&Definition { parameters, ..workflow(vec![step("build", &[]), clean_up]) });
    let checked = |world: &World, name| -> Vec<String> {
        world.replica.values_of(&world.open_step(name)).expect("a step").parameters.into_keys().collect()
    };
    assert_eq!(checked(&world, "build"), ["commit", "host"]);
    world.end_step("build", failed());
    assert_eq!(checked(&world, "clean-up"), ["host"]);
}

fn metered(steps: Vec<Step>) -> World {
    let mut world = World::with_worker(2_000);
    world.create(1, &Definition { overlap: Overlap::Allow, ..workflow(steps) }, None);
    world
}

fn numbers(count: u32) -> Axis {
    Axis::Values(format!("{:?}", Vec::from_iter(0..count)).replace(' ', ""))
}

#[test]
fn items_wait_at_the_quota_and_each_run_keeps_one_open() {
    let mut world = metered(vec![over(numbers(30), step("a", &[])), over(numbers(30), step("b", &[]))]);
    let runs = [world.start_run(), world.start_run()];
    let quota = crate::tenants::quota::Quota { open_executions: Some(1), ..Default::default() };
    let put =
        Request::Quota(crate::tenants::quota::QuotaRequest { tenant: "acme".into(), quota, since: Since });
    let put = world.client_command("operations", put);
    world.apply(&put).outcome.expect("set");
    let mut ended = 0;
    while let Some(open) = world.open().into_iter().find(|open| open.id.is_step()) {
        world.report(open.id, AttemptOutcome::Succeeded(None)).expect("accepted");
        ended += 1;
    }
    assert!(ended == 120 && runs.iter().all(|run| world.replica.execution(*run).is_none()));

    let quota = crate::tenants::quota::Quota { open_executions: Some(10), ..quota };
    let put =
        Request::Quota(crate::tenants::quota::QuotaRequest { tenant: "acme".into(), quota, since: Since });
    let put = world.client_command("operations", put);
    world.apply(&put).outcome.expect("set");
    world.start_run();
    for left in (1..=60).rev() {
        world.replica = restored(&world.replica);
        assert!(!world.replica.left_over(), "waiting for the quota proposes nothing");
        assert_eq!(world.open().len(), 1 + left.min(9));
        let open = world.open().into_iter().find(|open| open.id.is_step()).expect("a step");
        world.report(open.id, AttemptOutcome::Succeeded(None)).expect("accepted");
    }
    assert_eq!(status_of_last(&world, TASK), Some(Status::Succeeded));
}

#[test]
fn a_large_matrix_does_not_hold_up_another_tenant() {
    let mut world = metered((0..16).map(|name| over(numbers(1_000), step(&name.to_string(), &[]))).collect());
    world.start_run();
    let small = Request::CreateTasks(vec![new_task(2, &workflow(vec![step("small", &[])]), None)]);
    for request in [small, Request::RunTask { task: TaskId(2) }] {
        let command = world.client_command("other", request);
        world.apply(&command).outcome.expect("accepted");
    }
    world.scheduler(Request::Continue).expect("never refused");
    world.open_step("small");
    assert!(world.replica.left_over(), "the matrix is still being opened");
}

#[test]
fn items_share_a_large_value_and_their_attempts_get_all_of_it() {
    let large = "x".repeat(60_000);
    let axes = [("large".into(), Axis::Values(format!("[\"{large}\"]"))), ("n".into(), numbers(100))];
    let mut world = metered(vec![Step { matrix: axes.into(), ..reading("a", &[], "{{matrix.large}}") }]);
    let before = world.records.len();
    world.start_run();
    while world.replica.left_over() {
        world.scheduler(Request::Continue).expect("never refused");
    }
    assert!(world.records[before..].iter().map(|record| record.body.len()).sum::<usize>() < 400_000);
    world.open_steps();
    world.replica = restored(&world.replica);
    let items: Vec<_> = world.open().into_iter().filter(|open| open.id.is_step()).collect();
    assert_eq!(items.len(), 100);
    assert!(
        items.iter().all(|open| world.replica.values_of(open).expect("a step").document.contains(&large))
    );
}

#[test]
fn a_run_that_waited_for_a_worker_does_not_make_the_next_one_overdue() {
    for (format, warnings) in [(escapement_base::codec::VERSION, 0), (24, 1)] {
        let deadline = Some(crate::monitoring::deadline::Deadline::After(Span::hours(1)));
        let mut world = in_format(format, World::new);
        world.create(1, &Definition { deadline, ..workflow(vec![step("dump", &[])]) }, None);
        world.start_run();
        world.now += 6 * 3_600_000;
        world.join(WORKER, 8);
        world.now += 60_000;
        world.succeed_steps(&["dump"]);

        world.start_run();
        let checks = world.replica.deadlines().due(Timestamp(world.now));
        world.scheduler(Request::CheckDeadlines { checks, since: Since }).expect("accepted");
        assert_eq!(
            world.count(|event| event.overdue().is_some_and(|(_, is_early)| is_early)),
            warnings,
            "{format}"
        );
        assert_eq!(world.open_steps(), "dump");
    }
}
