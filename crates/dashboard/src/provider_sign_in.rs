//! Sign-in through an identity provider. The browser carries the authorization code, and a cookie holds the
//! values that validate it.
//!
//! That cookie is sent on the redirect back from the provider (`SameSite=Lax`). The session cookie is not
//! sent on navigation that began at another site (`SameSite=Strict`), so the last step is a page of this
//! site.

use actix_web::http::header::{HeaderValue, SET_COOKIE};
use actix_web::web::{Data, Query};
use actix_web::{HttpRequest, HttpResponse};
use askama::Template;
use escapement_api::identity_provider::{Attempt, ErrorResponse};
use escapement_api::middleware::entry::Shared;
use escapement_api::pages::cookie;
use serde::Deserialize;

use super::frame::{see_other, show};
use super::session::{sign_in_page, token_cookie};

/// The redirect URI's path.
const CALLBACK_PATH: &str = "/sign-in/callback";
/// The cookie for a sign-in in progress.
const COOKIE: &str = "escapement_sign_in";
/// Seconds allowed for signing in at the provider.
const SIGN_IN_TIMEOUT_SECONDS: u32 = 600;

#[derive(Template)]
#[template(path = "signed_in.html")]
struct SignedInPage;

/// The query parameters of the callback.
#[derive(Deserialize)]
struct CallbackQuery {
    state: Option<String>,
    code: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

fn attempt_cookie(shared: &Shared, request: &HttpRequest, text: &str, seconds: u32) -> Option<HeaderValue> {
    let scope = shared.site.cookie_scope(request, "/sign-in");
    let cookie = format!("{COOKIE}={text}; {scope}; HttpOnly; SameSite=Lax; Max-Age={seconds}");
    cookie.parse().ok()
}

/// Logs why a sign-in failed, since usually only an operator can fix it, and returns the text for the user.
fn logged(error: &impl ToString) -> String {
    let error = error.to_string();
    tracing::warn!(error, "sign-in with the identity provider failed");
    error
}

/// Redirects the user to the provider.
pub(crate) async fn begin(request: HttpRequest, shared: Data<Shared>) -> HttpResponse {
    let provider = shared.identity_provider.get();
    let Some(provider) = &*provider else { return see_other("/") };
    if let Err(problem) = shared.admission.count_sign_in(&request) {
        return sign_in_page(&shared, problem.detail());
    }
    match provider.begin(&shared.service, &(shared.site.url(&request) + CALLBACK_PATH)).await {
        Ok((url, attempt)) => {
            let mut response = see_other(url.as_str());
            if let Some(cookie) = attempt_cookie(&shared, &request, &attempt.text(), SIGN_IN_TIMEOUT_SECONDS)
            {
                response.headers_mut().append(SET_COOKIE, cookie);
            }
            response
        }
        Err(error) => sign_in_page(&shared, &logged(&error)),
    }
}

/// Handles the provider's callback.
pub(crate) async fn finish(request: HttpRequest, shared: Data<Shared>) -> HttpResponse {
    let mut response = match sign_in(&request, &shared).await {
        Ok(token) => {
            let mut response = show(&SignedInPage);
            response.headers_mut().append(SET_COOKIE, token);
            response
        }
        Err(problem) => sign_in_page(&shared, &problem),
    };
    // The cookie is valid for one callback only.
    if let Some(cookie) = attempt_cookie(&shared, &request, "", 0) {
        response.headers_mut().append(SET_COOKIE, cookie);
    }
    response
}

/// Returns the session cookie for a valid code, or an error message for the user.
async fn sign_in(request: &HttpRequest, shared: &Shared) -> Result<HeaderValue, String> {
    let provider = shared.identity_provider.get();
    let provider = Option::as_ref(&provider).ok_or("no identity provider is configured")?;
    shared.admission.count_sign_in(request).map_err(|problem| problem.detail().to_owned())?;
    let response =
        Query::<CallbackQuery>::from_query(request.query_string()).map_err(|error| error.to_string())?;
    let CallbackQuery { state, code, error, error_description } = response.into_inner();
    let attempt = cookie(request.headers(), COOKIE).and_then(Attempt::read);
    let attempt = attempt.filter(|attempt| state.as_ref() == Some(&attempt.state));
    let attempt = attempt.ok_or("this sign-in did not begin in this browser, or took too long: try again")?;
    if let Some(error) = error {
        let error = ErrorResponse { error, error_description };
        return Err(logged(&format!("the identity provider rejected the sign-in: {error}")));
    }
    let code = code.ok_or("the identity provider sent no code")?;
    let redirect_uri = shared.site.url(request) + CALLBACK_PATH;
    let roles = shared.admission.roles();
    let user = provider.finish(&shared.service, &attempt, &code, &redirect_uri, &roles).await;
    let (user, groups) = user.map_err(|error| logged(&error))?;
    if !shared.admission.has_access(&user, &groups) {
        return Err(logged(&provider.no_role()));
    }
    let token = shared.admission.admit_oidc_user(&user, groups, provider.session(), request);
    let token = token.map_err(|problem| logged(&problem.detail()))?;
    token_cookie(shared, request, &token).ok_or_else(|| "the token cannot be stored in a cookie".into())
}
