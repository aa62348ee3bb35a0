//! The filters of the audit page and its CSV.

use std::collections::{BTreeMap, BTreeSet};

use escapement_api::request::Parameters;
use escapement_audit::json::AuditEvent;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::ledger::Day;
use escapement_service::insight::audit::task_names::TaskNames;
use escapement_service::{Caller, Service, ServiceError};

use super::sentence::{actor_of, is_program, may_be_action, sentence, task_in};
use crate::context::frame::encoded;
use crate::context::zone::Zone;
use crate::tasks::ledger::date;

/// Whose events are listed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum View {
    People,
    /// API keys, hooks, agents and the node's own services.
    Programs,
    /// Every event, whether or not it is an action.
    All,
}

/// The value of `view`, and the heading.
pub(super) const VIEWS: [(&str, &str, View); 3] = [
    ("people", "What people did", View::People),
    ("programs", "What programs did", View::Programs),
    ("all", "All events", View::All),
];

/// An empty field selects everything.
#[derive(Clone)]
pub(super) struct AuditFilter {
    pub(super) view: View,
    pub(super) kind: String,
    pub(super) person: String,
    /// An id, or a name that the task has or once had.
    pub(super) task: String,
    pub(super) from: String,
    pub(super) to: String,
    /// The start of the first date and the end of the last, in the user's zone.
    pub(super) start: Option<Timestamp>,
    pub(super) end: Option<Timestamp>,
    names: BTreeMap<TaskId, TaskNames>,
}

impl AuditFilter {
    pub(super) fn read(parameters: &mut Parameters, zone: Zone, default: View) -> Self {
        let chosen = parameters.choice("view", &VIEWS.map(|(name, _, view)| (name, view)));
        let is_all = parameters.flag("all");
        let from = date(parameters, "from");
        let to = date(parameters, "to");
        // Where clocks change at midnight, a day begins at one o'clock.
        let start_of = |day: Day| ["00", "01"].iter().find_map(|hour| zone.read(&format!("{day}T{hour}:00")));
        let mut text = |name| parameters.text(name).unwrap_or_default().trim().to_owned();
        let kind = text("type");
        let person = text("person");
        let view = match chosen.unwrap_or(default) {
            _ if is_all || !kind.is_empty() => View::All,
            View::All => View::All,
            _ if is_program(&person) => View::Programs,
            _ if !person.is_empty() => View::People,
            view => view,
        };
        Self {
            view,
            kind,
            person,
            task: text("task"),
            from: from.map(|day| day.to_string()).unwrap_or_default(),
            to: to.map(|day| day.to_string()).unwrap_or_default(),
            start: from.and_then(start_of),
            end: to.and_then(|day| start_of(Day(day.0 + 1))),
            names: BTreeMap::new(),
        }
    }

    /// The value of `view` and the heading.
    pub(super) fn view_names(&self) -> (&'static str, &'static str) {
        let found = VIEWS.into_iter().find(|(.., view)| *view == self.view);
        found.map(|(name, heading, _)| (name, heading)).unwrap_or_default()
    }

    /// The same filter in another view, without the fields that would lead back to this one.
    pub(super) fn in_view(&self, view: View) -> Self {
        let mut other = Self { view, ..self.clone() };
        if view != View::All {
            other.kind.clear();
            if is_program(&self.person) != (view == View::Programs) {
                other.person.clear();
            }
        }
        other
    }

    pub(super) fn query(&self) -> String {
        let fields = [
            ("view", self.view_names().0),
            ("type", self.kind.as_str()),
            ("person", self.person.as_str()),
            ("task", self.task.as_str()),
            ("from", self.from.as_str()),
            ("to", self.to.as_str()),
        ];
        let given = fields.into_iter().filter(|(_, value)| !value.is_empty());
        given.map(|(name, value)| format!("{name}={}", encoded(value))).collect::<Vec<_>>().join("&")
    }

    /// The names of a task, once [`Self::read_names`] has had one of its events.
    pub(super) fn names_of(&self, task: TaskId) -> Option<&TaskNames> {
        self.names.get(&task)
    }

    pub(super) async fn read_names(
        &mut self,
        service: &Service,
        caller: &Caller,
        records: &[Record],
    ) -> Result<(), ServiceError> {
        let tasks = records.iter().filter_map(task_of);
        let unknown: BTreeSet<TaskId> = tasks.filter(|task| !self.names.contains_key(task)).collect();
        if !unknown.is_empty() {
            self.names.extend(service.audit_service().task_names(caller, unknown).await?);
        }
        Ok(())
    }

    /// Keeps the records that match, in their order.
    pub(super) async fn select(
        &mut self,
        service: &Service,
        caller: &Caller,
        mut records: Vec<Record>,
    ) -> Result<Vec<Record>, ServiceError> {
        records.retain(|record| self.admits(record));
        if !self.task.is_empty() {
            self.read_names(service, caller, &records).await?;
            let matches = |task: TaskId| {
                task.to_string() == self.task || self.names_of(task).is_some_and(|it| it.contains(&self.task))
            };
            records.retain(|record| task_of(record).is_some_and(matches));
        }
        Ok(records)
    }

    /// Whether a record matches all fields but `task`.
    fn admits(&self, record: &Record) -> bool {
        let at = record.header.at;
        let is_action = || may_be_action(record) && sentence(record, &data_of(record)).is_some();
        (self.kind.is_empty() || record.event.name() == self.kind)
            && (self.person.is_empty() || actor_of(record) == self.person)
            && self.start.is_none_or(|start| start <= at)
            && self.end.is_none_or(|end| at < end)
            && match self.view {
                View::People => !is_program(actor_of(record)) && is_action(),
                View::Programs => is_program(actor_of(record)) && is_action(),
                View::All => true,
            }
    }
}

fn data_of(record: &Record) -> serde_json::Value {
    AuditEvent::of(record, "").data
}

/// The task that an event is about. Reads of output, incidents and legal holds name one without being in its stream.
pub(super) fn task_of(record: &Record) -> Option<TaskId> {
    record.event.task().or_else(|| task_in(&data_of(record))?.parse().ok())
}
