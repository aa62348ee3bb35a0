//! The SMTP server and the sender address.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use escapement_formats::text;
use escapement_service::monitoring::notifications::MailServer;
use lettre::transport::smtp::client::Certificate;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::Config;
use super::document::Section;
use super::error::ConfigFieldErrors;
use super::sections::Reader;

/// How mail is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EmailConfig {
    /// The server's URL.
    pub server: String,
    /// The sender address.
    pub from: String,
    /// The file with the password of the user in the URL.
    pub password_file: Option<PathBuf>,
}

/// A file needed for sending mail cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("{key}: {}: {source}", path.display())]
pub(crate) struct EmailError {
    /// The configuration key that names the file.
    key: &'static str,
    /// The file.
    path: PathBuf,
    /// Why it cannot be read.
    #[source]
    source: io::Error,
}

impl EmailConfig {
    /// Creates the mail server client, which trusts the certificates in `ca_file` in addition to the system's.
    ///
    /// # Errors
    /// [`EmailError`] when the password or the certificates cannot be read.
    pub(crate) fn load(&self, ca_file: Option<&Path>) -> Result<Option<MailServer>, EmailError> {
        let authorities = ca_file.map(|path| {
            read_authorities(path).map_err(|source| EmailError {
                key: "execution.ca_file",
                path: path.into(),
                source,
            })
        });
        let authorities = authorities.transpose()?.unwrap_or_default();
        let password = self.password_file.as_ref().map(|path| {
            let read = File::open(path).and_then(text::read);
            read.map(|text| text.trim_end_matches(['\r', '\n']).to_owned()).map_err(|source| EmailError {
                key: "email.password_file",
                path: path.clone(),
                source,
            })
        });
        // The URL and the sender were validated when the configuration was read.
        Ok(MailServer::new(&self.server, password.transpose()?, &self.from, authorities).ok())
    }
}

impl Config {
    /// Loads the mail server, if one is configured, with the certificate authorities of `execution.ca_file`.
    pub(crate) fn load_mail_server(&self) -> Result<Option<MailServer>, EmailError> {
        let ca_file = self.execution.route.ca_file.as_deref();
        self.email.as_ref().map_or(Ok(None), |email| email.load(ca_file))
    }
}

fn read_authorities(path: &Path) -> io::Result<Vec<Certificate>> {
    let mut authorities = Vec::new();
    for certificate in CertificateDer::pem_file_iter(path).map_err(io::Error::other)? {
        let certificate = certificate.map_err(io::Error::other)?;
        // Checked here so that an unusable certificate stops the node with the file's name, instead of
        // disabling mail.
        RootCertStore::empty().add(certificate.clone()).map_err(io::Error::other)?;
        authorities.push(Certificate::from_der(certificate.to_vec()).map_err(io::Error::other)?);
    }
    Ok(authorities)
}

/// Reads the section. Without it, no mail is sent.
pub(super) fn read(
    section: &Section,
    directory: &Path,
    errors: &mut ConfigFieldErrors,
) -> Option<EmailConfig> {
    let mut reader = Reader { section, errors };
    if !["server", "from", "password_file"].iter().any(|key| section.get(key).is_some()) {
        return None;
    }
    let url = "the URL of a mail server, such as smtps://user@mail.example or smtp://mail.example:25, optionally with \
               ?tls=required, opportunistic, unverified or off";
    let works = |server: &str, from: &str| MailServer::new(server, None, from, Vec::new()).is_ok();
    let server = reader.required("server", url, |entry| {
        entry.text().filter(|text| works(text, "a@example.com")).map(str::to_owned)
    });
    let from =
        reader.required("from", "an address such as \"Escapement <escapement@example.com>\"", |entry| {
            entry.text().filter(|text| works("smtp://localhost", text)).map(str::to_owned)
        });
    let password_file = reader.file("password_file", directory);
    Some(EmailConfig { server: server?, from: from?, password_file })
}
