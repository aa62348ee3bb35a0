//! Waits for a socket and for the exit of children at once, without a thread or a signal handler.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

/// Receives SIGCHLD through a descriptor. Dropping it restores the signal mask, which children inherit.
pub(super) struct ChildSignals {
    signals: SignalFd,
    original_mask: SigSet,
}

/// Why a wait ended. Neither is set after a timeout or an interruption.
pub(super) struct Ready {
    /// The socket is readable or closed.
    pub(super) socket: bool,
    /// A child has exited, stopped or continued.
    pub(super) child: bool,
}

impl ChildSignals {
    /// Must precede the start of any thread, which would otherwise receive the signal and discard it.
    pub(super) fn block() -> io::Result<Self> {
        let mask = SigSet::from(Signal::SIGCHLD);
        let signals = SignalFd::with_flags(&mask, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
        Ok(Self { signals, original_mask: mask.thread_swap_mask(SigmaskHow::SIG_BLOCK)? })
    }

    pub(super) fn wait(&self, socket: impl AsFd, timeout: Option<Duration>) -> io::Result<Ready> {
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        let mut sources = [PollFd::new(&socket, PollFlags::IN), PollFd::new(&self.signals, PollFlags::IN)];
        match poll(&mut sources, timeout.as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let [socket, child] = sources.map(|source| !source.revents().is_empty());
        if child {
            self.signals.read_signal()?;
        }
        Ok(Ready { socket, child })
    }
}

impl Drop for ChildSignals {
    fn drop(&mut self) {
        let _ = self.original_mask.thread_set_mask();
    }
}
