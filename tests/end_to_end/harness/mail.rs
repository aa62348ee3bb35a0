//! A real SMTP server (RFC 5321) that stores every mail, optionally with TLS and a self-signed certificate. It
//! accepts all recipients except those that a test tells it to refuse.

use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

/// How the server supports TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tls {
    Absent,
    /// By STARTTLS.
    Offered,
    /// From the first byte.
    Implicit,
}

/// The server; it listens until the test process ends.
#[derive(Clone, Debug)]
pub(crate) struct MailServer {
    address: SocketAddr,
    tls: Tls,
    config: Arc<ServerConfig>,
    certificate: String,
    received: Arc<Mutex<Received>>,
    refused: Arc<Mutex<Vec<String>>>,
}

#[derive(Debug, Default)]
struct Received {
    mails: Vec<String>,
    clear_commands: Vec<String>,
    encrypted_commands: Vec<String>,
}

impl MailServer {
    /// Starts a server without TLS.
    pub(crate) fn start() -> Self {
        Self::start_with(Tls::Absent)
    }

    /// Starts a server whose certificate names its address.
    pub(crate) fn start_with(tls: Tls) -> Self {
        Self::start_named(tls, "127.0.0.1")
    }

    /// Starts a server with a certificate for this name.
    pub(crate) fn start_named(tls: Tls, name: &str) -> Self {
        let certified = rcgen::generate_simple_self_signed([name.to_owned()]).expect("a certificate");
        let key = PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
        #[expect(deprecated, reason = "`ring` is the program's only cryptography")]
        let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .and_then(|config| {
                config.with_no_client_auth().with_single_cert(vec![certified.cert.der().clone()], key.into())
            })
            .expect("a TLS configuration");
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let server = Self {
            address: listener.local_addr().expect("bound"),
            tls,
            config: Arc::new(config),
            certificate: certified.cert.pem(),
            received: Arc::default(),
            refused: Arc::default(),
        };
        let serving = server.clone();
        std::thread::spawn(move || {
            // A client that disconnects midway has sent no mail.
            listener.incoming().flatten().for_each(|stream| drop(serving.serve(stream)));
        });
        server
    }

    /// Its URL.
    pub(crate) fn url(&self) -> String {
        format!("smtp://{}", self.address)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Its certificate, in PEM.
    pub(crate) fn certificate(&self) -> &str {
        &self.certificate
    }

    /// All mails received so far: recipients, headers and body.
    pub(crate) fn mails(&self) -> Vec<String> {
        self.received().mails.clone()
    }

    /// The commands that arrived without TLS.
    pub(crate) fn clear_commands(&self) -> Vec<String> {
        self.received().clear_commands.clone()
    }

    /// The commands that arrived over TLS.
    pub(crate) fn encrypted_commands(&self) -> Vec<String> {
        self.received().encrypted_commands.clone()
    }

    /// Refuses a recipient permanently from now on.
    pub(crate) fn refuse(&self, address: &str) {
        self.refused().push(format!("RCPT TO:<{address}>"));
    }

    /// The commands that are refused.
    fn refused(&self) -> MutexGuard<'_, Vec<String>> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn received(&self) -> MutexGuard<'_, Received> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        const GREETING: &[u8] = b"220 mail.example\r\n";
        if self.tls != Tls::Implicit {
            stream.write_all(GREETING)?;
            if !self.converse(&mut stream, false)? {
                return Ok(());
            }
        }
        let connection = ServerConnection::new(self.config.clone()).map_err(io::Error::other)?;
        let mut stream = StreamOwned::new(connection, stream);
        if self.tls == Tls::Implicit {
            stream.write_all(GREETING)?;
        }
        self.converse(&mut stream, true).map(drop)
    }

    /// Responds to commands, and returns whether the client continues with a TLS handshake.
    fn converse(&self, stream: &mut (impl Read + Write), is_encrypted: bool) -> io::Result<bool> {
        let offers_tls = self.tls == Tls::Offered && !is_encrypted;
        let mut mail = String::new();
        let mut is_text = false;
        let mut stream = BufReader::new(stream);
        while let Some(line) = stream.by_ref().lines().next().transpose()? {
            match (is_text, is_encrypted) {
                (true, _) => {}
                (false, true) => self.received().encrypted_commands.push(line.clone()),
                (false, false) => self.received().clear_commands.push(line.clone()),
            }
            let response = match line.split([' ', ':']).next().unwrap_or_default() {
                "." if is_text => {
                    self.received().mails.push(std::mem::take(&mut mail));
                    is_text = false;
                    "250 taken"
                }
                _ if is_text => {
                    mail += &format!("{line}\n");
                    continue;
                }
                "EHLO" if offers_tls => "250-mail.example\r\n250-STARTTLS\r\n250 AUTH PLAIN",
                "EHLO" => "250-mail.example\r\n250 AUTH PLAIN",
                "STARTTLS" if offers_tls => {
                    return stream.get_mut().write_all(b"220 ready\r\n").map(|()| true);
                }
                "AUTH" => "235 accepted",
                "DATA" => {
                    is_text = true;
                    "354 go on"
                }
                "RCPT" if self.refused().contains(&line) => "550 no such user",
                "RCPT" => {
                    mail += &format!("{line}\n");
                    "250 known"
                }
                "QUIT" => return stream.get_mut().write_all(b"221 bye\r\n").map(|()| false),
                _ => "250 fine",
            };
            stream.get_mut().write_all(format!("{response}\r\n").as_bytes())?;
        }
        Ok(false)
    }
}
