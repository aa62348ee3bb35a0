//! Agents: joining, placement on hosts, runs on each host, and the loss of contact.

use escapement_base::codec::Since;

use super::*;
use crate::hosts::{
    self, AgentEnd, AgentRejection, AgentReport, AgentRequest, AttemptUpdate, BatchSize, HostSelector, Hosts,
    IfOffline, JoinToken, Labels, RunOn,
};
use crate::messages::command::Reopening;
use crate::messages::record::Hash;
use crate::placement::ConcurrencyLimit;
use crate::tasks::action::ProcessAction;
use crate::workflows::{KeptStep, RecalledWorkflow};

const TASK: TaskId = TaskId(1);

fn role(role: &str) -> Labels {
    [("role".into(), role.into())].into()
}

pub(super) fn report(slots: u32) -> AgentReport {
    let offers =
        WorkerCapabilities { images: Vec::new(), http: true, builtin: false, programs: Programs::Any };
    AgentReport { slots, offers, facts: Labels::new() }
}

pub(super) fn one() -> Hosts {
    Hosts { selector: HostSelector { labels: role("web"), ..HostSelector::default() }, ..Hosts::default() }
}

pub(super) fn each() -> Hosts {
    Hosts { run: RunOn::Each, ..one() }
}

pub(super) fn named(name: &str) -> Hosts {
    Hosts {
        selector: HostSelector { labels: Labels::new(), names: [name.into()].into() },
        ..Hosts::default()
    }
}

pub(super) fn on(hosts: Hosts) -> Definition {
    let action = Action::Process(ProcessAction::new("/bin/patch"));
    let base = Definition::new("patch", Trigger::Manual, action);
    Definition { hosts: Some(Box::new(hosts)), overlap: Overlap::Allow, ..base }
}

pub(super) fn succeeded() -> AttemptOutcome {
    AttemptOutcome::Succeeded(None)
}

impl World {
    /// A tenant with one-slot agents whose role is `web`, and a node that is no host.
    pub(super) fn with_agents(names: &str, definition: &Definition) -> Self {
        let mut world = Self::with_worker(8);
        let uses = u32::try_from(names.split(' ').count()).expect("few");
        let token = JoinToken {
            names: [].into(),
            digest: Hash::of(b""),
            labels: Arc::new(role("web")),
            expires_at: Timestamp(i64::MAX),
            uses,
        };
        world.manage(AgentRequest::CreateToken { id: "t".into(), token }).expect("created");
        names.split(' ').for_each(|name| drop(world.join_agent(name, name).expect("joined")));
        world.create(1, definition, None);
        world
    }

    pub(super) fn manage(&mut self, request: AgentRequest) -> Result<Accepted, Rejection> {
        self.client(Request::Agent(request, Since))
    }

    fn join_agent(&mut self, name: &str, key: &str) -> Result<Accepted, Rejection> {
        let key = Hash::of(key.as_bytes());
        self.manage(AgentRequest::Join { id: "t".into(), name: name.into(), key, report: report(1) })
    }

    /// Applies a request to this state and to one restored from a snapshot, which must decide alike.
    pub(super) fn observe(&mut self, request: AgentRequest) {
        let mut copy = restored(&self.replica);
        let request = Request::Agent(request, Since);
        let command = Command { stamp: Timestamp(self.now).into(), origin: Origin::Scheduler, request };
        self.apply(&command).outcome.expect("accepted");
        copy.apply(self.index, &command, &mut Vec::new());
        assert_eq!(copy.state_hash(), self.replica.state_hash());
    }

    pub(super) fn connect(&mut self, name: &str, is_online: bool) {
        self.observe(AgentRequest::SetOnline(vec![((self.tenant(), name.into()), is_online)]));
    }

    pub(super) fn run_patch(&mut self) -> ExecutionId {
        match self.client(Request::RunTask { task: TASK }) {
            Ok(Accepted::Execution { execution, .. }) => execution,
            other => panic!("{other:?}"),
        }
    }

    /// The hosts that run an attempt, after checking that a fold gives the same state.
    pub(super) fn busy_hosts(&self) -> String {
        let mut folded = ClusterState::default();
        self.records.iter().for_each(|record| folded.evolve(record));
        assert_eq!(folded.state_hash(), self.replica.state_hash());
        assert!(!self.replica.left_over());
        let mut names: Vec<String> =
            self.open().iter().filter_map(|it| Some(it.agent()?.1.to_string())).collect();
        names.sort();
        names.join(" ")
    }

    pub(super) fn attempt_on(&self, name: &str) -> (ExecutionId, u64) {
        let open = self.replica.attempts_of(&hosts::agent_id(self.tenant(), &name.into())).next().cloned();
        let open = open.expect(name);
        (open.id, open.grant().expect("running").token)
    }

    pub(super) fn end_on(&mut self, name: &str, outcome: AttemptOutcome) {
        self.end_as(name, self.attempt_on(name), outcome);
    }

    fn end_as(&mut self, name: &str, (execution, token): (ExecutionId, u64), outcome: AttemptOutcome) {
        let (at, tenant) = (Timestamp(self.now), self.tenant());
        let (usage, artifacts) = (None, Vec::new());
        let result = AttemptResult {
            execution,
            tenant,
            token,
            started_at: at,
            finished_at: at,
            outcome,
            usage,
            artifacts,
        };
        let (agent, end) =
            (hosts::agent_id(tenant, &name.into()), Some(AgentEnd::Finished(Box::new(result))));
        let update = AttemptUpdate { agent, execution, token, stored_on: None, end };
        self.observe(AgentRequest::UpdateAttempts(vec![update]));
    }

    pub(super) fn silence(&mut self, attempt: (ExecutionId, u64)) {
        self.observe(AgentRequest::SetContact { silent: vec![attempt], reached: Vec::new() });
    }

    fn skipped_hosts(&self) -> String {
        let skips = self.records.iter().filter_map(|record| match &record.event {
            Event::TaskSkipped { binding: Some(binding), reason, .. } => {
                Some(format!("{}:{}", binding.host.as_ref()?, reason.name()))
            }
            _ => None,
        });
        skips.collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn a_used_up_token_only_repeats_a_join() {
    let mut world = World::with_agents("a", &on(one()));
    assert_eq!(world.join_agent("a", "a"), Ok(Accepted::Done));
    let refused = Err(Rejection::Agent(AgentRejection::NoSuchToken, Since));
    assert_eq!(world.join_agent("a", "another key"), refused);
    assert_eq!(world.join_agent("b", "b"), refused);
}

#[test]
fn executions_go_to_free_matching_hosts_and_wait_for_the_next() {
    let mut world = World::with_agents("a b c", &on(one()));
    world.manage(AgentRequest::Label { name: "c".into(), labels: Arc::new(role("db")) }).expect("labelled");
    let runs = [world.run_patch(), world.run_patch(), world.run_patch()];
    assert_eq!(world.busy_hosts(), "a b");
    world.end_on("b", succeeded());
    assert_eq!(world.attempt_on("b").0, runs[2]);
}

#[test]
fn an_agent_cannot_end_the_attempt_of_another_and_nor_can_a_worker() {
    let mut world = World::with_agents("a b", &on(named("a")));
    world.run_patch();
    let (execution, token) = world.attempt_on("a");
    world.end_as("b", (execution, token), succeeded());
    let completed = world.client(Request::CompleteAttempt { execution, token, outcome: succeeded() });
    assert_eq!(completed, Err(Rejection::StaleLease));
    assert_eq!(world.busy_hosts(), "a");
}

#[test]
fn a_silent_attempt_moves_to_another_host_and_its_late_result_is_ignored() {
    let mut world = World::with_agents("a b", &on(one()));
    world.run_patch();
    let first = world.attempt_on("a");
    world.connect("a", false);
    world.silence(first);
    assert!(world.attempt_on("b").1 > first.1);
    world.end_as("a", first, succeeded());
    assert_eq!(world.busy_hosts(), "b");
}

#[test]
fn a_bound_attempt_outlasts_silence_and_its_late_result_is_accepted() {
    let mut world = World::with_agents("a b", &on(named("a")));
    world.run_patch();
    let attempt = world.attempt_on("a");
    world.silence(attempt);
    assert_eq!(world.names(), ["AttemptUnreachable"]);
    world.end_as("a", attempt, succeeded());
    assert_eq!(world.names(), ["AttemptReachable", "TaskCompleted"]);
}

#[test]
fn a_kubernetes_job_is_bound_to_the_agent_that_got_it() {
    let mut world = World::with_agents("a b", &on(one()));
    let report = AgentReport { facts: [(hosts::KUBERNETES_FACT.into(), "batch".into())].into(), ..report(1) };
    world.observe(AgentRequest::Report { agent: (world.task(TASK).tenant, "a".into()), report });
    world.run_patch();
    world.silence(world.attempt_on("a"));
    assert_eq!((world.names(), &*world.busy_hosts()), (vec!["AttemptUnreachable"], "a"));
}

#[test]
fn an_agent_gets_a_task_of_a_new_form_only_after_its_upgrade() {
    for hosts in [one(), named("a")] {
        let mut definition = on(hosts);
        definition.has_env = true;
        let mut world = World::with_agents("a", &definition);
        world.run_patch();
        assert_eq!(world.busy_hosts(), "");

        let report = AgentReport { facts: [(hosts::SCRIPTS_FACT.into(), "yes".into())].into(), ..report(1) };
        world.observe(AgentRequest::Report { agent: (world.task(TASK).tenant, "a".into()), report });
        assert_eq!(world.busy_hosts(), "a");
    }
}

#[test]
fn cancelling_frees_an_unreachable_attempt() {
    let mut world = World::with_agents("a", &on(named("a")));
    let execution = world.run_patch();
    world.client(Request::CancelExecution { execution }).expect("cancelled");
    world.silence(world.attempt_on("a"));
    assert_eq!(status_of_last(&world, TASK), Some(Status::Cancelled));
}

#[test]
fn a_batch_starts_when_the_previous_one_has_ended() {
    let batch = vec![BatchSize::Hosts(1), BatchSize::Percent(25)];
    let mut world = World::with_agents("a b c d e f", &on(Hosts { batch, ..each() }));
    world.run_patch();
    for batch in ["a", "b c", "d e", "f"] {
        assert_eq!(world.busy_hosts(), batch);
        batch.split(' ').for_each(|host| world.end_on(host, succeeded()));
    }
    assert_eq!(status_of_last(&world, TASK), Some(Status::Succeeded));
}

#[test]
fn the_failure_limit_skips_later_hosts_and_cancels_waiting_ones() {
    let hosts = Hosts { batch: vec![BatchSize::Hosts(3)], stop_after_failures: Some(1), ..each() };
    let mut world = World::with_agents("a b c d", &on(hosts));
    world.connect("c", false);
    world.run_patch();
    world.end_on("a", failed());
    assert_eq!(world.names(), ["TaskFailed", "TaskCancelled", "TaskSkipped"]);
    assert_eq!((&*world.busy_hosts(), &*world.skipped_hosts()), ("b", "d:failure_limit"));
    world.end_on("b", succeeded());
    assert_eq!(status_of_last(&world, TASK), Some(Status::Failed));
}

#[test]
fn offline_hosts_are_awaited_skipped_or_failed() {
    for (if_offline, skipped, status) in [
        (IfOffline::Wait, "", None),
        (IfOffline::Skip, "a:host_unavailable", Some(Status::Succeeded)),
        (IfOffline::Fail, "", Some(Status::Failed)),
    ] {
        let mut world = World::with_agents("a b", &on(Hosts { if_offline, ..each() }));
        world.connect("a", false);
        world.run_patch();
        world.end_on("b", succeeded());
        assert_eq!((&*world.skipped_hosts(), status_of_last(&world, TASK)), (skipped, status));
        world.connect("a", true);
        assert_eq!(world.busy_hosts(), if status.is_none() { "a" } else { "" });
    }
}

#[test]
fn a_run_whose_hosts_are_all_skipped_is_no_success() {
    for (format, status) in [(23, Status::Succeeded), (24, Status::Cancelled)] {
        let definition = on(Hosts { if_offline: IfOffline::Skip, ..each() });
        let mut world = in_format(format, || World::with_agents("a b", &definition));
        world.connect("a", false);
        world.connect("b", false);
        world.run_patch();
        assert_eq!(status_of_last(&world, TASK), Some(status));
    }
}

#[test]
fn a_cancelled_run_accounts_for_the_hosts_that_never_started() {
    let mut world = World::with_agents("a b", &on(Hosts { batch: vec![BatchSize::Hosts(1)], ..each() }));
    let execution = world.run_patch();
    world.client(Request::CancelExecution { execution }).expect("cancelled");
    world.end_on("a", AttemptOutcome::Cancelled);
    assert_eq!(world.skipped_hosts(), "b:run_stopped");
    assert_eq!(status_of_last(&world, TASK), Some(Status::Cancelled));
}

#[test]
fn a_run_without_a_matching_host_fails() {
    let selector = HostSelector { labels: role("db"), ..HostSelector::default() };
    let mut world = World::with_agents("a", &on(Hosts { selector, ..each() }));
    world.run_patch();
    assert_eq!(status_of_last(&world, TASK), Some(Status::Failed));
}

#[test]
fn a_retry_waits_only_for_the_hosts_that_are_busy() {
    let mut world = World::with_agents("a b", &on(each()));
    let first = world.run_patch();
    let before = world.replica.execution(first).expect("open").clone();
    world.end_on("a", failed());
    world.end_on("b", failed());
    world.run_patch();
    world.end_on("a", succeeded());

    let recalled = RecalledWorkflow {
        version: 1,
        definition: None,
        steps: Vec::new(),
        from: None,
        requesters: Vec::new(),
        skip: None,
    };
    let reopening = Reopening {
        execution: first,
        task: TASK,
        occurrence: before.occurrence,
        scheduled_at: before.scheduled_at,
        status: Status::Failed,
        attempts: 1,
        retry_items: None,
        cause: None,
        as_of: world.index,
        run: None,
        binding: None,
        workflow: Some(Box::new(recalled)),
        skip: None,
    };
    world.client(Request::RetryExecution(Box::new(reopening))).expect("retried");
    let run_on = |world: &World, host| world.replica.execution(world.attempt_on(host).0).expect("open").run();
    assert!(run_on(&world, "a") == first && run_on(&world, "b") != first);
    world.end_on("b", succeeded());
    assert_eq!(run_on(&world, "b"), first);
}

#[test]
fn a_retry_repeats_only_the_failed_hosts_of_the_first_set() {
    let mut world = World::with_agents("a b c", &on(each()));
    let relabel = |to| AgentRequest::Label { name: "a".into(), labels: Arc::new(role(to)) };
    world.manage(relabel("db")).expect("labelled");
    let execution = world.run_patch();
    let before = world.replica.execution(execution).expect("open").clone();
    world.end_on("b", succeeded());
    world.end_on("c", failed());
    world.manage(relabel("web")).expect("labelled");
    let (status, hosts) = (Status::Failed, vec!["b".into(), "c".into()]);
    let step = KeptStep {
        step: 0,
        status: Some(status),
        items: Some(2),
        succeeded: vec![0],
        results: Vec::new(),
        hosts,
        calls: Vec::new(),
        retry_items: Vec::new(),
        matrix: None,
        skip_cause: None,
    };
    let recalled = RecalledWorkflow {
        version: 1,
        definition: None,
        steps: vec![step],
        from: None,
        requesters: Vec::new(),
        skip: None,
    };
    let reopening = Reopening {
        execution,
        task: TASK,
        occurrence: before.occurrence,
        scheduled_at: before.scheduled_at,
        status,
        attempts: 1,
        retry_items: None,
        cause: None,
        as_of: world.index,
        run: None,
        binding: None,
        workflow: Some(Box::new(recalled)),
        skip: None,
    };
    world.client(Request::RetryExecution(Box::new(reopening))).expect("retried");
    assert_eq!(world.busy_hosts(), "c");
}

#[test]
fn an_offline_host_reserves_no_share_of_a_pool() {
    let mut world = World::with_agents("a", &on(one()));
    world.client(Request::PutGate { gate: ConcurrencyLimit::Pool("db".into()), capacity: 1 }).expect("put");
    world.connect("a", false);
    for (id, base) in [(2, on(named("a"))), (3, definition())] {
        let task = world.create(id, &Definition { resources: [("db".into(), 1)].into(), ..base }, None);
        world.client(Request::RunTask { task }).expect("started");
    }
    let running = world.open().into_iter().find(|open| open.grant().is_some()).expect("one runs");
    assert_eq!(running.task, TaskId(3));
    world.connect("a", true);
    world.report(running.id, succeeded()).expect("accepted");
    assert_eq!(world.busy_hosts(), "a");
}

#[test]
fn lost_after_without_hosts_runs_on_a_node_and_never_on_an_agent() {
    let supervised = Definition { hosts: None, lost_after: Some(Span::minutes(1)), ..on(one()) };
    let mut world = World::with_agents("a", &supervised);
    world.run_patch();
    assert!(world.replica.queue().waits_for_node_host(&"node-1".into()));
    world.observe(AgentRequest::PutNode { node: NodeId(1), labels: Arc::default(), report: report(1) });
    assert_eq!(world.busy_hosts(), "node-1");
}

#[test]
fn a_name_that_was_used_or_is_selected_needs_a_token_for_it() {
    let mut world = World::with_agents("db-1", &on(named("db-2")));
    world.manage(AgentRequest::Revoke { name: "db-1".into() }).expect("revoked");
    world.replica = restored(&world.replica);
    let mut join = |allowed: &[&str], name: &str| {
        let id: Arc<str> = format!("{name} with {allowed:?}").into();
        let (digest, names) = (Hash::of(id.as_bytes()), allowed.iter().map(|name| (*name).into()).collect());
        let token = JoinToken {
            digest,
            labels: Arc::new(role("web")),
            expires_at: Timestamp(i64::MAX),
            uses: 1,
            names,
        };
        world.manage(AgentRequest::CreateToken { id: id.clone(), token }).expect("created");
        world.manage(AgentRequest::Join { id, name: name.into(), key: digest, report: report(1) }).err()
    };
    let refused = |why| Some(Rejection::Agent(why, Since));
    for name in ["db-1", "db-2"] {
        assert_eq!(join(&[], name), refused(AgentRejection::NameNeedsToken(Since)));
        assert_eq!(join(&["web-1"], name), refused(AgentRejection::NameNotInToken(Since)));
        assert_eq!(join(&[name], name), None);
    }
    assert_eq!(join(&[], "web-2"), None);
}
