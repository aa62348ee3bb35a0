//! The handler for the list of what needs a person.

use std::cmp::Reverse;

use actix_web::HttpResponse;
use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::TaskId;
use escapement_domain::monitoring::ledger::Entry;
use escapement_responses::ledger::LedgerItem;
use escapement_responses::open_problems::{AffectedTask, OpenProblem, OpenProblemPage, ProblemRemedy};
use escapement_service::Caller;
use escapement_service::monitoring::problems;

use crate::cursor::Listing;
use crate::handlers::tasks::ledger::item;
use crate::openapi::parameters::{Paging, ReadConsistency};
use crate::request::{Call, HandlerResult};

/// The tasks that one problem names.
const TASKS_MAX: usize = 20;
/// The recently failed tasks, and the recently late ones.
const RECENT_MAX: usize = 100;
/// The part of a problem's key that fits into a cursor.
const KEY_CHARS_MAX: usize = 200;

/// A text that sorts as the list does, and stays the same while other problems come and go.
fn position(problem: &problems::Problem) -> String {
    let key = String::from_iter(problem.key.chars().take(KEY_CHARS_MAX));
    format!("{:02} {:020} {key}", problem.kind as u8, problem.since.0)
}

fn open_problem(call: &Call, caller: &Caller, problem: problems::Problem) -> OpenProblem {
    let named = |task: &TaskId| {
        let name = call.service.visible_name(caller, *task)?;
        Some(AffectedTask { id: task.to_string(), name })
    };
    let remedy = |it: problems::Remedy| ProblemRemedy { purpose: it.purpose.into(), command: it.command };
    let occurrence = |entry: &Entry| Some(item(call, caller, *problem.tasks.first()?, entry));
    OpenProblem {
        kind: problem.kind.name().into(),
        since: problem.since.to_string(),
        tasks: problem.tasks.iter().take(TASKS_MAX).filter_map(named).collect(),
        task_count: problem.tasks.len(),
        execution_id: problem.execution.map(|id| id.to_string()),
        occurrences: problem.occurrences.iter().filter_map(occurrence).collect(),
        is_recovered: problem.is_recovered,
        subject: problem.subject,
        cause: problem.cause,
        remedies: problem.remedies.into_iter().map(remedy).collect(),
    }
}

fn newest(call: &Call, caller: &Caller, mut entries: Vec<(TaskId, Entry)>) -> Vec<LedgerItem> {
    entries.shared_sort_by_key(|(_, entry)| Reverse(entry.at));
    entries.iter().take(RECENT_MAX).map(|(task, entry)| item(call, caller, *task, entry)).collect()
}

/// Lists what needs a person: the open problems that the caller may see, each with its cause and its remedies.
#[utoipa::path(
    get, path = "/api/problems", operation_id = "list_problems", tag = "tasks",
    params(Paging, ReadConsistency),
    responses(
        (status = 200, description = "A page, with the health of the whole list", body = OpenProblemPage),
        (status = 503, description = "The ledger is catching up, so the health is unknown"),
    )
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("problems", caller.tenant()).page(&mut parameters);
    parameters.finish()?;

    let found = call.service.problem_service().problems(&caller).await?;
    let healthy = found.is_healthy();
    let total = found.items.len();
    let listed = page.of(found.items, position).map(|problem| open_problem(&call, &caller, problem));
    Ok(HttpResponse::Ok().json(OpenProblemPage {
        healthy,
        total,
        is_partial: found.is_partial,
        items: listed.items,
        next_cursor: listed.next_cursor,
        recently_failed: newest(&call, &caller, found.recently_failed),
        recently_late: newest(&call, &caller, found.recently_late),
    }))
}
