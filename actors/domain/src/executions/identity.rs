//! The ID of an occurrence's execution.

use escapement_base::codec;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;

use crate::encoding::capability::Capability;
use crate::executions::state::Occurrence;
use crate::messages::record::Hash;

impl Occurrence {
    /// Derives the ID of its execution: a UUIDv7 of the scheduled time, with a hash of task and
    /// occurrence in place of the random bits. Every node computes the same ID.
    #[must_use]
    pub fn execution_id(self, task: TaskId, scheduled_at: Timestamp) -> ExecutionId {
        // Always the first version that has the occurrence, so that it keeps its execution ID.
        let version = match self {
            Self::Monitor { .. } => 17,
            Self::Called { .. } => 23,
            Self::Timer { .. } => Capability::Timers.since(),
            Self::Step { .. } => Capability::Workflows.since(),
            _ => codec::OLDEST,
        };
        let mut bytes = Vec::with_capacity(40);
        codec::encode_into(version, &(task, self), &mut bytes);

        let mut entropy = [0_u8; 16];
        entropy.copy_from_slice(&Hash::of(&bytes).0[..16]);
        let id =
            ExecutionId::from_parts(u64::try_from(scheduled_at.0).unwrap_or(0), u128::from_be_bytes(entropy));
        if matches!(self, Self::Step { .. }) { id.for_step() } else { id }
    }
}
