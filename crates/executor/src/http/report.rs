//! Stores a response's body as the test report of its attempt.

use futures::{StreamExt as _, stream};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::{Response, header};

use super::response::{Body, ends_at_close, is_unexpected_eof};
use crate::AttemptFiles;

/// The path of the report among the artifacts.
const REPORT_PATH: &str = "report.xml";
const REPORT_BYTES_MAX: u64 = 64 << 20;

/// The body of an error is a report only if it is XML, because it may be the page of a proxy.
pub(super) fn is_report(response: &Response<Incoming>) -> bool {
    let media_type = response.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = media_type.unwrap_or_default().split(';').next().unwrap_or_default();
    response.status().is_success() || media_type.trim().to_ascii_lowercase().ends_with("/xml")
}

/// Reads the body into `files`.
pub(super) async fn read(
    response: Response<Incoming>,
    files: &mut AttemptFiles,
    result_bytes_max: usize,
) -> Result<Body, hyper::Error> {
    let (head, body) = response.into_parts();
    let (mut length, mut broken) = (0, None);
    let is_coded = head.headers.get(header::CONTENT_ENCODING).is_some_and(|coding| coding != "identity");
    let mut chunks = body.into_data_stream();
    let content = stream::poll_fn(|context| {
        chunks.poll_next_unpin(context).map(|chunk| match chunk? {
            _ if is_coded => {
                Some(Err("the response is compressed; send the report without Content-Encoding".into()))
            }
            Ok(chunk) => {
                length += chunk.len() as u64;
                let too_large = || format!("the response is larger than {} MiB", REPORT_BYTES_MAX >> 20);
                Some(if length > REPORT_BYTES_MAX { Err(too_large()) } else { Ok(chunk) })
            }
            Err(error) if ends_at_close(&head) && is_unexpected_eof(&error) => None,
            Err(error) => Some(Err(broken.insert(error).to_string())),
        })
    });
    let kept = files.keep_report(REPORT_PATH, content.boxed()).await;
    if let Some(error) = broken {
        return Err(error);
    }
    if let Err(error) = kept {
        files.fail(&error);
        // The connection is used again.
        while chunks.next().await.transpose()?.is_some() {}
    }
    Ok(Body::omitted(length, result_bytes_max))
}
