//! The launcher's last stage: a fork of the guardian that applies the program's user and limits, then calls
//! `exec`. The program's environment takes effect only there.

use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use rustix::io::Errno;
use rustix::process::{self, Pid, Resource, Rlimit, Signal};

use super::group::Group;
use super::sandbox::Confinement;
use super::{EXIT_NOT_STARTED, GuardianMessage, Launch, Limits, send_message};

/// Every pipe holds this much, so the starter never waits for a reader.
const ERROR_BYTES_MAX: usize = 4_096;

pub(super) struct StartedProgram {
    /// The id of the process and of its process group.
    pub(super) pid: Pid,
    pub(super) stdin: Option<PipeWriter>,
    /// Why the program was not executed. A pipe works under any user, limit and sandbox, and on a full disk. `exec`
    /// closes it, so the program cannot write to it.
    pub(super) start_error: PipeReader,
}

/// Forks the starter. The calling process must have only one thread.
pub(super) fn spawn(launch: &Launch, group: Option<&Group>, node: &UnixStream) -> io::Result<StartedProgram> {
    let (input, stdin): (OwnedFd, _) = match launch.stdin {
        Some(_) => io::pipe().map(|(reader, writer)| (reader.into(), Some(writer)))?,
        None => (File::open("/dev/null")?.into(), None),
    };
    // Built before the fork, after which every page that is written must be copied.
    let mut command = Command::new(&launch.program);
    command.args(&launch.args).env_clear().envs(&launch.env);
    if launch.is_built_in_step {
        command.arg0("escapement");
    }
    let (start_error, mut error_writer) = io::pipe()?;
    let guardian = process::getpid();
    if let fork::Fork::Parent(child) = fork::fork()? {
        let pid = Pid::from_raw(child).ok_or(Errno::RANGE)?;
        // Both processes create the group, so that it exists whichever runs first.
        let _ = process::setpgid(Some(pid), Some(pid));
        return Ok(StartedProgram { pid, stdin, start_error });
    }
    let error = match detach(&input, node).and_then(|()| confine(launch, group, guardian)) {
        Ok(()) => command.exec(),
        Err(error) => error,
    };
    let advice = match error.kind() {
        io::ErrorKind::PermissionDenied if launch.is_built_in_step => {
            "; the job's user must be able to execute the file `escapement`, so run `chmod a+x` on it"
        }
        io::ErrorKind::PermissionDenied if launch.files.sandbox.is_some() => {
            "; execution.sandbox must list its interpreter and libraries"
        }
        _ => "",
    };
    let program = if launch.is_built_in_step { "the built-in step" } else { &launch.program };
    let reason = format!("cannot start {program}: {error}{advice}");
    let _ = error_writer.write_all(&reason.as_bytes()[..reason.len().min(ERROR_BYTES_MAX)]);
    std::process::exit(EXIT_NOT_STARTED)
}

/// Gives this process its own input and process group. The group is reported from here, so that the node
/// can kill it however early the guardian dies.
fn detach(input: &OwnedFd, node: &UnixStream) -> io::Result<()> {
    nix::unistd::dup2_stdin(input)?;
    process::setpgid(None, None)?;
    send_message(node, &GuardianMessage::Started(process::getpid().as_raw_nonzero().get()))
}

/// Applies the program's user, directory, limits and sandbox, and ties its life to the guardian's.
fn confine(launch: &Launch, group: Option<&Group>, guardian: Pid) -> io::Result<()> {
    let sandbox =
        launch.files.sandbox.as_ref().map(|sandbox| Confinement::prepare(launch, sandbox)).transpose()?;
    assume(launch, group)?;
    process::set_parent_process_death_signal(Some(Signal::KILL))?;
    // The guardian may have died before the parent-death signal was set.
    if process::getppid() != Some(guardian) {
        return Err(io::Error::other("the guardian process has exited"));
    }
    // The directory is entered as the program's user, so that the node's permissions do not apply.
    let workspace = launch.workspace.as_deref().filter(|_| launch.container.is_none());
    let workspace = workspace.map(|workspace| workspace.join(&launch.subdirectory));
    enter(launch.chosen_directory.as_deref().or(workspace.as_deref()).unwrap_or(Path::new(".")))?;
    // The fork server disables transparent huge pages. Programs must not inherit that.
    let _ = nix::sys::prctl::set_thp_disable(false);
    sandbox.map_or(Ok(()), Confinement::enter)?;
    set_limits(launch.limits)
}

/// Joins the program's cgroup and switches to its user. This must precede setting the parent-death signal,
/// which a change of user clears.
fn assume(launch: &Launch, group: Option<&Group>) -> io::Result<()> {
    group.map_or(Ok(()), Group::join)?;
    launch.run_as.map_or(Ok(()), |run_as| run_as.assume(&launch.groups, launch.allows_setuid))?;
    if launch.limits.processes.is_some() && process::geteuid().is_root() {
        let why = "limits.processes has no effect on programs that run as root; set execution.process_user on this node";
        return Err(io::Error::other(why));
    }
    Ok(())
}

fn enter(directory: &Path) -> io::Result<()> {
    std::env::set_current_dir(directory).map_err(|error| {
        io::Error::other(format!("cannot enter the directory {}: {error}", directory.display()))
    })
}

fn set_limits(Limits { cpu_seconds, open_files, processes, .. }: Limits) -> io::Result<()> {
    for (resource, limit, margin) in [
        (Resource::Core, Some(0), 0),
        (Resource::Nofile, open_files, 0),
        (Resource::Nproc, processes, 0),
        // A second between SIGXCPU and SIGKILL.
        (Resource::Cpu, cpu_seconds, 1),
    ] {
        let Some(limit) = limit else { continue };
        let highest = process::getrlimit(resource).maximum.unwrap_or(u64::MAX);
        let maximum = limit.saturating_add(margin).min(highest);
        let limit = Rlimit { current: Some(limit.min(maximum)), maximum: Some(maximum) };
        process::setrlimit(resource, limit)?;
    }
    Ok(())
}
