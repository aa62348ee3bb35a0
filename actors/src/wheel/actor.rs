//! The timer wheel actor. It follows leadership changes and applied entries, sleeps, and proposes.
//!
//! Does not contain: what is due and when, which is in `timers` and `planning`.

mod batches;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::fut::wrap_future;
use actix::{Actor, ActorFutureExt, AsyncContext, Context, SpawnHandle, StreamHandler};
use escapement_base::codec::Since;
use escapement_base::limits::WAITS_PER_COMMAND_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::{Command, Origin, Request};
use escapement_domain::messages::event::{CorrectionEvent, Event};
use escapement_domain::messages::record::Record;
use escapement_domain::messages::response::{Accepted, CommandResponse};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::Task;
use escapement_domain::tenants::shard::ShardFact;
use escapement_domain::timers::TimerRequest;
use futures::stream;
use tokio::sync::watch;

use super::filling::{Filled, fill};
use super::planning::Batch;
use super::pooled::{Fire, PooledPlanning};
use super::rate_limit::CatchUpLimiter;
use super::timers::{ExecutionWait, Timers};
use super::timetables::Timetables;
use super::upkeep::Upkeep;
use super::{WheelCounters, WheelDependencies, replanning, rewinding};
use crate::intent::SubmitError;
use crate::local_replica::Applied;
use crate::ports::{Leadership, leadership_changes};
use crate::supervisor::Lifeline;

/// Maximum fire commands in flight.
const FIRES_IN_FLIGHT_MAX: usize = 4;
/// Maximum commands for expired waits in flight.
const WAITS_IN_FLIGHT_MAX: usize = 2;
/// The longest sleep, in case wall time jumps.
const SLEEP_MAX: Span = Span::seconds(1);
/// Retry delay for a task whose fire was committed but changed nothing.
const STUCK_RETRY_DELAY: Span = Span::seconds(1);
/// Retry delay for a task whose fire the budget of the entry may have left out.
const METERED_RETRY_DELAY: Span = Span(20);
/// Poll interval of the rate limiter during catch-up.
const CATCH_UP_POLL: Span = Span(10);
/// Poll interval while work is due but the disk is full.
const DISK_FULL_POLL: Span = Span(100);
/// Initial backoff after a proposal without a response.
const RETRY_DELAY_MIN_MS: u64 = 20;
/// Maximum backoff after a proposal without a response.
const RETRY_DELAY_MAX_MS: u64 = 1_000;

/// See the [module](super).
pub(super) struct WheelActor {
    dependencies: WheelDependencies,
    counters: Arc<WheelCounters>,
    leadership: watch::Receiver<Leadership>,
    /// When this node was started.
    started_at: Timestamp,
    /// Incremented on each leadership change and refill. Work started in an earlier epoch is ignored.
    epoch: u64,
    running_wheel: Option<RunningWheel>,
    _lifeline: Lifeline,
}

/// The state of a running wheel.
struct RunningWheel {
    term: u64,
    timers: Timers,
    timetables: Timetables,
    upkeep: Upkeep,
    /// Taken from the timers and not planned yet.
    taken: VecDeque<u32>,
    /// Taken, and waiting for the catch-up rate limiter.
    catching_up: VecDeque<u32>,
    rate_limiter: CatchUpLimiter,
    pooled: PooledPlanning,
    /// Taken, planned in the pool, and not proposed yet.
    planned: VecDeque<Fire>,
    fires_in_flight: usize,
    waits_in_flight: usize,
    upkeep_in_flight: bool,
    /// Whether a command that fires the timers of clients is in flight.
    timers_in_flight: bool,
    failures: u32,
    /// On the monotonic clock.
    paused_until: Duration,
    alarm: Option<(Timestamp, SpawnHandle)>,
    records: Option<SpawnHandle>,
    /// Background tasks that replan schedules.
    background: Vec<SpawnHandle>,
}

impl WheelActor {
    pub(super) fn new(
        dependencies: WheelDependencies,
        counters: Arc<WheelCounters>,
        started_at: Timestamp,
        lifeline: Lifeline,
    ) -> Self {
        let leadership = dependencies.log.leadership();
        Self {
            dependencies,
            counters,
            leadership,
            started_at,
            epoch: 0,
            running_wheel: None,
            _lifeline: lifeline,
        }
    }

    fn leads(&self, term: u64) -> bool {
        let leadership = *self.leadership.borrow();
        leadership.leading && leadership.term == term
    }

    fn stop(&mut self, ctx: &mut Context<Self>) {
        self.epoch += 1;
        self.counters.turning.store(false, Ordering::Relaxed);
        if let Some(running_wheel) = self.running_wheel.take() {
            let handles =
                running_wheel.records.into_iter().chain(running_wheel.alarm.map(|(_, handle)| handle));
            let handles = handles.chain(running_wheel.background);
            for handle in handles {
                ctx.cancel_future(handle);
            }
        }
    }

    /// Fills the wheel for a term and starts it.
    fn begin(&mut self, term: u64, ctx: &mut Context<Self>) {
        self.stop(ctx);
        let epoch = self.epoch;
        let filled = fill(self.dependencies.clone(), self.leadership.clone(), term, self.started_at);
        ctx.spawn(wrap_future(filled).map(move |filled, actor: &mut Self, ctx| {
            if let Some(filled) = filled
                && actor.epoch == epoch
                && actor.leads(term)
            {
                actor.start_running(term, filled, ctx);
            }
        }));
    }

    fn start_running(&mut self, term: u64, filled: Filled, ctx: &mut Context<Self>) {
        let records = ctx.add_stream(stream::unfold(filled.records, |mut records| async move {
            records.recv().await.map(|applied| (applied, records))
        }));
        tracing::info!(term, timers = filled.timers.len(), "scheduler started");
        self.running_wheel = Some(RunningWheel {
            term,
            timers: filled.timers,
            timetables: Timetables::default(),
            upkeep: self.dependencies.replica.read(|state| {
                Upkeep::new(state, filled.pauses, filled.expiries, self.dependencies.clock.monotonic())
                    .with_window_divisor(self.dependencies.clock.window_divisor())
            }),
            taken: VecDeque::new(),
            catching_up: VecDeque::new(),
            rate_limiter: CatchUpLimiter::new(self.dependencies.clock.monotonic()),
            pooled: PooledPlanning::default(),
            planned: VecDeque::new(),
            fires_in_flight: 0,
            waits_in_flight: 0,
            upkeep_in_flight: false,
            timers_in_flight: false,
            failures: 0,
            paused_until: Duration::ZERO,
            alarm: None,
            records: Some(records),
            background: Vec::new(),
        });
        self.counters.turning.store(true, Ordering::Relaxed);
        let planning = replanning::keep_planned(self.dependencies.clone(), self.leadership.clone(), term);
        let setting_back = rewinding::set_back(self.dependencies.clone(), self.leadership.clone(), term);
        let background = [ctx.spawn(wrap_future(planning)), ctx.spawn(wrap_future(setting_back))];
        if let Some(running_wheel) = &mut self.running_wheel {
            running_wheel.background = background.into();
        }
        self.turn(ctx);
    }

    /// Proposes whatever is due, and sleeps until more is.
    fn turn(&mut self, ctx: &mut Context<Self>) {
        let Some(term) = self.running_wheel.as_ref().map(|running_wheel| running_wheel.term) else { return };
        if !self.leads(term) {
            return;
        }
        let paused = self
            .running_wheel
            .as_ref()
            .is_some_and(|running_wheel| self.dependencies.clock.monotonic() < running_wheel.paused_until);
        if !paused {
            self.propose_fires(ctx);
            self.propose_timers(ctx);
            self.propose_waits(ctx);
            self.propose_upkeep(ctx);
            self.plan_in_pool(ctx);
        }
        self.set_alarm(ctx);
        if let Some(running_wheel) = &self.running_wheel {
            let timers = running_wheel.timers.len();
            if self.counters.timers.swap(timers, Ordering::Relaxed) != timers {
                self.dependencies.observer.timers(timers);
            }
        }
    }

    fn propose_fires(&mut self, ctx: &mut Context<Self>) {
        if self.dependencies.disk_space.is_exhausted() {
            self.running_wheel.iter_mut().for_each(|wheel| wheel.discard_plans(&self.dependencies));
            return;
        }
        loop {
            let now = self.dependencies.clock.now();
            let Some(running_wheel) = &mut self.running_wheel else { return };
            if running_wheel.fires_in_flight >= FIRES_IN_FLIGHT_MAX {
                return;
            }
            let Batch { items, tasks, moved } = running_wheel.next_batch(&self.dependencies, now);
            if !moved.is_empty() {
                running_wheel.fires_in_flight += 1;
                self.propose(Request::FireMoved(moved.clone()), ctx, move |actor, response, _| {
                    actor.on_moved_response(&moved, response);
                });
            }
            if items.is_empty() {
                return;
            }
            let Some(running_wheel) = &mut self.running_wheel else { return };
            running_wheel.fires_in_flight += 1;
            self.counters.batches.fetch_add(1, Ordering::Relaxed);
            let instants = items.iter().filter(|item| item.passed.is_none()).map(|item| item.due).collect();
            let fire = FireInFlight { tasks, instants };
            self.propose(Request::Fire(items), ctx, move |actor, response, _| {
                actor.on_fires_response(&fire, response);
            });
        }
    }

    /// When the next timer of a client can be proposed.
    fn next_timer(&self) -> Option<Timestamp> {
        let is_blocked =
            self.running_wheel.as_ref()?.timers_in_flight || self.dependencies.disk_space.is_exhausted();
        if is_blocked { None } else { self.dependencies.replica.read(ClusterState::next_timer) }
    }

    fn propose_timers(&mut self, ctx: &mut Context<Self>) {
        let until = self.dependencies.clock.now();
        let Some(first) = self.next_timer().filter(|first| *first <= until) else { return };
        self.running_wheel.iter_mut().for_each(|wheel| wheel.timers_in_flight = true);
        self.propose(Request::Timer(TimerRequest::Fire { until }, Since), ctx, move |actor, response, _| {
            actor.running_wheel.iter_mut().for_each(|wheel| wheel.timers_in_flight = false);
            if let Ok(CommandResponse { outcome: Ok(Accepted::Settled { fired: fired @ 1.., .. }), .. }) =
                response
            {
                actor.counters.fired.fetch_add(fired.into(), Ordering::Relaxed);
                actor.dependencies.observer.fired(fired, &[actor.dependencies.clock.now().since(first)]);
            }
            actor.update_backoff(response.err());
        });
    }

    fn propose_waits(&mut self, ctx: &mut Context<Self>) {
        loop {
            let now = self.dependencies.clock.now();
            let Some(running_wheel) = &mut self.running_wheel else { return };
            if running_wheel.waits_in_flight >= WAITS_IN_FLIGHT_MAX {
                return;
            }
            let timers = &mut running_wheel.timers;
            let waits =
                self.dependencies.replica.read(|state| timers.take_waits(now, WAITS_PER_COMMAND_MAX, state));
            if waits.is_empty() {
                return;
            }
            running_wheel.waits_in_flight += 1;
            self.propose(Request::WaitsOver(waits.clone()), ctx, move |actor, response, _| {
                actor.on_waits_response(&waits, response);
            });
        }
    }

    fn propose_upkeep(&mut self, ctx: &mut Context<Self>) {
        let now = self.dependencies.clock.now();
        let monotonic = self.dependencies.clock.monotonic();
        let Some(running_wheel) = &mut self.running_wheel else { return };
        if running_wheel.upkeep_in_flight {
            return;
        }
        let upkeep = &mut running_wheel.upkeep;
        let wanted = self.dependencies.replica.read(|state| upkeep.wanted(state, now, monotonic));
        let Some(request) = wanted else { return };
        running_wheel.upkeep_in_flight = true;
        self.propose(request, ctx, |actor, response, _| {
            actor.update_backoff(response.err());
            if let Some(running_wheel) = &mut actor.running_wheel {
                running_wheel.upkeep_in_flight = false;
            }
        });
    }

    /// Stamps and proposes. The callback is not called if this node is no longer the leader in this term.
    fn propose(
        &mut self,
        request: Request,
        ctx: &mut Context<Self>,
        on_response: impl FnOnce(&mut Self, Result<CommandResponse, SubmitError>, &mut Context<Self>) + 'static,
    ) {
        let epoch = self.epoch;
        let logged = self.dependencies.replica.read(ClusterState::log_time);
        let request = self.dependencies.replica.with_schedules(&Origin::Scheduler, request);
        let proposed = match self.dependencies.clocks.stamp(logged) {
            Ok(stamp) => {
                self.dependencies.log.propose(Command { stamp, origin: Origin::Scheduler, request }.encode())
            }
            Err(error) => Box::pin(std::future::ready(Err(error))),
        };
        ctx.spawn(wrap_future(proposed).map(move |response, actor: &mut Self, ctx| {
            if actor.epoch == epoch {
                on_response(actor, response, ctx);
                actor.turn(ctx);
            }
        }));
    }

    fn on_fires_response(&mut self, fire: &FireInFlight, response: Result<CommandResponse, SubmitError>) {
        let still_due = |task: &Task, first| task.next == Some(first);
        let fired = self.release_tasks(&fire.tasks, &response, still_due);
        // If all were skipped or already settled, there is no lateness to report.
        if fired > 0 {
            let now = self.dependencies.clock.now();
            let lateness: Vec<Span> = fire.instants.iter().map(|instant| now.since(*instant)).collect();
            self.dependencies.observer.fired(fired, &lateness);
        }
        self.update_backoff(response.err());
    }

    fn on_moved_response(
        &mut self,
        moved: &[(u32, Timestamp)],
        response: Result<CommandResponse, SubmitError>,
    ) {
        let still_due = |task: &Task, at| task.next_moved().is_some_and(|(_, first)| first == at);
        self.release_tasks(moved, &response, still_due);
        self.update_backoff(response.err());
    }

    /// Returns the tasks of a completed fire proposal to the timers. A task that is `still_due` after a
    /// committed fire is delayed. Returns how many fired.
    fn release_tasks(
        &mut self,
        tasks: &[(u32, Timestamp)],
        response: &Result<CommandResponse, SubmitError>,
        still_due: impl Fn(&Task, Timestamp) -> bool,
    ) -> u32 {
        let now = self.dependencies.clock.now();
        let Some(running_wheel) = &mut self.running_wheel else { return 0 };
        running_wheel.fires_in_flight -= 1;
        let timers = &mut running_wheel.timers;
        let has_settled = matches!(
            response,
            Ok(CommandResponse { outcome: Ok(Accepted::Settled { fired, passed_over, .. }), .. })
                if *fired > 0 || *passed_over > 0
        );
        self.dependencies.replica.read(|state| {
            for (slot, instant) in tasks {
                let unchanged =
                    state.tasks().get(*slot).filter(|task| response.is_ok() && still_due(task, *instant));
                let delay = unchanged.map(|task| {
                    if has_settled || state.meters_starts_of(task) {
                        METERED_RETRY_DELAY
                    } else {
                        STUCK_RETRY_DELAY
                    }
                });
                timers.release(*slot, state, delay.map_or(Timestamp::MIN, |delay| now.plus(delay)));
            }
        });
        let Ok(CommandResponse { outcome: Ok(Accepted::Settled { fired, .. }), .. }) = response else {
            return 0;
        };
        self.counters.fired.fetch_add(u64::from(*fired), Ordering::Relaxed);
        *fired
    }

    fn on_waits_response(&mut self, waits: &[ExecutionWait], response: Result<CommandResponse, SubmitError>) {
        let now = self.dependencies.clock.now();
        let Some(running_wheel) = &mut self.running_wheel else { return };
        running_wheel.waits_in_flight -= 1;
        let earliest = if response.is_ok() { now.plus(STUCK_RETRY_DELAY) } else { Timestamp::MIN };
        let timers = &mut running_wheel.timers;
        self.dependencies.replica.read(|state| timers.release_waits(waits, state, earliest));
        self.update_backoff(response.err());
    }

    /// Backs off exponentially after a proposal without a response.
    fn update_backoff(&mut self, error: Option<SubmitError>) {
        let Some(running_wheel) = &mut self.running_wheel else { return };
        let Some(error) = error else {
            running_wheel.failures = 0;
            return;
        };
        let pause = (RETRY_DELAY_MIN_MS << running_wheel.failures.min(16)).min(RETRY_DELAY_MAX_MS);
        running_wheel.failures += 1;
        running_wheel.paused_until = self.dependencies.clock.monotonic() + Duration::from_millis(pause);
        self.counters.failed.fetch_add(1, Ordering::Relaxed);
        self.dependencies.observer.proposal_failed(&error);
        tracing::debug!(%error, pause, "no response to a scheduler proposal; recomputing due work from the state");
    }

    fn set_alarm(&mut self, ctx: &mut Context<Self>) {
        let next_timer = self.next_timer();
        let now = self.dependencies.clock.now();
        let pause = self.running_wheel.as_ref().map_or(Duration::ZERO, |running_wheel| {
            running_wheel.paused_until.saturating_sub(self.dependencies.clock.monotonic())
        });
        let Some(running_wheel) = &mut self.running_wheel else { return };
        let deadline = running_wheel.timers.next_deadline().unwrap_or(Timestamp::MAX);
        // Due work that was not proposed either waits for a response, which runs the wheel again, or became
        // due since the last check and is checked again.
        let full = running_wheel.fires_in_flight >= FIRES_IN_FLIGHT_MAX
            || running_wheel.waits_in_flight >= WAITS_IN_FLIGHT_MAX;
        let disk_full = self.dependencies.disk_space.is_exhausted();
        let deadline = match deadline <= now {
            true if disk_full => now.plus(DISK_FULL_POLL),
            true if full => Timestamp::MAX,
            _ => deadline,
        };
        let upkeep = self.dependencies.replica.read(|state| running_wheel.upkeep.next(state));
        let upkeep = upkeep.filter(|_| !running_wheel.upkeep_in_flight);
        let deadline = upkeep.into_iter().chain(next_timer).fold(deadline, Timestamp::min);
        let mut wait = deadline.since(now).0.clamp(1, SLEEP_MAX.0);
        if !running_wheel.catching_up.is_empty() {
            wait = wait.min(CATCH_UP_POLL.0);
        }
        if !pause.is_zero() {
            wait = u64::try_from(pause.as_millis()).unwrap_or(SLEEP_MAX.0) + 1;
        }
        let wanted = now.plus(Span(wait));
        if let Some((set, handle)) = running_wheel.alarm {
            if set > now && set <= wanted {
                return;
            }
            ctx.cancel_future(handle);
        }
        let alarm = wrap_future(self.dependencies.clock.sleep_until(wanted));
        let handle = ctx.spawn(alarm.map(|(), actor: &mut Self, ctx: &mut Context<Self>| {
            // actix still runs a cancelled future that is ready in the same poll. If that cleared the alarm
            // which replaced it, both would rearm for ever.
            let Some(running_wheel) = &mut actor.running_wheel else { return };
            if running_wheel.alarm.take_if(|(_, handle)| *handle == ctx.handle()).is_some() {
                actor.turn(ctx);
            }
        }));
        running_wheel.alarm = Some((wanted, handle));
    }
}

/// The contents of a fire command, kept for its response.
struct FireInFlight {
    tasks: Vec<(u32, Timestamp)>,
    instants: Vec<Timestamp>,
}

impl Actor for WheelActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.add_stream(leadership_changes(self.leadership.clone()));
    }
}

impl StreamHandler<Leadership> for WheelActor {
    fn handle(&mut self, leadership: Leadership, ctx: &mut Self::Context) {
        self.dependencies.observer.leadership(leadership);
        let running_wheel =
            self.running_wheel.as_ref().is_some_and(|running_wheel| running_wheel.term == leadership.term);
        match leadership.leading {
            true if running_wheel => {}
            true => self.begin(leadership.term, ctx),
            false => self.stop(ctx),
        }
    }

    /// The log ended: the node stops.
    fn finished(&mut self, ctx: &mut Self::Context) {
        self.stop(ctx);
    }
}

impl StreamHandler<Applied> for WheelActor {
    fn handle(&mut self, applied: Applied, ctx: &mut Self::Context) {
        let Some(running_wheel) = &mut self.running_wheel else { return };
        let needs_refill = |record: &Record| {
            matches!(record.event, Event::Corrected(CorrectionEvent::Clock { .. }))
                || matches!(record.event.shard_fact(), Some(ShardFact::Installed { .. }))
        };
        // All deadlines may have changed.
        if applied.restored || applied.records.iter().any(needs_refill) {
            let term = running_wheel.term;
            self.begin(term, ctx);
            return;
        }
        let RunningWheel { upkeep, timers, .. } = running_wheel;
        self.dependencies.replica.read(|state| upkeep.follow(timers, &applied.records, state));
        self.turn(ctx);
    }

    fn finished(&mut self, _: &mut Self::Context) {}
}
