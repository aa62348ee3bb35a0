//! Verifies a tenant's whole hash chain one block at a time, so that the caller can pause between blocks.

use escapement_base::identifier::TenantId;
use escapement_domain::messages::record::{ChainHead, Record};

use super::EventLog;
use super::block::first_sequence;
use crate::persistence::failure::{HashChainError, HashChainErrorKind};

/// A verification in progress of one tenant's stored records.
#[derive(Debug)]
pub struct Verification<'a> {
    log: &'a EventLog,
    tenant: TenantId,
    expected: Option<ChainHead>,
    /// The heads named by the compaction snapshot: the last pruned record, and the last record in its state.
    of_snapshot: [ChainHead; 2],
    verified: ChainHead,
    last_block: u64,
    /// The head when the verification started. Later records are not verified.
    end: u64,
    finished: bool,
}

impl EventLog {
    /// Verifies a tenant's stored hash chain, and that it contains `expected`, the head in the replicated
    /// state. Returns the head.
    ///
    /// # Errors
    /// The first [`HashChainError`].
    pub fn verify(&self, tenant: TenantId, expected: Option<ChainHead>) -> Result<ChainHead, HashChainError> {
        let mut verification = self.verification(tenant, expected);
        while verification.step()? {}
        Ok(verification.verified())
    }

    /// Starts a verification that the caller advances step by step.
    #[must_use]
    pub fn verification(&self, tenant: TenantId, expected: Option<ChainHead>) -> Verification<'_> {
        let begin = self.begin(tenant);
        let (pruned, snapshot_head) =
            self.compaction_snapshot().map(|snapshot| snapshot.header().chain(tenant)).unwrap_or_default();
        Verification {
            log: self,
            tenant,
            expected,
            of_snapshot: [pruned, snapshot_head],
            verified: begin,
            last_block: begin.sequence,
            end: self.head(tenant).sequence,
            finished: false,
        }
    }
}

impl Verification<'_> {
    /// The end of what was verified so far.
    #[must_use]
    pub fn verified(&self) -> ChainHead {
        self.verified
    }

    /// Verifies the next block; `false` when there was none and the chain ends as it should.
    ///
    /// # Errors
    /// The first [`HashChainError`].
    pub fn step(&mut self) -> Result<bool, HashChainError> {
        self.step_with(|_| {})
    }

    /// Verifies the next block and passes each record to a callback.
    ///
    /// # Errors
    /// As [`Verification::step`].
    pub fn step_with(&mut self, mut visit: impl FnMut(&Record)) -> Result<bool, HashChainError> {
        if self.finished || (self.end > 0 && self.verified.sequence >= self.end) {
            self.finished = true;
            return self.check_complete().map(|()| false);
        }
        let next = self.verified.sequence + 1;
        let Some(block) = self.log.block_after(self.tenant, self.last_block)? else {
            self.finished = true;
            return self.check_complete().map(|()| false);
        };
        self.last_block = block.first;
        if block.first > next {
            return Err(self.error(next, HashChainErrorKind::Missing));
        }
        if block.first < next {
            return Err(self.error(next, HashChainErrorKind::OutOfOrder { found: block.first }));
        }
        // Distinguishes a block stored under the wrong key from one with a modified header.
        if let Some(found) = first_sequence(&block.bytes).filter(|found| *found != next) {
            return Err(self.error(next, HashChainErrorKind::OutOfOrder { found }));
        }
        let walk = block.walk()?;
        if walk.previous() != self.verified.hash {
            return Err(self.error(next, HashChainErrorKind::Unchained));
        }
        // The block may have grown since the start. Skip the newer records.
        let remaining = if self.end > 0 { self.end - self.verified.sequence } else { u64::MAX };
        for record in walk.take(usize::try_from(remaining).unwrap_or(usize::MAX)) {
            let record = record?;
            self.verified = ChainHead { sequence: record.header.sequence, hash: record.hash };
            self.check_known_heads()?;
            visit(&record);
        }
        Ok(true)
    }

    fn check_known_heads(&self) -> Result<(), HashChainError> {
        let verified = self.verified;
        let differs = |known: &ChainHead| known.sequence == verified.sequence && known.hash != verified.hash;
        match self.expected.into_iter().chain(self.of_snapshot).find(differs) {
            Some(expected) => {
                let kind = HashChainErrorKind::OtherHistory { expected: expected.hash, found: verified.hash };
                Err(self.error(expected.sequence, kind))
            }
            None => Ok(()),
        }
    }

    fn check_complete(&self) -> Result<(), HashChainError> {
        let known = self.expected.map_or(0, |expected| expected.sequence).max(self.end);
        if self.verified.sequence < known {
            return Err(self.error(self.verified.sequence + 1, HashChainErrorKind::Missing));
        }
        Ok(())
    }

    fn error(&self, sequence: u64, kind: HashChainErrorKind) -> HashChainError {
        HashChainError::new(self.tenant, sequence, kind)
    }
}
