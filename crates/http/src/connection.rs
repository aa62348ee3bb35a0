//! Client connections: plaintext or TLS, HTTP/1.1 or HTTP/2.
//!
//! The HTTP parser rejects a malformed request with a status and an empty body. This module replaces that
//! response with problem details, like every other error.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use actix_http::Protocol;
use actix_web::body::MessageBody as _;
use actix_web::http::StatusCode;
use actix_web::http::header::HeaderMap;
use escapement_api::problem::{PROBLEM_JSON, Problem};
use escapement_service::Service;
use escapement_telemetry::CorrelationId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

/// The statuses that the parser sends on its own.
const PARSER_STATUSES: [StatusCode; 3] =
    [StatusCode::BAD_REQUEST, StatusCode::REQUEST_TIMEOUT, StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE];
/// The prefix of every parser rejection.
const REJECTION_PREFIX: &[u8] = b"HTTP/1.1 4";
/// A header that only parser rejections have.
const EMPTY_BODY_HEADER: &[u8] = b"\r\ncontent-length: 0\r\n";
/// The HTTP/2 preface, used when TLS has not negotiated the protocol (RFC 9113, section 3.4).
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2";
/// Timeout for the TLS handshake or for protocol detection.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// One connection.
pub(crate) struct Connection {
    stream: Either<TcpStream, TlsStream<TcpStream>>,
    service: Arc<Service>,
    refusal: Option<Refusal>,
}

/// A problem response that replaces a parser rejection.
struct Refusal {
    text: Vec<u8>,
    sent: usize,
    /// Length of the parser's response in bytes.
    replaced_len: usize,
}

impl Connection {
    /// Accepts a connection, over TLS if an acceptor is given, and detects its protocol.
    ///
    /// # Errors
    /// Network errors, and a TLS handshake that fails or times out.
    pub(crate) async fn accept(
        stream: TcpStream,
        tls: Option<TlsAcceptor>,
        service: Arc<Service>,
    ) -> io::Result<(Self, Protocol)> {
        let (stream, is_http2) = match tls {
            Some(tls) => {
                let stream = timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await??;
                let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
                (Either::Right(stream), is_http2)
            }
            None => {
                let mut preface = [0; HTTP2_PREFACE.len()];
                let peeked = timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut preface)).await;
                // A silent client gets the parser's timeout response, like any client whose request never
                // arrives.
                peeked.unwrap_or(Ok(0))?;
                (Either::Left(stream), preface == HTTP2_PREFACE)
            }
        };
        let protocol = if is_http2 { Protocol::Http2 } else { Protocol::Http1 };
        Ok((Self { stream, service, refusal: None }, protocol))
    }
}

impl Refusal {
    /// Returns the replacement for a response, if it is a parser rejection.
    fn of(response: &[u8], service: &Service) -> Option<Self> {
        if !response.starts_with(REJECTION_PREFIX)
            || !response.windows(EMPTY_BODY_HEADER.len()).any(|part| part == EMPTY_BODY_HEADER)
        {
            return None;
        }
        let status = response.get(9..12).and_then(|status| StatusCode::from_bytes(status).ok())?;
        let status = PARSER_STATUSES.into_iter().find(|refused| *refused == status)?;
        let correlation = CorrelationId::generate(service.entropy());
        tracing::info!(correlation_id = %correlation, status = status.as_u16(), "cannot parse a request");
        let problem = Problem::of_status(status, &HeaderMap::new()).respond(correlation.as_str());
        let body = problem.into_body().try_into_bytes().unwrap_or_default();
        let mut text = format!(
            "HTTP/1.1 {status}\r\ncontent-type: {PROBLEM_JSON}\r\ncontent-length: {}\r\nx-correlation-id: {correlation}\r\n\
             cache-control: no-store\r\nconnection: close\r\n\r\n",
            body.len()
        )
        .into_bytes();
        text.extend_from_slice(&body);
        Some(Self { text, sent: 0, replaced_len: response.len() })
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.refusal.is_none() {
            this.refusal = Refusal::of(bytes, &this.service);
        }
        let Some(refusal) = &mut this.refusal else {
            return Pin::new(&mut this.stream).poll_write(context, bytes);
        };
        while refusal.sent < refusal.text.len() {
            let rest = &refusal.text[refusal.sent..];
            match ready!(Pin::new(&mut this.stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => refusal.sent += sent,
            }
        }
        let replaced_len = refusal.replaced_len;
        this.refusal = None;
        Poll::Ready(Ok(replaced_len))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    /// Only HTTP/2 uses vectored writes, and its responses never come from the parser.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
