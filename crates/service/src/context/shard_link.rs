//! The link to the other shards, and what this node knows about the location of a tenant.
//!
//! Does not contain: addresses and authentication, which are behind [`ShardLink`]; serving the requests of other shards.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use escapement_base::codec;
use escapement_domain::messages::record::Hash;
use escapement_domain::state::ClusterState;
use escapement_domain::tenants::shard::Location;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Service;
use crate::context::shard_messages::{LinkError, LinkRequest};

/// The configuration of a set of shards.
#[derive(Clone)]
pub struct ShardSettings {
    /// The shard that assigns new tenants.
    pub directory: Arc<str>,
    /// The shards that receive new tenants; the directory if it is empty.
    pub assign_to: Vec<Arc<str>>,
    /// The API URLs of all shards, including this one, without a trailing slash.
    pub urls: BTreeMap<Arc<str>, Vec<String>>,
    /// Returns a digest that identifies this node's current keys for tokens.
    pub token_keys: Arc<dyn Fn() -> Hash + Send + Sync>,
}

/// The size of a request or response between shards.
pub const LINK_MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The authenticated connection to the other shards. A shard has the name of its cluster.
pub trait ShardLink: Send + Sync + 'static {
    /// The names of the other shards.
    fn peers(&self) -> Vec<Arc<str>>;

    /// Passes a request to `serve_link` on a node of a shard, and returns the response within a time
    /// limit. After an error, the request may or may not have been served.
    fn call(&self, shard: &str, request: Vec<u8>) -> BoxFuture<'static, Result<Vec<u8>, String>>;

    /// The configuration of the shards. Without it, links are not checked and there is no directory.
    fn settings(&self) -> Option<&ShardSettings> {
        None
    }
}

impl LinkRequest {
    /// Sends this request, whose response has the type `T`.
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        link: &dyn ShardLink,
        shard: &str,
    ) -> Result<T, LinkError> {
        let response =
            link.call(shard, codec::encode(self)).await.map_err(|reason| unavailable(shard, &reason))?;
        codec::decode::<_, LINK_MESSAGE_BYTES_MAX>("response of a shard", &response)
            .map_err(|error| unavailable(shard, &error.to_string()))?
    }
}

fn unavailable(shard: &str, reason: &str) -> LinkError {
    LinkError::Unavailable(format!("shard `{shard}`: {reason}"))
}

/// Entries in each cache.
const CACHE_ENTRIES_MAX: usize = 65_536;

/// A map that starts again when it is full.
pub(crate) struct Cache<K, V>(Mutex<BTreeMap<K, V>>);

impl<K, V> Default for Cache<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord, V: Clone> Cache<K, V> {
    pub(crate) fn get(&self, key: &K) -> Option<V> {
        self.0.lock().get(key).cloned()
    }

    pub(crate) fn insert(&self, key: K, value: V) {
        let mut entries = self.0.lock();
        if entries.len() >= CACHE_ENTRIES_MAX {
            entries.clear();
        }
        entries.insert(key, value);
    }
}

/// What a node needs to reach the shard of a tenant.
#[derive(Default)]
pub(crate) struct Shards {
    pub(crate) link: OnceLock<Arc<dyn ShardLink>>,
    /// The directory's responses, by tenant. They stay usable, because a former shard knows the next one.
    pub(crate) homes: Cache<Arc<str>, Arc<str>>,
}

/// A [`Location`] that distinguishes deleted tenants. Deleting one of two namesakes is how a clash is resolved, so
/// such a name may belong to another shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Presence {
    Unknown,
    Deleted,
    /// Active in this epoch.
    Active(u64),
    InTransit,
    At(Arc<str>),
}

impl Presence {
    pub(crate) fn of(state: &ClusterState, tenant: &str) -> Self {
        match state.location(tenant) {
            Location::Unknown => Self::Unknown,
            Location::Here if state.tenant_number(tenant).is_some_and(|it| state.is_gone(it)) => {
                Self::Deleted
            }
            Location::Here => Self::Active(state.epoch(tenant)),
            Location::InTransit => Self::InTransit,
            Location::At(shard) => Self::At(shard),
        }
    }

    /// The location, unless only the directory can decide it.
    pub(crate) fn location(self) -> Option<Location> {
        match self {
            Self::Unknown | Self::Deleted => None,
            Self::Active(_) => Some(Location::Here),
            Self::InTransit => Some(Location::InTransit),
            Self::At(shard) => Some(Location::At(shard)),
        }
    }

    pub(crate) fn holds_tenant(&self) -> bool {
        matches!(self, Self::Active(_) | Self::InTransit)
    }
}

impl Service {
    pub(crate) fn shard_settings(&self) -> Option<&ShardSettings> {
        self.shards.link.get()?.settings()
    }

    pub(crate) fn known_location(&self, tenant: &str) -> Option<Location> {
        let cached = || Some(self.location_on(self.shards.homes.get(&tenant.into())?));
        self.presence(tenant).location().or_else(cached)
    }

    pub(crate) fn presence(&self, tenant: &str) -> Presence {
        self.deps.replica.read(|state| Presence::of(state, tenant))
    }

    pub(crate) fn location_on(&self, shard: Arc<str>) -> Location {
        if shard == self.deps.name { Location::Here } else { Location::At(shard) }
    }

    /// Sends a request whose response has the type `T`.
    pub(crate) async fn call_shard<T: DeserializeOwned>(
        &self,
        shard: &str,
        request: &LinkRequest,
    ) -> Result<T, LinkError> {
        let link = self.shards.link.get().ok_or_else(|| unavailable(shard, "it is not configured"))?;
        request.send(&**link, shard).await
    }
}

#[cfg(test)]
mod pins {
    use super::*;

    escapement_pins::pin!("shard_link": LinkRequest, LinkError);
}
