//! Reconciles the occurrences in an archive. A stopped node's log gives the same result as a running node's.

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;

use super::reconciler::FireReconciler;
use super::{Fire, HostLedger, Range, Seed, TimerLedger};
use crate::archive::{Archive, AuditError};

/// Records between two progress reports.
const PROGRESS_EVERY: u64 = 1_000;
/// Maximum occurrences in one reconciliation; each takes about a hundred bytes.
const FIRES_MAX: usize = 5_000_000;

/// The query for a reconciliation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FiresOptions {
    /// The time range.
    pub range: Range,
    /// Only those of this tenant.
    pub tenant: Option<String>,
    /// Only those of this task.
    pub task: Option<TaskId>,
}

/// The occurrences of one tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantFires {
    /// Its name.
    pub tenant: String,
    /// Its occurrences, in order.
    pub fires: Vec<Fire>,
}

/// Returns the status of every occurrence in a range as of the log's last event, and the time of that event.
/// `progress` is called periodically with the records scanned and the total.
///
/// # Errors
/// [`AuditError::Broken`] at the first damaged record, [`AuditError::Unaccountable`], or
/// [`AuditError::NoSuchTenant`].
pub fn archived_fires(
    archive: &Archive,
    options: &FiresOptions,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(Timestamp, Vec<TenantFires>), AuditError> {
    let log = archive.log();
    let only = options.tenant.as_deref().map(|name| archive.number(name)).transpose()?;
    let heads = log.heads();
    let total = heads.iter().map(|(tenant, head)| head.sequence - log.begin(*tenant).sequence).sum();
    let snapshot = Seed::snapshot_state(log.compaction_snapshot().as_deref())?;
    let mut done = 0;
    let mut as_of = snapshot.as_ref().map_or(Timestamp::MIN, |state| state.logged());
    let mut ledgers = Vec::new();
    for tenant in heads.into_keys() {
        let mut ledger = FireReconciler::new(options.range, options.task, FIRES_MAX);
        let mut timers = TimerLedger::new(options.range, options.task, FIRES_MAX);
        // The occurrences in a copy are counted where the tenant is active.
        let is_wanted =
            tenant != TenantId::CLUSTER && only.map_or(!archive.is_copy(tenant), |only| only == tenant);
        let mut first = 1;
        if is_wanted && let Some(seed) = Seed::in_archive(archive, snapshot.as_ref(), tenant)? {
            ledger.begin(seed.tenant, &seed.state)?;
            timers.begin(seed.tenant, &seed.state)?;
            first = seed.after + 1;
        }
        for record in log.walk_from(tenant, first) {
            let record = record.map_err(|error| archive.broken(error))?;
            ledger.take(&record)?;
            if is_wanted {
                timers.take(&record)?;
            }
            done += 1;
            if done % PROGRESS_EVERY == 0 {
                progress(done, total);
            }
        }
        as_of = as_of.max(ledger.last());
        if is_wanted {
            ledgers.push((tenant, first, ledger, timers));
        }
    }
    progress(total, total);
    let close = |(tenant, first, ledger, timers): (TenantId, u64, FireReconciler, TimerLedger)| -> Result<TenantFires, AuditError> {
        let mut fires = ledger.close(as_of)?;
        if let Some(mut hosts) = HostLedger::of(&fires) {
            for record in log.walk_from(tenant, first) {
                let record = record.map_err(|error| archive.broken(error))?;
                hosts.take(&record);
            }
            hosts.close(&mut fires);
        }
        fires.extend(timers.close(as_of).after(None));
        fires.sort_by_key(Fire::position);
        Ok(TenantFires { tenant: archive.name(tenant), fires })
    };
    Ok((as_of, ledgers.into_iter().map(close).collect::<Result<_, AuditError>>()?))
}
