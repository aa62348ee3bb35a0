//! Failover between the addresses of a context.
//!
//! Invariants: a request goes to each address at most once. A change that may have taken effect goes to another
//! address only if it is idempotent, and a later failure does not hide that its outcome is unknown.

use std::borrow::Cow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use reqwest::Url;

use super::{Client, IDEMPOTENCY_KEY, Request};
use crate::failure::{CONNECTION_REFUSED, Failure};
use crate::screen::note;

/// How long a node has to report that it is ready before the next one is preferred.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a stream may be silent before its node is checked, and how long the node then has to respond.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(4);
const NOT_PROBED: usize = usize::MAX;

/// The nodes of a context, shared by the clones of a client.
pub(super) struct Nodes {
    pub(super) addresses: Vec<Url>,
    /// The index of the address that gets the next request.
    preferred: AtomicUsize,
}

impl Nodes {
    pub(super) fn new(addresses: Vec<Url>) -> Self {
        Self { addresses, preferred: AtomicUsize::new(NOT_PROBED) }
    }

    /// Finds the first node that is ready, or else the first that responds. Without this, a frozen node would delay
    /// every command, and leave the outcome of changes unknown.
    async fn probe(&self, client: &Client) -> usize {
        let request = Request::get(["readyz"]).timeout(PROBE_TIMEOUT);
        let mut responding = None;
        for (index, address) in self.addresses.iter().enumerate() {
            match client.only_at(address.clone()).send(&request).await {
                Ok((status, ..)) if status.is_success() => return index,
                Ok(_) => responding = responding.or(Some(index)),
                Err(_) => {}
            }
        }
        responding.unwrap_or(0)
    }
}

impl Client {
    /// Resolves when the node that serves `url` no longer responds, provided that there is another one.
    pub(crate) async fn await_loss(&self, url: &Url) {
        let nodes = self.nodes.as_deref().filter(|nodes| nodes.addresses.len() > 1);
        let index = nodes.and_then(|nodes| nodes.addresses.iter().position(|it| it.origin() == url.origin()));
        let (Some(nodes), Some(index)) = (nodes, index) else { return std::future::pending().await };

        loop {
            tokio::time::sleep(SILENCE_TIMEOUT).await;
            let request = Request::get(["healthz"]).timeout(SILENCE_TIMEOUT);
            if let Err(failure) = self.only_at(nodes.addresses[index].clone()).send(&request).await {
                note(&format!("{failure}; trying another node"));
                nodes.preferred.store((index + 1) % nodes.addresses.len(), Ordering::Relaxed);
                return;
            }
        }
    }
}

/// The progress of one request through the nodes.
pub(super) struct Failover<'a> {
    client: &'a Client,
    nodes: Option<&'a Nodes>,
    index: usize,
    failures: Vec<Failure>,
}

impl<'a> Failover<'a> {
    pub(super) async fn start(client: &'a Client) -> Self {
        let nodes = client.nodes.as_deref().filter(|nodes| nodes.addresses.len() > 1);
        let mut index = 0;
        if let Some(nodes) = nodes {
            index = nodes.preferred.load(Ordering::Relaxed);
            if index == NOT_PROBED {
                index = Box::pin(nodes.probe(client)).await;
                nodes.preferred.store(index, Ordering::Relaxed);
            }
        }
        Self { client, nodes, index, failures: Vec::new() }
    }

    /// A client for the node to try now.
    pub(super) fn node(&self) -> Cow<'a, Client> {
        match self.nodes {
            Some(nodes) => Cow::Owned(self.client.only_at(nodes.addresses[self.index].clone())),
            None => Cow::Borrowed(self.client),
        }
    }

    /// Moves on to the next node, or returns the failure that ends the request.
    pub(super) fn advance(&mut self, request: &Request, failure: Failure) -> Result<(), Failure> {
        let Some(nodes) = self.nodes else { return Err(failure) };
        if let Failure::Refused(problem) = &failure
            && !matches!(problem.status, 502..=504)
        {
            // Without a key, the earlier try may itself be the cause, as when it has deleted the object.
            let is_conclusive =
                request.headers.contains_key(IDEMPOTENCY_KEY) && matches!(problem.status, 400 | 404..=422);
            return Err(self.unknown_outcome(request).filter(|_| !is_conclusive).unwrap_or(failure));
        }

        self.index = (self.index + 1) % nodes.addresses.len();
        nodes.preferred.store(self.index, Ordering::Relaxed);
        let may_repeat = request.idempotent || !request.is_change() || !failure.is_outcome_unknown();
        let continues = may_repeat && self.failures.len() + 1 < nodes.addresses.len();
        // A node that is down causes no delay to explain.
        if continues
            && matches!(&failure, Failure::Unreachable { reason, .. } | Failure::NoResponse { reason, .. } if reason != CONNECTION_REFUSED)
        {
            note(&format!("{failure}; trying another node"));
        }
        self.failures.push(failure);
        if continues {
            return Ok(());
        }
        Err(self.unknown_outcome(request).unwrap_or_else(|| self.summary()))
    }

    fn unknown_outcome(&mut self, request: &Request) -> Option<Failure> {
        let index =
            self.failures.iter().position(|failure| request.is_change() && failure.is_outcome_unknown())?;
        Some(self.failures.remove(index))
    }

    /// The failure of the first node that responded, or else those of all.
    fn summary(&mut self) -> Failure {
        let mut reasons = Vec::new();
        for failure in std::mem::take(&mut self.failures) {
            match failure {
                Failure::Unreachable { address, reason } => reasons.push(format!("{address} ({reason})")),
                other => return other,
            }
        }
        Failure::Unreachable { address: "any node".into(), reason: reasons.join(", ") }
    }
}
