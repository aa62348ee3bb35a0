//! One rate-limited warning for each execution that ends as failed, timed out or lost.
//!
//! Invariants: every such execution is either logged or included in a later count of suppressed lines. A line
//! holds identifiers and the class of the failure, never error text, output or results, which can quote
//! secrets. It omits the task's name too, which is encrypted at rest and is erased with its tenant.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::Clock;
use escapement_base::identifier::TaskId;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::messages::event::{Event, SkipReason};
use escapement_domain::messages::record::Record;

/// The period to which the limits apply. It starts with a failure.
const WINDOW: Duration = Duration::from_secs(10);
const LINES_PER_WINDOW_MAX: u32 = 50;
/// Keeps one task that fails often from using up the lines of all others.
const LINES_PER_TASK_MAX: u32 = 5;

/// See the [module](self).
pub(super) struct FailureLog {
    replica: Weak<LocalReplica>,
    clock: Arc<dyn Clock>,
    window: Window,
}

/// The lines of one rate limit period.
#[derive(Debug, Default)]
struct Window {
    /// On the monotonic clock.
    ends_at: Duration,
    lines: u32,
    lines_by_task: BTreeMap<TaskId, u32>,
    suppressed: u64,
}

impl Window {
    /// Counts a failure, and returns whether it may be logged.
    fn admit(&mut self, task: TaskId) -> bool {
        let of_task = self.lines_by_task.get(&task).copied().unwrap_or(0);
        if self.lines >= LINES_PER_WINDOW_MAX || of_task >= LINES_PER_TASK_MAX {
            self.suppressed += 1;
            return false;
        }
        self.lines += 1;
        self.lines_by_task.insert(task, of_task + 1);
        true
    }
}

impl FailureLog {
    pub(super) fn new(replica: Weak<LocalReplica>, clock: Arc<dyn Clock>) -> Self {
        Self { replica, clock, window: Window::default() }
    }

    /// Logs the record if it ends an execution in failure, or skips it for lack of memory.
    pub(super) fn observe(&mut self, Record { header, event, .. }: &Record) {
        let (task, execution, status, ended, cause) = match event {
            Event::TaskFailed { task, execution, ended, cause, .. } => {
                (*task, execution, "failed", Some(ended), Some(cause.name()))
            }
            Event::TaskTimedOut { task, execution, ended, cause, .. } => {
                (*task, execution, "timed_out", ended.as_ref(), Some(cause.name()))
            }
            Event::TaskLost { task, execution, .. } => (*task, execution, "lost", None, None),
            Event::TaskSkipped { task, execution, reason: SkipReason::MemoryFull(_), .. } => {
                if self.admit(*task) {
                    tracing::warn!(%task, %execution, "occurrence skipped: the memory limit is reached");
                }
                return;
            }
            _ => return,
        };
        if !self.admit(task) {
            return;
        }
        let replica = self.replica.upgrade();
        let tenant =
            replica.and_then(|replica| replica.read(|replica| replica.tenant_name(header.tenant).cloned()));
        let class = ended.and_then(|ended| ended.failure);
        tracing::warn!(
            tenant = tenant.as_deref(),
            %task,
            %execution,
            status,
            failure = class.map(FailureClass::name),
            code = class.and_then(FailureClass::code),
            cause,
            correlation_id = Some(&*header.correlation_id).filter(|id| !id.is_empty()),
            "execution failed"
        );
    }

    fn admit(&mut self, task: TaskId) -> bool {
        let now = self.clock.monotonic();
        if now >= self.window.ends_at {
            self.report_suppressed();
            self.window = Window { ends_at: now + WINDOW, ..Window::default() };
        }
        self.window.admit(task)
    }

    /// Logs the number of suppressed lines at the end of the window. Never resolves if there are none. Safe
    /// to cancel.
    pub(super) async fn report_suppressed_when_due(&mut self) {
        if self.window.suppressed == 0 {
            return std::future::pending().await;
        }
        tokio::time::sleep(self.window.ends_at.saturating_sub(self.clock.monotonic())).await;
        self.report_suppressed();
    }

    fn report_suppressed(&mut self) {
        let suppressed = std::mem::take(&mut self.window.suppressed);
        if suppressed > 0 {
            tracing::warn!(
                suppressed,
                "more executions failed than the rate limit allows to log; see `escapement execution list`"
            );
        }
    }
}

impl Drop for FailureLog {
    fn drop(&mut self) {
        self.report_suppressed();
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::timestamp::Timestamp;
    use tokio::time::{Instant, timeout};

    use super::*;

    struct PausedClock(Instant);

    impl Clock for PausedClock {
        fn now(&self) -> Timestamp {
            Timestamp(0)
        }

        fn monotonic(&self) -> Duration {
            self.0.elapsed()
        }
    }

    #[test]
    fn one_task_cannot_use_up_the_lines_of_the_others() {
        let mut window = Window::default();
        assert_eq!((0..1_000).filter(|_| window.admit(TaskId(0))).count(), 5);
        assert_eq!((1..=1_000).filter(|task| window.admit(TaskId(*task))).count(), 45);
        assert_eq!((window.suppressed, window.lines_by_task.len()), (1_950, 46));
    }

    #[tokio::test(start_paused = true)]
    #[expect(clippy::disallowed_methods, reason = "this is the clock of the test")]
    async fn the_end_of_a_window_reports_the_count_and_resets_the_limit() {
        let mut log = FailureLog::new(Weak::new(), Arc::new(PausedClock(Instant::now())));
        assert_eq!((0..7).filter(|_| log.admit(TaskId(0))).count(), 5);
        assert!(timeout(WINDOW / 2, log.report_suppressed_when_due()).await.is_err());
        assert_eq!(log.window.suppressed, 2);
        timeout(WINDOW, log.report_suppressed_when_due()).await.expect("reported without a further failure");
        assert_eq!(log.window.suppressed, 0);
        assert!(timeout(WINDOW * 2, log.report_suppressed_when_due()).await.is_err(), "nothing to report");
        assert!(log.admit(TaskId(0)));
    }
}
