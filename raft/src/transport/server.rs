//! The server side of TCP connections.
//!
//! Invariants: no request is handled before the handshake is accepted; requests start in the order they were
//! read, and none waits for an earlier one's response; concurrent requests are bounded, and at the bound the
//! connection is not read. Does not contain: the meaning of requests.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::dispatcher::{Destination, Handshake, RequestDispatcher};
use super::frame::{self, Frame, FrameError, FrameKind, OVERHEAD};
use super::security::{ConnectionSecurity, starts_with_tls};
use crate::limits::{FRAME_BYTES_MAX, REQUESTS_PER_CONNECTION};
use crate::member::NodeId;
use crate::{runtime, wire};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Accepts connections until it is cancelled.
pub(super) async fn accept(
    listener: TcpListener,
    dispatcher: Arc<RequestDispatcher>,
    securing: Option<Arc<dyn ConnectionSecurity>>,
    stop: CancellationToken,
) {
    while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
        match accepted {
            Ok((stream, from)) => {
                let dispatcher = dispatcher.clone();
                let securing = securing.clone();
                let stop = stop.clone();
                runtime::spawn(async move {
                    let served = stop.run_until_cancelled(receive(stream, &dispatcher, securing)).await;
                    if let Some(Err(error)) = served {
                        tracing::debug!(%from, %error, "a peer's connection ended");
                    }
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer's connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

async fn receive(
    mut stream: TcpStream,
    dispatcher: &RequestDispatcher,
    securing: Option<Arc<dyn ConnectionSecurity>>,
) -> Result<(), FrameError> {
    stream.set_nodelay(true)?;
    if let Some(securing) = securing {
        let secured = async {
            let is_plain = securing.allows_plain() && !starts_with_tls(&stream).await?;
            if is_plain { Ok(Err(stream)) } else { securing.accept(stream).await.map(Ok) }
        };
        match timeout(HANDSHAKE_TIMEOUT, secured).await {
            Ok(Ok(Ok(mut secured))) => {
                let Some(from) = handshake_with_timeout(&mut secured, dispatcher).await? else {
                    return Ok(());
                };
                let (read, write) = tokio::io::split(secured);
                return serve(read, write, from, dispatcher).await;
            }
            Ok(Ok(Err(plain))) => stream = plain,
            Ok(Err(error)) => return Err(error.into()),
            Err(_) => return Ok(()),
        }
    }
    let Some(from) = handshake_with_timeout(&mut stream, dispatcher).await? else { return Ok(()) };
    let (read, write) = stream.into_split();
    serve(read, write, from, dispatcher).await
}

/// Runs the handshake with a timeout; `None` if the connection is not to be served.
async fn handshake_with_timeout<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    dispatcher: &RequestDispatcher,
) -> Result<Option<NodeId>, FrameError> {
    timeout(HANDSHAKE_TIMEOUT, accept_handshake(stream, dispatcher)).await.unwrap_or(Ok(None))
}

async fn serve<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    read: R,
    write: W,
    from: NodeId,
    dispatcher: &RequestDispatcher,
) -> Result<(), FrameError> {
    let (responses, queue) = mpsc::channel(REQUESTS_PER_CONNECTION);
    tokio::select! {
        biased;
        ended = read_requests(BufReader::with_capacity(64 * 1_024, read), from, dispatcher, responses) => ended,
        ended = write_responses(BufWriter::new(write), queue) => ended.map_err(FrameError::from),
    }
}

/// Runs the handshake; `None` if the caller was rejected.
async fn accept_handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    dispatcher: &RequestDispatcher,
) -> Result<Option<NodeId>, FrameError> {
    let admitted = match frame::read(stream).await {
        Ok(Some(Frame { kind: FrameKind::Handshake, body, .. })) => match wire::decode::<Handshake>(&body) {
            Ok(caller) => dispatcher.admit(&caller).map(|()| caller.node),
            Err(error) => Err(error.to_string()),
        },
        Ok(Some(_)) => Err("a connection must begin with a handshake".to_owned()),
        Ok(None) => return Ok(None),
        Err(FrameError::Version(error)) => Err(error.to_string()),
        Err(error) => return Err(error),
    };
    match admitted
        .and_then(|from| Ok((from, wire::encode(&dispatcher.local).map_err(|error| error.to_string())?)))
    {
        Ok((from, welcome)) => {
            frame::write(stream, &Frame::new(FrameKind::Welcome, 0, welcome)).await?;
            stream.flush().await?;
            Ok(Some(from))
        }
        Err(reason) => {
            tracing::warn!(%reason, "a peer was refused");
            frame::write(stream, &Frame::refused(&reason)).await?;
            // Closing with unread bytes would reset the connection and take the reason with it.
            stream.shutdown().await?;
            tokio::io::copy(&mut stream.take(FRAME_BYTES_MAX as u64), &mut tokio::io::sink()).await?;
            Ok(None)
        }
    }
}

/// Reads requests and starts handling each.
async fn read_requests<R: AsyncRead + Unpin>(
    mut from: R,
    node: NodeId,
    dispatcher: &RequestDispatcher,
    responses: mpsc::Sender<Frame>,
) -> Result<(), FrameError> {
    let permits = Arc::new(Semaphore::new(REQUESTS_PER_CONNECTION));
    while let Some(request) = frame::read(&mut from).await? {
        let destination = match request.kind {
            FrameKind::GroupRequest => Destination::Group(request.group),
            FrameKind::ApplicationRequest => Destination::Application,
            FrameKind::HelloRequest => Destination::Hello(request.group),
            FrameKind::Ping => {
                // The writer is gone only when this is about to end too.
                let _ = responses.send(Frame::new(FrameKind::Pong, request.id, Bytes::new())).await;
                continue;
            }
            _ => continue,
        };
        let Ok(permit) = permits.clone().acquire_owned().await else { return Ok(()) };
        let mut work = dispatcher.dispatch(node, destination, request.body);
        let begun = futures::poll!(&mut work);
        let responses = responses.clone();
        let finish = async move {
            let result = match begun {
                std::task::Poll::Ready(result) => result,
                std::task::Poll::Pending => work.await,
            };
            // The caller may have disconnected.
            let _ = responses.send(reply(request.id, result)).await;
            drop(permit);
        };
        runtime::spawn_unboxed(finish);
    }
    Ok(())
}

fn reply(id: u64, result: Result<Bytes, String>) -> Frame {
    match result {
        Ok(body) if body.len() + OVERHEAD > FRAME_BYTES_MAX => {
            let reason = format!("the response has {} bytes; the limit is {FRAME_BYTES_MAX}", body.len());
            Frame::new(FrameKind::Failed, id, reason.into_bytes())
        }
        Ok(body) => Frame::new(FrameKind::Response, id, body),
        Err(reason) => Frame::new(FrameKind::Failed, id, reason.into_bytes()),
    }
}

async fn write_responses<W: AsyncWrite + Unpin>(
    mut to: BufWriter<W>,
    mut queue: mpsc::Receiver<Frame>,
) -> std::io::Result<()> {
    while let Some(response) = queue.recv().await {
        frame::write(&mut to, &response).await?;
        // The commands of one entry get their responses together, and can share a write.
        tokio::task::yield_now().await;
        while let Ok(response) = queue.try_recv() {
            frame::write(&mut to, &response).await?;
        }
        to.flush().await?;
    }
    Ok(())
}
