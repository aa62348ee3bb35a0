//! One HTTP/1 or HTTP/2 connection to a server.
//!
//! An HTTP/1 connection has no task of its own. The call that holds it drives the I/O, so responses are not
//! passed between tasks. An idle connection is not polled, and the next call checks before writing whether
//! the server has closed it.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Response;
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper::header::HOST;
use hyper_util::client::legacy::connect::Connection as _;
use hyper_util::rt::{TokioExecutor, TokioTimer};

use super::connector::Stream;
use super::request::Request;
use super::target::Target;

/// How long a connection may take to flush and shut down.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection held by a call.
#[derive(Debug)]
pub(super) enum Connection {
    /// Exclusive to this call.
    Http1(Http1),
    /// Shared with other calls, and driven by a task until the last handle is dropped.
    Http2(Http2),
}

/// A handle to an HTTP/2 connection.
#[derive(Clone, Debug)]
pub(super) struct Http2 {
    sender: http2::SendRequest<Full<Bytes>>,
    identity: Arc<()>,
}

/// An HTTP/1 connection. Dropping it aborts the request in flight.
pub(super) struct Http1 {
    sender: http1::SendRequest<Full<Bytes>>,
    /// `None` once the connection has ended.
    io: Option<Box<http1::Connection<Stream, Full<Bytes>>>>,
}

impl std::fmt::Debug for Http1 {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Http1").finish_non_exhaustive()
    }
}

impl Connection {
    /// Performs the handshake for the version negotiated by ALPN, or for HTTP/1 without TLS.
    pub(super) async fn handshake(stream: Stream) -> hyper::Result<Self> {
        if stream.connected().is_negotiated_h2() {
            let mut builder = http2::Builder::new(TokioExecutor::new());
            let (sender, io) = builder.timer(TokioTimer::new()).handshake(stream).await?;
            tokio::spawn(io);
            return Ok(Self::Http2(Http2 { sender, identity: Arc::default() }));
        }
        let (sender, io) = http1::handshake(stream).await?;
        Ok(Self::Http1(Http1 { sender, io: Some(Box::new(io)) }))
    }

    /// Sends a request and waits for the response head. The error returns the request if none of it was sent.
    #[expect(clippy::result_large_err, reason = "a response is as large")]
    pub(super) async fn send(
        &mut self,
        target: &Target,
        mut request: Request,
    ) -> Result<Response<Incoming>, TrySendError<Request>> {
        match self {
            Self::Http1(http1) => {
                *request.uri_mut() = target.path.clone();
                request.headers_mut().insert(HOST, target.host.clone());
                let response = http1.sender.try_send_request(request);
                http1.drive(response).await
            }
            Self::Http2(Http2 { sender, .. }) => {
                *request.uri_mut() = target.absolute.clone();
                // The request may have been prepared for HTTP/1 earlier.
                request.headers_mut().remove(HOST);
                sender.try_send_request(request).await
            }
        }
    }

    /// Drives the connection until `work` completes. A response body arrives only during this call.
    pub(super) async fn drive<F: Future>(&mut self, work: F) -> F::Output {
        match self {
            Self::Http1(http1) => http1.drive(work).await,
            Self::Http2(_) => work.await,
        }
    }
}

impl Http2 {
    /// Whether both handles refer to the same connection.
    pub(super) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.identity, &other.identity)
    }

    /// Whether the connection is known to accept no more requests.
    pub(super) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

impl Http1 {
    async fn drive<F: Future>(&mut self, work: F) -> F::Output {
        let mut work = pin!(work);
        poll_fn(|context| {
            self.poll(context);
            work.as_mut().poll(context)
        })
        .await
    }

    fn poll(&mut self, context: &mut Context<'_>) {
        // A caller that waits for a response or body sees the failure, at the latest when `io` is dropped.
        if self.io.as_mut().is_some_and(|io| Pin::new(&mut **io).poll(context).is_ready()) {
            self.io = None;
        }
    }

    /// Whether the connection accepts another request after a response was read in full.
    pub(super) fn is_reusable(&mut self) -> bool {
        // This also drops the waker of the previous task.
        self.poll(&mut Context::from_waker(Waker::noop()));
        self.io.is_some() && self.sender.is_ready()
    }

    /// Closes gracefully. A request that got its response early is still sent in full.
    pub(super) fn close(self) {
        if let Some(io) = self.io {
            tokio::spawn(tokio::time::timeout(CLOSE_TIMEOUT, io));
        }
    }
}
