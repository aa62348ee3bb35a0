//! Removes the hosts of former members, which remain if a removal is interrupted or a leader removes itself.

use escapement_actors::ports::Leadership;
use escapement_raft::Group;
use escapement_service::Service;
use tokio::sync::watch;

/// Compares the hosts with the members whenever this node becomes the leader.
pub(crate) async fn remove_hosts_of_former_members(
    service: Service,
    group: Group,
    mut leadership: watch::Receiver<Leadership>,
) {
    while leadership.changed().await.is_ok() {
        if !leadership.borrow_and_update().leading {
            continue;
        }
        // Hosts are read first: a node registers only once it is a member.
        let hosts = service.agent_service().host_nodes();
        let members = group.status().members;
        for node in hosts.into_iter().filter(|node| !members.is_empty() && !members.contains_key(&node.0)) {
            service.agent_service().remove_host_of(node).await;
        }
    }
}
