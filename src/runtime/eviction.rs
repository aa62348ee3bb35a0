//! Keeps the files of one tenant's programs from filling a node's disk for all.
//!
//! Just above the reserve, the node evicts workspaces and working directories: first those of ended runs, then always the largest of the
//! tenant that uses the most. An agent serves one tenant, so it evicts nothing.
//!
//! Invariant: programs keep a small allowance, so that a disk that is full for another reason does not cost every open run.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::local_replica::LocalReplica;
use escapement_agent::{WORKSPACES, disk_usage, paced};
use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_executor::{evict, execution_of_directory, is_evicted, run_of_workspace};

use super::host::HOST;

/// The working directories of programs, in the directory of a node and in that of its host.
const WORK: &str = "work";
/// Eviction begins this fraction of the reserve above it, which is more than the margin at which work resumes.
const MARGIN_PART: u64 = 2;
/// Programs keep this fraction of the reserve.
const ALLOWANCE_PART: u64 = 4;
/// How often the free space is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The pause after an eviction, because some file systems return space late.
const SETTLE_DELAY: Duration = Duration::from_secs(1);

/// A workspace or a working directory.
#[derive(Debug)]
pub(super) struct ProgramFiles {
    path: PathBuf,
    bytes: u64,
    /// Those that are unknown count as one tenant.
    tenant: Option<TenantId>,
    /// For a working directory, it is the attempt's execution until the state is consulted.
    run: Option<ExecutionId>,
    /// Whether it is a workspace whose run is known to have ended.
    is_kept: bool,
}

/// Files that were evicted, and whether they could be removed.
pub(super) struct Eviction(ProgramFiles, io::Result<()>);

impl Eviction {
    /// Without the state, it names the tenant by its number.
    pub(super) fn log(&self, replica: Option<&LocalReplica>) {
        let Self(ProgramFiles { path, bytes, tenant, run, .. }, result) = self;
        let name = |id| replica?.read(|state| Some(state.tenant_name(id)?.to_string()));
        let tenant = tenant.map(|id| name(id).unwrap_or_else(|| format!("#{}", id.0)));
        tracing::warn!(
            tenant = tenant.map(tracing::field::display),
            run = run.map(tracing::field::display),
            mib = bytes >> 20,
            directory = %path.display(),
            error = result.as_ref().err().map(tracing::field::display),
            "the disk is nearly full: evicted the files of a run, and killed any program that used them"
        );
    }
}

/// Measures the files of programs, and finishes the evictions that a crash has interrupted.
pub(super) fn survey(data: &Path) -> Vec<ProgramFiles> {
    let entries = |parent: PathBuf| fs::read_dir(parent).into_iter().flatten().flatten().map(|it| it.path());
    let host = data.join(HOST);
    let working = entries(data.join(WORK)).chain(entries(host.join(WORK)).flat_map(entries));

    let mut found = Vec::new();
    for path in working.chain(entries(host.join(WORKSPACES))).filter(|path| path.is_dir()) {
        if is_evicted(&path) {
            // Files that still cannot be removed were reported before, and must not be chosen again.
            if entries(path.clone()).next().is_some() {
                drop(evict(&[&path]));
            }
            continue;
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let (tenant, run) = run_of_workspace(&name).unzip();
        let run = run.or_else(|| execution_of_directory(&name));
        found.push(ProgramFiles { bytes: disk_usage(&path), tenant, run, is_kept: false, path });
    }
    found
}

/// Evicts files until `lack` bytes are freed, or at most `allowance` bytes are left.
pub(super) fn free(files: Vec<ProgramFiles>, lack: u64, allowance: u64) -> Vec<Eviction> {
    let chosen = choose(files, lack, allowance);
    let results = evict(&Vec::from_iter(chosen.iter().map(|files| files.path.as_path())));
    chosen.into_iter().zip(results).map(|(files, result)| Eviction(files, result)).collect()
}

fn choose(mut files: Vec<ProgramFiles>, lack: u64, allowance: u64) -> Vec<ProgramFiles> {
    let total: u64 = files.iter().map(|files| files.bytes).sum();
    let mut wanted = lack.min(total.saturating_sub(allowance));

    // Kept workspaces form a group that precedes all tenants.
    files.shared_sort_by_key(|files| files.bytes);
    let mut groups = BTreeMap::<_, (u64, Vec<_>)>::new();
    for files in files {
        let (bytes, members) = groups.entry((files.is_kept, files.tenant)).or_default();
        *bytes += files.bytes;
        members.push(files);
    }

    let mut chosen = Vec::new();
    while wanted > 0 {
        let remaining = groups.iter_mut().filter(|(_, (_, members))| !members.is_empty());
        let first = remaining.max_by_key(|((is_kept, _), (bytes, _))| (*is_kept, *bytes));
        let Some((_, (bytes, members))) = first else { break };
        let Some(largest) = members.pop() else { break };
        *bytes -= largest.bytes;
        wanted = wanted.saturating_sub(largest.bytes);
        chosen.push(largest);
    }
    chosen
}

/// Evicts on a thread of its own, because it walks and removes trees, until the node is dropped.
pub(super) fn start_evicting(data: PathBuf, replica: &Arc<LocalReplica>, disk_space: Arc<DiskSpaceWatch>) {
    let replica = Arc::downgrade(replica);
    let work = move || {
        while replica.strong_count() > 0 {
            std::thread::sleep(relieve(&data, &replica, &disk_space).max(CHECK_INTERVAL));
        }
    };
    if let Err(error) = std::thread::Builder::new().name("eviction".into()).spawn(work) {
        tracing::warn!(%error, "cannot start a thread: the files of programs can fill this node's disk");
    }
}

/// Evicts what is needed now, and returns how long to wait.
fn relieve(data: &Path, replica: &Weak<LocalReplica>, disk_space: &DiskSpaceWatch) -> Duration {
    let shortage = || {
        let (usable, reserve) = disk_space.usable_and_reserve()?;
        let lack = reserve.saturating_add(reserve / MARGIN_PART).saturating_sub(usable);
        (lack > 0).then_some((lack, reserve / ALLOWANCE_PART))
    };
    if shortage().is_none() {
        return Duration::ZERO;
    }

    let (mut files, pause) = paced(|| survey(data));
    let Some(replica) = replica.upgrade() else { return Duration::ZERO };
    replica.read(|state| {
        for files in &mut files {
            match files.run.and_then(|id| state.execution(id)) {
                Some(open) => {
                    files.tenant = Some(open.tenant);
                    files.run = Some(open.run());
                }
                // Only the name of a workspace has a tenant.
                None => files.is_kept = files.tenant.is_some(),
            }
        }
    });

    // The walk takes time, in which space may have been freed.
    let evictions = shortage().map_or_else(Vec::new, |(lack, allowance)| free(files, lack, allowance));
    evictions.iter().for_each(|eviction| eviction.log(Some(&replica)));
    if evictions.is_empty() { pause } else { SETTLE_DELAY }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_workspaces_go_first_and_then_the_largest_of_the_tenant_that_uses_the_most() {
        let chosen = |lack, allowance| {
            let all = [(1, 50, false), (2, 20, false), (2, 30, false), (2, 25, false), (1, 1, true)];
            let files = all.map(|(tenant, bytes, is_kept)| {
                let tenant = Some(TenantId(tenant));
                ProgramFiles { path: PathBuf::new(), bytes, tenant, run: None, is_kept }
            });
            Vec::from_iter(choose(files.into(), lack, allowance).iter().map(|files| files.bytes))
        };
        assert_eq!(chosen(31, 0), [1, 30]);
        assert_eq!(chosen(1_000, 0), [1, 30, 50, 25, 20]);
        assert_eq!(chosen(1_000, 45), [1, 30, 50]);
        assert!(chosen(1_000, 126).is_empty() && chosen(0, 0).is_empty());
    }

    #[test]
    fn every_directory_of_a_program_is_found_with_its_execution_until_it_is_evicted() {
        let data = tempfile::tempdir().unwrap();
        let id = ExecutionId(7);
        let directories = [
            format!("work/{id}-1-5"),
            format!("host/work/{id}.5/{id}-1-5"),
            format!("host/work/{id}.5/{id}-1-5.workspace"),
            format!("host/workspaces/{id}.3.5"),
        ];
        for directory in directories.map(|name| data.path().join(name)) {
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join("file"), [1; 8_192]).unwrap();
        }

        let found = survey(data.path());
        let owners = Vec::from_iter(found.iter().map(|files| (files.tenant, files.run)));
        assert_eq!(owners, [None, None, None, Some(TenantId(3))].map(|tenant| (tenant, Some(id))));

        let evictions = free(found, u64::MAX, 0);
        let leftover = evictions[0].0.path.join("file");
        assert!(evictions.len() == 4 && !leftover.exists());
        fs::write(&leftover, "").unwrap();
        assert!(survey(data.path()).is_empty() && !leftover.exists());
    }
}
