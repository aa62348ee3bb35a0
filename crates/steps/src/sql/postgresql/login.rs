//! Connects to the first suitable server of the settings, and logs in.

use std::io;
use std::net::ToSocketAddrs as _;
use std::time::Duration;

use fallible_iterator::FallibleIterator as _;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use rustix::net::sockopt;

use super::connection::{Address, Connection};
use super::settings::{Server, Settings, socket_path};
use super::{Postgresql, Report, tls};
use crate::attempt::Failure;

/// The SQLSTATE with which `pg_hba.conf` refuses a connection, perhaps only with or without TLS.
const NOT_AUTHORIZED: &str = "28000";

struct LoginError {
    message: String,
    /// Whether it could succeed with the other choice of encryption.
    depends_on_tls: bool,
}

impl From<String> for LoginError {
    fn from(message: String) -> Self {
        Self { message, depends_on_tls: false }
    }
}

impl From<io::Error> for LoginError {
    fn from(error: io::Error) -> Self {
        error.to_string().into()
    }
}

pub(super) fn connect(settings: &Settings) -> Result<Postgresql, Failure> {
    let mut errors = Vec::new();
    for server in settings.servers()? {
        let mut report = |message: String| {
            let error = format!("cannot connect to {}, port {}: {message}", server.host, server.port);
            if !errors.contains(&error) {
                errors.push(error);
            }
        };
        let addresses = addresses(&server).unwrap_or_else(|error| {
            report(error.to_string());
            Vec::new()
        });

        for address in addresses {
            let choices: &[bool] = match (&address, settings.get("sslmode")) {
                (Address::Unix(_), _) | (_, "disable") => &[false],
                (_, "allow") => &[false, true],
                (_, "prefer" | "") => &[true, false],
                _ => &[true],
            };
            for with_tls in choices {
                match log_in(settings, &server, &address, *with_tls) {
                    Ok(session) => return Ok(session),
                    Err(error) => {
                        report(error.message);
                        if !error.depends_on_tls {
                            break;
                        }
                    }
                }
            }
        }
    }
    Err(Failure(errors.join("\n")))
}

fn addresses(server: &Server) -> io::Result<Vec<Address>> {
    if server.address.starts_with('/') {
        return Ok(vec![Address::Unix(socket_path(&server.address, server.port))]);
    }
    Ok((server.address.as_str(), server.port).to_socket_addrs()?.map(Address::Tcp).collect())
}

fn log_in(
    settings: &Settings,
    server: &Server,
    address: &Address,
    with_tls: bool,
) -> Result<Postgresql, LoginError> {
    let mut connection = Connection::open(address, seconds(settings, "connect_timeout"))?;
    if matches!(address, Address::Tcp(_)) {
        set_tcp_options(&connection, settings)?;
    }
    if with_tls && connection.request_tls()? {
        let handshake = connection.handshake(tls::client(settings, &server.host)?);
        handshake.map_err(|error| LoginError { message: format!("TLS: {error}"), depends_on_tls: true })?;
    } else if with_tls && !matches!(settings.get("sslmode"), "prefer" | "") {
        return Err("the server does not offer TLS".to_owned().into());
    }

    let mut startup = vec![("database", settings.get("dbname")), ("client_encoding", "UTF8")];
    for name in ["user", "options", "application_name", "timezone", "datestyle"] {
        if !settings.get(name).is_empty() {
            startup.push((name, settings.get(name)));
        }
    }
    frontend::startup_message(startup, &mut connection.output)?;
    let mut session = Postgresql::new(connection, address.clone());
    authenticate(&mut session, settings, server)?;

    let wanted = settings.get("target_session_attrs");
    let condition = match wanted {
        "read-write" => Some("current_setting('transaction_read_only') = 'off'"),
        "read-only" => Some("current_setting('transaction_read_only') = 'on'"),
        "primary" => Some("NOT pg_is_in_recovery()"),
        "standby" => Some("pg_is_in_recovery()"),
        _ => None,
    };
    if let Some(condition) = condition
        && session.query(&format!("SELECT 1 WHERE {condition}")).map_err(|failure| failure.0)?.is_empty()
    {
        return Err(format!("the server is not {wanted}").into());
    }
    session.connection.timeout = None;
    Ok(session)
}

fn seconds(settings: &Settings, name: &str) -> Option<Duration> {
    settings.number(name).map(|it| Duration::from_secs(it.into()))
}

fn set_tcp_options(connection: &Connection, settings: &Settings) -> io::Result<()> {
    let socket = connection.socket.as_fd();
    sockopt::set_tcp_nodelay(socket, true)?;
    sockopt::set_socket_keepalive(socket, settings.get("keepalives") != "0")?;
    if let Some(idle) = seconds(settings, "keepalives_idle") {
        sockopt::set_tcp_keepidle(socket, idle)?;
    }
    if let Some(interval) = seconds(settings, "keepalives_interval") {
        sockopt::set_tcp_keepintvl(socket, interval)?;
    }
    if let Some(count) = settings.number("keepalives_count") {
        sockopt::set_tcp_keepcnt(socket, count)?;
    }
    if let Some(milliseconds) = settings.number("tcp_user_timeout") {
        sockopt::set_tcp_user_timeout(socket, milliseconds)?;
    }
    Ok(())
}

/// Responds to the server's requests until it is ready for statements.
fn authenticate(session: &mut Postgresql, settings: &Settings, server: &Server) -> Result<(), LoginError> {
    let mut lacks_binding = settings.get("channel_binding") == "require";
    let unbound = || "the server does not offer the channel binding that the URL requires".to_owned();
    // Present from the start of SCRAM until the server has proved that it knows the password too.
    let mut scram: Option<ScramSha256> = None;

    loop {
        session.connection.flush()?;
        let message = session.connection.receive()?;
        let connection = &mut session.connection;
        match (message, &mut scram) {
            (Message::ErrorResponse(body), _) => {
                let report = Report::of(body.fields());
                return Err(LoginError {
                    depends_on_tls: report.code == NOT_AUTHORIZED,
                    message: report.text,
                });
            }
            (Message::NoticeResponse(body), _) => Report::of(body.fields()).print(),
            (Message::AuthenticationSasl(body), None) => {
                let offers_binding = body.mechanisms().any(|it| Ok(it == SCRAM_SHA_256_PLUS))?;
                let certificate = connection.tls.as_ref().and_then(|tls| tls.peer_certificates()?.first());
                let (mechanism, binding) = match certificate.and_then(|it| tls::channel_binding(it)) {
                    Some(hash) if offers_binding && settings.get("channel_binding") != "disable" => {
                        (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash))
                    }
                    _ if lacks_binding => return Err(unbound().into()),
                    Some(_) if !offers_binding => (SCRAM_SHA_256, ChannelBinding::unrequested()),
                    _ => (SCRAM_SHA_256, ChannelBinding::unsupported()),
                };
                let exchange = scram.insert(ScramSha256::new(settings.password(server)?.as_bytes(), binding));
                frontend::sasl_initial_response(mechanism, exchange.message(), &mut connection.output)?;
            }
            (Message::AuthenticationSaslContinue(body), Some(exchange)) => {
                exchange.update(body.data())?;
                frontend::sasl_response(exchange.message(), &mut connection.output)?;
            }
            (Message::AuthenticationSaslFinal(body), Some(exchange)) => {
                exchange.finish(body.data())?;
                scram = None;
                lacks_binding = false;
            }
            (_, None) if lacks_binding => return Err(unbound().into()),
            (Message::AuthenticationCleartextPassword, None) => {
                frontend::password_message(settings.password(server)?.as_bytes(), &mut connection.output)?;
            }
            (Message::AuthenticationMd5Password(body), None) => {
                let password = settings.password(server)?;
                let hash = md5_hash(settings.get("user").as_bytes(), password.as_bytes(), body.salt());
                frontend::password_message(hash.as_bytes(), &mut connection.output)?;
            }
            (Message::AuthenticationOk, None) => {}
            (Message::ParameterStatus(body), None) => session.note_setting(body.name()?, body.value()?),
            (Message::BackendKeyData(body), None) => session.key = (body.process_id(), body.secret_key()),
            (Message::ReadyForQuery(_), None) => return Ok(()),
            _ => {
                return Err("the server requires an unsupported login method, such as Kerberos"
                    .to_owned()
                    .into());
            }
        }
    }
}
