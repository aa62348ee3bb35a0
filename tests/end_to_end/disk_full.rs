//! A full disk and its runbook, on a small file system that is really full.

use std::fs;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use escapement_domain::messages::record::Hash;
use serde_json::json;

use crate::harness::agent::{Agent, join_token};
use crate::harness::api::text;
use crate::harness::cluster::{Cluster, Hosts, Settings};
use crate::harness::definitions::{
    await_status, await_successes, event_log, failing_in_workspace, manual, noop, replace, run, script, with,
};
use crate::harness::notice::skip;
use crate::harness::program::{prefixed, run_cli};
use crate::harness::runbook::follow_runbook;
use crate::harness::wait::until;

const RUNBOOK: &str = "operations/disk-full.md";
const NO_TMPFS: &str = "this machine does not allow mounting a tmpfs in a user namespace";
/// The reserve is a tenth of this.
const DISK_BYTES: u64 = 16 << 20;
/// The space that is left on the full disk.
const FREE_BYTES: u64 = 1_280 << 10;
/// Pruning this much leaves well over the 2 MiB at which the node resumes.
const EVENT_BYTES: u64 = 2 << 20;

/// A tmpfs in the mount namespace of a process of its own, so that it outlives a node's restart.
#[derive(Debug)]
struct SmallDisk {
    holder: Child,
    mount_point: tempfile::TempDir,
}

impl SmallDisk {
    fn mount(bytes: u64) -> Option<Self> {
        let mount_point = tempfile::tempdir().expect("a temporary directory");
        let script =
            format!("mount -t tmpfs -o size={bytes} data \"$0\" && mkdir \"$0/data\" && echo && exec cat");
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-c", &script]).arg(mount_point.path());
        let holder = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().ok()?;
        let mut disk = Self { holder, mount_point };
        disk.holder.stdout.as_mut()?.read_exact(&mut [0]).ok()?;
        Some(disk)
    }

    /// A path on it, as seen from outside the namespace.
    fn path(&self, name: &str) -> PathBuf {
        format!("/proc/{}/root{}/{name}", self.holder.id(), self.mount_point.path().display()).into()
    }

    /// Leaves out sled's file, whose first segment is as large as all rows of this test. A directory is absent before its first write,
    /// and while it is replaced.
    fn bytes_in(&self, directory: &str) -> Option<u64> {
        let entries = fs::read_dir(self.path("data").join(directory)).ok()?;
        let files = entries.flatten().filter(|entry| entry.file_name() != "db");
        Some(files.filter_map(|entry| Some(entry.metadata().ok()?.len())).sum())
    }

    fn fill(&self, free_bytes: u64) {
        let space = rustix::fs::statvfs(self.path("")).expect("mounted");
        let bytes = space.f_bavail * space.f_frsize - free_bytes;
        fs::write(self.path("ballast"), vec![1; bytes as usize]).expect("written");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Waiting closes its input, which ends it.
        let _ = self.holder.wait();
    }
}

impl Hosts for SmallDisk {
    fn wrap_command(&self, node: u64, command: Command) -> Command {
        let configuration =
            command.get_args().skip_while(|argument| *argument != "--config").nth(1).expect("a file");
        let data = Path::new(configuration).with_file_name(format!("data-{node}"));
        if !data.is_symlink() {
            std::os::unix::fs::symlink(self.mount_point.path().join("data"), data).expect("linked");
        }
        let holder = self.holder.id().to_string();
        prefixed(&["nsenter", "--target", &holder, "--user", "--mount", "--preserve-credentials"], &command)
    }
}

/// About 3 KB of text, different for each job.
fn incompressible(job: usize) -> String {
    (0..68).map(|part| BASE64_STANDARD.encode(Hash::of(format!("{job} {part}").as_bytes()).0)).collect()
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn shorter_retention_frees_a_full_disk_and_work_resumes() {
    let Some(disk) = SmallDisk::mount(DISK_BYTES).map(Arc::new) else {
        return skip(NO_TMPFS);
    };
    let variables = vec![("ESCAPEMENT__STORAGE__EVENT_FILE_BYTES", "65536")];
    let mut cluster =
        Cluster::start_with(1, Settings { hosts: Some(disk.clone()), variables, ..Settings::default() });
    let api = cluster.any();
    let nightly = api.create_id(&script("nightly", &manual(), "echo done"));
    await_status(&api, &run(&api, &nightly), "succeeded");

    let fields = json!({ "overlap": "allow", "parameters": { "text": { "type": "string" } } });
    let jobs = format!("/api/scheduled-tasks/{}/runs", api.create_id(&with(noop("job", &manual()), fields)));
    let mut started = 1;
    while let written @ ..EVENT_BYTES = disk.bytes_in("events").unwrap_or(0) {
        let runs: Vec<_> = (started..started + 64)
            .map(|job| json!({ "parameters": { "text": incompressible(job) } }))
            .collect();
        api.post(&jobs, &json!({ "runs": runs })).expect(202);
        started += 64;
        await_successes(&api, started);
        // One write goes into one file, and the newest file is never pruned.
        until("the events are written", || disk.bytes_in("events") > Some(written));
    }
    cluster.terminate(1);
    let before = ["store", "events", "output"]
        .map(|directory| (directory, disk.bytes_in(directory).expect(directory)));
    disk.fill(FREE_BYTES);
    cluster.restart(1);
    follow_runbook(RUNBOOK, "A disk fills up", &mut cluster, &[]);

    let configuration = fs::read_to_string(cluster.configuration()).expect("readable");
    let shorter = configuration
        .replace("[execution]\n", "[execution]\nkeep_output = \"1s\"\nkeep_executions = \"1s\"\n")
        .replace("[storage]\n", "[storage]\nkeep_events = \"1s\"\n");
    fs::write(cluster.configuration(), shorter).expect("written");
    follow_runbook(RUNBOOK, "Free disk space", &mut cluster, &[]);
    for (directory, bytes) in before {
        until(&format!("{directory} has shrunk to half of {bytes} bytes"), || {
            disk.bytes_in(directory).is_some_and(|left| left < bytes / 2)
        });
    }
    until("the warning is gone", || !cluster.status(1)["warnings"].to_string().contains("is full"));
    follow_runbook(RUNBOOK, "Check that work resumes", &mut cluster, &[]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn kept_workspaces_give_way_oldest_first() {
    let Some(disk) = SmallDisk::mount(64 << 20).map(Arc::new) else { return skip(NO_TMPFS) };
    let cluster = Cluster::start_with(1, Settings { hosts: Some(disk.clone()), ..Settings::default() });
    let api = cluster.any();
    let task = api.create_id(&failing_in_workspace("build", 8));
    let runs = [(); 9].map(|()| text(&await_status(&api, &run(&api, &task), "failed"), "id"));

    let errors = [&runs[0], &runs[8]].map(|id| {
        run_cli(&api, &["run", "retry", id, "--wait"], None).expect(1);
        text(&await_status(&api, id, "failed"), "error")
    });
    assert!(
        errors[0].contains("the workspace is lost") && errors[0].contains("--from workspace"),
        "{errors:?}"
    );
    assert!(!errors[1].contains("workspace"), "{errors:?}");
    until("the status counts them", || {
        cluster.status(1)["nodes"][0]["disk"]["workspaces"].as_u64() > Some(8 << 20)
    });
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_program_that_finds_no_space_to_start_does_not_use_up_its_attempt() {
    let Some(disk) = SmallDisk::mount(64 << 20).map(Arc::new) else { return skip(NO_TMPFS) };
    let cluster = Cluster::start_with(1, Settings { hosts: Some(disk.clone()), ..Settings::default() });
    let api = cluster.any();

    // Only the working directories are full, so that the node keeps running.
    let mut mount = Command::new("nsenter");
    mount.args(["--target", &disk.holder.id().to_string(), "--user", "--mount", "--preserve-credentials"]);
    mount
        .args(["mount", "-t", "tmpfs", "-o", "nr_inodes=32", "work"])
        .arg(disk.mount_point.path().join("data/work"));
    assert!(mount.status().expect("it runs").success());
    let ballast = (0..).map(|number| disk.path(&format!("data/work/ballast-{number}")));
    let ballast = Vec::from_iter(ballast.take_while(|file| fs::write(file, "").is_ok()));

    let once = json!({ "retry": { "max_attempts": 1 } });
    let id = run(&api, &api.create_id(&with(script("once", &manual(), "true"), once)));
    until("it waits", || cluster.node(1).printed().contains("no disk space to start a program"));
    ballast.iter().try_for_each(fs::remove_file).expect("removed");
    await_status(&api, &id, "succeeded");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_agent_hands_back_a_program_that_finds_no_space_to_start() {
    let Some(disk) = SmallDisk::mount(1 << 20) else { return skip(NO_TMPFS) };
    let cluster = Cluster::start(1);
    let api = cluster.any();

    // Only the working directories are full, so that the agent accepts the attempt.
    let holder = disk.holder.id().to_string();
    let enter = ["nsenter", "--target", &holder, "--user", "--mount", "--preserve-credentials"];
    let agent = Agent::join_as(&cluster, "web", &join_token(&api), |command| prefixed(&enter, &command));
    let mut mount = Command::new("mount");
    mount.arg("--bind").args([disk.mount_point.path(), &agent.data().join("work")]);
    assert!(prefixed(&enter, &mount).status().expect("it runs").success());
    disk.fill(0);

    let task =
        json!({ "name": "once", "script": "true", "interpreter": "/bin/sh", "hosts": { "names": ["web"] } });
    let id = run(&api, &api.create_id(&task));
    until("it is handed back", || event_log(&api).iter().any(|it| it.to_string().contains("not_started")));
    fs::remove_file(disk.path("ballast")).expect("removed");
    // The task has no retries.
    await_status(&api, &id, "succeeded");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_node_starts_on_a_disk_without_free_space() {
    let Some(disk) = SmallDisk::mount(64 << 20).map(Arc::new) else { return skip(NO_TMPFS) };
    let mut cluster = Cluster::start_with(1, Settings { hosts: Some(disk.clone()), ..Settings::default() });
    let api = cluster.any();
    until("the spare space is held", || disk.path("data/spare").metadata().is_ok_and(|it| it.blocks() > 0));

    // No program has files, so only the spare space can help.
    cluster.kill(1);
    disk.fill(0);
    cluster.restart(1);
    cluster.await_ready();

    // That is used up, and now a program that outlives the node takes everything.
    fs::remove_file(disk.path("ballast")).expect("removed");
    until("work resumes", || api.post("/api/scheduled-tasks", &noop("first", &manual())).status == 201);
    let gate = cluster.scratch_dir().join("gate");
    let line = format!(
        "exec 3>big; until test -e {}; do sleep 0.02; done; while test -e big; do cat /dev/zero >&3 2>&- || sleep 0.02; done",
        gate.display()
    );
    let fields = json!({ "workspace": true, "retry": { "max_attempts": 1 } });
    let writer = run(&api, &api.create_id(&with(script("writer", &manual(), &line), fields)));
    until("the program runs", || {
        let workspaces = fs::read_dir(disk.path("data/host/workspaces"));
        workspaces.into_iter().flatten().flatten().any(|entry| entry.path().join("files/big").exists())
    });
    cluster.kill(1);
    fs::write(gate, "").expect("written");
    until("the disk is full", || rustix::fs::statvfs(disk.path("")).expect("mounted").f_bavail == 0);
    cluster.restart(1);
    cluster.await_ready();

    let error = text(&await_status(&api, &writer, "failed"), "error");
    assert!(error.contains("killed: its files were removed for lack of disk space"), "{error}");
    await_status(&api, &run(&api, &api.create_id(&noop("next", &manual()))), "succeeded");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_running_program_is_killed_before_its_files_stop_the_node() {
    let Some(disk) = SmallDisk::mount(64 << 20).map(Arc::new) else { return skip(NO_TMPFS) };
    let cluster = Cluster::start_with(1, Settings { hosts: Some(disk.clone()), ..Settings::default() });
    let api = cluster.any();
    until("the spare space is held", || disk.path("data/spare").exists());

    // This leaves less than the reserve of 6.4 MiB.
    let line = "head -c $(($(stat -f -c '%a * %S' .) - 5000000)) /dev/zero > big; sleep 600";
    for (name, workspace) in [("plain", false), ("shared", true)] {
        let mut fields = json!({ "retry": { "max_attempts": 1 } });
        if workspace {
            fields["workspace"] = json!(true);
        }
        let id = run(&api, &api.create_id(&with(script(name, &manual(), line), fields)));
        let error = text(&await_status(&api, &id, "failed"), "error");
        assert!(error.contains("lack of disk space"), "{error}");
        until("work resumes", || {
            api.post("/api/scheduled-tasks", &noop(&format!("after-{name}"), &manual())).status == 201
        });
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_full_disk_gets_the_space_of_the_raft_log() {
    let Some(disk) = SmallDisk::mount(64 << 20).map(Arc::new) else { return skip(NO_TMPFS) };
    let cluster = Cluster::start_with(1, Settings { hosts: Some(disk.clone()), ..Settings::default() });
    let api = cluster.any();
    let definition = |version: usize| {
        let action =
            json!({ "type": "queue", "queue": "q", "payload": format!("{version:09} ").repeat(15_000) });
        json!({ "name": "large", "trigger": manual(), "action": action })
    };
    let task = api.create_id(&definition(0));
    for version in (1..).take_while(|_| disk.bytes_in("raft-log") < Some(9 << 20)) {
        replace(&api, &task, &definition(version));
    }

    // The reserve is 6.4 MiB, and work resumes at 8 MiB.
    disk.fill(4 << 20);
    until("the log is compacted", || disk.bytes_in("raft-log") < Some(4 << 20));
    until("work resumes", || api.post("/api/scheduled-tasks", &noop("next", &manual())).status == 201);
}
