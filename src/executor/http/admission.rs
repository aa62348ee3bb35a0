//! When a call may begin: a burst to one server takes turns on the connections that are kept.
//!
//! A new connection costs both sides more than a quick call does. Invariant: no call waits longer than [`WAIT_MAX`], so this limits
//! nothing for a server that is slow.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::connection::IDLE_PER_HOST_MAX;

/// How long a call waits for its turn, and how long it keeps others waiting.
const WAIT_MAX: Duration = Duration::from_millis(50);
/// Servers that are remembered before those are forgotten that nobody calls.
const SERVERS_KEPT: usize = 1_024;

/// The turns at each server.
#[derive(Debug, Default)]
pub(super) struct Admission(Mutex<BTreeMap<Box<str>, Arc<Semaphore>>>);

impl Admission {
    /// Makes a call to a server when it is its turn.
    pub(super) async fn in_turn<F: Future>(&self, server: &str, call: impl FnOnce() -> F) -> F::Output {
        let turn = timeout(WAIT_MAX, self.turns_at(server).acquire_owned()).await;
        let mut call = pin!(call());
        let quick = timeout(WAIT_MAX, &mut call).await;
        drop(turn);
        match quick {
            Ok(outcome) => outcome,
            Err(_) => call.await,
        }
    }

    fn turns_at(&self, server: &str) -> Arc<Semaphore> {
        let mut servers = self.0.lock();
        if let Some(turns) = servers.get(server) {
            return turns.clone();
        }
        if servers.len().is_multiple_of(SERVERS_KEPT) {
            servers.retain(|_, turns| Arc::strong_count(turns) > 1);
        }
        servers.entry(server.into()).or_insert(Arc::new(Semaphore::new(IDLE_PER_HOST_MAX))).clone()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::future::join_all;

    use super::*;

    /// Makes 200 calls that take a while each, within a time; returns how many ran at once.
    async fn at_once(servers: usize, each: Duration, within: Duration) -> usize {
        let (admission, running, most) = (Admission::default(), Cell::new(0), Cell::new(0));
        let call = || async {
            running.set(running.get() + 1);
            most.set(most.get().max(running.get()));
            tokio::time::sleep(each).await;
            running.set(running.get() - 1);
        };
        let names: Vec<_> = (0..200).map(|number| (number % servers).to_string()).collect();
        timeout(within, join_all(names.iter().map(|server| admission.in_turn(server, call))))
            .await
            .expect("in time");
        most.get()
    }

    #[tokio::test(start_paused = true)]
    async fn quick_calls_take_turns_at_each_server() {
        let each = Duration::from_millis(2);
        assert_eq!(at_once(1, each, WAIT_MAX).await, IDLE_PER_HOST_MAX);
        assert_eq!(at_once(2, each, WAIT_MAX).await, 2 * IDLE_PER_HOST_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_calls_all_run_at_once() {
        let each = Duration::from_secs(10);
        assert_eq!(at_once(1, each, each + WAIT_MAX + Duration::from_millis(5)).await, 200);
    }
}
