//! Records this node's memory in the log, from which the memory limits derive. The leader also removes former members, and
//! has the accounts reviewed. The disk's reserve follows their sum.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::ports::Log as _;
use escapement_agent::memory_total;
use escapement_base::identifier::TenantId;
use escapement_domain::state::ClusterState;
use escapement_domain::tenants::memory::MemoryRequest;
use escapement_node::assembly::Node;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Sizes are rounded down to this, because the kernel's figure varies a little between boots.
const GRANULARITY_BYTES: u64 = 16 << 20;

pub(super) fn keep_limits_current(
    node: &Node,
    disk_space: Arc<DiskSpaceWatch>,
) -> impl Future<Output = ()> + use<> {
    let id = node.id;
    let replica = node.replica.clone();
    let service = node.service.clone();
    let group = node.group.clone();
    let leadership = node.log.leadership();
    let bytes = memory_total(Path::new("/")).map(|bytes| bytes - bytes % GRANULARITY_BYTES);
    if bytes.is_none() {
        tracing::warn!("cannot read this node's memory size: set a limit with `escapement quota memory`");
    }

    async move {
        let mut applied = replica.watch_applied();
        loop {
            disk_space.set_state_bytes(replica.read(|state| state.memory_usage(None).total()));
            if replica.is_outdated() {
                if applied.changed().await.is_err() {
                    return;
                }
                continue;
            }

            let members = group.status().members;
            let is_leader = leadership.borrow().leading;
            let request = replica.read(|state| {
                if members.contains_key(&id.0) && state.node_memory().get(&id) != bytes.as_ref() {
                    return Some(MemoryRequest::Report { node: id, bytes });
                }
                match state.node_memory().keys().find(|node| !members.contains_key(&node.0)) {
                    _ if !is_leader => None,
                    Some(former) => Some(MemoryRequest::Report { node: *former, bytes: None }),
                    None => state.needs_memory_review().then_some(MemoryRequest::Review),
                }
            });

            if request == Some(MemoryRequest::Review) {
                replica.read(log_high_accounts);
            }
            if let Some(request) = request
                && let Err(error) = service.limit_service().submit_memory_request(id, request).await
            {
                tracing::debug!(%error, "cannot update the memory limits; will retry");
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

fn log_high_accounts(state: &ClusterState) {
    for (number, tenant) in (0..).map(TenantId).zip(state.tenants()) {
        let high =
            state.high_account(Some(number)).filter(|it| !it.is_cluster || number == TenantId::CLUSTER);
        if let Some(usage) = high {
            tracing::warn!(tenant = &*tenant.name, %usage, "memory use has reached 80 % of its limit");
        }
    }
}
