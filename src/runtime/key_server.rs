//! Fetches token verification keys from an identity provider (`security.jwks_url`).
//!
//! Keys are fetched at startup, every few minutes, and immediately when a token has an unknown key id.
//! Invariants: fetched keys stay in use until a valid set replaces them. Tokens with unknown key ids cannot
//! raise the request rate to the provider.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency;
use escapement_actors::ports::Clock as _;
use escapement_node::clock::SystemClock;
use escapement_security::{KEY_BYTES_MAX, Keys, write_secret};
use escapement_telemetry::keepalive::with_keepalive;
use futures::FutureExt as _;
use reqwest::{Client, Url, redirect};
use tokio::sync::Mutex;

use super::keys::OnKeysChanged;

/// Timeout for a request to the provider.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between refreshes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// Minimum interval between a successful fetch and the next request.
const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(10);
/// Delay after the first failed fetch. It doubles with each further failure.
const INITIAL_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The file that caches the last key set.
const CACHE_FILE: &str = "jwks.json";

/// Fetches and caches the key set.
pub(super) struct JwksFetcher {
    url: Url,
    client: Client,
    keys: Keys,
    cache: PathBuf,
    backoff: Mutex<FetchBackoff>,
    changed: OnKeysChanged,
}

/// Rate limit and backoff state.
#[derive(Clone, Copy, Debug, Default)]
struct FetchBackoff {
    until: Duration,
    /// Consecutive failed fetches.
    failures: u32,
}

impl JwksFetcher {
    /// Keeps `keys` in sync with a JWKS URL while the node runs.
    pub(super) fn follow(
        url: Url,
        keys: Keys,
        data: &Path,
        changed: OnKeysChanged,
    ) -> Result<Keys, reqwest::Error> {
        // A crypto provider that is already installed works just as well.
        escapement_security::install_tls_provider();
        let client =
            with_keepalive(Client::builder()).redirect(redirect::Policy::none()).timeout(FETCH_TIMEOUT);
        let client = client.build()?;
        let cache = data.join(CACHE_FILE);
        let backoff = Mutex::default();
        if let Some(newer) = std::fs::read(&cache).ok().and_then(|text| Keys::from_key_set(&text).ok()) {
            keys.replace(&newer);
        }
        let server = Arc::new(Self { url, client, keys: keys.clone(), cache, backoff, changed });
        let on_demand = server.clone();
        concurrency::spawn_local(async move {
            loop {
                let wait = server.renew().await;
                tokio::time::sleep(wait).await;
            }
        });
        Ok(keys.renewed_by(Arc::new(move || {
            let server = on_demand.clone();
            async move { server.renew().await }.map(|_| ()).boxed()
        })))
    }

    /// Fetches the keys, unless that was just done. Returns the delay until the next refresh.
    async fn renew(&self) -> Duration {
        // A caller that waited for the lock uses the result of the previous holder.
        let mut backoff = self.backoff.lock().await;
        let now = SystemClock.monotonic();
        if now < backoff.until {
            return backoff.until.saturating_sub(now);
        }
        let (failures, pause, next) = match self.fetch().await {
            Ok(()) => (0, MIN_FETCH_INTERVAL, REFRESH_INTERVAL),
            Err(error) => {
                let pause =
                    INITIAL_RETRY_DELAY.saturating_mul(1 << backoff.failures.min(8)).min(REFRESH_INTERVAL);
                tracing::warn!(url = %self.url, error, "cannot fetch the JWKS; the previous token verification keys stay in use");
                (backoff.failures.saturating_add(1), pause, pause)
            }
        };
        *backoff = FetchBackoff { until: SystemClock.monotonic().saturating_add(pause), failures };
        next
    }

    async fn fetch(&self) -> Result<(), String> {
        let sent =
            self.client.get(self.url.clone()).send().await.and_then(|response| response.error_for_status());
        let mut response = sent.map_err(root_cause)?;
        let mut text = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(root_cause)? {
            text.extend_from_slice(&piece);
            if text.len() as u64 > KEY_BYTES_MAX {
                return Err(format!("the key set is larger than {KEY_BYTES_MAX} bytes"));
            }
        }
        let newer = Keys::from_key_set(&text).map_err(|error| error.to_string())?;
        self.keys.replace(&newer);
        if std::fs::read(&self.cache).ok().is_none_or(|cache| cache != text) {
            tracing::info!(url = %self.url, "loaded new token verification keys from the JWKS URL");
            (self.changed)(self.url.as_str());
            if let Err(error) = write_secret(&self.cache, &text) {
                tracing::warn!(file = %self.cache.display(), %error, "cannot cache the JWKS for the next start");
            }
        }
        Ok(())
    }
}

/// The root cause of a client error, whose own message gives only the URL.
fn root_cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
    causes.last().map_or_else(String::new, ToString::to_string)
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use escapement_base::timestamp::Timestamp;
    use escapement_security::TokenError;
    use jsonwebtoken::{EncodingKey, Header};
    use parking_lot::Mutex;
    use serde_json::json;

    use super::*;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    /// The secret of the key with this name.
    fn secret(id: char) -> String {
        id.to_string().repeat(32)
    }

    fn key_set(ids: &str) -> String {
        let key = |id: char| {
            use base64::Engine as _;
            let secret = base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(secret(id));
            json!({ "kty": "oct", "kid": id, "k": secret })
        };
        json!({ "keys": ids.chars().map(key).collect::<Vec<_>>() }).to_string()
    }

    fn token(id: char) -> String {
        let header = Header { kid: Some(id.into()), ..Header::default() };
        let claims = json!({ "sub": "ada", "tenant": "acme", "roles": [], "exp": NOW.0 / 1_000 + 60 });
        let key = EncodingKey::from_secret(secret(id).as_bytes()).expect("not empty");
        escapement_security::install_jwt_provider();
        jsonwebtoken::encode(&header, &claims, &key).expect("signs")
    }

    /// A provider that serves the given text, and its request counter.
    fn provider(response: &Arc<Mutex<String>>) -> (Url, Arc<AtomicUsize>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let url = format!("http://{}/keys", listener.local_addr().expect("bound"));
        let response = response.clone();
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = requests.clone();
        #[allow(clippy::disallowed_methods, reason = "a server beside the test")]
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let _ = stream.read(&mut [0; 4_096]);
                counted.fetch_add(1, Ordering::SeqCst);
                let body = response.lock().clone();
                let head =
                    format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
                let _ = stream.write_all((head + &body).as_bytes());
            }
        });
        (url.parse().expect("a URL"), requests)
    }

    #[actix_web::test]
    async fn a_missing_key_is_fetched_and_unknown_key_ids_are_rate_limited() {
        let data = tempfile::tempdir().expect("a directory");
        let response = Arc::new(Mutex::new(key_set("a")));
        let (url, requests) = provider(&response);
        let keys =
            JwksFetcher::follow(url, Keys::none(), data.path(), Arc::new(|_: &str| ())).expect("a client");
        let verify = async |id| {
            let token = token(id);
            keys.await_key_of(&token).await;
            keys.verify(&token, NOW).map(drop)
        };
        assert_eq!(verify('a').await, Ok(()));
        for _ in 0..10 {
            assert_eq!(verify('b').await, Err(TokenError::Signature));
        }
        assert_eq!(requests.load(Ordering::SeqCst), 1);
    }

    #[actix_web::test]
    async fn cached_keys_are_used_when_the_provider_is_down() {
        let data = tempfile::tempdir().expect("a directory");
        let response = Arc::new(Mutex::new(key_set("ab")));
        let (url, _) = provider(&response);
        let keys =
            JwksFetcher::follow(url, Keys::none(), data.path(), Arc::new(|_: &str| ())).expect("a client");
        keys.await_key_of(&token('b')).await;
        let nowhere = "http://127.0.0.1:1/keys".parse().expect("a URL");
        let later = JwksFetcher::follow(nowhere, Keys::none(), data.path(), Arc::new(|_: &str| ()))
            .expect("a client");
        later.await_key_of(&token('b')).await;
        assert!(later.verify(&token('b'), NOW).is_ok());
        assert!(keys.verify(&token('a'), NOW).is_ok());
    }

    #[actix_web::test]
    async fn only_a_valid_key_set_replaces_the_keys() {
        let data = tempfile::tempdir().expect("a directory");
        let response = Arc::new(Mutex::new(key_set("a")));
        let (url, _) = provider(&response);
        escapement_security::install_tls_provider();
        let client = Client::builder().no_proxy().build().expect("a client");
        let keys = Keys::none();
        let cache = data.path().join(CACHE_FILE);
        let backoff = tokio::sync::Mutex::default();
        let changes = Arc::new(AtomicUsize::new(0));
        let counted = changes.clone();
        let changed = Arc::new(move |_: &str| {
            counted.fetch_add(1, Ordering::SeqCst);
        });
        let server = JwksFetcher { url, client, keys: keys.clone(), cache, backoff, changed };
        assert_eq!(server.renew().await, REFRESH_INTERVAL);
        *response.lock() = "<html>".into();
        *server.backoff.lock().await = FetchBackoff::default();
        assert_eq!(server.renew().await, INITIAL_RETRY_DELAY, "a failed fetch is retried soon");
        assert!(keys.verify(&token('a'), NOW).is_ok(), "the previous keys stay in use");
        *response.lock() = key_set("b");
        *server.backoff.lock().await = FetchBackoff::default();
        server.renew().await;
        assert!(keys.verify(&token('b'), NOW).is_ok());
        assert_eq!(keys.verify(&token('a'), NOW).map(drop), Err(TokenError::Signature));
        assert_eq!(changes.load(Ordering::SeqCst), 2, "each change is reported once");
    }
}
