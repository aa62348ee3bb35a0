//! The dashboard's part of the [route table](escapement_api::routes). `/` is among the operations of the API.

use escapement_api::router::Entry;

/// The entry of a page.
macro_rules! page {
    ($method:ident $pattern:literal, $handler:path, $access:expr) => {
        escapement_api::router::Entry {
            address: escapement_api::router::Address::Page(actix_web::http::Method::$method, $pattern),
            access: $access,
            body_bytes_max: escapement_api::router::BODY_BYTES_MAX,
            is_streamed: false,
            handler: |route| escapement_api::router::attach(route, $handler),
        }
    };
}

mod admin;
mod context;
mod insight;
mod monitoring;
mod runs;
mod tasks;
mod workers;

/// All pages. The first match wins, so `/tasks/new` must precede `/tasks/{id}`.
pub fn pages() -> impl Iterator<Item = &'static Entry> {
    [
        context::PAGES,
        tasks::PAGES,
        runs::PAGES,
        workers::PAGES,
        insight::PAGES,
        monitoring::PAGES,
        admin::PAGES,
    ]
    .into_iter()
    .flatten()
}
