//! `cluster certificates`: generates a CA for one cluster and a certificate for each node, for users without
//! their own PKI.

use std::path::{Path, PathBuf};

use clap::Args;
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note};
use escapement_client::system;
use escapement_security::write_secret;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};

use crate::config::{Config, NodeConfig};

/// Validity of the certificates.
const YEARS: i32 = 10;
/// Milliseconds of a mean year.
const YEAR_MS: i64 = 31_556_952_000;

/// The configuration that uses the generated files.
pub(super) const TLS_SECTION: &str =
    "[tls]\ncertificate = \"tls/node-{id}.pem\"\nkey = \"tls/node-{id}.key\"\npeer_ca = \"tls/ca.pem\"\n";

pub(super) const CERTIFICATES_EXAMPLES: &str = "Examples:
  escapement cluster certificates --config cluster.toml

Creates `tls/ca.pem`, and `tls/node-ID.pem` and `tls/node-ID.key` for each node, next to the configuration file, and prints the lines to add to it. Each node needs its own two files and ca.pem. Existing files are kept: after adding a node to the file, run this again where ca.key is. Store ca.key elsewhere: anyone who has it can impersonate a node.";

/// Generate TLS certificates for the nodes in a configuration file
#[derive(Debug, Args)]
#[command(after_long_help = CERTIFICATES_EXAMPLES)]
pub(super) struct CertificatesCommand {
    /// The cluster's configuration file
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
}

impl CertificatesCommand {
    pub(super) fn run(&self, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let config = Config::load(&self.config).map_err(|error| Failure::caused_by(&error))?;
        let directory = self.config.parent().unwrap_or(Path::new("")).join("tls");
        generate(&config, &directory, note)?;
        screen.text(TLS_SECTION)
    }
}

/// Writes the CA and the nodes' certificates that `directory` lacks, and reports on each node.
pub(super) fn generate(config: &Config, directory: &Path, report: fn(&str)) -> Result<(), Failure> {
    let failed = |error: rcgen::Error| Failure::stopped(format!("cannot generate a certificate: {error}"));
    let issuer = authority(&config.cluster, directory, failed)?;
    for node in &config.nodes {
        let path = |end: &str| directory.join(format!("node-{}.{end}", node.id));
        if path("pem").exists() && path("key").exists() {
            report(&format!("{} already exists and is kept", path("pem").display()));
            continue;
        }
        let key = KeyPair::generate().map_err(failed)?;
        let signed = node_params(node).map_err(failed)?.signed_by(&key, &issuer).map_err(failed)?;
        write(&path("key"), &key.serialize_pem())?;
        write(&path("pem"), &signed.pem())?;
        report(&format!("created {}", path("pem").display()));
    }
    Ok(())
}

pub(super) fn write(path: &Path, text: &str) -> Result<(), Failure> {
    write_secret(path, text.as_bytes()).map_err(|error| Failure::file("write", path, &error))
}

fn this_year() -> i32 {
    1970 + i32::try_from(system::now().0 / YEAR_MS).unwrap_or(0)
}

/// New certificates expire when this year begins.
pub(super) fn expiry_year() -> i32 {
    this_year() + YEARS
}

/// Valid from last year on, to tolerate clock skew.
fn with_name_and_validity(name: &str, mut params: CertificateParams) -> CertificateParams {
    (params.not_before, params.not_after) =
        (date_time_ymd(this_year() - 1, 1, 1), date_time_ymd(expiry_year(), 1, 1));
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// Loads the existing CA or creates one.
fn authority(
    cluster: &str,
    directory: &Path,
    failed: impl Fn(rcgen::Error) -> Failure + Copy,
) -> Result<Issuer<'static, KeyPair>, Failure> {
    let mut params = with_name_and_validity(&format!("Escapement {cluster}"), CertificateParams::default());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let own = directory.join("ca.pem");
    let key_file = directory.join("ca.key");
    if own.exists() {
        let text = std::fs::read_to_string(&key_file).map_err(|error| {
            Failure::file("read", &key_file, &error)
                .advise("restore it: it is the key of ca.pem and is needed to sign certificates")
        })?;
        return Ok(Issuer::new(params, KeyPair::from_pem(&text).map_err(failed)?));
    }
    let key = KeyPair::generate().map_err(failed)?;
    write(&key_file, &key.serialize_pem())?;
    write(&own, &params.self_signed(&key).map_err(failed)?.pem())?;
    Ok(Issuer::new(params, key))
}

/// A node's certificate names its advertised addresses, and loopback for local clients.
fn node_params(node: &NodeConfig) -> Result<CertificateParams, rcgen::Error> {
    let mut names = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    names.extend(
        [&node.api, &node.peer].iter().filter(|found| !found.is_unspecified()).map(|found| found.host()),
    );
    names.sort_unstable();
    names.dedup();
    let mut params = with_name_and_validity(&format!("node {}", node.id), CertificateParams::new(names)?);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // During a change of CA a bundle has two authorities of the same name, and OpenSSL tells them apart by
    // this.
    params.use_authority_key_identifier_extension = true;
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(params)
}
