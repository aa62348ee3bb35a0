//! Drops the errors that openraft logs only because this node stops it on purpose.
//!
//! Heartbeats, peer requests and writes that are in flight when the Raft core stops find its channels closed,
//! and openraft logs each as an error. Its own tasks are among the senders, so no order of shutdown avoids
//! that.
//!
//! Invariant: only the listed messages are dropped, and only after the stop began. A core that fails during
//! the stop is still logged, by openraft (`RaftCore::main error`) and by the group.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// The target, and a part of the message, of each error that only says that a channel is closed.
const CLOSED_CHANNEL_ERRORS: [(&str, &str); 10] = [
    // The supervisor's periodic probe of the core was in flight.
    ("openraft::raft", "with_raft_state: to-Raft tx send error"),
    ("openraft::raft", "with_raft_state: rx recv error"),
    ("openraft::raft::raft_inner", "error: raft stopped"),
    ("openraft::raft::raft_inner", "failed to receive from RaftCore"),
    ("openraft::raft::raft_inner", "response dropped without a reply"),
    ("openraft::raft::stream_append", "RaftCore stopped: raft stopped"),
    ("openraft::core::heartbeat::worker", " to RaftCore; when:"),
    ("openraft::core::sm::handle", "sm::Worker may have shutdown"),
    ("openraft::storage::callback", "failed to send apply complete event"),
    // The HTTP server stops its workers without waiting for its acceptor, which may just have taken a
    // connection.
    ("actix_server::accept", "No workers"),
];

static STOPPING: AtomicBool = AtomicBool::new(false);

/// Declares that this process is about to stop its Raft core on purpose.
pub fn begin_orderly_stop() {
    STOPPING.store(true, Ordering::SeqCst);
}

/// See the [module](self).
pub(crate) struct StopFilter {
    stopping: &'static AtomicBool,
}

impl StopFilter {
    /// The filter that [`begin_orderly_stop`] turns on.
    pub(crate) fn of_process() -> Self {
        Self { stopping: &STOPPING }
    }
}

impl<S: Subscriber> Layer<S> for StopFilter {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() != Level::ERROR || !self.stopping.load(Ordering::SeqCst) {
            return true;
        }
        let mut message = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            if field.name() == "message" {
                message = format!("{value:?}");
            }
        });
        !CLOSED_CHANNEL_ERRORS
            .iter()
            .any(|(target, part)| metadata.target() == *target && message.contains(part))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn only_closed_channels_are_dropped_and_only_during_a_stop() {
        static FLAG: AtomicBool = AtomicBool::new(false);
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let writer = Arc::new(file.reopen().expect("opens"));
        let subscriber = tracing_subscriber::fmt().with_writer(writer).finish();
        tracing::subscriber::with_default(subscriber.with(StopFilter { stopping: &FLAG }), || {
            tracing::error!(target: "openraft::raft::raft_inner", "early, error: raft stopped");
            FLAG.store(true, Ordering::SeqCst);
            tracing::error!(target: "openraft::raft::raft_inner", "expected, error: raft stopped");
            tracing::error!(target: "openraft::raft::raft_inner", "crash, error: panicked");
            tracing::error!(target: "openraft::storage::callback", "IOFlushed error: disk");
            tracing::error!(target: "escapement::node", "ours, error: raft stopped");
        });
        let log = std::fs::read_to_string(file.path()).expect("readable");
        let logged = ["early", "expected", "crash", "disk", "ours"].map(|word| log.contains(word));
        assert_eq!(logged, [true, false, true, true, true], "{log}");
    }
}
