//! Supervises an actor and restarts it after a panic. This is safe because actors hold no authoritative
//! state.
//!
//! Invariant: at most one actor runs behind a [`Supervised`] at any time. The mailbox of a panicked actor is lost,
//! and callers waiting for a response get an error. Does not contain: a restart limit.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, Addr, Context};
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Delay before a panicked actor is restarted.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// Held by a supervised actor, so that the supervisor notices when the actor is dropped.
#[derive(Debug)]
pub(crate) struct Lifeline {
    _end: oneshot::Sender<()>,
}

/// The address of an actor that is restarted when it dies.
pub(crate) struct Supervised<A: Actor<Context = Context<A>>> {
    address: Arc<Mutex<Addr<A>>>,
}

impl<A: Actor<Context = Context<A>>> Clone for Supervised<A> {
    fn clone(&self) -> Self {
        Self { address: self.address.clone() }
    }
}

impl<A: Actor<Context = Context<A>>> fmt::Debug for Supervised<A> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Supervised")
    }
}

impl<A: Actor<Context = Context<A>>> Supervised<A> {
    /// Starts an actor and restarts it whenever it dies. Ends with the current `LocalSet`.
    pub(crate) fn start(name: &'static str, build: impl Fn(Lifeline) -> A + 'static) -> Self {
        let (first, mut ended) = lifeline();
        let address = Arc::new(Mutex::new(build(first).start()));
        let weak_address = Arc::downgrade(&address);
        crate::concurrency::spawn_local(async move {
            loop {
                // The sender is never used: this resolves when the actor was dropped.
                let _ = ended.await;
                if weak_address.strong_count() == 0 {
                    break;
                }
                tracing::error!(actor = name, "an actor died; restarting it from the replicated state");
                tokio::time::sleep(RESTART_DELAY).await;
                let Some(weak_address) = weak_address.upgrade() else { break };
                let (next, next_ended) = lifeline();
                *weak_address.lock() = build(next).start();
                ended = next_ended;
            }
        });
        Self { address }
    }

    /// Returns the address of the current actor.
    pub(crate) fn address(&self) -> Addr<A> {
        self.address.lock().clone()
    }
}

fn lifeline() -> (Lifeline, oneshot::Receiver<()>) {
    let (sender, receiver) = oneshot::channel();
    (Lifeline { _end: sender }, receiver)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use actix::{Handler, Message};

    use super::*;

    struct Fragile {
        number: u32,
        _lifeline: Lifeline,
    }

    impl Actor for Fragile {
        type Context = Context<Self>;
    }

    struct Break;

    impl Message for Break {
        type Result = ();
    }

    impl Handler<Break> for Fragile {
        type Result = ();

        fn handle(&mut self, _: Break, _: &mut Self::Context) {
            panic!("deliberate panic");
        }
    }

    struct Number;

    impl Message for Number {
        type Result = u32;
    }

    impl Handler<Number> for Fragile {
        type Result = u32;

        fn handle(&mut self, _: Number, _: &mut Self::Context) -> u32 {
            self.number
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_panicked_actor_is_restarted() {
        let all = async {
            let built = AtomicU32::new(0);
            let supervised = Supervised::start("fragile", move |lifeline| Fragile {
                number: built.fetch_add(1, Ordering::Relaxed),
                _lifeline: lifeline,
            });
            for number in 0..3 {
                assert_eq!(supervised.address().send(Number).await.ok(), Some(number));
                assert!(supervised.address().send(Break).await.is_err(), "a waiting caller gets an error");
                tokio::time::sleep(RESTART_DELAY * 2).await;
            }
        };
        tokio::task::LocalSet::new().run_until(all).await;
    }
}
