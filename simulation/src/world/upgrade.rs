//! The profile `upgrade`: an operator restarts the nodes one at a time with the newest format, under load and faults.
//!
//! - *adopted*: the format is adopted while clients and faults are active, and only when every member reads it.
//! - *remembered*: a request from before the adoption gets its first response when it is repeated afterwards.
//!
//! Does not contain: the code of an earlier release. An old node only advertises the old format.

use std::rc::Rc;

use escapement_base::codec::{LAST_RELEASED, VERSION};
use escapement_base::identifier::NodeId;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::definition::{Definition, Overlap, Retry};
use escapement_schedule::trigger::Trigger;
use tokio::task::spawn_local;

use super::clients::{TENANTS, serve};
use super::host::Host;
use super::job_client::{self, insist};
use super::{World, workflow_clients};
use crate::definitions::{Behaviour, call};
use crate::evidence::{ClientRequest, ClientResponse, Operation, OperationOutcome};

/// The format at the start. Right after a release, it is the one before, so that there is always one to adopt.
pub(super) const OLD_FORMAT: u8 = if LAST_RELEASED < VERSION { LAST_RELEASED } else { VERSION - 1 };
/// How long faults may delay the restarts and the adoption, which needs a response from every member, in ms.
const ADOPTED_WITHIN_MS: u64 = 180_000;
const POLL_MS: u64 = 100;
/// How long a node that is killed for its upgrade stays down, in ms.
const INSTALL_MS: u64 = 300;
const REQUEST_TIMEOUT_MS: u64 = 2_000;
const TENANT: &str = TENANTS[1];

/// Upgrades the cluster, and returns when the world may heal: a third of the run after the adoption, or later.
pub(super) async fn run(world: &Rc<World>) {
    let third = world.settings.active_ms / 3;
    spawn_local(start_jobs(world.clone()));
    world.pause(third).await;

    spawn_local(restart_members(world.clone()));
    // The backlog would be a large part of a short run's cost.
    if world.settings.active_ms >= world.settings.profile.settings().active_ms {
        spawn_local(job_client::operate(world.clone()));
    }
    while world.ledger.borrow().state().format() < VERSION {
        if world.context.now() > third + ADOPTED_WITHIN_MS {
            let detail = format!("format {VERSION} is not adopted after {ADOPTED_WITHIN_MS} ms");
            return world.violate("adopted", detail);
        }
        world.pause(POLL_MS).await;
    }

    spawn_local(repeat_requests(world.clone()));
    spawn_local(workflow_clients::limit_memory(world.clone()));
    world.pause(third.max(world.settings.active_ms.saturating_sub(world.context.now()))).await;
}

/// Stops or kills each member in a random order, and waits until it is back.
async fn restart_members(world: Rc<World>) {
    world.format_of_new_hosts.set(VERSION);
    let mut remaining: Vec<NodeId> = world.hosts.borrow().keys().copied().collect();
    while !remaining.is_empty() {
        let id = remaining.swap_remove(world.context.draw(|rng| rng.index(remaining.len())));
        world.context.note(&[98, id.0], || format!("the operator upgrades node {id}"));
        world.with_host(id, |host| host.installed_format = VERSION);
        if world.context.draw(|rng| rng.per_mille(500)) {
            world.stop_for_a_while(id);
        } else {
            world.disturb(INSTALL_MS);
            world.crash(id, INSTALL_MS);
        }

        let is_done =
            |host: &mut Host| host.retired || (host.started_format == VERSION && host.ready().is_some());
        while world.with_host(id, is_done) == Some(false) {
            world.pause(POLL_MS).await;
        }
    }
}

/// Starts jobs under idempotency keys until the world heals.
async fn start_jobs(world: Rc<World>) {
    let action = call(Behaviour { takes_ms: 800, fails_per_mille: 100 });
    let definition = Definition {
        overlap: Overlap::Allow,
        retry: Retry::NONE,
        ..Definition::new("steady-job", Trigger::Manual, action)
    };

    let mut task = None;
    while world.healed().is_none() {
        let request = match task {
            Some(task) => ClientRequest::RunMany(task, world.context.draw(|rng| 1 + rng.index(2))),
            None => ClientRequest::Create(vec![definition.clone()]),
        };
        if let OperationOutcome::Done(ClientResponse::Tasks(tasks)) = insist(&world, TENANT, request).await {
            task = tasks.first().copied();
        }
    }
}

/// Repeats the acknowledged starts of jobs, newest first. The pauses let restarts and snapshots come between them.
async fn repeat_requests(world: Rc<World>) {
    let operations: Vec<Operation> = world.operations.borrow().clone();
    for operation in operations.into_iter().rev() {
        let OperationOutcome::Done(ClientResponse::Executions(first)) = operation.knowledge.clone() else {
            continue;
        };
        let number = operation.number;

        let outcome = world.call(REQUEST_TIMEOUT_MS, move |service| serve(service, operation)).await;
        if let Some(OperationOutcome::Done(ClientResponse::Executions(second))) = outcome
            && second != first
        {
            world.violate("remembered", format!("operation {number} got {first:?}, and then {second:?}"));
        }
        world.pause(5 * POLL_MS).await;
    }
}

impl World {
    /// Checks that every member reads the format that these records adopt, if any.
    pub(super) fn check_adoption(&self, records: &[Record]) {
        for record in records {
            let Event::FormatAdopted(format, _) = record.event else { continue };
            // A restarted node applies the entry again, when the cluster may have other members.
            if format <= self.ledger.borrow().state().format() {
                continue;
            }

            let hosts = self.hosts.borrow();
            let members = hosts.values().filter(|host| host.was_added && !host.may_be_removed);
            for Host { id, started_format, .. } in members.filter(|host| host.started_format < format) {
                let detail = format!("format {format} is adopted while node {id} reads {started_format}");
                self.violate("adopted", detail);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plants::Planted;
    use crate::profile::Profile;
    use crate::world::in_runtime;

    #[test]
    fn an_adoption_that_a_member_cannot_read_is_a_violation() {
        let found = in_runtime(1, Profile::Calm, Planted::NOTHING, async |rng| {
            let world = World::new(rng, Profile::Calm.settings(), Planted::NOTHING, false);
            // The node still advertises the newest format.
            world.with_host(NodeId(2), |host| host.started_format = OLD_FORMAT);
            world.pause(3_000).await;
            world.seen.take()
        });

        let names: Vec<_> = found.expect("a runtime").iter().map(|violation| violation.invariant).collect();
        assert_eq!(names, ["adopted"]);
    }
}
