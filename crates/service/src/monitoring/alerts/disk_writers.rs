//! Estimates which tasks write the most events, from a random sample of new records.
//!
//! Invariant: a caller learns only of tasks that it may read. Sizes are absolute, because a share would reveal the
//! load of other tenants.

use std::collections::{BTreeMap, VecDeque};

use escapement_base::identifier::{TaskId, TenantId};
use escapement_boxed::boxed;
use escapement_security::Permission;

use super::AlertService;
use crate::context::caller::Caller;
use crate::context::read_models::EventQuery;

/// Records read with each sample of the disks.
const RECORDS_PER_SAMPLE: u64 = 32;
/// The samples of one hour.
const SAMPLES_KEPT: usize = 60;
/// Approximate bytes of a record besides its body.
const RECORD_OVERHEAD_BYTES: u64 = 64;
/// Tasks that a message names.
const NAMED_MAX: usize = 3;

/// Recent samples of the event log.
#[derive(Debug, Default)]
pub(super) struct WriterSamples {
    /// The last sequence of each tenant at the previous sample. Empty before the first.
    heads: Vec<u64>,
    /// For each sampled record, its task and the bytes that it stands for.
    samples: VecDeque<Vec<(TenantId, TaskId, u64)>>,
}

impl<'a> AlertService<'a> {
    /// Samples the records since the previous call.
    #[boxed('a)]
    pub(super) async fn sample_writers(self) {
        let heads: Vec<u64> =
            self.deps.replica.read(|state| state.tenants().iter().map(|it| it.head.sequence).collect());
        let mut before = std::mem::replace(&mut self.alert_memory.writers.lock().heads, heads.clone());
        if before.is_empty() {
            return;
        }
        before.resize(heads.len(), 0);

        // The new records of all tenants are numbered consecutively.
        let mut total = 0;
        let mut ends = Vec::with_capacity(heads.len());
        for (head, before) in heads.iter().zip(before) {
            total += head.saturating_sub(before);
            ends.push(total);
        }

        let count = total.min(RECORDS_PER_SAMPLE);
        let mut sample = Vec::new();
        for part in 0..count {
            let first = total * part / count;
            let length = total * (part + 1) / count - first;
            // At random, because a fixed stride could always meet the same event of a repeating pattern.
            let number = first + (self.entropy().bits() % u128::from(length)) as u64;
            let index = ends.partition_point(|end| *end <= number);
            let tenant = TenantId(index as u32);
            let query =
                EventQuery { after: heads[index] - (ends[index] - number), limit: 1, from: None, to: None };
            // A record that cannot be read only makes the estimate lower.
            for record in self.deps.read_models.events(tenant, &query).unwrap_or_default().records {
                let bytes = (record.body.len() as u64 + RECORD_OVERHEAD_BYTES) * length;
                sample.extend(record.event.task().map(|task| (tenant, task, bytes)));
            }
            tokio::task::yield_now().await;
        }

        let mut writers = self.alert_memory.writers.lock();
        writers.samples.push_front(sample);
        writers.samples.truncate(SAMPLES_KEPT);
    }

    /// The end of a message that names the largest writers. Empty if the caller may see none with a MiB or more.
    pub(super) fn writers_text(self, caller: &Caller) -> String {
        let mut totals = BTreeMap::<(TenantId, TaskId), u64>::new();
        for (tenant, task, bytes) in self.alert_memory.writers.lock().samples.iter().flatten() {
            *totals.entry((*tenant, *task)).or_default() += bytes;
        }
        let mut largest: Vec<_> = totals.into_iter().map(|(task, bytes)| (bytes >> 20, task)).collect();
        largest.sort_unstable();

        let sees_all = caller.may(Permission::ManageCluster).is_ok() && !caller.is_limited();
        let named: Vec<String> = self.deps.replica.read(|state| {
            let describe = |&(mib, (tenant, task)): &(u64, (TenantId, TaskId))| {
                let task = state.task(tenant, task).filter(|_| mib > 0)?;
                let name = caller.name_of(task)?;
                let tenant: &str = state.tenant_name(tenant)?;
                if sees_all {
                    return Some(format!("`{name}` of tenant {tenant} (about {mib} MiB)"));
                }
                (tenant == caller.tenant()).then(|| format!("`{name}` (about {mib} MiB)"))
            };
            largest.iter().rev().filter_map(describe).take(NAMED_MAX).collect()
        });
        if named.is_empty() {
            return String::new();
        }
        let whose = if sees_all { "the" } else { "your" };
        format!("; {whose} tasks that wrote the most events in the last hour: {}", named.join(", "))
    }
}
