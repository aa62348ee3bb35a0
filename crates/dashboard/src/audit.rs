//! The audit page: what people did, or all of a tenant's events, newest first.

mod filter;
mod sentence;

use askama::Template;
use escapement_audit::json::AuditEvent;
use escapement_domain::record::Record;
use escapement_service::read_models::EventQuery;

use self::filter::AuditFilter;
use self::sentence::{Sentence, sentence};
use super::csv::pages;
use super::formatting::{DisplayTime, counted};
use super::frame::{Frame, Page, PageError, Visitor};
use super::paging::excerpt;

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
    size: String,
    filter: AuditFilter,
    /// Whether it lists the events of the system too.
    is_all: bool,
    /// The name, the path and the state of each view.
    views: [(&'static str, String, bool); 2],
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
    /// What the actor did, before and after the name of the task.
    action: String,
    details: String,
    data: String,
    hash: String,
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let mut filter = AuditFilter::read(&mut parameters, visitor.zone);
    let is_all = parameters.flag("all") || !filter.kind.is_empty();
    let before = parameters.number("before", 0..=u64::MAX);
    parameters.finish()?;
    // Make a linearizable read first, and only then consult local state.
    read(&visitor, 0, 0).await?;
    visitor.call.service.audit_service().note_read(&visitor.caller, visitor.caller.tenant(), "events");
    let last = visitor.call.service.audit_service().last_event(visitor.caller.tenant());
    let mut end = before.unwrap_or(last + 1).min(last + 1);
    if let Some(from) = filter.end {
        let query = EventQuery { after: 0, limit: 1, from: Some(from), to: None };
        let later =
            visitor.call.service.audit_service().audit_events(&visitor.caller, None, None, &query).await?;
        end = later.records.first().map_or(end, |first| first.header.sequence.min(end));
    }

    let mut events = Vec::new();
    for _ in 0..BATCHES_MAX {
        if end <= 1 || events.len() >= ROWS {
            break;
        }
        let begin = end.saturating_sub(BATCH_SIZE as u64).max(1);
        let found = read(&visitor, begin - 1, end).await?;
        for record in found.iter().rev() {
            if events.len() == ROWS {
                break;
            }
            end = record.header.sequence;
            if filter.admits(&visitor.call.service, &visitor.caller, record) {
                events.extend(line(record, &visitor, &mut filter, is_all));
            }
        }
        if events.len() < ROWS {
            let is_past_start = found.first().is_some_and(|oldest| Some(oldest.header.at) < filter.start);
            end = if is_past_start { 1 } else { begin };
        }
        tokio::task::yield_now().await;
    }

    let query = filter.query();
    let of_people = filter.without_type().query();
    let page = AuditPage {
        csv: format!("/audit/csv?{query}"),
        frame: Frame::new("Audit", "Audit", &visitor),
        size: counted(usize::try_from(last).unwrap_or(usize::MAX), "event", "events in the hash chain"),
        views: [
            ("What people did", format!("/audit?{of_people}"), !is_all),
            ("All events", format!("/audit?all=true&{query}"), is_all),
        ],
        filter,
        is_all,
        events,
        older: (end > 1).then(|| format!("/audit?all={is_all}&before={end}&{query}")),
    };
    Ok(visitor.show(&page))
}

/// Exports all events, or those that the filters select, oldest first.
pub(crate) async fn csv(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let filter = AuditFilter::read(&mut parameters, visitor.zone);
    parameters.finish()?;
    let service = visitor.call.service.clone();
    let caller = visitor.caller;
    service.audit_service().note_read(&caller, caller.tenant(), "events");
    let read = move |after: u64| {
        let service = service.clone();
        let caller = caller.clone();
        let mut filter = filter.clone();
        async move {
            let query = EventQuery { after, limit: BATCH_SIZE, from: None, to: None };
            let page = service.audit_service().audit_events(&caller, None, None, &query).await?;
            let matching = page.records.iter().filter(|one| filter.admits(&service, &caller, one));
            let rows = matching.map(|record| cells(AuditEvent::of(record, caller.tenant())));
            let rows = rows.collect();
            Ok((rows, page.next))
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

/// `None` if only the actions of people are wanted, and the event is none.
fn line(record: &Record, visitor: &Visitor, filter: &mut AuditFilter, is_all: bool) -> Option<EventLine> {
    if !is_all && record.header.actor.is_empty() {
        return None;
    }
    let event = AuditEvent::of(record, visitor.caller.tenant());
    let Sentence { action, details } =
        if is_all { Sentence::default() } else { sentence(record, &event.data)? };
    let task = record.event.task().map(|task| {
        let page = record
            .event
            .execution()
            .map_or_else(|| format!("/tasks/{task}"), |execution| format!("/executions/{execution}"));
        (filter.name_of(&visitor.call.service, &visitor.caller, task), page)
    });
    Some(EventLine {
        seq: event.seq,
        at: visitor.zone.day(record.header.at),
        kind: event.kind,
        task,
        actor: event.actor,
        action,
        details: excerpt(visitor.zone.localize(&details)),
        data: format!("{:#}", event.data),
        hash: event.hash,
    })
}
