//! The client side of one TCP connection: multiplexes requests and matches responses by ID.
//!
//! A link connects on first use and reconnects after a failure with exponential backoff; during the backoff,
//! requests fail at once. Invariants: requests are written in queue order; a connection that stays silent
//! while responses are pending is closed, so that a healed network is used at once instead of at TCP's next
//! retransmission. Does not contain: retries.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, BufWriter, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep_until, timeout};

use super::dispatcher::{Destination, Handshake, disk_lost};
use super::frame::{self, Frame, FrameError, FrameKind};
use super::security::{ConnectionSecurity, PeerStream};
use super::{Lane, Local, TransportError};
use crate::limits::LINK_QUEUE;
use crate::runtime::{self, Instant};
use crate::wire;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// How often a connection is checked while responses are pending.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Pending responses at which a connection counts as busy.
const BUSY_MIN: usize = 32;
/// How long a request on a busy connection waits to be batched: until the timer's next millisecond.
const BATCH_DELAY: Duration = Duration::from_micros(200);

/// How long a connection may be silent while responses are pending before it is closed.
pub(super) const fn silence_timeout(lane: Lane) -> Duration {
    match lane {
        Lane::Control => Duration::from_secs(1),
        Lane::Append | Lane::Snapshot | Lane::Application => Duration::from_secs(5),
    }
}

pub(super) type Reply = oneshot::Sender<Result<Bytes, TransportError>>;

/// A queued request.
pub(super) struct Outgoing {
    pub(super) destination: Destination,
    pub(super) body: Bytes,
    pub(super) reply: Reply,
}

/// Where a link leads.
#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) address: String,
    /// An alternative address.
    pub(super) alternative_address: Option<String>,
    pub(super) handshake: Handshake,
    /// The disk ID in the membership; any other is rejected. `None` for an identity query.
    pub(super) disk: Option<u128>,
    pub(super) label: String,
    /// The TLS layer, if any.
    pub(super) securing: Option<Arc<dyn ConnectionSecurity>>,
    /// Why the address must be loopback, if it must.
    pub(super) remote_refusal: Option<&'static str>,
}

impl Target {
    fn unreachable(&self, reason: impl std::fmt::Display) -> TransportError {
        TransportError::Unreachable { to: self.label.clone(), reason: reason.to_string() }
    }

    /// The error for a request that was sent and got no response.
    fn interrupted(&self, reason: impl std::fmt::Display) -> TransportError {
        TransportError::Interrupted { to: self.label.clone(), reason: reason.to_string() }
    }

    fn refused(&self, reason: impl std::fmt::Display) -> TransportError {
        TransportError::Refused { to: self.label.clone(), reason: reason.to_string() }
    }
}

/// The handle of a link; its task ends when the last handle is dropped.
pub(super) struct Link {
    queue: mpsc::Sender<Outgoing>,
}

impl Link {
    pub(super) fn start(target: Target) -> Self {
        let (queue, requests) = mpsc::channel(LINK_QUEUE);
        runtime::spawn(run(target, requests));
        Self { queue }
    }

    /// Queues a request; returns it if the queue is full.
    pub(super) fn send(&self, request: Outgoing) -> Result<(), Outgoing> {
        self.queue.try_send(request).map_err(mpsc::error::TrySendError::into_inner)
    }
}

async fn run(mut target: Target, mut requests: mpsc::Receiver<Outgoing>) {
    let mut backoff = BACKOFF_MIN;
    while let Some(first) = requests.recv().await {
        match timeout(CONNECT_TIMEOUT, connect(&target)).await {
            Ok(Ok(stream)) => {
                backoff = BACKOFF_MIN;
                Connection::run(&target, stream, first, &mut requests).await;
            }
            failed => {
                let error = match failed {
                    Ok(Err(error)) => error,
                    _ => target.unreachable(format!("no connection within {CONNECT_TIMEOUT:?}")),
                };
                if let Some(alternative_address) = &mut target.alternative_address {
                    std::mem::swap(&mut target.address, alternative_address);
                }
                // The caller may be gone.
                let _ = first.reply.send(Err(error.clone()));
                refuse_for(&mut requests, backoff, &error).await;
                backoff = (backoff * 2).min(BACKOFF_MAX);
            }
        }
    }
}

/// Fails every request with the error until the jittered backoff is over.
async fn refuse_for(requests: &mut mpsc::Receiver<Outgoing>, backoff: Duration, error: &TransportError) {
    let until = runtime::now() + backoff.mul_f64(0.75 + (runtime::random() % 512) as f64 / 1_024.0);
    loop {
        tokio::select! {
            biased;
            () = sleep_until(until) => return,
            request = requests.recv() => match request {
                Some(request) => drop(request.reply.send(Err(error.clone()))),
                None => return,
            },
        }
    }
}

fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || address.parse::<std::net::SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
}

async fn connect(target: &Target) -> Result<PeerStream, TransportError> {
    if let Some(refusal) = target.remote_refusal
        && !is_loopback(&target.address)
    {
        return Err(target.refused(format!("the address is not loopback: {refusal}")));
    }
    let Some(securing) = &target.securing else {
        return perform_handshake(target, dial(target).await?).await.map(PeerStream::Plain);
    };
    match securing.connect(dial(target).await?, &target.address).await {
        Ok(secured) => perform_handshake(target, secured).await.map(PeerStream::Secured),
        Err(error) if securing.allows_plain() => {
            tracing::debug!(to = target.label, %error, "peer does not support TLS yet");
            perform_handshake(target, dial(target).await?).await.map(PeerStream::Plain)
        }
        Err(error) => Err(target.unreachable(format!("TLS: {error}"))),
    }
}

async fn dial(target: &Target) -> Result<TcpStream, TransportError> {
    let stream = TcpStream::connect(&target.address).await.map_err(|error| target.unreachable(error))?;
    stream.set_nodelay(true).map_err(|error| target.unreachable(error))?;
    Ok(stream)
}

/// Sends this node's identity and verifies the peer's.
async fn perform_handshake<S: AsyncRead + AsyncWrite + Unpin>(
    target: &Target,
    mut stream: S,
) -> Result<S, TransportError> {
    let body = wire::encode(&target.handshake).map_err(|error| target.refused(error))?;
    let lost = |error: std::io::Error| target.unreachable(error);
    frame::write(&mut stream, &Frame::new(FrameKind::Handshake, 0, body)).await.map_err(lost)?;
    stream.flush().await.map_err(lost)?;
    let response = match frame::read(&mut stream).await {
        Ok(Some(response)) => response,
        Ok(None) => return Err(target.unreachable("it closed the connection")),
        Err(error @ FrameError::Version(_)) => return Err(target.refused(error)),
        Err(error) => return Err(target.unreachable(error)),
    };
    match response.kind {
        FrameKind::Welcome => {
            let local: Local = wire::decode(&response.body).map_err(|error| target.refused(error))?;
            match target.disk {
                Some(disk) if disk != local.disk => Err(target.refused(disk_lost(local.node))),
                _ => Ok(stream),
            }
        }
        FrameKind::Refused => Err(target.refused(response.text())),
        other => Err(target.refused(format!("unexpected handshake response {other:?}"))),
    }
}

/// State shared by the writing and the reading half.
struct Connection {
    waiting: Mutex<BTreeMap<u64, Reply>>,
    /// Milliseconds after `since` at which something was last read.
    last_read_ms: AtomicU64,
    since: Instant,
}

impl Connection {
    async fn run(
        target: &Target,
        wire: PeerStream,
        first: Outgoing,
        requests: &mut mpsc::Receiver<Outgoing>,
    ) {
        let connection = Arc::new(Self {
            waiting: Mutex::new(BTreeMap::new()),
            last_read_ms: AtomicU64::new(0),
            since: runtime::now(),
        });
        let reason = match wire {
            PeerStream::Plain(stream) => {
                let (read, write) = stream.into_split();
                connection.clone().exchange_frames(target, read, write, first, requests).await
            }
            PeerStream::Secured(stream) => {
                let (read, write) = tokio::io::split(stream);
                connection.clone().exchange_frames(target, read, write, first, requests).await
            }
        };
        let Some(reason) = reason else { return };
        for (_, reply) in std::mem::take(&mut *connection.waiting.lock()) {
            drop(reply.send(Err(target.interrupted(&reason))));
        }
    }

    /// Writes and reads until the connection fails; `None` when all senders are dropped.
    async fn exchange_frames<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        self: Arc<Self>,
        target: &Target,
        read: R,
        write: W,
        first: Outgoing,
        requests: &mut mpsc::Receiver<Outgoing>,
    ) -> Option<String> {
        let reading = self.clone().read(target.label.clone(), read);
        tokio::select! {
            biased;
            reason = reading => reason,
            reason = self.write(target, BufWriter::new(write), first, requests) => reason,
        }
    }

    /// Writes requests until the connection fails; `None` when all senders are dropped.
    async fn write<W: AsyncWrite + Unpin>(
        &self,
        target: &Target,
        mut to: BufWriter<W>,
        first: Outgoing,
        requests: &mut mpsc::Receiver<Outgoing>,
    ) -> Option<String> {
        let mut number = 0;
        let mut next = Some(first);
        let mut check = tokio::time::interval(CHECK_INTERVAL);
        loop {
            while let Some(request) = next.take() {
                number += 1;
                if let Err(error) = self.put(&mut to, number, request).await {
                    return Some(error.to_string());
                }
                next = requests.try_recv().ok();
            }
            if let Err(error) = to.flush().await {
                return Some(error.to_string());
            }
            tokio::select! {
                biased;
                request = requests.recv() => match request {
                    Some(request) => {
                        next = Some(request);
                        self.gather(target.handshake.lane).await;
                    }
                    None => return None,
                },
                _ = check.tick() => match self.silent() {
                    Some(silent) if silent > silence_timeout(target.handshake.lane) => {
                        return Some(format!("silent for {} ms", silent.as_millis()));
                    }
                    Some(silent) if silent > CHECK_INTERVAL => {
                        let ping = Frame::new(FrameKind::Ping, 0, Bytes::new());
                        if let Err(error) = frame::write(&mut to, &ping).await {
                            return Some(error.to_string());
                        }
                    }
                    _ => {}
                },
            }
        }
    }

    /// On a busy connection, waits for more requests to share a write: a write and the reader's wake-up cost
    /// more than a request.
    async fn gather(&self, lane: Lane) {
        if lane == Lane::Application && self.waiting.lock().len() >= BUSY_MIN {
            tokio::time::sleep(BATCH_DELAY).await;
        }
    }

    async fn put<W: AsyncWrite + Unpin>(
        &self,
        to: &mut BufWriter<W>,
        id: u64,
        request: Outgoing,
    ) -> std::io::Result<()> {
        if request.reply.is_closed() {
            return Ok(());
        }
        let (kind, group) = match request.destination {
            Destination::Group(group) => (FrameKind::GroupRequest, Some(group)),
            Destination::Application => (FrameKind::ApplicationRequest, None),
            Destination::Hello(group) => (FrameKind::HelloRequest, Some(group)),
        };
        {
            let mut waiting = self.waiting.lock();
            if waiting.is_empty() {
                self.record_activity();
            }
            if waiting.len() >= LINK_QUEUE {
                waiting.retain(|_, reply| !reply.is_closed());
            }
            waiting.insert(id, request.reply);
        }
        frame::write(to, &Frame { kind, id, group: group.unwrap_or_default(), body: request.body }).await
    }

    /// Matches responses to requests until the connection fails.
    async fn read<R: AsyncRead + Unpin>(self: Arc<Self>, label: String, from: R) -> Option<String> {
        let mut from =
            BufReader::with_capacity(64 * 1_024, ActivityReader { from, connection: self.clone() });
        loop {
            let response = match frame::read(&mut from).await {
                Ok(Some(response)) => response,
                Ok(None) => return Some("it closed the connection".to_owned()),
                Err(error) => return Some(error.to_string()),
            };
            let result = match response.kind {
                FrameKind::Response => Ok(response.body),
                FrameKind::Failed => {
                    Err(TransportError::Remote { to: label.clone(), reason: response.text() })
                }
                _ => continue,
            };
            if let Some(reply) = self.waiting.lock().remove(&response.id) {
                // The caller may have given up.
                drop(reply.send(result));
            }
        }
    }

    fn record_activity(&self) {
        let elapsed = runtime::now().saturating_duration_since(self.since);
        self.last_read_ms.store(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// How long nothing has been received while responses were pending.
    fn silent(&self) -> Option<Duration> {
        if self.waiting.lock().is_empty() {
            return None;
        }
        let last_read_ms = self.since + Duration::from_millis(self.last_read_ms.load(Ordering::Relaxed));
        Some(runtime::now().saturating_duration_since(last_read_ms))
    }
}

/// Records the time of each read.
struct ActivityReader<R> {
    from: R,
    connection: Arc<Connection>,
}

impl<R: AsyncRead + Unpin> AsyncRead for ActivityReader<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let polled = Pin::new(&mut self.from).poll_read(cx, to);
        if polled.is_ready() {
            self.connection.record_activity();
        }
        polled
    }
}
