//! The API browser: a bundled Swagger UI that reads `/openapi.json`. The page needs no token; the requests it
//! sends do.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use actix_web::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use actix_web::{HttpResponse, web};
use flate2::read::GzDecoder;
use parking_lot::Mutex;
use utoipa_swagger_ui::{Config, serve};

use crate::context::frame::see_other;

/// Swagger UI uses inline styles and `data:` icons.
const POLICY: &str = "default-src 'none'; style-src 'self' 'unsafe-inline'; script-src 'self'; img-src 'self' data:; \
                      connect-src 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Redirects to the index page, because Swagger UI loads its files by relative URLs.
pub(crate) async fn open() -> HttpResponse {
    see_other("/docs/index.html")
}

pub(crate) async fn file(name: web::Path<String>) -> HttpResponse {
    let Some(file) = unpacked(&name) else { return HttpResponse::NotFound().finish() };
    HttpResponse::Ok()
        .insert_header((CONTENT_TYPE, file.content_type))
        .insert_header((CONTENT_SECURITY_POLICY, POLICY))
        .insert_header((CACHE_CONTROL, "public, max-age=300"))
        .body(file.content)
}

#[derive(Clone)]
struct File {
    content_type: String,
    content: web::Bytes,
}

/// The program holds the files compressed, which saves 3 MB. Anyone can request them, so each is unpacked only once.
fn unpacked(name: &str) -> Option<File> {
    static FILES: Mutex<BTreeMap<String, File>> = Mutex::new(BTreeMap::new());
    let mut files = FILES.lock();
    if !files.contains_key(name) {
        let stored = serve(name, Arc::new(Config::from("../openapi.json"))).ok()??;
        let mut content = Vec::new();
        if stored.gzpipped {
            GzDecoder::new(&*stored.bytes).read_to_end(&mut content).ok()?;
        } else {
            content.extend_from_slice(&stored.bytes);
        }
        files.insert(name.to_owned(), File { content_type: stored.content_type, content: content.into() });
    }
    files.get(name).cloned()
}

#[cfg(test)]
mod tests {
    use super::unpacked;

    #[test]
    fn files_are_served_as_text() {
        for (name, content_type, text) in [
            ("index.html", "text/html", "swagger-ui-bundle.js"),
            ("swagger-ui-bundle.js", "text/javascript", "SwaggerUIBundle"),
            ("swagger-initializer.js", "text/javascript", "../openapi.json"),
        ] {
            let file = unpacked(name).unwrap();
            assert_eq!(file.content_type, content_type);
            assert!(str::from_utf8(&file.content).unwrap().contains(text), "{name}");
        }
        assert!(unpacked("index.html.gz").is_none());
    }
}
