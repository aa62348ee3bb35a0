//! A cluster that starts may have older data than it had, and so still have a tenant that has moved away. It runs
//! nothing until it has compared itself with the other shards, which stops such a copy.
//!
//! A node that joins a running cluster is released when the leader renews its lease.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency;
use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::event::ShardCheck;

use super::ShardService;
use super::link::shard_caller;
use crate::Service;

/// How long the cluster waits for the other shards, from when it has a leader.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How often the incidents are brought up to date.
const RECORD_INTERVAL: Duration = Duration::from_secs(1);

impl ShardService<'_> {
    /// Releases the machine, which the caller has held, once all other shards have responded. If one has not after 10
    /// seconds, it opens an incident, and releases the machine anyway unless it `waits`.
    pub fn check_shards_at_start(self, waits: bool) {
        concurrency::spawn_local(run((*self).clone(), waits));
    }

    pub(crate) fn cold_start_warnings(self) -> Vec<String> {
        let replica = &self.deps.replica;
        let effect = match replica.is_held() {
            true => "nothing runs until it does (shards.wait_at_start)",
            false => "a tenant that has moved there may run twice",
        };
        let warning = |shard: &Arc<str>| {
            format!("shard {shard} has not responded since this cluster started; {effect}")
        };
        replica.read(|state| state.unconfirmed_shards().iter().map(warning).collect())
    }

    fn silent_shards(self) -> BTreeSet<Arc<str>> {
        let verdicts = self.routing.verdicts.lock();
        self.peers().into_iter().filter(|shard| !verdicts.contains_key(shard)).collect()
    }

    /// Returns whether it is recorded.
    async fn record_check(self, shard: Arc<str>, check: ShardCheck) -> bool {
        let intent = Intent::Shared(Request::CheckShard { shard, check, since: Since });
        self.execute_with_key(&shard_caller(&self.deps.name), None, intent).await.is_ok()
    }
}

async fn run(service: Service, waits: bool) {
    let (shards, replica) = (service.shard_service(), &service.deps.replica);
    while replica.is_held() && service.barrier().await.is_err() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let deadline = service.clock().monotonic() + RESPONSE_TIMEOUT;
    while replica.is_held() && !shards.silent_shards().is_empty() && service.clock().monotonic() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let mut unreported = if replica.is_held() { shards.silent_shards() } else { BTreeSet::new() };
    let (check, effect) = match waits {
        true => (ShardCheck::Waiting, "nothing runs until it does (shards.wait_at_start)"),
        false => {
            (ShardCheck::Running, "a tenant that has moved there may run twice if this cluster's data is old")
        }
    };
    unreported
        .iter()
        .for_each(|shard| tracing::error!(%shard, "a shard has not responded since the start; {effect}"));
    loop {
        let silent = shards.silent_shards();
        if !waits || silent.is_empty() {
            replica.release();
        }
        unreported.retain(|shard| silent.contains(shard));
        for shard in unreported.clone() {
            if shards.record_check(shard.clone(), check).await {
                unreported.remove(&shard);
            }
        }
        // Another node may have opened the incident, also before this one started.
        for shard in &replica.read(|state| state.unconfirmed_shards().clone()) - &silent {
            shards.record_check(shard, ShardCheck::Confirmed).await;
        }
        tokio::time::sleep(RECORD_INTERVAL).await;
    }
}
