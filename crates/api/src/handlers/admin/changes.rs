//! Handlers for the changes of tasks and settings.

use actix_web::HttpResponse;
use escapement_domain::tasks::change::Subject;
use escapement_responses::List;
use escapement_responses::changes::{RecordedChange, Undo};
use escapement_service::admin::changes::UndoOptions;

use crate::cursor::Listing;
use crate::openapi::parameters::{Paging, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// The maximum number of changes in a page, because they can have whole definitions.
const PAGE_MAX: usize = 100;

fn subject(text: &str) -> Result<Subject, String> {
    Subject::parse(text)
        .ok_or_else(|| "expected KIND/NAME, such as pool/db, limit/label/team=qa or task/ID".into())
}

fn no_such_change() -> Problem {
    Problem::not_found("there is no such change or part of it, or its events have been pruned")
}

fn id_in(call: &Call) -> Result<u64, Problem> {
    call.segment("change").parse().map_err(|_| no_such_change())
}

/// Lists who changed tasks and settings, newest first, and at most 100 in a page.
#[utoipa::path(
    get, path = "/api/changes", operation_id = "list_changes", tag = "tasks",
    params(
        ("of" = Option<String>, Query, description = "Only this task or setting, such as `pool/db` or `task/ID`"),
        Paging,
        ReadConsistency,
    ),
    responses((status = 200, description = "A page of results", body = List<RecordedChange>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let (of, limit) = (parameters.read("of", subject), parameters.limit().min(PAGE_MAX));
    let listing =
        Listing::new("changes", caller.tenant()).filtered(&of.as_ref().map(Subject::key).unwrap_or_default());
    let before = parameters.cursor(|text| listing.position(text).map(u64::from_be_bytes));
    parameters.finish()?;
    let (service, is_whole) = (call.service.change_service(), of.is_some());
    let page = service.changes(&caller, of, before, limit).await?;
    let items: Vec<_> =
        page.items.iter().map(|change| RecordedChange::of(service, &caller, change, is_whole)).collect();
    Ok(HttpResponse::Ok()
        .json(List { items, next_cursor: page.next.map(|next| listing.cursor(&next.to_be_bytes())) }))
}

/// Returns a change, with the values before and after it.
#[utoipa::path(
    get, path = "/api/changes/{change}", operation_id = "get_change", tag = "tasks",
    params(("change" = u64, Path, description = "The change's id"), ReadConsistency),
    responses((status = 200, description = "The change", body = RecordedChange), (status = 404, description = "Not found"))
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let change =
        call.service.change_service().change(&caller, id_in(&call)?).await?.ok_or_else(no_such_change)?;
    let (service, own) = (call.service.clone(), caller.clone());
    let shown = call
        .service
        .compute(&caller, move || RecordedChange::of(service.change_service(), &own, &change, true))
        .await;
    Ok(HttpResponse::Ok().json(shown))
}

/// Returns tasks and settings to their values before a change, which needs the right to change each. Tasks are reverted
/// atomically. The request can be repeated.
#[utoipa::path(
    post, path = "/api/changes/{change}/undo", operation_id = "undo_change", tag = "tasks",
    params(
        ("change" = u64, Path, description = "The change's id"),
        ("dry_run" = Option<bool>, Query, description = "Change nothing"),
        ("force" = Option<bool>, Query, description = "Overwrite later changes"),
        ("backfill" = Option<bool>, Query, description = "Run the occurrences that the change has suppressed"),
        ("only" = Option<String>, Query, description = "Only this part, such as `pool/db`"),
    ),
    responses(
        (status = 200, description = "What was reverted", body = Undo),
        (status = 404, description = "Not found"),
        (status = 409, description = "A part has changed again since"),
        (status = 422, description = "An earlier value is no longer valid"),
    )
)]
pub(crate) async fn undo(call: Call, body: Content) -> HandlerResult {
    let (mut parameters, mut options) = (call.parameters()?, UndoOptions::default());
    options.is_dry = parameters.flag("dry_run");
    options.is_forced = parameters.flag("force");
    options.backfills = parameters.flag("backfill");
    options.only = parameters.read("only", subject);
    parameters.finish()?;
    call.no_content(&body)?;
    let (caller, service) = (call.writer(None)?, call.service.change_service());
    let roles = call.shared().map(|shared| shared.admission.roles()).unwrap_or_default();
    let undone = service.undo(&caller, id_in(&call)?, &options, &roles).await?.ok_or_else(no_such_change)?;
    Ok(HttpResponse::Ok().json(Undo::of(service, &caller, undone)))
}
