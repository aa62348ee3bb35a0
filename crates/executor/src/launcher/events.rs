//! The events that a guardian waits for, all on one thread.

use std::io::{self, BufRead as _, BufReader};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use super::child_signals::ChildSignals;
use super::{Stop, memory};

pub(super) enum GuardianEvent {
    /// A stop request with this grace period.
    Stop(Duration),
    NodeGone,
    /// A child may have exited.
    ChildChanged,
    /// The program uses more than this limit in bytes.
    MemoryExceeded(u64),
    TimedOut,
}

pub(super) struct Events<'a> {
    from_node: BufReader<&'a UnixStream>,
    signals: ChildSignals,
    /// The limit to enforce by polling, if no cgroup enforces it.
    memory_limit: Option<u64>,
    /// The origin of the two times below.
    started_at: Instant,
    next_memory_check: Duration,
    deadline: Duration,
}

impl<'a> Events<'a> {
    /// A child that has already exited causes no event.
    #[expect(clippy::disallowed_methods, reason = "a guardian is a separate process without a Clock port")]
    pub(super) fn new(from_node: BufReader<&'a UnixStream>, memory_limit: Option<u64>) -> io::Result<Self> {
        Ok(Self {
            from_node,
            signals: ChildSignals::block()?,
            memory_limit,
            started_at: Instant::now(),
            next_memory_check: memory_limit.map_or(Duration::MAX, |_| Duration::ZERO),
            deadline: Duration::MAX,
        })
    }

    /// Schedules [`GuardianEvent::TimedOut`], replacing the previous timeout.
    pub(super) fn set_timeout(&mut self, timeout: Duration) {
        self.deadline = self.started_at.elapsed().saturating_add(timeout);
    }

    pub(super) fn wait(&mut self) -> io::Result<GuardianEvent> {
        // A stop request may have been read together with the launch request.
        while self.from_node.buffer().is_empty() {
            let now = self.started_at.elapsed();
            if now >= self.deadline {
                return Ok(GuardianEvent::TimedOut);
            }
            if let Some(limit) = self.memory_limit.filter(|_| now >= self.next_memory_check) {
                let Some(pause) = memory::check(limit) else {
                    return Ok(GuardianEvent::MemoryExceeded(limit));
                };
                self.next_memory_check = self.started_at.elapsed() + pause;
            }
            let timeout = self.deadline.min(self.next_memory_check).saturating_sub(self.started_at.elapsed());
            let ready = self.signals.wait(self.from_node.get_ref(), Some(timeout))?;
            if ready.socket {
                break;
            }
            if ready.child {
                return Ok(GuardianEvent::ChildChanged);
            }
        }
        let mut line = String::new();
        Ok(match self.from_node.read_line(&mut line).map(|_| serde_json::from_str::<Stop>(&line)) {
            Ok(Ok(stop)) => GuardianEvent::Stop(Duration::from_millis(stop.grace_ms)),
            _ => GuardianEvent::NodeGone,
        })
    }
}
