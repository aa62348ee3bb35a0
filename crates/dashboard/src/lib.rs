//! The dashboard: HTML pages that work without JavaScript and update live with it.
//!
//! Each page makes the same service calls as an API client, as the signed-in user. Invariants: user input is
//! escaped by the templates; a page loads nothing that this server does not serve; every change is a
//! same-site form submission. Does not contain: data that the API does not expose.
//!
//! The pages are grouped by the areas of the service, above `context`, which they share. A task's page lists its
//! executions, so here `tasks` builds on `runs`. `overview` combines several areas.

mod admin;
mod context;
mod insight;
mod monitoring;
mod overview;
mod routes;
mod runs;
mod tasks;
mod workers;

use std::ops::ControlFlow;

use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use actix_web::{HttpRequest, HttpResponse, web};
pub use context::live::OpenPages;
use escapement_api::middleware::entry::Shared;
use escapement_api::pages::Pages;
use escapement_api::problem::Problem;
use escapement_api::router::HandlerService;
use escapement_api::site::base;
use futures::future::LocalBoxFuture;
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
    submissions: context::forms::Submissions,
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
        Box::pin(context::forms::submit(&self.submissions, shared, request, handler))
    }

    fn finish(&self, shared: &Shared, response: ServiceResponse) -> ServiceResponse {
        context::frame::finish(shared, context::refusals::explain(shared, response))
    }

    fn refusal(&self, problem: Problem) -> actix_web::Error {
        context::frame::refusal(problem)
    }

    fn sign_in_refusal(&self, shared: &Shared, problem: Problem) -> actix_web::Error {
        context::session::sign_in_refusal(shared, problem)
    }
}

/// The overview for a signed-in user, otherwise the sign-in form.
async fn home(request: HttpRequest, shared: web::Data<Shared>) -> HttpResponse {
    match context::session::admit_to_home(&request, &shared).await {
        ControlFlow::Continue(visitor) => {
            overview::show(visitor).await.unwrap_or_else(HttpResponse::from_error)
        }
        ControlFlow::Break(response) => response,
    }
}

async fn asset(request: HttpRequest, name: web::Path<String>) -> HttpResponse {
    let found = ASSETS.iter().find(|(known, ..)| *known == name.as_str());
    let Some((_, kind, text)) = found else { return HttpResponse::NotFound().finish() };
    let mut response = HttpResponse::Ok();
    response.insert_header((CONTENT_TYPE, *kind)).insert_header((CACHE_CONTROL, "public, max-age=300"));
    context::frame::compressed(response.finish(), request.headers(), web::Bytes::from_static(text.as_bytes()))
}
