//! The administrator who moves a tenant back and forth, and aborts some of the moves on either side.

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::state::CLUSTER_TENANT;
use escapement_domain::tasks::definition::{Definition, Overlap, Retry};
use escapement_domain::tenants::shard::{Location, Place, Residency};
use escapement_schedule::trigger::Trigger;
use escapement_service::Service;
use futures::FutureExt;

use super::Clusters;
use crate::definitions::{Behaviour, call};
use crate::evidence::{ClientRequest, ClientResponse, OperationOutcome};
use crate::shards::NAMES;
use crate::world::World;
use crate::world::clients::caller;

/// The timeout of a request, and the pause before it is repeated, in ms.
const REQUEST_TIMEOUT_MS: u64 = 3_000;
const RETRY_DELAY_MS: u64 = 500;
/// The poll interval for a step of a move, in ms: short enough to act between handover and takeover.
const POLL_MS: u64 = 10;
/// The pause between the faults and the last moves, in ms.
const CALM_AFTER_MS: u64 = 15_000;
/// The pause between the last two moves, in ms.
const LAST_STAY_MS: u64 = 8_000;
/// How long a move may take without faults, in ms. It waits for the attempts on the source.
const MOVED_WITHIN_MS: u64 = 45_000;
/// The duration of the job that is started before a move and cancelled after it, in ms.
const LONG_JOB_MS: u64 = 12_000;

#[derive(Clone, Copy, Debug)]
enum MoveRequest {
    Start,
    Abort,
}

/// See the module.
#[derive(Clone, Copy)]
pub(super) struct TenantMover<'a> {
    pub(super) clusters: &'a Clusters,
    pub(super) tenant: &'static str,
}

impl<'a> TenantMover<'a> {
    /// Moves the tenant until the clusters heal, then to the second one, and back.
    pub(super) async fn run(self, has_long_job: bool) {
        let world = self.world();
        let mut job = None;
        loop {
            let next = world.context.now() + world.context.draw(|rng| rng.between(3_000, 20_000));
            self.wait_for(|| world.context.now() >= next).await;
            if world.healed().is_some() {
                break;
            }
            if has_long_job && job.is_none() {
                job = self.create_long_job().await;
            }
            self.move_once(job).await;
        }
        for (target, pause_ms) in [(1, CALM_AFTER_MS), (0, LAST_STAY_MS)] {
            world.pause(pause_ms).await;
            let deadline = world.context.now() + MOVED_WITHIN_MS;
            while self.resting_on() != Some(target) {
                if world.context.now() > deadline {
                    let states = [self.residency(0), self.residency(1)];
                    return world.violate(
                        "move-ends",
                        format!(
                            "{} has not reached {} without faults: {states:?}",
                            self.tenant, NAMES[target]
                        ),
                    );
                }
                // An interrupted move must end without another request.
                if self.resting_on().is_some() {
                    self.request(1 - target, MoveRequest::Start).await;
                }
                world.pause(RETRY_DELAY_MS).await;
            }
        }
    }

    async fn move_once(self, job: Option<TaskId>) {
        let world = self.world();
        let Some(source) = (0..2).find(|side| self.is_on(*side)) else { return };
        let target = 1 - source;
        let running = self.start_long_job(job).await;
        let is_copying = || matches!(self.residency(source).place, Place::Copying(_));
        self.request(source, MoveRequest::Start).await;
        match world.context.draw(|rng| rng.below(10)) {
            0 | 1 => {
                world.pause(world.context.draw(|rng| rng.below(300))).await;
                self.request(source, MoveRequest::Abort).await;
            }
            2 => {
                self.wait_for(|| !is_copying() || matches!(self.residency(target).place, Place::Arriving(_)))
                    .await;
                self.request(target, MoveRequest::Abort).await;
            }
            // This races with the takeover. If it wins, the source must take the tenant back.
            3 | 4 => {
                self.wait_for(|| !is_copying()).await;
                self.request(target, MoveRequest::Abort).await;
            }
            _ => {}
        }
        // The next move may be requested while this one still relays results.
        self.wait_for(|| self.is_on(target) || self.is_on(source) && !is_copying()).await;
        if let Some(execution) = running {
            self.perform(ClientRequest::Cancel(execution)).await;
        }
    }

    async fn create_long_job(self) -> Option<TaskId> {
        let action = call(Behaviour { takes_ms: LONG_JOB_MS, fails_per_mille: 0 });
        let job = Definition {
            overlap: Overlap::Allow,
            retry: Retry::NONE,
            ..Definition::new("simulated", Trigger::Manual, action)
        };
        let ClientResponse::Tasks(tasks) = self.perform(ClientRequest::Create(vec![job])).await? else {
            return None;
        };
        tasks.first().copied()
    }

    async fn start_long_job(self, job: Option<TaskId>) -> Option<ExecutionId> {
        let ClientResponse::Execution(execution) = self.perform(ClientRequest::Run(job?)).await? else {
            return None;
        };
        Some(execution)
    }

    async fn perform(self, request: ClientRequest) -> Option<ClientResponse> {
        let number = self.world().issue(self.tenant, request, None);
        self.clusters[0].execute(number).await;
        let OperationOutcome::Done(response) = self.world().outcome(number) else { return None };
        Some(response)
    }

    async fn request(self, side: usize, request: MoveRequest) {
        let (cluster, tenant) = (&self.clusters[side], self.tenant);
        let mut administrator = caller(None);
        administrator.principal.tenant = CLUSTER_TENANT.into();
        let serve = move |service: Service| {
            async move {
                let shards = service.shard_service();
                match request {
                    MoveRequest::Start => shards.start_move(&administrator, tenant, NAMES[1 - side]).await,
                    MoveRequest::Abort => shards.abort_move(&administrator, tenant).await,
                }
            }
            .boxed_local()
        };
        let response = cluster.call(REQUEST_TIMEOUT_MS, serve).await;
        cluster.context.note(&[73, side as u64, request as u64], || {
            cluster.labelled(format!("{request:?} the move of {tenant}: {response:?}"))
        });
    }

    /// Waits until a condition holds or the clusters heal.
    async fn wait_for(self, condition: impl Fn() -> bool) {
        while self.world().healed().is_none() && !condition() {
            self.world().pause(POLL_MS).await;
        }
    }

    /// The cluster that has the tenant, if neither has anything left to do for a move.
    fn resting_on(self) -> Option<usize> {
        let is_resting = [self.residency(0), self.residency(1)].into_iter().all(|residency| {
            matches!(residency.place, Place::Here | Place::Elsewhere(_))
                && residency.failure.is_none_or(|failure| failure.uninformed.is_none())
        });
        (0..2).find(|side| is_resting && self.is_on(*side))
    }

    fn is_on(self, side: usize) -> bool {
        self.clusters[side].location(self.tenant) == Location::Here
    }

    fn residency(self, side: usize) -> Residency {
        self.clusters[side]
            .ledger
            .borrow()
            .state()
            .residencies()
            .get(self.tenant)
            .cloned()
            .unwrap_or_default()
    }

    fn world(self) -> &'a World {
        &self.clusters[0]
    }
}
