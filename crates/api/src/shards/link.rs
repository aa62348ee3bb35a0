//! The link between shards over HTTP.
//!
//! A request is signed with the link key over its sender, receiver, time, a nonce and its body, and the response over
//! that signature and its own body. Messages can be repeated without harm, so nonces are not remembered.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use actix_web::web::{Bytes, Data, Payload};
use actix_web::{FromRequest as _, HttpRequest, HttpResponse};
use escapement_actors::ports::{Clock, Entropy};
use escapement_base::codec;
use escapement_base::collecting::CollectTree as _;
use escapement_domain::messages::record::Hash;
use escapement_security::{certificates, code_of, is_code_of};
use escapement_service::context::shard_link::{LINK_MESSAGE_BYTES_MAX, ShardLink, ShardSettings};
use escapement_service::context::shard_messages::LinkError;
use escapement_telemetry::keepalive::with_keepalive;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use reqwest::{Certificate, Client, redirect, retry};

use crate::ServeError;
use crate::access::Access;
use crate::middleware::entry::Shared;
use crate::problem::Problem;
use crate::request::Content;
use crate::router::{Address, Entry};

pub(crate) const LINK_PATH: &str = "/shard-link";
/// The link is not part of the API, so the OpenAPI document omits it. Its handler checks the signature.
pub(crate) const ROUTE: Entry = Entry {
    address: Address::Page(actix_web::http::Method::POST, LINK_PATH),
    access: Access::Public,
    body_bytes_max: LINK_MESSAGE_BYTES_MAX,
    is_streamed: false,
    handler: |route| route.to(receive),
};
const SIGNATURE: &str = "escapement-link";
/// How far the time in a signature may be from the receiver's.
const CLOCK_SKEW_MAX_MS: u64 = 300_000;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a node may be silent before the message also goes to the next one.
const FAILOVER_DELAY: Duration = Duration::from_secs(1);
/// Shorter than the server's keep-alive, so that no request is sent into a closing connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The connection to the other shards. Cloning is cheap.
#[derive(Clone)]
pub struct HttpShardLink {
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    name: Arc<str>,
    key: [u8; 32],
    settings: Arc<ShardSettings>,
    /// The index of the URL to try first, for each other shard.
    preferred: Arc<BTreeMap<Arc<str>, AtomicUsize>>,
    pub(super) client: Client,
}

impl HttpShardLink {
    /// Creates the link of the shard `name`. It trusts the certificates in `authorities`, or else the system's.
    ///
    /// # Errors
    /// [`ServeError`] if the certificates are unusable.
    pub fn new(
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
        name: &str,
        key: &[u8],
        settings: ShardSettings,
        authorities: Option<&Path>,
    ) -> Result<Self, ServeError> {
        // A crypto provider that is already installed works just as well.
        escapement_security::install_tls_provider();
        // A forwarded request keeps its `Host`, which HTTP/2 does not allow.
        let mut client = with_keepalive(Client::builder())
            .http1_only()
            .no_proxy()
            .redirect(redirect::Policy::none())
            .retry(retry::never())
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT);
        if authorities.is_some() || !settings.urls.values().flatten().any(|url| url.starts_with("https:")) {
            let found = authorities.map(certificates).transpose()?.unwrap_or_default();
            let trusted: Result<Vec<_>, _> = found.iter().map(|it| Certificate::from_der(it)).collect();
            client = client.tls_certs_only(trusted?);
        }
        // A random start spreads this shard's nodes over the peer's.
        let start = || AtomicUsize::new(entropy.bits().to_le_bytes()[0].into());
        let peers = settings.urls.keys().filter(|shard| ***shard != *name);
        Ok(Self {
            name: name.into(),
            key: Hash::of(key).0,
            preferred: Arc::new(peers.map(|shard| (shard.clone(), start())).collect_tree()),
            settings: Arc::new(settings),
            client: client.build()?,
            clock,
            entropy,
        })
    }

    /// The URLs of a shard with their indexes, in the order in which to try them.
    pub(super) fn urls(&self, shard: &str) -> Vec<(usize, &str)> {
        let (Some(urls), Some(first)) = (self.settings.urls.get(shard), self.preferred.get(shard)) else {
            return Vec::new();
        };
        let all = urls.iter().map(String::as_str).enumerate();
        all.cycle().skip(first.load(Ordering::Relaxed)).take(urls.len()).collect()
    }

    pub(super) fn prefer(&self, shard: &str, index: usize) {
        if let Some(first) = self.preferred.get(shard) {
            first.store(index, Ordering::Relaxed);
        }
    }

    /// Returns `SENDER TIME CLAIM CODE`. The code also covers the receiver and a context that both sides know.
    pub(super) fn sign(&self, receiver: &str, context: &str, claim: &str) -> String {
        let signed = format!("{} {} {claim}", self.name, self.clock.now().0);
        let code = code_of(&self.key, format!("{receiver}\n{context}\n{signed}").as_bytes());
        format!("{signed} {}", code.unwrap_or_default())
    }

    /// Returns the sender and the claim of a recent signature that another shard made for this one.
    pub(super) fn verify<'s>(&self, context: &str, signature: &'s [u8]) -> Option<(&'s str, &'s str)> {
        let (signed, code) = std::str::from_utf8(signature).ok()?.rsplit_once(' ')?;
        let (sender, rest) = signed.split_once(' ')?;
        let (time, claim) = rest.split_once(' ')?;
        let is_valid = is_code_of(&self.key, format!("{}\n{context}\n{signed}", self.name).as_bytes(), code)
            && self.preferred.contains_key(sender)
            && self.clock.now().0.abs_diff(time.parse().ok()?) <= CLOCK_SKEW_MAX_MS;
        is_valid.then_some((sender, claim))
    }

    async fn call_any(&self, shard: &str, body: Bytes) -> Result<Vec<u8>, String> {
        let claim = format!("{:x} {}", self.entropy.bits(), Hash::of(&body));
        let mut urls = self.urls(shard).into_iter();
        let mut calls = FuturesUnordered::new();
        let mut outcome = Err("it is not in [shards.clusters]".to_owned());
        loop {
            if let Some((index, url)) = urls.next() {
                let call = self.call_node(shard, url, &claim, body.clone());
                calls.push(async move { (index, call.await.map_err(|reason| format!("{url}: {reason}"))) });
            }
            match tokio::time::timeout(FAILOVER_DELAY, calls.next()).await {
                Ok(Some((index, Ok(response)))) if !is_unavailable(&response) => {
                    self.prefer(shard, index);
                    return Ok(response);
                }
                // A node's own reason says more than another node's silence.
                Ok(Some((_, failure))) => outcome = outcome.or(failure),
                Ok(None) => return outcome,
                Err(_) => {}
            }
        }
    }

    async fn call_node(&self, shard: &str, url: &str, claim: &str, body: Bytes) -> Result<Vec<u8>, String> {
        let request = self.client.post(format!("{url}{LINK_PATH}")).timeout(CALL_TIMEOUT);
        let request = request.header(SIGNATURE, self.sign(shard, LINK_PATH, claim)).body(body);
        let mut response = request.send().await.map_err(|error| root_cause(&error))?;
        match response.status().as_u16() {
            200 => {}
            401 | 429 => {
                return Err("it rejects the signature: compare the link keys, shard names and clocks".into());
            }
            404 => return Err("it has no [shards] section".into()),
            status => return Err(format!("it responded with status {status}")),
        }
        let mut body = Vec::new();
        while body.len() <= LINK_MESSAGE_BYTES_MAX
            && let Some(chunk) = response.chunk().await.map_err(|error| root_cause(&error))?
        {
            body.extend_from_slice(&chunk);
        }
        let signed = response.headers().get(SIGNATURE).and_then(|it| self.verify(claim, it.as_bytes()));
        if signed != Some((shard, Hash::of(&body).to_string().as_str())) {
            return Err("its response is not signed with the link key".into());
        }
        Ok(body)
    }
}

/// Whether a node could not serve a message, so that another one should be tried.
fn is_unavailable(response: &[u8]) -> bool {
    let decoded =
        codec::decode::<Result<(), LinkError>, LINK_MESSAGE_BYTES_MAX>("response of a shard", response);
    matches!(decoded, Ok(Err(LinkError::Unavailable(_))))
}

pub(super) fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

impl ShardLink for HttpShardLink {
    fn peers(&self) -> Vec<Arc<str>> {
        self.preferred.keys().cloned().collect()
    }

    fn call(&self, shard: &str, request: Vec<u8>) -> BoxFuture<'static, Result<Vec<u8>, String>> {
        let (link, shard) = (self.clone(), shard.to_owned());
        Box::pin(async move { link.call_any(&shard, request.into()).await })
    }

    fn settings(&self) -> Option<&ShardSettings> {
        Some(&self.settings)
    }
}

/// Serves a message of another shard. Its body is read only after the signature is checked.
async fn receive(
    request: HttpRequest,
    shared: Data<Shared>,
    payload: Payload,
) -> actix_web::Result<HttpResponse> {
    let link = shared.shards.as_ref().ok_or_else(|| Problem::not_found("this cluster is not a shard"))?;
    let refused = || {
        let problem = Problem::unauthenticated("the request is not signed by a linked shard".into());
        shared.admission.refuse_with(&request, problem)
    };
    let signed = request.headers().get(SIGNATURE).and_then(|it| link.verify(LINK_PATH, it.as_bytes()));
    let (sender, claim) = signed.ok_or_else(refused)?;
    let body = Content::from_request(&request, &mut payload.into_inner()).await?;
    if !claim.ends_with(&Hash::of(body.bytes()).to_string()) {
        return Err(refused().into());
    }
    let response = shared.service.shard_service().serve_link(sender, body.bytes()).await;
    let signature = link.sign(sender, claim, &Hash::of(&response).to_string());
    Ok(HttpResponse::Ok().insert_header((SIGNATURE, signature)).body(response))
}

#[cfg(test)]
mod tests {
    use escapement_service::testing::TestNode;

    use super::*;

    #[actix_web::test]
    async fn a_signature_holds_only_for_its_key_receiver_context_and_time() {
        let node = TestNode::newest();
        // An actor that was never polled cannot be dropped.
        tokio::task::yield_now().await;
        let link = |name: &str, key: &str| {
            let urls = ["east", "west", "north"].map(|shard| (shard.into(), Vec::new())).into();
            let settings = ShardSettings {
                directory: "east".into(),
                assign_to: Vec::new(),
                urls,
                token_keys: Arc::new(Hash::default),
            };
            HttpShardLink::new(node.clock(), node.entropy(), name, key.as_bytes(), settings, None)
                .expect("a link")
        };
        let west = link("west", "key");
        let signature = link("east", "key").sign("west", "context", "a claim");
        assert_eq!(west.verify("context", signature.as_bytes()), Some(("east", "a claim")));
        assert_eq!(west.verify("other", signature.as_bytes()), None);
        assert_eq!(west.verify("context", signature.replace("east", "north").as_bytes()), None);
        assert_eq!(west.verify("context", signature.replace("claim", "change").as_bytes()), None);
        assert_eq!(west.verify("", link("south", "key").sign("west", "", "claim").as_bytes()), None);
        assert_eq!(link("west", "other").verify("context", signature.as_bytes()), None);
        assert_eq!(link("north", "key").verify("context", signature.as_bytes()), None);
        node.advance(400_000);
        assert_eq!(west.verify("context", signature.as_bytes()), None);
    }
}
