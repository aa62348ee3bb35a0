//! Fills the wheel's fire commands: with the quick tasks that it plans itself, and with those that the pool has planned.

use actix::fut::wrap_future;
use actix::{ActorFutureExt as _, AsyncContext as _, Context};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::state::ClusterState;

use super::{RunningWheel, WheelActor};
use crate::pool::Lane;
use crate::wheel::WheelDependencies;
use crate::wheel::planning::{Batch, Effort, PlanOutcome, catches_up};
use crate::wheel::pooled::{Fire, Piece};

/// Tasks planned per read of the state.
const PLAN_BATCH: usize = 256;
/// Retry delay for a task that cannot be planned.
const PLAN_RETRY_DELAY: Span = Span::minutes(1);
/// Retry delay for a task in which the pool found nothing due. It may await a correction.
const UNPLANNED_RETRY_DELAY: Span = Span(20);

impl WheelActor {
    /// Gives the pool a piece for each tenant that has slow tasks to plan.
    pub(super) fn plan_in_pool(&mut self, ctx: &mut Context<Self>) {
        let Some(RunningWheel { upkeep, pooled, timetables, .. }) = &mut self.running_wheel else { return };
        let WheelDependencies { replica, clock, pool, .. } = &self.dependencies;
        let now = clock.now();
        if upkeep.business_days.next().is_some_and(|next| next <= now) {
            replica.read(|state| {
                upkeep.business_days.step(state, now).into_iter().for_each(|task| pooled.add_unchecked(task))
            });
        }

        let epoch = self.epoch;
        while pooled.is_ready()
            && let Some(piece) = replica.read(|state| pooled.next_piece(state, timetables))
        {
            let pool = *pool;
            let clock = clock.clone();
            let tenant = piece.tenant_name.clone();
            let planning =
                async move { pool.run(Lane::Planning, &tenant, move || piece.plan(&*clock)).await };
            ctx.spawn(wrap_future(planning).map(move |mut piece: Piece, actor: &mut Self, ctx| {
                if actor.epoch == epoch
                    && let Some(wheel) = &mut actor.running_wheel
                {
                    wheel.pooled.finish(&mut piece, &mut wheel.timetables);
                    wheel.planned.extend(piece.fires);
                    wheel.upkeep.business_days.add(piece.corrections);
                    actor.turn(ctx);
                }
            }));
        }
    }
}

impl RunningWheel {
    /// Returns the planned tasks to the timers, because their plans would be outdated when the disk has space again.
    pub(super) fn discard_plans(&mut self, dependencies: &WheelDependencies) {
        for Fire { slot, .. } in self.planned.drain(..) {
            dependencies.replica.read(|replica| self.timers.release(slot, replica, Timestamp::MIN));
        }
    }

    pub(super) fn next_batch(&mut self, dependencies: &WheelDependencies, now: Timestamp) -> Batch {
        let mut batch = Batch::default();
        let monotonic = dependencies.clock.monotonic();
        while batch.remaining_capacity() > 0
            && let Some(Fire { slot, items }) = self.planned.pop_front()
        {
            let delay = match items.map(|items| batch.add(slot, &items)) {
                Some(PlanOutcome::Due) => continue,
                Some(_) => UNPLANNED_RETRY_DELAY,
                None => PLAN_RETRY_DELAY,
            };
            dependencies.replica.read(|state| self.timers.release(slot, state, now.plus(delay)));
        }
        while batch.remaining_capacity() > 0
            && !self.catching_up.is_empty()
            && self.rate_limiter.take(monotonic)
        {
            let slot = self.catching_up.pop_front();
            dependencies.replica.read(|state| slot.map(|slot| self.plan(&mut batch, slot, state, now)));
        }
        let mut more = true;
        while batch.remaining_capacity() > 0 && (more || !self.taken.is_empty()) {
            if self.taken.is_empty() {
                more =
                    self.timers.take_tasks(now, PLAN_BATCH.min(batch.remaining_capacity()), &mut self.taken);
            }
            dependencies.replica.read(|state| {
                while batch.remaining_capacity() > 0
                    && let Some(slot) = self.taken.pop_front()
                {
                    let late = state.tasks().get(slot).is_some_and(|task| catches_up(task, now));
                    if late && (!self.catching_up.is_empty() || !self.rate_limiter.take(monotonic)) {
                        self.catching_up.push_back(slot);
                    } else {
                        self.plan(&mut batch, slot, state, now);
                    }
                }
            });
        }
        batch
    }

    fn plan(&mut self, batch: &mut Batch, slot: u32, state: &ClusterState, now: Timestamp) {
        match batch.plan(slot, state, &mut self.timetables, now, Effort::Quick) {
            PlanOutcome::Due => {}
            PlanOutcome::Slow => {
                state.tasks().get(slot).into_iter().for_each(|task| self.pooled.add_due(task))
            }
            PlanOutcome::NotDue => self.timers.release(slot, state, now.plus(Span(1))),
            PlanOutcome::Failed => self.timers.release(slot, state, now.plus(PLAN_RETRY_DELAY)),
        }
    }
}
