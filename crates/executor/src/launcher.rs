//! The launcher between a node and a program: this binary, run as `escapement launch-process`.
//!
//! It has three stages, and only the first executes this binary (`docs/decisions/0026-fork-server.md`). The
//! *fork server* is the node's child, and forks the guardians. A guardian serves one attempt at a time.
//!
//! The *guardian* starts the program in its own process group and waits for it. On a stop request it sends
//! SIGTERM to the group and waits for all of it. If the program exits by itself, its remaining processes get a
//! short grace period. The guardian then kills whatever is left, including processes that left the group (it
//! is their subreaper). It has a socket to the node. When the other end closes, because the node died or
//! dropped the attempt, everything is killed at once. This needs no thread or signal handler in the node, and
//! works after a `kill -9` of the node.
//!
//! The *starter* is the guardian's child. It switches to the program's user if that differs from the node's,
//! sets its parent-death signal, applies the limits and the sandbox, and calls `exec`.
//!
//! Descendants outside the program's group survive only if the guardian itself is killed. The node then kills
//! the group.

mod child_signals;
mod collect;
mod collectable;
mod descendants;
mod events;
mod group;
mod guardian;
mod links;
mod memory;
mod sandbox;
mod server;
mod stable_path;
mod starter;
mod usage;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use escapement_domain::executions::usage::Usage;
use serde::{Deserialize, Serialize};

use super::container::ContainerHandle;
use super::file_rules::FileRules;
use super::user::RunAs;
pub(crate) use collect::{Collected, Wanted};
pub(crate) use sandbox::check_sandbox_support;
pub(crate) use server::ForkRequest;
pub(crate) use stable_path::StablePath;

/// The hidden subcommand.
pub const LAUNCH_PROCESS: &str = "launch-process";
/// The hidden subcommand that runs the built-in step whose name follows.
pub const RUN_STEP: &str = "run-step";
/// This executable, even if its file was replaced, or is in a directory that the program's user cannot enter.
pub(crate) const SELF_EXE: &str = "/proc/self/exe";
/// The exit status of a starter that could not execute the program.
const EXIT_NOT_STARTED: i32 = 127;

/// The program for a guardian to start. It is the first line on the guardian's socket.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Launch {
    pub(crate) program: String,
    /// Whether the program is [`SELF_EXE`], for a built-in step.
    pub(crate) is_built_in_step: bool,
    pub(crate) args: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) stdin: Option<String>,
    pub(crate) limits: Limits,
    /// The initial soft limit on open files, unless `limits` overrides it.
    pub(crate) open_files: Option<u64>,
    /// The initial umask(2).
    pub(crate) umask: Option<u32>,
    /// The user to run as, if not the node's.
    pub(crate) run_as: Option<RunAs>,
    /// The supplementary groups of `run_as`.
    pub(crate) groups: Vec<u32>,
    /// Whether `run_as` may gain privileges.
    pub(crate) allows_setuid: bool,
    /// The cgroup that enforces the memory limit, if cgroups are available.
    pub(crate) memory_group: Option<PathBuf>,
    /// Removed with all its contents at the end; the program works in [`Launch::working_directory`].
    pub(crate) directory: PathBuf,
    /// The link through which the program sees `directory`. The guardian removes it.
    pub(crate) stable_path: Option<StablePath>,
    /// The link through which it sees `workspace`.
    pub(crate) stable_workspace: Option<StablePath>,
    /// The link through which it sees its temporary directory. The guardian removes it.
    pub(crate) short_temp: Option<StablePath>,
    /// Replaces [`Launch::working_directory`], and is never removed.
    pub(crate) chosen_directory: Option<PathBuf>,
    /// As `chosen_directory`, which takes precedence, but the program owns everything in it.
    pub(crate) workspace: Option<PathBuf>,
    /// Where in the workspace the program starts.
    pub(crate) subdirectory: String,
    /// Fallback timeout, for a node that is alive but never sends a stop request.
    pub(crate) last_resort_ms: u64,
    /// The files to send after the final message, if any.
    pub(crate) wanted: Option<Wanted>,
    /// The host's rules, with absolute paths. An engine is not confined: it confines its container.
    pub(crate) files: FileRules,
    /// The container that the program starts. It is removed when the program has ended.
    pub(crate) container: Option<ContainerHandle>,
    /// Whether the guardian may offer to serve another attempt of the same tenant and user.
    pub(crate) allows_reuse: bool,
}

impl Launch {
    pub(crate) fn working_directory(directory: &Path) -> PathBuf {
        directory.join("run")
    }

    /// The file where the program may write its failed items.
    pub(crate) fn failed_items(directory: &Path) -> PathBuf {
        directory.join("failed-items")
    }

    /// Where the program may write its result.
    pub(crate) fn result(directory: &Path) -> PathBuf {
        directory.join("result")
    }

    /// The file of a script.
    pub(crate) fn script(directory: &Path) -> PathBuf {
        directory.join("script")
    }

    /// Where a script reports the line that has failed.
    pub(crate) fn failed_line(directory: &Path) -> PathBuf {
        directory.join("failed-line")
    }

    /// Where a step finds the artifacts of earlier steps.
    pub(crate) fn artifacts(directory: &Path) -> PathBuf {
        directory.join("artifacts")
    }
}

/// Resource limits. Memory covers the whole process tree; the others apply per process.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Limits {
    pub(crate) memory: Option<u64>,
    pub(crate) cpu_seconds: Option<u64>,
    pub(crate) open_files: Option<u64>,
    pub(crate) processes: Option<u64>,
}

/// A stop request, which the node may send after the [`Launch`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Stop {
    /// How long the program may take to end after a SIGTERM.
    pub(crate) grace_ms: u64,
}

/// A message from a guardian to its node, one per line. [`GuardianMessage::Refused`], [`GuardianMessage::Missed`],
/// [`GuardianMessage::Exited`], [`GuardianMessage::Killed`] and [`GuardianMessage::MemoryExceeded`] are
/// final.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GuardianMessage {
    /// The program's process and process group id.
    Started(i32),
    /// The program exited by itself, and its leftover processes are being waited for.
    Ended,
    /// These leftover processes did not exit in time and were killed.
    Left(Vec<String>),
    /// The container could not be removed, for this reason.
    ContainerLeft(String),
    /// Resource usage of the whole process tree.
    Used(Usage),
    /// The program's failed-items file, possibly truncated.
    FailedItems(String),
    /// The program's result file, possibly truncated.
    Result(String),
    /// The line in which a script has failed.
    FailedLine(u32),
    /// The program could not be started.
    Refused(String),
    /// The program was started, but its exit status is unknown.
    Missed(String),
    /// The program exited with this code, and no process remains.
    Exited(i32),
    /// The program was killed by this signal, and no process remains.
    Killed(i32),
    /// The program was killed for exceeding this memory limit in bytes, and no process remains.
    MemoryExceeded(u64),
    /// After its final message, the guardian waits on this socket for a [`ForkRequest`].
    Reusable,
}

impl GuardianMessage {
    /// Whether the program ran and none of its processes remains, so that its artifacts follow.
    pub(crate) fn is_exit(&self) -> bool {
        matches!(self, Self::Exited(_) | Self::Killed(_) | Self::MemoryExceeded(_))
    }
}

fn send_message(node: &UnixStream, message: &GuardianMessage) -> io::Result<()> {
    send_messages(node, std::slice::from_ref(message))
}

fn send_messages(mut node: &UnixStream, messages: &[GuardianMessage]) -> io::Result<()> {
    let mut lines = Vec::new();
    for message in messages {
        serde_json::to_writer(&mut lines, message)?;
        lines.push(b'\n');
    }
    node.write_all(&lines)
}

/// Runs as the fork server. The command line calls this first thing for [`LAUNCH_PROCESS`], with the
/// remaining arguments. The process must not have started a thread.
pub fn launch_process(mut arguments: impl Iterator<Item = OsString>) -> ExitCode {
    if arguments.next().is_some() {
        eprintln!("escapement {LAUNCH_PROCESS} is internal: only a node may run it");
        return ExitCode::from(2);
    }
    server::serve().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Arguments that make this test binary act as the fork server.
    pub(crate) const AS_LAUNCHER: [&str; 6] = [
        "launcher::tests::this_binary_as_launcher",
        "--exact",
        "--nocapture",
        "--quiet",
        "--",
        LAUNCH_PROCESS,
    ];

    /// Not a test: the entry point for [`AS_LAUNCHER`]. Does nothing in a normal test run.
    #[test]
    fn this_binary_as_launcher() {
        let mut arguments = std::env::args_os().skip_while(|argument| argument != LAUNCH_PROCESS);
        if arguments.next().is_some() {
            // The server must not share its process with the test harness's main thread.
            if let fork::Fork::Parent(server) = fork::fork().expect("forked") {
                fork::waitpid(server).expect("the server exits");
            } else {
                let _ = launch_process(arguments);
            }
            std::process::exit(0);
        }
    }
}
