//! Streams a backup of the whole cluster.

use std::io::{self, Write};

use actix_web::HttpResponse;
use actix_web::web::Bytes;
use escapement_actors::concurrency;
use futures::stream;
use tokio::sync::{mpsc, oneshot};

use crate::request::{Call, HandlerResult};

/// Chunks buffered for the client. The backup writer blocks when the buffer is full.
const BUFFERED_CHUNKS: usize = 4;

/// Creates a backup: the replicated state at one log index, and all events that led to it.
///
/// The response is streamed at the client's pace. It is complete only if the stream ends normally;
/// `escapement backup create` checks that and writes it to a file.
#[utoipa::path(
    get, path = "/api/cluster/backup", operation_id = "create_backup", tag = "cluster",
    params(("consistency" = Option<String>, Query, description = "`local`: back up this node's state, even without a leader"), ("files" = Option<bool>, Query, description = "Includes the output and artifacts of attempts. Every node that has some must be up")),
    responses(
        (status = 200, description = "The backup, with the data of all tenants", body = Vec<u8>, content_type = "application/octet-stream"),
        (status = 403, description = "Requires the cluster-admin role"),
    )
)]
pub(crate) async fn create(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let has_files = parameters.flag("files");
    parameters.finish()?;
    let contents = call.service.cluster_service().backup(&caller, has_files).await?;
    Ok(streamed("backup", move |client| contents.write_to(client)))
}

/// Responds with the file that `write` produces on a separate thread; `what` names it in the log.
pub(crate) fn streamed(
    what: &'static str,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> HttpResponse {
    let (chunks, written) = mpsc::channel(BUFFERED_CHUNKS);
    let (mut client, runtime) = (ResponseWriter(chunks.clone()), tokio::runtime::Handle::current());
    let (done, outcome) = oneshot::channel();
    // A worker has one blocking thread, which `write` and other requests need for their reads.
    let thread = std::thread::Builder::new().name(what.into()).spawn(move || {
        let _runtime = runtime.enter();
        // The receiver is gone only if the node stops.
        let _ = done.send(write(&mut client));
    });
    concurrency::spawn_local(async move {
        let outcome = match thread {
            Ok(_) => outcome.await,
            Err(error) => Ok(Err(error)),
        };
        if let Err(error) = outcome.unwrap_or_else(|error| Err(io::Error::other(error))) {
            tracing::warn!(%error, "{what} aborted");
            // Abort the response so that it is not mistaken for a complete file. Sending fails only if the
            // client has disconnected.
            let _ = chunks.send(Err(error)).await;
        }
    });
    let body = stream::unfold(written, |mut written| async move { Some((written.recv().await?, written)) });
    HttpResponse::Ok().content_type("application/octet-stream").streaming(body)
}

/// Adapts the response channel to `Write`.
struct ResponseWriter(mpsc::Sender<io::Result<Bytes>>);

impl Write for ResponseWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
