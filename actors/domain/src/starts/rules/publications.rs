//! External events in progress. Each is matched against its listening tasks, a bounded number per command,
//! and one copy of its payload is kept until the executions it started have ended.
//!
//! Tasks are visited in ID order from a cursor, so none is matched twice; an event reaches the tasks that
//! exist when the cursor passes them. A tenant's events are dispatched one after another, so
//! they reach a task in publication order.
//!
//! An event is offered to waits when its turn comes, so it reaches the runs that earlier events have started.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::collecting::SharedSort as _;
use escapement_base::footprint;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId, TenantId};
use escapement_base::json::Json;
use escapement_base::limits::{
    EVENT_EXECUTIONS_LISTED_MAX, EVENT_NAME_BYTES_MAX, EVENT_PAYLOAD_BYTES_MAX, EVENTS_KEPT_MAX,
    JOBS_PER_TASK_MAX, LISTENERS_PER_COMMAND_MAX,
};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::encoding::capability::Capability;
use crate::executions::state::Occurrence;
use crate::messages::event::{Distribution, Event};
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::starts::{Unstarted, UnstartedCause};
use crate::state::ClusterState;
use crate::state::accounts::RUN_BYTES;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::state::budget::{JSON_BYTE_COST, VISIT_COST, Work};
use crate::state::evolve::not_handled;
use crate::state::footprint::{Counted, Tally, account};
use crate::tasks::sealed::Sealed;
use crate::tenants::rules::shards::Transfer;

/// An event that is being dispatched or has open executions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Publication {
    /// The event's tenant.
    pub(crate) tenant: TenantId,
    /// The event's name.
    pub(crate) name: Arc<str>,
    /// The payload as JSON text.
    pub(crate) payload: Sealed,
    /// When it was published.
    pub(crate) at: Timestamp,
    /// The event's position among all events: the index of its log entry, and its ordinal there.
    place: (u64, u32),
    /// The event's dispatch progress.
    dispatch: DispatchProgress,
    /// How many of its executions are open.
    open: u32,
    /// The correlation ID of all of its executions.
    pub(crate) correlation_id: Arc<str>,
    /// Who published it.
    #[serde(with = "Since::<19>")]
    pub(crate) publisher: Option<Arc<str>>,
    /// On whose behalf a hook published it.
    #[serde(with = "Since::<23>")]
    pub(crate) sender: Option<Arc<str>>,
    /// The sequence of its record. An event of an older format has none, and was offered to waits at once.
    #[serde(with = "Since::<26>")]
    sequence: Option<u64>,
}

footprint! {
    Publication, 144 {
        tenant: tenant;
        heap: name, payload, correlation_id, publisher, sender;
        flat: at, place, dispatch, open, sequence;
    }
}

/// The dispatch progress of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum DispatchProgress {
    /// The tasks after this one remain to be checked; all of them if `None`.
    After(Option<TaskId>),
    /// Every listening task was checked.
    Complete,
}

/// The events that are being dispatched or have open executions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Publications {
    kept: Counted<CommandId, Arc<Publication>>,
    /// How many there are of each tenant.
    counts: BTreeMap<TenantId, usize>,
    /// Each tenant's events that are being dispatched, in order.
    lines: BTreeMap<TenantId, BTreeMap<(u64, u32), CommandId>>,
    pub(crate) held: Tally,
}

account! {
    Publications {
        counted: kept;
        free:
            counts = "one number for each tenant",
            lines = "an entry is small beside its event",
            held = "the account below format 25";
    }
}

impl Publications {
    pub(crate) fn get(&self, event: CommandId) -> Option<&Arc<Publication>> {
        self.kept.get(&event)
    }

    /// Every event, in ID order.
    pub(crate) fn kept(&self) -> impl Iterator<Item = (CommandId, Arc<Publication>)> {
        self.kept.iter().map(|(id, publication)| (*id, publication.clone()))
    }

    pub(crate) fn keep(&mut self, event: CommandId, publication: Publication) {
        *self.counts.entry(publication.tenant).or_default() += 1;
        self.held.add(publication.tenant, RUN_BYTES + publication.payload.size());
        if publication.dispatch != DispatchProgress::Complete {
            self.lines.entry(publication.tenant).or_default().insert(publication.place, event);
        }
        self.kept.insert(event, Arc::new(publication));
    }

    /// Whether any event is not fully dispatched.
    pub(crate) fn left_over(&self) -> bool {
        !self.lines.is_empty()
    }

    /// The events that are not fully dispatched, with their tenants.
    pub(crate) fn undispatched(&self) -> impl Iterator<Item = (TenantId, CommandId)> {
        self.lines.iter().flat_map(|(tenant, line)| line.values().map(|event| (*tenant, *event)))
    }

    /// The next event to dispatch for each tenant.
    fn in_turn(&self) -> impl Iterator<Item = CommandId> {
        self.lines.values().filter_map(|line| line.values().next().copied())
    }

    /// The oldest of a tenant's events that is not fully dispatched.
    pub(crate) fn first_in_line(&self, tenant: TenantId) -> Option<&Arc<Publication>> {
        self.kept.get(self.lines.get(&tenant)?.values().next()?)
    }

    /// The sequence of the published event that is this occurrence.
    pub(crate) fn sequence_of(&self, occurrence: Occurrence) -> Option<u64> {
        let Occurrence::Event(event) = occurrence else { return None };
        self.kept.get(&event)?.sequence
    }

    fn dispatched(&mut self, event: CommandId, up_to: Option<TaskId>) {
        let Some(publication) = self.kept.get_mut(&event) else { return };
        let publication = Arc::make_mut(publication);
        if up_to.is_some() {
            publication.dispatch = DispatchProgress::After(up_to);
            return;
        }
        publication.dispatch = DispatchProgress::Complete;
        let tenant = publication.tenant;
        let place = publication.place;
        if let Some(line) = self.lines.get_mut(&tenant).asserted("an undelivered event is in line") {
            line.remove(&place).asserted("an undelivered event is in line");
            if line.is_empty() {
                self.lines.remove(&tenant);
            }
        }
        self.forget_if_done(event);
    }

    /// An execution was opened.
    pub(crate) fn began(&mut self, occurrence: Occurrence) {
        let Occurrence::Event(event) = occurrence else { return };
        if let Some(publication) = self.kept.get_mut(&event) {
            Arc::make_mut(publication).open += 1;
        }
    }

    /// An execution ended.
    pub(crate) fn ended(&mut self, occurrence: Occurrence) {
        let Occurrence::Event(event) = occurrence else { return };
        let Some(publication) = self.kept.get_mut(&event) else { return };
        let publication = Arc::make_mut(publication);
        publication.open =
            publication.open.checked_sub(1).asserted("an open execution is counted").unwrap_or(0);
        self.forget_if_done(event);
    }

    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.kept.retain(|_, publication| publication.tenant != tenant);
        self.held.forget(tenant);
        self.counts.remove(&tenant);
        self.lines.remove(&tenant);
    }

    fn forget_if_done(&mut self, event: CommandId) {
        let done = |publication: &Arc<Publication>| {
            publication.dispatch == DispatchProgress::Complete && publication.open == 0
        };
        let Some(publication) = self.kept.get(&event).filter(|publication| done(publication)) else { return };
        let tenant = publication.tenant;
        self.held.remove(tenant, RUN_BYTES + publication.payload.size());
        self.kept.remove(&event);
        if let Some(count) = self.counts.get_mut(&tenant).asserted("a kept event is counted") {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&tenant);
            }
        }
    }

    /// Copies events, in their order and before any that this cluster will publish.
    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        let mut own: Vec<_> = source.kept.iter().filter(|(_, event)| event.tenant == transfer.from).collect();
        own.shared_sort_by_key(|(_, event)| event.place);
        for ((id, event), position) in own.into_iter().zip(0..) {
            self.keep(*id, Publication { tenant: transfer.to, place: (0, position), ..(**event).clone() });
        }
    }
}

/// The published event that caused a record, if any.
pub(crate) fn causing_event(record: &Event) -> Option<CommandId> {
    match record {
        Event::TaskScheduled { occurrence: Occurrence::Event(event), .. }
        | Event::TaskSkipped { occurrence: Occurrence::Event(event), .. }
        | Event::EventHandedOut(Distribution { event, .. }) => Some(*event),
        _ => None,
    }
}

impl ClusterState {
    pub(crate) fn evolve_publication(&mut self, record: &Record) {
        match &record.event {
            Event::EventPublished { event, name, payload, sender } => {
                let header = &record.header;
                let is_ordered = self.supports(Capability::QueuedWaits);
                let publication = Publication {
                    tenant: header.tenant,
                    name: name.clone(),
                    payload: payload.clone(),
                    at: header.at,
                    place: (header.log_index, header.ordinal),
                    dispatch: DispatchProgress::After(None),
                    open: 0,
                    sender: sender.clone(),
                    correlation_id: header.correlation_id.clone(),
                    publisher: Some(header.actor.clone())
                        .filter(|actor| self.supports(Capability::Workflows) && !actor.is_empty()),
                    sequence: is_ordered.then_some(header.sequence),
                };
                if !is_ordered || self.publications.first_in_line(header.tenant).is_none() {
                    self.offer_to_waits(&publication, header.sequence);
                }
                self.publications.keep(*event, publication);
            }
            Event::EventHandedOut(Distribution { event, up_to, .. }) => {
                self.publications.dispatched(*event, *up_to);
                if up_to.is_none()
                    && let Some(next) = self.publications.first_in_line(record.header.tenant).cloned()
                    && let Some(sequence) = next.sequence
                {
                    self.offer_to_waits(&next, sequence);
                }
            }
            other => not_handled(other),
        }
    }
}

/// The result of one dispatch step.
#[derive(Default)]
struct DispatchResult {
    checked: usize,
    met: u32,
    opened: Vec<ExecutionId>,
    unstarted: Vec<Unstarted>,
}

impl DispatchResult {
    /// Counts the decision about one listener.
    fn note(&mut self, decided: &[Event]) {
        self.met += u32::from(!decided.is_empty());
        let (task, execution, cause) = match decided.last() {
            Some(Event::TaskScheduled { execution, .. }) => return self.opened.push(*execution),
            Some(Event::TaskSkipped { task, execution, reason, .. }) => {
                (task, execution, UnstartedCause::Skipped(reason.clone()))
            }
            Some(Event::TaskFailed { task, execution, ended, .. }) => {
                (task, execution, UnstartedCause::Failed(ended.error.clone().unwrap_or_default()))
            }
            _ => return,
        };
        self.unstarted.push(Unstarted { task: *task, execution: *execution, cause });
    }
}

impl ApplyContext<'_> {
    pub(crate) fn publish(&mut self, name: &Arc<str>, payload: &Sealed) -> Result<Accepted, Rejection> {
        self.publish_up_to(name, payload, None, EVENT_PAYLOAD_BYTES_MAX)
    }

    /// Publishes an event whose payload has at most `bytes_max` bytes. A rejection records nothing.
    pub(crate) fn publish_up_to(
        &mut self,
        name: &Arc<str>,
        payload: &Sealed,
        sender: Option<Arc<str>>,
        bytes_max: usize,
    ) -> Result<Accepted, Rejection> {
        let text = payload.text().unwrap_or_default();
        check_limit("bytes of an event's name", name.len(), EVENT_NAME_BYTES_MAX)?;
        check_limit("bytes of an event's payload", text.len(), bytes_max)?;
        let kept = self.replica.publications.counts.get(&self.tenant).copied().unwrap_or_default();
        // With the lower limit, the backlog of one held task would refuse the events of all others.
        let kept_max =
            if self.replica.enforces_memory_limits() { JOBS_PER_TASK_MAX } else { EVENTS_KEPT_MAX };
        check_limit("events that are being handed out or whose executions are open", kept + 1, kept_max)?;
        let client = self.client.filter(|_| Json::parse(text).is_some());
        let Some(event) = client.map(|client| client.command) else {
            return Err(Rejection::Unreadable {
                detail: "an event has a publisher, and JSON as its payload".into(),
            });
        };
        let tenant = self.tenant;
        let at = self.at;
        let published = Event::EventPublished { event, name: name.clone(), payload: payload.clone(), sender };
        self.record(tenant, published);
        let mut dispatched = DispatchResult::default();
        let in_turn = self.replica.publications.in_turn().any(|turn| turn == event);
        let work = self.budget_left(Work::Events);
        if in_turn && work > 0 {
            self.as_scheduler(|step| dispatched = step.dispatch(event, LISTENERS_PER_COMMAND_MAX, work));
        }
        let DispatchResult { met, opened: mut executions, mut unstarted, .. } = dispatched;
        executions.truncate(EVENT_EXECUTIONS_LISTED_MAX);
        // The skips of many paused tasks must not push a failure off the list.
        unstarted.sort_by_key(|it| matches!(it.cause, UnstartedCause::Skipped(_)));
        let is_listed = self.replica.supports(Capability::RecordedEvents);
        unstarted.truncate(if is_listed { EVENT_EXECUTIONS_LISTED_MAX } else { 0 });
        let line = self.replica.publications.lines.get(&tenant);
        let complete = line.is_none_or(|line| line.values().all(|waiting| *waiting != event));
        Ok(Accepted::Event { event, at, met, executions, complete, unstarted })
    }

    /// Matches each tenant's next event against more tasks. The tenants share the limit and the budget.
    pub(crate) fn continue_events(&mut self) {
        let mut left = LISTENERS_PER_COMMAND_MAX;
        while left > 0 {
            let mut in_turn: Vec<CommandId> = self.replica.publications.in_turn().collect();
            self.rotate(&mut in_turn);
            in_turn.truncate(left);
            let Some(share) = left.checked_div(in_turn.len()) else { return };
            let work = self.budget_left(Work::Events) / in_turn.len();
            for event in in_turn {
                if self.budget_left(Work::Events) == 0 {
                    return;
                }
                // An event without listeners also counts as work.
                left -= self.dispatch(event, share, work).checked.max(1);
            }
        }
    }

    /// Matches an event against at least one and up to `most` more listeners, until that has cost `work`.
    fn dispatch(&mut self, event: CommandId, most: usize, work: usize) -> DispatchResult {
        self.metered(Work::Events, |step| {
            step.match_listeners(event, most, step.work.get().saturating_add(work))
        })
    }

    fn match_listeners(&mut self, event: CommandId, most: usize, work_end: usize) -> DispatchResult {
        let mut dispatched = DispatchResult::default();
        let Some(publication) =
            self.replica.publications.get(event).cloned().asserted("an event in line is kept")
        else {
            return dispatched;
        };
        let DispatchProgress::After(after) = publication.dispatch else { return dispatched };
        let payload = publication.payload.text().and_then(Json::parse).unwrap_or_else(Json::null);
        let tenant = publication.tenant;
        let at = publication.at;
        let listening: Vec<(TaskId, u32)> =
            self.replica.listeners.after(tenant, &publication.name, after).take(most + 1).collect();
        self.charge(JSON_BYTE_COST * publication.payload.size() + VISIT_COST * listening.len());
        for (_, slot) in listening.iter().take(most) {
            if dispatched.checked > 0 && self.work.get() >= work_end {
                break;
            }
            dispatched.checked += 1;
            let Some(task) = self.replica.tasks.get(*slot).asserted("a deleted task does not listen") else {
                continue;
            };
            let Some(listens) = task.rules.listens.as_ref().asserted("a listener has an event trigger")
            else {
                continue;
            };
            for filter in listens.all() {
                self.charge(JSON_BYTE_COST * filter.cost(&payload, publication.payload.size()));
            }
            let decided = self.decide_event(task, event, &publication.name, at, &payload);
            dispatched.note(&decided);
            self.record_delivery(tenant, decided);
        }
        let (checked, rest) = listening.split_at(dispatched.checked);
        let up_to = checked.last().map(|(task, _)| *task).filter(|_| !rest.is_empty());
        self.record(tenant, Event::EventHandedOut(Distribution { event, up_to, met: dispatched.met }));
        dispatched
    }

    /// Records what an event does to one listener.
    fn record_delivery(&mut self, tenant: TenantId, mut decided: Vec<Event>) {
        let failure = decided.pop_if(|event| matches!(event, Event::TaskFailed { .. }));
        self.record_decision(tenant, decided);

        let Some(failure) = failure else { return };
        let open = failure.execution().and_then(|id| self.replica.executions.get(&id)).cloned();
        debug_assert!(open.is_some(), "an execution opens before its filter fails");
        self.record(tenant, failure);
        if let Some(open) = open {
            self.continue_after(&open);
        }
    }
}
