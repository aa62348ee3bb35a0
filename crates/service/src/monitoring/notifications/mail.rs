//! Sends mail through the server that the operator configured.

use std::time::Duration;

use escapement_smtp::{Profile, SmtpClient, SmtpError, headers};
use lettre::message::header::ContentType;
use lettre::message::{Attachment, Mailbox, MessageBuilder, MultiPart, SinglePart};
use lettre::transport::smtp::client::Certificate;

use super::message::{Message, sha256_hex};
use super::sending::{DeliveryFailure, Retry};

const PROFILE: Profile = Profile {
    // Leaves time to try a second address.
    connect_timeout: Duration::from_secs(5),
    command_timeout: Duration::from_secs(10),
    content_timeout: Duration::from_secs(30),
    server_setting: "email.server",
    sender_setting: "email.from",
    authorities_setting: "execution.ca_file",
    // Released configurations may have them, and a node must still start.
    ignores_unknown_options: true,
};

/// The largest text and the largest attachment. Encoded, they stay below the 10 MB that servers commonly
/// accept.
const TEXT_BYTES_MAX: usize = 1024 * 1024;
const ATTACHMENT_BYTES_MAX: usize = 5 * 1024 * 1024;

/// The SMTP server and the sender address.
#[derive(Clone)]
pub struct MailServer {
    client: SmtpClient,
    from: Mailbox,
}

/// An invalid mail configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MailServerError {
    /// The server's URL.
    #[error("expected a URL such as smtps://user@mail.example or smtp://mail.example:25: {0}")]
    Server(String),
    /// The sender.
    #[error("expected an address such as `Escapement <escapement@example.com>`: {0}")]
    From(String),
}

impl std::fmt::Debug for MailServer {
    /// Omits the password.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("MailServer").field("from", &self.from).finish_non_exhaustive()
    }
}

impl MailServer {
    /// Creates a client from the server's URL and the sender address. `password` belongs to the user in the
    /// URL. It trusts `authorities` in addition to the system's.
    ///
    /// # Errors
    /// [`MailServerError`].
    pub fn new(
        url: &str,
        password: Option<String>,
        from: &str,
        authorities: Vec<Certificate>,
    ) -> Result<Self, MailServerError> {
        let client =
            SmtpClient::new(url, password, authorities, &PROFILE).map_err(MailServerError::Server)?;
        let from = from.parse().map_err(|error| MailServerError::From(format!("{error}")))?;
        Ok(Self { client, from })
    }

    /// Sends one mail to the recipients that the server accepts. Fails if it refuses any of them.
    pub(super) async fn send(&self, to: &[String], message: &Message) -> Result<(), DeliveryFailure> {
        let parse = |address: &String| {
            address.parse().map_err(|error| DeliveryFailure::permanent(format!("{address}: {error}")))
        };
        let to = to.iter().map(parse).collect::<Result<Vec<Mailbox>, _>>()?;

        let mut session = self.client.open(&self.from.email, to).await?;
        let mut refusal = session.refusal();
        if !session.accepted().is_empty() {
            let mail = self.compose(session.accepted(), message)?;
            session.send(&mail).await?;
            if let Some(refusal) = &mut refusal {
                refusal.message.push_str(". The other recipients were accepted");
            }
        }
        session.close().await;
        refusal.map_or(Ok(()), |refusal| Err(refusal.into()))
    }

    /// Encodes the mail. lettre chooses a transfer encoding that keeps lines within SMTP's limit.
    fn compose(&self, to: &[Mailbox], message: &Message) -> Result<Vec<u8>, DeliveryFailure> {
        let builder = MessageBuilder::new()
            .from(self.from.clone())
            .subject(message.title())
            .raw_header(headers::mailboxes("To", to))
            // The message id lets recipients detect duplicates.
            .message_id(Some(format!("<{}@{}>", sha256_hex(&message.id), self.from.email.domain())))
            .raw_header(headers::auto_submitted());
        let mut text =
            message.render_to_fit(|detail| message.text_with(detail), |text| text.len() <= TEXT_BYTES_MAX);
        let mail = match &message.report {
            Some(report) if report.page.len() <= ATTACHMENT_BYTES_MAX => {
                let page =
                    Attachment::new("report.html".into()).body(report.page.clone(), ContentType::TEXT_HTML);
                builder.multipart(MultiPart::mixed().singlepart(SinglePart::plain(text)).singlepart(page))
            }
            report => {
                if report.is_some() {
                    text.push_str(
                        "\nThe HTML page is too large to attach. Use `escapement report --html`.\n",
                    );
                }
                builder.header(ContentType::TEXT_PLAIN).body(text)
            }
        };
        mail.map(|mail| mail.formatted()).map_err(|error| DeliveryFailure::permanent(error.to_string()))
    }
}

impl From<SmtpError> for DeliveryFailure {
    fn from(SmtpError { message, is_permanent, is_server_setting }: SmtpError) -> Self {
        let retry = if is_permanent { Retry::Never } else { Retry::WithBackoff };
        Self { error: message, retry, is_mail_server_setting: is_server_setting }
    }
}

/// Whether mail can be sent to this address.
pub(crate) fn is_address(text: &str) -> bool {
    text.parse::<Mailbox>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::super::message::tests::{message, report, wordy};
    use super::*;

    #[test]
    fn a_server_is_configured_by_its_url() {
        for url in
            ["smtps://ann@mail.example", "smtp://127.0.0.1:2525", "smtp://mail.example:587?tls=required"]
        {
            MailServer::new(url, None, "Escapement <escapement@example.com>", Vec::new()).expect(url);
        }
        for (url, from) in [
            ("mail.example", "a@example.com"),
            ("http://mail.example", "a@example.com"),
            ("smtp://h", "nobody"),
        ] {
            assert!(MailServer::new(url, None, from, Vec::new()).is_err(), "{url} {from}");
        }
    }

    fn composed(message: &Message) -> String {
        let server =
            MailServer::new("smtp://mail.example", None, "a@example.com", Vec::new()).expect("valid");
        let mail = server.compose(&["b@example.com".parse().expect("valid")], message).expect("a mail");
        String::from_utf8(mail).expect("text")
    }

    #[test]
    fn a_title_cannot_add_headers() {
        let mail = composed(&message("TaskFailed", &["a\r\nBcc: all"], 1));
        assert!(mail.contains("Subject: a  Bcc: all failed\r\n") && !mail.contains("\nBcc"), "{mail}");
    }

    #[test]
    fn a_mail_is_ascii_in_lines_that_smtp_allows() {
        for filler in ["x", "語", "\r"] {
            let mail = composed(&wordy(filler, 3));
            assert!(mail.is_ascii());
            assert!(mail.split("\r\n").all(|line| line.len() <= 998 && !line.contains(['\r', '\n'])));
        }
    }

    #[test]
    fn similar_ids_have_different_message_ids() {
        let header = |id: &str| {
            let mail = composed(&Message { id: id.into(), ..message("TaskFailed", &["a"], 1) });
            mail.split(['<', '>']).find(|part| part.ends_with("@example.com")).expect("an id").to_owned()
        };
        assert_ne!(header("müller/on-call/1"), header("möller/on.call/1"));
        assert_eq!(header("müller/on-call/1"), header("müller/on-call/1"));
    }

    #[test]
    fn an_oversized_page_is_replaced_by_a_note() {
        let mut large = report("Summary");
        assert!(composed(&large).contains("report.html"));
        large.report.as_mut().expect("a report").page = "x".repeat(ATTACHMENT_BYTES_MAX + 1);
        let mail = composed(&large);
        assert!(mail.len() < 1_000 && mail.contains("too large to attach"), "{mail}");
    }
}
