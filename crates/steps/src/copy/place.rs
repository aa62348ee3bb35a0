//! What a copy needs from a folder or a server, as blocking calls.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, Read};
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use super::paths::Target;

/// How long a server may take to respond.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// How much of a file is read at a time.
pub(super) const CHUNK_BYTES: usize = 256 * 1024;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum EntryKind {
    File,
    Folder,
    Other,
}

/// What is at a path, after following symbolic links.
#[derive(PartialEq)]
pub(super) struct Entry {
    pub(super) kind: EntryKind,
    pub(super) size: u64,
    pub(super) mode: Option<u32>,
    /// Changes when the file is written. Those of two kinds of places are never equal.
    pub(super) version: String,
}

/// The job's host, or a server.
pub(super) trait Place {
    /// The path as messages show it.
    fn show(&self, path: &str) -> String;

    /// The names in a folder, which is empty or ends with `/`. It may leave out those that do not begin with `prefix`.
    fn names(&self, folder: &str, prefix: &str) -> io::Result<Vec<Vec<u8>>>;

    fn entry(&self, path: &str) -> io::Result<Option<Entry>>;

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>>;

    /// Stores the content durably, where no reader of the target finds it. Creates missing folders.
    fn stage(&self, target: &Target, content: &mut dyn Read) -> io::Result<()>;

    /// Gives a staged file its name.
    fn publish(&self, target: &Target) -> io::Result<()>;

    /// Removes what `stage` has left, also if that failed.
    fn discard(&self, target: &Target) -> io::Result<()>;
}

pub(super) fn no_response(timeout: Duration) -> io::Error {
    let message = format!("the server has not responded for {} seconds", timeout.as_secs());
    io::Error::new(io::ErrorKind::TimedOut, message)
}

/// Blocks on the futures of a client library, until the attempt must stop.
pub(super) struct Waiter {
    runtime: Runtime,
    stop: CancellationToken,
    is_stoppable: Cell<bool>,
}

impl Waiter {
    pub(super) fn new(stop: CancellationToken) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Self { runtime, stop, is_stoppable: Cell::new(true) })
    }

    pub(super) fn set_stoppable(&self, is_stoppable: bool) {
        self.is_stoppable.set(is_stoppable);
    }

    pub(super) fn check_stop(&self) -> io::Result<()> {
        if self.is_stoppable.get() && self.stop.is_cancelled() {
            // Not `Interrupted`, after which readers try again.
            return Err(io::Error::other("stopped before anything was copied"));
        }
        Ok(())
    }

    pub(super) fn sleep(&self, duration: Duration) -> io::Result<()> {
        // The timeout is the expected outcome.
        let _ = self.drive(duration, &mut |_| Poll::Pending);
        self.check_stop()
    }

    pub(super) fn wait<T>(&self, timeout: Duration, future: impl Future<Output = T>) -> io::Result<T> {
        let mut future = pin!(future);
        let mut output = None;
        self.drive(timeout, &mut |context| future.as_mut().poll(context).map(|it| output = Some(it)))?;
        output.ok_or_else(|| no_response(timeout))
    }

    /// Polls until the work is ready, the time is over or the attempt stops. It is not generic, so it is compiled once.
    fn drive(&self, timeout: Duration, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) -> io::Result<()> {
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.stop.cancelled(), if self.is_stoppable.get() => self.check_stop(),
                () = poll_fn(poll) => Ok(()),
                () = tokio::time::sleep(timeout) => Ok(()),
            }
        })
    }
}
