//! The TLS settings of a kubeconfig. reqwest's own have no server name, and refuse client certificates of X.509 version 1.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, Error, InconsistentKeys, RootCertStore, SignatureScheme};

/// Verifies a server as usual, but for a name that need not be the one in the URL.
#[derive(Debug)]
struct NamedServer {
    verifier: Arc<WebPkiServerVerifier>,
    name: ServerName<'static>,
}

impl ServerCertVerifier for NamedServer {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verifier.verify_server_cert(certificate, intermediates, &self.name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

fn certificates(pem: &[u8], key: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    all.ok().filter(|all| !all.is_empty()).ok_or_else(|| format!("`{key}` has no valid PEM certificate"))
}

/// Without `authorities`, it trusts the system's. `identity` has the client's certificates and key, or is blank.
pub(super) fn client_config(
    authorities: &[u8],
    identity: &[u8],
    name: Option<ServerName<'static>>,
) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    if authorities.is_empty() {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    } else {
        for certificate in certificates(authorities, "certificate-authority")? {
            roots.add(certificate).map_err(|error| format!("cannot use `certificate-authority`: {error}"))?;
        }
    }

    let roots = Arc::new(roots);
    let provider = escapement_security::tls_provider();
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let mut config = builder
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots.clone())
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    if let Some(name) = name {
        let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider.clone()).build();
        let verifier = verifier.map_err(|error| format!("`certificate-authority` is required: {error}"))?;
        config.dangerous().set_certificate_verifier(Arc::new(NamedServer { verifier, name }));
    }
    if identity.trim_ascii().is_empty() {
        return Ok(config);
    }

    // The parser's message could quote the key.
    let key = PrivateKeyDer::from_pem_slice(identity).map_err(|_| "`client-key` has no valid PEM key")?;
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(|error| format!("cannot use `client-key`: {error}"))?;
    let pair = CertifiedKey::new(certificates(identity, "client-certificate")?, key);
    // A certificate that rustls cannot parse is left for the server to judge.
    if matches!(pair.keys_match(), Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch))) {
        return Err("`client-key` does not belong to `client-certificate`".into());
    }
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(pair));
    Ok(config)
}
