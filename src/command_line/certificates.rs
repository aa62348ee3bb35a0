//! `cluster certificates`: generates a CA for one cluster and a certificate for each node, for users without
//! their own PKI.

use std::path::{Path, PathBuf};
use std::time::Duration;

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

/// The longest validity of a server's certificate that Apple's systems accept, also from a private CA.
const APPLE_DAYS_MAX: u32 = 825;
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// The validity of the CA, and by default of the nodes' certificates.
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
    #[command(flatten)]
    validity: Validity,
}

/// How long the certificates of nodes last.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct Validity {
    /// Days for which the nodes' certificates are valid; Safari accepts at most 825 [default: about 10 years]
    #[arg(long = "certificate-days", value_name = "DAYS", value_parser = clap::value_parser!(u32).range(2..=3_650))]
    days: Option<u32>,
}

impl Validity {
    /// The day on which new certificates of nodes expire.
    pub(super) fn end(self) -> String {
        self.applied_to(CertificateParams::default()).not_after.date().to_string()
    }

    /// The option that repeats it, after a space.
    pub(super) fn option(self) -> String {
        self.days.map(|days| format!(" --certificate-days {days}")).unwrap_or_default()
    }

    /// A sentence for users of Safari, if it would refuse the certificates.
    pub(super) fn advice(self) -> Option<String> {
        self.days.is_none_or(|days| days > APPLE_DAYS_MAX).then(|| {
            format!(
                "Safari, and all browsers on iOS, refuse certificates that last over {APPLE_DAYS_MAX} days. To use the dashboard \
                 there, make them with --certificate-days {APPLE_DAYS_MAX}."
            )
        })
    }

    /// It begins a day ago or last year, to tolerate clock skew. Both ends count towards its length.
    fn applied_to(self, mut params: CertificateParams) -> CertificateParams {
        let yesterday =
            date_time_ymd(1970, 1, 1) + Duration::from_secs(system::now().0.unsigned_abs() / 1_000) - DAY;
        (params.not_before, params.not_after) = match self.days {
            Some(days) => (yesterday, yesterday + DAY * days - Duration::from_secs(1)),
            None => (date_time_ymd(this_year() - 1, 1, 1), date_time_ymd(this_year() + YEARS, 1, 1)),
        };
        params
    }
}

impl CertificatesCommand {
    pub(super) fn run(&self, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let config = Config::load(&self.config).map_err(|error| Failure::caused_by(&error))?;
        let directory = self.config.parent().unwrap_or(Path::new("")).join("tls");
        generate(&config, &directory, self.validity, note)?;
        self.validity.advice().iter().for_each(|advice| note(advice));
        screen.text(TLS_SECTION)
    }
}

/// Writes the CA and the nodes' certificates that `directory` lacks, and reports on each node.
pub(super) fn generate(
    config: &Config,
    directory: &Path,
    validity: Validity,
    report: fn(&str),
) -> Result<(), Failure> {
    let failed = |error: rcgen::Error| Failure::stopped(format!("cannot generate a certificate: {error}"));
    let issuer = authority(&config.cluster, directory, failed)?;
    for node in &config.nodes {
        let path = |end: &str| directory.join(format!("node-{}.{end}", node.id));
        if path("pem").exists() && path("key").exists() {
            report(&format!("{} already exists and is kept", path("pem").display()));
            continue;
        }
        let key = KeyPair::generate().map_err(failed)?;
        let signed = node_params(node, validity).map_err(failed)?.signed_by(&key, &issuer).map_err(failed)?;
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

fn with_name_and_validity(name: &str, validity: Validity, params: CertificateParams) -> CertificateParams {
    let mut params = validity.applied_to(params);
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// Loads the existing CA or creates one.
fn authority(
    cluster: &str,
    directory: &Path,
    failed: impl Fn(rcgen::Error) -> Failure + Copy,
) -> Result<Issuer<'static, KeyPair>, Failure> {
    let mut params = with_name_and_validity(
        &format!("Escapement {cluster}"),
        Validity { days: None },
        CertificateParams::default(),
    );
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
fn node_params(node: &NodeConfig, validity: Validity) -> Result<CertificateParams, rcgen::Error> {
    let mut names = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    names.extend(
        [&node.api, &node.peer].iter().filter(|found| !found.is_unspecified()).map(|found| found.host()),
    );
    names.sort_unstable();
    names.dedup();
    let mut params =
        with_name_and_validity(&format!("node {}", node.id), validity, CertificateParams::new(names)?);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // During a change of CA a bundle has two authorities of the same name, and OpenSSL tells them apart by
    // this.
    params.use_authority_key_identifier_extension = true;
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(params)
}
