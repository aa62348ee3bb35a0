//! Loads a node's certificates and `tls.peer_ca` again when their files change.
//!
//! New connections use the new files, and established ones stay open. A file that cannot be used leaves the
//! previous one in effect.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency;
use escapement_http::ServerControl;
use escapement_security::{Identity, PeerTls, expiry};
use escapement_service::context::ports::CertificateEnd;
use parking_lot::Mutex;

use crate::config::{NodeTls, expiry_warnings};

/// How often the files are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// An approaching expiry is logged once a day.
const POLLS_PER_DAY: u64 = 24 * 3_600 / POLL_INTERVAL.as_secs();

/// The TLS files of a running node.
pub(super) struct Certificates {
    /// Locked during a refresh, so that the poll cannot undo a reload that names another file.
    tls: Mutex<NodeTls>,
    /// When the certificates that are in effect expire.
    ends: Mutex<Vec<CertificateEnd>>,
    server: ServerControl,
}

impl Certificates {
    /// Starts to watch the files.
    pub(super) fn watch(tls: NodeTls, server: ServerControl) -> Arc<Self> {
        if let Some(peers) = &tls.peers {
            warn_if_untrusted(peers);
        }
        let has_files = !tls.identities.is_empty();
        let ends = Mutex::new(read_ends(&tls));
        let certificates = Arc::new(Self { tls: Mutex::new(tls), ends, server });
        if has_files {
            let watched = certificates.clone();
            concurrency::spawn_local(async move {
                loop {
                    for warning in watched.expiry_warnings() {
                        tracing::warn!("{warning}");
                    }
                    for _ in 0..POLLS_PER_DAY {
                        tokio::time::sleep(POLL_INTERVAL).await;
                        watched.refresh(None);
                    }
                }
            });
        }
        certificates
    }

    /// Loads the files that have changed, and returns their configuration keys. `peer_ca` replaces the path
    /// of the authorities.
    pub(super) fn refresh(&self, peer_ca: Option<&Path>) -> Vec<&'static str> {
        let tls = self.tls.lock();
        let changed = self.load_changed(&tls, peer_ca);
        if !changed.is_empty() {
            *self.ends.lock() = read_ends(&tls);
        }
        changed
    }

    fn load_changed(&self, tls: &NodeTls, peer_ca: Option<&Path>) -> Vec<&'static str> {
        let renewed = tls.identities.iter().filter(|identity| renew(identity));
        let mut changed = Vec::from_iter(renewed.map(|identity| setting_of(identity, tls)));
        let Some(peers) = &tls.peers else { return changed };
        let file = peer_ca.map_or_else(|| peers.authorities_file(), Path::to_owned);
        match peers.trust(&file) {
            Ok(false) => {}
            Ok(true) => {
                tracing::info!(file = %file.display(), "loaded the certificate authorities of peers");
                changed.push("tls.peer_ca");
                if tls.api.is_some()
                    && let Err(error) = self.server.trust_peers(&file)
                {
                    tracing::warn!(%error, "requests forwarded to other nodes keep the previous certificate authorities");
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot load tls.peer_ca; the previous authorities stay in use")
            }
        }
        if !changed.is_empty() {
            warn_if_untrusted(peers);
        }
        changed
    }

    pub(super) fn ends(&self) -> Vec<CertificateEnd> {
        self.ends.lock().clone()
    }

    pub(super) fn expiry_warnings(&self) -> Vec<String> {
        let tls = self.tls.lock();
        let mut files: Vec<_> = tls.identities.iter().map(|identity| identity.file().to_owned()).collect();
        files.extend(tls.peers.as_ref().map(|peers| peers.authorities_file()));
        expiry_warnings(&files)
    }

    /// The warning that applies while `tls.peer_ca` does not accept this node's own certificate.
    pub(super) fn warning(&self) -> Option<String> {
        self.tls.lock().peers.as_ref()?.verify_own_certificate().err().map(|error| untrusted_warning(&error))
    }
}

fn setting_of(identity: &Arc<Identity>, tls: &NodeTls) -> &'static str {
    let is_api = tls.api.as_ref().is_some_and(|api| Arc::ptr_eq(api, identity));
    if is_api { "tls.certificate" } else { "tls.peer_certificate" }
}

fn read_ends(tls: &NodeTls) -> Vec<CertificateEnd> {
    let own = tls.identities.iter().map(|identity| (setting_of(identity, tls), identity.file().to_owned()));
    let authorities = tls.peers.as_ref().map(|peers| ("tls.peer_ca", peers.authorities_file()));

    let mut ends = Vec::<CertificateEnd>::new();
    for (setting, path) in own.chain(authorities) {
        let file = path.display().to_string();
        // Several settings can name one file.
        if ends.iter().all(|known| known.file != file) {
            ends.extend(expiry::of_certificates(&path).map(|at| CertificateEnd { setting, file, at }));
        }
    }
    ends
}

fn renew(identity: &Identity) -> bool {
    match identity.renew() {
        Ok(true) => {
            tracing::info!(file = %identity.file().display(), "loaded a new certificate");
            true
        }
        Ok(false) => false,
        Err(error) => {
            tracing::warn!(%error, "cannot load the certificate; the previous one stays in use");
            false
        }
    }
}

/// Established connections hide this mistake until the next restart.
fn warn_if_untrusted(peers: &PeerTls) {
    if let Err(error) = peers.verify_own_certificate() {
        tracing::warn!("{}", untrusted_warning(&error));
    }
}

fn untrusted_warning(error: &rustls::Error) -> String {
    format!(
        "tls.peer_ca does not accept this node's own certificate ({error}), so peers with the same file will refuse its \
         new connections. During a change of CA, the file must contain both authorities"
    )
}
