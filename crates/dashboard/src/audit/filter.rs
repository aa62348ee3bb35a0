//! The filters of the audit page and its CSV.

use std::collections::BTreeMap;

use escapement_api::request::Parameters;
use escapement_domain::identifier::TaskId;
use escapement_domain::ledger::Day;
use escapement_domain::record::Record;
use escapement_domain::timestamp::Timestamp;
use escapement_service::{Caller, Service};

use crate::frame::encoded;
use crate::ledger::date;
use crate::zone::Zone;

/// An empty field selects everything.
#[derive(Clone)]
pub(super) struct AuditFilter {
    pub(super) kind: String,
    pub(super) person: String,
    /// A name or an id.
    pub(super) task: String,
    pub(super) from: String,
    pub(super) to: String,
    /// The start of the first date and the end of the last, in the user's zone.
    pub(super) start: Option<Timestamp>,
    pub(super) end: Option<Timestamp>,
    names: BTreeMap<TaskId, String>,
}

impl AuditFilter {
    pub(super) fn read(parameters: &mut Parameters, zone: Zone) -> Self {
        let from = date(parameters, "from");
        let to = date(parameters, "to");
        // Where clocks change at midnight, a day begins at one o'clock.
        let start_of = |day: Day| ["00", "01"].iter().find_map(|hour| zone.read(&format!("{day}T{hour}:00")));
        let mut text = |name| parameters.text(name).unwrap_or_default().trim().to_owned();
        Self {
            kind: text("type"),
            person: text("person"),
            task: text("task"),
            from: from.map(|day| day.to_string()).unwrap_or_default(),
            to: to.map(|day| day.to_string()).unwrap_or_default(),
            start: from.and_then(start_of),
            end: to.and_then(|day| start_of(Day(day.0 + 1))),
            names: BTreeMap::new(),
        }
    }

    pub(super) fn without_type(&self) -> Self {
        Self { kind: String::new(), ..self.clone() }
    }

    pub(super) fn query(&self) -> String {
        let fields = [
            ("type", &self.kind),
            ("person", &self.person),
            ("task", &self.task),
            ("from", &self.from),
            ("to", &self.to),
        ];
        let given = fields.into_iter().filter(|(_, value)| !value.is_empty());
        given.map(|(name, value)| format!("{name}={}", encoded(value))).collect::<Vec<_>>().join("&")
    }

    /// A task's name, also after it was deleted, or else its id.
    pub(super) fn name_of(&mut self, service: &Service, caller: &Caller, task: TaskId) -> String {
        let find = || {
            let name = service.workflow_service().task_name(caller.tenant(), task);
            name.or_else(|| service.task_service().visible_name_of_deleted(caller, task))
                .unwrap_or_else(|| task.to_string())
        };
        self.names.entry(task).or_insert_with(find).clone()
    }

    pub(super) fn admits(&mut self, service: &Service, caller: &Caller, record: &Record) -> bool {
        let at = record.header.at;
        (self.kind.is_empty() || record.event.name() == self.kind)
            && (self.person.is_empty() || *record.header.actor == *self.person)
            && self.start.is_none_or(|start| start <= at)
            && self.end.is_none_or(|end| at < end)
            && (self.task.is_empty()
                || record.event.task().is_some_and(|task| {
                    task.to_string() == self.task || self.name_of(service, caller, task) == self.task
                }))
    }
}
