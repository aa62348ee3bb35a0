//! A benchmark connection that sends many small requests sequentially.
//!
//! Nodes started by the benchmark share its CPUs, and the full CLI client would use a fifth of them, so those
//! nodes get a minimal HTTP/1.1 client. Other nodes get the full client, with TLS and proxy support.

use std::io::{self, Write as _};
use std::time::Duration;

use escapement_client::client::{Client, Request};
use escapement_client::connection::Connection;
use escapement_client::failure::Failure;
use reqwest::StatusCode;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Timeout for one response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of response headers.
const HEADERS_MAX: usize = 32;
/// Initial buffer size, enough for most responses.
const RESPONSE_BUFFER_BYTES: usize = 4_096;

/// A request to send.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Call<'a> {
    /// Creates a task with an idempotency key.
    Create { key: &'a str, definition: &'a str },
    /// Sets a timer. Its key is also the idempotency key.
    SetTimer { task: &'a str, key: &'a str, body: &'a str },
    /// Reads the task with this id.
    Read(&'a str),
}

/// How a call ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CallOutcome {
    Done,
    /// The node was busy. Holds its `Retry-After`, if any.
    Busy(Option<Duration>),
}

/// See the [module](self).
pub(crate) enum Session {
    Plain { stream: TcpStream, headers: String, buffer: Vec<u8> },
    Full(Client),
}

fn broken(error: impl std::fmt::Display) -> Failure {
    Failure::stopped(format!("a connection to a node broke: {error}"))
}

impl Session {
    /// Connects to a node on this machine that speaks HTTP without TLS.
    pub(crate) async fn plain(connection: &Connection) -> Result<Self, Failure> {
        let address = connection.address.authority();
        let token = connection.token.as_deref().unwrap_or_default();
        let stream = TcpStream::connect(address).await.map_err(broken)?;
        stream.set_nodelay(true).map_err(broken)?;
        let headers = format!("host: {address}\r\nauthorization: Bearer {token}\r\n");
        Ok(Self::Plain { stream, headers, buffer: Vec::with_capacity(RESPONSE_BUFFER_BYTES) })
    }

    /// Makes one call. Any response other than success or busy is an error.
    pub(crate) async fn call(&mut self, call: Call<'_>) -> Result<CallOutcome, Failure> {
        match self {
            Self::Plain { stream, headers, buffer } => {
                let exchanged =
                    tokio::time::timeout(RESPONSE_TIMEOUT, exchange(stream, call, headers, buffer));
                let head = exchanged.await.map_err(broken)?.map_err(broken)?;
                outcome(head.status, head.wait, &buffer[head.bytes..])
            }
            Self::Full(client) => {
                let request = match call {
                    Call::Create { key, definition } => {
                        Request::post(["api", "scheduled-tasks", ""]).key(key)?.body(definition)
                    }
                    Call::SetTimer { task, key, body } => {
                        Request::put(["api", "scheduled-tasks", task, "timers", key]).key(key)?.body(body)
                    }
                    Call::Read(task) => Request::get(["api", "scheduled-tasks", task]),
                };
                let (status, wait, body) = client.execute_once(&request).await?;
                outcome(status, wait, body.as_bytes())
            }
        }
    }
}

fn outcome(status: StatusCode, wait: Option<Duration>, body: &[u8]) -> Result<CallOutcome, Failure> {
    match status {
        StatusCode::OK | StatusCode::CREATED => Ok(CallOutcome::Done),
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => Ok(CallOutcome::Busy(wait)),
        other => {
            Err(Failure::stopped(format!("a request failed with {other}: {}", String::from_utf8_lossy(body))))
        }
    }
}

/// Sends a request and reads the whole response into the buffer.
async fn exchange(
    stream: &mut TcpStream,
    call: Call<'_>,
    headers: &str,
    buffer: &mut Vec<u8>,
) -> io::Result<Head> {
    buffer.clear();
    match call {
        Call::Create { key, definition } => write!(
            buffer,
            "POST /api/scheduled-tasks/ HTTP/1.1\r\n{headers}idempotency-key: {key}\r\ncontent-type: application/json\r\n\
             content-length: {}\r\n\r\n{definition}",
            definition.len()
        ),
        Call::SetTimer { task, key, body } => write!(
            buffer,
            "PUT /api/scheduled-tasks/{task}/timers/{key} HTTP/1.1\r\n{headers}idempotency-key: {key}\r\n\
             content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        ),
        Call::Read(task) => write!(buffer, "GET /api/scheduled-tasks/{task} HTTP/1.1\r\n{headers}\r\n"),
    }?;
    stream.write_all(buffer).await?;
    read_response(stream, buffer).await
}

/// Replaces the buffer's contents with one whole response.
async fn read_response(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> io::Result<Head> {
    buffer.clear();
    loop {
        if stream.read_buf(buffer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(head) = Head::parse_complete(buffer)? {
            return Ok(head);
        }
    }
}

/// A connection without TLS for requests with binary bodies. It keeps no buffer between requests.
pub(crate) struct RawConnection {
    address: String,
    stream: TcpStream,
}

impl RawConnection {
    pub(crate) async fn open(address: &str) -> Result<Self, Failure> {
        let stream = TcpStream::connect(address).await.map_err(broken)?;
        stream.set_nodelay(true).map_err(broken)?;
        Ok(Self { address: address.to_owned(), stream })
    }

    pub(crate) async fn reopen(&mut self) -> Result<(), Failure> {
        *self = Self::open(&self.address).await?;
        Ok(())
    }

    /// Returns the status and the body of the response. `head` is the request line and all headers but the length.
    pub(crate) async fn send(
        &mut self,
        head: &str,
        body: &[u8],
        timeout: Duration,
    ) -> Result<(StatusCode, Vec<u8>), Failure> {
        let mut buffer = format!("{head}content-length: {}\r\n\r\n", body.len()).into_bytes();
        buffer.extend_from_slice(body);
        let exchanged = async {
            self.stream.write_all(&buffer).await?;
            read_response(&mut self.stream, &mut buffer).await
        };
        let head = tokio::time::timeout(timeout, exchanged).await.map_err(broken)?.map_err(broken)?;
        Ok((head.status, buffer.split_off(head.bytes)))
    }
}

/// The head of a response.
#[derive(Debug, PartialEq, Eq)]
struct Head {
    status: StatusCode,
    wait: Option<Duration>,
    bytes: usize,
}

impl Head {
    /// Returns `None` until the body is complete too.
    fn parse_complete(response: &[u8]) -> io::Result<Option<Self>> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut head = httparse::Response::new(&mut headers);
        let httparse::Status::Complete(bytes) = head.parse(response).map_err(io::Error::other)? else {
            return Ok(None);
        };
        let number = |name: &str| -> Option<u64> {
            let header = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
            std::str::from_utf8(header.value).ok()?.parse().ok()
        };
        let length =
            number("content-length").ok_or_else(|| io::Error::other("the response has no Content-Length"))?;
        let status = StatusCode::from_u16(head.code.unwrap_or_default()).map_err(io::Error::other)?;
        let wait = number("retry-after").map(Duration::from_secs);
        Ok(((response.len() - bytes) as u64 >= length).then_some(Self { status, wait, bytes }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_parsed_only_when_complete() {
        let response = b"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 2\r\ncontent-length: 4\r\n\r\nbusy";
        for part in 0..response.len() {
            assert_eq!(Head::parse_complete(&response[..part]).expect("well formed"), None, "{part} bytes");
        }
        let head = Head::parse_complete(response).expect("well formed").expect("whole");
        assert_eq!(&response[head.bytes..], b"busy");
        assert_eq!(
            outcome(head.status, head.wait, b"").ok(),
            Some(CallOutcome::Busy(Some(Duration::from_secs(2))))
        );
        assert!(Head::parse_complete(b"HTTP/1.1 200 OK\r\n\r\n").is_err(), "the length is unknown");
    }
}
