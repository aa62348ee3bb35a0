//! The choice of hosts for a task or a step.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::enum_names;
use escapement_base::timestamp::Span;
use serde::{Deserialize, Serialize};

use super::{Labels, is_node_host};
use crate::tasks::scheduling_rules::Requirement;

/// Where an action runs, as the client defined it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hosts {
    /// The hosts to choose from.
    pub selector: HostSelector,
    /// Whether it runs on one of them or on each.
    pub run: RunOn,
    /// The sizes of consecutive batches; the last one repeats. If empty, all hosts are one batch.
    pub batch: Vec<BatchSize>,
    /// No further host starts after this many have failed.
    pub stop_after_failures: Option<u32>,
    /// What happens when a host is offline or drained.
    pub if_offline: IfOffline,
    /// How long an execution waits for its host.
    pub wait: Option<Span>,
}

impl Hosts {
    /// The default `wait` with `run: each`, so that one dead host cannot keep a run open for ever.
    pub(crate) const WAIT_OF_EACH: Span = Span::hours(1);
    /// Begins the error of the first step of a rollout's host that was unavailable.
    pub const NOT_STARTED: &'static str = "not started";

    /// Whether each host gets its own execution.
    #[must_use]
    pub fn is_each(&self) -> bool {
        self.run == RunOn::Each
    }

    /// The size of a zero-based batch among `total` hosts. A percentage is rounded up.
    #[must_use]
    pub fn batch_size(&self, batch: u32, total: u32) -> u32 {
        let size = match self.batch.get(batch as usize).or(self.batch.last()) {
            Some(BatchSize::Hosts(count)) => *count,
            Some(BatchSize::Percent(percent)) => total.saturating_mul(u32::from(*percent)).div_ceil(100),
            None => total,
        };
        size.max(1)
    }
}

/// Selects hosts by labels and names; both must match. An empty selector matches every agent, but no node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HostSelector {
    /// The labels that a host must have.
    pub labels: Labels,
    /// The names that it may have; any if empty.
    pub names: BTreeSet<Arc<str>>,
}

impl HostSelector {
    /// Whether a host matches.
    #[must_use]
    pub fn matches(&self, name: &str, labels: &Labels) -> bool {
        self.allows_name(name) && self.labels.iter().all(|(label, value)| labels.get(label) == Some(value))
    }

    /// Whether a host with this name matches if it has the labels.
    pub(crate) fn allows_name(&self, name: &str) -> bool {
        if self.names.is_empty() {
            !self.labels.is_empty() || !is_node_host(name)
        } else {
            self.names.contains(name)
        }
    }
}

/// On how many of the matching hosts an action runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunOn {
    /// The least busy one.
    #[default]
    One,
    /// Each of them.
    Each,
}

enum_names!(RunOn { "one" => One, "each" => Each });

/// The size of a batch of hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BatchSize {
    /// A number of hosts.
    Hosts(u32),
    /// A percentage of the run's hosts.
    Percent(u8),
}

/// What happens to an execution whose hosts are all offline or drained.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum IfOffline {
    /// It waits.
    #[default]
    Wait,
    /// It is skipped, or cancelled if it is already open.
    Skip,
    /// It fails.
    Fail,
}

enum_names!(IfOffline { "wait" => Wait, "skip" => Skip, "fail" => Fail });

/// The host that an execution needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HostRequirement {
    /// The hosts to choose from; `None` for any node, if the task only sets `lost_after`.
    pub selector: Option<HostSelector>,
    /// What happens when none of them is available.
    pub if_offline: IfOffline,
    /// The capability that the action needs.
    pub work: Requirement,
}

/// Each execution finds its place in the queue by the requirement that it shares with others, which may have thousands of names.
impl Ord for HostRequirement {
    fn cmp(&self, other: &Self) -> Ordering {
        if std::ptr::eq(self, other) {
            return Ordering::Equal;
        }
        let Self { selector, if_offline, work } = self;
        (selector, if_offline, work).cmp(&(&other.selector, &other.if_offline, &other.work))
    }
}

impl PartialOrd for HostRequirement {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl HostRequirement {
    /// Whether the action has a workspace.
    #[must_use]
    pub fn has_workspace(&self) -> bool {
        matches!(self.work, Requirement::Workspace { .. })
    }

    /// The host that has the directory which the action shares with its run.
    #[must_use]
    pub fn workspace_host(&self) -> Option<&Arc<str>> {
        match &self.work {
            Requirement::Workspace { host, .. } => host.as_ref(),
            _ => None,
        }
    }

    /// The only host that may run it, if there is exactly one.
    #[must_use]
    pub fn bound_to(&self) -> Option<&Arc<str>> {
        self.selector.as_ref().filter(|selector| selector.names.len() == 1)?.names.first()
    }

    /// Whether a host matches.
    #[must_use]
    pub fn matches(&self, name: &str, labels: &Labels) -> bool {
        self.selector.as_ref().map_or_else(|| is_node_host(name), |selector| selector.matches(name, labels))
    }
}

/// Whether an entry of an allow list covers an image: it is equal, or ends in `*` and is a prefix.
#[must_use]
pub fn image_matches(pattern: &str, image: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == image, |prefix| image.starts_with(prefix))
}
