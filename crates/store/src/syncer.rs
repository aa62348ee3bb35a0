//! The storage's I/O thread: runs background writes and syncs. Concurrent callers share one sync.
//!
//! Invariant: a request is completed by a sync that began after it arrived, so the sync covers all of the
//! caller's earlier writes. A failed sync is never retried: the kernel may have dropped the pages that it
//! could not write, and a second sync would then succeed without them.

use std::io;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Makes all writes so far durable.
pub(crate) type SyncStep = Box<dyn FnMut() -> io::Result<()> + Send>;

/// The first failure of a storage; set once and never cleared.
#[derive(Clone, Debug, Default)]
pub(crate) struct Poison(Arc<OnceLock<String>>);

impl Poison {
    /// Returns an error if the storage has failed.
    pub(crate) fn check(&self) -> io::Result<()> {
        match self.0.get() {
            Some(reason) => {
                Err(io::Error::other(format!("this storage failed before and is closed: {reason}")))
            }
            None => Ok(()),
        }
    }

    /// Why the storage has failed, if it has.
    pub(crate) fn reason(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }

    /// Remembers a failure, unless there was one before, and returns it.
    pub(crate) fn set(&self, during: &str, error: impl std::fmt::Display) -> io::Error {
        let reason = self.0.get_or_init(|| format!("{during} failed: {error}"));
        io::Error::other(reason.clone())
    }
}

type Waiter = oneshot::Sender<io::Result<()>>;

/// A write for the thread to perform.
pub(crate) type WriteStep = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// A job for the thread.
enum Job {
    Write(WriteStep, Waiter),
    Sync(Waiter),
}

/// A handle of the thread; dropping it waits until the thread has ended.
pub(crate) struct Syncer {
    jobs: Mutex<Option<std::sync::mpsc::Sender<Job>>>,
    thread: Option<JoinHandle<()>>,
    poison: Poison,
}

impl Syncer {
    /// Starts the thread.
    pub(crate) fn start(mut step: SyncStep, poison: Poison) -> io::Result<Self> {
        let (jobs, inbox) = std::sync::mpsc::channel::<Job>();
        let poisoned = poison.clone();
        let thread = std::thread::Builder::new().name("storage".into()).spawn(move || {
            while let Ok(first) = inbox.recv() {
                let mut waiters = Vec::new();
                for job in std::iter::once(first).chain(inbox.try_iter()) {
                    match job {
                        // The caller may be gone.
                        Job::Write(step, waiter) => drop(waiter.send(step())),
                        Job::Sync(waiter) => waiters.push(waiter),
                    }
                }
                if waiters.is_empty() {
                    continue;
                }
                let mut outcome = poisoned.check();
                if outcome.is_ok() {
                    outcome = step().map_err(|error| poisoned.set("sync", error));
                }
                for waiter in waiters {
                    let result = match &outcome {
                        Ok(()) => Ok(()),
                        Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
                    };
                    let _ = waiter.send(result);
                }
            }
        })?;
        Ok(Self { jobs: Mutex::new(Some(jobs)), thread: Some(thread), poison })
    }

    /// Resolves when all writes before this call are durable.
    pub(crate) fn sync(&self) -> BoxFuture<'static, io::Result<()>> {
        self.submit("sync", Job::Sync)
    }

    /// Queues a write after all earlier jobs, and resolves when it is done.
    pub(crate) fn write(&self, step: WriteStep) -> BoxFuture<'static, io::Result<()>> {
        self.submit("write", |waiter| Job::Write(step, waiter))
    }

    fn submit(
        &self,
        what: &'static str,
        job: impl FnOnce(Waiter) -> Job,
    ) -> BoxFuture<'static, io::Result<()>> {
        let (waiter, result) = oneshot::channel();
        let sent = self.jobs.lock().as_ref().is_some_and(|jobs| jobs.send(job(waiter)).is_ok());
        let poison = self.poison.clone();
        Box::pin(async move {
            let gone = || poison.set(what, "its thread is gone");
            if !sent {
                return Err(gone());
            }
            result.await.unwrap_or_else(|_| Err(gone()))
        })
    }
}

impl Drop for Syncer {
    fn drop(&mut self) {
        self.jobs.lock().take();
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was already reported when it happened.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use futures::executor::block_on;
    use futures::future::join_all;

    use super::*;

    #[test]
    fn many_waiters_share_one_sync() {
        let count = Arc::new(AtomicUsize::new(0));
        let (entered, first_began) = mpsc::channel();
        let (go, may_go) = mpsc::channel::<()>();
        let counted = Arc::clone(&count);
        let step = Box::new(move || {
            if counted.fetch_add(1, Ordering::SeqCst) == 0 {
                entered.send(()).expect("test waits");
                may_go.recv().expect("the test responds");
            }
            Ok(())
        });
        let syncer = Syncer::start(step, Poison::default()).expect("thread");
        let first = syncer.sync();
        first_began.recv().expect("sync begins");
        let others: Vec<_> = (0..100).map(|_| syncer.sync()).collect();
        go.send(()).expect("sync waits");
        block_on(first).expect("synced");
        assert!(block_on(join_all(others)).into_iter().all(|outcome| outcome.is_ok()));
        assert_eq!(
            count.load(Ordering::SeqCst),
            2,
            "one that had begun, and one for the hundred that came during it"
        );
    }

    #[test]
    fn a_failed_sync_is_never_retried() {
        let count = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&count);
        let step = Box::new(move || {
            counted.fetch_add(1, Ordering::SeqCst);
            Err(io::Error::other("input/output error"))
        });
        let poison = Poison::default();
        let syncer = Syncer::start(step, poison.clone()).expect("thread");
        assert_eq!(
            block_on(syncer.sync()).expect_err("fails").to_string(),
            "sync failed: input/output error"
        );
        let again = block_on(syncer.sync()).expect_err("poisoned").to_string();
        assert_eq!(again, "this storage failed before and is closed: sync failed: input/output error");
        assert!(poison.check().is_err());
        assert_eq!(count.load(Ordering::SeqCst), 1);
    }
}
