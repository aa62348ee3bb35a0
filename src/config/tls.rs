//! TLS certificates for the API and between nodes.
//!
//! One file describes all nodes, and each has its own certificate: `{id}` in a path is replaced by the node's
//! id.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use escapement_client::system;
use escapement_security::{CertificateFiles, Identity, PeerTls, TlsError, expiry};

use super::document::Section;
use super::error::{ConfigError, ConfigFieldError, ConfigFieldErrors, Place};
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
    /// Whether peer traffic may leave this machine unencrypted, and an API without TLS gets no warning.
    pub(crate) is_insecure: bool,
}

impl TlsConfig {
    /// Why peers must be on this machine, if they must.
    pub(crate) fn remote_peer_refusal(&self) -> Option<&'static str> {
        (self.peers.is_none() && !self.is_insecure).then_some(
            "without TLS, anyone on the network can read and forge the traffic between nodes. Set tls.peer_ca and the \
             certificates, which `escapement cluster certificates` creates, or accept the risk with `insecure = true` in [tls]",
        )
    }
}

/// Settings for TLS between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTlsConfig {
    /// The certificate that each node presents.
    pub files: CertificateFiles,
    /// The CA certificates that verify peers.
    pub authorities: PathBuf,
    /// Whether plaintext peer connections are still allowed.
    pub(crate) allows_plain: bool,
}

/// Reads the section.
pub(super) fn read(section: &Section, directory: &Path, errors: &mut ConfigFieldErrors) -> TlsConfig {
    let mut reader = Reader { section, errors };
    let mut file = |key| reader.file(key, directory);
    let api = (file("certificate"), file("key"));
    let own = (file("peer_certificate"), file("peer_key"));
    let authorities = file("peer_ca");
    let allows_plain = reader.flag("peer_plain", false);
    let is_insecure = reader.flag("insecure", false);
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
    TlsConfig { api, peers, is_insecure }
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
pub(crate) struct NodeTls {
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
    pub(crate) fn load_tls(&self, node: &NodeConfig) -> Result<NodeTls, TlsError> {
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

    /// Refuses a peer address that other machines can reach without TLS. A single node counts too, because its peer
    /// port accepts requests. Loading a file does not check this, because `cluster certificates` must read it.
    pub(crate) fn check_peer_traffic(&self, file: &Path) -> Result<(), ConfigError> {
        let Some(refusal) = self.tls.remote_peer_refusal() else { return Ok(()) };
        for node in &self.nodes {
            let address = if !node.peer.is_loopback() {
                node.peer.to_string()
            } else if !node.listen.1.ip().is_loopback() {
                node.listen.1.to_string()
            } else {
                continue;
            };
            let problem =
                format!("the peer address {address} of node {} is not loopback: {refusal}", node.id);
            let error =
                ConfigFieldError { file: file.into(), place: Place::File, key: "tls".into(), problem };
            return Err(ConfigError::Faulty(vec![error]));
        }
        Ok(())
    }

    /// The warning about an API that is exposed without TLS. It is no error, because a proxy may add TLS.
    #[must_use]
    pub(crate) fn exposed(&self, node: &NodeConfig) -> Option<String> {
        (self.tls.api.is_none() && !self.tls.is_insecure && !node.api.is_loopback()).then(|| {
            format!(
                "the API at {} does not speak TLS: tokens can be read in transit; set tls.certificate, or `insecure = true` in [tls]",
                node.api
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(node: &str, tls: &str) -> Result<(), String> {
        let text = format!(
            "[cluster]\nname = 'a'\n[security]\njwt_key_file = 'k'\n[tls]\n{tls}\n\
             [[node]]\nid = 1\napi = 'a.example:7070'\ndata = 'd'\n{node}"
        );
        let file = Path::new("cluster.toml");
        let config = Config::parse(file, &text, []).expect("valid");
        config.check_peer_traffic(file).map_err(|error| error.to_string())
    }

    #[test]
    fn a_peer_address_beyond_loopback_needs_tls_or_insecure() {
        let api_only = "certificate = 'a.pem'\nkey = 'a.key'";
        for node in [
            "peer = 'a.example:7170'",
            "peer = 'localhost:7170'\nlisten_peer = '0.0.0.0:7170'",
            "peer = '[::1]:7170'\n[[node]]\nid = 2\napi = 'b.example:7070'\npeer = 'b.example:7170'\ndata = 'e'",
        ] {
            for tls in ["", api_only, "peer_plain = true"] {
                assert!(
                    check(node, tls).is_err_and(|error| error.contains("`insecure = true`")),
                    "{node} {tls}"
                );
            }
            assert_eq!(check(node, "insecure = true"), Ok(()));
            assert_eq!(check(node, &format!("{api_only}\npeer_ca = 'ca.pem'")), Ok(()));
        }
        assert_eq!(check("peer = '127.0.0.1:7170'", ""), Ok(()));
    }
}
