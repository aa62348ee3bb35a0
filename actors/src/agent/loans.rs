//! Runs the occurrences that are lent to a host, whether or not the cluster can be reached.
//!
//! Invariant: the ledger has a start before a supervisor gets it. An occurrence therefore starts at most once, and
//! one that a crash separates from its supervisor is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use escapement_base::codec;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::encoding::capability::Capability;
use escapement_domain::hosts::AgentReport;
use escapement_domain::hosts::borrowed::Borrowed;
use escapement_domain::hosts::instance::{InstanceReport, LENT_STARTS_MAX, LentStarts, RESPONSE_TIMEOUT};
use escapement_domain::hosts::loan::LentDecision;
use escapement_domain::hosts::protocol::{
    Assignment, AttemptId, LoanAssignment, LoanReport, MESSAGE_BYTES_MAX,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::AgentDependencies;
use super::ports::{LoanStore, Supervisors};
use super::steady_time::SteadyTime;
use crate::ports::Clock;

/// How long a starting agent waits for the cluster, which may have recalled its overdue occurrences or serve
/// another instance.
const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest sleep while an occurrence is pending, because the clock may be set or the host suspended.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// How often a due occurrence is tried again while all slots are taken.
const SLOT_POLL: Duration = Duration::from_millis(100);

/// The loans of a host.
pub(super) struct Loans {
    ledger: Arc<dyn LoanStore>,
    supervisors: Arc<dyn Supervisors>,
    clock: Arc<dyn Clock>,
    report: watch::Receiver<AgentReport>,
    entries: Mutex<BTreeMap<TaskId, Borrowed>>,
    /// The starts that the last response has shown to be repetitions.
    repeated: Mutex<Vec<LentStarts>>,
    /// When the ledger was read, on the monotonic clock.
    loaded_at: Duration,
    time: Mutex<SteadyTime>,
    /// Nothing is decided before this time on the monotonic clock, unless the cluster serves this instance.
    paused_until: Mutex<Duration>,
    /// Notified when a request has ended, with or without a response.
    pub(super) exchanged: Notify,
    /// Notified when there is a new outcome.
    pub(super) decided: Notify,
}

impl Loans {
    pub(super) fn load(dependencies: &AgentDependencies) -> Self {
        let AgentDependencies { ledger, supervisors, clock, report, .. } = dependencies.clone();
        let read = |(task, bytes): (TaskId, io::Result<Vec<u8>>)| {
            let decode = |bytes: Vec<u8>| {
                codec::decode::<Borrowed, MESSAGE_BYTES_MAX>("a loan", &bytes).map_err(io::Error::other)
            };
            let mut entry = bytes.and_then(decode).unwrap_or_else(|error| {
                tracing::error!(%task, %error, "cannot read a loan; the task does not run until the cluster responds");
                Borrowed::empty(task, clock.now())
            });
            entry.restart(clock.now());
            (task, entry)
        };
        if ledger.is_copy() {
            tracing::warn!(
                "the data directory is a copy, so no offline schedule runs until the cluster responds"
            );
        }
        let entries = Mutex::new(ledger.load().into_iter().map(read).collect_tree());
        let (loaded_at, exchanged, decided) = (clock.monotonic(), Notify::new(), Notify::new());
        let time = Mutex::new(SteadyTime::new(clock.now(), loaded_at));
        let paused_until = Mutex::new(loaded_at + FIRST_CONTACT_TIMEOUT);
        Self {
            ledger,
            supervisors,
            clock,
            report,
            entries,
            repeated: Mutex::default(),
            loaded_at,
            time,
            paused_until,
            exchanged,
            decided,
        }
    }

    /// The entry of a task that the ledger lacks. Occurrences may have started under an earlier ledger that was
    /// deleted. The ledger is not newer than this process, whatever the clock said when it was created.
    fn new_entry(&self, task: TaskId) -> Borrowed {
        let uptime = self.clock.monotonic().saturating_sub(self.loaded_at);
        let started = self.now().minus(Span(u64::try_from(uptime.as_millis()).unwrap_or(0)));
        Borrowed::empty(task, self.ledger.created_at().min(started))
    }

    fn now(&self) -> Timestamp {
        self.time.lock().now(self.clock.now(), self.clock.monotonic())
    }

    pub(super) fn wall_time(&self) -> Timestamp {
        self.clock.now()
    }

    /// Applies the time that a node has read during the last `elapsed`.
    pub(super) fn compare_time(&self, cluster: Timestamp, elapsed: Duration) {
        self.time.lock().compare(cluster, elapsed, self.clock.now(), self.clock.monotonic());
    }

    /// Another instance may be starting the occurrences.
    pub(super) fn pause(&self) {
        *self.paused_until.lock() = self.clock.monotonic() + Duration::from(RESPONSE_TIMEOUT);
    }

    /// Adds the starts that another instance may also have made.
    pub(super) fn add_starts(&self, report: &mut InstanceReport) {
        report.lent_starts =
            self.entries.lock().values().filter_map(Borrowed::lent_starts).take(LENT_STARTS_MAX).collect();
        report.repeated = self.repeated.lock().iter().copied().take(LENT_STARTS_MAX).collect();
    }

    /// The reports of all loans, with at most `outcomes_max` outcomes together.
    pub(super) fn reports(&self, mut outcomes_max: usize) -> Vec<LoanReport> {
        let report = |entry: &Borrowed| {
            let report = entry.report(outcomes_max);
            outcomes_max -= report.outcomes.len();
            report
        };
        self.entries.lock().values().filter(|entry| entry.has_loan()).map(report).collect()
    }

    /// Whether there is an outcome or a repetition to report, or a loan to return.
    pub(super) fn has_news(&self) -> bool {
        !self.repeated.lock().is_empty()
            || self
                .entries
                .lock()
                .values()
                .any(|entry| entry.has_outcomes() || entry.report(0).returned.is_some())
    }

    /// The attempts that the cluster does not know yet.
    pub(super) fn unreported_starts(&self) -> BTreeSet<AttemptId> {
        self.entries.lock().values().flat_map(Borrowed::unreported_starts).collect()
    }

    /// Whether an attempt is known to be of a task.
    pub(super) fn is_of_task(&self, task: TaskId, id: AttemptId) -> bool {
        self.entries.lock().get(&task).is_some_and(|entry| entry.attempts.contains(&id))
    }

    /// Whether an execution may have started here under a loan, before it was due.
    pub(super) fn started_early(&self, execution: ExecutionId) -> bool {
        self.entries.lock().values().any(|entry| entry.started_early(execution))
    }

    /// Applies a response's loans, and notes its attempts of lent tasks before they start.
    ///
    /// # Errors
    /// The ledger cannot be written. The affected loans are unchanged.
    pub(super) fn apply(
        &self,
        loans: Vec<LoanAssignment>,
        attempts: &[Assignment],
        has_cluster_time: bool,
    ) -> io::Result<()> {
        *self.paused_until.lock() = Duration::ZERO;
        let mut entries = self.entries.lock();
        let mut omitted = std::mem::take(&mut *entries);
        let (mut stored, mut repeated, is_copy) = (Ok(()), Vec::new(), self.is_copy());
        for assignment in loans {
            let task = assignment.task;
            let before = omitted.remove(&task).unwrap_or_else(|| self.new_entry(task));
            let mut entry = before.clone();
            if let Some(starts) = entry.confirm(&assignment, self.now()) {
                tracing::error!(%task, starts.count, "the ledger was outdated, so occurrences may have run twice");
                repeated.push(starts);
            }
            if is_copy {
                entry.assume_started(self.now());
            }
            // A restart must not withhold outcomes that were reported.
            let mut is_changed = is_copy || (entry.has_outcomes() && entry != before);
            is_changed |= entry.follow(assignment);
            is_changed |= has_cluster_time && entry.rewind(self.now());
            for attempt in attempts.iter().filter(|attempt| attempt.exclusive_task == Some(task)) {
                is_changed |= entry.attempts.insert(attempt.id);
            }
            if is_changed && let Err(error) = self.store(task, &entry) {
                // A loan may be returned only if a restart cannot revive it.
                entry = before;
                stored = Err(error);
            }
            entries.insert(task, entry);
        }
        for (task, entry) in omitted {
            let starts = entry.unreported_starts().count();
            if starts > 0 {
                tracing::warn!(%task, starts, "the cluster has written off a loan; its last runs are not recorded");
            }
            let mut ended = entry.clone();
            if has_cluster_time {
                ended.rewind(self.now());
            }
            let ended = ended.ended(self.now());
            let written = match &ended {
                Some(ended) if *ended == entry => Ok(()),
                Some(ended) => self.store(task, ended),
                None => self.ledger.remove(task),
            };
            if let Err(error) = written {
                entries.insert(task, Borrowed::empty(task, self.now()));
                stored = Err(error);
            }
            entries.extend(ended.map(|ended| (task, ended)));
        }
        *self.repeated.lock() = repeated;
        stored.and_then(|()| if is_copy { self.ledger.adopt() } else { Ok(()) })
    }

    fn is_copy(&self) -> bool {
        self.ledger.is_copy() && !Bug::TrustedLedgerCopy.is_planted()
    }

    /// Decides each lent occurrence when it is due. Never returns.
    pub(super) async fn run<T>(&self) -> T {
        loop {
            match self.decide_due() {
                Some(delay) => drop(tokio::time::timeout(delay, self.exchanged.notified()).await),
                None => self.exchanged.notified().await,
            }
        }
    }

    /// Returns the delay until the next check, or `None` if nothing is pending.
    fn decide_due(&self) -> Option<Duration> {
        let pause = self.paused_until.lock().saturating_sub(self.clock.monotonic());
        if !pause.is_zero() {
            return Some(pause);
        }
        // Its original may have started any of the occurrences, or returned them.
        if self.is_copy() {
            return Some(SLEEP_MAX);
        }
        let delay_of = |(task, entry): (&TaskId, &mut Borrowed)| {
            if let Err(error) = self.decide(*task, entry) {
                tracing::error!(%task, %error, "cannot write to the ledger, so a lent occurrence cannot start");
                return Some(SLEEP_MAX);
            }
            let delay = Duration::from(entry.next_due()?.since(self.now()));
            Some(if delay.is_zero() { SLOT_POLL } else { delay.min(SLEEP_MAX) })
        };
        self.entries.lock().iter_mut().filter_map(delay_of).min()
    }

    /// Decides a loan's due occurrences, unless one must wait for a slot.
    fn decide(&self, task: TaskId, entry: &mut Borrowed) -> io::Result<()> {
        while entry.next_due().is_some_and(|due| due <= self.now()) {
            let (now, attempts) = (self.now(), self.supervisors.attempts());
            let running: BTreeSet<AttemptId> =
                attempts.iter().filter(|it| it.end.is_none()).map(|it| it.id).collect();
            let has_slot = running.len() < self.report.borrow().slots as usize;
            let is_running = !entry.attempts.is_disjoint(&running);
            let (mut changed, mut start, mut is_decided) = (entry.clone(), None, false);
            // One write covers all that a stopped host has missed.
            while start.is_none()
                && let Some(decision) = changed.decide(now, is_running)
                && (has_slot || decision != LentDecision::Started)
            {
                if decision == LentDecision::Started {
                    changed.attempts.retain(|id| running.contains(id));
                }
                start = changed.record(decision, now);
                is_decided = true;
            }
            if !is_decided {
                break;
            }
            if !Bug::UnjournaledLentStart.is_planted() {
                self.store(task, &changed)?;
            }
            *entry = changed;
            self.decided.notify_one();
            if let Some(start) = start
                && let Err(error) = self.supervisors.start(start.id, start.order, None)
            {
                tracing::error!(execution = %start.id.0, %error, "cannot start a lent occurrence; it is lost");
            }
        }
        Ok(())
    }

    fn store(&self, task: TaskId, entry: &Borrowed) -> io::Result<()> {
        self.ledger.store(task, &codec::encode_since(Capability::Agents.since(), entry))
    }
}
