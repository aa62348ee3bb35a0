//! The API browser: a bundled Swagger UI that reads `/openapi.json`. The page needs no token; the requests it
//! sends do.

use std::sync::{Arc, OnceLock};

use actix_web::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use actix_web::{HttpResponse, web};
use utoipa_swagger_ui::{Config, serve};

use super::frame::see_other;

/// Swagger UI uses inline styles and `data:` icons.
const POLICY: &str = "default-src 'none'; style-src 'self' 'unsafe-inline'; script-src 'self'; img-src 'self' data:; \
                      connect-src 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Redirects to the index page, because Swagger UI loads its files by relative URLs.
pub(crate) async fn open() -> HttpResponse {
    see_other("/docs/index.html")
}

pub(crate) async fn file(name: web::Path<String>) -> HttpResponse {
    static CONFIG: OnceLock<Arc<Config<'static>>> = OnceLock::new();
    let config = CONFIG.get_or_init(|| Arc::new(Config::from("../openapi.json")));
    let Ok(Some(file)) = serve(&name, config.clone()) else { return HttpResponse::NotFound().finish() };
    HttpResponse::Ok()
        .insert_header((CONTENT_TYPE, file.content_type))
        .insert_header((CONTENT_SECURITY_POLICY, POLICY))
        .insert_header((CACHE_CONTROL, "public, max-age=300"))
        .body(file.bytes.into_owned())
}
