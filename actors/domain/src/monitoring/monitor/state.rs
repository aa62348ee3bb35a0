//! The state of one monitor, and how events change it.

use std::sync::Arc;

use escapement_base::enum_names;
use escapement_base::identifier::ExecutionId;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::trigger::Trigger;
use serde::{Deserialize, Serialize};

use super::messages::{MonitorEvent, PingKind};
use crate::messages::event::Event;
use crate::tasks::definition::Definition;

/// The health of a monitored job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MonitorState {
    /// No run has ended yet, and no ping is overdue.
    New,
    /// The last run succeeded, and no ping is overdue.
    Up,
    /// A ping is overdue, and the grace period has not ended.
    Late,
    /// The last run failed, did not end in time, or was missed.
    Down,
    /// The task is paused, and no ping is expected.
    Paused,
}

enum_names!(MonitorState { "new" => New, "up" => Up, "late" => Late, "down" => Down, "paused" => Paused });

/// The part of a task's definition that its monitor reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitorSettings {
    /// The name in slug URLs.
    pub slug: Arc<str>,
    /// The time from one ping to the next; `None` if the task's schedule decides.
    pub period: Option<Span>,
    /// How late a ping may be.
    pub grace: Span,
    /// The longest time from a start to its end.
    pub run_limit: Span,
    /// Whether the task was created before the cluster had monitors.
    pub is_migrated: bool,
}

impl MonitorSettings {
    /// Derives the settings of a definition.
    #[must_use]
    pub fn of(definition: &Definition, grace: Span, is_migrated: bool) -> Self {
        let period = match definition.trigger {
            Trigger::Interval { every, .. } => Some(every),
            _ => None,
        };
        let run_limit = match definition.timeout {
            chosen if definition.has_own_run_limit => chosen,
            // A migrated job may rely on the default timeout, so a short grace period must not cut it.
            Definition::TIMEOUT if is_migrated => grace.max(Definition::TIMEOUT),
            Definition::TIMEOUT => grace,
            chosen => chosen,
        };
        let run_limit = definition.execution_timeout.map_or(run_limit, |whole| whole.min(run_limit));
        Self { slug: slug_of(definition.name.unscoped()).into(), period, grace, run_limit, is_migrated }
    }
}

/// The slug of a task's name: lowercase, with a hyphen in place of other characters than letters, digits, `-`
/// and `_`.
///
/// # Examples
/// ```
/// assert_eq!(escapement_domain::monitoring::monitor::slug_of("DB backup (nightly)"), "db-backup-nightly");
/// ```
#[must_use]
pub fn slug_of(name: &str) -> String {
    let words = name.split(|letter: char| !letter.is_ascii_alphanumeric() && !matches!(letter, '-' | '_'));
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-").to_ascii_lowercase()
}

/// The next ping that a monitor expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expectation {
    /// When it is due.
    pub at: Timestamp,
    /// When this was recorded. For an overdue ping the grace period counts from here, so that a job can retry
    /// after an outage of the cluster.
    pub(crate) recorded_at: Timestamp,
    /// Whether its time has passed.
    pub is_overdue: bool,
}

/// A run that has started and not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitorRun {
    /// The run's execution.
    pub execution: ExecutionId,
    /// The job's own identifier of it.
    pub run_id: Option<u128>,
    /// When it started.
    pub started_at: Timestamp,
}

/// One monitor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Monitor {
    /// The monitor's settings.
    pub settings: MonitorSettings,
    /// The monitor's last recorded state.
    pub state: MonitorState,
    /// When it entered that state.
    pub state_since: Timestamp,
    /// When the task became a monitor.
    pub created_at: Timestamp,
    /// The next ping.
    pub expectation: Option<Expectation>,
    /// The time and kind of the last ping, other than a log message.
    pub last_ping: Option<(Timestamp, PingKind)>,
    /// When the last run began: at its start ping or, without one, at its only ping.
    pub(crate) last_run_at: Option<Timestamp>,
    /// Whether the last execution with an outcome succeeded.
    pub succeeded: Option<bool>,
    /// The monitor's open runs, oldest first.
    pub runs: Vec<MonitorRun>,
}

impl Monitor {
    /// A monitor without pings.
    #[must_use]
    pub fn new(settings: MonitorSettings, at: Timestamp) -> Self {
        Self {
            settings,
            state: MonitorState::New,
            state_since: at,
            created_at: at,
            expectation: None,
            last_ping: None,
            last_run_at: None,
            succeeded: None,
            runs: Vec::new(),
        }
    }

    /// When the grace period of the expected ping ends.
    #[must_use]
    pub(crate) fn grace_ends_at(&self) -> Option<Timestamp> {
        let from = |ping: Expectation| if ping.is_overdue { ping.recorded_at } else { ping.at };
        self.expectation.map(|ping| from(ping).plus(self.settings.grace))
    }

    /// When a run times out.
    #[must_use]
    pub fn end_of(&self, run: &MonitorRun) -> Timestamp {
        run.started_at.plus(self.settings.run_limit)
    }

    /// The monitor's next timer.
    #[must_use]
    pub fn deadline(&self) -> Option<Timestamp> {
        let becomes_late = self.expectation.filter(|ping| !ping.is_overdue).map(|ping| ping.at);
        let runs = self.runs.iter().filter(|_| !Bug::EndlessRun.is_planted()).map(|run| self.end_of(run));
        runs.chain(becomes_late).chain(self.grace_ends_at()).min()
    }

    /// Applies an event of the monitor's task.
    pub fn evolve(&mut self, event: &Event, at: Timestamp) {
        match event {
            Event::Monitor(MonitorEvent::Configured { settings, runs, .. }) => {
                self.settings = settings.clone();
                self.runs.extend(runs);
            }
            Event::Monitor(MonitorEvent::Pinged { kind, started, ends_run, .. })
                if *kind != PingKind::Log =>
            {
                self.last_ping = Some((at, *kind));
                if !ends_run {
                    self.last_run_at = Some(at);
                }
                self.runs.extend(started);
            }
            Event::Monitor(MonitorEvent::Expecting { expectation, .. }) => self.expectation = *expectation,
            Event::Monitor(MonitorEvent::StateChanged { to, .. }) => {
                self.state = *to;
                self.state_since = at;
            }
            Event::TaskCompleted { execution, .. } => self.end(*execution, Some(true)),
            Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskLost { execution, .. } => self.end(*execution, Some(false)),
            Event::TaskCancelled { execution, .. }
            | Event::TaskRetry { execution, .. }
            | Event::TaskRequeued { execution, .. } => self.end(*execution, None),
            _ => {}
        }
    }

    fn end(&mut self, execution: ExecutionId, succeeded: Option<bool>) {
        self.runs.retain(|run| run.execution != execution);
        self.succeeded = succeeded.or(self.succeeded);
    }

    /// Rewinds the instants after `to`, which a clock that was ahead produced.
    pub fn set_back(&mut self, to: Timestamp, by: Span) {
        let back = |at: Timestamp| if at > to { at.minus(by) } else { at };
        self.expectation = match self.expectation {
            // The job has not run yet, because its scheduled time is still to come.
            Some(ping) if ping.is_overdue && ping.at > to && self.settings.period.is_none() => None,
            Some(ping) if ping.recorded_at > to => {
                Some(Expectation { at: ping.at.minus(by), recorded_at: back(ping.recorded_at), ..ping })
            }
            unaffected => unaffected,
        };
        self.state_since = back(self.state_since);
        self.created_at = back(self.created_at);
        self.last_ping = self.last_ping.map(|(at, kind)| (back(at), kind));
        self.last_run_at = self.last_run_at.map(back);
        self.runs.iter_mut().for_each(|run| run.started_at = back(run.started_at));
    }
}
