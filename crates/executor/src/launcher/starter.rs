//! The launcher's second stage: applies the program's user and limits, then calls `exec`.
//!
//! This is a separate process because code between `fork` and `exec` would need `unsafe`.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use rustix::process::{self, Resource, Rlimit, Signal};

use super::super::user::RunAs;
use super::group::Group;
use super::{ENV_PREFIX, EXIT_NOT_STARTED};

/// Executes the program given in the arguments. Returns only on failure, after writing the reason for the
/// guardian.
pub(super) fn start(mut arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let mut next = || arguments.next().unwrap_or_default();
    let guardian = next();
    let refusal = PathBuf::from(next());
    let limits = [next(), next(), next()].map(|limit| limit.to_str().and_then(|limit| limit.parse().ok()));
    let run_as = next().to_str().and_then(|run_as| run_as.parse().ok());
    let group = Some(PathBuf::from(next())).filter(|group| group.is_absolute());
    let directory = PathBuf::from(next());
    let program = next();
    // The directory is entered as the program's user, so that the node's permissions do not apply.
    let error = match assume(group.as_deref(), run_as, limits).and_then(|()| enter(&directory)) {
        Ok(()) => exec_program(&guardian, limits, &program, arguments),
        Err(error) => error,
    };
    let reason = format!("cannot start {}: {error}", program.to_string_lossy());
    // Without this file, the guardian treats the exit status as the program's own.
    let _ = std::fs::write(refusal, reason);
    ExitCode::from(u8::try_from(EXIT_NOT_STARTED).unwrap_or(u8::MAX))
}

/// Joins the program's cgroup and switches to its user. This must precede setting the parent-death signal,
/// which a change of user clears.
fn assume(
    group: Option<&Path>,
    run_as: Option<RunAs>,
    [_, _, processes]: [Option<u64>; 3],
) -> io::Result<()> {
    group.map_or(Ok(()), Group::join)?;
    run_as.map_or(Ok(()), RunAs::assume)?;
    if processes.is_some() && process::geteuid().is_root() {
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

/// Applies the limits and executes the program. Returns only on failure.
fn exec_program(
    guardian: &OsString,
    limits: [Option<u64>; 3],
    program: &OsString,
    args: impl Iterator<Item = OsString>,
) -> io::Error {
    let parent = || process::getppid().map(|parent| parent.as_raw_nonzero().to_string());
    if let Err(error) = process::set_parent_process_death_signal(Some(Signal::KILL)) {
        return error.into();
    }
    // The guardian may have died before the parent-death signal was set.
    if parent().as_deref().map(AsRef::as_ref) != Some(guardian.as_os_str()) {
        return io::Error::other("the guardian process has exited");
    }
    if let Err(error) = close_inherited() {
        return error;
    }
    // The node disables transparent huge pages. Programs must not inherit that.
    let _ = nix::sys::prctl::set_thp_disable(false);
    let [cpu_seconds, open_files, processes] = limits;
    let mut command = Command::new(program);
    command.args(args).env_clear().envs(variables());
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
        if let Err(error) = process::setrlimit(resource, limit) {
            return error.into();
        }
    }
    command.exec()
}

/// The program's environment variables.
fn variables() -> impl Iterator<Item = (OsString, OsString)> {
    std::env::vars_os().filter_map(|(name, value)| {
        let name = name.as_bytes().strip_prefix(ENV_PREFIX.as_bytes())?;
        Some((OsStr::from_bytes(name).to_owned(), value))
    })
}

/// Closes all file descriptors except the standard three, since those that the node inherited reach this
/// process too.
fn close_inherited() -> io::Result<()> {
    let open = std::fs::read_dir("/proc/self/fd")?
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .filter(|descriptor: &i32| *descriptor > 2);
    // The listing's own descriptor is already closed by then.
    for descriptor in open.collect::<Vec<_>>() {
        let _ = nix::unistd::close(descriptor);
    }
    Ok(())
}
