//! Starts the HTTP server, linked to the other shards if the configuration has any.

use std::net::TcpListener;
use std::sync::Arc;

use escapement_actors::local_replica::LocalReplica;
use escapement_domain::messages::record::Hash;
use escapement_http::{HttpShardLink, ServeOptions, ServerHandle};
use escapement_node::clock::{SystemClock, SystemEntropy};
use escapement_security::Keys;
use escapement_service::Service;
use escapement_service::context::shard_link::ShardSettings;
use escapement_telemetry::Metrics;

use super::run_error::{RunError, system};
use crate::config::{Config, KeySource};

/// The state of a shard is held from the start, until [`serve_api`] has compared it with the others.
pub(super) fn new_replica(config: &Config) -> Arc<LocalReplica> {
    let replica = Arc::<LocalReplica>::default();
    if config.shards.is_some() {
        replica.hold();
    }
    replica
}

/// The link comes first, so that no request creates a tenant without the directory.
pub(super) fn serve_api(
    config: &Config,
    listener: TcpListener,
    service: &Service,
    keys: &Keys,
    metrics: &Metrics,
    options: ServeOptions,
) -> Result<ServerHandle, RunError> {
    let (token_keys, source) = (keys.clone(), config.keys.clone());
    let link = shard_link(config, move || fingerprint(&token_keys, &source))?;
    if let Some((link, shards)) = link.as_ref().zip(config.shards.as_ref()) {
        service.shard_service().connect(Arc::new(link.clone()));
        service.shard_service().check_shards_at_start(shards.wait_at_start);
    }
    let options = ServeOptions { shards: link, ..options };
    Ok(escapement_http::serve(listener, service.clone(), keys.clone(), metrics.clone(), options)?)
}

/// The link to the other shards, if the configuration has any.
pub(crate) fn shard_link(
    config: &Config,
    token_keys: impl Fn() -> Hash + Send + Sync + 'static,
) -> Result<Option<HttpShardLink>, RunError> {
    let Some(shards) = &config.shards else { return Ok(None) };
    let key = shards.load_key().map_err(system("cannot use shards.key_file"))?;
    let settings = ShardSettings {
        directory: shards.directory.clone(),
        assign_to: shards.assign_to.clone(),
        urls: shards.clusters.clone(),
        token_keys: Arc::new(token_keys),
    };
    let (clock, entropy) = (Arc::new(SystemClock), Arc::new(SystemEntropy));
    Ok(Some(HttpShardLink::new(clock, entropy, &config.cluster, &key, settings, shards.ca_file.as_deref())?))
}

/// Identifies the signing key, or else the source of the public keys.
fn fingerprint(keys: &Keys, source: &KeySource) -> Hash {
    match (keys.secret_for("shard fingerprint"), source) {
        (Some(secret), _) => Hash::of(&secret),
        (None, KeySource::KeySetUrl(url)) => Hash::of(url.as_str().as_bytes()),
        (None, KeySource::KeyFile(path) | KeySource::KeySetFile(path)) => {
            let mut contents = std::fs::read(path).unwrap_or_default();
            contents.retain(|byte| !byte.is_ascii_whitespace());
            Hash::of(&contents)
        }
    }
}
