//! Applies a committed command: deduplicates it, decides, records events and grants attempts.

use std::cell::Cell;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::limits::{GRANTS_PER_COMMAND_MAX, TENANTS_MAX};
use escapement_base::timestamp::{Stamp, Timestamp};

use super::ClusterState;
use super::budget::{RECORD_COST, Work, placement_cost};
use super::deduplication::{DIGEST_BYTES, Recalled};
use crate::encoding::capability::Capability;
use crate::executions::state::{Execution, Holder, Occurrence};
use crate::messages::command::Request::{self};
use crate::messages::command::{Client, Command, Origin};
use crate::messages::event::{CorrectionEvent, Event};
use crate::messages::record::{Record, RecordHeader, StreamLink, version_of};
use crate::messages::response::{Accepted, CommandResponse, Rejection};
use crate::placement::next_grant;
use crate::state::assertions::Asserted as _;
use crate::tasks::state::Stream;
use crate::tenants::rules::memory_limits::KEPT_REJECTION_BYTES_MAX;

impl ClusterState {
    /// Applies one committed command of the entry at `index` and appends its records to those of the entry.
    ///
    /// Every command has a response. Bytes that are not a command are rejected with [`Rejection::Unreadable`]
    /// by [`ClusterState::refuse_unreadable`].
    ///
    /// # Examples
    /// ```
    /// use escapement_domain::messages::command::{Command, Origin, Request};
    /// use escapement_base::identifier::NodeId;
    /// use escapement_domain::state::ClusterState;
    /// use escapement_domain::messages::response::Accepted;
    /// use escapement_base::timestamp::Timestamp;
    ///
    /// let command = Command {
    ///     stamp: Timestamp(1_000).into(),
    ///     origin: Origin::Scheduler,
    ///     request: Request::DrainNode { node: NodeId(2), drained: true },
    /// };
    /// let mut replica = ClusterState::default();
    /// let mut records = Vec::new();
    /// let response = replica.apply(1, &command, &mut records);
    /// assert_eq!(response.outcome, Ok(Accepted::Done));
    /// assert_eq!(records[0].event.name(), "NodeDrained");
    /// ```
    pub fn apply(&mut self, index: u64, command: &Command, records: &mut Vec<Record>) -> CommandResponse {
        match &command.origin {
            // The steps of a move are idempotent. Remembering one would write to a tenant that may be the moving one.
            Origin::Client(client) if matches!(command.request, Request::Shard(..)) => {
                let mut step = ApplyContext::new(self, index, command.stamp, Some(client), records);
                let outcome = step.execute(&command.request);
                step.as_scheduler(ApplyContext::follow_monitors);
                step.as_scheduler(ApplyContext::follow_and_grant);
                CommandResponse { index, outcome }
            }
            Origin::Scheduler => {
                let mut step = ApplyContext::new(self, index, command.stamp, None, records);
                step.close_calendars();
                let outcome = step.execute(&command.request);
                step.follow_monitors();
                step.follow_and_grant();
                CommandResponse { index, outcome }
            }
            Origin::Client(client) => {
                let known = self.tenant_number(&client.tenant);
                match self.window.recall(client, known) {
                    Some(Recalled::First(response)) => return response,
                    Some(Recalled::Refused(rejection)) => {
                        return CommandResponse { index, outcome: Err(rejection) };
                    }
                    None => {}
                }
                if let Err(rejection) = self.check_resident(&client.tenant) {
                    return CommandResponse { index, outcome: Err(rejection) };
                }
                let mut step = ApplyContext::new(self, index, command.stamp, Some(client), records);
                step.close_calendars();
                let outcome = step
                    .admit(&client.tenant, known)
                    .and_then(|()| step.replica.check_memory(step.tenant, &command.request))
                    .and_then(|()| step.execute(&command.request));
                step.as_scheduler(ApplyContext::follow_monitors);
                // The command may have unblocked work, even that of another tenant.
                step.as_scheduler(ApplyContext::follow_and_grant);
                let response = CommandResponse { index, outcome };
                if step.replica.is_gone(step.tenant) {
                    // Recording the response must not recreate a deleted tenant.
                    step.tenant = TenantId::CLUSTER;
                }
                // These rejections are not final: the proposer settles due occurrences and retries with the
                // same id or key.
                if !matches!(response.outcome, Err(Rejection::Overdue { .. } | Rejection::Overtaken { .. })) {
                    step.remember(client, &response);
                }
                response
            }
        }
    }

    /// The rejection of bytes that are not a command of this version. It is identical on every replica.
    #[must_use]
    pub fn refuse_unreadable(index: u64, error: &escapement_base::codec::CodecError) -> CommandResponse {
        CommandResponse { index, outcome: Err(Rejection::Unreadable { detail: error.to_string().into() }) }
    }
}

/// The context of one command while it is applied.
pub(crate) struct ApplyContext<'a> {
    pub(crate) replica: &'a mut ClusterState,
    index: u64,
    /// The time at which it is applied: never before logged time, except for a clock correction.
    pub(crate) at: Timestamp,
    /// The leader's timestamp, relative to which it computed instants.
    pub(crate) stamped: Timestamp,
    ahead_ms: i32,
    /// Whether logged time was rewound after it was stamped, which invalidates its computed instants.
    pub(crate) is_outdated: bool,
    pub(crate) client: Option<&'a Client>,
    pub(crate) tenant: TenantId,
    records: &'a mut Vec<Record>,
    /// The number of records that earlier commands of the entry made.
    earlier_records: usize,
    /// The units of [work](super::budget) of this command so far.
    pub(crate) work: Cell<usize>,
    /// The units of work of this command when its last start was recorded.
    work_of_earlier_starts: usize,
    /// The stream that a task continues while it is being restored.
    pub(crate) resumed_stream: Option<Stream>,
    /// Why enforced calendars do not apply to the executions that the request opens.
    pub(crate) override_reason: Option<Arc<str>>,
}

/// The likely slot of an event's task; `open` is the event's execution.
fn likely_slot(event: &Event, open: Option<&Arc<Execution>>) -> Option<u32> {
    match event {
        Event::TaskScheduled { slot, .. } | Event::TaskSkipped { slot, .. } => Some(*slot),
        _ => open.map(|open| open.slot),
    }
}

/// The rejection for a request that cannot be scheduled.
impl<'a> ApplyContext<'a> {
    pub(crate) fn new(
        replica: &'a mut ClusterState,
        index: u64,
        stamp: Stamp,
        client: Option<&'a Client>,
        records: &'a mut Vec<Record>,
    ) -> Self {
        let Stamp { at: stamped, ahead_ms, corrections } = stamp;
        let is_outdated = corrections < replica.corrections.count;
        let stamped = if is_outdated { replica.logged } else { stamped };
        let at = replica.logged.max(stamped);
        let tenant = TenantId::CLUSTER;
        let earlier_records = records.len();
        replica.budget.enter(index);
        let work = Cell::new(0);
        Self {
            replica,
            index,
            at,
            stamped,
            ahead_ms,
            is_outdated,
            client,
            tenant,
            records,
            earlier_records,
            work,
            work_of_earlier_starts: 0,
            resumed_stream: None,
            override_reason: None,
        }
    }

    /// The records of this command so far.
    pub(crate) fn recorded(&self) -> &[Record] {
        &self.records[self.earlier_records..]
    }

    /// Appends an event to its tenant's hash chain and applies it to the state.
    pub(crate) fn record(&mut self, tenant: TenantId, mut event: Event) {
        self.replica.assert_subject_exists(tenant, &event);
        self.record_previous_value(tenant, &event);
        let Some(head) = self
            .replica
            .tenants
            .get(tenant.0 as usize)
            .map(|tenant| tenant.head)
            .asserted("the tenant of a record is registered")
        else {
            return;
        };
        let open = event.execution().and_then(|execution| self.replica.executions.get(&execution));
        if let (Event::TaskStarted { .. }, Some(open)) = (&event, open) {
            self.charge_if_bounded(placement_cost(&open.rules));
        }
        let slot = event.task().map(|task| self.slot_of(tenant, task, likely_slot(&event, open)));
        let task = slot.flatten().and_then(|slot| self.replica.tasks.get(slot));
        if let Some(task) = task {
            self.replica.number_run(task, &mut event);
            self.replica.assign_role(task, &mut event);
            self.replica.bind_requesters(task, self.client, &mut event);
            if task.rules.has_parameters || task.rules.has_title || task.rules.is_workflow() {
                self.charge(self.replica.bind_parameters(task, self.client, &mut event));
            }
        }
        let stream = slot.map(|_| {
            let stream = task.map(|task| task.stream).or(self.resumed_stream).unwrap_or_default();
            StreamLink { position: stream.length + 1, previous: stream.last }
        });
        let (actor, correlation_id) = match (event.activity(), self.client) {
            // A node reports activities in batches, so each one names its own actor.
            (Some(activity), _) => (activity.subject.clone(), activity.correlation_id.clone()),
            (None, Some(client)) => (client.subject.clone(), client.correlation_id.clone()),
            (None, None) => (Arc::default(), self.correlation_of(&event, open)),
        };
        // The correction record itself already carries the new count.
        let corrected = matches!(event, Event::Corrected(CorrectionEvent::Clock { .. }));
        let header = RecordHeader {
            tenant,
            sequence: head.sequence + 1,
            log_index: self.index,
            ordinal: u32::try_from(self.records.len()).unwrap_or(u32::MAX),
            at: self.at,
            ahead_ms: self.ahead_ms,
            actor,
            correlation_id,
            command: self.client.map(|client| client.command),
            stream,
            corrections: self.replica.corrections.count + u32::from(corrected),
            origin: None,
        };
        let record = Record::chain(header, event, head.hash);
        debug_assert!(
            version_of(&record.body) <= self.replica.format
                || matches!(record.event, Event::FormatAdopted(..)),
            "a record uses a format that not every member can read"
        );
        self.charge(RECORD_COST + record.body.len());
        self.replica.evolve_in(slot.flatten(), &record);
        self.charge_opening(&record.event);
        self.records.push(record);
    }

    /// Records that an attempt is granted under the next fencing token.
    pub(crate) fn record_attempt(
        &mut self,
        tenant: TenantId,
        task: TaskId,
        execution: ExecutionId,
        attempt: u32,
        holder: Holder,
    ) {
        self.read_watermarks(execution);
        self.assign_members(execution);
        let token_offset = self.replica.token_offset(tenant);
        self.record(tenant, Event::TaskStarted { task, execution, attempt, holder, token_offset });
    }

    /// Records the events of an occurrence, and deducts them from a budget.
    pub(crate) fn record_start(
        &mut self,
        tenant: TenantId,
        budget: Work,
        events: impl IntoIterator<Item = Event>,
    ) {
        let includes_decision = self.replica.supports(Capability::BoundedDecisions);
        let before = if includes_decision { self.work_of_earlier_starts } else { self.work.get() };
        self.record_decision(tenant, events);
        self.work_of_earlier_starts = self.work.get();
        self.charge_start(tenant, budget, self.work.get() - before);
    }

    /// Appends a record of another cluster to a hash chain, under its original hash.
    pub(crate) fn record_copy(&mut self, tenant: TenantId, mut record: Record, is_first: bool) {
        let ordinal = u32::try_from(self.records.len()).unwrap_or(u32::MAX);
        record.header = record.header.copied_to(tenant, self.index, ordinal, is_first);
        self.replica.evolve(&record);
        self.records.push(record);
    }

    /// Runs `work` as the scheduler, whichever command triggered it: its records have no actor and use the
    /// correlation ID of their execution.
    pub(crate) fn as_scheduler(&mut self, work: impl FnOnce(&mut Self)) {
        let client = self.client.take();
        work(self);
        self.client = client;
    }

    /// Runs `work` and rolls back its records and state changes if it is rejected. It must not touch the
    /// deduplication window, which is too large to copy.
    pub(crate) fn atomically<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, Rejection>,
    ) -> Result<T, Rejection> {
        let window = std::mem::take(&mut self.replica.window);
        let before = self.replica.fork();
        let recorded = self.records.len();
        let outcome = work(self);
        if outcome.is_err() {
            *self.replica = before;
            self.records.truncate(recorded);
        }
        self.replica.window = window;
        outcome
    }

    /// The slot of a task. Checking the likely slot is cheaper than an index lookup.
    fn slot_of(&self, tenant: TenantId, task: TaskId, likely: Option<u32>) -> Option<u32> {
        likely
            .filter(|slot| self.replica.is_in_slot(tenant, task, *slot))
            .or_else(|| self.replica.index.get(tenant, task))
    }

    /// The correlation ID of a scheduler event, which is that of its execution. `open` is the event's
    /// execution.
    fn correlation_of(&self, event: &Event, open: Option<&Arc<Execution>>) -> Arc<str> {
        let backfill = match event {
            Event::TaskScheduled {
                occurrence: Occurrence::Step { run, .. } | Occurrence::Called { step: run, .. },
                ..
            }
            | Event::TaskSkipped { occurrence: Occurrence::Step { run, .. }, .. } => {
                return self.replica.executions.get(run).map(|whole| whole.correlation()).unwrap_or_default();
            }
            Event::TaskScheduled { occurrence: Occurrence::Backfill { backfill, .. }, .. } => Some(backfill),
            Event::BackfillEnded { backfill, .. } => Some(backfill),
            _ => None,
        };
        if let Some(backfill) = backfill.and_then(|backfill| self.replica.backfills.get(backfill)) {
            return backfill.correlation_id.clone();
        }
        let of_chain = || self.replica.chains.correlation_of(event);
        if let Some(correlation_id) = self.replica.bulk_correlation_id(event).or_else(of_chain) {
            return correlation_id;
        }
        if let Some(publication) = crate::starts::rules::publications::causing_event(event)
            .and_then(|id| self.replica.publications.get(id))
        {
            return publication.correlation_id.clone();
        }
        open.map(|execution| execution.correlation_id.clone()).unwrap_or_default()
    }

    /// Registers the client's tenant if it is new.
    fn admit(&mut self, name: &Arc<str>, known: Option<TenantId>) -> Result<(), Rejection> {
        self.tenant = self.number_of(name, known)?;
        Ok(())
    }

    /// The number of a tenant, which is registered if it is new.
    pub(crate) fn number_of(
        &mut self,
        name: &Arc<str>,
        known: Option<TenantId>,
    ) -> Result<TenantId, Rejection> {
        if let Some(number) = known {
            return Ok(number);
        }
        if self.replica.tenants.len() >= TENANTS_MAX {
            return Err(Rejection::TooMany { what: "tenants".into(), limit: TENANTS_MAX as u64 });
        }
        let number = TenantId(u32::try_from(self.replica.tenants.len()).unwrap_or(u32::MAX));
        self.record(TenantId::CLUSTER, Event::TenantAdded { number, name: name.clone() });
        Ok(number)
    }

    fn remember(&mut self, client: &Client, response: &CommandResponse) {
        // A rejection may quote its request, and must not be a way around the limit.
        if response.outcome.is_err()
            && self.replica.full_account(Some(self.tenant)).is_some()
            && response.encode().len() > KEPT_REJECTION_BYTES_MAX
        {
            return;
        }

        let mut idempotency = client.idempotency.clone();
        if let Some(key) = idempotency.as_mut().filter(|_| self.replica.supports(Capability::MemoryLimits)) {
            // The window ignores the rest, and zeros take no space in a compressed block.
            key.digest[DIGEST_BYTES..].fill(0);
        }
        let event = Event::CommandAnswered {
            command: client.command,
            issued_at: client.issued_at,
            idempotency,
            answer: Box::new(response.clone()),
        };
        self.record(self.tenant, event);
    }

    /// Continues work that earlier commands left over.
    pub(super) fn continue_pending_work(&mut self) -> Accepted {
        self.continue_bulks();
        self.revoke_lost_attempts();
        self.continue_events();
        self.cancel_orphans();
        self.continue_parking();
        Accepted::Done
    }

    pub(super) fn adopt_zone_data(&mut self, version: &Arc<str>) -> Accepted {
        if *version != self.replica.zone_data {
            self.record(TenantId::CLUSTER, Event::ZoneDataAdopted(version.clone()));
        }
        Accepted::Done
    }

    pub(crate) fn adopt_format(&mut self, version: u8) -> Accepted {
        if version > self.replica.format {
            self.record(TenantId::CLUSTER, Event::FormatAdopted(version, Since));
        }
        Accepted::Done
    }

    pub(crate) fn owner(&self) -> Arc<str> {
        self.client.map(|client| client.subject.clone()).unwrap_or_default()
    }

    /// Starts the steps that are due, and the workflows and attempts that can run.
    fn follow_and_grant(&mut self) {
        // The command may have installed a tenant, or corrected the clock.
        self.close_calendars();
        self.follow();
        self.renew_rate_limits();
        self.start_workflows();
        self.follow_workflows();
        self.grant_to_hosts();
        self.grant();
        self.follow_loans();
    }

    /// Grants as many attempts as possible, up to the limit of the command and the budget of the entry.
    fn grant(&mut self) {
        for _ in 0..GRANTS_PER_COMMAND_MAX {
            if self.budget_left(Work::Grants) == 0 {
                break;
            }
            let Some((execution, node, incarnation)) = next_grant(&self.replica.queue, &self.replica.workers)
            else {
                break;
            };
            if self.dequeue_if_disallowed(execution) {
                continue;
            }
            let Some(open) = self.replica.executions.get(&execution).asserted("a queued execution is open")
            else {
                break;
            };
            let attempt = open.attempts.saturating_add(1);
            let tenant = open.tenant;
            let task = open.task;
            let holder = Holder::Node { node, incarnation };
            self.metered(Work::Grants, |it| it.record_attempt(tenant, task, execution, attempt, holder));
        }
    }
}

pub(crate) fn check_limit(what: &'static str, found: usize, limit: usize) -> Result<(), Rejection> {
    if found <= limit { Ok(()) } else { Err(Rejection::TooMany { what: what.into(), limit: limit as u64 }) }
}
