//! A node's data encryption keys and token verification keys. The token key file is reloaded when it changes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use escapement_actors::concurrency;
use escapement_actors::ports::Entropy;
use escapement_node::assembly::Node;
use escapement_security::{DataKeys, Keys, Vault};
use escapement_store::{EncryptionError, keys_of_node};

use super::key_server::JwksFetcher;
use crate::config::{Config, KeySource, MasterKeySource};

/// Interval between checks of the file.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Called with the file or URL when the token verification keys change.
pub(super) type OnKeysChanged = Arc<dyn Fn(&str) + Send + Sync>;

/// The data encryption keys for this directory, or `None` without a master key.
pub(crate) fn data_keys(
    config: &Config,
    data: &Path,
    vault: &Vault,
    entropy: Arc<dyn Entropy>,
) -> Result<Option<DataKeys>, EncryptionError> {
    let origin = config.master_key.as_ref().and_then(MasterKeySource::path);
    keys_of_node(data, (vault, origin), entropy)
}

/// Keeps the keys up to date from their `source` while the node runs. Keys from a URL are also cached in
/// `data`, in case it is unreachable at the next start.
pub(super) fn watch_token_keys(
    source: KeySource,
    keys: Keys,
    data: &Path,
    changed: OnKeysChanged,
) -> Result<Keys, reqwest::Error> {
    match source {
        KeySource::KeyFile(ref path) | KeySource::KeySetFile(ref path) => {
            concurrency::spawn_local(follow_file(path.clone(), source, keys.clone(), changed));
            Ok(keys)
        }
        KeySource::KeySetUrl(url) => JwksFetcher::follow(url, keys, data, changed),
    }
}

/// Reloads `keys` whenever the file changes.
async fn follow_file(path: PathBuf, source: KeySource, keys: Keys, changed: OnKeysChanged) {
    let mut seen = changed_at(&path);
    // The first load precedes the start of the log, so its warnings about ignored keys went nowhere.
    let _ = source.load();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let found = changed_at(&path);
        if found.is_none() || found == seen {
            continue;
        }
        seen = found;
        match source.load() {
            Ok(newer) => {
                keys.replace(&newer);
                changed(&path.display().to_string());
                tracing::info!(file = %path.display(), "loaded new token verification keys from the key file");
            }
            Err(error) => {
                tracing::warn!(%error, "cannot load the key file; the previous token verification keys stay in use")
            }
        }
    }
}

fn changed_at(path: &Path) -> Option<SystemTime> {
    std::fs::metadata(path).and_then(|found| found.modified()).ok()
}

/// Returns a function that records a change of the token keys in the audit log.
pub(super) fn key_change_recorder(node: &Node) -> Arc<impl Fn(&str) + use<>> {
    let service = node.service.clone();
    let id = node.id;
    Arc::new(move |source: &str| service.record_key_change(id, source))
}
