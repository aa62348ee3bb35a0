//! The part of a definition that decisions read: small, shared by a task and its executions, without secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::trigger::{AfterCondition, IfPast, Trigger};
use serde::{Deserialize, Serialize};

use super::action::Action;
use super::claims::Claims;
use super::definition::{Definition, Delivery, Misfire, Overlap, Retry};
use super::listening::Listening;
use super::retry_on::RetryOn;
use crate::hosts::{self, HostRequirement, HostSelector};
use crate::monitoring::deadline::DeadlineRule;

/// A name that no host can have.
pub(crate) const NO_HOST: &str = "(none)";

/// The part of a definition that decisions read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SchedulingRules {
    /// Whether and how the task has instants.
    pub timing: Timing,
    /// The policy for instants that were not fired on time.
    pub misfire: Misfire,
    /// The overlap policy.
    pub overlap: Overlap,
    /// The delivery guarantee, which applies when an attempt's worker is lost.
    pub delivery: Delivery,
    /// The priority, from 0 to 9.
    pub priority: u8,
    /// The retry policy.
    pub retry: Retry,
    /// Which failures are retried; all of them if `None`.
    pub retry_on: Option<Box<RetryOn>>,
    /// How long one attempt may take.
    pub timeout: Span,
    /// How long an execution may take in all.
    pub execution_timeout: Option<Span>,
    /// How long an execution may wait for a worker.
    pub queue_timeout: Option<Span>,
    /// The longest delay added to each instant.
    pub jitter: Span,
    /// The task is finished after this many fires.
    pub max_runs: Option<u32>,
    /// Paused after this many consecutive failed executions.
    pub pause_after_failures: Option<u32>,
    /// The capability that a worker needs.
    pub requirement: Requirement,
    /// The names of the calendars that narrow the schedule, and then those with its business days.
    pub calendars: Vec<Arc<str>>,
    /// The events that make it run; `None` if it listens to none.
    pub listens: Option<Arc<Listening>>,
    /// The resources that an execution uses while it runs, if any.
    pub claims: Option<Arc<Claims>>,
    /// The task's dependencies; `None` unless that is its trigger, or a part of it.
    pub after: Option<Arc<After>>,
    /// The number of lost attempts that ends an execution; `None` for [`Definition::MAX_LOSSES`].
    #[serde(with = "Since::<16>")]
    pub max_losses: Option<u32>,
    /// When an occurrence must have succeeded.
    #[serde(with = "Since::<17>")]
    pub deadline: Option<Box<DeadlineRule>>,
    /// Whether its definition has parameters.
    #[serde(with = "Since::<19>")]
    pub has_parameters: bool,
    /// The largest share of each pool that one of its steps needs.
    #[serde(with = "Since::<19>")]
    pub step_resources: BTreeMap<Arc<str>, u32>,
    /// How long an attempt on a host may be out of contact; `None` for the default.
    #[serde(with = "Since::<20>")]
    pub lost_after: Option<Span>,
    /// How far ahead its occurrences are lent to its host.
    #[serde(with = "Since::<20>")]
    pub offline: Option<Span>,
    /// Whether its trigger is timers.
    #[serde(with = "Since::<21>")]
    pub has_timers: bool,
    /// How long after it has finished the task is deleted.
    #[serde(with = "Since::<21>")]
    pub delete_after: Option<Span>,
    /// How long its ended executions are kept; `None` for the setting of each node.
    #[serde(with = "Since::<21>")]
    pub keep_executions: Option<Span>,
    /// Whether its runs have titles.
    #[serde(with = "Since::<23>")]
    pub has_title: bool,
    /// The tasks that its steps call.
    #[serde(with = "Since::<23>")]
    pub calls: BTreeSet<TaskId>,
}

/// The dependencies of a task.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct After {
    /// The awaited tasks, each once, in order.
    pub tasks: Vec<TaskId>,
    /// The condition on their outcomes.
    pub condition: AfterCondition,
    /// Whether it is in a list of triggers. It then acts like an event: the task begins runs of its own, which are no occurrences.
    #[serde(with = "Since::<26>")]
    pub is_listed: bool,
}

impl After {
    /// The dependencies of a trigger, if it has any.
    fn of(trigger: &Trigger) -> Option<Self> {
        let part = trigger.parts().iter().find(|part| matches!(part, Trigger::After { .. }));
        let Some(Trigger::After { tasks, condition }) = part else { return None };
        let mut tasks = tasks.clone();
        tasks.sort_unstable();
        tasks.dedup();
        Some(Self { tasks, condition: *condition, is_listed: matches!(trigger, Trigger::Schedules { .. }) })
    }
}

/// Whether and how a task has instants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Timing {
    /// A series of instants.
    Recurring,
    /// One instant, which may have been in the past from the start.
    Once {
        /// The instant.
        at: Timestamp,
        /// Whether an instant that was past at creation is run all the same.
        run_if_past: bool,
    },
    /// No instants: it starts manually, by a timer, on an event, or after other tasks.
    Unscheduled,
}

/// The capability that a worker needs to be granted an attempt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum Requirement {
    /// The node's own operations.
    Builtin,
    /// HTTP calls.
    Http,
    /// Running this program.
    Process(Arc<str>),
    /// Leasing from this queue.
    Queue(Arc<str>),
    /// None: the state machine starts the steps.
    Workflow {
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// None: a person decides.
    Approval {
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// Running a container with this image.
    Container(Arc<str>, Since<20>),
    /// A host that runs the attempt under a supervisor.
    Host(Arc<HostRequirement>, Since<20>),
    /// This work, on a host whose release knows [scripts](crate::hosts::SCRIPTS_FACT).
    Scripts(Arc<Requirement>, Since<24>),
    /// Work on a host that has workspaces.
    Workspace {
        /// All the work that the host must be able to do. The first is the action's own.
        works: Vec<Requirement>,
        /// The name of the host that must do it, unless that host is lost.
        host: Option<Arc<str>>,
        /// The format version that added this variant.
        since: Since<24>,
    },
    /// This work, which [reboots](crate::hosts::reboot) its host.
    Reboot(Arc<Requirement>, Since<24>),
}

impl Requirement {
    /// The host that it needs, if any.
    #[must_use]
    pub fn host(&self) -> Option<&HostRequirement> {
        match self {
            Self::Host(needs, _) => Some(needs),
            _ => None,
        }
    }

    /// The capability that the action needs, wherever it runs.
    #[must_use]
    pub fn work(&self) -> &Self {
        match self {
            Self::Host(needs, _) => needs.work.work(),
            Self::Scripts(work, _) | Self::Reboot(work, _) => work,
            Self::Workspace { works, .. } => works.first().unwrap_or(&Self::Builtin),
            _ => self,
        }
    }

    /// Whether the work [reboots](hosts::reboot) its host.
    #[must_use]
    pub fn reboots(&self) -> bool {
        self.host().is_some_and(|needs| matches!(needs.work, Self::Reboot(..)))
    }

    /// Whether the work is a program or a container.
    pub(crate) fn is_program(&self) -> bool {
        matches!(self.work(), Self::Process(_) | Self::Container(..))
    }

    pub(crate) fn of_action(action: &Action) -> Self {
        match action {
            Action::Workflow { .. } => Self::Workflow { since: Since },
            Action::Http(_) => Self::Http,
            Action::Process(process) => Self::Process(process.started_program().into()),
            Action::Container(container, _) => Self::Container(container.image.as_str().into(), Since),
            Action::Queue { queue, .. } => Self::Queue(queue.as_str().into()),
            Action::Builtin { .. } => Self::Builtin,
        }
    }

    fn of(definition: &Definition) -> Self {
        if definition.has_steps() {
            return Self::Workflow { since: Since };
        }

        let work = Self::of_action(&definition.action);
        let hosts = definition.hosts.as_ref();
        let workspace = definition.action.workspace().filter(|workspace| !workspace.is_local);
        let needs_host = hosts.is_some() || definition.lost_after.is_some() || workspace.is_some();
        if !definition.action.runs_on_hosts() || !needs_host {
            return work;
        }
        // Nodes know every format that the cluster uses, but agents are upgraded on their own.
        let work = match workspace {
            Some(workspace) => Self::Workspace { works: workspace.needs.clone(), host: None, since: Since },
            None if definition.action.setup().reboots => Self::Reboot(Arc::new(work), Since),
            None if definition.has_run_references() => Self::Scripts(Arc::new(work), Since),
            None => work,
        };
        let selector = hosts.map(|hosts| hosts.selector.clone());
        let if_offline = hosts.map(|hosts| hosts.if_offline).unwrap_or_default();
        Self::Host(Arc::new(HostRequirement { selector, if_offline, work }), Since)
    }
}

impl SchedulingRules {
    /// Returns the rules of a definition.
    #[must_use]
    pub fn of(definition: &Definition) -> Self {
        let timing = match &definition.trigger {
            Trigger::Cron { expression, .. } => match escapement_schedule::once_of(expression) {
                Some(at) => Timing::Once { at, run_if_past: false },
                None => Timing::Recurring,
            },
            Trigger::Schedules { .. } if !definition.trigger.has_schedule() => Timing::Unscheduled,
            Trigger::Interval { .. } | Trigger::Rrule { .. } | Trigger::Schedules { .. } => Timing::Recurring,
            Trigger::Once { at, if_past } => Timing::Once { at: *at, run_if_past: *if_past == IfPast::Run },
            Trigger::Event { .. } | Trigger::After { .. } | Trigger::Manual | Trigger::Timer { .. } => {
                Timing::Unscheduled
            }
        };
        let requirement = Requirement::of(definition);
        let host_wait =
            definition.hosts.as_ref().filter(|_| requirement.host().is_some()).and_then(|it| it.wait);
        let mut calls = BTreeSet::new();
        calls.extend(definition.action.steps().iter().filter_map(|step| Some(step.call()?.task)));
        let mut step_resources = BTreeMap::new();
        for (pool, share) in definition.action.steps().iter().flat_map(|step| &step.resources) {
            let largest: &mut u32 = step_resources.entry(pool.as_str().into()).or_default();
            *largest = (*largest).max(*share);
        }
        let is_unrepeatable = requirement.reboots() && !Bug::RepeatedReboot.is_planted();
        Self {
            timing,
            misfire: definition.misfire,
            overlap: definition.overlap,
            delivery: if is_unrepeatable { Delivery::AtMostOnce } else { definition.delivery },
            priority: definition.priority,
            retry: definition.retry,
            retry_on: definition.retry_on.clone().map(Box::new),
            timeout: definition.timeout,
            execution_timeout: definition.execution_timeout,
            queue_timeout: host_wait.or(definition.queue_timeout),
            jitter: definition.jitter,
            max_runs: definition.max_runs,
            pause_after_failures: definition.pause_after_failures,
            requirement,
            calendars: definition.calendar_names().into_iter().map(Arc::from).collect(),
            listens: Listening::of(definition).map(Arc::new),
            claims: Claims::of(definition).map(Arc::new),
            after: After::of(&definition.trigger).map(Arc::new),
            max_losses: definition.max_losses,
            deadline: DeadlineRule::of(definition).map(Box::new),
            has_parameters: !definition.parameters.is_empty(),
            step_resources,
            lost_after: definition.lost_after,
            offline: definition.offline,
            has_timers: matches!(definition.trigger, Trigger::Timer { .. }),
            delete_after: definition.delete_after,
            keep_executions: definition.keep_executions,
            has_title: definition.title.is_some(),
            calls,
        }
    }

    /// The task's dependencies, if they give it its occurrences. Those [in a list](After::is_listed) do not.
    #[must_use]
    pub fn chained(&self) -> Option<&After> {
        self.after.as_deref().filter(|after| !after.is_listed)
    }

    /// Whether the task can have occurrences, by a schedule or through its predecessors. The ledger has these tasks.
    #[must_use]
    pub fn can_be_due(&self) -> bool {
        self.timing != Timing::Unscheduled || self.chained().is_some()
    }

    /// Whether only one host may run its attempts, however long it is silent. A run gives up on the host of its workspace.
    #[must_use]
    pub fn is_bound(&self) -> bool {
        self.requirement
            .host()
            .is_some_and(|needs| needs.bound_to().is_some() && needs.workspace_host().is_none())
    }

    /// The host to which its occurrences are lent.
    #[must_use]
    pub fn borrower(&self) -> Option<&Arc<str>> {
        self.offline.and(self.requirement.host()?.bound_to())
    }

    /// How long an attempt on a host may be out of contact with the cluster.
    #[must_use]
    pub fn contact_timeout(&self) -> Span {
        self.lost_after.unwrap_or(hosts::LOST_AFTER)
    }

    /// How long after its last contact an attempt has certainly been killed. The margin is for clock drift, and for the
    /// time that a kill takes.
    #[must_use]
    pub fn silence_timeout(&self) -> Span {
        let lost_after = self.contact_timeout().0;
        Span(lost_after.saturating_add(lost_after / 10 + Span::seconds(2).0))
    }

    /// These rules for one of the matching hosts. It must still have the labels when its turn comes.
    #[must_use]
    pub fn bound_to(&self, host: &Arc<str>) -> Self {
        let Some(needs) = self.requirement.host() else { return self.clone() };
        let labels = needs.selector.as_ref().map(|selector| selector.labels.clone()).unwrap_or_default();
        let selector = Some(HostSelector { labels, names: [host.clone()].into() });
        let needs = HostRequirement { selector, if_offline: needs.if_offline, work: needs.work.clone() };
        Self { requirement: Requirement::Host(Arc::new(needs), Since), ..self.clone() }
    }

    pub(crate) fn selects_hosts(&self) -> bool {
        self.requirement.host().is_some_and(|needs| needs.selector.is_some())
    }

    /// These rules for a narrowed start. If the task has lost its `hosts` since, it fails instead of running elsewhere.
    pub(crate) fn for_narrowed_start(&self, names: &std::collections::BTreeSet<Arc<str>>) -> Self {
        if self.selects_hosts() || matches!(self.requirement, Requirement::Workflow { .. }) {
            return self.narrowed_to(names);
        }

        let selector = Some(HostSelector { names: [NO_HOST.into()].into(), ..HostSelector::default() });
        let needs =
            HostRequirement { selector, if_offline: hosts::IfOffline::Fail, work: Requirement::Builtin };
        Self { requirement: Requirement::Host(Arc::new(needs), Since), ..self.clone() }
    }

    /// These rules for those of the matching hosts that have one of these names.
    #[must_use]
    pub fn narrowed_to(&self, names: &std::collections::BTreeSet<Arc<str>>) -> Self {
        let mut rules = self.clone();
        if let Requirement::Host(needs, _) = &mut rules.requirement
            && let Some(selector) = &mut Arc::make_mut(needs).selector
        {
            selector.names = names.iter().filter(|name| selector.allows_name(name)).cloned().collect();
            // Without names, every host would match.
            if selector.names.is_empty() {
                selector.names.insert(NO_HOST.into());
            }
        }
        rules
    }

    /// These rules for a step whose workspace is on a host. With `may_move`, the other hosts still match.
    #[must_use]
    pub fn in_workspace_on(&self, host: &Arc<str>, may_move: bool) -> Self {
        let mut rules = if may_move { self.clone() } else { self.bound_to(host) };
        if let Requirement::Host(needs, _) = &mut rules.requirement {
            let needs = Arc::make_mut(needs);
            needs.if_offline = hosts::IfOffline::Wait;
            if let Requirement::Workspace { host: place, .. } = &mut needs.work {
                *place = Some(host.clone());
            }
        }
        rules
    }

    /// Whether its executions are [runs with steps](Definition::has_steps).
    #[must_use]
    pub fn is_workflow(&self) -> bool {
        matches!(self.requirement, Requirement::Workflow { .. })
    }

    /// How late an instant is at `now`, as the misfire policy counts it.
    ///
    /// The maximum jitter does not count as lateness. Any instant may be delayed by all of it, because
    /// instants fire in order: one with little jitter waits for the previous one.
    #[must_use]
    pub fn lateness(&self, instant: Timestamp, now: Timestamp) -> Span {
        now.since(instant.plus(self.jitter))
    }

    /// The pools that it names.
    pub fn pools(&self) -> impl Iterator<Item = &Arc<str>> {
        self.claims.iter().flat_map(|claims| claims.resources.keys()).chain(self.step_resources.keys())
    }
}
