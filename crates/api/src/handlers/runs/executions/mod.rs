//! Handlers for executions.

pub mod artifacts;
pub(crate) mod bulk_operations;
pub(crate) mod dead_letters;
pub(crate) mod follow;
pub(crate) mod search;
pub(crate) mod starts;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use actix_web::http::header::LOCATION;
use actix_web::{HttpRequest, HttpResponse, web};
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Span;
use escapement_domain::executions::state::Status as DomainStatus;
use escapement_formats::json::{Field, Node, Shape, ValidationErrors, read};
use escapement_responses::List;
use escapement_responses::audit::event::ServerSentEvent;
use escapement_responses::causes::FailureCause;
use escapement_responses::delays::DelayExplanation;
use escapement_responses::executions::{Counts, Execution, LogLine, Status, Worker};
use escapement_service::context::read_models::{ExecutionPage, ExecutionQuery, ExecutionRow, OutputCursor};
use escapement_service::runs::executions::corrections::RetryCorrection;
use escapement_service::runs::executions::ending::WAIT_MAX;
use escapement_service::runs::executions::overrides::{CalendarOverride, ExecutionRetry};
use escapement_service::runs::executions::service::LogQuery;
use escapement_service::workers::limits::gate_input::{ExecutionChange, priority};
use escapement_service::{Caller, Consistency};

use crate::cursor::Listing;
use crate::middleware::entry::Shared;
use crate::middleware::revocation::Credential;
use crate::openapi::parameters::{
    ExecutionInPath, ExecutionSearch, IdempotencyKey, Paging, ReadConsistency, WaitForEnd,
};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult, Parameters};

/// Length of an encoded position in a log.
const LOG_POSITION_BYTES: usize = 12;

/// Lists executions, newest first, and by descending number within one scheduled time.
#[utoipa::path(
    get, path = "/api/executions", operation_id = "list_executions", tag = "executions",
    params(
        ("task_id" = Option<String>, Query, description = "Filter by task"),
        ("run_id" = Option<String>, Query, description = "Filter by run"),
        ("host" = Option<String>, Query, description = "Only the executions and steps of this host. A page may be empty and still have a `next_cursor`"),
        ("number" = Option<u64>, Query, description = "With `task_id` alone: the run that has this number"),
        ("id_prefix" = Option<String>, Query, description = "Alone: the executions whose id begins with this, up to `limit`"),
        ("status" = Option<Status>, Query, description = "Filter by status"),
        ("from" = Option<String>, Query, description = "Earliest scheduled time (inclusive)"),
        ("to" = Option<String>, Query, description = "Latest scheduled time (exclusive)"),
        ExecutionSearch,
        Paging,
        ReadConsistency,
    ),
    responses((status = 200, description = "A page of results", body = List<Execution>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let statuses = DomainStatus::ALL.map(|status| (status.name(), status));
    let status = parameters.choice("status", &statuses);
    let run = parameters.id("run_id");
    let (number, ids) =
        (parameters.number("number", 1..=u64::MAX), parameters.read("id_prefix", ids_with_prefix));
    let host = parameters.host();
    let search = parameters.search();
    if search.is_search() && (run.is_some() || host.is_some()) {
        let name = if run.is_some() { "run_id" } else { "host" };
        parameters.refuse(name, format!("`{name}` cannot be combined with `param`, `error` or `cause`"));
    }
    let list = search::list_name(&format!("executions{}", host.as_deref().unwrap_or_default()), &search);
    let (query, listing) = filter(&list, run, status, &mut parameters, &caller);
    let alone = ExecutionQuery {
        task: query.task.filter(|_| number.is_some()),
        ..ExecutionQuery::newest(query.limit)
    };
    let is_filtered = query != alone || host.is_some() || search.is_search();
    if number.is_some() && (is_filtered || query.task.is_none() || ids.is_some()) {
        parameters.refuse("number", "`number` requires `task_id`, and allows no other filter");
    } else if ids.is_some() && is_filtered {
        parameters.refuse("id_prefix", "`id_prefix` allows no other filter");
    }
    parameters.finish()?;
    let service = call.service.execution_service();
    let whole = |items| ExecutionPage { items, next: None };
    let page = match (query.task.zip(number), ids) {
        (Some((task, number)), _) => whole(Vec::from_iter(service.numbered(&caller, task, number).await?)),
        (None, Some(ids)) => whole(service.with_ids(&caller, ids, query.limit).await?),
        (None, None) if let Some(host) = &host => {
            call.service.agent_service().history(&caller, host, &query, &[]).await?
        }
        (None, None) if run.is_some() => service.executions(&caller, &query).await?,
        (None, None) => {
            service.search(&caller, &query.narrow(search, &[]), query.before, query.limit).await?
        }
    };
    Ok(HttpResponse::Ok().json(List {
        items: summarized_responses(&call, &caller, &page.items).await?,
        next_cursor: page.next.map(|next| listing.cursor(&next.0.to_be_bytes())),
    }))
}

fn ids_with_prefix(prefix: &str) -> Result<RangeInclusive<u128>, String> {
    let digits = prefix.replace('-', "");
    let is_valid = (1..=32).contains(&digits.len()) && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    let padded = |digit: &str| {
        u128::from_str_radix(&(digits.clone() + &digit.repeat(32 - digits.len())), 16).unwrap_or(0)
    };
    is_valid.then(|| padded("0")..=padded("f")).ok_or_else(|| "expected the beginning of a UUID".into())
}

/// Lists why an execution or a run has failed, from the first failure. It follows calls.
#[utoipa::path(
    get, path = "/api/executions/{id}/causes", operation_id = "list_failure_causes", tag = "executions",
    params(ExecutionInPath, ReadConsistency),
    responses(
        (status = 200, description = "Up to 50 causes; none if nothing has failed", body = List<FailureCause>),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn causes(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let causes = call.service.execution_service().failure_causes(&caller, call.execution()?).await?;
    let items: Vec<FailureCause> = causes.into_iter().map(FailureCause::from).collect();
    Ok(HttpResponse::Ok().json(List { items, next_cursor: None }))
}

/// Explains where the time of an execution or a run went: what it waited for, and who held that.
#[utoipa::path(
    get, path = "/api/executions/{id}/why", operation_id = "explain_delay", tag = "executions",
    params(ExecutionInPath, ReadConsistency),
    responses((status = 200, description = "The explanation", body = DelayExplanation), (status = 404, description = "Not found"))
)]
pub(crate) async fn why(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let explained = call.service.delay_service().explain_delay(&caller, call.execution()?).await?;
    Ok(HttpResponse::Ok().json(DelayExplanation::from(explained)))
}

/// Reads the filters of an execution list, and returns the query and the list's cursor codec.
pub(crate) fn filter(
    list: &str,
    run: Option<ExecutionId>,
    status: Option<DomainStatus>,
    parameters: &mut Parameters,
    caller: &Caller,
) -> (ExecutionQuery, Listing) {
    let mut query = ExecutionQuery {
        task: parameters.id("task_id"),
        run,
        status,
        from: parameters.instant("from"),
        to: parameters.instant("to"),
        before: None,
        limit: parameters.limit(),
    };
    let filters =
        format!("{:?} {:?} {:?} {:?} {:?}", query.task, query.run, query.status, query.from, query.to);
    let listing = Listing::new(list, caller.tenant()).filtered(&filters);
    query.before = parameters.cursor(|text| listing.position(text).map(u128::from_be_bytes).map(ExecutionId));
    (query, listing)
}

/// Returns an execution.
#[utoipa::path(
    get, path = "/api/executions/{id}", operation_id = "get_execution", tag = "executions",
    params(ExecutionInPath, WaitForEnd, ReadConsistency),
    responses(
        (status = 200, description = "The execution", body = Execution),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let wait = read_wait(&mut parameters);
    parameters.finish()?;
    let row = call.service.execution_service().execution(&caller, call.execution()?).await?;
    let row = await_end(&call, &caller, row, wait).await;

    let mut response = summarized_response(&call, &caller, &row).await?;
    if let Some(usage) = call.service.agent_service().usage_now(&row).await {
        response.running_cpu_seconds = Some(usage.cpu_ms as f64 / 1_000.0);
        response.running_memory_bytes = Some(usage.memory_bytes);
    }
    Ok(HttpResponse::Ok().json(response))
}

pub(crate) fn read_wait(parameters: &mut Parameters) -> Span {
    let within =
        |wait| if wait <= WAIT_MAX { Ok(wait) } else { Err(format!("at most {WAIT_MAX} is allowed")) };
    parameters
        .read("wait", |text| escapement_formats::duration::parse(text).and_then(within))
        .unwrap_or(Span::ZERO)
}

/// A request may have waited for its tenant's move already.
pub(crate) fn wait_left(call: &Call, wait: Span) -> Span {
    Span(wait.0.saturating_sub(u64::try_from(call.waited().as_millis()).unwrap_or(u64::MAX)))
}

/// A caller who loses their credential or a grant meanwhile gets only what it could read at first.
pub(crate) async fn await_end(
    call: &Call,
    caller: &Caller,
    row: Arc<ExecutionRow>,
    wait: Span,
) -> Arc<ExecutionRow> {
    if wait == Span::ZERO {
        return row;
    }
    // A start has taken effect by now, so an error here must not make the client repeat it.
    let ended = call.service.execution_service().await_end(caller, row.clone(), wait_left(call, wait));
    Credential::while_valid(&call.request, ended).await.and_then(Result::ok).unwrap_or(row)
}

/// Changes the priority of a queued execution.
#[utoipa::path(
    patch, path = "/api/executions/{id}", operation_id = "change_execution", tag = "executions",
    params(ExecutionInPath, IdempotencyKey),
    request_body = ExecutionChange,
    responses(
        (status = 200, description = "The execution", body = Execution),
        (status = 409, description = "The execution is not queued"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn change(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let priority = priority(node).map_err(Problem::invalid)?;
    let row = call.service.limit_service().set_priority(&caller, call.execution()?, priority).await?;
    Ok(HttpResponse::Ok().json(execution_response(&call, &caller, &row)))
}

/// Converts an execution, adding what it is currently waiting for.
pub(crate) fn execution_response(call: &Call, caller: &Caller, row: &ExecutionRow) -> Execution {
    let task_name = call.service.visible_name(caller, row.task);
    let open = call.service.execution_service().standing(caller, row.id);
    Execution::of(row, call.service.names_for(caller), task_name, open).with_options(row)
}

/// As [`execution_response`], with the steps of successful runs that did not succeed, and the names of deleted tasks.
async fn summarized_responses(
    call: &Call,
    caller: &Caller,
    rows: &[Arc<ExecutionRow>],
) -> Result<Vec<Execution>, Problem> {
    let summaries = call.service.workflow_service().step_summaries(caller, rows).await?;
    let mut responses = Vec::with_capacity(rows.len());
    let mut deleted_names = BTreeMap::new();
    for (row, summary) in rows.iter().zip(summaries) {
        let mut response = execution_response(call, caller, row);
        response.skipped_steps = summary.skipped;
        response.failed_steps = summary.failed;
        response.missing_watermarks = summary.missing_watermarks;
        if response.task_name.is_none() {
            let look_up = || call.service.task_service().visible_name_of_deleted(caller, row.task);
            response.deleted_task_name = deleted_names.entry(row.task).or_insert_with(look_up).clone();
            tokio::task::coop::consume_budget().await;
        }
        responses.push(response);
    }
    Ok(responses)
}

/// As [`summarized_responses`], for one execution.
pub(crate) async fn summarized_response(
    call: &Call,
    caller: &Caller,
    row: &Arc<ExecutionRow>,
) -> Result<Execution, Problem> {
    Ok(summarized_responses(call, caller, std::slice::from_ref(row)).await?.swap_remove(0))
}

/// As [`execution_response`], for the worker that has leased the execution.
pub(crate) fn job_response(call: &Call, caller: &Caller, row: &ExecutionRow) -> Execution {
    leased_execution(call, caller, row).with_options(row)
}

/// Converts the execution of a lease. The name of its task and its queue state come from the replicated state.
pub(crate) fn leased_execution(call: &Call, caller: &Caller, row: &ExecutionRow) -> Execution {
    let names = call.service.names_for(caller);
    let task_name = names.of_leased_job(row.task);
    Execution::of(row, names, task_name, call.service.execution_service().standing(caller, row.id))
}

/// Lists the output of an execution's attempts. With `follow`, the response is a stream of server-sent
/// events: a `line` event per line, whose id can be sent as `Last-Event-ID` to resume, and an `end` event
/// with the `status` when the execution ends.
#[utoipa::path(
    get, path = "/api/executions/{id}/logs", operation_id = "list_execution_logs", tag = "executions",
    params(
        ExecutionInPath,
        ("attempt" = Option<u32>, Query, description = "Filter by attempt"),
        Paging,
        ("follow" = Option<bool>, Query, description = "Stream output as it is written, until the execution ends"),
        ("Last-Event-ID" = Option<String>, Header, description = "With `follow`: resume after the event with this id"),
    ),
    responses((status = 200, description = "A page, or a stream of events", content((List<LogLine> = "application/json"), (ServerSentEvent = "text/event-stream"))))
)]
pub(crate) async fn logs(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let id = call.execution()?;
    let attempt = parameters.number("attempt", 1..=u64::from(u32::MAX));
    let attempt = attempt.and_then(|attempt| u32::try_from(attempt).ok());
    let follow = parameters.flag("follow");
    if follow && parameters.has("limit") {
        parameters.refuse("limit", "`limit` cannot be used with `follow`");
    }
    let limit = parameters.limit();
    let listing = Listing::new("logs", caller.tenant()).filtered(&format!("{id} {attempt:?}"));
    let after = parameters.cursor(|text| listing.position(text).map(decode_log_position));
    parameters.finish()?;
    if follow {
        let after = follow::last_seen(call.headers(), &listing)?.or(after);
        let followed = call.service.execution_service().follow_execution(&caller, id, attempt, after).await?;
        return Ok(follow::respond(followed, listing));
    }
    let page = call
        .service
        .execution_service()
        .execution_logs(&caller, id, LogQuery { attempt, after, limit })
        .await?;
    Ok(HttpResponse::Ok().json(List {
        items: page.items.into_iter().map(LogLine::from).collect::<Vec<_>>(),
        next_cursor: page.next.map(|next| listing.cursor(&encode_log_position(next))),
    }))
}

pub(crate) fn decode_log_position(bytes: [u8; LOG_POSITION_BYTES]) -> OutputCursor {
    let part = |at: usize| u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
    OutputCursor { attempt: part(0), pack: part(4), line: part(8) }
}

pub(crate) fn encode_log_position(place: OutputCursor) -> [u8; LOG_POSITION_BYTES] {
    let mut bytes = [0; LOG_POSITION_BYTES];
    for (into, part) in bytes.chunks_mut(4).zip([place.attempt, place.pack, place.line]) {
        into.copy_from_slice(&part.to_be_bytes());
    }
    bytes
}

/// Cancels an execution.
#[utoipa::path(
    post, path = "/api/executions/{id}/cancel", operation_id = "cancel_execution", tag = "executions",
    params(ExecutionInPath, ("force" = Option<bool>, Query, description = "Ends its attempts on hosts at once, although they may still be running. Requires the role admin"), IdempotencyKey),
    responses(
        (status = 202, description = "Cancellation was requested", body = Execution),
        (status = 409, description = "The execution has already ended"),
    )
)]
pub(crate) async fn cancel(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let is_forced = parameters.flag("force");
    parameters.finish()?;
    call.no_content(&body)?;
    let (caller, executions, id) = (call.writer(None)?, call.service.execution_service(), call.execution()?);
    let row = if is_forced {
        executions.abandon_execution(&caller, id).await?
    } else {
        executions.cancel_execution(&caller, id).await?
    };
    Ok(HttpResponse::Accepted().json(execution_response(&call, &caller, &row)))
}

/// Reads the body of a retry: its own fields with `read`, and those of its correction.
pub(crate) fn read_retry<T>(
    node: Option<Node<'_>>,
    read: fn(&Field<'_>, &mut ValidationErrors) -> Option<T>,
) -> Result<(Option<T>, RetryCorrection), Problem> {
    let Some(node) = node else { return Ok((None, RetryCorrection::default())) };
    let both = read::document(node, |body, errors| {
        let own = read(body, errors)?;
        Some((Some(own), RetryCorrection::take(&mut body.object(errors)?, errors)))
    });
    both.map_err(Problem::invalid)
}

/// Retries an execution that has ended.
#[utoipa::path(
    post, path = "/api/executions/{id}/retry", operation_id = "retry_execution", tag = "executions",
    params(ExecutionInPath, ("force" = Option<bool>, Query, description = "Runs a step that was skipped by its condition; the audit log records who forced it. Also repeats an occurrence that was made up or resolved"), WaitForEnd, IdempotencyKey),
    request_body = Option<ExecutionRetry>,
    responses(
        (status = 202, description = "The execution is queued again", body = Execution),
        (status = 409, description = "The execution succeeded, has not ended, was skipped by its condition, or was made up or resolved, an enforced calendar forbids it, or its values do not fit its task"),
    )
)]
pub(crate) async fn retry(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let is_forced = parameters.flag("force");
    let wait = read_wait(&mut parameters);
    parameters.finish()?;
    let node = call.content(&body)?.filter(|node| node.shape() != Shape::Null);
    let (retry, correction) = read_retry(node, ExecutionRetry::read)?;
    let reason = retry.and_then(|it| it.override_calendar);
    let caller = call.writer(node.filter(|_| reason.is_some() || !correction.is_empty()))?;

    let service = call.service.overriding_calendars(&caller, reason.as_deref())?;
    let service = service.correcting(correction).await?;
    let row = service.execution_service().retry_execution(&caller, call.execution()?, is_forced).await?;
    let row = await_end(&call, &caller, row, wait).await;
    let location = format!("/api/executions/{}", row.id);
    Ok(HttpResponse::Accepted()
        .insert_header((LOCATION, location))
        .json(summarized_response(&call, &caller, &row).await?))
}

/// Lets a waiting execution, and the tasks that it calls, run despite enforced calendars. It does not lift a hold.
#[utoipa::path(
    post, path = "/api/executions/{id}/override-calendar", operation_id = "override_calendar", tag = "executions",
    params(ExecutionInPath, IdempotencyKey),
    request_body = CalendarOverride,
    responses(
        (status = 200, description = "The execution", body = Execution),
        (status = 404, description = "Not found"),
        (status = 409, description = "The execution has begun or ended, or is a step"),
    )
)]
pub(crate) async fn override_calendar(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let reason = read::document(node, CalendarOverride::read).map_err(Problem::invalid)?.reason;
    let caller = call.writer(Some(node))?;

    let row =
        call.service.execution_service().override_calendars(&caller, call.execution()?, &reason).await?;
    Ok(HttpResponse::Ok().json(execution_response(&call, &caller, &row)))
}

/// Counts executions.
#[utoipa::path(
    get, path = "/api/executions/status", operation_id = "count_executions", tag = "executions",
    responses((status = 200, description = "The counts", body = Counts))
)]
pub(crate) async fn status(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let counts = Counts::from(call.service.execution_service().execution_counts(&caller).await?);
    let pending_timers = call.service.task_service().count_pending_timers(&caller);
    Ok(HttpResponse::Ok().json(Counts { pending_timers, ..counts }))
}

/// Lists workers and their attempts: every node, and the external workers that hold or wait for work.
#[utoipa::path(
    get, path = "/api/workers", operation_id = "list_workers", tag = "executions",
    params(("consistency" = Option<String>, Query, description = "`linearizable`, or `local` to read this node's state, which only includes the idle workers waiting on this node")),
    responses((status = 200, description = "The workers", body = List<Worker>))
)]
pub(crate) async fn workers(call: Call, request: HttpRequest, shared: web::Data<Shared>) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let nodes = call.service.worker_service().workers(&caller).await?;
    let on_other_nodes = match caller.consistency {
        Consistency::Linearizable => shared.forwarder.workers(&call.service, &request).await,
        Consistency::Local => Vec::new(),
    };
    let external = call.service.worker_service().outside_workers(&caller, on_other_nodes).await?;
    let workers = nodes.into_iter().map(Worker::from).chain(external.into_iter().map(Worker::from));
    Ok(HttpResponse::Ok().json(List::whole(workers.collect::<Vec<_>>())))
}
