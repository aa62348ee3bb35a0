//! Spawns and joins futures with less generated code.
//!
//! Tokio compiles 20 to 35 kB for each type of future that it spawns, and `join_all` about 30 kB. The spawns here
//! cost one more allocation, so a task that starts for every fire or request goes to tokio directly.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::MaybeDone;
use tokio::task::JoinHandle;

/// Boxes a future, and passes it to [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(future.boxed())
}

/// Boxes a future, and passes it to [`tokio::task::spawn_local`].
pub fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    tokio::task::spawn_local(future.boxed_local())
}

/// Like `join_all`, for a few futures, such as one for each peer: every wake-up polls all that are unfinished.
pub fn join_few<F: Future>(futures: impl IntoIterator<Item = F>) -> JoinFew<F> {
    let mut all = Vec::new();
    for future in futures {
        all.push(Box::pin(MaybeDone::Future(future)));
    }
    JoinFew(all)
}

/// The future of [`join_few`]. Its outputs are in the order of the futures.
#[must_use]
pub struct JoinFew<F: Future>(Vec<Pin<Box<MaybeDone<F>>>>);

impl<F: Future> Future for JoinFew<F> {
    type Output = Vec<F::Output>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut is_done = true;
        for future in &mut self.0 {
            is_done &= future.as_mut().poll(context).is_ready();
        }
        if !is_done {
            return Poll::Pending;
        }

        let mut outputs = Vec::with_capacity(self.0.len());
        for future in &mut self.0 {
            if let Some(output) = future.as_mut().take_output() {
                outputs.push(output);
            }
        }
        Poll::Ready(outputs)
    }
}
