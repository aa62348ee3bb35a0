//! CSV downloads.

use std::future::{Future, ready};

use actix_web::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use actix_web::web::Bytes;
use actix_web::{HttpResponse, HttpResponseBuilder};
pub(crate) use escapement_formats::csv::{Rows, lines, optional_cell};
use escapement_service::ServiceError;
use futures::{StreamExt as _, stream};

use super::frame::Page;

/// Starts a response that is downloaded as a file with this name.
pub(crate) fn file(name: &str) -> HttpResponseBuilder {
    let mut response = HttpResponse::Ok();
    response
        .insert_header((CONTENT_TYPE, "text/csv; charset=utf-8"))
        .insert_header((CONTENT_DISPOSITION, format!("attachment; filename=\"escapement-{name}.csv\"")));
    response
}

/// Responds with a table as a CSV file with this name.
pub(crate) fn table(name: &str, head: &str, rows: &Rows) -> HttpResponse {
    file(name).body(format!("{head}\r\n{}", lines(rows)))
}

/// Like [`table`], but streams any number of pages: `read` returns the [`lines`] of a page and the position of the
/// next.
pub(crate) async fn pages<P, F>(name: &str, head: &str, first: P, read: impl Fn(P) -> F + 'static) -> Page
where
    P: 'static,
    F: Future<Output = Result<(String, Option<P>), ServiceError>> + 'static,
{
    let (text, next) = read(first).await?;
    let begin = format!("{head}\r\n{text}");
    let rest = stream::unfold((next, read), |(position, read)| async move {
        // An error midway aborts the response, which clients can detect.
        let (text, next) = match read(position?).await {
            Ok((text, next)) => (Ok(text), next),
            Err(error) => (Err(error), None),
        };
        Some((text, (next, read)))
    });
    let text = stream::once(ready(Ok(begin))).chain(rest).map(|text| text.map(Bytes::from));
    Ok(file(name).streaming(text))
}
