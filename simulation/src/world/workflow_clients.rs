//! The clients of the profile `workflows`: an operator who runs, changes, cancels and retries workflows, an
//! approver, and an administrator who sets quotas and memory limits.

use std::rc::Rc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Span;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Execution;
use escapement_domain::messages::event::Event;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::tasks::scheduling_rules::Requirement;
use escapement_domain::tenants::memory::MemorySettings;
use escapement_domain::tenants::quota::Quota;
use escapement_formats::json;
use escapement_service::runs::executions::corrections::RetryCorrection;
use escapement_service::runs::test_results::TargetName;
use escapement_service::runs::workflows::approval_input::decision;
use escapement_service::{Caller, Service, ServiceError};
use futures::FutureExt as _;

use super::World;
use super::clients::{TENANTS, caller};
use crate::definitions::POOL;
use crate::evidence::{AdmissionChange, ClientRequest, ClientResponse, OperationOutcome, WorkflowChange};
use crate::rng::SimRng;
use crate::workflows::{
    FAILING_STEPS, FixedTask, LOAD_PERIOD_MS, LOCK_POOL, STEP_POOL, STEPS_MAX, ask_for_wave, draw, load,
    repairable, step_name,
};

/// Their tenant, which has no other clients in this profile.
const TENANT: &str = TENANTS[2];
/// The number of random workflows.
const RANDOM_TASKS: usize = 4;
/// The mean pause between two requests of a client, in ms.
const PAUSE_MS: u64 = 200;
/// How long a quota stays, in ms.
const QUOTA_PERIOD_MS: u64 = 2_000;
/// How many of the latest records are searched for something to retry.
const RECENT_RECORDS: usize = 300;

/// Runs the operator until the world heals.
pub(super) async fn operate(world: Rc<World>) {
    for (pool, capacity) in [(POOL, 2), (STEP_POOL, 2), (LOCK_POOL, 1)] {
        let put =
            ClientRequest::Hold(AdmissionChange::PutGate(ConcurrencyLimit::Pool(pool.into()), capacity));
        while world.healed().is_none()
            && !matches!(perform(&world, put.clone()).await, OperationOutcome::Done(_))
        {}
    }
    let mut tasks = Vec::new();
    while world.healed().is_none() {
        let request = world.context.draw(|rng| world.random_workflow_request(rng, &tasks));
        match (perform(&world, request.clone()).await, request) {
            (OperationOutcome::Done(ClientResponse::Tasks(created)), _) => tasks.extend(created),
            (OperationOutcome::Refused(_), _) => {}
            (_, ClientRequest::Delete(deleted)) => tasks.retain(|task| *task != deleted),
            _ => {}
        }
    }
}

/// Starts two incremental loads in every way until the world heals. The operator cancels and retries their runs.
pub(super) async fn run_loads(world: Rc<World>) {
    let mut tasks = Vec::new();
    while world.healed().is_none() {
        let past = world.context.wall().minus(Span::minutes(1));
        let range = (past.minus(Span(u64::from(2 * LOAD_PERIOD_MS))), past);
        let request = world.context.draw(|rng| match rng.below(4) {
            _ if tasks.len() < 2 => ClientRequest::Create(vec![load(tasks.is_empty())]),
            0 => ClientRequest::Backfill(rng.pick(&tasks), range, 1),
            1 => ClientRequest::Run(rng.pick(&tasks)),
            _ => ClientRequest::Publish(rng.below(2)),
        });

        if let OperationOutcome::Done(ClientResponse::Tasks(created)) = perform(&world, request).await {
            tasks.extend(created);
        }
        world.pause(world.context.draw(|rng| rng.pick(&[1, 8 * PAUSE_MS]))).await;
    }
}

/// Runs a workflow that often fails until the world heals, and repairs each run: it allows the failure, changes a value, or
/// skips steps.
pub(super) async fn repair(world: Rc<World>) {
    let version = |allows_failure| world.context.draw(|rng| repairable(allows_failure, rng));
    let mut created = None;
    for turn in (0..).take_while(|_| world.healed().is_none()) {
        let Some(task) = created else {
            let outcome = perform(&world, ClientRequest::Create(vec![version(false)])).await;
            if let OperationOutcome::Done(ClientResponse::Tasks(tasks)) = outcome {
                created = tasks.first().copied();
            }
            continue;
        };
        let OperationOutcome::Done(ClientResponse::Execution(run)) =
            perform(&world, ClientRequest::Run(task)).await
        else {
            continue;
        };

        let correct = |text: &str| ClientRequest::Workflow(WorkflowChange::Correct(run, text.into()));
        let update = |allows_failure| ClientRequest::Update(task, Box::new(version(allows_failure)));
        let skips =
            FAILING_STEPS.map(|step| ClientRequest::Workflow(WorkflowChange::Skip(run, step_name(step))));
        let requests = match turn % 4 {
            1 => vec![update(true), correct(r#"{"latest":true}"#), update(false)],
            2 => vec![correct(r#"{"parameters":{"mode":1}}"#)],
            _ => skips.to_vec(),
        };
        for (position, request) in requests.into_iter().enumerate() {
            // Some skips meet a step that is still being retried.
            if position > 0 || turn % 4 != 0 {
                await_end(&world, run).await;
            }
            perform(&world, request).await;
        }
    }
}

async fn await_end(world: &World, run: ExecutionId) {
    let is_open = || world.home(TENANT).ledger.borrow().state().execution(run).is_some();
    while world.healed().is_none() && is_open() {
        world.pause(PAUSE_MS).await;
    }
}

/// Decides approvals until the run ends, because some of them never expire.
pub(super) async fn approve(world: Rc<World>) {
    approve_in(world, TENANT).await;
}

/// As [`approve`], for any tenant.
pub(super) async fn approve_in(world: Rc<World>, tenant: &'static str) {
    while !world.over.get() {
        let decision = world.context.draw(|rng| {
            let execution = world.random_open_in(tenant, rng, |open| {
                matches!(open.rules.requirement, Requirement::Approval { .. })
            })?;
            let (is_granted, is_requester) = (rng.per_mille(700), rng.per_mille(300));
            let ledger = world.home(tenant).ledger.borrow();
            let approval = ledger.state().approval_of(ledger.state().execution(execution)?);
            let asks = approval.is_some_and(|it| !it.parameters.is_empty());
            let wave = (is_granted && asks && rng.per_mille(700)).then_some(1);
            rng.per_mille(500).then_some(WorkflowChange::Decide { execution, is_granted, is_requester, wave })
        });
        match decision {
            Some(decision) => drop(perform_in(&world, tenant, ClientRequest::Workflow(decision)).await),
            None => world.pause(2 * PAUSE_MS).await,
        }
    }
}

/// Changes the quota of open executions until the world heals. The last one stays, and all runs must end under it.
pub(super) async fn set_quotas(world: Rc<World>) {
    while world.healed().is_none() {
        let open_executions = world.context.draw(|rng| rng.pick(&[None, None, Some(6), Some(12), Some(24)]));
        let put = move |service: Service| async move {
            service
                .limit_service()
                .put_quota(&caller(None), TENANT, Quota { open_executions, ..Quota::default() })
                .await
        };
        // The log shows whether it was applied.
        world.call_home(TENANT, QUOTA_PERIOD_MS, move |service| put(service).boxed_local()).await;
        world.pause(QUOTA_PERIOD_MS).await;
    }
}

/// Sets, extends and ends quarantines in the tasks that have test results, in turn, until the world heals.
pub(super) async fn quarantine(world: Rc<World>) {
    for turn in (0..).take_while(|_| world.healed().is_none()) {
        world.pause(2 * PAUSE_MS).await;
        let tasks: Vec<TaskId> = {
            let ledger = world.home(TENANT).ledger.borrow();
            ledger.state().tasks().iter().filter(|it| it.activity.tests.is_some()).map(|it| it.id).collect()
        };
        let Some(&task) = tasks.get(turn % tasks.len().max(1)) else { continue };

        let change = move |service: Service| async move {
            let mut caller = caller(None);
            caller.principal.tenant = TENANT.into();
            let until = service.now().plus(Span::seconds(5));
            let body = format!(r#"{{"case": "a", "until": "{until}", "reason": "flaky"}}"#);
            let tests = service.test_result_service();
            if turn % 11 == 0 {
                tests.end_exemption(&caller, task, TargetName::Case("a".into())).await.ok()
            } else {
                tests.exempt(&caller, task, json::parse(body.as_bytes()).ok()?).await.ok().map(drop)
            }
        };
        // The log shows whether it was applied.
        world.call_home(TENANT, QUOTA_PERIOD_MS, move |service| change(service).boxed_local()).await;
    }
}

/// Fills or overdraws the tenant's account for a moment, again and again, by lowering its limit.
pub(super) async fn limit_memory(world: Rc<World>) {
    for percent in [100, 70].into_iter().cycle() {
        world.pause(2 * QUOTA_PERIOD_MS).await;
        if world.healed().is_some() {
            return;
        }
        let used = {
            let ledger = world.home(TENANT).ledger.borrow();
            ledger.state().memory_usage(ledger.state().tenant_number(TENANT)).total()
        };

        set_memory_limit(&world, Some(used * percent / 100)).await;
        world.pause(2 * PAUSE_MS).await;
        while !world.over.get() && !set_memory_limit(&world, None).await {
            world.pause(PAUSE_MS).await;
        }
    }
}

/// Returns whether the limit is in effect.
async fn set_memory_limit(world: &Rc<World>, bytes: Option<u64>) -> bool {
    let settings = MemorySettings::new(true, None, bytes);
    let put = move |service: Service| async move {
        service.limit_service().configure_memory(&caller(None), settings).await
    };
    world.call_home(TENANT, QUOTA_PERIOD_MS, move |service| put(service).boxed_local()).await;
    world.home(TENANT).ledger.borrow().state().memory_settings() == settings
}

/// Sends a request, and pauses.
async fn perform(world: &Rc<World>, request: ClientRequest) -> OperationOutcome {
    perform_in(world, TENANT, request).await
}

async fn perform_in(world: &Rc<World>, tenant: &'static str, request: ClientRequest) -> OperationOutcome {
    let number = world.issue(tenant, request, None);
    world.execute(number).await;
    world.pause(world.context.draw(|rng| rng.between(1, 2 * PAUSE_MS))).await;
    world.outcome(number)
}

impl World {
    fn random_workflow_request(&self, rng: &mut SimRng, tasks: &[TaskId]) -> ClientRequest {
        let Some((fixed, others)) = tasks.split_at_checked(FixedTask::ALL.len()) else {
            // Before an upgrade the cluster refuses joins, and no run would ever start.
            let knows_joins = self.ledger.borrow().state().supports(Capability::Scripts);
            let next = match FixedTask::ALL[tasks.len()] {
                FixedTask::Joins if !knows_joins => FixedTask::Release,
                next => next,
            };
            let mut definition = next.definition(tasks);
            if matches!(next, FixedTask::Release)
                && self.ledger.borrow().state().supports(Capability::ApprovalParameters)
            {
                ask_for_wave(&mut definition);
            }
            return ClientRequest::Create(vec![definition]);
        };
        let callable = &fixed[..=FixedTask::Procedure as usize];
        if others.len() < RANDOM_TASKS {
            return ClientRequest::Create(vec![draw(rng, others, callable)]);
        }
        let task = rng.pick(others);
        let request = match rng.below(54) {
            0 | 1 => self.update_of_quarantined(),
            2..=7 => None,
            8..=15 => Some(ClientRequest::Run(task)),
            16 | 17 => Some(ClientRequest::Update(task, Box::new(draw(rng, others, callable)))),
            18 => Some(ClientRequest::Delete(task)),
            19 | 20 => self.random_open(rng, |open| open.rules.is_workflow()).map(ClientRequest::CancelRun),
            21 | 22 => self.random_open(rng, |open| open.rules.is_workflow()).map(ClientRequest::Cancel),
            23 | 24 => self.random_open(rng, |open| open.id.is_step()).map(ClientRequest::Cancel),
            25..=27 => self.random_ended(rng, true, false).map(ClientRequest::Retry),
            28 => self.random_ended(rng, false, false).map(ClientRequest::Retry),
            40..=43 => Some(ClientRequest::Run(fixed[FixedTask::Pipeline as usize])),
            44 => Some(ClientRequest::Run(rng.pick(callable))),
            48..=53 => Some(ClientRequest::Run(fixed[FixedTask::Joins as usize])),
            45..=47 => self.random_open(rng, |open| open.callee().is_some()).map(ClientRequest::Cancel),
            some => {
                let from = (some < 33).then(|| step_name(rng.index(STEPS_MAX - 2)));
                let run = self.random_ended(rng, false, from.is_some());
                run.map(|run| ClientRequest::Workflow(WorkflowChange::Retry(run, from)))
            }
        };
        request.unwrap_or(ClientRequest::Run(fixed[FixedTask::Release as usize]))
    }

    /// Random updates seldom meet a task with a quarantine.
    fn update_of_quarantined(&self) -> Option<ClientRequest> {
        let ledger = self.home(TENANT).ledger.borrow();
        let mut tasks = ledger.state().tasks().iter();
        let task = tasks.find(|task| !task.activity.carryover.exemptions.all().is_empty())?;
        let mut definition = task.definition.open_definition().ok()?;
        definition.description = format!("after version {}", task.version);
        Some(ClientRequest::Update(task.id, Box::new(definition)))
    }

    fn random_open(&self, rng: &mut SimRng, is_wanted: impl Fn(&Execution) -> bool) -> Option<ExecutionId> {
        self.random_open_in(TENANT, rng, is_wanted)
    }

    fn random_open_in(
        &self,
        tenant: &'static str,
        rng: &mut SimRng,
        is_wanted: impl Fn(&Execution) -> bool,
    ) -> Option<ExecutionId> {
        let ledger = self.home(tenant).ledger.borrow();
        let tenant = ledger.state().tenant_number(tenant)?;
        let open =
            ledger.state().executions().values().filter(|open| open.tenant == tenant && is_wanted(open));
        let open: Vec<ExecutionId> = open.map(|open| open.id).collect();
        open.get(rng.index(open.len())).copied()
    }

    /// A step or a run that has ended recently.
    fn random_ended(&self, rng: &mut SimRng, is_step: bool, may_have_succeeded: bool) -> Option<ExecutionId> {
        let ledger = self.home(TENANT).ledger.borrow();
        let tenant = ledger.state().tenant_number(TENANT)?;
        let recent = ledger.records().iter().rev().filter(|record| record.header.tenant == tenant);
        let ended = recent.take(RECENT_RECORDS).filter_map(|record| match &record.event {
            Event::TaskCompleted { execution, .. } => may_have_succeeded.then_some(*execution),
            Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskSkipped { execution, .. } => Some(*execution),
            _ => None,
        });
        let ended: Vec<ExecutionId> = ended.filter(|id| id.is_step() == is_step).collect();
        ended.get(rng.index(ended.len())).copied()
    }
}

/// Calls the service, as the HTTP handlers do.
pub(super) async fn apply_change(
    service: &Service,
    mut caller: Caller,
    change: WorkflowChange,
) -> Result<ClientResponse, ServiceError> {
    match change {
        WorkflowChange::Retry(run, from) => {
            service.workflow_service().retry_whole_run(&caller, run, from.as_deref()).await?;
        }
        WorkflowChange::Correct(run, text) => {
            let node = json::parse(text.as_bytes()).expect("JSON");
            let correction = json::read::document(node, RetryCorrection::read).expect("a correction");
            service
                .correcting(correction)
                .await?
                .workflow_service()
                .retry_whole_run(&caller, run, None)
                .await?;
        }
        WorkflowChange::Skip(run, step) => {
            service.workflow_service().skip_step(&caller, run, &step, "simulated").await?;
        }
        WorkflowChange::Decide { execution, is_granted, is_requester, wave } => {
            if !is_requester {
                caller.principal.subject = "approver".into();
            }
            let body = wave.map(|wave| format!(r#"{{"parameters":{{"wave":{wave}}}}}"#));
            let node = body.as_ref().and_then(|body| json::parse(body.as_bytes()).ok());
            let input = decision(node).map_err(|faults| ServiceError::Invalid { faults })?;
            service.workflow_service().decide_approval(&caller, execution, is_granted, input).await?;
        }
    }
    Ok(ClientResponse::Changed)
}
