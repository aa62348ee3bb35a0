//! Makes every form idempotent.
//!
//! Each form of a page gets the page's random key as a hidden field. Two requests with the same key, user, address
//! and fields are the same submission, so a corrected form is a new one. A node runs the handler of a submission once
//! and repeats its response. If the repetition reaches another node, the commands' idempotency keys keep it from
//! taking effect. A request without a key is handled as it comes.

mod files;
mod submissions;

use std::fmt::Write as _;

use actix_web::dev::{Payload, Service as _, ServiceRequest, ServiceResponse};
use actix_web::error::PayloadError;
use actix_web::http::StatusCode;
use actix_web::http::header::HeaderMap;
use actix_web::web::Bytes;
use actix_web::{Error, HttpMessage as _, HttpRequest};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use escapement_api::middleware::entry::Shared;
use escapement_api::problem::Problem;
use escapement_api::request::Content;
use escapement_api::router::{HandlerService, matched};
use escapement_api::streaming::form_boundary;
use escapement_domain::messages::command::Idempotency;
use escapement_domain::messages::record::Hash;
use escapement_security::Principal;
use escapement_service::{FormCommands, fingerprint};
use futures::{StreamExt as _, stream};
use percent_encoding::percent_decode;

pub(crate) use self::files::{ChosenFile, FormWithFiles, ReceivedForm};
use self::submissions::StoredResponse;
pub(crate) use self::submissions::Submissions;
use super::frame::PageError;
use super::refusals;

/// The name of the hidden field.
const KEY_FIELD: &str = "form_key";
/// An upper bound of the HTML that [`with_keys`] adds to one form.
pub(crate) const KEY_FIELD_BYTES: usize = 72;

/// Adds a fresh key to each form of a page that is sent with `POST`. Templates escape `<` and `>` in text, so only
/// their own markup matches.
pub(crate) fn with_keys(page: &str, shared: &Shared) -> String {
    let key = URL_SAFE_NO_PAD.encode(shared.service.entropy().bits().to_be_bytes());
    let mut keyed = String::with_capacity(page.len() + 8 * KEY_FIELD_BYTES);
    let mut rest = page;
    while let Some(start) = rest.find("<form")
        && let Some(length) = rest[start..].find('>')
    {
        let (through_tag, after) = rest.split_at(start + length + 1);
        keyed.push_str(through_tag);
        if through_tag[start..].contains("method=\"post\"") {
            // Writing to a string cannot fail.
            let _ = write!(keyed, r#"<input type="hidden" name="{KEY_FIELD}" value="{key}">"#);
        }
        rest = after;
    }
    keyed + rest
}

/// Passes a form to its handler, unless this node has already responded to the same submission.
pub(crate) async fn submit(
    submissions: &Submissions,
    shared: &Shared,
    mut request: ServiceRequest,
    handler: &HandlerService,
) -> Result<ServiceResponse, Error> {
    let idempotency = match take_keyed_fields(&mut request).await {
        Ok(fields) => fields.and_then(|fields| identify(request.request(), &fields)),
        Err(error) => return Ok(as_page_error(request.error_response(error))),
    };
    let Some(idempotency) = idempotency else { return handler.call(request).await.map(as_page_error) };

    // A repetition waits here until the first request has its response.
    let slot = submissions.slot(idempotency.digest, shared.service.now());
    let mut remembered = slot.lock().await;
    if let Some(first) = &*remembered {
        return Ok(request.into_response(first.response()));
    }

    let commands = FormCommands::new(idempotency.key.clone());
    request.extensions_mut().insert(idempotency);
    let response = commands.clone().track(handler.call(request)).await?;
    let response = refusals::explain(shared, as_page_error(response));

    // Previews and returned forms have changed nothing, and a failure of the node may pass.
    let status = response.status();
    let is_final = status.is_redirection() || (status.is_success() && !commands.is_empty());
    if !is_final {
        return Ok(response);
    }
    let (request, response) = response.into_parts();
    Ok(ServiceResponse::new(request, remembered.insert(StoredResponse::of(response)).response()))
}

/// Reads the body and hands it back to the request. Returns a hash of each field if the form has a key.
async fn take_keyed_fields(request: &mut ServiceRequest) -> Result<Option<Vec<String>>, Error> {
    let takes_files = matched(request.request())
        .is_some_and(|resource| resource.routes.iter().any(|route| route.entry.is_streamed));
    if takes_files && let Some(boundary) = form_boundary(request.headers()) {
        return files::receive(request, boundary).await;
    }

    let body = match request.extract::<Content>().await {
        Ok(body) => body.into_bytes(),
        // The handler knows its limit, and can return its form.
        Err(error) if error.as_response_error().status_code() == StatusCode::PAYLOAD_TOO_LARGE => {
            request.set_payload(Payload::from(stream::iter([Err(PayloadError::Overflow)]).boxed_local()));
            return Ok(None);
        }
        Err(error) => return Err(error),
    };

    // Handlers refuse unknown fields, and tell a button from a form by its empty body.
    let is_key = |field: &[u8]| percent_decode(field).take_while(|byte| *byte != b'=').eq(KEY_FIELD.bytes());
    let fields = body.split(|byte| *byte == b'&');
    let (keys, others): (Vec<&[u8]>, Vec<&[u8]>) = fields.partition(|field| is_key(field));
    request.set_payload(Payload::from(Bytes::from(others.join(&b'&'))));
    Ok((!keys.is_empty()).then(|| vec![Hash::of(&body).to_string()]))
}

/// The identity of a signed-in user's submission. It is stored in the log, but the page's key is not, so that it
/// cannot be used to guess a secret among the fields.
fn identify(request: &HttpRequest, fields: &[String]) -> Option<Idempotency> {
    let extensions = request.extensions();
    let principal = extensions.get::<Principal>()?;
    let mut parts = vec![principal.tenant.as_str(), request.path(), request.query_string()];
    parts.extend(fields.iter().map(String::as_str));
    let digest = fingerprint(&principal.subject, &parts);
    let short = u128::from_be_bytes(digest.first_chunk().copied().unwrap_or_default());
    Some(Idempotency { key: format!("form-{short:032x}").into(), digest })
}

/// Makes the error of an extractor one that is shown as a page.
fn as_page_error(response: ServiceResponse) -> ServiceResponse {
    let Some(error) = response.response().error() else { return response };
    if error.as_error::<PageError>().is_some() {
        return response;
    }
    let known = error.as_error::<Problem>().cloned();
    let problem = known.unwrap_or_else(|| Problem::of_status(response.status(), &HeaderMap::new()));
    response.error_response(PageError::Problem(problem))
}
