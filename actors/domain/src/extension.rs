//! The variants and fields that stored types have gained since release 0.3.0.
//!
//! A new variant breaks programs that match a released enum exhaustively. Each such enum therefore ends in one variant
//! `Extension`, whose type is here and takes all later additions. A struct ends in such a field, `extension`.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::agent::Hosts;
use crate::bulk_operation::{BulkEvent, BulkRequest};
use crate::codec::Since;
use crate::counting::{RunDates, RunKind};
use crate::execution::binding::Binding;
use crate::identifier::ExecutionId;
use crate::incident::{Detail, Subject};
use crate::lease::{HandBacks, LeaseEvent};
use crate::memory::{MemoryEvent, MemoryPressure, MemoryRequest};
use crate::replica::pool_members::Members;
use crate::schedule::calendar::DatedWindow;
use crate::sparse_box::Sparse;
use crate::start::{StartEvent, StartRejection, StartRequest, StartedJob};
use crate::task::rules::Requirement;
use crate::task::script::Script;
use crate::task::sealed::Sealed;
use crate::task::state::PauseTerms;
use crate::test_exemption::{ExemptionChange, Exemptions};
use crate::timestamp::Span;
use crate::workflow::{HostOrder, Workspace, WorkspaceUse};

/// Later variants of [`Request`](crate::command::Request).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestExtension {
    /// A request about memory limits.
    Memory(MemoryRequest, Since<24>),
    /// A request about starts.
    Start(Box<StartRequest>, Since<24>),
    /// Drains the agent with this name, with an end or a reason.
    DrainAgent(Arc<str>, PauseTerms, Since<24>),
    /// Undrains the agents whose drains end at or before this time.
    EndDrains(crate::timestamp::Timestamp, Since<24>),
    /// Returns the unstarted attempt with this token, for this reason.
    HandBack(Box<(ExecutionId, u64, Arc<str>)>, Since<24>),
    /// A request about a bulk operation.
    Bulk(Box<BulkRequest>, Since<24>),
    /// Changes an exemption of a task's tests.
    Exemption(Box<ExemptionChange>, crate::identifier::TaskId, Since<24>),
    /// Closes the task's occurrence at this time, for this reason. The proposer has checked its verdict.
    Resolve(crate::identifier::TaskId, crate::timestamp::Timestamp, Arc<str>, Since<25>),
    /// Gives a task to this owner, if it still has this version.
    ChangeOwner(crate::identifier::TaskId, Arc<str>, u32, Since<25>),
    /// A request about dates.
    Date(Box<crate::by_date::DateRequest>, Since<25>),
    /// Gives a task's waiting jobs its definition, if it still has this version.
    Redefine(crate::identifier::TaskId, u32, Vec<ExecutionId>, Since<25>),
    /// Creates a pool, or sets its capacity and its members.
    PutPool(Arc<str>, u32, Vec<Arc<str>>, Since<25>),
    /// Lets an open run go on without a step that waits. An ended run skips a step in its retry.
    SkipStep(ExecutionId, Box<crate::workflow::StepSkip>, Since<26>),
}

/// Later variants of [`Event`](crate::event::Event).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventExtension {
    /// An event about memory limits.
    Memory(Box<MemoryEvent>, Since<24>),
    /// An event about starts.
    Start(Box<StartEvent>, Since<24>),
    /// The end and the reason of an agent's drain were set.
    DrainTerms(Arc<str>, PauseTerms, Since<24>),
    /// An event about a leased job.
    Lease(Box<LeaseEvent>, crate::identifier::TaskId, ExecutionId, Since<24>),
    /// An event about a bulk operation.
    Bulk(Box<BulkEvent>, Since<24>),
    /// An exemption of a task's tests was changed.
    Exemption(Box<ExemptionChange>, crate::identifier::TaskId, Since<24>),
    /// The task's occurrence at this time was closed, for this reason.
    Resolved(crate::identifier::TaskId, crate::timestamp::Timestamp, Arc<str>, Since<25>),
    /// A task went from the first owner to the second.
    OwnerChanged(crate::identifier::TaskId, Arc<str>, Arc<str>, Since<25>),
    /// An event about dates.
    Date(Box<crate::by_date::DateEvent>, Since<25>),
    /// A waiting job got this version of its task, and the defaults of new parameters.
    ExecutionRedefined(crate::identifier::TaskId, ExecutionId, u32, Option<Arc<Binding>>, Since<25>),
    /// After an approval or a wait, a run waits for the end of a hold or an enforced calendar.
    RunHeld(crate::identifier::TaskId, ExecutionId, Since<25>),
    /// The pool that has just been put has these members.
    PoolMembers(Arc<str>, Vec<Arc<str>>, Since<25>),
    /// An execution that is about to start got these members of its pools.
    MembersAssigned(crate::identifier::TaskId, ExecutionId, Arc<Members>, Since<25>),
    /// The record's actor let a run go on without a step.
    StepSkipped(crate::identifier::TaskId, ExecutionId, Box<crate::workflow::StepSkip>, Since<26>),
}

impl EventExtension {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Memory(event, _) => event.name(),
            Self::Start(event, _) => event.name(),
            Self::Bulk(event, _) => event.name(),
            Self::Lease(event, ..) => event.name(),
            Self::Date(event, _) => event.name(),
            Self::Exemption(change, ..) => change.name(),
            Self::DrainTerms(..) => "AgentDrainTermsSet",
            Self::Resolved(..) => "OccurrenceResolved",
            Self::OwnerChanged(..) => "TaskOwnerChanged",
            Self::ExecutionRedefined(..) => "ExecutionRedefined",
            Self::RunHeld(..) => "RunHeld",
            Self::StepSkipped(..) => "StepSkipped",
            Self::PoolMembers(..) => "PoolMembersSet",
            Self::MembersAssigned(..) => "MembersAssigned",
        }
    }
}

/// Later variants of [`Rejection`](crate::response::Rejection).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RejectionExtension {
    /// A memory limit is reached. The request may be repeated with the same idempotency key.
    #[error(
        "{0} of memory; new work is accepted again when other work has ended (`escapement quota memory`)"
    )]
    MemoryFull(MemoryPressure, Since<24>),
    /// A start was rejected.
    #[error("{0}")]
    Start(Box<StartRejection>, Since<24>),
    /// The tenant has no such bulk operation.
    #[error("there is no such bulk operation; only the latest ones are kept")]
    NoSuchBulkOperation(Since<24>),
    /// A rerun was rejected.
    #[error("{0}")]
    Rerun(crate::by_date::RerunRejection, Since<25>),
    /// A job has a value of this parameter, which its task no longer declares.
    #[error(
        "the job has a value for `{0}`, which its task no longer declares; retry it with `--unset {0}`, and pass the \
         value under its new name with `--param`"
    )]
    LostValue(Arc<str>, Since<25>),
    /// The capacity would exceed this number of members.
    #[error("the capacity of the pool `{0}` cannot exceed the number of its members, which is {1}")]
    TooFewMembers(Arc<str>, u32, Since<25>),
    /// The name belongs to this other task of the tenant.
    #[error("the name `{0}` belongs to task {1}: choose another name, or rename or delete that task")]
    NameTaken(Arc<str>, crate::identifier::TaskId, Since<26>),
    /// The step with this name cannot be skipped.
    #[error("cannot skip step `{0}`: {1}")]
    Unskippable(Arc<str>, crate::workflow::SkipRefusal, Since<26>),
    /// The caller was disabled, revoked or suspended while its request was under way.
    #[error("`{0}` has lost access in the meantime")]
    LostAccess(Arc<str>, Since<26>),
}

/// Later variants of [`SkipReason`](crate::event::SkipReason).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkipReasonExtension {
    /// Its tenant, or the cluster, has reached its memory limit.
    MemoryFull(Since<24>),
    /// It is a step whose expression is false, with the values that decided that.
    ExpressionFalse(Arc<str>, Since<24>),
    /// It is a step of a run whose workspace could not be prepared.
    NoWorkspace(Since<24>),
    /// It is a step of a chain, and its occurrence is resolved, done or under way.
    Closed(Since<26>),
}

/// Later variants of [`Kind`](crate::incident::Kind).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum KindExtension {
    /// The tenant or the cluster is near its memory limit.
    Memory(Since<24>),
    /// Workers keep handing back jobs of a task.
    Declined(Since<24>),
    /// Runs have waited too long for the same thing.
    Waiting(Since<26>),
    /// Tasks can no longer run.
    Stopped(Since<26>),
    /// The system has cancelled or skipped a task's latest run.
    Cancelled(Since<26>),
    /// A run has left out hosts.
    LeftOut(Since<26>),
    /// A key, a certificate or a calendar runs out.
    Expiring(Since<26>),
}

/// Later variants of [`IncidentEvent`](crate::incident::IncidentEvent).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IncidentEventExtension {
    /// A failure has a cause that its incident has not had. The flag says whether the notification reports such failures.
    CauseSeen(Subject, Detail, bool, Since<24>),
    /// The new causes of an incident were queued as one change.
    CausesReported(Subject, Since<24>),
    /// A job succeeded after a reported failure of its task. The flag says whether the notification reports recoveries.
    SuccessSeen(Subject, Detail, bool, Since<24>),
}

/// Later variants of [`Accepted`](crate::response::Accepted).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AcceptedExtension {
    /// The executions of a [`StartRequest::Run`], in its order.
    Started(Vec<StartedJob>, Since<24>),
    /// The bulk operation that has started.
    BulkOperation(crate::identifier::CommandId, Since<24>),
}

/// Later variants of [`Requirement`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RequirementExtension {
    /// This work, on a host whose release knows [scripts](crate::agent::SCRIPTS_FACT).
    Scripts(Arc<Requirement>, Since<24>),
    /// All of this work, of which the first is the action's own, on a host that has workspaces: on the one with this name, unless
    /// that is lost.
    Workspace(Vec<Requirement>, Option<Arc<str>>, Since<24>),
    /// This work, which [reboots](crate::agent::reboot) its host.
    Reboot(Arc<Requirement>, Since<24>),
}

/// Later fields of [`Definition`](crate::task::definition::Definition).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefinitionExtension {
    /// Whether it has an `env` of its own. The actions hold the variables.
    pub has_env: bool,
    /// The later fields of each part of its trigger. It may be empty, unless a list has an event.
    pub triggers: Vec<TriggerExtension>,
    /// Whether a parameter comes from the [previous result](crate::task::parameters::PREVIOUS_RESULT).
    pub reads_previous: bool,
    /// Its `hosts.order`.
    pub host_order: Option<HostOrder>,
    /// The zone of its trigger, if it refers to its name, or to its run in a default, a title or a call. Otherwise those are text.
    #[serde(with = "Since::<25>")]
    pub offsets: Option<crate::schedule::ZoneOffsets>,
    /// Whether a parameter is secret or a file, or a reference is the base of a URL. An older release could not run it.
    #[serde(with = "Since::<25>")]
    pub has_special_values: bool,
    /// How long its artifacts are kept, in place of its `keep_executions`.
    #[serde(with = "Since::<26>")]
    pub keep_artifacts: Option<Span>,
    /// Whether a monitor's `timeout` is meant although it equals [`Definition::TIMEOUT`](crate::task::definition::Definition::TIMEOUT).
    /// Otherwise that value says that the monitor has none, as it does in older formats.
    #[serde(with = "Since::<26>")]
    pub has_own_run_limit: bool,
}

/// Later fields of [`Activity`](crate::task::state::Activity).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActivityExtension {
    /// The values that parameters take from earlier results, as a JSON object by pointer. `null` stands for one that
    /// was too long.
    pub watermarks: Option<Sealed>,
    /// The run whose success moves them.
    pub latest_run: Option<ExecutionId>,
    /// Its quarantined test cases and excluded runs.
    pub exemptions: Exemptions,
}

/// Later fields of a schedule or an event in a [`Trigger`](crate::task::trigger::Trigger).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerExtension {
    /// What an event must satisfy besides the filter with pointers.
    pub filter: Option<crate::expression::Expression>,
    /// The values that it gives its task's parameters, as a JSON object.
    pub parameters: Option<Sealed>,
    /// Its business days, the start of its day, and the zone of an `after` trigger.
    #[serde(with = "Since::<25>")]
    pub dates: crate::schedule::DateRules,
}

/// Later fields of [`Backfill`](crate::replica::backfills::Backfill): the values of its runs, as JSON objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackfillExtension {
    /// Those of its request, which take precedence.
    pub given: Option<Sealed>,
    /// Those of each part of the trigger when it was requested.
    pub of_schedules: Vec<Option<Sealed>>,
    /// For each instant, the position of its schedule. Empty if no schedule has values.
    pub positions: Vec<u8>,
    /// The dates of each instant.
    #[serde(with = "Since::<26>")]
    pub dates: Vec<RunDates>,
    /// Whether its runs are regular.
    #[serde(with = "Since::<26>")]
    pub kind: RunKind,
    /// Whether its requester has asked to repeat work.
    #[serde(with = "Since::<26>")]
    pub is_again: bool,
}

/// Later fields of [`Step`](crate::workflow::Step).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepExtension {
    /// A human-readable description.
    pub description: String,
    /// Whether it has `when: none_failed`. Its `when` is then that of a step that does the run's regular work.
    pub is_join: bool,
    /// Whether its failure counts as a success, except for steps with `when: failed`.
    pub allows_failure: bool,
    /// Its `if`, in place of a condition with pointers.
    pub expression: Option<crate::expression::Expression>,
    /// The combinations that its matrix leaves out.
    pub exclude: Vec<crate::workflow::Exclusion>,
    /// Its directory, if its task has a workspace.
    pub workspace: WorkspaceUse,
    /// The number of [shards](crate::workflow::split) of each combination.
    pub split: Option<u32>,
    /// What it waits for. Its `work` is then [`Wait::WORK`](crate::workflow::Wait::WORK).
    #[serde(with = "Since::<25>")]
    pub wait: Option<Box<crate::workflow::Wait>>,
    /// How its action is repeated.
    #[serde(with = "Since::<25>")]
    pub poll: Option<Box<crate::workflow::Poll>>,
    /// Replaces the task's `delivery`.
    #[serde(with = "Since::<26>")]
    pub delivery: Option<crate::task::definition::Delivery>,
    /// Only in a plan: see [`BindingExtension::is_whole_task`].
    #[serde(skip)]
    pub is_whole_task: bool,
    /// Only in a plan: whether it refers to the run's commit.
    #[serde(skip)]
    pub reads_commit: bool,
    /// Only in a plan: the hosts of the [rollout](crate::task::definition::Definition::is_rollout), if each goes through it.
    #[serde(skip)]
    pub rollout: Option<Arc<Hosts>>,
}

/// Later fields of [`ProcessAction`](crate::task::action::ProcessAction) and
/// [`ContainerAction`](crate::task::action::ContainerAction).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionExtension {
    /// The script that the program or the entry point runs.
    pub script: Option<Script>,
    /// The names of the variables that come from its task's `env`.
    pub inherited: BTreeSet<String>,
    /// The directory in which it runs.
    pub workspace: Option<Workspace>,
    /// Whether it is the program of a step that [reboots](crate::agent::reboot) its host.
    pub reboots: bool,
    /// The name or the file of the reusable step that its script came from.
    #[serde(with = "Since::<25>")]
    pub uses: Option<String>,
    /// The directories before its `PATH`. A relative one is in its workspace.
    #[serde(with = "Since::<25>")]
    pub path: Vec<String>,
    /// The later fields of its workspace.
    #[serde(with = "Since::<25>")]
    pub checkout: Option<Box<crate::workflow::CheckoutOptions>>,
    /// The processors that a container may use, in thousandths.
    #[serde(with = "Since::<25>")]
    pub millicpus: Option<u32>,
    /// See [`Action::secrets_in_artifacts`](crate::task::action::Action::secrets_in_artifacts).
    #[serde(with = "Since::<26>")]
    pub secrets_in_artifacts: Vec<String>,
    /// The inputs that its reusable step declares credentials, besides [those of a standard
    /// step](crate::task::texts::standard_credentials).
    #[serde(with = "Since::<26>")]
    pub credentials: BTreeSet<String>,
    /// Whether its standard output is its result, in place of its result file.
    #[serde(with = "Since::<26>")]
    pub has_stdout_result: bool,
}

/// Implements [`Sparse`] for a struct whose empty value has these fields.
macro_rules! sparse {
    ($($type:ident $fields:tt)*) => {$(
        impl Sparse for $type {
            const NONE: &'static Self = &Self $fields;

            fn is_none(&self) -> bool {
                self == Self::NONE
            }
        }
    )*};
}

sparse! {
    DefinitionExtension {
        has_env: false,
        triggers: Vec::new(),
        reads_previous: false,
        host_order: None,
        offsets: None,
        has_special_values: false,
        keep_artifacts: None,
        has_own_run_limit: false,
    }
    ActivityExtension { watermarks: None, latest_run: None, exemptions: Exemptions::NONE }
    StepExtension {
        description: String::new(),
        is_join: false,
        allows_failure: false,
        expression: None,
        exclude: Vec::new(),
        workspace: WorkspaceUse::Shared,
        split: None,
        wait: None,
        poll: None,
        delivery: None,
        reads_commit: false,
        rollout: None,
        is_whole_task: false,
    }
    ActionExtension {
        script: None,
        inherited: BTreeSet::new(),
        workspace: None,
        reboots: false,
        uses: None,
        path: Vec::new(),
        checkout: None,
        millicpus: None,
        secrets_in_artifacts: Vec::new(),
        credentials: BTreeSet::new(),
        has_stdout_result: false,
    }
    BindingExtension {
        key: None,
        delay: None,
        priority: None,
        is_catch_up: false,
        override_reason: None,
        is_returned: false,
        number: None,
        is_exclusive: false,
        hosts: None,
        rollout_host: None,
        awaits_watermarks: false,
        moves_watermarks: false,
        headers: None,
        given_defaults: None,
        hand_backs: None,
        overrun_token: None,
        shard: None,
        is_whole_task: false,
        is_corrected: false,
        members: None,
        dates: None,
        is_again: false,
        is_dated_step: false,
        predecessor: None,
    }
}

/// Later fields of [`Calendar`](crate::schedule::calendar::Calendar).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CalendarExtension {
    /// Whether it applies to every way of starting a task, and not only to schedules.
    pub is_enforced: bool,
    /// Its windows that do not recur.
    pub dated_windows: Vec<DatedWindow>,
    /// Whether its days include weekdays, which an older release would ignore.
    #[serde(with = "Since::<25>")]
    pub has_weekdays: bool,
    /// The recent changes of its days while tasks have used it, oldest first. The state records them.
    #[serde(with = "Since::<25>")]
    pub edits: Vec<crate::schedule::CalendarEdit>,
    /// The names of its days and ranges, by their position in `days`.
    #[serde(with = "Since::<26>")]
    pub day_names: crate::sparse_box::SparseBox<std::collections::BTreeMap<u32, String>>,
}

/// Later fields of [`Binding`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindingExtension {
    /// The key of a job.
    pub key: Option<Arc<str>>,
    /// The delay of a job. The state drops it when it has passed.
    pub delay: Option<Span>,
    /// The priority with which it was started, instead of its task's.
    pub priority: Option<u8>,
    /// Whether `undo` started it. Unlike other instants of backfills, it takes turns with its task's executions.
    pub is_catch_up: bool,
    /// Why it may run despite enforced calendars. It is set after the execution has opened.
    pub override_reason: Option<Arc<str>>,
    /// Only in the state: a worker has handed it back without starting it, and it is not yet offered again.
    pub is_returned: bool,
    /// Its number among the runs of its task, if an attempt [may need it](crate::run_values).
    pub number: Option<u64>,
    /// Whether it takes turns with its task's executions even in a backfill or a manual retry.
    pub is_exclusive: bool,
    /// The names to which its start narrowed its task's `hosts`.
    pub hosts: Option<Arc<BTreeSet<Arc<str>>>>,
    /// For a step of a rollout: the host that goes through it, even if it runs elsewhere.
    pub rollout_host: Option<Arc<str>>,
    /// Whether its start will complete its parameters from the previous result.
    pub awaits_watermarks: bool,
    /// Whether that start makes it the run whose result the next one reads.
    pub moves_watermarks: bool,
    /// Whether it is the step that stands for the action of a task with a workspace but no steps.
    pub is_whole_task: bool,
    /// The headers of its start or of its caller, as a JSON object. A step uses those of its run.
    pub headers: Option<Sealed>,
    /// The parameters that were given with their default values. Any other explicit value shows by itself.
    pub given_defaults: Option<Arc<BTreeSet<Arc<str>>>>,
    /// Only in the state: the workers that have handed it back.
    pub hand_backs: Option<Box<HandBacks>>,
    /// Only in the state: the last attempt that was kept beyond its timeout.
    pub overrun_token: Option<u64>,
    /// Its shard, if its step has `split`.
    pub shard: Option<Box<crate::workflow::split::TestShard>>,
    /// Whether its latest manual retry changed its values, or gave its workflow the current definition.
    #[serde(with = "Since::<25>")]
    pub is_corrected: bool,
    /// The members of pools that its latest attempt got.
    #[serde(with = "Since::<25>")]
    pub members: Option<Arc<Members>>,
    /// See [`RunRole::dates`](crate::counting::RunRole::dates).
    #[serde(with = "Since::<26>")]
    pub dates: Option<RunDates>,
    /// See [`RunRole::is_dated_step`](crate::counting::RunRole::is_dated_step).
    #[serde(with = "Since::<26>")]
    pub is_dated_step: bool,
    /// Whether its requester has asked to repeat work.
    #[serde(with = "Since::<26>")]
    pub is_again: bool,
    /// See [`RunRole::predecessor`](crate::counting::RunRole::predecessor).
    #[serde(with = "Since::<26>")]
    pub predecessor: Option<crate::counting::Predecessor>,
}

impl BindingExtension {
    /// Those of a binding, or the defaults.
    #[must_use]
    pub fn of(binding: Option<&Binding>) -> &Self {
        match binding {
            Some(binding) => &binding.extension,
            None => Self::NONE,
        }
    }
}
