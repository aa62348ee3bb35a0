//! Turns the error of any page or form into what the user sees.
//!
//! A mistake in a form leads back to the form's page, with a [`Notice`]. A missing session leads to the sign-in form,
//! and from there to the page that was asked for. Any other error gets a page of its own, in the frame if the user is
//! signed in.

use actix_web::dev::{Payload, ServiceResponse};
use actix_web::http::StatusCode;
use actix_web::http::header::{ACCEPT, REFERER};
use actix_web::{FromRequest as _, HttpRequest, HttpResponse};
use askama::Template;
use escapement_api::middleware::entry::Shared;
use escapement_api::problem::Problem;

use super::frame::{Frame, PageError, Visitor, see_other, show_problem};
use super::notice::{FormState, Notice};
use super::session::{local_page, sign_in_path};

const PAGE_FAILED: &str = "This page cannot be shown";
const FORM_FAILED: &str = "The request was not accepted";

#[derive(Template)]
#[template(path = "problem.html")]
struct ProblemPage {
    frame: Frame,
    lines: Vec<String>,
    /// Whether sending the same form again can succeed.
    may_resend: bool,
    /// The page from which the user came.
    back: Option<String>,
}

#[derive(Template)]
#[template(path = "problem_signed_out.html")]
struct SignedOutProblemPage<'a> {
    title: &'a str,
    detail: &'a str,
}

/// Replaces a response that holds a [`PageError`].
pub(crate) fn explain(shared: &Shared, response: ServiceResponse) -> ServiceResponse {
    let error = response.response().error().and_then(|error| error.as_error::<PageError>());
    let explained = match error {
        None => return response,
        Some(PageError::SignInFirst) => lead_to_sign_in(shared, response.request()),
        Some(PageError::Problem(problem)) => show(shared, response.request(), problem),
    };
    response.into_response(explained)
}

/// The page of this site from which a request was sent.
pub(crate) fn referring_page(shared: &Shared, request: &HttpRequest) -> Option<String> {
    if !shared.site.is_same_origin(request) {
        return None;
    }
    // Use only the path, so that a redirect stays on this site.
    let (_, address) = request.headers().get(REFERER)?.to_str().ok()?.split_once("://")?;
    let path = shared.site.without_base(&address[address.find('/')?..]);
    local_page(&format!("/{}", path.trim_start_matches('/'))).map(str::to_owned)
}

pub(crate) fn requested_page(request: &HttpRequest) -> &str {
    request.uri().path_and_query().map_or("/", |target| target.as_str())
}

fn lead_to_sign_in(shared: &Shared, request: &HttpRequest) -> HttpResponse {
    if request.method().is_safe() {
        return see_other(&sign_in_path(requested_page(request)));
    }
    let Some(page) = referring_page(shared, request) else { return see_other(&sign_in_path("/")) };

    let mut response = see_other(&sign_in_path(&page));
    let advice = "Nothing was changed. Check the form, and send it again.".to_owned();
    let notice = Notice::new("Your session had ended", vec![advice]).about(FormState::Unsent, None);
    notice.leave_for(&page, request, &mut response);
    response
}

fn show(shared: &Shared, request: &HttpRequest, problem: &Problem) -> HttpResponse {
    let is_form = !request.method().is_safe();
    let title = if is_form { FORM_FAILED } else { PAGE_FAILED };
    let Ok(visitor) = Visitor::from_request(request, &mut Payload::None).into_inner() else {
        return show_problem(problem, &SignedOutProblemPage { title, detail: problem.detail() });
    };

    let lines = lines(&visitor, problem);
    let back = referring_page(shared, request).filter(|page| is_form || page != requested_page(request));
    if let Some(page) = &back
        && is_mistake(request, problem)
    {
        let field = problem.errors().first().map(|error| field_name(&error.pointer).to_owned());
        return Notice::new(FORM_FAILED, lines).about(FormState::Refused, field).show_on(page, request);
    }

    let may_resend = is_form && problem.retry_after.is_some();
    show_problem(problem, &ProblemPage { frame: Frame::new("", title, &visitor), lines, may_resend, back })
}

/// Whether the user can do something about a problem in the form that caused it. A denial keeps its status, by which
/// it is recorded in the audit log.
fn is_mistake(request: &HttpRequest, problem: &Problem) -> bool {
    let status = problem.status;
    if !status.is_client_error() || status == StatusCode::FORBIDDEN || problem.retry_after.is_some() {
        return false;
    }
    if !request.method().is_safe() {
        return true;
    }

    // A filter is a query. A script accepts a single type, and has no use for the page from which it asks.
    let accepted = request.headers().get(ACCEPT);
    let is_navigation = accepted.is_some_and(|types| types.as_bytes().starts_with(b"text/html,"));
    // If the page to which an error has led back fails too, going back once more could loop.
    is_navigation && !request.query_string().is_empty() && Notice::of(request).is_none()
}

fn field_name(pointer: &str) -> &str {
    pointer.trim_start_matches(['/', '?'])
}

/// A line for each invalid field, or else the problem's detail.
fn lines(visitor: &Visitor, problem: &Problem) -> Vec<String> {
    if problem.errors().is_empty() || !matches!(problem.code(), "invalid" | "invalid_parameter") {
        return vec![reworded(visitor, problem.detail())];
    }
    let lines = problem.errors().iter().map(|error| match field_name(&error.pointer) {
        "" => reworded(visitor, &error.detail),
        field => reworded(visitor, &format!("{field}: {}", error.detail)),
    });
    lines.collect()
}

/// Rewrites a message of the API with local times, and with the names of tasks instead of their ids.
pub(crate) fn reworded(visitor: &Visitor, message: &str) -> String {
    let access = visitor.call.service.access_service();
    let with_name = |word: &str| {
        let id = word.trim_end_matches([' ', ',', '.', ':', ';']);
        match id.parse().ok().and_then(|task| access.visible_name(&visitor.caller, task)) {
            Some(name) => format!("`{name}`{}", &word[id.len()..]),
            None => word.to_owned(),
        }
    };
    visitor.zone.localize(message).split_inclusive(' ').map(with_name).collect()
}
