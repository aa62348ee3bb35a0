//! A task's definition: what a client wrote, immutable for each (task, version).
//!
//! Numbers that a client writes with a fraction are integers per mille here: nothing replicated computes with
//! floats.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::enum_names;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::ZoneOffsets;
use escapement_schedule::trigger::Trigger;
use serde::{Deserialize, Serialize};

use super::action::Action;
use super::claims::PerKey;
use super::name::TaskName;
use super::parameters::Parameter;
use super::retry_on::RetryOn;
use super::trigger_options::TriggerOptions;
use crate::hosts::Hosts;
use crate::monitoring::deadline::Deadline;
use crate::workflows::{HostOrder, Step, StepWork, Workspace, add_set_up};

/// A task's definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The name, which is unique in its tenant unless an older format has created the task.
    pub name: TaskName,
    /// A human-readable description.
    pub description: String,
    /// The kind of work.
    pub kind: WorkKind,
    /// The task's trigger.
    pub trigger: Trigger,
    /// The task's action.
    pub action: Action,
    /// Maps JSON Pointers into the action's JSON to JSON Pointers into the execution's cause.
    pub inputs: BTreeMap<String, String>,
    /// How long one attempt may take.
    pub timeout: Span,
    /// How long an execution may take in all, from its fire to its end.
    pub execution_timeout: Option<Span>,
    /// How long an execution may wait for a worker, each time.
    pub queue_timeout: Option<Span>,
    /// The retry policy.
    pub retry: Retry,
    /// Which failures are retried; all of them if absent.
    pub retry_on: Option<RetryOn>,
    /// When to stop calling a target that keeps failing.
    pub circuit_breaker: Option<CircuitBreaker>,
    /// The policy for instants that were not fired on time.
    pub misfire: Misfire,
    /// The overlap policy.
    pub overlap: Overlap,
    /// The delivery guarantee, which applies when an attempt's worker is lost.
    pub delivery: Delivery,
    /// From 0, the lowest, to 9.
    pub priority: u8,
    /// Shares of named pools that an execution holds.
    pub resources: BTreeMap<String, u32>,
    /// The longest random-looking delay added to each instant.
    pub jitter: Span,
    /// Names of calendars that narrow the schedule.
    pub calendars: Vec<String>,
    /// Key-value labels for display and filtering.
    pub labels: BTreeMap<String, String>,
    /// Nothing is due before this instant.
    pub start_at: Option<Timestamp>,
    /// Nothing is due after this instant.
    pub end_at: Option<Timestamp>,
    /// The task is finished after this many fires.
    pub max_runs: Option<u32>,
    /// How many of its executions may run at once; more of them wait in the queue.
    pub max_concurrent: Option<u32>,
    /// The task is paused after this many consecutive failed executions.
    pub pause_after_failures: Option<u32>,
    /// Notifications that cover this task regardless of their own task filter.
    #[serde(with = "Since::<12>")]
    pub notify: Vec<String>,
    /// Who saved it. Set by the server, never by a client, and only where it affects what the action may do.
    #[serde(with = "Since::<15>")]
    pub author: Option<Box<Author>>,
    /// The number of lost attempts that ends an execution as lost. `None` stands for
    /// [`Definition::MAX_LOSSES`], so that older formats can hold a definition with the default.
    #[serde(with = "Since::<16>")]
    pub max_losses: Option<u32>,
    /// When an occurrence must have succeeded.
    #[serde(with = "Since::<17>")]
    pub deadline: Option<Deadline>,
    /// The task's parameters, by name.
    #[serde(with = "Since::<19>")]
    pub parameters: BTreeMap<String, Parameter>,
    /// The hosts that run it. For a workflow, the default of its steps.
    #[serde(with = "Since::<20>")]
    pub hosts: Option<Box<Hosts>>,
    /// How long an attempt may be out of contact with the cluster.
    #[serde(with = "Since::<20>")]
    pub lost_after: Option<Span>,
    /// How far ahead its occurrences are lent to its host, which then runs them without the cluster.
    #[serde(with = "Since::<20>")]
    pub offline: Option<Span>,
    /// How long after it has finished the task is deleted.
    #[serde(with = "Since::<21>")]
    pub delete_after: Option<Span>,
    /// How long its ended executions are kept; `None` for the setting of each node.
    #[serde(with = "Since::<21>")]
    pub keep_executions: Option<Span>,
    /// The task's limits for each value of a parameter.
    #[serde(with = "Since::<21>")]
    pub per_key: Option<Arc<PerKey>>,
    /// The title of its runs, with [references](escapement_base::template) to parameters.
    #[serde(with = "Since::<23>")]
    pub title: Option<String>,
    /// Whether it has an `env` of its own. The actions hold the variables.
    #[serde(with = "Since::<24>")]
    pub has_env: bool,
    /// The options of each part of its trigger. It may be empty, unless a list has an event.
    #[serde(with = "Since::<24>")]
    pub trigger_options: Vec<TriggerOptions>,
    /// Whether a parameter comes from the [previous result](crate::tasks::parameters::PREVIOUS_RESULT).
    #[serde(with = "Since::<24>")]
    pub reads_previous: bool,
    /// The task's `hosts.order`.
    #[serde(with = "Since::<24>")]
    pub host_order: Option<HostOrder>,
    /// The zone of its trigger, if it refers to its name, or to its run in a default, a title or a call. Otherwise those are text.
    #[serde(with = "Since::<25>")]
    pub offsets: Option<ZoneOffsets>,
    /// Whether a parameter is secret or a file, or a reference is the base of a URL. An older release could not run it.
    #[serde(with = "Since::<25>")]
    pub has_special_values: bool,
    /// How long its artifacts are kept, in place of its `keep_executions`.
    #[serde(with = "Since::<26>")]
    pub keep_artifacts: Option<Span>,
    /// Whether a monitor's `timeout` is meant although it equals [`Definition::TIMEOUT`].
    /// Otherwise that value says that the monitor has none, as it does in older formats.
    #[serde(with = "Since::<26>")]
    pub has_own_run_limit: bool,
}

/// The rights with which a definition was saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// The subject that saved it.
    pub subject: Arc<str>,
    /// The label limit of its API key, each as `name=value`.
    pub labels: Vec<Arc<str>>,
    /// The names of its permissions. Recorded for builtin operations only. [`Self::owner_labels`] are stored here too.
    pub permissions: Vec<Arc<str>>,
}

impl Author {
    /// Marks a label of the owner's grant among the stored `permissions`. No permission has such a name.
    const OWNER_LABEL: &str = "owner-label:";

    /// The labels of the owner's grant, if the author is not the owner. Unlike `labels`, they give the author no secrets.
    pub fn owner_labels(&self) -> impl Iterator<Item = &str> {
        self.permissions.iter().filter_map(|name| name.strip_prefix(Self::OWNER_LABEL))
    }

    /// Adds to [`Self::owner_labels`].
    pub fn add_owner_labels(&mut self, labels: &[Arc<str>]) {
        self.permissions.extend(labels.iter().map(|label| format!("{}{label}", Self::OWNER_LABEL).into()));
    }
}

/// The leading fields of a definition: enough to search tasks by name, at a fraction of the decoding cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct DefinitionHeader<'a> {
    /// The display name.
    pub(crate) name: &'a str,
    /// A human-readable description.
    pub description: &'a str,
    /// The kind of work.
    pub kind: WorkKind,
}

impl<'a> DefinitionHeader<'a> {
    /// The name.
    #[must_use]
    pub fn task_name(&self) -> TaskName {
        self.name.into()
    }

    /// Whether the name passes a filter.
    pub fn name_passes(&self, filter: impl FnOnce(&str) -> bool) -> bool {
        filter(self.name)
    }

    /// The text of the name, without a check of who reads it. See [`TaskName`].
    #[must_use]
    pub fn unscoped_name(&self) -> &'a str {
        self.name
    }
}

impl Definition {
    /// A minimal definition, with defaults for all other fields.
    #[must_use]
    pub fn new(name: impl Into<TaskName>, trigger: Trigger, action: Action) -> Self {
        Self {
            name: name.into(),
            description: String::new(),
            kind: WorkKind::default(),
            trigger,
            action,
            inputs: BTreeMap::new(),
            timeout: Self::TIMEOUT,
            execution_timeout: None,
            queue_timeout: None,
            retry: Retry::NONE,
            retry_on: None,
            circuit_breaker: None,
            misfire: Misfire::default(),
            overlap: Overlap::default(),
            delivery: Delivery::default(),
            priority: Self::PRIORITY,
            resources: BTreeMap::new(),
            jitter: Span::ZERO,
            calendars: Vec::new(),
            labels: BTreeMap::new(),
            start_at: None,
            end_at: None,
            max_runs: None,
            max_concurrent: None,
            pause_after_failures: None,
            notify: Vec::new(),
            author: None,
            max_losses: None,
            deadline: None,
            parameters: BTreeMap::new(),
            hosts: None,
            lost_after: None,
            offline: None,
            delete_after: None,
            keep_executions: None,
            per_key: None,
            title: None,
            has_env: false,
            trigger_options: Vec::new(),
            reads_previous: false,
            host_order: None,
            offsets: None,
            has_special_values: false,
            keep_artifacts: None,
            has_own_run_limit: false,
        }
    }

    /// Whether `{{run.…}}` is a [reference](crate::starts::run_values) in it. In a task that release 0.3.0 accepts, it is text.
    #[must_use]
    pub fn has_run_references(&self) -> bool {
        self.has_env
            || self.offsets.is_some()
            || self.action.leaves().any(|action| action.script().is_some() || action.workspace().is_some())
    }

    /// The task's workspace, as its first program or container has it.
    #[must_use]
    pub fn workspace(&self) -> Option<&Workspace> {
        self.action.leaves().find_map(Action::workspace)
    }

    /// Whether its `hosts` have `run: each`.
    #[must_use]
    pub fn runs_on_each_host(&self) -> bool {
        self.hosts.as_ref().is_some_and(|hosts| hosts.is_each())
    }

    /// Whether it is a workflow with `order: by_host`.
    #[must_use]
    pub fn is_rollout(&self) -> bool {
        self.host_order == Some(HostOrder::ByHost)
            && self.runs_on_each_host()
            && !self.action.steps().is_empty()
    }

    /// Whether its backfills and manual retries take turns in every format, and with any concurrency.
    pub(crate) fn is_exclusive(&self) -> bool {
        self.reads_previous || self.is_rollout()
    }

    /// Whether one of its steps has an item for each host, and so `matrix.host`.
    #[must_use]
    pub fn has_host_axis(&self, step: &Step) -> bool {
        self.is_rollout() && !step.precedes_rollout() || self.hosts_of(step).is_some_and(Hosts::is_each)
    }

    /// Whether its executions are runs with steps: it is a workflow, it runs on each host, or it has a workspace.
    #[must_use]
    pub fn has_steps(&self) -> bool {
        matches!(self.action, Action::Workflow { .. })
            || self.runs_on_each_host()
            || self.action.workspace().is_some_and(|workspace| workspace.needs.is_empty())
    }

    /// The steps of its runs. An action that runs on each host is a single step, [`Definition::HOSTS_STEP`].
    /// The set-up of a workspace comes first.
    #[must_use]
    pub fn steps(&self) -> Cow<'_, [Step]> {
        let mut steps = Cow::Borrowed(self.action.steps());
        if self.has_steps() && !matches!(self.action, Action::Workflow { .. }) {
            let name = if self.runs_on_each_host() { Self::HOSTS_STEP } else { Workspace::MAIN_STEP };
            steps.to_mut().push(Step::new(name, StepWork::Action(self.action.clone())));
            steps.to_mut()[0].options.change(|options| options.is_whole_task = !self.runs_on_each_host());
        }
        if self.workspace().is_some() {
            add_set_up(self, steps.to_mut());
        }
        steps
    }

    /// The hosts of one of its steps.
    #[must_use]
    pub fn hosts_of<'a>(&'a self, step: &'a Step) -> Option<&'a Hosts> {
        let is_on_nodes = self.is_rollout() && matches!(step.action(), Some(Action::Http(_)));
        let hosts = step.hosts.as_deref().or(self.hosts.as_deref().filter(|_| !is_on_nodes));
        hosts.filter(|_| step.action().is_some_and(Action::runs_on_hosts))
    }

    /// The name of the only step of a task that runs on each host.
    pub const HOSTS_STEP: &'static str = "hosts";
    /// How long an attempt may take by default, unless it runs a program.
    pub const TIMEOUT: Span = Span::minutes(5);
    /// The priority by default.
    pub const PRIORITY: u8 = 5;
    /// The default number of lost attempts that ends an execution.
    pub const MAX_LOSSES: u32 = 10;
}

/// The kind of work that a task does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum WorkKind {
    /// Anything.
    #[default]
    Generic,
    /// A run of a test suite.
    TestExecution,
    /// System maintenance.
    Maintenance,
    /// A report.
    Report,
    /// An alert.
    Alert,
}

enum_names!(WorkKind {
    "test_execution" => TestExecution,
    "maintenance" => Maintenance,
    "report" => Report,
    "alert" => Alert,
    "generic" => Generic,
});

/// The retry policy: exponential back-off with a cap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Retry {
    /// How many attempts may fail in all; at least 1.
    pub max_attempts: u32,
    /// The wait after the first failure.
    pub initial_delay: Span,
    /// The factor between consecutive delays, in thousandths.
    pub multiplier_per_mille: u32,
    /// The longest wait.
    pub max_delay: Span,
    /// How much a wait may be shortened or lengthened, in thousandths of it.
    pub jitter_per_mille: u32,
}

impl Retry {
    /// One attempt and no retry.
    pub const NONE: Self = Self { max_attempts: 1, ..Self::DEFAULT };
    /// Defaults for the fields that a retry policy omits.
    pub const DEFAULT: Self = Self {
        max_attempts: 5,
        initial_delay: Span::seconds(1),
        multiplier_per_mille: 2_000,
        max_delay: Span::minutes(5),
        jitter_per_mille: 200,
    };
}

/// When to stop calling a target that keeps failing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CircuitBreaker {
    /// The number of consecutive failures that opens it.
    pub failure_threshold: u32,
    /// How long it stays open before one probe.
    pub open_for: Span,
}

impl CircuitBreaker {
    /// Defaults for the fields that a breaker omits.
    pub const DEFAULT: Self = Self { failure_threshold: 5, open_for: Span::minutes(1) };
}

/// The policy for instants that were not fired on time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Misfire {
    /// Which of them are run.
    pub policy: MisfirePolicy,
    /// A fire within this time of its instant, plus the maximum jitter, is late rather than missed.
    pub grace: Span,
    /// A missed instant older than this, plus the maximum jitter, is never run.
    pub window: Span,
}

impl Misfire {
    /// The defaults for a policy. `skip` does not use its window.
    #[must_use]
    pub const fn of(policy: MisfirePolicy) -> Self {
        let window = match policy {
            MisfirePolicy::RunLatest | MisfirePolicy::RunAll => Span::hours(366 * 24),
            MisfirePolicy::Skip => Span::hours(1),
        };
        Self { policy, grace: Span::minutes(1), window }
    }
}

impl Default for Misfire {
    fn default() -> Self {
        Self::of(MisfirePolicy::default())
    }
}

/// Which missed instants are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum MisfirePolicy {
    /// None.
    Skip,
    /// The latest, if it is within the window.
    #[default]
    RunLatest,
    /// All that are within the window.
    RunAll,
}

enum_names!(MisfirePolicy { "skip" => Skip, "run_latest" => RunLatest, "run_all" => RunAll });

/// The policy for a task that is due while an earlier execution of it is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum Overlap {
    /// The occurrence is skipped.
    #[default]
    Skip,
    /// One occurrence waits; further ones are skipped.
    QueueOne,
    /// Every occurrence waits its turn.
    QueueAll,
    /// The open execution is cancelled and the new one follows it.
    CancelRunning,
    /// They run concurrently.
    Allow,
}

enum_names!(Overlap {
    "skip" => Skip,
    "queue_one" => QueueOne,
    "queue_all" => QueueAll,
    "cancel_running" => CancelRunning,
    "allow" => Allow,
});

/// The delivery guarantee, which applies when an attempt's worker is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum Delivery {
    /// It is retried immediately under a higher fencing token, until too many attempts are lost.
    #[default]
    AtLeastOnce,
    /// The execution ends as lost.
    AtMostOnce,
}

enum_names!(Delivery { "at_least_once" => AtLeastOnce, "at_most_once" => AtMostOnce });
