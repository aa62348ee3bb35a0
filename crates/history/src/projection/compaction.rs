//! The compaction snapshot of a pruned event log: the result of the pruned records.
//!
//! It holds the replicated state at one log index, plus the read models that cannot be rebuilt from later
//! records: statistics, open executions and ledgers. Replays, read model rebuilds, and nodes that fetch the log start
//! from it.
//!
//! Invariant: it is folded only from the records that it replaces.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;

use escapement_base::codec;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TenantId;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::record::ChainHead;
use escapement_domain::state::ClusterState;
use futures::future::BoxFuture;

use super::core::Core;
use super::execution::ExecutionRow;
use super::executions::Flush;
use super::ledgers::Ledgers;
use super::models::{Checkpoint, Models};
use super::statistics::Statistics;
use crate::event_log::{
    EventLog, NewSnapshot, SnapshotChain, SnapshotHeader, StoredSnapshot, merged_from, read_part, write_part,
};
use crate::persistence::failure::Failure;
use crate::pieces::PieceWriter;
use crate::ports::{Files, Storage, Tree, Write as Row};

/// Number of records folded before finished executions are dropped from memory.
const FOLD_BATCH_RECORDS: usize = 8_192;

/// The result of the records up to a log index.
#[derive(Debug, Default)]
pub(super) struct CompactionSnapshot {
    pub(super) log_index: u64,
    pub(super) state: ClusterState,
    pub(super) models: Models,
    pub(super) ledgers: Ledgers,
    /// Whether it lacks the data of a tenant that was deleted later.
    pub(super) is_partial: bool,
}

impl CompactionSnapshot {
    /// Reads a compaction snapshot.
    pub(super) fn open(stored: &StoredSnapshot) -> Result<Self, Failure> {
        let mut rows = Vec::new();
        let (header, models, state) = read_whole(&mut stored.contents(), &mut |row| rows.push(row))?;
        let ledgers = Ledgers::of_snapshot(rows, &state);
        Ok(Self { log_index: header.log_index, state, models, ledgers, is_partial: header.is_partial })
    }

    /// The log's compaction snapshot, advanced to a log entry.
    pub(super) fn through(log: &EventLog, through: u64) -> Result<Self, Failure> {
        let mut snapshot =
            log.compaction_snapshot().map_or_else(|| Ok(Self::default()), |known| Self::open(&known))?;
        snapshot.advance(log, through)?;
        Ok(snapshot)
    }

    /// Folds later records, up to and including those of log entry `through`.
    pub(super) fn advance(&mut self, log: &EventLog, through: u64) -> Result<(), Failure> {
        let reached =
            |tenant: TenantId| self.state.tenants().get(tenant.0 as usize).map_or(0, |t| t.head.sequence);
        let chains: Vec<_> = log.heads().into_keys().map(|tenant| (tenant, reached(tenant) + 1)).collect();
        for record in merged_from(log, chains)? {
            let record = record?;
            if record.header.log_index > through {
                break;
            }
            self.is_partial |= record.is_erased() && record.header.origin.is_none();
            self.state.evolve(&record);
            self.models.fold(&record, &NullStorage)?;
            self.ledgers.fold(&record, &NullStorage)?;
            if self.models.unflushed >= FOLD_BATCH_RECORDS {
                self.drop_finished_executions();
            }
        }
        self.drop_finished_executions();
        self.log_index = self.log_index.max(through);
        Ok(())
    }

    /// Drops all data of a tenant that was deleted later.
    pub(super) fn forget(&mut self, tenant: TenantId) -> Result<(), Failure> {
        self.state.forget_tenant(tenant);
        self.is_partial = true;
        self.ledgers.forget(tenant, &NullStorage)?;
        self.models.forget(tenant, &NullStorage)
    }

    fn drop_finished_executions(&mut self) {
        let written = self.models.flush_into(Flush::Everything, &mut Vec::new());
        self.models.flushed(&written);
        self.ledgers.encode();
    }

    /// Drops the verdicts that have expired on this node, or all of them while a member could not read them.
    pub(super) fn limit_ledgers(mut self, core: &Core) -> Result<Self, Failure> {
        if core.replica.supports(Capability::Verdicts) {
            let cutoffs = core.ledgers.read().cutoffs();
            self.ledgers.expire_like(&cutoffs, &NullStorage)?;
        } else {
            self.ledgers = Ledgers::default();
        }
        Ok(self)
    }

    /// Writes the snapshot without publishing it. `begins` gives the last pruned record of each hash
    /// chain.
    pub(super) fn stage(
        &self,
        files: Arc<dyn Files>,
        begins: &BTreeMap<TenantId, ChainHead>,
    ) -> io::Result<NewSnapshot> {
        let mut new = NewSnapshot::begin(files);
        let mut to = new.writer();
        match self.write_to(begins, &mut to).and_then(|()| to.finish()) {
            Ok(_) => Ok(new),
            Err(error) => new.discard().and(Err(error)),
        }
    }

    /// The bytes that [`CompactionSnapshot::stage`] would write, apart from the frames.
    pub(super) fn stored_bytes(&self) -> io::Result<u64> {
        let mut bytes = 0;
        let mut to = PieceWriter::new(1 << 16, |piece: &[u8]| {
            bytes += piece.len() as u64;
            Ok(())
        });
        self.write_to(&BTreeMap::new(), &mut to)?;
        to.finish()?;
        Ok(bytes)
    }

    fn write_to(&self, begins: &BTreeMap<TenantId, ChainHead>, to: &mut dyn io::Write) -> io::Result<()> {
        let chains = (0..).map(TenantId).zip(self.state.tenants()).map(|(number, tenant)| {
            // An arriving hash chain without records is listed like any other empty one.
            let has_records = tenant.head != self.state.chain_begin(number);
            SnapshotChain {
                tenant: tenant.name.clone(),
                begin: begins.get(&number).copied().filter(|_| has_records).unwrap_or_default(),
                head: if has_records { tenant.head } else { ChainHead::default() },
            }
        });
        let open: Vec<Arc<ExecutionRow>> = self.models.executions.all().collect();
        let header = SnapshotHeader {
            log_index: self.log_index,
            at: self.state.logged(),
            chains: chains.collect(),
            statistics: self.models.statistics.len() as u64,
            open: open.len() as u64,
            is_partial: self.is_partial,
            ledger_rows: self.ledgers.rows().count() as u64,
        };
        write_part(&codec::encode(&header), to)?;
        for (tenant, statistics) in &self.models.statistics {
            write_part(&[&tenant.0.to_be_bytes()[..], &statistics.encode()].concat(), to)?;
        }
        for row in open {
            write_part(&row.encode_beside(&self.state), to)?;
        }
        for (key, value) in self.ledgers.rows() {
            write_part(&key, to)?;
            write_part(value, to)?;
        }
        self.state.freeze().write_to(to)
    }
}

/// Reads the state from a compaction snapshot, starting at its first byte.
///
/// # Errors
/// [`Failure::Files`] if it is unreadable or invalid.
pub fn read_snapshot(from: &mut dyn Read) -> Result<(SnapshotHeader, ClusterState), Failure> {
    read_whole(from, &mut drop).map(|(header, _, state)| (header, state))
}

/// The executions that are open in a compaction snapshot.
pub(super) fn open_executions(stored: &StoredSnapshot) -> Result<Vec<Arc<ExecutionRow>>, Failure> {
    Ok(read_whole(&mut stored.contents(), &mut drop)?.1.executions.all().collect())
}

/// Decodes a whole compaction snapshot in order to verify it, and returns its header.
pub(super) fn decode_snapshot(from: &mut dyn Read) -> io::Result<SnapshotHeader> {
    read_snapshot(from).map(|(header, _)| header).map_err(|failure| failure.to_io())
}

fn read_whole(
    from: &mut dyn Read,
    ledger_row: &mut dyn FnMut((Vec<u8>, Vec<u8>)),
) -> Result<(SnapshotHeader, Models, ClusterState), Failure> {
    let header = SnapshotHeader::read(from).map_err(Failure::Files)?;
    let mut statistics = BTreeMap::new();
    for _ in 0..header.statistics {
        let part = read_part(from).map_err(Failure::Files)?;
        let (tenant, counts) =
            part.split_first_chunk::<4>().ok_or_else(|| corrupt(&"a tenant is missing"))?;
        let counts = Statistics::decode(counts).map_err(|error| corrupt(&error))?;
        statistics.insert(TenantId(u32::from_be_bytes(*tenant)), counts);
    }
    let mut open = Vec::new();
    for _ in 0..header.open {
        let part = read_part(from).map_err(Failure::Files)?;
        open.push(ExecutionRow::decode(&part).map_err(|error| corrupt(&error))?);
    }

    for _ in 0..header.ledger_rows {
        let key = read_part(from).map_err(Failure::Files)?;
        ledger_row((key, read_part(from).map_err(Failure::Files)?));
    }
    let state = ClusterState::restore(from).map_err(|error| corrupt(&error))?;
    open.iter_mut().for_each(|row| row.complete_from(&state));

    let chains = (0..).map(TenantId).zip(&header.chains).filter(|(_, chain)| chain.head.sequence > 0);
    let folded = chains.map(|(tenant, chain)| {
        (
            tenant,
            Checkpoint { sequence: chain.head.sequence, log_index: header.log_index, deferred_since: None },
        )
    });
    let models = Models::starting_at(folded.collect_tree(), statistics, open);
    Ok((header, models, state))
}

fn corrupt(error: &dyn std::fmt::Display) -> Failure {
    let detail = format!("cannot read the compaction snapshot of the event log: {error}");
    Failure::Files(io::Error::new(io::ErrorKind::InvalidData, detail))
}

/// A storage that is empty and discards writes, for models that are folded only in memory.
struct NullStorage;

impl Storage for NullStorage {
    fn write(&self, _: Vec<Row>) -> io::Result<()> {
        Ok(())
    }

    fn get(&self, _: Tree, _: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn scan(&self, _: Tree, _: &[u8], _: &[u8], _: usize, _: bool) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        Ok(Vec::new())
    }

    fn clear(&self, _: Tree) -> io::Result<()> {
        Ok(())
    }

    fn sync(&self) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }
}
