//! Applies records to the state. Nothing is decided here and nothing can fail: a record whose subject is
//! missing changes nothing.

use std::sync::Arc;

use escapement_base::identifier::TenantId;
use escapement_base::planted::Bug;
use escapement_base::sparse_box::SparseBox;
use escapement_base::timestamp::Timestamp;

use super::corrections::same_trigger;
use super::deduplication::{CommandTimes, Window};
use super::{ClusterState, Tenant};
use crate::encoding::capability::Capability;
use crate::executions::state::{Occurrence, Status};
use crate::messages::command::OccurrenceOverride;
use crate::messages::event::PlacementEvent;
use crate::messages::event::{Event, PauseCause};
use crate::messages::record::{ChainHead, Record};
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::{LastExecution, Override, Stream, Task};

impl ClusterState {
    /// Applies a record to the state. Records must arrive in the order in which they were created.
    pub fn evolve(&mut self, record: &Record) {
        self.evolve_in(None, record);
    }

    /// As [`ClusterState::evolve`], for a caller that may know the slot of the record's task.
    pub(crate) fn evolve_in(&mut self, slot: Option<u32>, record: &Record) {
        let header = &record.header;
        if let Some(tenant) = self.tenants.get_mut(header.tenant.0 as usize) {
            tenant.head = ChainHead { sequence: header.sequence, hash: record.hash };
        }
        if header.origin.is_some() {
            return self.evolve_copy(record);
        }
        self.logged = self.logged.max(header.at);
        self.follow_deadlines(record);
        self.follow_dates(record);
        self.note_claim(record);
        self.evolve_test_history(record);
        self.evolve_monitors(record);
        self.evolve_workflows(record);
        self.evolve_event(record);
        self.update_stream_head(slot, record);
    }

    fn evolve_event(&mut self, record: &Record) {
        let header = &record.header;
        match &record.event {
            Event::TaskCreated { .. }
            | Event::TaskUpdated { .. }
            | Event::TaskPaused { .. }
            | Event::TaskResumed { .. }
            | Event::TaskDeleted { .. } => {
                self.evolve_definition(record);
                self.review_join(record);
            }
            Event::TaskScheduled { .. }
            | Event::TaskSkipped { .. }
            | Event::TaskMissed { .. }
            | Event::TaskSuppressed { .. }
            | Event::TaskMoved { .. }
            | Event::TaskOccurrenceChanged { .. }
            | Event::TaskReplanned { .. } => self.evolve_occurrence(record),
            Event::BackfillStarted { .. } | Event::BackfillEnded { .. } => self.evolve_backfill(record),
            Event::EventPublished { .. } | Event::EventHandedOut(_) => self.evolve_publication(record),
            Event::CalendarPut { .. } | Event::CalendarDeleted { .. } => self.evolve_calendar(record),
            Event::Placement(placement) => {
                self.evolve_placement(record, placement);
                if matches!(placement, PlacementEvent::GatePut { .. }) {
                    self.promote_holders(header.tenant);
                }
            }
            Event::Chain(run_event) => self.evolve_chain(record, run_event),
            Event::ZoneDataAdopted(version) => self.zone_data = version.clone(),
            Event::FormatAdopted(version, _) => self.evolve_format(*version, header.at),
            Event::Corrected(what) => self.evolve_correction(record, what),
            Event::Security(event) => self.evolve_security(record, event),
            Event::Notification(event) => self.evolve_notifications(record, event),
            Event::LegalHold(event) => self.evolve_legal_holds(record, event),
            Event::Hook(event, _) => self.evolve_hooks(record, event),
            Event::Timer(event, _) => self.evolve_timer(record, event),
            Event::Agent(event, _) => self.evolve_agents(record, event),
            Event::Change(event, _) => self.evolve_change(record, event),
            Event::Memory(event, _) => self.memory.evolve(header.tenant, event),
            Event::Start(event, _) => self.evolve_start(record, event),
            Event::Lease { event, execution, .. } => self.evolve_lease(*execution, event),
            Event::Bulk(event, _) => self.evolve_bulk_operation(header, event),
            Event::Exemption { change, task, .. } => self.evolve_exemption(record, *task, change),
            Event::OwnerChanged { task, to, .. } => self.set_owner(header.tenant, *task, to),
            Event::Date(event, _) => self.evolve_dates(record, event),
            Event::ExecutionRedefined { execution, binding, .. } => {
                self.evolve_redefined(*execution, binding.as_ref());
                self.begin_listening(*execution, header.sequence);
            }
            Event::StepSkipped { run, skip, .. } => self.workflows.skip_step(*run, skip.step),
            Event::RunHeld { run, .. } => self.workflows.set_held(*run, true),
            Event::PoolMembers { pool, members, .. } => self.queue.set_members(header.tenant, pool, members),
            Event::PoolLabels { pool, labels, .. } => self.queue.set_labels(header.tenant, pool, labels),
            Event::MembersAssigned { execution, members, .. } => self.evolve_members(*execution, members),
            Event::Resolved { task, at, .. } => self.acknowledge_failures(header.tenant, *task, *at),
            Event::DrainTerms { name, terms, .. } => {
                self.agents.set_drain_terms((header.tenant, name.clone()), terms);
            }
            Event::Alert(event) => self.evolve_alerts(record, event),
            Event::Tenant(event) => self.evolve_tenant(record, event),
            Event::Shard(event, _) => self.evolve_shard(record, event),
            Event::Deadline(event) => self.deadlines.evolve(header.tenant, event),
            Event::WorkerJoined { .. } | Event::WorkerDraining { .. } | Event::WorkerLost { .. } => {
                self.evolve_worker(&record.event, header.at);
                self.queue.update_capabilities(&self.workers);
            }
            Event::WorkerReported { .. } => self.evolve_worker(&record.event, header.at),
            Event::TenantAdded { number, name } => self.add_tenant(*number, name),
            Event::CommandAnswered { command, issued_at, idempotency, answer: response } => {
                let times = CommandTimes { at: header.at, issued_at: *issued_at };
                let is_compact = self.supports(Capability::MemoryLimits);
                let remember = if is_compact { Window::remember } else { Window::old_remember };
                remember(&mut self.window, times, header.tenant, *command, idempotency.as_ref(), response);
            }
            Event::WindowAdvanced { commands, keys } => self.forget_before(*commands, *keys, header.at),
            Event::TasksStaged { .. }
            | Event::BulkCommitted { .. }
            | Event::BulkContinued { .. }
            | Event::BulkEnded { .. } => self.evolve_bulk(record),
            Event::TaskStarted { .. }
            | Event::TaskRetry { .. }
            | Event::TaskRequeued { .. }
            | Event::TaskReleased { .. }
            | Event::TaskPriorityChanged { .. }
            | Event::TaskCancelRequested { .. }
            | Event::TaskCompleted { .. }
            | Event::TaskFailed { .. }
            | Event::TaskTimedOut { .. }
            | Event::TaskCancelled { .. }
            | Event::TaskLost { .. }
            | Event::TaskReopened { .. } => self.evolve_execution(record),
            // Applied above.
            Event::Monitor(_) | Event::Workflow(..) | Event::TestResultsRecorded { .. } => {}
            // Informational only; no decision depends on these.
            Event::TaskProgress { .. } | Event::TaskResultRefused { .. } | Event::WaitNoted(..) => {}
        }
    }

    fn evolve_format(&mut self, version: u8, at: Timestamp) {
        self.adopt_memory_limits(version, at);
        if escapement_base::planted::Bug::ForgetfulUpgrade.is_planted() {
            self.window = Window::default();
        }
        self.format = version;
        self.queue.adopt_format(version);
        self.review_holds_for_retries();
    }

    pub(crate) fn add_tenant(&mut self, number: TenantId, name: &Arc<str>) {
        debug_assert_eq!(number.0 as usize, self.tenants.len());
        self.tenants.push(Tenant { name: name.clone(), head: ChainHead::default() });
        self.tenant_numbers.insert(name.clone(), number);
        self.restores.add_tenant(number);
    }

    /// Records the position of the last event in a task's stream.
    fn update_stream_head(&mut self, slot: Option<u32>, record: &Record) {
        let (Some(link), Some(task)) = (record.header.stream, record.event.task()) else { return };
        let Some(slot) = slot.or_else(|| self.index.get(record.header.tenant, task)) else { return };
        if let Some(task) = self.tasks.get_mut(slot) {
            task.stream = Stream { length: link.position, last: record.header.sequence };
            self.bloom_index.put_phase(slot, task.phase());
        }
    }

    fn evolve_definition(&mut self, record: &Record) {
        if let Event::TaskUpdated { slot, .. } = record.event
            && escapement_base::planted::Bug::ForgottenQuarantine.is_planted()
        {
            self.set_exemptions(slot, crate::executions::test_exemption::Exemptions::NONE);
        }
        let tenant = record.header.tenant;
        let at = record.header.at;
        match &record.event {
            Event::TaskCreated { slot, task, owner, rules, definition, created_at, next, paused } => {
                self.revisions += 1;
                let rules = self.register_rules(tenant, rules);
                let created = Task {
                    id: *task,
                    slot: *slot,
                    tenant,
                    owner: self.interned.owner(owner),
                    version: 1,
                    revision: self.revisions,
                    paused: paused.then_some(PauseCause::Requested),
                    failures: 0,
                    // An instant that was past from the start (`if_past: run`) is not settled yet.
                    settled: next.map_or(*created_at, |next| (*created_at).min(Timestamp(next.0 - 1))),
                    next: *next,
                    runs: 0,
                    created_at: *created_at,
                    updated_at: at,
                    rules,
                    definition: definition.clone(),
                    activity: SparseBox::default(),
                    stream: Stream::default(),
                };
                self.insert_task(created);
            }
            Event::TaskUpdated { slot, task, version, rules, definition, next } => {
                self.revisions += 1;
                let revision = self.revisions;
                let rules = self.register_rules(tenant, rules);
                self.chains.link(
                    tenant,
                    *task,
                    rules.after.as_ref().map(|it| (it, definition.joins_by_date())),
                );
                if !rules.calls.is_empty() {
                    self.note_call_author(*slot, definition, &record.header.actor);
                }
                let Some(task) = self.tasks.get_mut(*slot) else { return };
                if Capability::HistoryFields.is_in(self.format) && !same_trigger(&task.definition, definition)
                {
                    task.note_trigger(at);
                }
                self.named_hosts.release(tenant, &task.named_hosts());
                self.accounts.sources.set_task(task, false);
                let former = std::mem::replace(&mut task.rules, rules);
                task.version = *version;
                task.revision = revision;
                self.accounts.tasks.replace(tenant, task.definition.size(), definition.size());
                self.name_index.remove(task);
                task.definition = definition.clone();
                self.name_index.add(task);
                self.accounts.sources.set_task(task, true);
                task.next = *next;
                task.updated_at = at;
                if task.rules.max_runs.is_some_and(|most| task.runs >= most) {
                    task.next = None;
                    task.drop_moves();
                }
                self.named_hosts.add(tenant, &task.named_hosts());
                self.bloom_index.put(task);
                self.listeners.remove(tenant, task.id, &former);
                self.listeners.add(task);
                let (key, rules) = ((tenant, task.id), task.rules.clone());
                self.unregister_rules(tenant, &former);
                self.callers.remove(key, &former);
                self.callers.add(key, &rules);
                self.index_offline(key, &former, false);
                self.index_offline(key, &rules, true);
                if former.calendars != rules.calendars {
                    self.update_parking_of(key);
                }
                if former.is_workflow() && (former.overlap != rules.overlap || former.claims != rules.claims)
                {
                    self.promote_holders(tenant);
                }
            }
            Event::TaskPaused { slot, cause, terms, .. } => self.set_paused(*slot, Some((*cause, terms)), at),
            Event::TaskResumed { slot, task } => {
                self.set_paused(*slot, None, at);
                self.set_held((tenant, *task), false);
            }
            Event::TaskDeleted { slot, task } => {
                self.forget_task(tenant, *task, *slot);
            }
            other => not_handled(other),
        }
    }

    /// Stores and indexes a task whose rules are registered.
    pub(crate) fn insert_task(&mut self, task: Task) {
        self.bloom_index.put(&task);
        self.insert_unsearchable_task(task);
    }

    pub(crate) fn insert_unsearchable_task(&mut self, task: Task) {
        self.chains.link(task.tenant, task.id, task.predecessors());
        self.index_offline((task.tenant, task.id), &task.rules, true);
        self.callers.add((task.tenant, task.id), &task.rules);
        self.listeners.add(&task);
        self.named_hosts.add(task.tenant, &task.named_hosts());
        self.index.insert(task.tenant, task.id, task.slot);
        self.name_index.add(&task);
        self.quotas.change(task.tenant, |used| used.tasks += 1);
        self.accounts.tasks.add(task.tenant, task.old_account_bytes());
        self.accounts.sources.set_task(&task, true);
        self.tasks.put(task.slot, task);
    }

    /// Registers the calendars and pools that the rules use, and interns the rules.
    pub(crate) fn register_rules(
        &mut self,
        tenant: TenantId,
        rules: &SchedulingRules,
    ) -> Arc<SchedulingRules> {
        self.register_interned_rules(tenant, rules);
        self.interned.rules(rules)
    }

    pub(crate) fn register_interned_rules(&mut self, tenant: TenantId, rules: &SchedulingRules) {
        self.calendars.name(tenant, &rules.calendars);
        self.pool_users.add(tenant, rules.pools());
    }

    /// Unregisters the calendars and pools that the rules use.
    pub(crate) fn unregister_rules(&mut self, tenant: TenantId, rules: &SchedulingRules) {
        self.calendars.release_names(tenant, &rules.calendars);
        self.pool_users.release(tenant, rules.pools());
    }

    fn evolve_occurrence(&mut self, record: &Record) {
        self.settle_timer(record);
        match &record.event {
            Event::TaskScheduled { slot, .. } if record.event.lent().is_some() => {
                self.settle_lent(*slot, 1);
                self.open(record, None);
            }
            Event::TaskScheduled { slot, occurrence, next, .. } => {
                // Settling a moved occurrence forgets who moved it.
                let requester = self.deferred_requester(*slot, *occurrence);
                self.settle_occurrence(*slot, *occurrence, *next, 1);
                self.open(record, requester);
            }
            Event::TaskSkipped { occurrence: Occurrence::Step { .. }, .. } => {}
            Event::TaskSkipped { slot, task, execution, occurrence, scheduled_at, next, .. } => {
                if record.event.lent().is_some() {
                    self.settle_lent(*slot, 0);
                } else {
                    self.settle_occurrence(*slot, *occurrence, *next, 0);
                }
                self.expire_join_outcomes(record.header.tenant, *task, *occurrence, None);
                self.chains.skipped(*task, *execution, *occurrence, self.end_record(record.header.sequence));
                let last = LastExecution {
                    id: *execution,
                    status: Status::Skipped,
                    scheduled_at: *scheduled_at,
                    finished_at: record.header.at,
                };
                if let Some(task) = self.tasks.get_mut(*slot) {
                    task.activity.change(|activity| activity.last_execution = Some(last));
                }
            }
            Event::TaskMissed { slot, first, last, next, .. }
            | Event::TaskSuppressed { slot, first, last, next, .. } => {
                let task = self.tasks.get_mut(*slot).filter(|_| Capability::HistoryFields.is_in(self.format));
                task.into_iter().for_each(|task| task.note_passed(*first, *last));
                self.settle(*slot, *last, *next, 0);
            }
            Event::TaskMoved { slot, at, next, .. } => self.settle(*slot, *at, *next, 0),
            Event::TaskOccurrenceChanged { slot, at, change, .. } => {
                let Some(task) = self.tasks.get_mut(*slot) else { return };
                let passed = *at <= task.settled;
                task.change_overrides(|overrides| match change {
                    OccurrenceOverride::Skip if !passed => overrides.insert(*at, Override::Skip),
                    OccurrenceOverride::Move { to } => {
                        overrides.insert(*at, Override::Move { to: *to, done: false })
                    }
                    OccurrenceOverride::Covered { by, .. } => {
                        overrides.insert(*at, Override::Move { to: *by, done: true })
                    }
                    OccurrenceOverride::Skip | OccurrenceOverride::Restore => overrides.remove(at),
                });
                if matches!(change, OccurrenceOverride::Move { .. })
                    && Capability::DeferredRequesters.is_in(self.format)
                {
                    let actor = record.header.actor.clone();
                    task.activity.change(|activity| activity.moved_by.change(|all| all.insert(*at, actor)));
                }
            }
            Event::TaskReplanned { slot, next, .. } => {
                if let Some(task) = self.tasks.get_mut(*slot) {
                    task.next = *next;
                }
            }
            other => not_handled(other),
        }
    }

    pub(crate) fn settle_occurrence(
        &mut self,
        slot: u32,
        occurrence: Occurrence,
        next: Option<Timestamp>,
        runs: u32,
    ) {
        match occurrence {
            Occurrence::Scheduled(instant) => self.settle(slot, instant, next, runs),
            Occurrence::Moved(at) => {
                let Some(task) = self.tasks.get_mut(slot) else { return };
                task.next = next;
                let coming = at > task.settled;
                task.change_overrides(|overrides| match overrides.get_mut(&at) {
                    Some(Override::Move { done, .. }) if coming => *done = true,
                    _ => drop(overrides.remove(&at)),
                });
                task.count_runs(runs);
            }
            Occurrence::Event(_) | Occurrence::After { .. } | Occurrence::Joined { .. } => {
                if let Some(task) = self.tasks.get_mut(slot) {
                    task.count_runs(runs);
                    // The last run that `max_runs` allows also ends the schedules beside an event.
                    if task.rules.listens.is_some() {
                        task.next = next;
                    }
                }
            }
            Occurrence::Manual(_)
            | Occurrence::Backfill { .. }
            | Occurrence::Monitor { .. }
            | Occurrence::Timer { .. }
            | Occurrence::Called { .. }
            | Occurrence::Step { .. } => {}
        }
    }

    fn settle(&mut self, slot: u32, instant: Timestamp, next: Option<Timestamp>, runs: u32) {
        let Some(task) = self.tasks.get_mut(slot) else { return };
        debug_assert!(
            instant > task.settled && next.is_none_or(|next| next > instant)
                || Bug::RepeatedOccurrence.is_planted(),
            "the next instant must be after the settled one"
        );
        task.settled = instant;
        task.next = next;
        task.forget_early();
        task.count_runs(runs);
        task.drop_settled_overrides();
    }
}

/// [`ClusterState::evolve`] dispatches every event. An event sent to the wrong handler would otherwise be dropped
/// silently.
pub(crate) fn not_handled(event: &Event) {
    debug_assert!(false, "{} has no handler", event.name());
}

/// The result in an execution's final event.
pub(crate) fn result_in(event: &Event) -> Option<&Sealed> {
    match event {
        Event::TaskCompleted { result, .. } | Event::TaskFailed { result, .. } => result.as_ref(),
        _ => None,
    }
}
