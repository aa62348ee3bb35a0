//! The dashboard: pages for people, complete without a script, that change by themselves with one.
//!
//! Each page asks the service what a client of the API could ask, as whoever is signed in. Invariants: what users wrote is text,
//! escaped by the templates; a page runs and shows nothing that this program does not serve; what changes something is a form of
//! the same site. Absent on purpose: facts that the API does not tell.

mod acknowledge;
mod alerts;
mod api_viewer;
mod audit;
mod chain;
mod cluster;
mod csv;
mod differences;
mod frame;
mod limits;
mod live;
mod notifications;
mod now;
mod output;
#[cfg(feature = "oidc")]
mod provider_sign_in;
mod report;
mod runs;
mod session;
mod strip;
mod task_fields;
mod task_form;
mod task_history;
mod tasks;
mod time_line;
mod week;
mod why;
mod words;
mod zone;

use actix_web::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use actix_web::web::{ServiceConfig, get, post, resource};
use actix_web::{HttpRequest, HttpResponse, web};

pub(super) use live::OpenPages;
pub use session::OnceLink;
pub(super) use session::{home, token_in};

/// The patterns of the pages, for the labels of metrics. `/` is the API's, too.
pub(super) const PAGES: [&str; 41] = [
    "/assets/{name}",
    "/sign-in",
    "/sign-in/provider",
    "/sign-in/callback",
    "/sign-out",
    "/live",
    "/zone",
    "/tasks",
    "/tasks/new",
    "/tasks/csv",
    "/tasks/{id}",
    "/tasks/{id}/edit",
    "/tasks/{id}/history",
    "/tasks/{id}/run",
    "/tasks/{id}/pause",
    "/tasks/{id}/resume",
    "/runs/csv",
    "/runs/{id}",
    "/runs/{id}/retry",
    "/runs/{id}/cancel",
    "/timeline",
    "/timeline/week/csv",
    "/report",
    "/report/csv",
    "/limits",
    "/limits/csv",
    "/limits/queue/{name}/{change}",
    "/limits/breaker/{name}/{change}",
    "/audit",
    "/audit/csv",
    "/notifications",
    "/notifications/csv",
    "/notifications/{name}/test",
    "/notifications/{name}/{id}/acknowledge",
    "/alerts",
    "/alerts/csv",
    "/acknowledge/{key}",
    "/cluster",
    "/cluster/csv",
    "/docs",
    "/docs/{name}",
];
/// What pages load, with its type.
const ASSETS: [(&str, &str, &str); 2] = [
    ("style.css", "text/css; charset=utf-8", include_str!("templates/style.css")),
    ("dashboard.js", "text/javascript; charset=utf-8", include_str!("templates/dashboard.js")),
];

/// Whether a path is that of a page, or of what pages load or send.
pub(super) fn is_page(path: &str) -> bool {
    let first = path.trim_start_matches('/').split('/').next().unwrap_or_default();
    first != "api" && PAGES.iter().any(|page| page[1..].split('/').next() == Some(first))
}

/// Sets the pages up.
pub(super) fn configure(config: &mut ServiceConfig) {
    #[cfg(feature = "oidc")]
    config
        .service(resource("/sign-in/provider").route(get().to(provider_sign_in::begin)))
        .service(resource("/sign-in/callback").route(get().to(provider_sign_in::finish)));
    config
        .service(resource("/assets/{name}").route(get().to(asset)))
        .service(resource("/sign-in").route(get().to(session::home)).route(post().to(session::sign_in)))
        .service(resource("/sign-out").route(post().to(session::sign_out)))
        .service(resource("/live").route(get().to(live::live)))
        .service(resource("/zone").route(post().to(zone::keep)))
        .service(resource("/tasks").route(get().to(tasks::list)))
        .service(resource("/tasks/new").route(get().to(task_form::new)).route(post().to(task_form::create)))
        .service(resource("/tasks/csv").route(get().to(tasks::csv)))
        .service(resource("/tasks/{id}").route(get().to(tasks::show)))
        .service(
            resource("/tasks/{id}/edit").route(get().to(task_form::edit)).route(post().to(task_form::save)),
        )
        .service(resource("/tasks/{id}/history").route(get().to(task_history::show)))
        .service(resource("/tasks/{id}/run").route(post().to(tasks::run)))
        .service(resource("/tasks/{id}/pause").route(post().to(tasks::pause)))
        .service(resource("/tasks/{id}/resume").route(post().to(tasks::resume)))
        .service(resource("/runs/csv").route(get().to(runs::csv)))
        .service(resource("/runs/{id}").route(get().to(runs::show)))
        .service(resource("/runs/{id}/retry").route(post().to(runs::retry)))
        .service(resource("/runs/{id}/cancel").route(post().to(runs::cancel)))
        .service(resource("/timeline").route(get().to(time_line::show)))
        .service(resource("/timeline/week/csv").route(get().to(week::csv)))
        .service(resource("/report").route(get().to(report::show)))
        .service(resource("/report/csv").route(get().to(report::csv)))
        .service(resource("/limits").route(get().to(limits::show)))
        .service(resource("/limits/csv").route(get().to(limits::csv)))
        .service(resource("/limits/queue/{name}/{change}").route(post().to(limits::change_queue)))
        .service(resource("/limits/breaker/{name}/{change}").route(post().to(limits::change_breaker)))
        .service(resource("/audit").route(get().to(audit::show)))
        .service(resource("/audit/csv").route(get().to(audit::csv)))
        .service(resource("/alerts").route(get().to(alerts::show)))
        .service(resource("/alerts/csv").route(get().to(alerts::csv)))
        .service(resource("/notifications").route(get().to(notifications::show)))
        .service(resource("/notifications/csv").route(get().to(notifications::csv)))
        .service(resource("/notifications/{name}/test").route(post().to(notifications::test)))
        .service(
            resource("/notifications/{name}/{id}/acknowledge").route(post().to(notifications::acknowledge)),
        )
        .service(
            resource("/acknowledge/{key}")
                .route(get().to(acknowledge::show))
                .route(post().to(acknowledge::send)),
        )
        .service(resource("/cluster").route(get().to(cluster::show)))
        .service(resource("/cluster/csv").route(get().to(cluster::csv)))
        .service(resource("/docs").route(get().to(api_viewer::open)))
        .service(resource("/docs/{name}").route(get().to(api_viewer::file)));
}

async fn asset(request: HttpRequest, name: web::Path<String>) -> HttpResponse {
    let found = ASSETS.iter().find(|(known, ..)| *known == name.as_str());
    let Some((_, kind, text)) = found else { return HttpResponse::NotFound().finish() };
    let mut answer = HttpResponse::Ok();
    answer.insert_header((CONTENT_TYPE, *kind)).insert_header((CACHE_CONTROL, "public, max-age=300"));
    frame::packed(answer, request.headers(), web::Bytes::from_static(text.as_bytes()))
}
