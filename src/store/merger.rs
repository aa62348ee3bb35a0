//! The thread that brings what was written into the leaves: when enough has come, and otherwise every so often.

use std::io;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// How long rows wait at most: only then do removed ones give their room back.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Why the thread looks for work.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cause {
    Woken,
    TimeIsUp,
}

/// A handle of the thread; dropping it waits until the thread has ended.
pub(super) struct Merger(Option<(SyncSender<()>, JoinHandle<()>)>);

impl Merger {
    /// Starts the thread, which ends with the first failure of `merge`.
    pub(super) fn start(merge: impl Fn(Cause) -> io::Result<()> + Send + 'static) -> io::Result<Self> {
        let (wake, woken) = sync_channel(1);
        let thread = std::thread::Builder::new().name("merger".into()).spawn(move || {
            loop {
                let cause = match woken.recv_timeout(PAUSE_MAX) {
                    Ok(()) => Cause::Woken,
                    Err(RecvTimeoutError::Timeout) => Cause::TimeIsUp,
                    Err(RecvTimeoutError::Disconnected) => return,
                };
                if merge(cause).is_err() {
                    return;
                }
            }
        })?;
        Ok(Self(Some((wake, thread))))
    }

    pub(super) fn wake(&self) {
        if let Some((wake, _)) = &self.0 {
            // Full means that it was woken already, closed that the storage has failed.
            let _ = wake.try_send(());
        }
    }
}

impl Drop for Merger {
    fn drop(&mut self) {
        if let Some((wake, thread)) = self.0.take() {
            drop(wake);
            // A panic of the thread was reported when it happened.
            let _ = thread.join();
        }
    }
}
