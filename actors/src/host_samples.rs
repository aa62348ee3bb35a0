//! The latest measurements of hosts and their programs. They stay in the memory of the node that received them.

use std::collections::BTreeMap;
use std::time::Duration;

use escapement_base::identifier::TenantId;
use escapement_domain::hosts::AgentId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The shortest time between two samples of a host.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The programs in one sample.
pub const PROGRAMS_MAX: usize = 256;
/// For each such number of hosts, the interval grows by [`SAMPLE_INTERVAL`].
const HOSTS_PER_INTERVAL: usize = 500;
/// The intervals after which a sample is no longer shown.
const INTERVALS_KEPT: u32 = 6;

/// One measurement of a host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostSample {
    /// The load average of the last minute, divided by the number of processors.
    pub load: Option<f64>,
    /// The bytes of memory that are available without swapping.
    pub memory_free: Option<u64>,
    /// The free bytes on the disk of its data directory.
    pub disk_free: Option<u64>,
    /// Its running programs.
    pub programs: Vec<ProgramSample>,
    /// The hosts and ports at which an agent would look for the cluster.
    pub addresses: Vec<String>,
}

/// What a running program and its descendants use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramSample {
    /// The id of its execution.
    pub execution: String,
    /// Their CPU time so far.
    pub cpu_ms: u64,
    /// Their resident memory and swap, without mapped files.
    pub memory_bytes: u64,
}

/// Selects samples.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SampleQuery {
    /// That of one host.
    Host(AgentId),
    /// Those of a tenant's agents and of the nodes, without programs and addresses.
    Tenant(TenantId),
    /// All, without programs.
    All,
}

/// Samples by host, each with its age.
pub type AgedSamples = BTreeMap<AgentId, (Duration, HostSample)>;

/// The samples that a node has received, with their times on its monotonic clock.
#[derive(Debug, Default)]
pub struct HostSamples(Mutex<BTreeMap<AgentId, (Duration, HostSample)>>);

impl HostSamples {
    /// Replaces a host's sample, and returns the time until the next one is wanted.
    pub fn record(&self, host: AgentId, sample: HostSample, now: Duration) -> Duration {
        let mut samples = self.0.lock();
        // A node records its own sample regularly, so hosts that are gone do not accumulate.
        if host.0 == TenantId::CLUSTER {
            drop_old(&mut samples, now);
        }
        samples.insert(host, (now, sample));
        interval(samples.len())
    }

    /// The recent samples that a query selects.
    pub fn select(&self, query: &SampleQuery, now: Duration) -> AgedSamples {
        let mut samples = self.0.lock();
        drop_old(&mut samples, now);

        let mut found = AgedSamples::new();
        for (host, (at, sample)) in samples.iter() {
            let HostSample { load, memory_free, disk_free, .. } = *sample;
            let brief = HostSample { load, memory_free, disk_free, ..HostSample::default() };
            let selected = match query {
                SampleQuery::Host(wanted) if wanted == host => sample.clone(),
                SampleQuery::Tenant(tenant) if [*tenant, TenantId::CLUSTER].contains(&host.0) => brief,
                SampleQuery::All => HostSample { addresses: sample.addresses.clone(), ..brief },
                SampleQuery::Host(_) | SampleQuery::Tenant(_) => continue,
            };
            found.insert(host.clone(), (now.saturating_sub(*at), selected));
        }
        found
    }
}

fn interval(hosts: usize) -> Duration {
    SAMPLE_INTERVAL * u32::try_from(1 + hosts / HOSTS_PER_INTERVAL).unwrap_or(1)
}

fn drop_old(samples: &mut BTreeMap<AgentId, (Duration, HostSample)>, now: Duration) {
    let lifetime = interval(samples.len()) * INTERVALS_KEPT;
    samples.retain(|_, (at, _)| now.saturating_sub(*at) <= lifetime);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_sees_the_recent_samples_of_its_own_agents_and_of_the_nodes() {
        let samples = HostSamples::default();
        for (tenant, name, at) in [(0, "node-1", 20), (1, "own", 20), (1, "old", 0), (2, "other", 20)] {
            samples.record((TenantId(tenant), name.into()), HostSample::default(), Duration::from_secs(at));
        }
        let found = samples.select(&SampleQuery::Tenant(TenantId(1)), Duration::from_secs(31));
        assert_eq!(Vec::from_iter(found.keys().map(|host| &*host.1)), ["node-1", "own"]);
    }
}
