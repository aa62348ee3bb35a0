//! The audit page: a tenant's events, newest first.

use askama::Template;
use escapement_audit::json::AuditEvent;
use escapement_domain::record::Record;
use escapement_service::read_models::EventQuery;

use super::csv::pages;
use super::formatting::{DisplayTime, counted};
use super::frame::{Frame, Page, PageError, Visitor, encoded};

/// Events per page, and events read per batch to find them.
const ROWS: usize = 50;
const BATCH_SIZE: usize = 500;
/// Maximum batches per page. Rare event types are found on later pages.
const BATCHES_MAX: usize = 20;

/// The same columns as `escapement audit export`.
const CSV_HEAD: &str = "seq,log_index,at,tenant,actor,correlation_id,type,data,hash,previous_hash";

#[derive(Template)]
#[template(path = "audit.html")]
struct AuditPage {
    frame: Frame,
    headline: String,
    kind: String,
    events: Vec<EventLine>,
    older: Option<String>,
    csv: String,
}

struct EventLine {
    seq: u64,
    at: DisplayTime,
    kind: &'static str,
    /// The affected task, if any, and the page with details.
    task: Option<(String, String)>,
    actor: String,
    data: String,
    hash: String,
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let kind = parameters.text("type").unwrap_or_default();
    let before = parameters.number("before", 0..=u64::MAX);
    parameters.finish()?;
    // Make a linearizable read first, and only then consult local state.
    read(&visitor, 0, 0).await?;
    visitor.call.service.audit_service().note_read(&visitor.caller, visitor.caller.tenant(), "events");
    let last = visitor.call.service.audit_service().last_event(visitor.caller.tenant());
    let mut end = before.unwrap_or(last + 1).min(last + 1);
    let mut events = Vec::new();
    for _ in 0..BATCHES_MAX {
        if end <= 1 || events.len() >= ROWS {
            break;
        }
        let begin = end.saturating_sub(BATCH_SIZE as u64).max(1);
        let found = read(&visitor, begin - 1, end).await?;
        let matching = found.iter().rev().filter(|record| kind.is_empty() || record.event.name() == kind);
        for record in matching {
            if events.len() == ROWS {
                break;
            }
            end = record.header.sequence;
            events.push(line(record, &visitor));
        }
        if events.len() < ROWS {
            end = begin;
        }
    }
    let query = if kind.is_empty() { String::new() } else { format!("type={kind}&") };
    let page = AuditPage {
        csv: format!("/audit/csv?type={}", encoded(&kind)),
        frame: Frame::new("Audit", "Audit", &visitor),
        headline: counted(usize::try_from(last).unwrap_or(usize::MAX), "event", "events in the hash chain"),
        kind,
        events,
        older: (end > 1).then(|| format!("/audit?{query}before={end}")),
    };
    Ok(visitor.show(&page))
}

/// Exports all events, or those of one type, oldest first.
pub(crate) async fn csv(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let kind = parameters.text("type").unwrap_or_default();
    parameters.finish()?;
    let service = visitor.call.service.clone();
    let caller = visitor.caller;
    service.audit_service().note_read(&caller, caller.tenant(), "events");
    let read = move |after: u64| {
        let service = service.clone();
        let caller = caller.clone();
        let kind = kind.clone();
        async move {
            let query = EventQuery { after, limit: BATCH_SIZE, from: None, to: None };
            let page = service.audit_service().audit_events(&caller, None, None, &query).await?;
            let matching = page.records.iter().filter(|one| kind.is_empty() || one.event.name() == kind);
            let rows = matching.map(|record| cells(AuditEvent::of(record, caller.tenant())));
            Ok((rows.collect(), page.next))
        }
    };
    pages("audit", CSV_HEAD, 0, read).await
}

fn cells(event: AuditEvent) -> Vec<String> {
    vec![
        event.seq.to_string(),
        event.log_index.to_string(),
        event.at,
        event.tenant,
        event.actor,
        event.correlation_id,
        event.kind.to_owned(),
        event.data.to_string(),
        event.hash,
        event.previous_hash,
    ]
}

async fn read(visitor: &Visitor, after: u64, end: u64) -> Result<Vec<Record>, PageError> {
    let limit = usize::try_from(end.saturating_sub(after + 1)).unwrap_or(BATCH_SIZE).clamp(1, BATCH_SIZE);
    let query = EventQuery { after, limit, from: None, to: None };
    let page = visitor.call.service.audit_service().audit_events(&visitor.caller, None, None, &query).await?;
    Ok(page.records.into_iter().filter(|record| record.header.sequence < end).collect())
}

fn line(record: &Record, visitor: &Visitor) -> EventLine {
    let tenant = visitor.caller.tenant();
    let event = AuditEvent::of(record, tenant);
    let task = record.event.task().map(|task| {
        let name = visitor.call.service.workflow_service().task_name(tenant, task);
        let page = record
            .event
            .execution()
            .map_or_else(|| format!("/tasks/{task}"), |execution| format!("/executions/{execution}"));
        (name.unwrap_or_else(|| task.to_string()), page)
    });
    EventLine {
        seq: event.seq,
        at: visitor.zone.day(record.header.at),
        kind: event.kind,
        task,
        actor: event.actor,
        data: format!("{:#}", event.data),
        hash: event.hash,
    }
}
