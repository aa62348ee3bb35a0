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
mod bulk;
mod chain;
mod cluster;
mod confirm;
mod csv;
mod differences;
mod execution_list;
mod failures;
mod formatting;
mod forms;
mod frame;
mod hooks;
mod host_state;
mod hosts;
mod incidents;
mod ledger;
mod limits;
mod live;
mod monitor;
mod navigation;
mod notice;
mod notifications;
mod now;
mod output;
mod paging;
mod prose;
#[cfg(feature = "oidc")]
mod provider_sign_in;
mod queues;
mod refusals;
mod report;
mod routes;
mod run_form;
mod runs;
mod session;
mod settings;
mod strip;
mod task_fields;
mod task_form;
mod task_history;
mod task_steps;
mod tasks;
mod test_exemptions;
mod test_results;
mod time_line;
mod timers;
mod week;
mod why;
mod workflow_run;
mod zone;

use std::ops::ControlFlow;

use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use actix_web::{HttpRequest, HttpResponse, web};
use escapement_api::middleware::entry::Shared;
use escapement_api::pages::Pages;
use escapement_api::problem::Problem;
use escapement_api::router::HandlerService;
use escapement_api::site::base;
use futures::future::LocalBoxFuture;
pub use live::OpenPages;
pub use routes::pages;

const STYLE: &str = concat!(
    include_str!("../templates/style.css"),
    include_str!("../styles/editing.css"),
    include_str!("../styles/lists.css"),
    include_str!("../styles/executions.css"),
    include_str!("../styles/jobs.css"),
    include_str!("../styles/runs.css"),
    include_str!("../styles/features.css"),
    include_str!("../styles/settings.css")
);

/// Static assets with their content types.
const ASSETS: [(&str, &str, &str); 8] = [
    ("style.css", "text/css; charset=utf-8", STYLE),
    ("dashboard.js", "text/javascript; charset=utf-8", include_str!("../templates/dashboard.js")),
    ("live.js", "text/javascript; charset=utf-8", include_str!("../scripts/live.js")),
    ("patch.js", "text/javascript; charset=utf-8", include_str!("../scripts/patch.js")),
    ("forms.js", "text/javascript; charset=utf-8", include_str!("../scripts/forms.js")),
    ("log.js", "text/javascript; charset=utf-8", include_str!("../scripts/log.js")),
    ("selection.js", "text/javascript; charset=utf-8", include_str!("../scripts/selection.js")),
    ("task_form.js", "text/javascript; charset=utf-8", include_str!("../scripts/task_form.js")),
];

/// The dashboard, for the middleware.
#[derive(Default)]
pub struct Dashboard {
    submissions: forms::Submissions,
}

impl Pages for Dashboard {
    fn home(&self, request: HttpRequest, shared: web::Data<Shared>) -> LocalBoxFuture<'static, HttpResponse> {
        Box::pin(home(request, shared))
    }

    fn submit<'a>(
        &'a self,
        shared: &'a Shared,
        request: ServiceRequest,
        handler: &'a HandlerService,
    ) -> LocalBoxFuture<'a, Result<ServiceResponse, actix_web::Error>> {
        Box::pin(forms::submit(&self.submissions, shared, request, handler))
    }

    fn finish(&self, shared: &Shared, response: ServiceResponse) -> ServiceResponse {
        frame::finish(shared, refusals::explain(shared, response))
    }

    fn refusal(&self, problem: Problem) -> actix_web::Error {
        frame::refusal(problem)
    }

    fn sign_in_refusal(&self, shared: &Shared, problem: Problem) -> actix_web::Error {
        session::sign_in_refusal(shared, problem)
    }
}

/// The overview for a signed-in user, otherwise the sign-in form.
async fn home(request: HttpRequest, shared: web::Data<Shared>) -> HttpResponse {
    match session::admit_to_home(&request, &shared).await {
        ControlFlow::Continue(visitor) => now::show(visitor).await.unwrap_or_else(HttpResponse::from_error),
        ControlFlow::Break(response) => response,
    }
}

async fn asset(request: HttpRequest, name: web::Path<String>) -> HttpResponse {
    let found = ASSETS.iter().find(|(known, ..)| *known == name.as_str());
    let Some((_, kind, text)) = found else { return HttpResponse::NotFound().finish() };
    let mut response = HttpResponse::Ok();
    response.insert_header((CONTENT_TYPE, *kind)).insert_header((CACHE_CONTROL, "public, max-age=300"));
    frame::compressed(response.finish(), request.headers(), web::Bytes::from_static(text.as_bytes()))
}
