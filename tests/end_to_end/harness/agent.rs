//! Agent processes, and jobs that run until a test releases them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use super::api::{Api, items, text};
use super::cluster::Cluster;
use super::node::Node;
use super::program::{command, run_cli};
use super::wait::{eventually, until};

/// An agent that allows `/bin/sh`. It is killed with its supervisors when dropped.
#[derive(Debug)]
pub(crate) struct Agent {
    pub(crate) process: Node,
    name: String,
    directory: TempDir,
}

impl Agent {
    /// Starts an agent and waits until it takes work.
    #[track_caller]
    pub(crate) fn join(cluster: &Cluster, name: &str, token: &str) -> Self {
        Self::join_as(cluster, name, token, |command| command)
    }

    /// The same with a customized command.
    #[track_caller]
    pub(crate) fn join_as(
        cluster: &Cluster,
        name: &str,
        token: &str,
        customize: impl FnOnce(Command) -> Command,
    ) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut command = run_command(cluster, name, directory.path());
        command.args(["--join", token]);
        let process = launch(cluster, customize(command), directory.path());
        let mut agent = Self { process, name: name.to_owned(), directory };
        until(&format!("{name} is online"), || {
            assert!(!agent.process.has_exited(), "{name} exited:\n{}", agent.process.printed());
            listed_agent(&cluster.any(), name)
                .is_some_and(|listed| listed["condition"] == "online" && listed["slots"] != 0)
        });
        agent
    }

    /// Starts a stopped agent again, without a join token and without waiting for it.
    pub(crate) fn restart_as(&mut self, cluster: &Cluster, customize: impl FnOnce(Command) -> Command) {
        let command = run_command(cluster, &self.name, self.directory.path());
        self.process = launch(cluster, customize(command), self.directory.path());
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// The files that the agent wrote, including its log, that contain a text.
    pub(crate) fn files_containing(&self, wanted: &str) -> Vec<PathBuf> {
        let (mut pending, mut found) = (vec![self.directory.path().to_owned()], Vec::new());
        while let Some(path) = pending.pop() {
            pending.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
            if path.is_file() && contains(&path, wanted) {
                found.push(path);
            }
        }
        found
    }

    /// Supervisors outlive their agent by design. Their standard error is a file in this agent's directory.
    pub(crate) fn kill_with_supervisors(&mut self) {
        self.process.kill();
        let Ok(directory) = fs::canonicalize(self.directory.path()) else { return };
        for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
            let pid = entry.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?));
            let is_own =
                fs::read_link(entry.path().join("fd/2")).is_ok_and(|file| file.starts_with(&directory));
            if let Some(pid) = pid.filter(|_| is_own) {
                // It may have exited since.
                let _ = kill_process(pid, Signal::KILL);
            }
        }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.kill_with_supervisors();
    }
}

fn contains(file: &Path, wanted: &str) -> bool {
    fs::read(file).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(wanted))
}

fn run_command(cluster: &Cluster, name: &str, directory: &Path) -> Command {
    let addresses: Vec<String> = cluster.addresses().map(|(_, [api, _])| format!("http://{api}")).collect();
    let mut command = command(&["agent", "run", "--address", &addresses.join(","), "--name", name]);
    command.args(["--allow", "/bin/sh", "--slots", "4", "--data"]).arg(directory.join("data"));
    command
}

fn launch(cluster: &Cluster, command: Command, directory: &Path) -> Node {
    // An agent may start while no node runs.
    let (_, [api, _]) = cluster.addresses().next().expect("a member");
    Node::start(command, api.parse().expect("an address"), &directory.join("agent.log"))
}

/// Creates a join token for agents with the label `role=web`.
#[track_caller]
pub(crate) fn join_token(api: &Api) -> String {
    let arguments = ["agent", "token", "--label", "role=web", "--expires", "1h", "--uses", "10"];
    // A new cluster refuses it until it has adopted its newest format.
    let mut tries = 0;
    eventually("a join token is created", || {
        let output = run_cli(api, &arguments, None);
        tries += 1;
        assert!(output.code == 0 || tries < 100, "{output:?}");
        (output.code == 0).then(|| output.out.trim().to_owned())
    })
}

/// An agent as the list of agents shows it.
#[track_caller]
pub(crate) fn listed_agent(api: &Api, name: &str) -> Option<Value> {
    items(&api.get("/api/agents")).into_iter().find(|agent| agent["name"] == name)
}

/// The lines that an execution's program has written, or `None` while they cannot be read.
pub(crate) fn output_lines(api: &Api, execution: &str) -> Option<Vec<String>> {
    let reply =
        api.try_send("GET", &format!("/api/executions/{execution}/logs?limit=1000"), &[], None).ok()?;
    let chunks = items(&(reply.status == 200).then(|| reply.json())?);
    Some(chunks.iter().filter(|chunk| chunk["stream"] != "system").map(|chunk| text(chunk, "text")).collect())
}

/// A script that prints consecutive numbers until it is released. It also ends when the test does, even without its supervisor.
#[derive(Debug)]
pub(crate) struct CountingJob(TempDir);

impl CountingJob {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    /// The script, which prints the next number every `interval` seconds, and at least `lines` of them.
    pub(crate) fn script(&self, interval: &str, lines: u32) -> String {
        let (directory, test) = (self.0.path().display(), std::process::id());
        format!(
            "echo $$ >> {directory}/starts; n=0; \
             while [ -d {directory} ] && [ -d /proc/{test} ]; do \
             n=$((n + 1)); echo $n; echo $n >> {directory}/printed; \
             if [ -e {directory}/released ] && [ $n -ge {lines} ]; then break; fi; \
             sleep {interval}; done"
        )
    }

    /// The process id of each start.
    pub(crate) fn starts(&self) -> Vec<u32> {
        self.lines_of("starts").iter().map(|line| line.parse().expect("a process id")).collect()
    }

    /// What the job has printed, by its own record.
    pub(crate) fn printed(&self) -> Vec<String> {
        self.lines_of("printed")
    }

    /// Waits until the job has printed two more lines, which proves that it is running.
    #[track_caller]
    pub(crate) fn await_progress(&self) {
        let goal = self.printed().len() + 2;
        until("the job prints more", || self.printed().len() >= goal);
    }

    /// Lets the job succeed.
    pub(crate) fn release(&self) {
        fs::write(self.0.path().join("released"), "").expect("written");
    }

    /// Asserts that an ended execution had one attempt, which started once, and that its output is complete.
    #[track_caller]
    pub(crate) fn assert_ran_once(&self, api: &Api, execution: &Value) {
        assert_eq!(execution["attempts"].as_array().map(Vec::len), Some(1), "{execution}");
        assert_eq!(self.starts().len(), 1);
        let (id, printed) = (text(execution, "id"), self.printed());
        let stored = eventually("the last line is stored", || {
            output_lines(api, &id).filter(|lines| lines.last() == printed.last())
        });
        assert_eq!(stored, printed);
    }

    fn lines_of(&self, file: &str) -> Vec<String> {
        fs::read_to_string(self.0.path().join(file)).unwrap_or_default().lines().map(str::to_owned).collect()
    }
}
