//! The dashboard: HTML pages that work without JavaScript and update live with it.
//!
//! Each page makes the same service calls as an API client, as the signed-in user. Invariants: user input is
//! escaped by the templates; a page loads nothing that this server does not serve; every change is a
//! same-site form submission. Does not contain: data that the API does not expose.

mod acknowledge;
mod alerts;
mod api_viewer;
mod approvals;
mod artifacts;
mod audit;
mod chain;
mod cluster;
mod csv;
mod differences;
mod formatting;
mod frame;
mod hooks;
mod hosts;
mod limits;
mod live;
mod monitor;
mod notifications;
mod now;
mod output;
#[cfg(feature = "oidc")]
mod provider_sign_in;
mod report;
mod run_form;
mod run_steps;
mod runs;
mod session;
mod strip;
mod task_fields;
mod task_form;
mod task_history;
mod task_steps;
mod tasks;
mod test_results;
mod time_line;
mod week;
mod why;
mod zone;

use actix_web::http::Method;
use actix_web::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use actix_web::{HttpRequest, HttpResponse, web};
use escapement_security::Permission::{
    Audit, AuditAllTenants, ChangeTasks, CreateTasks, DrainAgents, ManageCluster, ManageNotifications,
    ManageQueues, OperateTasks, Read, ReadAgents,
};

use super::access::{Access, Requirement, session};
use super::router::{Address, BODY_BYTES_MAX, Entry};

pub(super) use frame::refusal;
pub(super) use live::OpenPages;
pub use session::OnceLink;
pub(super) use session::{home, sign_in_refusal, token_in};

/// The entry of a page.
macro_rules! page {
    ($method:ident $pattern:literal, $handler:path, $access:expr) => {
        Entry {
            address: Address::Page(Method::$method, $pattern),
            access: $access,
            body_bytes_max: BODY_BYTES_MAX,
            handler: |route| route.to($handler),
        }
    };
}

const AUDIT: Access = Access::Session(Requirement::Either(Audit, AuditAllTenants));
const CLUSTER: Access = Access::Session(Requirement::Either(Read, ManageCluster));

/// The dashboard's part of the [route table](super::routes). `/` is among the operations of the API.
pub(crate) static PAGES: &[Entry] = &[
    page!(GET "/assets/{name}", asset, Access::PublicPage),
    page!(GET "/sign-in", session::home, Access::OptionalSession),
    page!(POST "/sign-in", session::sign_in, Access::PublicPage),
    #[cfg(feature = "oidc")]
    page!(GET "/sign-in/provider", provider_sign_in::begin, Access::PublicPage),
    #[cfg(feature = "oidc")]
    page!(GET "/sign-in/callback", provider_sign_in::finish, Access::PublicPage),
    page!(POST "/sign-out", session::sign_out, Access::PublicPage),
    page!(GET "/live", live::live, session(Read)),
    page!(POST "/zone", zone::keep, Access::Session(Requirement::Nothing)),
    page!(GET "/tasks", tasks::list, session(Read)),
    page!(GET "/tasks/new", task_form::new, session(CreateTasks)),
    page!(POST "/tasks/new", task_form::create, session(CreateTasks)),
    page!(GET "/tasks/csv", tasks::csv, session(Read)),
    page!(GET "/tasks/{id}", tasks::show, session(Read)),
    page!(GET "/tasks/{id}/edit", task_form::edit, session(ChangeTasks)),
    page!(POST "/tasks/{id}/edit", task_form::save, session(ChangeTasks)),
    page!(GET "/tasks/{id}/history", task_history::show, session(Read)),
    page!(GET "/tasks/{id}/tests", test_results::of_task, session(Read)),
    page!(GET "/executions/{id}/tests", test_results::of_execution, session(Read)),
    page!(GET "/tasks/{id}/run", run_form::show, session(OperateTasks)),
    page!(POST "/tasks/{id}/run", run_form::start, session(OperateTasks)),
    page!(POST "/tasks/{id}/pause", tasks::pause, session(OperateTasks)),
    page!(POST "/tasks/{id}/resume", tasks::resume, session(OperateTasks)),
    page!(GET "/runs/csv", runs::csv, session(Read)),
    page!(GET "/executions/{id}", runs::show, session(Read)),
    page!(GET "/executions/{id}/artifacts", artifacts::list, session(Read)),
    page!(GET "/executions/{id}/artifacts/content", artifacts::download, session(Read)),
    // Notifications that were already sent link to this address.
    page!(GET "/runs/{id}", runs::show, session(Read)),
    page!(POST "/executions/{id}/retry", runs::retry, session(OperateTasks)),
    page!(POST "/executions/{id}/steps/{step}/retry", run_steps::retry_from, session(OperateTasks)),
    page!(POST "/executions/{id}/cancel", runs::cancel, session(OperateTasks)),
    page!(POST "/runs/{id}/retry", runs::retry, session(OperateTasks)),
    page!(POST "/runs/{id}/cancel", runs::cancel, session(OperateTasks)),
    page!(GET "/approvals", approvals::list, session(Read)),
    page!(GET "/approvals/{id}", approvals::show, session(Read)),
    page!(POST "/approvals/{id}/approve", approvals::approve, session(Read)),
    page!(POST "/approvals/{id}/reject", approvals::reject, session(Read)),
    page!(GET "/timeline", time_line::show, session(Read)),
    page!(GET "/timeline/week/csv", week::csv, session(Read)),
    page!(GET "/report", report::show, session(Read)),
    page!(GET "/report/csv", report::csv, session(Read)),
    page!(GET "/limits", limits::show, session(Read)),
    page!(GET "/limits/csv", limits::csv, session(Read)),
    page!(POST "/limits/queue/{name}/{change}", limits::change_queue, session(ManageQueues)),
    page!(POST "/limits/breaker/{name}/{change}", limits::change_breaker, session(ManageQueues)),
    page!(GET "/audit", audit::show, AUDIT),
    page!(GET "/audit/csv", audit::csv, AUDIT),
    page!(GET "/alerts", alerts::show, session(Read)),
    page!(GET "/alerts/csv", alerts::csv, session(Read)),
    page!(GET "/hosts", hosts::show, session(ReadAgents)),
    page!(POST "/hosts/{name}/drain", hosts::drain, session(DrainAgents)),
    page!(POST "/hosts/{name}/undrain", hosts::undrain, session(DrainAgents)),
    page!(GET "/hooks", hooks::show, session(Read)),
    page!(GET "/notifications", notifications::show, session(Read)),
    page!(GET "/notifications/csv", notifications::csv, session(Read)),
    page!(POST "/notifications/{name}/test", notifications::test, session(ManageNotifications)),
    page!(POST "/notifications/{name}/{id}/acknowledge", notifications::acknowledge, session(OperateTasks)),
    page!(POST "/notifications/{name}/incidents/{number}/acknowledge", notifications::acknowledge_incident, session(OperateTasks)),
    page!(POST "/notifications/{name}/undelivered/resend", notifications::resend_all, session(ManageNotifications)),
    page!(POST "/notifications/{name}/undelivered/{number}/resend", notifications::resend_one, session(ManageNotifications)),
    page!(POST "/notifications/{name}/undelivered/discard", notifications::discard_all, session(ManageNotifications)),
    page!(POST "/notifications/{name}/undelivered/{number}/discard", notifications::discard_one, session(ManageNotifications)),
    page!(GET "/acknowledge/{key}", acknowledge::show, Access::PublicPage),
    page!(POST "/acknowledge/{key}", acknowledge::send, Access::PublicPage),
    page!(GET "/cluster", cluster::show, CLUSTER),
    page!(GET "/cluster/csv", cluster::csv, CLUSTER),
    page!(GET "/docs", api_viewer::open, Access::PublicPage),
    page!(GET "/docs/{name}", api_viewer::file, Access::PublicPage),
];

/// Static assets with their content types.
const ASSETS: [(&str, &str, &str); 2] = [
    ("style.css", "text/css; charset=utf-8", include_str!("templates/style.css")),
    ("dashboard.js", "text/javascript; charset=utf-8", include_str!("templates/dashboard.js")),
];

async fn asset(request: HttpRequest, name: web::Path<String>) -> HttpResponse {
    let found = ASSETS.iter().find(|(known, ..)| *known == name.as_str());
    let Some((_, kind, text)) = found else { return HttpResponse::NotFound().finish() };
    let mut response = HttpResponse::Ok();
    response.insert_header((CONTENT_TYPE, *kind)).insert_header((CACHE_CONTROL, "public, max-age=300"));
    frame::compressed(response, request.headers(), web::Bytes::from_static(text.as_bytes()))
}
