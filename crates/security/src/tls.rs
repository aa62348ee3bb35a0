//! TLS for the API and between nodes. Certificates and CAs are reloaded when their files change, without a
//! restart.
//!
//! Nodes use mutual TLS: a peer without a certificate from a trusted CA is rejected.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;
use std::{fmt, io};

use escapement_raft::{ConnectionSecurity, Duplex};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use rustls::client::ResolvesClientCert;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::reloadable::Reloadable;

/// Why a TLS file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub struct TlsError {
    /// The file.
    pub path: PathBuf,
    /// What is wrong with it.
    pub problem: String,
}

fn refused(path: &Path) -> impl Fn(String) -> TlsError + '_ {
    |problem| TlsError { path: path.to_path_buf(), problem }
}

/// The PEM files of a certificate chain and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificates.
    pub certificate: PathBuf,
    /// The key.
    pub key: PathBuf,
}

/// A node's certificate and private key.
pub struct Identity {
    files: CertificateFiles,
    current: RwLock<(Option<SystemTime>, Arc<CertifiedKey>)>,
}

impl fmt::Debug for Identity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Identity").field("files", &self.files).finish_non_exhaustive()
    }
}

/// The algorithms of every TLS connection.
#[must_use]
#[expect(deprecated, reason = "`ring` is the program's only cryptography")]
pub fn tls_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Makes [`tls_provider`] the default, for the libraries that take no provider. Further calls have no effect.
pub fn install_tls_provider() {
    let _ = Arc::unwrap_or_clone(tls_provider()).install_default();
}

/// The certificates in a file, at least one.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let found = found.map_err(|error| refused(path)(error.to_string()))?;
    if found.is_empty() {
        Err(refused(path)("the file contains no PEM certificate".into()))
    } else {
        Ok(found)
    }
}

impl CertificateFiles {
    fn changed_at(&self) -> Option<SystemTime> {
        let changed = |path: &Path| std::fs::metadata(path).and_then(|found| found.modified()).ok();
        changed(&self.certificate).max(changed(&self.key))
    }

    fn load(&self) -> Result<Arc<CertifiedKey>, TlsError> {
        let chain = certificates(&self.certificate)?;
        let key = PrivateKeyDer::from_pem_file(&self.key)
            .map_err(|error| refused(&self.key)(format!("the file contains no PEM private key: {error}")))?;
        let made = CertifiedKey::from_der(chain, key, &tls_provider());
        made.map(Arc::new)
            .map_err(|error| refused(&self.key)(format!("the key does not match the certificate: {error}")))
    }
}

impl Identity {
    /// Loads a certificate and its key.
    ///
    /// # Errors
    /// [`TlsError`], which names the file.
    pub fn load(files: CertificateFiles) -> Result<Arc<Self>, TlsError> {
        let current = RwLock::new((files.changed_at(), files.load()?));
        Ok(Arc::new(Self { files, current }))
    }

    /// Reloads the files if they have changed, and returns whether they had.
    ///
    /// # Errors
    /// [`TlsError`]; the previous certificate stays in use.
    pub fn renew(&self) -> Result<bool, TlsError> {
        let changed = self.files.changed_at();
        if changed.is_none() || changed == self.current.read().0 {
            return Ok(false);
        }
        let newer = self.files.load()?;
        *self.current.write() = (changed, newer);
        Ok(true)
    }

    /// The certificate's file.
    #[must_use]
    pub fn file(&self) -> &Path {
        &self.files.certificate
    }

    fn key(&self) -> Arc<CertifiedKey> {
        self.current.read().1.clone()
    }
}

/// Presents the node's current certificate.
#[derive(Debug)]
struct CertificateResolver(Arc<Identity>);

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.key())
    }
}

impl ResolvesClientCert for CertificateResolver {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.key())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// The TLS configuration of the API server.
///
/// # Errors
/// [`TlsError`] if rustls rejects the configuration.
pub fn api_server_config(identity: &Arc<Identity>) -> Result<ServerConfig, TlsError> {
    let to_error = |error: rustls::Error| refused(identity.file())(error.to_string());
    let builder = ServerConfig::builder_with_provider(tls_provider());
    let builder = builder.with_safe_default_protocol_versions().map_err(to_error)?;
    Ok(builder.with_no_client_auth().with_cert_resolver(Arc::new(CertificateResolver(identity.clone()))))
}

/// Secures the connections between nodes.
pub struct PeerTls {
    identity: Arc<Identity>,
    trust: Reloadable<Trust>,
    allows_plain: bool,
}

/// The authorities of peers, and the TLS configurations that are built from them.
struct Trust {
    file: PathBuf,
    authorities: Vec<CertificateDer<'static>>,
    verifier: Arc<dyn ClientCertVerifier>,
    connector: TlsConnector,
    acceptor: TlsAcceptor,
}

impl fmt::Debug for PeerTls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("PeerTls").field("allows_plain", &self.allows_plain).finish_non_exhaustive()
    }
}

impl PeerTls {
    /// Accepts peers whose certificates chain to the CAs in the file `authorities`, and presents `identity`
    /// to them.
    ///
    /// # Errors
    /// [`TlsError`], which names the file.
    pub fn new(identity: &Arc<Identity>, authorities: &Path, allows_plain: bool) -> Result<Self, TlsError> {
        let trust = Trust::new(identity, authorities, certificates(authorities)?)?;
        Ok(Self { identity: identity.clone(), trust: Reloadable::new(trust), allows_plain })
    }

    /// The file of the trusted authorities.
    pub fn authorities_file(&self) -> PathBuf {
        self.trust.get().file.clone()
    }

    /// Trusts the authorities in `file` for new connections, and returns whether they differ from before.
    /// After an error the previous ones stay in use.
    pub fn trust(&self, file: &Path) -> Result<bool, TlsError> {
        let found = certificates(file)?;
        let current = self.trust.get();
        if current.file == file && current.authorities == found {
            return Ok(false);
        }
        self.trust.set(Trust::new(&self.identity, file, found)?);
        Ok(true)
    }

    /// Checks whether a peer with the same authorities would accept this node's certificate.
    pub fn verify_own_certificate(&self) -> Result<(), rustls::Error> {
        let key = self.identity.key();
        let (own, intermediates) = key.cert.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        self.trust.get().verifier.verify_client_cert(own, intermediates, UnixTime::now()).map(drop)
    }
}

impl Trust {
    fn new(
        identity: &Arc<Identity>,
        file: &Path,
        authorities: Vec<CertificateDer<'static>>,
    ) -> Result<Self, TlsError> {
        let invalid = |error: String| refused(file)(error);
        let mut roots = RootCertStore::empty();
        for certificate in &authorities {
            roots.add(certificate.clone()).map_err(|error| invalid(error.to_string()))?;
        }
        let roots = Arc::new(roots);
        let resolver = Arc::new(CertificateResolver(identity.clone()));
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), tls_provider()).build();
        let verifier = verifier.map_err(|error| invalid(error.to_string()))?;
        let versions = |error: rustls::Error| invalid(error.to_string());
        let server = ServerConfig::builder_with_provider(tls_provider())
            .with_safe_default_protocol_versions()
            .map_err(versions)?
            .with_client_cert_verifier(verifier.clone())
            .with_cert_resolver(resolver.clone());
        let client = ClientConfig::builder_with_provider(tls_provider())
            .with_safe_default_protocol_versions()
            .map_err(versions)?
            .with_root_certificates(roots)
            .with_client_cert_resolver(resolver);
        let connector = Arc::new(client).into();
        let acceptor = Arc::new(server).into();
        Ok(Self { file: file.to_owned(), authorities, verifier, connector, acceptor })
    }
}

/// The server name in a `host:port` address.
fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned()).map_err(io::Error::other)
}

impl ConnectionSecurity for PeerTls {
    fn connect(&self, stream: TcpStream, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Duplex>>> {
        let connector = self.trust.get().connector.clone();
        let name = server_name(address);
        async move { Ok(Box::new(connector.connect(name?, stream).await?) as Box<dyn Duplex>) }.boxed()
    }

    fn accept(&self, stream: TcpStream) -> BoxFuture<'static, io::Result<Box<dyn Duplex>>> {
        let acceptor = self.trust.get().acceptor.clone();
        async move { Ok(Box::new(acceptor.accept(stream).await?) as Box<dyn Duplex>) }.boxed()
    }

    fn allows_plain(&self) -> bool {
        self.allows_plain
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// A CA in its own directory, which issues node certificates.
    struct Authority {
        directory: tempfile::TempDir,
        issuer: Issuer<'static, KeyPair>,
    }

    impl Authority {
        fn new() -> Self {
            let directory = tempfile::tempdir().expect("temporary directory");
            let mut params = CertificateParams::new(Vec::new()).expect("no names");
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let key = KeyPair::generate().expect("a key");
            let own = params.self_signed(&key).expect("signed");
            std::fs::write(directory.path().join("ca.pem"), own.pem()).expect("written");
            Self { directory, issuer: Issuer::new(params, key) }
        }

        fn identity(&self) -> Arc<Identity> {
            let key = KeyPair::generate().expect("a key");
            let params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
            let signed = params.signed_by(&key, &self.issuer).expect("signed");
            let place = |name: &str| self.directory.path().join(name);
            let files = CertificateFiles { certificate: place("node.pem"), key: place("node.key") };
            std::fs::write(&files.certificate, signed.pem()).expect("written");
            std::fs::write(&files.key, key.serialize_pem()).expect("written");
            Identity::load(files).expect("the key matches the certificate")
        }

        fn peer(&self) -> PeerTls {
            PeerTls::new(&self.identity(), &self.directory.path().join("ca.pem"), false)
                .expect("an authority")
        }
    }

    /// Sends a message over TLS, and returns what the server received.
    async fn exchange(from: PeerTls, to: PeerTls) -> io::Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let calling = async {
            let mut secured = from.connect(TcpStream::connect(&address).await?, &address).await?;
            secured.write_all(b"hello").await?;
            secured.shutdown().await
        };
        let called = async {
            let mut text = String::new();
            to.accept(listener.accept().await?.0).await?.read_to_string(&mut text).await?;
            Ok(text)
        };
        let (_, received) = tokio::join!(calling, called);
        received
    }

    #[tokio::test]
    async fn only_nodes_of_the_same_authority_can_connect() {
        let ours = Authority::new();
        let theirs = Authority::new();
        assert_eq!(exchange(ours.peer(), ours.peer()).await.expect("one authority"), "hello");
        assert!(exchange(theirs.peer(), ours.peer()).await.is_err());
        assert!(exchange(ours.peer(), theirs.peer()).await.is_err());
    }

    #[tokio::test]
    async fn an_authority_is_trusted_for_as_long_as_it_is_in_the_file() {
        let old = Authority::new();
        let new = Authority::new();
        let pem =
            |of: &Authority| std::fs::read_to_string(of.directory.path().join("ca.pem")).expect("readable");
        let file = old.directory.path().join("bundle.pem");
        let trusting = |peer: PeerTls, text: &str| {
            std::fs::write(&file, text).expect("written");
            assert_eq!((peer.trust(&file).ok(), peer.trust(&file).ok()), (Some(true), Some(false)));
            peer
        };
        let both = pem(&old) + &pem(&new);
        assert!(exchange(trusting(old.peer(), &both), trusting(new.peer(), &both)).await.is_ok());
        let only_new = trusting(trusting(new.peer(), &both), &pem(&new));
        assert!(exchange(trusting(old.peer(), &both), only_new).await.is_err());
        assert!(trusting(old.peer(), &pem(&new)).verify_own_certificate().is_err());
        let kept = old.peer();
        std::fs::write(&file, "not PEM").expect("written");
        assert!(kept.trust(&file).is_err() && kept.verify_own_certificate().is_ok());
    }

    #[test]
    fn a_mismatched_key_is_rejected_with_its_file_name() {
        let authority = Authority::new();
        let identity = authority.identity();
        let other = KeyPair::generate().expect("a key").serialize_pem();
        std::fs::write(&identity.files.key, other).expect("written");
        let refused = Identity::load(identity.files.clone()).expect_err("another key").to_string();
        assert!(refused.contains("node.key"), "{refused}");
        assert_eq!(
            server_name("[fd00::1]:7170").expect("an address"),
            ServerName::try_from("fd00::1").expect("one")
        );
    }
}
