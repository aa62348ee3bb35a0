//! The connection pool: sends a request on a pooled or new connection.
//!
//! Invariant: a request is resent on another connection only if no server can have processed it: the
//! connection was already closed, or the server says so.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::{Arc, Weak};

use escapement_actors::ports::Clock;
use h2::Reason;
use hyper::body::Incoming;
use hyper::{Response, Uri};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::connection::Connection;
use super::connector::{Connector, Error};
use super::keep_alive::IDLE_TIMEOUT;
use super::request::Request;
use super::server::Server;
use super::target::{PoolKey, Target};

/// Maximum number of resends of a request that the server did not process.
const RESENT_MAX: usize = 3;

/// Servers by origin and by whether their calls are offloaded, because the runtime that opened a connection
/// polls it. One task [sweeps](sweep) the map while it is not empty.
type Servers = Mutex<BTreeMap<(PoolKey, bool), Arc<Server>>>;

/// See the [module](self).
pub(super) struct Pool {
    connector: Arc<Connector>,
    servers: Arc<Servers>,
    clock: Arc<dyn Clock>,
}

/// Why a request got no response.
pub(super) enum SendFailure {
    /// Nothing was sent.
    Unconnected(Error),
    /// The request may have been processed.
    Broken(hyper::Error),
}

impl Pool {
    pub(super) fn new(connector: Connector, clock: Arc<dyn Clock>) -> Self {
        Self { connector: Arc::new(connector), servers: Arc::default(), clock }
    }

    /// The entry for an origin. It stays in the pool while a call holds it or it has a pooled connection.
    pub(super) fn server(&self, origin: PoolKey) -> Arc<Server> {
        let key = (origin, crate::offload::is_offloaded());
        let mut servers = self.servers.lock();
        if let Some(server) = servers.get(&key) {
            return server.clone();
        }
        if servers.is_empty() {
            tokio::spawn(sweep(Arc::downgrade(&self.servers), self.clock.clone()));
        }
        servers.entry(key).or_default().clone()
    }

    /// Sends a request. Returns the response head and the connection that carries the body.
    pub(super) async fn send(
        &self,
        server: &Arc<Server>,
        target: &Target,
        mut request: Request,
    ) -> Result<(Response<Incoming>, Connection), SendFailure> {
        let mut resent = 0;
        loop {
            let (mut connection, was_pooled) = match server.take(self.clock.monotonic()) {
                Some(kept) => (kept, true),
                None => self.next_free(server, target).await.map_err(SendFailure::Unconnected)?,
            };
            let is_shared = matches!(connection, Connection::Http2(_));
            let copy = (is_shared && resent < RESENT_MAX).then(|| request.clone());
            let mut failed = match connection.send(target, request).await {
                Ok(response) => return Ok((response, connection)),
                Err(failed) => failed,
            };
            let unsent = failed.take_message();
            let error = failed.into_error();
            if let Connection::Http2(shared) = &connection
                && (unsent.is_some() || cause_in_http2(&error).is_some_and(h2::Error::is_go_away))
            {
                server.stop_sharing(shared);
            }
            request = match (unsent, copy) {
                // Bounded: each iteration consumes one of the few pooled connections.
                (Some(unsent), _) if was_pooled && !is_shared => unsent,
                (unsent, Some(copy)) if unsent.is_some() || was_unprocessed(&error) => {
                    resent += 1;
                    copy
                }
                _ => return Err(SendFailure::Broken(error)),
            };
        }
    }

    /// Returns a new connection, or one that another call releases sooner, and whether it is the latter. Some
    /// servers accept only one connection at a time.
    async fn next_free(&self, server: &Arc<Server>, target: &Target) -> Result<(Connection, bool), Error> {
        let mut new = self.connect(server.clone(), target.origin.clone());
        loop {
            tokio::select! {
                biased;
                made = &mut new => return Ok((made??, false)),
                () = server.freed() => {}
            }
            if let Some(kept) = server.take(self.clock.monotonic()) {
                return Ok((kept, true));
            }
        }
    }

    /// Opens a connection. It is pooled if the caller no longer waits for it.
    fn connect(&self, server: Arc<Server>, to: Uri) -> oneshot::Receiver<Result<Connection, Error>> {
        let (sender, connected) = oneshot::channel();
        let connector = self.connector.clone();
        let clock = self.clock.clone();
        tokio::spawn(async move {
            let connecting = async {
                Ok(match Connection::handshake(connector.connect(to).await?).await? {
                    Connection::Http2(new) => Connection::Http2(server.share(new, clock.monotonic())),
                    own @ Connection::Http1(_) => own,
                })
            };
            if let Err(Ok(spare)) = sender.send(connecting.await) {
                server.keep(spare, clock.monotonic() + IDLE_TIMEOUT);
            }
        });
        connected
    }
}

/// Closes expired idle connections and removes unused servers, until none is left.
async fn sweep(servers: Weak<Servers>, clock: Arc<dyn Clock>) {
    loop {
        tokio::time::sleep(IDLE_TIMEOUT).await;
        let Some(servers) = servers.upgrade() else { return };
        let mut servers = servers.lock();
        let now = clock.monotonic();
        servers.retain(|_, server| {
            // Check this first: a call that drops its reference may just have returned a connection.
            let is_called = Arc::strong_count(server) > 1;
            server.expire(now) || is_called
        });
        if servers.is_empty() {
            return;
        }
    }
}

/// Whether the server says that it did not process a request, by `REFUSED_STREAM` or a graceful `GOAWAY` (RFC
/// 9113, 8.7).
fn was_unprocessed(error: &hyper::Error) -> bool {
    cause_in_http2(error).is_some_and(|error| {
        let refused = error.is_reset() && error.reason() == Some(Reason::REFUSED_STREAM);
        let ended = error.is_go_away() && error.reason() == Some(Reason::NO_ERROR);
        error.is_remote() && (refused || ended)
    })
}

fn cause_in_http2(error: &hyper::Error) -> Option<&h2::Error> {
    std::iter::successors(error.source(), |cause| (*cause).source()).find_map(|cause| cause.downcast_ref())
}
