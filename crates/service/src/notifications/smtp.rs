//! The SMTP session with the configured mail server, and its use of TLS.
//!
//! lettre's transport has no timeout for a command, and gives up at the first refused recipient, so this module
//! drives lettre's connection itself.
//!
//! Invariants: a password is sent only over TLS, unless the URL turns TLS off. After a failed TLS handshake nothing
//! is sent, and the session is not repeated without TLS.

use std::time::Duration;

use lettre::Address;
use lettre::message::Mailbox;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{AsyncSmtpConnection, Certificate, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, Extension, MailBodyParameter, MailParameter};
use lettre::transport::smtp::{Error, SMTP_PORT, SUBMISSION_PORT, SUBMISSIONS_PORT};
use percent_encoding::percent_decode_str;
use url::Url;

use super::sending::{DeliveryFailure, Retry};

/// How long connecting to one address of the server may take. Leaves time to try a second address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long one step of a session may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the server may take to accept the content. Servers scan a mail before they confirm it, and giving
/// up meanwhile would deliver it twice.
const CONTENT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the server may take to confirm `QUIT`.
const QUIT_TIMEOUT: Duration = Duration::from_secs(2);

const CERTIFICATE_ADVICE: &str = "Add the server's CA certificate to execution.ca_file, or set `?tls=unverified` in \
                                  email.server to accept any certificate";

/// When a session is encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encryption {
    /// From the first byte.
    Implicit,
    /// By STARTTLS, which the server must offer.
    Required,
    /// By STARTTLS, if the server offers it.
    Opportunistic,
    /// Never.
    Off,
}

/// Sends mail to one server, in one session for each message.
#[derive(Clone)]
pub(super) struct SmtpClient {
    host: String,
    port: u16,
    hello_name: ClientId,
    credentials: Option<Credentials>,
    encryption: Encryption,
    tls: TlsParameters,
}

impl SmtpClient {
    /// Reads the server's URL. `password` replaces one in the URL; `authorities` are trusted in addition to
    /// the system's.
    pub(super) fn new(
        url: &str,
        password: Option<String>,
        authorities: Vec<Certificate>,
    ) -> Result<Self, String> {
        let url = Url::parse(url).map_err(|error| error.to_string())?;
        let host = url.host_str().ok_or("the URL has no host")?.trim_matches(['[', ']']).to_owned();
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let password = password.or_else(|| url.password().map(decoded));
        let credentials = password.map(|password| Credentials::new(decoded(url.username()), password));
        let option = url.query_pairs().find(|(name, _)| name == "tls").map(|(_, value)| value);
        // Anyone on the network can remove the offer of STARTTLS, so a password must not depend on it.
        let preferred = if credentials.is_some() { Encryption::Required } else { Encryption::Opportunistic };
        let (encryption, default_port, verifies) = match (url.scheme(), option.as_deref()) {
            ("smtps", option) => (Encryption::Implicit, SUBMISSIONS_PORT, option != Some("unverified")),
            // Local relays commonly offer STARTTLS with a self-signed certificate. Without a password to
            // protect, unverified encryption is better than none (RFC 7435).
            ("smtp", None) => (preferred, SMTP_PORT, credentials.is_some()),
            ("smtp", Some("opportunistic")) => (preferred, SUBMISSION_PORT, true),
            ("smtp", Some("required")) => (Encryption::Required, SUBMISSION_PORT, true),
            // The options that relax a plain `smtp://` URL must not change its port.
            ("smtp", Some("unverified")) => (Encryption::Required, SMTP_PORT, false),
            ("smtp", Some("off")) => (Encryption::Off, SMTP_PORT, false),
            ("smtp", Some(_)) => {
                return Err("`tls` must be required, opportunistic, unverified or off".into());
            }
            _ => return Err("the URL must begin with smtp:// or smtps://".into()),
        };
        let tls = TlsParameters::builder(host.clone())
            .dangerous_accept_invalid_certs(!verifies)
            .dangerous_accept_invalid_hostnames(!verifies);
        let tls = authorities.into_iter().fold(tls, |tls, authority| tls.add_root_certificate(authority));
        let tls = tls.build().map_err(|error| error.to_string())?;
        let hello_name = match url.path().trim_matches('/') {
            "" => ClientId::default(),
            name => ClientId::Domain(name.to_owned()),
        };
        Ok(Self { host, port: url.port().unwrap_or(default_port), hello_name, credentials, encryption, tls })
    }

    /// Sends the mail that `compose` encodes for the accepted recipients. If any recipient is refused, the
    /// error names it, and the others have received the mail.
    pub(super) async fn send(
        &self,
        from: &Address,
        to: Vec<Mailbox>,
        compose: impl FnOnce(Vec<Mailbox>) -> Result<Vec<u8>, DeliveryFailure>,
    ) -> Result<(), DeliveryFailure> {
        let mut connection = self.connect().await?;
        if let Some(credentials) = &self.credentials {
            step("AUTH", connection.auth(DEFAULT_MECHANISMS, credentials)).await?;
        }
        let Recipients { accepted, refused } = send_envelope(&mut connection, from, to).await?;
        let has_recipients = !accepted.is_empty();
        if has_recipients {
            let mail = compose(accepted)?;
            step("DATA", connection.command(Data)).await?;
            within(CONTENT_TIMEOUT, "the mail's content", connection.message(&mail))
                .await?
                .map_err(classify)?;
        }
        // The outcome is known, so a failed `QUIT` must not change it.
        let _ = tokio::time::timeout(QUIT_TIMEOUT, connection.abort()).await;
        if refused.is_empty() {
            return Ok(());
        }
        let is_permanent = refused.iter().all(|refusal| refusal.retry == Retry::Never);
        let reasons = refused.into_iter().map(|refusal| refusal.error).collect::<Vec<_>>().join("; ");
        let others = if has_recipients { ". The other recipients were accepted" } else { "" };
        let error = format!("the mail server refused {reasons}{others}");
        Err(if is_permanent { DeliveryFailure::permanent(error) } else { DeliveryFailure::temporary(error) })
    }

    async fn connect(&self) -> Result<AsyncSmtpConnection, DeliveryFailure> {
        let address = (self.host.as_str(), self.port);
        let timeout = Some(CONNECT_TIMEOUT);
        let implicit = (self.encryption == Encryption::Implicit).then(|| self.tls.clone());
        let connecting =
            AsyncSmtpConnection::connect_tokio1(address, timeout, &self.hello_name, implicit, None);
        let mut connection = step("the connection", connecting).await.map_err(|mut failure| {
            // lettre reports a failed handshake as an ordinary connection error.
            if failure.error.contains("invalid peer certificate") {
                failure.error = format!("{}. {CERTIFICATE_ADVICE}", failure.error);
            }
            failure
        })?;
        let starts_tls = match self.encryption {
            Encryption::Implicit | Encryption::Off => false,
            Encryption::Opportunistic => connection.can_starttls(),
            Encryption::Required if connection.can_starttls() => true,
            Encryption::Required => {
                let error = "the mail server does not offer STARTTLS, so nothing was sent. Enable TLS on the server, or set \
                             `?tls=off` in email.server to send the mail and any password in clear text";
                return Err(DeliveryFailure::temporary(error));
            }
        };
        if starts_tls {
            let failed = |error| {
                DeliveryFailure::temporary(format!(
                    "STARTTLS with the mail server failed: {error}. {CERTIFICATE_ADVICE}. `?tls=off` sends without encryption"
                ))
            };
            let handshake = connection.starttls(self.tls.clone(), &self.hello_name);
            within(STEP_TIMEOUT, "STARTTLS", handshake).await?.map_err(failed)?;
        }
        Ok(connection)
    }
}

/// The server's verdict on each recipient of a mail.
#[derive(Default)]
struct Recipients {
    accepted: Vec<Mailbox>,
    /// Each error begins with the address.
    refused: Vec<DeliveryFailure>,
}

/// Sends `MAIL FROM`, and `RCPT TO` for each recipient.
async fn send_envelope(
    connection: &mut AsyncSmtpConnection,
    from: &Address,
    to: Vec<Mailbox>,
) -> Result<Recipients, DeliveryFailure> {
    const NEEDS_UTF8: &str = "the address is not ASCII, and the server does not offer SMTPUTF8";
    let is_ascii = |address: &Address| AsRef::<str>::as_ref(address).is_ascii();
    let offers_utf8 = connection.server_info().supports_feature(Extension::SmtpUtfEight);
    if !offers_utf8 && !is_ascii(from) {
        return Err(DeliveryFailure::temporary(format!("cannot send from email.from: {NEEDS_UTF8}")));
    }
    let mut parameters = Vec::new();
    if offers_utf8 && !(is_ascii(from) && to.iter().all(|recipient| is_ascii(&recipient.email))) {
        // The addresses also appear in the headers. SMTPUTF8 implies 8BITMIME (RFC 6531, 3.1).
        parameters = vec![MailParameter::SmtpUtfEight, MailParameter::Body(MailBodyParameter::EightBitMime)];
    }
    step("MAIL FROM", connection.command(Mail::new(Some(from.clone()), parameters))).await?;
    let mut recipients = Recipients::default();
    for recipient in to {
        let address = &recipient.email;
        if !offers_utf8 && !is_ascii(address) {
            recipients.refused.push(DeliveryFailure::permanent(format!("{address}: {NEEDS_UTF8}")));
            continue;
        }
        let command = connection.command(Rcpt::new(address.clone(), Vec::new()));
        match within(STEP_TIMEOUT, "RCPT TO", command).await? {
            Ok(_) => recipients.accepted.push(recipient),
            Err(error) if error.status().is_some() => {
                let reason = format!("{address}: {error}");
                recipients.refused.push(DeliveryFailure { error: reason, ..classify(error) });
            }
            Err(error) => return Err(classify(error)),
        }
    }
    Ok(recipients)
}

/// Runs one step of a session, which fails the session if the server refuses it or stays silent.
async fn step<T>(name: &str, exchange: impl Future<Output = Result<T, Error>>) -> Result<T, DeliveryFailure> {
    within(STEP_TIMEOUT, name, exchange).await?.map_err(classify)
}

async fn within<T>(
    timeout: Duration,
    name: &str,
    exchange: impl Future<Output = T>,
) -> Result<T, DeliveryFailure> {
    tokio::time::timeout(timeout, exchange).await.map_err(|_| {
        let seconds = timeout.as_secs();
        DeliveryFailure::temporary(format!("the mail server did not respond to {name} within {seconds} s"))
    })
}

/// A reply in the 5xx range is permanent (RFC 5321, 4.2.1).
fn classify(error: Error) -> DeliveryFailure {
    let retry = if error.is_permanent() { Retry::Never } else { Retry::WithBackoff };
    DeliveryFailure { error: format!("the mail server: {error}"), retry }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_selects_port_encryption_and_hello_name() {
        for (url, port, encryption) in [
            ("smtp://mail.example", 25, Encryption::Opportunistic),
            ("smtp://mail.example?tls=off", 25, Encryption::Off),
            ("smtp://mail.example?tls=unverified", 25, Encryption::Required),
            ("smtp://mail.example?tls=opportunistic", 587, Encryption::Opportunistic),
            ("smtp://mail.example?tls=required", 587, Encryption::Required),
            ("smtp://ann:pw@mail.example", 25, Encryption::Required),
            ("smtp://ann:pw@mail.example?tls=opportunistic", 587, Encryption::Required),
            ("smtp://ann:pw@mail.example?tls=off", 25, Encryption::Off),
            ("smtps://mail.example?tls=off", 465, Encryption::Implicit),
        ] {
            let client = SmtpClient::new(url, None, Vec::new()).expect(url);
            assert_eq!((client.port, client.encryption), (port, encryption), "{url}");
        }
        let client =
            SmtpClient::new("smtp://a%40b:p%2Fw@[::1]:2525/node.example", None, Vec::new()).expect("valid");
        assert_eq!((client.host.as_str(), client.port), ("::1", 2525));
        assert_eq!(client.hello_name, ClientId::Domain("node.example".into()));
        assert_eq!(client.credentials, Some(Credentials::new("a@b".into(), "p/w".into())));
        assert!(SmtpClient::new("smtp://mail.example?tls=requierd", None, Vec::new()).is_err());
    }
}
