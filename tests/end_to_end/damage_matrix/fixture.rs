//! A stopped cluster with history, which every case of the matrix starts from, and the checks that no data
//! was lost.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;

use super::harm::copy;
use crate::harness::api::{Api, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_count, due_in, executions, manual, noop, script, with, worker_of};
use crate::harness::program::run_cli;
use crate::harness::wait::until;
use crate::retention::{LargeTask, SHORT_RETENTION, SMALL_EVENT_FILES, finished_segments};

const RAFT: &str = "snapshot_entries = 100\n";
const EAGER_SCRUB: [(&str, &str); 2] = [
    ("ESCAPEMENT__STORAGE__SCRUB_INTERVAL", "1s"),
    ("ESCAPEMENT__STORAGE__SCRUB_BYTES_PER_SECOND", "1000000000"),
];
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    OneNode,
    ThreeNodes,
    /// Node 3 missed the last writes, and node 1, which has them, is down at first.
    OneDown,
}

pub(super) struct Fixture {
    pub(super) cluster: Cluster,
    pub(super) nodes: Vec<u64>,
    pub(super) victim: u64,
    /// The tasks whose creation was acknowledged.
    tasks: Vec<String>,
    /// The `at_most_once` tasks that have run.
    jobs: Vec<String>,
}

impl Fixture {
    pub(super) fn build(shape: Shape, with_long_history: bool) -> Self {
        let nodes: Vec<u64> = if shape == Shape::OneNode { vec![1] } else { vec![1, 2, 3] };
        let variables = if with_long_history { SHORT_RETENTION.to_vec() } else { Vec::new() };
        let settings = Settings { raft: RAFT.into(), variables, ..Settings::default() };
        let cluster = Cluster::start_with(nodes.len() as u64, settings);
        let victim = nodes[nodes.len() / 2];
        let mut this = Self { cluster, nodes, victim, tasks: Vec::new(), jobs: Vec::new() };
        if with_long_history {
            this.grow_long_history();
        }
        this.write(10);
        this.purge_log();
        this.cluster.terminate_all(STOP_TIMEOUT);
        copy(&this.cluster.data(victim), &this.older());
        this.start_all();
        this.write(100);
        if shape == Shape::OneDown {
            this.cluster.make_leader(1);
            this.cluster.terminate(3);
        }
        this.run_job();
        // Fewer entries than the snapshot interval, so that at least the last ones exist only in the Raft
        // log.
        this.create_tasks(3);
        this.cluster.await_caught_up(victim);
        this.kill_all();
        this.nodes.iter().for_each(|id| copy(&this.cluster.data(*id), &this.intact(*id)));
        this.cluster.set_variables(&EAGER_SCRUB);
        this
    }

    /// Writes until every node has a compaction snapshot and a finished segment.
    fn grow_long_history(&mut self) {
        let has_base = |id: &u64| {
            let files = fs::read_dir(self.cluster.data(*id).join("events")).expect("events").flatten();
            files.map(|file| file.path()).any(|file| file.extension().is_some_and(|kind| kind == "base"))
        };
        let large = LargeTask::create(&self.cluster.any());
        until("every node has a compaction snapshot", || {
            large.change(&self.cluster.any());
            self.nodes.iter().all(has_base)
        });
        self.cluster.terminate_all(STOP_TIMEOUT);
        self.cluster.set_variables(&[SMALL_EVENT_FILES]);
        self.start_all();
        until("every node has a finished segment", || {
            large.change(&self.cluster.any());
            self.nodes.iter().all(|id| finished_segments(&self.cluster.data(*id)) > 0)
        });
    }

    /// Purges the Raft log, so that recovery needs the snapshots. Deleting a tenant does that immediately;
    /// otherwise it takes a thousand entries.
    fn purge_log(&self) {
        let token = self.cluster.mint("bob", "globex", &["admin"]);
        self.cluster.any().with_token(&token).create(&noop("theirs", &manual()));
        run_cli(&self.cluster.any(), &["tenant", "delete", "globex", "--yes"], None).expect(0);
        until("the log is purged", || {
            self.nodes.iter().all(|id| self.cluster.data(*id).join("remains").exists())
        });
    }

    fn start_all(&mut self) {
        self.nodes.clone().into_iter().for_each(|id| self.cluster.restart(id));
        self.cluster.await_ready();
    }

    fn write(&mut self, tasks: usize) {
        self.run_job();
        self.create_tasks(tasks);
    }

    fn create_tasks(&mut self, count: usize) {
        for _ in 0..count {
            let task = noop(&format!("task-{}", self.tasks.len()), &manual());
            let task = with(task, json!({ "description": "x".repeat(1_000) }));
            self.tasks.push(self.cluster.any().create_id(&task));
        }
    }

    /// Runs a job on the victim, so that it has output.
    fn run_job(&mut self) {
        let api = self.cluster.any();
        let others = |command: &str| {
            for id in self.cluster.running().into_iter().filter(|id| *id != self.victim) {
                run_cli(&api, &["cluster", command, &id.to_string()], None).expect(0);
            }
        };
        others("drain");
        let command = format!("echo call >> {}; echo output", self.calls().display());
        let job = script(&format!("job-{}", self.jobs.len()), &due_in(200), &command);
        let job = api.create_id(&with(job, json!({ "delivery": "at_most_once" })));
        assert_eq!(worker_of(&await_count(&api, &job, "succeeded", 1)[0]), Some(self.victim));
        others("undrain");
        self.jobs.push(job);
        // Waits until the output is written.
        self.cluster.api(self.victim).get("/api/audit/chains");
    }

    fn calls(&self) -> PathBuf {
        self.cluster.scratch_dir().join("calls")
    }

    pub(super) fn older(&self) -> PathBuf {
        self.cluster.scratch_dir().join("older")
    }

    fn intact(&self, id: u64) -> PathBuf {
        self.cluster.scratch_dir().join(format!("intact-{id}"))
    }

    fn kill_all(&mut self) {
        self.cluster.running().into_iter().for_each(|id| self.cluster.kill(id));
    }

    /// Restores the stopped, undamaged cluster.
    pub(super) fn reset(&mut self) {
        self.kill_all();
        self.nodes.iter().for_each(|id| copy(&self.intact(*id), &self.cluster.data(*id)));
    }

    /// Checks that a node has every acknowledged write, ran nothing twice, and accepts a new write.
    #[track_caller]
    pub(super) fn check_nothing_is_lost(&self, id: u64) {
        let api = self.cluster.api(id);
        // The scrub and the repair may still be running, and damaged read models restart the node.
        until("the history verifies and is complete", || {
            run_cli(&api, &["audit", "verify"], None).code == 0 && self.can_read_everything(&api)
        });
        let present: Vec<String> =
            api.all("/api/scheduled-tasks/?limit=100").iter().map(|task| text(task, "id")).collect();
        let lost: Vec<_> = self.tasks.iter().chain(&self.jobs).filter(|id| !present.contains(id)).collect();
        assert!(lost.is_empty(), "node {id} lost the acknowledged tasks {lost:?}");
        api.create(&noop(&format!("afterwards-{id}"), &manual()));
        for job in &self.jobs {
            let runs = executions(&api, job);
            assert_eq!((runs.len(), text(&runs[0], "status").as_str()), (1, "succeeded"), "{runs:?}");
        }
        let calls = fs::read_to_string(self.calls()).expect("jobs have run");
        assert_eq!(calls.lines().count(), self.jobs.len(), "an at_most_once job ran again");
    }

    fn can_read_everything(&self, api: &Api) -> bool {
        let read = |path: &str| api.try_send("GET", path, &[], None).ok().filter(|reply| reply.status == 200);
        self.jobs.iter().all(|job| read(&format!("/api/executions/?task_id={job}")).is_some())
    }

    /// Checks that the output of every job is there or is reported as lost.
    #[track_caller]
    pub(super) fn check_output(&self) {
        let api = self.cluster.api(self.victim);
        for job in &self.jobs {
            let execution = text(&executions(&api, job)[0], "id");
            let lines = items(&api.get(&format!("/api/executions/{execution}/logs")));
            let lines: Vec<String> = lines.iter().map(|line| text(line, "text")).collect();
            let is_known = |line: &String| line.trim() == "output" || line.starts_with("output was lost");
            assert!(lines.iter().any(is_known), "the output of {execution} is silently gone: {lines:?}");
        }
    }
}
