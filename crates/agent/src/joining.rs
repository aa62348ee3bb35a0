//! An agent's key: generated at its first start, registered with a join token, and kept in its data directory.
//!
//! Invariant: the key is durable before the cluster learns its digest, so a join whose response was lost is repeated
//! with the same key.

use std::io;
use std::path::Path;
use std::time::Duration;

use escapement_client::failure::Failure;
use escapement_node::clock::SystemEntropy;
use escapement_security::agent_credentials::{AgentKey, JoinTokenText};
use escapement_security::write_secret;
use serde_json::json;

use super::cluster::{Nodes, RequestError};
use super::options::{AgentConfig, JoinSource};
use super::settings::host_name;

/// The key of an agent that has joined.
pub(crate) const KEY_FILE: &str = "agent.key";
/// The key while the cluster has not confirmed it.
pub(crate) const PENDING_KEY_FILE: &str = "agent.key.pending";
/// Earlier releases read the key's file whole, so its checksum has a file of its own.
const CHECKSUM_FILE: &str = "agent.key.checksum";
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
/// The delay after the first failed join. It doubles up to the maximum.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);

fn read_key(path: &Path) -> Result<Option<AgentKey>, Failure> {
    match std::fs::read_to_string(path) {
        Ok(text) => AgentKey::parse(text.trim()).map(Some).ok_or_else(|| {
            Failure::stopped(format!("{} is not an agent's key", path.display()))
                .advise("revoke the agent, delete the file, and join again")
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::file("read", path, &error)),
    }
}

/// Writes the checksum if there is none. It only explains a rejection, so the agent also starts if that fails.
fn matches_checksum(data: &Path, key: &AgentKey) -> bool {
    let (path, checksum) =
        (data.join(CHECKSUM_FILE), format!("{:08x}", crc32c::crc32c(key.expose().as_bytes())));
    if let Ok(stored) = std::fs::read(&path) {
        return stored == checksum.as_bytes();
    }
    if let Err(error) = write_secret(&path, checksum.as_bytes()) {
        tracing::warn!(%error, "cannot write {CHECKSUM_FILE}");
    }
    true
}

/// Returns the agent's key, and the token if it has yet to join with it.
pub(crate) fn load_key(config: &AgentConfig) -> Result<(AgentKey, Option<JoinTokenText>), Failure> {
    let data = &config.data;
    if let Some(key) = read_key(&data.join(KEY_FILE))? {
        if !matches_checksum(data, &key) {
            // An earlier release may have replaced the key, so the cluster decides.
            tracing::error!(
                "{KEY_FILE} does not match {CHECKSUM_FILE}: if the cluster does not know this agent, the key is damaged, and the \
                 agent must be revoked and join again"
            );
        }
        if let Some(name) = config.name.as_ref().filter(|name| **name != key.name) {
            let message = format!("{} belongs to the agent `{}`, not `{name}`", data.display(), key.name);
            return Err(Failure::stopped(message).advise("omit --name, or use another data directory"));
        }
        if config.join.is_some() {
            tracing::info!("this agent has already joined, so the join token is not used");
        }
        return Ok((key, None));
    }
    let text = match &config.join {
        Some(JoinSource::Text(text)) => text.clone(),
        Some(JoinSource::File(path)) => std::fs::read_to_string(path)
            .map_err(|error| Failure::file("read the join token in", path, &error))?,
        None => {
            return Err(Failure::stopped(format!(
                "this agent has not joined: {} has no key",
                data.display()
            ))
            .advise("create a token with `escapement agent token`, and pass it with --join or --join-file"));
        }
    };
    let token = JoinTokenText::parse(text.trim()).ok_or_else(|| {
        let place = match &config.join {
            Some(JoinSource::File(path)) => format!(" in {}", path.display()),
            _ => String::new(),
        };
        let problem = if text.trim().is_empty() { "empty" } else { "malformed" };
        Failure::stopped(format!("the join token{place} is {problem}"))
            .advise("create one with `escapement agent token`")
    })?;
    let name = config.name.clone().or_else(host_name);
    let name =
        name.ok_or_else(|| Failure::Usage("--name is required: this machine has no host name".into()))?;
    let pending = data.join(PENDING_KEY_FILE);
    let key = read_key(&pending)?.filter(|key| key.tenant == token.tenant && key.name == name);
    let key = key.unwrap_or_else(|| AgentKey::generate(&token.tenant, &name, &SystemEntropy));
    write_secret(&pending, key.expose().as_bytes())
        .map_err(|error| Failure::file("write", &pending, &error))?;
    Ok((key, Some(token)))
}

/// Registers the key. It tries until a node accepts or refuses it.
pub(crate) async fn join(
    nodes: &Nodes,
    data: &Path,
    key: &AgentKey,
    token: &JoinTokenText,
) -> Result<(), Failure> {
    let body = json!({"token": token.expose(), "name": key.name, "key_digest": key.digest().to_string()});
    let mut delay = RETRY_DELAY_MIN;
    loop {
        match nodes.send(&["join"], |client, url| client.post(url).json(&body).timeout(JOIN_TIMEOUT)).await {
            Ok(_) => break,
            Err(RequestError::Refused { reason, .. }) => {
                return Err(Failure::stopped(format!("cannot join as `{}`: {reason}", key.name)));
            }
            Err(RequestError::Unavailable(error)) => {
                tracing::warn!(error, "cannot join the cluster; will retry")
            }
        }
        tokio::time::sleep(delay).await;
        delay = (delay * 2).min(RETRY_DELAY_MAX);
    }
    // It is that of an earlier key, if there is one.
    let _ = std::fs::remove_file(data.join(CHECKSUM_FILE));
    matches_checksum(data, key);
    let path = data.join(KEY_FILE);
    std::fs::rename(data.join(PENDING_KEY_FILE), &path)
        .and_then(|()| std::fs::File::open(data)?.sync_all())
        .map_err(|error| Failure::file("write", &path, &error))?;
    tracing::info!(tenant = key.tenant, name = key.name, "joined the cluster");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_has_changed_does_not_match_its_checksum() {
        let data = tempfile::tempdir().unwrap();
        let [key, other] = [(); 2].map(|()| AgentKey::generate("acme", "web-1", &SystemEntropy));
        assert_eq!([&key, &other, &key].map(|key| matches_checksum(data.path(), key)), [true, false, true]);
    }
}
