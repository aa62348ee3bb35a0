//! Full and failing disks: the node exits with an error, the others continue, and the node recovers after a
//! restart.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::campaign::{Campaign, skip};
use crate::harness::cluster::{Cluster, Settings};
use crate::network::run;

/// The size of the small file system.
const BYTES: u64 = 64 << 20;
/// Free space left for the node when the disk is filled.
const LEFT_BYTES: u64 = 96 << 10;

/// A small file system; unmounted when dropped.
#[derive(Debug)]
struct SmallDisk(TempDir);

impl SmallDisk {
    fn mount() -> Result<Self, String> {
        let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
        let place = directory.path().display();
        run(&format!("mount -t tmpfs -o size={BYTES} escapement-faults {place}"))?;
        Ok(Self(directory))
    }

    /// Moves a stopped node's data here.
    fn take(&self, data: &Path) {
        let goal = self.data();
        run(&format!("cp -a {} {}", data.display(), goal.display())).expect("copied");
        fs::remove_dir_all(data).expect("removed");
        std::os::unix::fs::symlink(goal, data).expect("linked");
    }

    /// Fills the disk until `LEFT_BYTES` are free.
    fn fill(&self) {
        let used: u64 = disk_usage(self.0.path());
        let ballast = vec![1; usize::try_from(BYTES - used - LEFT_BYTES).expect("fits")];
        // The node keeps writing, and may have taken the rest first.
        if let Err(error) = fs::write(self.ballast(), ballast) {
            assert_eq!(error.kind(), ErrorKind::StorageFull, "{error}");
        }
    }

    fn empty(&self) {
        fs::remove_file(self.ballast()).expect("it was there");
    }

    fn data(&self) -> PathBuf {
        self.0.path().join("data")
    }

    fn ballast(&self) -> PathBuf {
        self.0.path().join("ballast")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // It may already be unmounted.
        drop(run(&format!("umount --lazy {}", self.0.path().display())));
    }
}

/// Disk usage of a directory tree, in whole pages.
fn disk_usage(place: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt as _;
    // The node may remove a file while it is counted.
    let entries = fs::read_dir(place).into_iter().flatten().flatten();
    entries
        .map(|entry| {
            let Ok(metadata) = entry.metadata() else { return 0 };
            if metadata.is_dir() { disk_usage(&entry.path()) } else { metadata.blocks() * 512 }
        })
        .sum()
}

/// Attaches `strace` to a running node to make every sync fail. Killed on drop.
#[derive(Debug)]
struct FailingSyncs(Child);

impl FailingSyncs {
    fn start(cluster: &Cluster, id: u64) -> Self {
        let process = cluster.node(id).pid().as_raw_nonzero().to_string();
        let inject = "inject=fsync,fdatasync,sync_file_range,syncfs:error=EIO";
        let child = Command::new("strace")
            .args(["-f", "-qq", "-o", "/dev/null", "-e", inject, "-p", &process])
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        Self(child.expect("it was tried"))
    }
}

impl Drop for FailingSyncs {
    fn drop(&mut self) {
        // It normally exits with the traced process, unless the test failed earlier.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Asserts that a node exits with code 1 and logs one of `words` as the reason.
#[track_caller]
fn assert_exits_with(cluster: &mut Cluster, id: u64, messages: &[&str]) {
    let code = cluster.await_exit(id);
    let printed = cluster.node(id).printed().to_lowercase();
    assert_eq!(code, Some(1), "{printed}");
    assert!(messages.iter().any(|message| printed.contains(message)), "{messages:?} in {printed}");
}

#[test]
#[ignore = "long"]
fn a_disk_fills_up_under_a_follower_and_under_the_leader() {
    const NAME: &str = "a disk that fills";
    // Dropped after the nodes.
    let disk = match SmallDisk::mount() {
        Ok(disk) => disk,
        Err(reason) => return skip(NAME, &reason),
    };
    let mut campaign = Campaign::start(NAME, Settings::default(), 25);
    let id = campaign.cluster.follower();
    campaign.disturb(|cluster, _| {
        cluster.kill(id);
        disk.take(&cluster.data(id));
        cluster.restart(id);
        cluster.await_ready();
        cluster.await_caught_up(id);
    });
    for leads in [false, true] {
        campaign.disturb(|cluster, _| {
            if leads {
                cluster.make_leader(id);
            }
            disk.fill();
            assert_exits_with(cluster, id, &["no space left"]);
            disk.empty();
            cluster.restart(id);
            cluster.await_ready();
            cluster.await_caught_up(id);
        });
    }
    campaign.finish();
}

#[test]
#[ignore = "long"]
fn a_sync_fails_on_a_follower_and_on_the_leader() {
    const NAME: &str = "a sync that fails";
    if let Err(reason) = run("strace -qq -o /dev/null -e inject=fsync,fdatasync:error=EIO true") {
        return skip(NAME, &reason);
    }
    let mut campaign = Campaign::start(NAME, Settings::default(), 25);
    for leads in [false, true] {
        campaign.disturb(|cluster, _| {
            let id = if leads { cluster.leader() } else { cluster.follower() };
            let failing = FailingSyncs::start(cluster, id);
            assert_exits_with(cluster, id, &["input/output error", "os error 5"]);
            drop(failing);
            cluster.restart(id);
            cluster.await_ready();
            cluster.await_caught_up(id);
        });
    }
    campaign.finish();
}
