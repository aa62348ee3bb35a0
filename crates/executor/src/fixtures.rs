//! Shared fixtures for executor tests.

use std::os::unix::fs::chown;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::{AttemptOrder, Clock, Entropy, OutputChunk, OutputSink, OutputStream};
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::limits::RESULT_BYTES_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::tasks::action::Action;
use nix::unistd::{Uid, setfsuid};
use parking_lot::Mutex;

/// A user id that owns no files.
const UNPRIVILEGED_UID: u32 = 61_234;

/// Runs `work` in a thread that is subject to file permissions, even if the tests run as root. Its user
/// becomes the owner of `place`.
pub(crate) fn as_unprivileged_user(place: &Path, work: impl FnOnce() + Send) {
    let bound = || {
        if Uid::effective().is_root() {
            chown(place, Some(UNPRIVILEGED_UID), None).expect("root can change the owner");
            setfsuid(Uid::from_raw(UNPRIVILEGED_UID));
        }
        work();
    };
    if let Err(panic) = std::thread::scope(|scope| scope.spawn(bound).join()) {
        std::panic::resume_unwind(panic);
    }
}

/// Collects the output lines of an attempt.
#[derive(Default)]
pub(crate) struct Lines(Mutex<Vec<(OutputStream, String)>>);

impl Lines {
    pub(crate) fn new() -> Arc<Self> {
        Arc::default()
    }

    pub(crate) fn all(&self) -> Vec<(OutputStream, String)> {
        self.0.lock().clone()
    }

    pub(crate) fn of(&self, stream: OutputStream) -> Vec<String> {
        self.all().into_iter().filter(|(found, _)| *found == stream).map(|(_, text)| text).collect()
    }
}

impl OutputSink for Lines {
    fn write(&self, chunk: OutputChunk) {
        self.0.lock().push((chunk.stream, chunk.text));
    }
}

struct FrozenClock;

impl Clock for FrozenClock {
    fn now(&self) -> Timestamp {
        Timestamp(1_800_000_000_000)
    }

    fn monotonic(&self) -> Duration {
        Duration::ZERO
    }
}

/// Constant entropy.
pub(crate) struct ConstantEntropy;

impl Entropy for ConstantEntropy {
    fn bits(&self) -> u128 {
        0xfeed
    }
}

/// A frozen clock.
pub(crate) fn clock() -> Arc<dyn Clock> {
    Arc::new(FrozenClock)
}

/// The second attempt of an execution of `action`, with a timeout of one minute.
pub(crate) fn order(action: Action) -> AttemptOrder {
    AttemptOrder {
        tenant: "acme".into(),
        task: TaskId(1),
        owner: "ada".into(),
        requested_by: Some("bob".into()),
        execution: ExecutionId(2),
        attempt: 2,
        fencing_token: 77,
        scheduled_at: Timestamp(1_700_000_000_000),
        action,
        timeout: Span::minutes(1),
        correlation_id: "4bf92f3577b34da6a3ce929d0e0e4736".into(),
        retry_items: None,
        without_cause: false,
        values: None,
        result_bytes_max: RESULT_BYTES_MAX,
    }
}
