//! The incidents of agents that are offline, duplicated or blocked, of attempts that are out of contact, and of declined jobs.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::hosts::AgentEvent;
use escapement_domain::hosts::instance::InstanceFact;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::incident::{Detail, IncidentKind, Subject};
use escapement_domain::placement::lease::LeaseEvent;

use super::{RECOVERED, Translator};

/// The event types that start and end these incidents, besides the failures and successes that are always read.
pub(super) const EVENT_TYPES: [&str; 14] = [
    "AgentOffline",
    "AgentOnline",
    "AgentRevoked",
    "AgentStarted",
    "AgentDuplicated",
    "AgentUnique",
    "AgentBlocked",
    "AgentUnblocked",
    "AttemptUnreachable",
    "AttemptReachable",
    "TaskRetry",
    "TaskRequeued",
    "TaskCancelled",
    "TaskDeclined",
];

fn of_attempt(task: TaskId, execution: ExecutionId) -> Subject {
    Subject { part: execution.to_string().into(), ..Subject::of_task(task, IncidentKind::Unreachable(Since)) }
}

impl Translator<'_> {
    pub(super) fn read_agent(&mut self, record: &Record, event: &AgentEvent) {
        let named = |name: &Arc<str>| Detail { name: name.clone(), ..self.detail(record) };
        let of_agent = |name: &Arc<str>| Subject::named(IncidentKind::Agent(Since), name.clone());
        let (subject, detail, is_start) = match event {
            AgentEvent::Connection { name, is_online } => (of_agent(name), named(name), !is_online),
            AgentEvent::Revoked { name } => {
                let detail = named(name);
                self.clear_instance_incidents(record, name);
                (of_agent(name), detail, false)
            }
            AgentEvent::Instance { name, fact, .. } => {
                let (kind, is_start) = match fact {
                    InstanceFact::Duplicated(_) => (IncidentKind::Duplicate(Since), true),
                    InstanceFact::Unique => (IncidentKind::Duplicate(Since), false),
                    InstanceFact::Obstacle(obstacle) => (IncidentKind::Blocked(Since), obstacle.is_some()),
                    InstanceFact::Started(None) => return self.clear_instance_incidents(record, name),
                    _ => return,
                };
                (Subject::named(kind, name.clone()), named(name), is_start)
            }
            // The incident of its host stands for it.
            AgentEvent::Contact { name, is_reachable: false, .. }
                if self.has_incident(&of_agent(name)) && !self.rule.notifies_on("AttemptUnreachable") =>
            {
                return;
            }
            AgentEvent::Contact { task, execution, is_reachable, .. } => {
                (of_attempt(*task, *execution), self.detail(record), !is_reachable)
            }
            AgentEvent::Joined { name, .. } | AgentEvent::Labelled { name, .. } => {
                let detail = named(name);
                return self.notice(record, Some(detail));
            }
            _ => return,
        };
        self.read_condition(record, subject, detail, is_start);
    }

    /// A rule that reports lost attempts, as the default one does, also reports the conditions that endanger work.
    pub(super) fn reports_condition(&self, event: &str) -> bool {
        self.rule.notifies_on(event) || self.rule.notifies_on("TaskLost")
    }

    /// Opens or resolves the incident of such a condition.
    pub(super) fn read_condition(
        &mut self,
        record: &Record,
        subject: Subject,
        detail: Detail,
        is_start: bool,
    ) {
        if is_start {
            if self.reports_condition(&detail.event) {
                self.problem(record, subject, detail, true);
            }
        } else if self.has_incident(&subject) {
            let is_selected = self.rule.notifies_on(&detail.event) || self.rule.notifies_on(RECOVERED);
            self.clear(record, subject, detail, is_selected);
        } else {
            self.notice(record, Some(detail));
        }
    }

    /// An agent that is revoked or downgraded no longer reports on its instances.
    fn clear_instance_incidents(&mut self, record: &Record, name: &Arc<str>) {
        for kind in [IncidentKind::Duplicate(Since), IncidentKind::Blocked(Since)] {
            let subject = Subject::named(kind, name.clone());
            if self.has_incident(&subject) {
                let detail = Detail { name: name.clone(), ..self.detail(record) };
                self.clear(record, subject, detail, false);
            }
        }
    }

    /// An unreachable attempt can end without being reachable first, for example by a late result.
    pub(super) fn read_end_of_attempt(&mut self, record: &Record) {
        let (Event::TaskCompleted { task, execution, .. }
        | Event::TaskFailed { task, execution, .. }
        | Event::TaskTimedOut { task, execution, .. }
        | Event::TaskLost { task, execution, .. }
        | Event::TaskCancelled { task, execution, .. }
        | Event::TaskRetry { task, execution, .. }
        | Event::TaskRequeued { task, execution, .. }) = &record.event
        else {
            return;
        };
        let subject = of_attempt(*task, *execution);
        if self.has_incident(&subject) {
            let reason = "the unreachable attempt has ended".into();
            let detail = Detail { event: "IncidentResolved".into(), reason, ..self.detail(record) };
            let announce = self.rule.notifies_on("AttemptReachable") || self.rule.notifies_on(RECOVERED);
            self.clear(record, subject, detail, announce);
        }
    }

    /// Follows the jobs that workers keep handing back. Returns whether the event means nothing else.
    pub(super) fn read_declined(&mut self, record: &Record) -> bool {
        let Some(task) = record.event.task().filter(|_| record.event.execution().is_some()) else {
            return false;
        };
        let subject = Subject::of_task(task, IncidentKind::Declined(Since));
        if let Some((LeaseEvent::Declined(_), ..)) = record.event.lease_event() {
            self.read_condition(record, subject, self.detail(record), true);
            return true;
        }

        if self.has_incident(&subject)
            && !self.service.deps.replica.read(|state| state.has_declined_jobs(record.header.tenant, task))
        {
            let reason = "the jobs that workers handed back have ended".into();
            let detail = Detail { event: "IncidentResolved".into(), reason, ..self.detail(record) };
            self.read_condition(record, subject, detail, false);
        }
        false
    }
}
