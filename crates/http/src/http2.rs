//! Serves HTTP/2 with hyper, and passes its requests to the same application as those of HTTP/1.1.
//!
//! Actix's own HTTP/2 needs h2 0.3, which has no fix for RUSTSEC-2026-0258. Actix and hyper use different versions of
//! the `http` crate, so heads are converted field by field.

use std::cell::RefCell;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::time::Duration;

use actix_http::body::{BodySize, BoxBody, MessageBody as _};
use actix_http::error::PayloadError;
use actix_http::header::{HeaderName, HeaderValue};
use actix_http::{Payload, Request, Response, Version};
use actix_service::boxed::RcService;
use actix_web::web::Bytes;
use futures::stream::{self, LocalBoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use http_body_util::{BodyDataStream, BodyExt as _, StreamBody};
use hyper::body::{Body as _, Frame, Incoming};
use hyper::header::{CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING};
use hyper::http::request::Parts;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncReadExt as _;

use crate::connection::Connection;
use crate::server::LINGER;

/// Maximum concurrent requests on one connection. A client queues further ones, or opens another connection.
const STREAMS_MAX: u32 = 1_000;
/// Maximum size of a request's headers, as for HTTP/1.1.
const HEADER_BYTES_MAX: u32 = 128 * 1024;
/// The length of the text with which a client opens a connection.
const PREFACE_BYTES: usize = 24;

/// The application of one worker thread. Its errors are responses too.
pub(crate) type Application = RcService<Request, Response<BoxBody>, Response<BoxBody>>;

type Body = StreamBody<LocalBoxStream<'static, io::Result<Frame<Bytes>>>>;
type RequestBody = Rc<RefCell<BodyDataStream<Incoming>>>;
type ConversionError = Box<dyn Error + Send + Sync>;

/// Runs hyper's tasks on the worker thread, because the application cannot leave it.
#[derive(Clone)]
struct LocalExecutor;

impl<F: Future + 'static> hyper::rt::Executor<F> for LocalExecutor {
    fn execute(&self, task: F) {
        actix_web::rt::spawn(task);
    }
}

/// Serves a connection until it closes. Once `stopping` resolves, open requests finish and no new ones are accepted.
/// A client that is silent for `keep_alive` is disconnected, unless it responds to pings.
pub(crate) async fn serve(
    connection: Connection,
    peer: Option<SocketAddr>,
    application: Application,
    keep_alive: Duration,
    stopping: impl Future<Output = ()>,
) {
    let mut stopping = pin!(stopping);
    let (mut reader, writer) = tokio::io::split(connection);
    // Hyper would wait for the preface without a timeout.
    let mut preface = [0; PREFACE_BYTES];
    let has_preface = tokio::select! {
        read = tokio::time::timeout(keep_alive, reader.read_exact(&mut preface)) => matches!(read, Ok(Ok(_))),
        () = &mut stopping => false,
    };
    if !has_preface {
        return;
    }
    let connection = tokio::io::join(io::Cursor::new(preface).chain(reader), writer);
    let service = service_fn(|request| respond(request, peer, application.clone()));
    let mut builder = Builder::new(LocalExecutor);
    builder.timer(TokioTimer::new()).keep_alive_interval(keep_alive).keep_alive_timeout(keep_alive);
    builder.max_concurrent_streams(STREAMS_MAX).max_header_list_size(HEADER_BYTES_MAX);
    let mut serving = pin!(builder.serve_connection(TokioIo::new(connection), service));
    let outcome = tokio::select! {
        outcome = &mut serving => outcome,
        () = stopping => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = outcome {
        tracing::debug!(%error, "an HTTP/2 connection failed");
    }
}

/// An error resets the request's stream.
async fn respond(
    request: hyper::Request<Incoming>,
    peer: Option<SocketAddr>,
    application: Application,
) -> Result<hyper::Response<Body>, ConversionError> {
    let (parts, body) = request.into_parts();
    let has_body = !body.is_end_stream();
    let body = Rc::new(RefCell::new(body.into_data_stream()));

    // Hyper drops this future when the client resets the stream. A handler with several steps must not stop between them.
    let handler = actix_web::rt::spawn(application.call(to_actix(&parts, body.clone(), peer)?));
    let (Ok(response) | Err(response)) = handler.await?;

    // Dropping an unread body resets the stream right after the response. RFC 9113 allows that, but curl 7.88 then
    // discards the response.
    if has_body && let Some(body) = Rc::into_inner(body) {
        let mut body = body.into_inner();
        let discarding = async move { while let Some(Ok(_)) = body.next().await {} };
        actix_web::rt::spawn(tokio::time::timeout(LINGER, discarding));
    }
    to_hyper(response)
}

fn to_actix(parts: &Parts, body: RequestBody, peer: Option<SocketAddr>) -> Result<Request, ConversionError> {
    let body = stream::poll_fn(move |context| body.borrow_mut().poll_next_unpin(context))
        .map_err(|error| PayloadError::Incomplete(Some(io::Error::other(error))));
    let mut request = Request::with_payload(Payload::from(body.boxed_local()));
    let head = request.head_mut();
    head.method = parts.method.as_str().parse()?;
    head.uri = parts.uri.to_string().parse()?;
    head.version = Version::HTTP_2;
    head.peer_addr = peer;
    for (name, value) in &parts.headers {
        head.headers
            .append(HeaderName::from_bytes(name.as_ref())?, HeaderValue::from_bytes(value.as_bytes())?);
    }
    Ok(request)
}

fn to_hyper(response: Response<BoxBody>) -> Result<hyper::Response<Body>, ConversionError> {
    let (head, mut body) = response.into_parts();
    let size = body.size();
    let chunks = stream::poll_fn(move |context| Pin::new(&mut body).poll_next(context));
    let frames = chunks.map_ok(Frame::data).map_err(|error| io::Error::other(error.to_string()));
    let mut response = hyper::Response::builder().status(head.status().as_u16());
    for (name, value) in head.headers() {
        response = response.header(name.as_str(), value.as_bytes());
    }
    let mut response = response.body(StreamBody::new(frames.boxed_local()))?;
    let has_content = response.status() != hyper::StatusCode::NO_CONTENT;
    let headers = response.headers_mut();
    // These describe a connection of HTTP/1.1.
    headers.remove(CONNECTION);
    headers.remove(TRANSFER_ENCODING);
    if let BodySize::Sized(bytes) = size
        && has_content
    {
        headers.insert(CONTENT_LENGTH, bytes.into());
    }
    Ok(response)
}
