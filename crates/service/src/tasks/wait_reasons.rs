//! Derives from the state what a task is currently waiting for.

use escapement_base::enum_names::EnumNames as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::dependencies::rules::chains::WorkflowRun;
use escapement_domain::executions::state::{Execution, Stage};
use escapement_domain::placement::{ConcurrencyLimit, WaitsFor};
use escapement_domain::starts::Hold;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::definition::Overlap;
use escapement_domain::tasks::scheduling_rules::{Requirement, Timing};
use escapement_domain::tasks::state::{Phase, Task};
use escapement_domain::workflows::Plan;
use escapement_schedule::jitter_of;

use super::hosts::obstacle;
use crate::context::caller::Caller;

/// Maximum open executions listed per task.
const EXECUTIONS_MAX: usize = 100;
const HELD: &str = "held until its task is resumed";
const WAITING_FOR_APPROVAL: &str = "waiting for an approval";

/// What an explanation calls an awaited task.
type NameOf<'a> = &'a dyn Fn(TaskId) -> String;

/// One reason for waiting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// A machine-readable code.
    pub reason: &'static str,
    /// A human-readable explanation.
    pub detail: String,
    /// The execution that waits, or is waited for.
    pub execution: Option<ExecutionId>,
}

impl Wait {
    fn of_task(reason: &'static str, detail: impl Into<String>) -> Self {
        Self { reason, detail: detail.into(), execution: None }
    }
}

/// Lists what a task and its open executions are waiting for; `next` is its next fire time.
pub(crate) fn waits(
    caller: &Caller,
    task: &Task,
    next: Option<Timestamp>,
    state: &ClusterState,
    now: Timestamp,
) -> Vec<Wait> {
    let name_of = |id| caller.name_by_id(state, task.tenant, id);
    let mut waits =
        vec![of_incomplete_date(task, state, &name_of).unwrap_or_else(|| of_phase(task, next, now))];
    if let Some((name, until)) = state.closed_calendar(task) {
        let detail = format!("{}: manual starts are refused, and other work waits", frozen(name, until));
        waits.insert(0, Wait::of_task("calendar", detail));
    }
    if state.is_held(task) {
        waits.insert(0, Wait::of_task("held", "held: no execution begins until the task is resumed"));
    }
    if state.security().is_disabled(task.tenant, &task.owner) {
        let detail = format!("its owner `{}` is disabled or revoked: no attempt starts", task.owner);
        waits.insert(0, Wait::of_task("owner_disabled", detail));
    }
    if let Some(pressure) = state.full_account(Some(task.tenant)) {
        let detail =
            format!("{pressure} of memory: new starts are refused, and recurring occurrences are skipped");
        waits.insert(0, Wait::of_task("quota", detail));
    }
    waits.extend(of_timers(task, state));
    let with_steps = |id: &ExecutionId| {
        std::iter::once(*id).chain(state.workflow_run(*id).into_iter().flat_map(WorkflowRun::open_steps))
    };
    let open = state.open_executions_of(task).flat_map(with_steps).filter_map(|id| state.execution(id));
    waits.extend(open.take(EXECUTIONS_MAX).map(|open| of_execution(open, task, state, &name_of)));
    if let Some((host, loan)) = state.loan_of(task) {
        let end = if loan.recalled_at.is_some() { "it returns its recalled loan, or until " } else { "" };
        let detail =
            format!("the host `{host}` starts its occurrences, connected or not, until {end}{}", loan.until);
        waits.push(Wait::of_task("instant", detail));
    } else if task.activity.open.is_empty() && task.phase() != Phase::Finished {
        waits.extend(missing_offer(task, state));
    }
    waits
}

/// The successes that a join by date or a rerun lacks.
fn of_incomplete_date(task: &Task, state: &ClusterState, name_of: NameOf<'_>) -> Option<Wait> {
    let rerun = state.pending_rerun(task.tenant, task.id);
    let purpose = if rerun.is_some() { ", to go on with a rerun" } else { "" };
    let (date, lacking) = rerun
        .or_else(|| state.incomplete_date(task.tenant, task.id).filter(|_| task.phase() == Phase::Active))?;
    let names = Vec::from_iter(lacking.into_iter().map(name_of));
    (!names.is_empty()).then(|| {
        Wait::of_task(
            "date",
            format!("waiting for `{}` to succeed for {date}{purpose}", names.join("` and `")),
        )
    })
}

fn of_timers(task: &Task, state: &ClusterState) -> Option<Wait> {
    let pending = state.pending_timers(task.tenant, task.id)?;
    let obstacle = state.timer_obstacle(task).map(|reason| format!("; none fires while {reason}"));
    let (count, first) = (pending.count(), pending.first()?.id().at);
    Some(Wait::of_task(
        "instant",
        format!("pending timers: {count}, the first at {first}{}", obstacle.unwrap_or_default()),
    ))
}

/// The first requirement of a task, or of its steps, that no worker or host satisfies.
fn missing_offer(task: &Task, state: &ClusterState) -> Option<Wait> {
    let requirements = if task.rules.is_workflow() {
        let steps = Plan::of_sealed(&task.definition).steps;
        steps.iter().map(|step| step.rules.requirement.clone()).collect()
    } else {
        vec![task.rules.requirement.clone()]
    };
    requirements.iter().find_map(|requirement| match requirement {
        // External workers do not register, so assume that one will come.
        Requirement::Queue(_) | Requirement::Approval { .. } | Requirement::Workflow { .. } => None,
        Requirement::Host(needs, _) if needs.selector.is_some() => {
            let (reason, detail) = obstacle(task.tenant, needs, state)?;
            Some(Wait::of_task(reason, format!("{detail}: an execution could not start now")))
        }
        _ if state.workers().values().any(|worker| worker.offers.satisfies(requirement.work())) => None,
        _ => {
            let detail = format!("no worker offers {}: an execution would wait", offer(requirement));
            Some(Wait::of_task("no_worker", detail))
        }
    })
}

const THROTTLED_RUN: &str = "further steps wait: the tenant is at its quota of open executions, at the limit on open steps, or beyond its memory limit";

fn of_phase(task: &Task, next: Option<Timestamp>, now: Timestamp) -> Wait {
    match (task.phase(), next) {
        (Phase::Paused, _) => Wait::of_task("paused", paused(task)),
        (Phase::Finished, _) if task.rules.listens.is_some() => {
            Wait::of_task("finished", "finished: it has run for its maximum number of events (max_runs)")
        }
        (Phase::Finished, _) => Wait::of_task("finished", "finished: it has no future occurrences"),
        (Phase::Active, Some(next)) => {
            let moved = task.next_moved().is_some_and(|(to, _)| to == next);
            let jitter = if moved { Span::ZERO } else { jitter_of(task.id, next, task.rules.jitter) };
            if next.plus(jitter) <= now {
                Wait::of_task("due", format!("the occurrence at {next} is due and about to be settled"))
            } else {
                Wait::of_task("instant", format!("waiting for its next occurrence, {next}"))
            }
        }
        (Phase::Active, None) if let Some(after) = &task.rules.after => {
            let many = if after.tasks.len() == 1 { "its predecessor" } else { "its predecessors" };
            Wait::of_task("after", format!("waiting for {many} to end"))
        }
        (Phase::Active, None) if let Some(listening) = &task.rules.listens => {
            let names = Vec::from_iter(listening.all().map(|event| &*event.name));
            Wait::of_task("event", format!("waiting for an event `{}`", names.join("` or `")))
        }
        (Phase::Active, None) if task.rules.has_timers => {
            Wait::of_task("trigger", "it runs when one of its timers is due")
        }
        (Phase::Active, None) if task.rules.timing == Timing::Unscheduled => {
            Wait::of_task("trigger", "it has no schedule and only runs when started manually")
        }
        (Phase::Active, None) => Wait::of_task(
            "suppressed",
            "its future occurrences are blocked by a calendar or were skipped manually",
        ),
    }
}

fn of_execution(open: &Execution, task: &Task, state: &ClusterState, name_of: NameOf<'_>) -> Wait {
    let next = match task.rules.overlap {
        _ if task.rules.has_timers => "timers fire regardless",
        Overlap::Skip if open.host().is_some() => "the next occurrence is skipped on this host while it runs",
        Overlap::Skip => "the next occurrence is skipped while it runs",
        Overlap::QueueOne | Overlap::QueueAll => "the next occurrence waits while it runs",
        Overlap::CancelRunning => "the next occurrence cancels it",
        Overlap::Allow => "the next occurrence runs concurrently",
    };
    let step = open.binding.as_ref().and_then(|binding| binding.step.as_deref());
    let (reason, detail) = match &open.stage {
        _ if let Some(wait) = before_queue(open, state, name_of) => wait,
        Stage::Held if step.is_some() && open.host().is_none() => {
            ("approval", WAITING_FOR_APPROVAL.to_owned())
        }
        Stage::Running(grant) if step.is_some() => {
            ("running", format!("attempt {} runs on {}", open.attempts, grant.holder))
        }
        Stage::RunningSteps { .. } if let Some(callee) = open.callee() => {
            ("running", format!("waiting for the execution that it called, {callee}"))
        }
        Stage::RunningSteps { .. } if state.is_run_throttled(open) => ("running", THROTTLED_RUN.to_owned()),
        Stage::RunningSteps { .. } => {
            ("running", format!("its steps run; {next} (overlap: {})", task.rules.overlap.word()))
        }
        Stage::Held => (
            "overlap",
            format!("waiting for an earlier execution to end (overlap: {})", task.rules.overlap.word()),
        ),
        Stage::Retrying { until } => ("retry", format!("waiting until {until} for its next attempt")),
        Stage::Running(grant) => {
            let attempt = open.attempts;
            (
                "running",
                format!(
                    "attempt {attempt} runs on {}; {next} (overlap: {})",
                    grant.holder,
                    task.rules.overlap.word()
                ),
            )
        }
        Stage::Queued => queued(open, state),
    };
    let step = step.map(|name| format!(" (step `{name}`)")).unwrap_or_default();
    Wait { reason, detail: format!("execution {}{step}: {detail}", open.id), execution: Some(open.id) }
}

fn frozen(calendar: &str, until: Timestamp) -> String {
    format!("frozen by the calendar `{calendar}` until at least {until}")
}

/// The hold that keeps an execution from beginning, from its next attempt, or from its next steps.
fn hold_on(open: &Execution, state: &ClusterState) -> Option<Hold> {
    state.hold_on(open).or_else(|| state.hold_on_run(open))
}

fn parked(open: &Execution, state: &ClusterState) -> Option<(&'static str, String)> {
    Some(match hold_on(open, state)? {
        Hold::Calendar { name, until } => ("calendar", frozen(&name, until)),
        _ => ("held", HELD.into()),
    })
}

/// The first part of a run, at any depth of calls, that waits for an approval, a hold or a calendar.
fn stalled_part(run: ExecutionId, state: &ClusterState) -> Option<(ExecutionId, Option<Hold>)> {
    let mut pending = vec![run];
    for _ in 0..EXECUTIONS_MAX {
        let Some(open) = state.execution(pending.pop()?) else { continue };
        let hold = hold_on(open, state);
        if hold.is_some() || state.approval_of(open).is_some() {
            return Some((open.id, hold));
        }
        let steps = state.workflow_run(open.id).into_iter().flat_map(WorkflowRun::open_steps);
        pending.extend(steps.take(EXECUTIONS_MAX).chain(open.callee()));
    }
    None
}

/// Explains the wait for an earlier run that is stalled. That run has begun, so no override overtakes it.
pub(crate) fn behind_stalled_run(open: &Execution, cluster_state: &ClusterState) -> Option<String> {
    if open.stage != Stage::Held || open.id.is_step() || open.is_delayed() {
        return None;
    }
    let task =
        cluster_state.task(open.tenant, open.task).filter(|task| task.rules.overlap != Overlap::Allow)?;
    let others = cluster_state.open_executions_of(task).take(EXECUTIONS_MAX);
    let run = others
        .filter_map(|id| cluster_state.execution(*id))
        .find(|other| other.takes_turns() && matches!(other.stage, Stage::RunningSteps { .. }))?
        .id;

    let (part, hold) = stalled_part(run, cluster_state)?;
    let Some(hold) = hold else {
        return Some(format!(
            "waiting for the earlier run {run}, which waits for an approval; decide it with `approve {part}` or `reject {part}`, or cancel that run"
        ));
    };
    let is_own = cluster_state.execution(part)?.task == task.id;
    let (state, remedy) = match hold {
        Hold::Calendar { name, until } => {
            (frozen(&name, until), format!("use `execution override-calendar {part} --reason REASON`"))
        }
        _ => (HELD.to_owned(), format!("resume the {}task", if is_own { "" } else { "called " })),
    };
    let subject = if is_own { "which".to_owned() } else { format!("whose call {part}") };
    Some(format!("waiting for the earlier run {run}, {subject} is {state}; cancel that run, or {remedy}"))
}

/// The waits that the stage does not show: for a hold, a calendar, a delay or a key, and after a worker handed it back.
fn before_queue(
    open: &Execution,
    state: &ClusterState,
    name_of: NameOf<'_>,
) -> Option<(&'static str, String)> {
    let options = open.options();
    match open.stage {
        _ if let Some(awaited) = state.awaited_by(open, name_of) => {
            let limit = open
                .rules
                .execution_timeout
                .map(|within| format!(", until {} at most", open.fired_at.plus(within)));
            Some(("wait", format!("waiting {awaited}{}", limit.unwrap_or_default())))
        }
        Stage::Retrying { until }
            if let Some(poll) = state.step_of(open).and_then(|(.., it)| it.step.poll()) =>
        {
            let end = open.fired_at.plus(poll.within);
            Some((
                "poll",
                format!(
                    "polling every {} until {end} at most; try {} is at {until}",
                    poll.every,
                    open.attempts + 1
                ),
            ))
        }
        _ if let Some(wait) = parked(open, state) => Some(wait),
        Stage::RunningSteps { .. } => {
            let callee = open.callee()?;
            let (reason, detail) = parked(state.execution(callee)?, state)?;
            Some((reason, format!("waiting for the execution that it called, {callee}, which is {detail}")))
        }
        Stage::Retrying { until }
            if state
                .restored_at(open.tenant)
                .is_some_and(|at| at.plus(open.rules.silence_timeout()) == until) =>
        {
            let cause = "a host may still run an attempt from before the restore or import";
            Some(("retry", format!("held until {until}, because {cause} (lost_after)")))
        }
        Stage::Retrying { .. } if let Some((host, until)) = state.awaited_host(open) => {
            Some(("retry", format!("waiting until {until} at most for `{host}`, which is unavailable")))
        }
        Stage::Retrying { .. }
            if options.is_returned && options.hand_backs.is_none() && state.runs_alone(open) =>
        {
            Some((
                "retry",
                format!("it was lost {} times, so it waits for a worker that has no other job", open.losses),
            ))
        }
        Stage::Retrying { until } if options.is_returned => {
            Some(("handed_back", format!("a worker handed it back; it is offered again at {until}")))
        }
        Stage::Held if let Some(delay) = options.delay => {
            Some(("delay", format!("delayed until {}", open.queued_at.plus(delay))))
        }
        Stage::Held if let Some(detail) = behind_stalled_run(open, state) => Some(("overlap", detail)),
        Stage::Held => {
            let key = options.key.as_ref()?;
            let task = state.task(open.tenant, open.task)?;
            let earlier = state.with_key(task, key).find(|other| other.stage != Stage::Held)?;
            Some(("key", format!("waiting for {} to end, which has the same key `{key}`", earlier.id)))
        }
        _ => None,
    }
}

/// Returns why a queued execution is waiting, as a code and an explanation.
pub(crate) fn queued(open: &Execution, state: &ClusterState) -> (&'static str, String) {
    if let Some(wait) = parked(open, state) {
        return wait;
    }
    if state.queue().is_suspended(open.tenant) {
        return ("tenant_paused", "waiting for its imported tenant to be resumed (`tenant resume`)".into());
    }
    let requirement = &open.rules.requirement;
    let offer = offer(requirement);
    let for_host = |needs| match obstacle(open.tenant, needs, state) {
        Some((reason, detail)) => (reason, format!("waiting for a host: {detail}")),
        None => ("queued", "waiting to be assigned to a host".to_owned()),
    };
    match state.queue().waits_for(open) {
        Some(WaitsFor::Worker) if let Some(needs) = requirement.host() => for_host(needs),
        Some(WaitsFor::Worker) if let Requirement::Queue(queue) = requirement => {
            ("queue", format!("waiting for a worker to lease it from the queue {queue}"))
        }
        Some(WaitsFor::Worker) => {
            let any_offers = state.workers().values().any(|worker| worker.offers.satisfies(requirement));
            let why = if any_offers { "those that do are drained or stopping" } else { "there is none" };
            ("no_worker", format!("waiting for a worker that offers {offer}: {why}"))
        }
        Some(WaitsFor::PausedQueue(queue)) => {
            ("queue_paused", format!("waiting for the queue `{queue}` to be resumed"))
        }
        Some(WaitsFor::Task(most)) => {
            let detail = format!("queued: its task already has {most} running (max_concurrent: {most})");
            ("max_concurrent", detail)
        }
        Some(WaitsFor::KeySlot(most)) => (
            "per_key",
            format!("queued: its key already has {most} running (per_key.max_concurrent: {most})"),
        ),
        Some(WaitsFor::KeyRate(rate)) => {
            ("per_key", format!("queued: its key has reached its rate (per_key.rate: {rate})"))
        }
        Some(WaitsFor::Rate { limit: gate, rate }) => {
            let (reason, name) = gate_name(&gate);
            (reason, format!("waiting for {name} (rate: {rate})"))
        }
        Some(WaitsFor::Minute(until)) => {
            let detail = format!(
                "waiting until {until}: its tenant has reached its limit for this minute (quota: fires_per_minute)"
            );
            ("quota", detail)
        }
        Some(WaitsFor::Breaker(target)) => {
            let detail = format!("waiting for `{target}`: its circuit breaker is open or half-open");
            ("breaker", detail)
        }
        Some(WaitsFor::Impossible { limit: gate, amount }) => {
            let (reason, name) = gate_name(&gate);
            (reason, format!("waiting for {amount} of {name}, which exceeds the total capacity"))
        }
        Some(WaitsFor::Gate(gate)) => {
            let (reason, name) = gate_name(&gate);
            (reason, format!("waiting for {name}"))
        }
        _ if let Some(needs) = requirement.host() => for_host(needs),
        _ if open.rules.is_workflow() => ("queued", "waiting for its turn to start".into()),
        _ => {
            let mut fit = state.workers().values().filter(|worker| worker.offers.satisfies(requirement));
            if fit.all(|worker| worker.free() == 0) {
                ("workers_busy", format!("queued: all workers that offer {offer} are busy"))
            } else {
                ("queued", "waiting to be assigned to a worker".into())
            }
        }
    }
}

/// Explains what an open execution is waiting for; `None` if it is running.
pub(crate) fn waiting_for(caller: &Caller, open: &Execution, state: &ClusterState) -> Option<String> {
    explain_wait(open, state, &|id| caller.name_by_id(state, open.tenant, id))
}

/// Whether [`waiting_for`] has an explanation.
pub(crate) fn is_waiting(open: &Execution, state: &ClusterState) -> bool {
    explain_wait(open, state, &|id| id.to_string()).is_some()
}

fn explain_wait(open: &Execution, state: &ClusterState, name_of: NameOf<'_>) -> Option<String> {
    match open.stage {
        _ if let Some((_, detail)) = before_queue(open, state, name_of) => Some(detail),
        Stage::Running(_) | Stage::RunningSteps { .. } => None,
        Stage::Held if open.id.is_step() && open.host().is_none() => Some(WAITING_FOR_APPROVAL.into()),
        Stage::Held => Some("waiting for an earlier execution of its task to end".into()),
        Stage::Retrying { until } => Some(format!("waiting until {until} for its next attempt")),
        Stage::Queued => Some(queued(open, state).1),
    }
}

/// Why an execution has not started, as a code and an explanation; `None` if it has, or if somebody chose the wait.
pub(crate) fn unchosen_wait(open: &Execution, state: &ClusterState) -> Option<(&'static str, String)> {
    // A wait for a task is chosen, so its name is never needed.
    let name_of = |id: TaskId| id.to_string();
    let wait = match open.stage {
        Stage::Running(_) | Stage::RunningSteps { .. } | Stage::Retrying { .. } => return None,
        _ if let Some(wait) = before_queue(open, state, &name_of) => wait,
        Stage::Held if open.id.is_step() && open.host().is_none() => return None,
        Stage::Held => ("overlap", explain_wait(open, state, &name_of)?),
        Stage::Queued => queued(open, state),
    };
    let chosen = ["wait", "delay", "held", "calendar", "tenant_paused", "queue_paused", "host_drained"];
    (!chosen.contains(&wait.0)).then_some(wait)
}

pub(crate) fn gate_name(gate: &ConcurrencyLimit) -> (&'static str, String) {
    match gate {
        ConcurrencyLimit::Pool(name) => ("pool", format!("the pool `{name}`")),
        ConcurrencyLimit::Label(label) => ("limit", format!("a slot under the limit on the label `{label}`")),
        ConcurrencyLimit::Queue(queue) => ("limit", format!("a slot under the limit on the queue `{queue}`")),
        ConcurrencyLimit::Tenant => ("limit", "a slot under the limit on the whole tenant".into()),
    }
}

/// Names the capability that a requirement needs.
pub(crate) fn offer(requirement: &Requirement) -> String {
    match requirement {
        Requirement::Builtin => "built-in operations".into(),
        Requirement::Http => "HTTP calls".into(),
        Requirement::Process(program) => format!("the program {program}"),
        Requirement::Queue(queue) => format!("the queue {queue}"),
        Requirement::Container(image, _) => format!("the image {image}"),
        Requirement::Workspace { works, .. } => works.iter().map(offer).collect::<Vec<_>>().join(" and "),
        Requirement::Host(..) | Requirement::Scripts(..) | Requirement::Reboot(..) => {
            offer(requirement.work())
        }
        Requirement::Workflow { .. } => "workflows".into(),
        Requirement::Approval { .. } => "approvals".into(),
    }
}

fn paused(task: &Task) -> String {
    let terms = &task.activity.pause;
    let why = terms.reason.as_ref().map_or_else(String::new, |reason| format!(" ({reason})"));
    match terms.until {
        Some(until) => format!("paused until {until}{why}"),
        None => format!("paused{why}: resume it to let it fire"),
    }
}
