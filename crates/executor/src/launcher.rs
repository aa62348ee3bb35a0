//! The launcher between a node and a program: this binary, run as `escapement launch-process`.
//!
//! It has two stages. The *guardian* is the node's child. It starts the program in its own process group and
//! waits for it. On a stop request it sends SIGTERM to the group and waits for all of it. If the program
//! exits by itself, its remaining processes get a short grace period. The guardian then kills whatever is
//! left, including processes that left the group (it is their subreaper). Its standard input is a socket to
//! the node. When the other end closes, because the node died or dropped the attempt, everything is killed at
//! once. This needs no thread or signal handler in the node, and works after a `kill -9` of the node.
//!
//! The *starter* is the guardian's child. It switches to the program's user if that differs from the node's,
//! sets its parent-death signal, applies the limits, and calls `exec`.
//!
//! Descendants outside the program's group survive only if the guardian itself is killed. The node then kills
//! the group.

mod collect;
mod descendants;
mod group;
mod memory;
mod starter;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use escapement_domain::execution::usage::Usage;
use escapement_domain::limits::STEP_RESULTS_BYTES_MAX;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike as _};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{self, Pid, Signal, WaitStatus};
use serde::{Deserialize, Serialize};

use super::container::ContainerHandle;
use super::removal::remove;
use super::user::RunAs;
use super::{descriptors, umask};
use collect::WorkingDirectory;
pub(crate) use collect::{Collected, Wanted};
use descendants::{ProcessTree, await_end, await_others, running};
use group::Group;

/// The hidden subcommand.
pub const LAUNCH_PROCESS: &str = "launch-process";
/// The argument that selects the starter stage.
const START: &str = "start";
/// This executable, even if its file was replaced.
const SELF_EXE: &str = "/proc/self/exe";
/// Poll interval while leftover processes get time to exit. The next constant is the number of polls.
const LINGER_POLL_INTERVAL: Duration = Duration::from_millis(10);
const LINGER_POLLS: u32 = 500;
/// Prefix of the program's environment variables while they pass through the starter. Without it they would
/// affect this binary, and the dynamic linker would honour `LD_PRELOAD` before the user and limits are
/// applied.
const ENV_PREFIX: &str = "_";
/// The exit status of a starter that could not execute the program.
const EXIT_NOT_STARTED: i32 = 127;

/// The program for a guardian to start. It is the first line on the guardian's standard input.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Launch {
    /// The arguments between this program's name and [`START`].
    pub(crate) arguments: Vec<String>,
    pub(crate) program: String,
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
    /// The cgroup that enforces the memory limit, if cgroups are available.
    pub(crate) memory_group: Option<PathBuf>,
    /// Removed with all its contents at the end; the program works in [`Launch::working_directory`].
    pub(crate) directory: PathBuf,
    /// Replaces [`Launch::working_directory`], and is never removed.
    pub(crate) chosen_directory: Option<PathBuf>,
    /// Fallback timeout, for a node that is alive but never sends a stop request.
    pub(crate) last_resort_ms: u64,
    /// The files to send after the final message, if any.
    pub(crate) wanted: Option<Wanted>,
    /// The container that the program starts. It is removed when the program has ended.
    pub(crate) container: Option<ContainerHandle>,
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

    /// Where a step finds the artifacts of earlier steps.
    pub(crate) fn artifacts(directory: &Path) -> PathBuf {
        directory.join("artifacts")
    }

    /// The file where the starter writes why it could not execute the program.
    fn start_error_file(directory: &Path) -> PathBuf {
        directory.join("refusal")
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
}

impl GuardianMessage {
    /// Whether the program ran and none of its processes remains, so that its artifacts follow.
    pub(crate) fn is_exit(&self) -> bool {
        matches!(self, Self::Exited(_) | Self::Killed(_) | Self::MemoryExceeded(_))
    }
}

/// Runs as a guardian or starter. The command line calls this first thing for [`LAUNCH_PROCESS`], with the
/// remaining arguments.
pub fn launch_process(mut arguments: impl Iterator<Item = OsString>) -> ExitCode {
    match arguments.next() {
        None => guard(),
        Some(stage) if stage == START => starter::start(arguments),
        Some(_) => {
            eprintln!("escapement {LAUNCH_PROCESS} is internal: only a node may run it");
            ExitCode::from(2)
        }
    }
}

/// An event that a guardian waits for.
enum GuardianEvent {
    Stop(Duration),
    NodeGone,
    Ended,
    MemoryExceeded(u64),
}

fn guard() -> ExitCode {
    let line = io::stdin().as_fd().try_clone_to_owned().map(UnixStream::from);
    let Ok((mut to_node, mut from_node)) =
        line.and_then(|line| Ok((line.try_clone()?, BufReader::new(line))))
    else {
        return ExitCode::FAILURE;
    };
    let mut first = String::new();
    let launch: Launch = match from_node.read_line(&mut first).map(|_| serde_json::from_str(&first)) {
        Ok(Ok(launch)) => launch,
        // The node died before it sent anything, or the caller is not a node.
        _ => return ExitCode::FAILURE,
    };
    launch.umask.into_iter().for_each(umask::set_umask);
    let begun = launch.open_files.map_or(Ok(()), descriptors::set_soft_limit);
    // Without a cgroup, the guardian polls memory usage itself.
    let group = launch.memory_group.as_deref().zip(launch.limits.memory);
    let group = group.and_then(|(path, memory)| Group::create(path, memory).ok());
    let collection = launch.wanted.as_ref().map(|wanted| (wanted, WorkingDirectory::open(&launch)));
    let last = match begun.and_then(|()| spawn_program(&launch, group.as_ref())) {
        Ok(child) => supervise(&launch, group.as_ref(), child, from_node, &mut to_node)
            .unwrap_or_else(|error| GuardianMessage::Missed(error.to_string())),
        Err(error) => GuardianMessage::Refused(error.to_string()),
    };
    if let Some(Err(error)) = launch.container.as_ref().map(ContainerHandle::remove) {
        let _ = send_message(&mut to_node, &GuardianMessage::ContainerLeft(error));
    }
    // Sending fails only if the node is gone, and the node reports anything that cannot be removed.
    if let Some((wanted, directory)) = collection.filter(|_| last.is_exit()) {
        let _ = close_output();
        let _ = send_message(&mut to_node, &last)
            .and_then(|()| directory.send(wanted, launch.run_as, &mut to_node));
        // The node need not wait for the removal to find out that a file broke off.
        let _ = to_node.shutdown(Shutdown::Write);
        let _ = remove(&launch.directory);
    } else {
        let _ = remove(&launch.directory);
        let _ = send_message(&mut to_node, &last);
    }
    ExitCode::SUCCESS
}

/// Closes this process's ends of the output pipes. The node reads them to their end before it receives files.
fn close_output() -> io::Result<()> {
    let null = std::fs::OpenOptions::new().write(true).open("/dev/null")?;
    nix::unistd::dup2_stdout(&null)?;
    Ok(nix::unistd::dup2_stderr(&null)?)
}

fn send_message(node: &mut UnixStream, message: &GuardianMessage) -> io::Result<()> {
    let mut line = serde_json::to_string(message)?;
    line.push('\n');
    node.write_all(line.as_bytes())
}

/// Starts the program.
fn spawn_program(launch: &Launch, group: Option<&Group>) -> io::Result<std::process::Child> {
    // An engine's helper processes must survive it: they clean up after the container, or serve others too.
    if launch.container.is_none() {
        process::set_child_subreaper(Some(process::getpid()))?;
    }
    starter(launch, group).spawn()
}

/// Supervises the program until none of its processes remains.
fn supervise(
    launch: &Launch,
    memory: Option<&Group>,
    mut child: std::process::Child,
    from_node: BufReader<UnixStream>,
    node: &mut UnixStream,
) -> io::Result<GuardianMessage> {
    // A process id fits, and is not zero.
    let group = i32::try_from(child.id()).ok().and_then(Pid::from_raw).ok_or(Errno::RANGE)?;
    if let (Some(mut stdin), Some(text)) = (child.stdin.take(), launch.stdin.clone()) {
        // The program need not read its input. Its exit closes the pipe.
        thread(move || drop(stdin.write_all(text.as_bytes())))?;
    }
    let (event_sender, events) = mpsc::channel();
    if let Some(memory_limit) = launch.limits.memory.filter(|_| memory.is_none()) {
        let memory_events = event_sender.clone();
        thread(move || {
            memory::await_excess(memory_limit);
            let _ = memory_events.send(GuardianEvent::MemoryExceeded(memory_limit));
        })?;
    }
    let ended = event_sender.clone();
    let is_stopping = Arc::new(AtomicBool::new(false));
    let stop_requested = Arc::clone(&is_stopping);
    thread(move || {
        await_end(group);
        // After a SIGTERM the whole group gets the grace period, not only the leader.
        if stop_requested.load(Ordering::SeqCst) {
            await_others(group);
        }
        let _ = ended.send(GuardianEvent::Ended);
    })?;
    thread(move || {
        for line in from_node.lines() {
            let Ok(Ok(stop)) = line.map(|line| serde_json::from_str::<Stop>(&line)) else { break };
            let _ = event_sender.send(GuardianEvent::Stop(Duration::from_millis(stop.grace_ms)));
        }
        let _ = event_sender.send(GuardianEvent::NodeGone);
    })?;
    // If the node is already gone, the reader thread reports it.
    let _ = send_message(node, &GuardianMessage::Started(group.as_raw_nonzero().get()));
    let mut timeout = Duration::from_millis(launch.last_resort_ms);
    let mut message = events.recv_timeout(timeout);
    while let Ok(GuardianEvent::Stop(grace)) = message {
        is_stopping.store(true, Ordering::SeqCst);
        let _ = process::kill_process_group(group, Signal::TERM);
        timeout = grace;
        message = events.recv_timeout(timeout);
    }
    let mut family = ProcessTree::of(group);
    if matches!(message, Ok(GuardianEvent::Ended)) && !is_stopping.load(Ordering::SeqCst) {
        linger(&mut family, &events, node)?;
    }
    family.kill()?;
    let status = family.status()?;
    // A container is not a descendant, and the usage of the engine's client would be misleading.
    if let Some(used) = used().filter(|_| launch.container.is_none()) {
        let _ = send_message(node, &GuardianMessage::Used(used));
    }
    for message in file_messages(launch) {
        let _ = send_message(node, &message);
    }
    let exceeded_limit = memory.filter(|group| group.was_oom_killed()).and(launch.limits.memory);
    Ok(match (message, exceeded_limit) {
        (Ok(GuardianEvent::MemoryExceeded(memory_limit)), _) | (_, Some(memory_limit)) => {
            GuardianMessage::MemoryExceeded(memory_limit)
        }
        _ => final_message(launch, status),
    })
}

/// Messages for the failed-items and result files that the program wrote.
fn file_messages(launch: &Launch) -> impl Iterator<Item = GuardianMessage> {
    let text = |path: PathBuf| read_program_file(launch, &path).filter(|text| !text.is_empty());
    let items = text(Launch::failed_items(&launch.directory)).map(GuardianMessage::FailedItems);
    items.into_iter().chain(text(Launch::result(&launch.directory)).map(GuardianMessage::Result))
}

/// The final message for a program that ended with this status.
fn final_message(launch: &Launch, status: WaitStatus) -> GuardianMessage {
    match (status.exit_status(), status.terminating_signal()) {
        (Some(EXIT_NOT_STARTED), _) => {
            match read_program_file(launch, &Launch::start_error_file(&launch.directory)) {
                Some(reason) => GuardianMessage::Refused(reason),
                None => GuardianMessage::Exited(EXIT_NOT_STARTED),
            }
        }
        (Some(code), _) => GuardianMessage::Exited(code),
        (None, signal) => GuardianMessage::Killed(signal.unwrap_or_default()),
    }
}

/// After the program has exited, waits for its leftover processes, such as a `tee` that is still writing or a
/// mail that is being sent.
fn linger(
    family: &mut ProcessTree,
    events: &mpsc::Receiver<GuardianEvent>,
    node: &mut UnixStream,
) -> io::Result<()> {
    let mut polls = 0..LINGER_POLLS;
    let all_gone = family.reap_all(|| {
        if polls.start == 0 {
            let _ = send_message(node, &GuardianMessage::Ended);
        }
        // Any event ends the wait.
        polls.next().is_some()
            && matches!(events.recv_timeout(LINGER_POLL_INTERVAL), Err(RecvTimeoutError::Timeout))
    })?;
    if !all_gone {
        let _ = send_message(node, &GuardianMessage::Left(running()?));
    }
    Ok(())
}

/// Resource usage of the program's process tree. This process has no other children and has reaped them all.
fn used() -> Option<Usage> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).ok()?;
    let millis = |time: TimeVal| u64::try_from(time.num_milliseconds()).unwrap_or(0);
    Some(Usage {
        cpu_ms: millis(usage.user_time() + usage.system_time()),
        // `ru_maxrss` is in KiB.
        peak_memory_bytes: u64::try_from(usage.max_rss()).unwrap_or(0).saturating_mul(1_024),
    })
}

/// Reads a file that the program wrote, only far enough to detect that it is too large. The file must be the
/// program's own: its user could have replaced it with a link to a file that only the node can read.
fn read_program_file(launch: &Launch, path: &Path) -> Option<String> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = std::fs::File::from(rustix::fs::open(path, flags, Mode::empty()).ok()?);
    let found = file.metadata().ok()?;
    let is_own = launch.run_as.is_none_or(|run_as| run_as.uid == found.uid() && found.nlink() == 1);
    if !(found.is_file() && is_own) {
        return None;
    }
    let mut bytes = Vec::new();
    file.take(STEP_RESULTS_BYTES_MAX as u64 * 2).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn thread(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    std::thread::Builder::new().spawn(work).map(drop)
}

fn starter(launch: &Launch, group: Option<&Group>) -> Command {
    let limit = |limit: Option<u64>| limit.map_or_else(|| "-".to_owned(), |limit| limit.to_string());
    let mut command = Command::new(SELF_EXE);
    command
        .arg0("escapement")
        .args(&launch.arguments)
        .arg(START)
        .arg(process::getpid().as_raw_nonzero().to_string())
        .arg(Launch::start_error_file(&launch.directory))
        .args([
            limit(launch.limits.cpu_seconds),
            limit(launch.limits.open_files),
            limit(launch.limits.processes),
            launch.run_as.map_or_else(|| "-".to_owned(), |run_as| run_as.to_string()),
        ])
        .arg(group.map_or(Path::new("-"), Group::path))
        .arg(launch.chosen_directory.as_deref().unwrap_or(Path::new(".")))
        .arg(&launch.program)
        .args(&launch.args)
        .env_clear()
        .envs(launch.env.iter().map(|(name, value)| (format!("{ENV_PREFIX}{name}"), value)))
        .current_dir(Launch::working_directory(&launch.directory))
        .stdin(if launch.stdin.is_some() { Stdio::piped() } else { Stdio::null() })
        .process_group(0);
    command
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Arguments that make this test binary act as guardian and starter.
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
            let code = launch_process(arguments);
            let succeeded = format!("{code:?}") == format!("{:?}", ExitCode::SUCCESS);
            std::process::exit(if succeeded { 0 } else { EXIT_NOT_STARTED });
        }
    }
}
