//! The guardian of one attempt: starts the program, supervises its process tree and cleans up after it.
//!
//! Invariant: no thread is started before the starter has been forked, so a guardian that started one is not reused.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use escapement_base::limits::STEP_RESULTS_BYTES_MAX;
use rustix::fs::{Mode, OFlags};
use rustix::process::{self, Pid, Signal, WaitStatus};

use super::collect::WorkingDirectory;
use super::descendants::{ProcessTree, has_exited, has_running_members, running};
use super::events::{Events, GuardianEvent};
use super::group::Group;
use super::stable_path::{self, OpenLink};
use super::starter::{self, StartedProgram};
use super::usage::TotalUsage;
use super::{EXIT_NOT_STARTED, GuardianMessage, Launch, StablePath, send_message, send_messages};
use crate::removal::remove;
use crate::{descriptors, umask};

/// How long leftover processes get to exit.
const LINGER_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the attempt that the node sends, and returns whether this process has offered to serve another one.
pub(super) fn guard(mut node: &UnixStream) -> bool {
    let mut from_node = BufReader::new(node);
    let mut first = String::new();
    let launch: Launch = match from_node.read_line(&mut first).map(|_| serde_json::from_str(&first)) {
        Ok(Ok(launch)) => launch,
        // The node died or dropped the attempt before it sent anything.
        _ => return false,
    };
    launch.umask.into_iter().for_each(umask::set_umask);
    let begun = launch.open_files.map_or(Ok(()), descriptors::set_soft_limit);
    // Without a cgroup, the guardian polls memory usage itself.
    let group = launch.memory_group.as_deref().zip(launch.limits.memory);
    let group = group.and_then(|(path, memory)| Group::create(path, memory).ok());
    let collection = launch.wanted.as_ref().map(|wanted| (wanted, WorkingDirectory::open(&launch)));
    // The data directory may be renamed while the program runs.
    let directory = std::fs::File::open(&launch.directory).ok();
    let temp = launch.short_temp.iter().filter(|_| launch.stable_path.is_some());
    let links: Vec<OpenLink> = launch
        .stable_path
        .iter()
        .chain(&launch.stable_workspace)
        .chain(temp)
        .filter_map(StablePath::open)
        .collect();
    let needs_thread = launch.stdin.is_some() || !links.is_empty();
    // They are sent together, because each write wakes the node.
    let mut reports = Vec::new();
    let last = match begun.and_then(|()| spawn_program(&launch, group.as_ref(), node)) {
        Ok(child) => supervise(&launch, group.as_ref(), child, from_node, directory, links, &mut reports)
            .unwrap_or_else(|error| GuardianMessage::Missed(error.to_string())),
        Err(error) => GuardianMessage::Refused(error.to_string()),
    };
    launch.stable_path.iter().chain(&launch.short_temp).for_each(StablePath::remove);
    if let Some(container) = &launch.container {
        container.remove(|problem| drop(send_message(node, &GuardianMessage::ContainerLeft(problem))));
    }
    // Sending fails only if the node is gone, and the node reports anything that cannot be removed.
    if let Some((wanted, directory)) = collection.filter(|_| last.is_exit()) {
        let _ = close_output();
        reports.push(last);
        let _ = send_messages(node, &reports).and_then(|()| directory.send(&launch, wanted, &mut node));
        // The node need not wait for the removal to find out that a file broke off.
        let _ = node.shutdown(Shutdown::Write);
        let _ = remove_directory(&launch.directory);
        return false;
    }

    let _ = remove_directory(&launch.directory);
    let is_reusable = launch.allows_reuse
        && !needs_thread
        && last.is_exit()
        && TotalUsage::now().is_some_and(|total| !total.hides_next_peak())
        && close_output().is_ok();
    reports.extend(is_reusable.then_some(GuardianMessage::Reusable));
    reports.push(last);
    send_messages(node, &reports).is_ok() && is_reusable
}

/// Removes the attempt's directory. Most programs leave it empty, which needs no traversal.
fn remove_directory(directory: &Path) -> io::Result<()> {
    std::fs::remove_dir(Launch::working_directory(directory))
        .and_then(|()| std::fs::remove_dir(directory))
        .or_else(|_| remove(directory))
}

/// Closes this process's ends of the output pipes. The node reads them to their end before it receives files.
fn close_output() -> io::Result<()> {
    let null = std::fs::OpenOptions::new().write(true).open("/dev/null")?;
    nix::unistd::dup2_stdout(&null)?;
    Ok(nix::unistd::dup2_stderr(&null)?)
}

/// Starts the program.
fn spawn_program(launch: &Launch, group: Option<&Group>, node: &UnixStream) -> io::Result<StartedProgram> {
    // The starter inherits it. Staying here also defers freeing the removed directories until the attempt has
    // ended. That can wait for the disk, and rmdir(2) would do it under a lock that all attempts need.
    std::env::set_current_dir(Launch::working_directory(&launch.directory))?;
    // An engine's helper processes must survive it: they clean up after the container, or serve others too.
    if launch.container.is_none() {
        process::set_child_subreaper(Some(process::getpid()))?;
    }
    starter::spawn(launch, group, node)
}

/// Supervises the program until none of its processes remains. Adds its usage and the files that it wrote to `reports`.
fn supervise(
    launch: &Launch,
    memory: Option<&Group>,
    program: StartedProgram,
    from_node: BufReader<&UnixStream>,
    directory: Option<std::fs::File>,
    links: Vec<OpenLink>,
    reports: &mut Vec<GuardianMessage>,
) -> io::Result<GuardianMessage> {
    let node = *from_node.get_ref();
    let mut family = ProcessTree::of(program.pid);
    let earlier_usage = TotalUsage::now().unwrap_or_default();
    let polled_limit = launch.limits.memory.filter(|_| memory.is_none());
    let interruption = Events::new(from_node, polled_limit).and_then(|mut events| {
        if let Some((mut stdin, text)) = program.stdin.zip(launch.stdin.clone()) {
            // The program need not read its input. Its exit closes the pipe.
            std::thread::Builder::new().spawn(move || drop(stdin.write_all(text.as_bytes())))?;
        }
        events.set_timeout(Duration::from_millis(launch.last_resort_ms));

        // Only a thread that starts after `Events` inherits its signal mask.
        let follower = stable_path::follow(links);
        let interruption = await_end(program.pid, &mut family, &mut events, node);
        if let Some((stop, thread)) = follower {
            drop(stop);
            let _ = thread.join();
        }
        interruption
    });
    family.kill()?;
    let interruption = interruption?;
    let status = family.status()?;
    // A container is not a descendant, and the usage of the engine's client would be misleading.
    if let Some(total) = TotalUsage::now().filter(|_| launch.container.is_none()) {
        reports.push(GuardianMessage::Used(total.since(earlier_usage)));
    }
    // If it was removed and restored, the program has written to the copy.
    let directory = directory.filter(|open| open.metadata().is_ok_and(|found| found.nlink() > 0));
    let path = directory.as_ref().map(|open| PathBuf::from(format!("/proc/self/fd/{}", open.as_raw_fd())));
    reports.extend(file_messages(launch, path.as_ref().unwrap_or(&launch.directory)));
    let exceeded_limit = memory.filter(|group| group.was_oom_killed()).and(launch.limits.memory);
    Ok(match (interruption, exceeded_limit) {
        (Some(GuardianEvent::MemoryExceeded(memory_limit)), _) | (_, Some(memory_limit)) => {
            GuardianMessage::MemoryExceeded(memory_limit)
        }
        _ => final_message(program.start_error, status),
    })
}

/// Waits until the program has ended, or returns the event because of which it must be killed.
fn await_end(
    leader: Pid,
    family: &mut ProcessTree,
    events: &mut Events<'_>,
    node: &UnixStream,
) -> io::Result<Option<GuardianEvent>> {
    let mut is_stopping = false;
    // After a SIGTERM the whole group gets the grace period, not only the leader.
    while !has_exited(leader)? || (is_stopping && has_running_members(leader)) {
        match events.wait()? {
            GuardianEvent::ChildChanged => {}
            // The exit and the request can arrive in one wake-up.
            GuardianEvent::Stop(_) if !is_stopping && has_exited(leader)? => {
                return linger(family, events, node, Duration::ZERO).map(|()| None);
            }
            GuardianEvent::Stop(grace) => {
                is_stopping = true;
                let _ = process::kill_process_group(leader, Signal::TERM);
                events.set_timeout(grace);
            }
            interruption => return Ok(Some(interruption)),
        }
    }
    if !is_stopping {
        linger(family, events, node, LINGER_TIMEOUT)?;
    }
    Ok(None)
}

/// Messages for the failed-items and result files that the program wrote.
fn file_messages(launch: &Launch, directory: &Path) -> impl Iterator<Item = GuardianMessage> {
    let text = |path: PathBuf| read_program_file(launch, &path).filter(|text| !text.is_empty());
    let items = text(Launch::failed_items(directory)).map(GuardianMessage::FailedItems);
    let report = text(Launch::failed_line(directory)).unwrap_or_default();
    let line = crate::script::failed_line(&report).map(GuardianMessage::FailedLine);
    let result = text(Launch::result(directory)).map(GuardianMessage::Result);
    [items, line, result].into_iter().flatten()
}

/// The final message for a program that ended with this status.
fn final_message(mut start_error: io::PipeReader, status: WaitStatus) -> GuardianMessage {
    match (status.exit_status(), status.terminating_signal()) {
        (Some(EXIT_NOT_STARTED), _) => {
            let mut reason = Vec::new();
            match start_error.read_to_end(&mut reason) {
                Ok(1..) => GuardianMessage::Refused(String::from_utf8_lossy(&reason).into_owned()),
                _ => GuardianMessage::Exited(EXIT_NOT_STARTED),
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
    events: &mut Events<'_>,
    node: &UnixStream,
    timeout: Duration,
) -> io::Result<()> {
    if family.reap_all(|| false)? {
        return Ok(());
    }
    let _ = send_message(node, &GuardianMessage::Ended);
    events.set_timeout(timeout);
    // Any other event ends the wait.
    let all_gone = family.reap_all(|| matches!(events.wait(), Ok(GuardianEvent::ChildChanged)))?;
    if !all_gone {
        let _ = send_message(node, &GuardianMessage::Left(running()?));
    }
    Ok(())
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
