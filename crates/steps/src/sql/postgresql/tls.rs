//! TLS with the meaning that libpq gives to `sslmode` and the files of certificates.

use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct, Error, RootCertStore};

use super::settings::Settings;

pub(super) fn client(settings: &Settings, host: &str) -> Result<ClientConnection, String> {
    #[expect(deprecated, reason = "`ring` is the program's only cryptography")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mode = settings.get("sslmode");

    let trusted = match settings.file("sslrootcert", ".postgresql/root.crt") {
        Some(path) if path != Path::new("system") => Some(certificates(&path)?),
        _ if mode == "verify-full" => Some(rustls_native_certs::load_native_certs().certs),
        _ if mode == "verify-ca" => return Err("sslmode=verify-ca needs the option `sslrootcert`".to_owned()),
        _ => None,
    };
    let algorithms = provider.signature_verification_algorithms;
    let verifier = Verifier { trusted, checks_name: mode == "verify-full", algorithms };
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?.dangerous();
    let builder = builder.with_custom_certificate_verifier(Arc::new(verifier));

    let config = match settings.file("sslcert", ".postgresql/postgresql.crt") {
        None => builder.with_no_client_auth(),
        Some(certificate) => {
            let path =
                settings.file("sslkey", ".postgresql/postgresql.key").ok_or("`sslcert` needs `sslkey`")?;
            let unusable =
                |error: String| format!("{} is no unencrypted key in PEM: {error}", path.display());
            let key = PrivateKeyDer::from_pem_file(&path).map_err(|error| unusable(error.to_string()))?;
            let key =
                provider.key_provider.load_private_key(key).map_err(|error| unusable(error.to_string()))?;
            let identity = CertifiedKey::new(certificates(&certificate)?, key);
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
    };
    let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    ClientConnection::new(Arc::new(config), name).map_err(|error| error.to_string())
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(all) if all.is_empty() => Err(format!("{} has no certificate in PEM", path.display())),
        all => all.map_err(|error| format!("cannot read {}: {error}", path.display())),
    }
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate.
    trusted: Option<Vec<CertificateDer<'static>>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trusted) = &self.trusted else { return Ok(ServerCertVerified::assertion()) };
        let parsed = ParsedCertificate::try_from(certificate)?;

        // A self-signed certificate is usually marked as an authority, which rustls does not accept from a server.
        if !trusted.contains(certificate) {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(trusted.iter().cloned());
            let algorithms = self.algorithms.all;
            rustls::client::verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &roots,
                intermediates,
                now,
                algorithms,
            )?;
        }
        if self.checks_name {
            rustls::client::verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // rustls cannot parse the certificates of version 1 that `openssl x509 -req` has long made.
        let key = public_key(certificate).ok_or(CertificateError::BadEncoding)?;
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &key.into(), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// One value in DER.
struct Element<'a> {
    whole: &'a [u8],
    content: &'a [u8],
}

/// The value at `index` in a series of them.
fn element(mut der: &[u8], index: usize) -> Option<Element<'_>> {
    let mut found = None;
    for _ in 0..=index {
        let (header, length) = match *der {
            [_, short @ 0..=0x7f, ..] => (2, usize::from(short)),
            [_, 0x81, low, ..] => (3, usize::from(low)),
            [_, 0x82, high, low, ..] => (4, usize::from(u16::from_be_bytes([high, low]))),
            _ => return None,
        };
        let (whole, rest) = der.split_at_checked(header + length)?;
        found = Some(Element { whole, content: &whole[header..] });
        der = rest;
    }
    found
}

/// The `subjectPublicKeyInfo` of RFC 5280, which follows five fields and an optional version.
fn public_key(certificate: &[u8]) -> Option<&[u8]> {
    let fields = element(element(certificate, 0)?.content, 0)?.content;
    let has_version = fields.first() == Some(&0xa0);
    Some(element(fields, 5 + usize::from(has_version))?.whole)
}

/// The `tls-server-end-point` of RFC 5929: the certificate's hash, by the function that its signature uses.
pub(super) fn channel_binding(certificate: &[u8]) -> Option<Vec<u8>> {
    let signature_algorithm = element(element(certificate, 0)?.content, 1)?.content;
    let identifier = element(signature_algorithm, 0)?.content;
    let rsa = identifier.strip_prefix(b"\x2a\x86\x48\x86\xf7\x0d\x01\x01");
    let ecdsa = identifier.strip_prefix(b"\x2a\x86\x48\xce\x3d\x04\x03");
    let function = match (rsa, ecdsa) {
        (Some([4 | 5 | 11]), _) | (_, Some([2])) => &ring::digest::SHA256,
        (Some([12]), _) | (_, Some([3])) => &ring::digest::SHA384,
        (Some([13]), _) | (_, Some([4])) => &ring::digest::SHA512,
        _ => return None,
    };
    Some(ring::digest::digest(function, certificate).as_ref().to_vec())
}
