//! A message that a redirect carries to the next page. It travels in a cookie, because that page may come from
//! another node.

use actix_web::http::header::{HeaderValue, SET_COOKIE};
use actix_web::web::Data;
use actix_web::{HttpRequest, HttpResponse};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use escapement_api::middleware::entry::Shared;
use escapement_api::pages::cookie;
use serde::{Deserialize, Serialize};

use super::frame::see_other;
use super::paging::cut_text;

const COOKIE: &str = "escapement_notice";
/// Seconds for which a notice waits for its page. Signing in may come in between.
const LIFETIME_SECONDS: u32 = 600;
/// Bytes of a notice before it is encoded. Proxies commonly allow 4 KiB for all headers of a response.
const NOTICE_BYTES_MAX: usize = 1_800;
const LINE_BYTES_MAX: usize = 900;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Notice {
    /// The path of the page that shows it, without a query.
    path: String,
    pub(crate) title: String,
    pub(crate) lines: Vec<String>,
    /// The number of lines that did not fit into the cookie.
    pub(crate) omitted: usize,
    /// The name of the field that the first line is about.
    pub(crate) field: Option<String>,
    pub(crate) form: Option<FormState>,
}

/// Why the page's script fills in again what the user has just sent.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum FormState {
    Refused,
    /// The session had ended.
    Unsent,
}

impl FormState {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Unsent => "unsent",
        }
    }
}

impl Notice {
    pub(crate) fn new(title: impl Into<String>, lines: Vec<String>) -> Self {
        Self { title: title.into(), lines, ..Self::default() }
    }

    /// Names the form that the notice is about.
    pub(crate) fn about(self, form: FormState, field: Option<String>) -> Self {
        Self { form: Some(form), field, ..self }
    }

    /// The notice for the requested page.
    pub(crate) fn of(request: &HttpRequest) -> Option<Self> {
        let json = URL_SAFE_NO_PAD.decode(cookie(request.headers(), COOKIE)?).ok()?;
        let notice: Self = serde_json::from_slice(&json).ok()?;
        // A live page that refreshes itself would use the notice up without showing it.
        let is_refresh = request.headers().contains_key("x-refresh");
        (request.method().is_safe() && !is_refresh && notice.path == request.path()).then_some(notice)
    }

    /// Redirects to a page, which shows this notice once.
    pub(crate) fn show_on(self, page: &str, request: &HttpRequest) -> HttpResponse {
        let mut response = see_other(page);
        self.leave_for(page, request, &mut response);
        response
    }

    /// Makes a response store this notice until the browser asks for a page.
    pub(crate) fn leave_for(mut self, page: &str, request: &HttpRequest, response: &mut HttpResponse) {
        self.path = page.split('?').next().unwrap_or_default().to_owned();
        for line in &mut self.lines {
            cut_text(line, LINE_BYTES_MAX);
        }
        let json = loop {
            let json = serde_json::to_vec(&self).unwrap_or_default();
            if json.len() <= NOTICE_BYTES_MAX || self.lines.pop().is_none() {
                break json;
            }
            self.omitted += 1;
        };
        set_cookie(request, response, &URL_SAFE_NO_PAD.encode(json), LIFETIME_SECONDS);
    }

    /// Makes the response that shows a notice delete it.
    pub(crate) fn delete(request: &HttpRequest, response: &mut HttpResponse) {
        if Self::of(request).is_some() {
            set_cookie(request, response, "", 0);
        }
    }
}

fn set_cookie(request: &HttpRequest, response: &mut HttpResponse, value: &str, seconds: u32) {
    let Some(shared) = request.app_data::<Data<Shared>>() else { return };
    let scope = shared.site.cookie_scope(request, "");
    let cookie = format!("{COOKIE}={value}; {scope}; HttpOnly; SameSite=Strict; Max-Age={seconds}");
    if let Ok(cookie) = HeaderValue::from_str(&cookie) {
        response.headers_mut().append(SET_COOKIE, cookie);
    }
}
