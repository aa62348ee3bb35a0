//! Bounds the work of one log entry where a small command can cause much of it.
//!
//! Work is counted in units that every replica computes alike: about one for each byte that is copied. Each
//! kind has its own budget, so that a backlog of one cannot starve another. The remainder stays in the state,
//! and a later entry continues it.
//!
//! Invariant: an entry exceeds a budget by at most one indivisible piece of work, such as one step.

use std::collections::BTreeMap;

use escapement_base::footprint::Footprint as _;
use escapement_base::identifier::TenantId;
use escapement_base::json::Tokens;
use escapement_base::limits::{
    DEFAULT_TOKENS_PER_COMMAND_MAX, UNMETERED_DEFINITION_BYTES_MAX, WORK_PER_ENTRY_MAX,
};

use super::ClusterState;
use super::apply::{ApplyContext, check_limit};
use crate::encoding::capability::Capability;
use crate::messages::event::Event;
use crate::messages::response::Rejection;
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::state::Task;

/// The cost of hashing and applying a record, besides its bytes.
pub(crate) const RECORD_COST: usize = 256;
/// The cost of parsing or printing one byte of JSON.
pub(crate) const JSON_BYTE_COST: usize = 4;
/// The cost of examining one task, step or host.
pub(crate) const VISIT_COST: usize = 16;
/// The cost of one label by which an execution selects hosts. Each search of the queue compares it several times.
const HOST_LABEL_COST: usize = 8 * VISIT_COST;
/// A prime, so that multiples of it reach every position among the waiting tenants.
const ROTATION: u64 = 1_000_003;

/// A kind of work with its own budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    /// Fires, timers, manual starts and retries of [large](ClusterState::meters_starts_of) tasks.
    Starts,
    /// Fires, timers, manual starts and retries of tasks that are not large.
    SmallStarts,
    /// Retries of whole chains.
    ChainRetries,
    /// Grants to nodes.
    Grants,
    /// Grants to hosts.
    HostGrants,
    /// Grants to external workers.
    Leases,
    /// Matching events against their listeners.
    Events,
    /// Steps of chains.
    Chains,
    /// Waits that a success ends, and the starts of reruns.
    Dates,
    /// Matching events against waits.
    Offers,
    /// Instants of backfills.
    Backfills,
    /// Planning the runs of workflows.
    Runs,
    /// Steps, items and hosts of workflows.
    Steps,
}

impl Work {
    /// The units of this kind of work in one entry. Ordinary jobs get more, so that full batches of them fit.
    const fn limit(self) -> usize {
        match self {
            Self::SmallStarts => 4 * WORK_PER_ENTRY_MAX,
            Self::Grants | Self::HostGrants | Self::Leases => 2 * WORK_PER_ENTRY_MAX,
            _ => WORK_PER_ENTRY_MAX,
        }
    }

    /// The capability from which it is limited.
    const fn capability(self) -> Capability {
        match self {
            Self::SmallStarts | Self::ChainRetries | Self::Grants | Self::HostGrants | Self::Leases => {
                Capability::BoundedDecisions
            }
            Self::Dates | Self::Offers => Capability::DateDependencies,
            Self::Starts | Self::Events | Self::Chains | Self::Backfills | Self::Runs | Self::Steps => {
                Capability::Metering
            }
        }
    }
}

/// What the current entry has spent. Snapshots are taken between entries, so they omit it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Budget {
    index: u64,
    spent: [usize; Work::Steps as usize + 1],
    /// Starts by tenant. Their proposer chooses the order, so tenants get shares instead of turns.
    starts: BTreeMap<(Work, TenantId), usize>,
}

impl Budget {
    /// Renews the budget, unless an earlier command was in the same entry.
    pub(crate) fn enter(&mut self, index: u64) {
        if self.index != index {
            *self = Self { index, ..Self::default() };
        }
    }
}

/// The cost of comparing the limits that an execution claims, and of searching its hosts.
pub(crate) fn placement_cost(rules: &SchedulingRules) -> usize {
    let selector = rules.requirement.host().and_then(|needs| needs.selector.as_ref());
    let of_hosts = selector.map_or(0, |it| VISIT_COST * it.names.len() + HOST_LABEL_COST * it.labels.len());
    of_hosts + rules.claims.heap()
}

impl Task {
    /// Whether the cost of a start grows with its definition.
    pub(crate) fn is_read_by_starts(&self) -> bool {
        let rules = &self.rules;
        rules.has_parameters || rules.has_title || rules.is_workflow() || rules.selects_hosts()
    }

    /// Whether starting it copies so much that its jobs are started singly.
    #[must_use]
    pub fn is_metered(&self) -> bool {
        self.rules.has_parameters && self.definition.size() > UNMETERED_DEFINITION_BYTES_MAX
    }
}

impl ClusterState {
    pub(crate) fn is_metered(&self) -> bool {
        self.supports(Capability::Metering)
    }

    /// Whether a start of a task decodes a large definition, or searches its hosts. Only a few of those fit into an entry.
    #[must_use]
    pub fn meters_starts_of(&self, task: &Task) -> bool {
        task.is_metered()
            || task.definition.size() > UNMETERED_DEFINITION_BYTES_MAX
                && task.is_read_by_starts()
                && self.supports(Capability::BoundedDecisions)
    }

    pub(crate) fn start_budget(&self, task: &Task) -> Work {
        if self.meters_starts_of(task) { Work::Starts } else { Work::SmallStarts }
    }
}

impl ApplyContext<'_> {
    /// Counts work that leaves no record.
    pub(crate) fn charge(&self, units: usize) {
        self.work.set(self.work.get().saturating_add(units));
    }

    /// Counts work that was free before [`Capability::BoundedDecisions`]. A charge changes which entry does what.
    pub(crate) fn charge_if_bounded(&self, units: usize) {
        if self.replica.supports(Capability::BoundedDecisions) {
            self.charge(units);
        }
    }

    /// Counts what the queue does for an execution that an event has opened.
    pub(crate) fn charge_opening(&self, event: &Event) {
        if let Event::TaskScheduled { execution, .. } | Event::TaskReopened { execution, .. } = event
            && let Some(open) = self.replica.executions.get(execution)
        {
            self.charge_if_bounded(placement_cost(&open.rules));
            self.charge(self.replica.workflows.listening_cost(open));
        }
    }

    /// Rejects starts that cannot be split if they would parse too much. Each task comes with the number of its starts.
    pub(crate) fn check_defaults(
        &self,
        what: &'static str,
        starts: &[(&Task, usize)],
    ) -> Result<(), Rejection> {
        if !self.replica.supports(Capability::BoundedDecisions) {
            return Ok(());
        }

        let mut tokens = 0;
        for (task, count) in starts.iter().filter(|(task, _)| task.rules.has_parameters) {
            let Ok(definition) = task.definition.open_definition() else { continue };
            self.charge(task.definition.size());
            for default in definition.parameters.values().filter_map(|it| it.default.as_deref()) {
                tokens += count * Tokens::new(default).count();
                check_limit(what, tokens, DEFAULT_TOKENS_PER_COMMAND_MAX)?;
            }
        }
        Ok(())
    }

    pub(crate) fn budget_left(&self, kind: Work) -> usize {
        if self.replica.supports(kind.capability()) {
            kind.limit().saturating_sub(self.replica.budget.spent[kind as usize])
        } else {
            usize::MAX
        }
    }

    /// Runs `work`, and deducts what it costs from a budget.
    pub(crate) fn metered<T>(&mut self, kind: Work, work: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.work.get();
        let outcome = work(self);
        self.replica.budget.spent[kind as usize] += self.work.get() - before;
        outcome
    }

    /// Whether a task can start in this entry. A tenant gets half of the budget.
    pub(crate) fn can_afford_start(&self, task: &Task) -> bool {
        let kind = self.replica.start_budget(task);
        if !self.replica.supports(kind.capability()) {
            return true;
        }
        let spent = self.replica.budget.starts.get(&(kind, task.tenant)).copied().unwrap_or(0);
        spent < kind.limit() / 2 && self.budget_left(kind) > 0
    }

    /// Deducts a start from a budget and from its tenant's share.
    pub(crate) fn charge_start(&mut self, tenant: TenantId, kind: Work, units: usize) {
        let budget = &mut self.replica.budget;
        budget.spent[kind as usize] += units;
        *budget.starts.entry((kind, tenant)).or_default() += units;
    }

    /// Rotates waiting work, so that the same tenants are not first in every entry.
    pub(crate) fn rotate<T>(&self, waiting: &mut [T]) {
        if self.replica.is_metered() && !waiting.is_empty() {
            let first = self.replica.budget.index.wrapping_mul(ROTATION) % waiting.len() as u64;
            waiting.rotate_left(usize::try_from(first).unwrap_or(0));
        }
    }

    /// Gives each tenant one turn after another, until the budget is spent. `turn` returns whether there was work.
    pub(crate) fn take_turns(
        &mut self,
        kind: Work,
        mut tenants: Vec<TenantId>,
        turn: fn(&mut Self, TenantId) -> bool,
    ) {
        self.rotate(&mut tenants);
        while !tenants.is_empty() {
            tenants.retain(|tenant| self.budget_left(kind) > 0 && self.metered(kind, |it| turn(it, *tenant)));
        }
    }
}
