//! Runs `storage.master_key_command` with a timeout.

use std::io::{self, IsTerminal as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// How long the command may run.
pub const KEY_COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a running command is checked for cancellation.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

static CANCELLED: AtomicBool = AtomicBool::new(false);

/// Kills this process's running and future key commands, so that a stopping node does not wait for a reload.
pub fn cancel_key_commands() {
    CANCELLED.store(true, Ordering::Relaxed);
}

/// Returns the standard output of the command, if it succeeds in time.
pub(crate) fn run(words: &[String], timeout: Duration) -> Result<String, String> {
    let (program, arguments) = words.split_first().ok_or("there is no program")?;
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // A process group lets a timeout kill a script's children too, but its members could not prompt on the
    // terminal.
    let has_group = !io::stdin().is_terminal();
    if has_group {
        command.process_group(0);
    }
    let child = command.spawn().map_err(|error| error.to_string())?;
    let pid = Pid::from_child(&child);
    let (sender, receiver) = mpsc::channel();
    let output = std::thread::Builder::new()
        .name("key-command".into())
        .spawn(move || drop(sender.send(child.wait_with_output())))
        .map_err(|error| error.to_string())
        .and_then(|_| wait(&receiver, timeout))
        .inspect_err(|_| {
            // This fails only if the command has just exited.
            let _ = if has_group {
                kill_process_group(pid, Signal::KILL)
            } else {
                kill_process(pid, Signal::KILL)
            };
        })?;
    if !output.status.success() {
        return Err(format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim()));
    }
    String::from_utf8(output.stdout).map_err(|_| "its output is not text".into())
}

fn wait(receiver: &mpsc::Receiver<io::Result<Output>>, timeout: Duration) -> Result<Output, String> {
    let mut waited = Duration::ZERO;
    while waited < timeout {
        match receiver.recv_timeout(POLL_INTERVAL) {
            Ok(output) => return output.map_err(|error| error.to_string()),
            Err(RecvTimeoutError::Disconnected) => return Err("its output cannot be read".into()),
            Err(RecvTimeoutError::Timeout) => waited += POLL_INTERVAL,
        }
        if CANCELLED.load(Ordering::Relaxed) {
            return Err("it was killed because the node is stopping".into());
        }
    }
    Err(format!(
        "it did not finish within {timeout:?} and was killed. Check that it can reach its key service"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hanging_command_times_out() {
        let words = ["/bin/sh", "-c", "exec sleep 20"].map(str::to_owned);
        let error = run(&words, Duration::from_millis(200)).expect_err("timed out");
        assert!(error.contains("did not finish within 200ms"), "{error}");
    }
}
