//! Connects to MySQL. The options of the URL have the names that the `mysql` client gives them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ::mysql::{
    ClientIdentity, Compression, Conn, DriverError, Error, LocalInfileHandler, Opts, OptsBuilder, SslOpts,
};

use super::{LOCAL_INFILE, message_of};
use crate::attempt::Failure;
use crate::sql::session::Url;

const DEFAULT_PORT: u16 = 3306;
/// The clients of Debian, Red Hat, MariaDB's packages and Oracle's archives look in these places.
const DEFAULT_SOCKETS: [&str; 3] =
    ["/run/mysqld/mysqld.sock", "/var/lib/mysql/mysql.sock", "/tmp/mysql.sock"];
/// A firewall may forget a connection that is silent during a long statement.
const KEEPALIVE_MS: u32 = 60_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum TlsMode {
    Disabled,
    Preferred,
    Required,
    VerifyAuthority,
    VerifyIdentity,
}

#[derive(Default)]
struct Tls {
    mode: Option<TlsMode>,
    authority: Option<PathBuf>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
}

impl Tls {
    fn options(self) -> Result<(TlsMode, Option<SslOpts>), Failure> {
        let identity = match (self.certificate, self.key) {
            (Some(certificate), Some(key)) => Some(ClientIdentity::new(certificate, key)),
            (None, None) => None,
            _ => return Err(Failure("url: ssl-cert and ssl-key need each other".to_owned())),
        };
        let mode = match self.mode {
            None | Some(TlsMode::Required) if self.authority.is_some() => TlsMode::VerifyAuthority,
            None if identity.is_some() => TlsMode::Required,
            mode => mode.unwrap_or(TlsMode::Preferred),
        };
        let is_optional = matches!(mode, TlsMode::Disabled | TlsMode::Preferred);
        if is_optional && (self.authority.is_some() || identity.is_some()) {
            return Err(Failure("url: this ssl-mode would ignore ssl-ca and ssl-cert".to_owned()));
        }

        let authority = match mode {
            TlsMode::Disabled => return Ok((mode, None)),
            // Without the host's name, any certificate of a public authority would pass.
            TlsMode::VerifyAuthority if self.authority.is_none() => {
                return Err(Failure("url: ssl-mode=VERIFY_CA needs ssl-ca".to_owned()));
            }
            TlsMode::VerifyIdentity if self.authority.is_none() => openssl_probe::probe().cert_file,
            _ => self.authority,
        };
        let options = SslOpts::default()
            .with_client_identity(identity)
            .with_root_cert_path(authority)
            .with_danger_accept_invalid_certs(matches!(mode, TlsMode::Preferred | TlsMode::Required))
            .with_danger_skip_domain_validation(mode != TlsMode::VerifyIdentity);
        Ok((mode, Some(options)))
    }
}

/// A server, and how to log in to it.
#[derive(Clone)]
pub(super) struct Server {
    options: Opts,
    tls_mode: TlsMode,
}

impl Server {
    pub(super) fn of(url: &Url) -> Result<Self, Failure> {
        let (host, mut port) = match &url.hosts[..] {
            [] => ("", None),
            [(host, port)] => (host.as_str(), *port),
            _ => return Err(Failure("url: MySQL accepts only one host".to_owned())),
        };
        // Without a handler, the driver would send an empty file, and the statement would succeed.
        let no_files = LocalInfileHandler::new(|_, _| Err(std::io::Error::other(LOCAL_INFILE)));
        let mut options = OptsBuilder::new()
            .ip_or_hostname(Some(if host.is_empty() { "localhost" } else { host }))
            .user(Some(if url.user.is_empty() {
                std::env::var("USER").unwrap_or_default()
            } else {
                url.user.clone()
            }))
            .pass(Some(url.password.clone()))
            .db_name(Some(url.database.clone()).filter(|name| !name.is_empty()))
            .prefer_socket(false)
            .tcp_keepalive_time_ms(Some(KEEPALIVE_MS))
            .local_infile_handler(Some(no_files));

        let mut tls = Tls::default();
        let mut socket = None;
        for (name, value) in &url.options {
            let refused =
                || Failure(format!("url: the option {name} is not supported, or not with this value"));
            let file = || match std::fs::File::open(value) {
                Ok(_) => Ok(Some(PathBuf::from(value))),
                Err(error) => Err(Failure(format!("url: cannot read the file of {name}: {error}"))),
            };
            match (name.replace('_', "-").as_str(), value.to_ascii_lowercase().as_str()) {
                ("socket", _) => socket = Some(value.as_str()),
                ("protocol", "tcp") => port = port.or(Some(DEFAULT_PORT)),
                ("user", _) => options = options.user(Some(value.clone())),
                ("ssl-ca", _) => tls.authority = file()?,
                ("ssl-cert", _) => tls.certificate = file()?,
                ("ssl-key", _) => tls.key = file()?,
                ("ssl-mode", "disabled") | ("skip-ssl", "") | ("ssl", "0" | "false") => {
                    tls.mode = Some(TlsMode::Disabled)
                }
                ("ssl-mode", "preferred") => tls.mode = Some(TlsMode::Preferred),
                ("ssl-mode", "required") => tls.mode = Some(TlsMode::Required),
                ("ssl", "" | "1" | "true") => tls.mode = tls.mode.or(Some(TlsMode::Required)),
                ("ssl-mode", "verify_ca") => tls.mode = Some(TlsMode::VerifyAuthority),
                ("ssl-mode", "verify_identity") | ("ssl-verify-server-cert", "" | "1" | "true") => {
                    tls.mode = Some(TlsMode::VerifyIdentity);
                }
                ("connect-timeout", _) => {
                    let seconds = value.parse().map_err(|_| refused())?;
                    options =
                        options.tcp_connect_timeout((seconds > 0).then(|| Duration::from_secs(seconds)));
                }
                ("init-command", _) => options = options.init(vec![value.clone()]),
                ("compress", "") => options = options.compress(Some(Compression::default())),
                ("enable-cleartext-plugin", "") => options = options.enable_cleartext_plugin(true),
                // The driver does these anyway.
                ("default-character-set" | "charset", "utf8mb4")
                | ("get-server-public-key" | "skip-ssl-verify-server-cert", "") => {}
                _ => return Err(refused()),
            }
        }

        // As for the client, `localhost` without a port means a socket.
        if port.is_none() && matches!(host, "" | "localhost") {
            socket = socket.or(DEFAULT_SOCKETS.into_iter().find(|path| Path::new(path).exists()));
        } else if socket.is_some() {
            return Err(Failure("url: the option socket needs the host localhost, and no port".to_owned()));
        }
        let (tls_mode, tls) = tls.options()?;
        if socket.is_some() && !matches!(tls_mode, TlsMode::Disabled | TlsMode::Preferred) {
            return Err(Failure(
                "url: a socket has no TLS; give a port, or remove the ssl options".to_owned(),
            ));
        }
        let options = options.socket(socket).tcp_port(port.unwrap_or(DEFAULT_PORT)).ssl_opts(tls);
        Ok(Self { options: options.into(), tls_mode })
    }

    pub(super) fn connect(&self) -> Result<Conn, Failure> {
        let connection = match Conn::new(self.options.clone()) {
            Err(Error::DriverError(DriverError::TlsNotSupported)) if self.tls_mode == TlsMode::Preferred => {
                Conn::new(Opts::from(OptsBuilder::from_opts(self.options.clone()).ssl_opts(None)))
            }
            connection => connection,
        };
        connection.map_err(|error| Failure(format!("cannot connect: {}", message_of(&error))))
    }
}
