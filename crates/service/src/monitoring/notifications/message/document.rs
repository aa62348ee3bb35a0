//! Renders a message as JSON, for programs.

use serde_json::{Value, json};

use super::{Detail, Message, Phase, Subject, shortened};

impl Message {
    /// The message as JSON text of at most `max_bytes`. The fields that identify the message are never cut, so
    /// the limit must leave about 2 KiB for them.
    pub(crate) fn document_within(&self, max_bytes: usize) -> String {
        self.render_to_fit(|detail| self.document(detail).to_string(), |text| text.len() <= max_bytes)
    }

    /// The message as JSON.
    pub(in crate::monitoring::notifications) fn document(&self, detail: &Detail) -> Value {
        let detailed = &self.subjects[..self.subjects.len().min(detail.subjects)];
        let listed = self.all_subjects().skip(detailed.len()).take(detail.more_subjects);
        let phase = match self.phase {
            Phase::Notice => "notice",
            Phase::Opened => "opened",
            Phase::Escalated => "escalated",
            Phase::Reminder => "reminder",
            Phase::Resolved => "resolved",
        };
        let mut document = json!({
            "notification": self.notification,
            "tenant": self.tenant,
            "event": self.event,
            "phase": phase,
            "at": self.at.to_string(),
            "title": self.title(),
            "notes": self.notes.iter().map(|note| shortened(note, detail.reason_bytes)).collect::<Vec<_>>(),
            "count": self.count,
            "truncated": *detail != Detail::FULL,
        });
        document["subjects"] =
            detailed.iter().map(|subject| self.subject_document(subject, detail)).collect();
        document["more_subjects"] = listed.map(|subject| compact_document(subject, detail)).collect();
        if self.report.is_some() {
            document["report"] = self.text_with(detail).into();
        }
        document
    }

    fn subject_document(&self, subject: &Subject, detail: &Detail) -> Value {
        let incident = subject.incident.as_ref();
        let mut document = json!({
            "task_id": subject.task.map(|task| task.to_string()),
            "task_name": subject.name,
            "labels": if detail.has_labels { json!(subject.labels) } else { json!({}) },
            "execution_id": subject.execution.map(|execution| execution.to_string()),
            "scheduled_at": subject.scheduled_at.map(|at| at.to_string()),
            "attempts": subject.attempts,
            "output": detail.output(subject),
            "failures_in_a_row": self.failures_of(subject),
            "failing_since": subject.since.map(|at| at.to_string()),
            "next_fire_at": subject.next_fire_at.map(|at| at.to_string()),
            "url": subject.url,
            "acknowledge_url": subject.acknowledge_url,
            "incident": incident.map(|incident| json!({ "number": incident.number, "kind": incident.kind })),
        });
        if let Some(rule) = &subject.alert_rule {
            document["alert_rule"] = rule.as_str().into();
        }
        with_error(document, subject, detail.reason_bytes)
    }
}

fn compact_document(subject: &Subject, detail: &Detail) -> Value {
    let document = json!({
        "task_id": subject.task.map(|task| task.to_string()),
        "task_name": subject.name,
        "incident": subject.incident.as_ref().map(|incident| json!({ "number": incident.number })),
    });
    with_error(document, subject, detail.more_reason_bytes)
}

/// Adds `error`. Programs recognize an escalation by that field, so the problem's own reason is then `cause`.
fn with_error(mut document: Value, subject: &Subject, max_bytes: usize) -> Value {
    let field = |text: &str| if text.is_empty() { Value::Null } else { shortened(text, max_bytes).into() };
    document["error"] = field(subject.escalation.as_ref().unwrap_or(&subject.reason));
    if subject.escalation.is_some() {
        document["cause"] = field(&subject.reason);
    }
    document
}
