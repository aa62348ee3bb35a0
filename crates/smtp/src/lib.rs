//! The SMTP client of notifications and of the step `mail`: the server's URL, the use of TLS, and the session.
//!
//! lettre's transport has no timeout for a command, and gives up at the first refused recipient, so this crate
//! drives lettre's connection itself.
//!
//! Invariants: a password is sent only over TLS, unless the URL turns TLS off. After a failed TLS handshake nothing
//! is sent, and the session is not repeated without TLS. No error contains the URL.

pub mod headers;

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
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

/// How long the server may take to confirm `QUIT`.
const QUIT_TIMEOUT: Duration = Duration::from_secs(2);
/// lettre copies what it writes, so a large mail is written in pieces.
const WRITE_BYTES_MAX: usize = 64 * 1024;

type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The timeouts of a client, and the names by which its errors refer to the user's settings.
pub struct Profile {
    /// How long connecting to one address of the server may take.
    pub connect_timeout: Duration,
    /// How long the server may take to respond to a command. The first command includes the connection.
    pub command_timeout: Duration,
    /// How long the server may take to accept the content. Servers scan a mail before they confirm it, and giving
    /// up meanwhile would deliver it twice.
    pub content_timeout: Duration,
    /// The setting that has the URL.
    pub server_setting: &'static str,
    /// The setting that has the sender's address.
    pub sender_setting: &'static str,
    /// The place for further certificate authorities.
    pub authorities_setting: &'static str,
    /// Whether the URL's query may have anything but a known value of `tls`.
    pub ignores_unknown_options: bool,
}

/// Why a mail was not sent, or not to everybody.
#[derive(Debug)]
pub struct SmtpError {
    /// The reason, without credentials.
    pub message: String,
    /// Whether another attempt would fail too.
    pub is_permanent: bool,
    /// Whether the remedy is to change [`Profile::server_setting`].
    pub is_server_setting: bool,
}

impl SmtpError {
    fn new(message: String, is_permanent: bool) -> Self {
        Self { message, is_permanent, is_server_setting: false }
    }

    fn temporary(message: String) -> Self {
        Self::new(message, false)
    }

    fn of_server_setting(message: String) -> Self {
        Self { is_server_setting: true, ..Self::temporary(message) }
    }
}

/// A reply in the 5xx range is permanent (RFC 5321, 4.2.1).
impl From<Error> for SmtpError {
    fn from(error: Error) -> Self {
        Self::new(format!("the mail server: {error}"), error.is_permanent())
    }
}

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
pub struct SmtpClient {
    profile: &'static Profile,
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
    ///
    /// # Errors
    /// What is wrong with the URL, without any part of it.
    pub fn new(
        url: &str,
        password: Option<String>,
        authorities: Vec<Certificate>,
        profile: &'static Profile,
    ) -> Result<Self, String> {
        const ENCODING_ADVICE: &str =
            "in a user or password, write `/` as %2F, `?` as %3F, `#` as %23 and `@` as %40";
        const EXPECTED_SCHEME: &str = "the URL must begin with smtp:// or smtps://";
        const EXPECTED_OPTION: &str =
            "the only option is `tls`, which must be required, opportunistic, unverified or off";

        let url = Url::parse(url).map_err(|error| match error {
            url::ParseError::RelativeUrlWithoutBase => EXPECTED_SCHEME.to_owned(),
            _ => format!("{error}; {ENCODING_ADVICE}"),
        })?;
        if !matches!(url.scheme(), "smtp" | "smtps") {
            return Err(EXPECTED_SCHEME.into());
        }
        // In `smtp://ann:12/34@host`, the user would be taken for the host, and get the rest of the password.
        if url[url::Position::BeforePath..].contains('@') {
            return Err(format!("the URL has `@` after its host; {ENCODING_ADVICE}"));
        }
        let is_known = matches!(
            url.query(),
            None | Some("tls=required" | "tls=opportunistic" | "tls=unverified" | "tls=off")
        );
        if !is_known && !profile.ignores_unknown_options {
            return Err(EXPECTED_OPTION.into());
        }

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
            _ => return Err(EXPECTED_OPTION.into()),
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
        let port = url.port().unwrap_or(default_port);
        Ok(Self { profile, host, port, hello_name, credentials, encryption, tls })
    }

    /// Connects, logs in, and names the sender and each recipient. Nobody gets anything before [`Session::send`].
    ///
    /// # Errors
    /// [`SmtpError`]. A refused recipient is no error here: see [`Session::refusal`].
    pub fn open<'a>(
        &'a self,
        from: &'a Address,
        to: Vec<Mailbox>,
    ) -> BoxFuture<'a, Result<Session, SmtpError>> {
        Box::pin(async move {
            let connection = self.connect().await?;
            let mut session =
                Session { profile: self.profile, connection, accepted: Vec::new(), refused: Vec::new() };
            if let Some(credentials) = &self.credentials {
                session.log_in(credentials).await?;
            }

            if let Err(mut error) = session.send_envelope(from, to).await {
                // A server may hang up after several refusals, which are then the cause.
                if let Some(refusal) = session.refusal() {
                    error.message = format!("{}; then {}", refusal.message, error.message);
                }
                return Err(error);
            }
            Ok(session)
        })
    }

    async fn connect(&self) -> Result<AsyncSmtpConnection, SmtpError> {
        let Profile { connect_timeout, command_timeout, server_setting, authorities_setting, .. } =
            *self.profile;
        let certificate_advice = format!(
            "Add the server's CA certificate to {authorities_setting}, or set `?tls=unverified` in {server_setting} to \
             accept any certificate"
        );

        let address = (self.host.as_str(), self.port);
        let implicit = (self.encryption == Encryption::Implicit).then(|| self.tls.clone());
        let connecting = AsyncSmtpConnection::connect_tokio1(
            address,
            Some(connect_timeout),
            &self.hello_name,
            implicit,
            None,
        );
        let mut connection =
            within(command_timeout, "the connection", connecting).await?.map_err(|error| {
                let mut error = SmtpError::from(error);
                // lettre reports a failed handshake as an ordinary connection error.
                if error.message.contains("invalid peer certificate") {
                    error.message = format!("{}. {certificate_advice}", error.message);
                    error.is_server_setting = true;
                }
                error
            })?;

        let starts_tls = match self.encryption {
            Encryption::Implicit | Encryption::Off => false,
            Encryption::Opportunistic => connection.can_starttls(),
            Encryption::Required if connection.can_starttls() => true,
            Encryption::Required => {
                return Err(SmtpError::of_server_setting(format!(
                    "the mail server does not offer STARTTLS, so nothing was sent. Enable TLS on the server, or set \
                     `?tls=off` in {server_setting} to send the mail and any password in clear text"
                )));
            }
        };
        if starts_tls {
            let failed = |error| {
                SmtpError::of_server_setting(format!(
                    "STARTTLS with the mail server failed: {error}. {certificate_advice}. `?tls=off` sends without encryption"
                ))
            };
            let handshake = connection.starttls(self.tls.clone(), &self.hello_name);
            within(command_timeout, "STARTTLS", handshake).await?.map_err(failed)?;
        }
        Ok(connection)
    }
}

/// A session in which the server has accepted or refused each recipient, and waits for the mail.
pub struct Session {
    profile: &'static Profile,
    connection: AsyncSmtpConnection,
    accepted: Vec<Mailbox>,
    /// Each message begins with the address.
    refused: Vec<SmtpError>,
}

impl Session {
    async fn log_in(&mut self, credentials: &Credentials) -> Result<(), SmtpError> {
        if self.connection.server_info().get_auth_mechanism(DEFAULT_MECHANISMS).is_none() {
            return Err(SmtpError::of_server_setting(format!(
                "the mail server offers neither AUTH PLAIN nor AUTH LOGIN. If it needs no login, remove the user and \
                 the password from {}",
                self.profile.server_setting
            )));
        }
        within(self.profile.command_timeout, "AUTH", self.connection.auth(DEFAULT_MECHANISMS, credentials))
            .await??;
        Ok(())
    }

    /// Sends `MAIL FROM`, and `RCPT TO` for each recipient.
    async fn send_envelope(&mut self, from: &Address, to: Vec<Mailbox>) -> Result<(), SmtpError> {
        const NEEDS_UTF8: &str = "the address is not ASCII, and the server does not offer SMTPUTF8";
        let Profile { command_timeout, sender_setting, .. } = *self.profile;
        let is_ascii = |address: &Address| AsRef::<str>::as_ref(address).is_ascii();
        let offers_utf8 = self.connection.server_info().supports_feature(Extension::SmtpUtfEight);
        if !offers_utf8 && !is_ascii(from) {
            return Err(SmtpError::temporary(format!("cannot send from {sender_setting}: {NEEDS_UTF8}")));
        }

        let mut parameters = Vec::new();
        if offers_utf8 && !(is_ascii(from) && to.iter().all(|recipient| is_ascii(&recipient.email))) {
            // The addresses also appear in the headers. SMTPUTF8 implies 8BITMIME (RFC 6531, 3.1).
            parameters =
                vec![MailParameter::SmtpUtfEight, MailParameter::Body(MailBodyParameter::EightBitMime)];
        }
        let command = self.connection.command(Mail::new(Some(from.clone()), parameters));
        within(command_timeout, "MAIL FROM", command).await??;

        for recipient in to {
            let address = &recipient.email;
            if !offers_utf8 && !is_ascii(address) {
                self.refused.push(SmtpError::new(format!("{address}: {NEEDS_UTF8}"), true));
                continue;
            }
            let command = self.connection.command(Rcpt::new(address.clone(), Vec::new()));
            match within(command_timeout, "RCPT TO", command).await? {
                Ok(_) => self.accepted.push(recipient),
                Err(error) if error.status().is_some() => {
                    self.refused.push(SmtpError::new(format!("{address}: {error}"), error.is_permanent()));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// The recipients that [`Session::send`] reaches.
    #[must_use]
    pub fn accepted(&self) -> &[Mailbox] {
        &self.accepted
    }

    /// Names each refused recipient with the server's reply, if there is any.
    #[must_use]
    pub fn refusal(&self) -> Option<SmtpError> {
        if self.refused.is_empty() {
            return None;
        }
        let reasons: Vec<&str> = self.refused.iter().map(|refusal| refusal.message.as_str()).collect();
        let is_permanent = self.refused.iter().all(|refusal| refusal.is_permanent);
        Some(SmtpError::new(format!("the mail server refused {}", reasons.join("; ")), is_permanent))
    }

    /// Sends the encoded mail to the accepted recipients, and returns once the server has confirmed it.
    ///
    /// # Errors
    /// [`SmtpError`]. If the confirmation is only missing, the server may still deliver the mail.
    pub fn send<'a>(&'a mut self, mail: &'a [u8]) -> BoxFuture<'a, Result<(), SmtpError>> {
        Box::pin(async move { self.send_observed(mail, &AtomicBool::new(false)).await })
    }

    /// As [`Session::send`], and sets `is_sent` just before it ends the content. Until then, the server discards the
    /// mail if the session is dropped.
    ///
    /// # Errors
    /// As for [`Session::send`].
    pub fn send_observed<'a>(
        &'a mut self,
        mail: &'a [u8],
        is_sent: &'a AtomicBool,
    ) -> BoxFuture<'a, Result<(), SmtpError>> {
        Box::pin(async move {
            within(self.profile.command_timeout, "DATA", self.connection.command(Data)).await??;
            let end = std::iter::from_fn(|| {
                is_sent.store(true, Ordering::Relaxed);
                None
            });
            let content = self.connection.message_iter(mail.chunks(WRITE_BYTES_MAX).chain(end));
            within(self.profile.content_timeout, "the mail's content", content).await??;
            Ok(())
        })
    }

    /// Ends the session. Its outcome is known by now, so a failed `QUIT` is no error.
    pub fn close(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let _ = within(QUIT_TIMEOUT, "QUIT", self.connection.abort()).await;
        })
    }
}

async fn within<T>(timeout: Duration, name: &str, exchange: impl Future<Output = T>) -> Result<T, SmtpError> {
    tokio::time::timeout(timeout, exchange).await.map_err(|_| {
        let seconds = timeout.as_secs();
        SmtpError::temporary(format!("the mail server did not respond to {name} within {seconds} s"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const STRICT: Profile = Profile {
        connect_timeout: Duration::ZERO,
        command_timeout: Duration::ZERO,
        content_timeout: Duration::ZERO,
        server_setting: "",
        sender_setting: "",
        authorities_setting: "",
        ignores_unknown_options: false,
    };
    const LENIENT: Profile = Profile { ignores_unknown_options: true, ..STRICT };

    fn client_of(url: &str) -> Result<SmtpClient, String> {
        SmtpClient::new(url, None, Vec::new(), &STRICT)
    }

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
            let client = client_of(url).expect(url);
            assert_eq!((client.port, client.encryption), (port, encryption), "{url}");
        }
        let client = client_of("smtp://a%40b:p%2Fw@[::1]:2525/node.example").expect("valid");
        assert_eq!((client.host.as_str(), client.port), ("::1", 2525));
        assert_eq!(client.hello_name, ClientId::Domain("node.example".into()));
        assert_eq!(client.credentials, Some(Credentials::new("a@b".into(), "p/w".into())));
    }

    #[test]
    fn a_misspelt_option_is_refused() {
        assert!(SmtpClient::new("smtp://mail.example?tls=requierd", None, Vec::new(), &LENIENT).is_err());
        for url in ["smtp://mail.example?tsl=required", "smtps://mail.example?tls=no"] {
            assert!(client_of(url).is_err(), "{url}");
            assert!(SmtpClient::new(url, None, Vec::new(), &LENIENT).is_ok(), "{url}");
        }
    }

    #[test]
    fn a_password_that_is_not_encoded_is_refused_and_not_shown() {
        for password in ["se/cret", "12/cret", "/cret", "12?cret", "12#cret", "a@b/cret"] {
            let error = client_of(&format!("smtp://ann:{password}@mail.example")).err().expect(password);
            assert!(error.contains("%2F") && !error.contains("cret"), "{error}");
        }
    }
}
