//! Event log verification: each hash chain on its own, then the hash chains against each other.
//!
//! A hash chain alone cannot reveal that it was truncated. But the events of one log entry are numbered
//! across all tenants, so a gap in those numbers shows a truncation. If only some tenants' events are
//! available, the heads come from the replicated state.
//!
//! A gap is not always a truncation: tenants are written, and fetched from peers, in turn, and a node can
//! stop in between. The read models' checkpoints distinguish the two cases. They are written after the
//! events, so a hash chain that reaches its checkpoint has lost nothing that the node had.

use escapement_base::identifier::TenantId;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::{ChainHead, Record};
use escapement_domain::tenants::shard::ShardFact;
use escapement_history::event_log::{arrival_begin, merged};
use escapement_history::persistence::{HashChainError, HashChainErrorKind};

use super::archive::{Archive, AuditError};

/// The result of a successful verification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// Each tenant's hash chain.
    pub tenants: Vec<VerifiedTenant>,
    /// Events in all of them.
    pub events: u64,
    /// The log index of the last event.
    pub log_index: u64,
}

/// A verified hash chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedTenant {
    /// The tenant's name.
    pub name: String,
    /// Its number.
    pub tenant: TenantId,
    /// Its last pruned event; the default if none was pruned.
    pub begin: ChainHead,
    /// Its last event, whose hash covers them all.
    pub head: ChainHead,
    /// How many events were erased when the tenant was deleted. Their existence is proved, but not their
    /// content.
    pub erased: u64,
}

/// Verifies the hash chains of an archive, or that of one tenant. `progress` is called periodically with the
/// records done and the total; when all tenants are verified, each record is read twice.
///
/// # Errors
/// [`AuditError::Broken`] names the first record that is modified, missing or out of order;
/// [`AuditError::CutOff`] an event whose hash chain was truncated. [`AuditError::NoSuchTenant`].
pub fn verify(
    archive: &Archive,
    tenant: Option<&str>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Verified, AuditError> {
    let only = tenant.map(|name| archive.number(name)).transpose()?;
    let mut heads = archive.log().heads();
    heads.retain(|tenant, _| only.is_none_or(|only| only == *tenant));
    let together = archive.whole() && only.is_none();
    let records = heads.values().map(|head| head.sequence).sum::<u64>();
    let total = if together { 2 * records } else { records };
    let mut verified = Verified::default();
    for (tenant, head) in heads {
        let begin = archive.log().begin(tenant);
        let mut verification = archive.log().verification(tenant, Some(head));
        let mut log_index = 0;
        let mut erased = 0;
        let mut unexplained = None;
        let mut copies = CopiedRecords::default();
        let mut last = |record: &Record| {
            copies.take(record);
            log_index = record.header.log_index;
            if record.is_erased() {
                erased += 1;
                unexplained = Some(record.header.sequence);
            } else if record.ends_tenant() {
                unexplained = None;
            }
        };
        while verification.step_with(&mut last).map_err(|error| archive.broken(error))? {
            progress(verified.events + verification.verified().sequence, total);
        }
        if let Some(sequence) = unexplained {
            return Err(archive.broken(HashChainError::new(tenant, sequence, HashChainErrorKind::Erased)));
        }
        copies.check(archive, tenant).map_err(|error| archive.broken(error))?;
        verified.events += verification.verified().sequence - begin.sequence;
        verified.log_index = verified.log_index.max(log_index);
        let name = archive.name(tenant);
        verified.tenants.push(VerifiedTenant { name, tenant, begin, head: verification.verified(), erased });
    }
    if together {
        verify_entries(archive, verified.events, progress)?;
    }
    progress(total, total);
    Ok(verified)
}

/// What a hash chain claims about its copied records. No hash covers these claims, so they are compared with the
/// cluster's hash chain: otherwise they could hide removed records, or exclude records from a replay.
#[derive(Default)]
struct CopiedRecords {
    first: Option<u64>,
    begin: Option<ChainHead>,
    has_own: bool,
    /// The first one that follows a record of this cluster.
    misplaced: Option<u64>,
}

impl CopiedRecords {
    fn take(&mut self, record: &Record) {
        if record.header.origin.is_none() {
            self.has_own = true;
        } else if self.has_own {
            self.misplaced.get_or_insert(record.header.sequence);
        } else if self.first.is_none() {
            self.first = Some(record.header.sequence);
            self.begin = arrival_begin(record);
        }
    }

    fn check(&self, archive: &Archive, tenant: TenantId) -> Result<(), HashChainError> {
        let changed = |sequence| Err(HashChainError::new(tenant, sequence, HashChainErrorKind::Changed));
        if let Some(sequence) = self.misplaced {
            return changed(sequence);
        }
        let Some(first) = self.first else { return Ok(()) };
        let mut is_created_here = tenant == TenantId::CLUSTER;
        for record in archive.log().walk_from(TenantId::CLUSTER, 1) {
            let event = record?.event;
            is_created_here |= matches!(event, Event::TenantAdded { number, .. } if number == tenant);
            if let Some(ShardFact::Prepared { number, begin, .. }) = event.shard_fact()
                && *number == tenant
            {
                let missing = HashChainError::new(tenant, begin.sequence + 1, HashChainErrorKind::Missing);
                return if self.begin.is_none_or(|claimed| claimed == *begin) {
                    Ok(())
                } else {
                    Err(missing)
                };
            }
        }
        // Without either event, that part of the cluster's hash chain was pruned or not fetched.
        if is_created_here { changed(first) } else { Ok(()) }
    }
}

/// Verifies that all events of each log entry are present.
fn verify_entries(
    archive: &Archive,
    events: u64,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(), AuditError> {
    const PROGRESS_EVERY: u64 = 1_000;
    let mut entry = 0;
    let mut next_ordinal = 0;
    let mut done = 0;
    for record in merged(archive.log()).map_err(|error| archive.broken(error))? {
        let record = record.map_err(|error| archive.broken(error))?;
        let log_index = record.header.log_index;
        let ordinal = record.header.ordinal;
        if log_index <= archive.let_go_through() {
            continue;
        }
        if log_index != entry {
            entry = log_index;
            next_ordinal = 0;
        }
        if ordinal != next_ordinal && archive.has_checkpoints() {
            archive.incomplete_entry.get_or_init(|| log_index);
            break;
        }
        if ordinal != next_ordinal {
            return Err(cut_off(archive, log_index, next_ordinal));
        }
        next_ordinal += 1;
        done += 1;
        if done % PROGRESS_EVERY == 0 {
            progress(events + done, 2 * events);
        }
    }
    Ok(())
}

/// Lists the hash chains that a missing event can belong to: those that end before it. All others continue
/// past it without a gap.
fn cut_off(archive: &Archive, log_index: u64, ordinal: u32) -> AuditError {
    let ends_before = |tenant: TenantId| {
        let head = archive.log().head(tenant).sequence;
        let last = match archive.log().record(tenant, head) {
            Ok(last) => last.map_or((0, 0), |last| (last.header.log_index, last.header.ordinal)),
            Err(error) => return Err(archive.broken(error)),
        };
        Ok((last < (log_index, ordinal)).then(|| (archive.name(tenant), head + 1)))
    };
    match archive.named().filter_map(|tenant| ends_before(tenant).transpose()).collect() {
        Ok(ends) => AuditError::CutOff { log_index, ordinal, ends },
        Err(error) => error,
    }
}
