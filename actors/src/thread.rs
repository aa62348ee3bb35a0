//! A thread for tasks that must not delay the actors, such as the read models.
//!
//! Invariant: its tasks end with the `LocalSet` that started it, as if they had been spawned there.

use std::io;
use std::thread::JoinHandle;

use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::task::LocalSet;
use tokio_util::sync::CancellationToken;

use crate::concurrency::spawn_local;
use crate::pool::Pool;

/// Creates a task on the thread that runs it.
type MakeTask = Box<dyn FnOnce() -> LocalBoxFuture<'static, ()> + Send>;

/// Spawns tasks on a thread with its own `LocalSet`. With [`Pool::Inline`], that is the caller's thread.
#[derive(Clone, Debug)]
pub struct TaskThread(Option<mpsc::UnboundedSender<MakeTask>>);

impl TaskThread {
    /// The caller's thread.
    pub const CURRENT: Self = Self(None);

    /// Starts a thread. Call it in a `LocalSet`.
    ///
    /// # Errors
    /// If the system refuses the thread or its descriptors.
    pub fn start(pool: Pool, name: &str) -> io::Result<Self> {
        if pool == Pool::Inline {
            return Ok(Self::CURRENT);
        }

        let runtime = Builder::new_current_thread().thread_name(name).enable_all().build()?;
        let (sender, mut tasks) = mpsc::unbounded_channel::<MakeTask>();
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        let spawning = async move {
            while let Some(make_task) = tasks.recv().await {
                spawn_local(make_task());
            }
        };
        let thread = std::thread::Builder::new().name(name.into()).spawn(move || {
            // A task may use the runtime while it is dropped.
            let _context = runtime.enter();
            let local = LocalSet::new();
            local.spawn_local(spawning.boxed_local());
            local.block_on(&runtime, stopped);
        })?;

        let owner = ThreadOwner { stop, thread: Some(thread) };
        spawn_local(async move {
            let _owner = owner;
            std::future::pending::<()>().await;
        });
        Ok(Self(Some(sender)))
    }

    /// Runs the future that `make_task` returns. Only the closure moves between threads.
    pub fn spawn<F: Future<Output = ()> + 'static>(&self, make_task: impl FnOnce() -> F + Send + 'static) {
        self.spawn_boxed(Box::new(move || make_task().boxed_local()));
    }

    fn spawn_boxed(&self, make_task: MakeTask) {
        match &self.0 {
            // This fails only after the thread was stopped, which would also have ended the task.
            Some(thread) => drop(thread.send(make_task)),
            None => drop(spawn_local(make_task())),
        }
    }
}

/// Stops a thread and waits for it, so that no task uses the node's files afterwards.
struct ThreadOwner {
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl Drop for ThreadOwner {
    fn drop(&mut self) {
        self.stop.cancel();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("a thread panicked while it was stopping");
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn a_task_runs_on_the_named_thread_and_is_dropped_with_the_local_set() {
        let runtime = Builder::new_current_thread().build().unwrap();
        let local = LocalSet::new();
        let (alive, mut ended) = oneshot::channel::<()>();

        let name = local.block_on(&runtime, async {
            let (sender, name) = oneshot::channel();
            TaskThread::start(Pool::Threads, "other").unwrap().spawn(|| async move {
                let _alive = alive;
                sender.send(std::thread::current().name().map(str::to_owned)).unwrap();
                std::future::pending::<()>().await;
            });
            name.await.unwrap()
        });
        assert_eq!(name.as_deref(), Some("other"));
        assert_eq!(ended.try_recv(), Err(oneshot::error::TryRecvError::Empty));

        drop(local);
        assert_eq!(ended.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
