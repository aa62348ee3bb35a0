//! TLS certificates for the API and between nodes.
//!
//! One file describes all nodes, and each has its own certificate: `{id}` in a path is replaced by the node's
//! id.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use escapement_client::system;
use escapement_security::{CertificateFiles, Identity, PeerTls, TlsError, expiry};

use super::document::Section;
use super::error::ConfigFieldErrors;
use super::sections::Reader;
use super::{Config, NodeConfig};

/// The placeholder for a node's id.
const ID: &str = "{id}";

/// TLS settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsConfig {
    /// The API's certificate, if it uses TLS.
    pub api: Option<CertificateFiles>,
    /// Settings for TLS between nodes, if it is used.
    pub peers: Option<PeerTlsConfig>,
    /// Whether warnings about unencrypted addresses are suppressed.
    pub is_silent: bool,
}

/// Settings for TLS between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTlsConfig {
    /// The certificate that each node presents.
    pub files: CertificateFiles,
    /// The CA certificates that verify peers.
    pub authorities: PathBuf,
    /// Whether plaintext peer connections are still allowed.
    pub allows_plain: bool,
}

/// Reads the section.
pub(super) fn read(section: &Section, directory: &Path, errors: &mut ConfigFieldErrors) -> TlsConfig {
    let mut reader = Reader { section, errors };
    let mut file = |key| reader.file(key, directory);
    let api = (file("certificate"), file("key"));
    let own = (file("peer_certificate"), file("peer_key"));
    let authorities = file("peer_ca");
    let allows_plain = reader.flag("peer_plain", false);
    let is_silent = reader.flag("insecure", false);
    let mut whole = |pair: (Option<PathBuf>, Option<PathBuf>), [certificate, key]: [&str; 2]| match pair {
        (Some(certificate), Some(key)) => Some(CertificateFiles { certificate, key }),
        (None, None) => None,
        (Some(_), None) => report_missing(section, key, certificate, errors),
        (None, Some(_)) => report_missing(section, certificate, key, errors),
    };
    let api = whole(api, ["certificate", "key"]);
    let own = whole(own, ["peer_certificate", "peer_key"]);
    let peers = authorities.and_then(|authorities| {
        let files = own.or_else(|| api.clone());
        if files.is_none() {
            return report_missing(section, "peer_certificate", "peer_ca", errors);
        }
        Some(PeerTlsConfig { files: files?, authorities, allows_plain })
    });
    TlsConfig { api, peers, is_silent }
}

fn report_missing<T>(
    section: &Section,
    key: &str,
    beside: &str,
    errors: &mut ConfigFieldErrors,
) -> Option<T> {
    let problem = format!("is missing: it is required with {}", section.key(beside));
    errors.add(&section.place, section.key(key), problem);
    None
}

/// Substitutes the node's id into a path.
fn of_node(path: &Path, node: &NodeConfig) -> PathBuf {
    path.to_string_lossy().replace(ID, &node.id.to_string()).into()
}

fn load_identity(files: &CertificateFiles, node: &NodeConfig) -> Result<Arc<Identity>, TlsError> {
    let certificate = of_node(&files.certificate, node);
    let key = of_node(&files.key, node);
    Identity::load(CertificateFiles { certificate, key })
}

/// A node's loaded TLS material.
#[derive(Debug, Default)]
pub struct NodeTls {
    /// For the API.
    pub api: Option<Arc<Identity>>,
    /// For connections between nodes.
    pub peers: Option<Arc<PeerTls>>,
    /// All identities to reload when their files change.
    pub identities: Vec<Arc<Identity>>,
}

/// A warning for each of these files that has a certificate near its end. Missing files are skipped.
pub(crate) fn expiry_warnings(files: &[PathBuf]) -> Vec<String> {
    let mut warnings = Vec::new();
    for (index, file) in files.iter().enumerate() {
        if !files[..index].contains(file) {
            warnings.extend(expiry::certificate_warning(file, system::now()));
        }
    }
    warnings
}

impl Config {
    /// The certificates and authorities of all nodes.
    pub(super) fn certificate_files(&self) -> Vec<PathBuf> {
        let mut files = Vec::new();
        for node in &self.nodes {
            files.extend(self.tls.api.as_ref().map(|api| of_node(&api.certificate, node)));
            if let Some(peers) = &self.tls.peers {
                files.push(of_node(&peers.files.certificate, node));
                files.push(of_node(&peers.authorities, node));
            }
        }
        files
    }

    /// Loads a node's TLS material.
    ///
    /// # Errors
    /// [`TlsError`] with the file and the reason.
    pub fn load_tls(&self, node: &NodeConfig) -> Result<NodeTls, TlsError> {
        let api = self.tls.api.as_ref().map(|files| load_identity(files, node)).transpose()?;
        let mut tls = NodeTls { identities: api.iter().cloned().collect(), api, peers: None };
        if let Some(peers) = &self.tls.peers {
            let identity = load_identity(&peers.files, node)?;
            let peer = PeerTls::new(&identity, &of_node(&peers.authorities, node), peers.allows_plain)?;
            tls.identities.push(identity);
            tls.peers = Some(Arc::new(peer));
        }
        Ok(tls)
    }

    /// Warnings about addresses that are exposed without TLS.
    #[must_use]
    pub fn exposed(&self, node: &NodeConfig) -> Vec<String> {
        let advice = "configure [tls], or set `insecure = true` there";
        let mut found = Vec::new();
        if self.tls.is_silent {
            return found;
        }
        if self.tls.api.is_none() && !node.api.is_loopback() {
            let api = &node.api;
            found.push(format!(
                "the API at {api} does not speak TLS: tokens can be read in transit; {advice}"
            ));
        }
        if self.tls.peers.is_none() && !node.peer.is_loopback() && self.nodes.len() > 1 {
            found.push(format!(
                "peer traffic to {} is unencrypted, so anyone on the network can read and forge it; {advice}",
                node.peer
            ));
        }
        found
    }
}
