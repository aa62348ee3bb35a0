//! Gives a new single node a past: the commands of a leader in virtual time go through its log before any actor starts.

use std::sync::Arc;

use bytes::Bytes;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::OutputStore;
use escapement_actors::wheel::VirtualLeader;
use escapement_base::identifier::TenantId;
use escapement_raft::{Formation, Group, Transport, form};
use futures::future::{LocalBoxFuture, try_join_all};

/// Commands that are proposed together. They must not exhaust the budget of one log entry.
const BATCH_COMMANDS: usize = 100;

/// Runs a leader with a journal, and stores the output of its attempts. `None` leaves the node without a past.
pub type SimulatedPast =
    Box<dyn FnOnce(Arc<dyn OutputStore>) -> LocalBoxFuture<'static, Option<VirtualLeader>>>;

/// Forms the group, and commits the leader's journal.
pub(crate) async fn commit(
    mut leader: VirtualLeader,
    replica: &LocalReplica,
    group: &Group,
    transport: &dyn Transport,
    formation: &Formation,
) -> Result<(), String> {
    form(group, transport, formation).await.map_err(|error| error.to_string())?;
    group.leadership().wait_for(|now| now.leading).await.map_err(|error| error.to_string())?;
    for batch in leader.journal.take().unwrap_or_default().chunks(BATCH_COMMANDS) {
        let proposals = batch.iter().map(|command| Box::pin(group.propose(Bytes::from(command.encode()))));
        // `try_join_all` starts its futures in order.
        try_join_all(proposals).await.map_err(|error| error.to_string())?;
    }
    let expected = leader.state().head(TenantId(1)).sequence;
    match replica.read(|state| state.head(TenantId(1)).sequence) {
        recorded if recorded == expected => Ok(()),
        recorded => Err(format!("it has {recorded} events instead of {expected}")),
    }
}
