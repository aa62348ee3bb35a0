//! The settings of a connection, from the sources that libpq reads: the URL, `PG*` variables and `~/.pgpass`.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::attempt::Failure;
use crate::sql::session::Url;

const PORT_DEFAULT: u16 = 5432;

enum Accepts {
    Anything,
    Number,
    /// The first value is the default. With no values, the option is refused.
    OneOf(&'static [&'static str]),
}
use Accepts::{Anything, Number, OneOf};

/// The name of each option in a URL, its variable, and its values.
const OPTIONS: &[(&str, &str, Accepts)] = &[
    ("host", "PGHOST", Anything),
    ("hostaddr", "PGHOSTADDR", Anything),
    ("port", "PGPORT", Anything),
    ("dbname", "PGDATABASE", Anything),
    ("user", "PGUSER", Anything),
    ("password", "PGPASSWORD", Anything),
    ("passfile", "PGPASSFILE", Anything),
    ("options", "PGOPTIONS", Anything),
    ("application_name", "PGAPPNAME", Anything),
    ("timezone", "PGTZ", Anything),
    ("datestyle", "PGDATESTYLE", Anything),
    ("connect_timeout", "PGCONNECT_TIMEOUT", Number),
    ("keepalives", "", OneOf(&["1", "0"])),
    ("keepalives_idle", "", Number),
    ("keepalives_interval", "", Number),
    ("keepalives_count", "", Number),
    ("tcp_user_timeout", "", Number),
    ("sslmode", "PGSSLMODE", OneOf(&["prefer", "disable", "allow", "require", "verify-ca", "verify-full"])),
    ("sslrootcert", "PGSSLROOTCERT", Anything),
    ("sslcert", "PGSSLCERT", Anything),
    ("sslkey", "PGSSLKEY", Anything),
    ("channel_binding", "PGCHANNELBINDING", OneOf(&["prefer", "disable", "require"])),
    (
        "target_session_attrs",
        "PGTARGETSESSIONATTRS",
        OneOf(&["any", "read-write", "read-only", "primary", "standby"]),
    ),
    ("client_encoding", "PGCLIENTENCODING", OneOf(&["UTF8", "UTF-8"])),
    ("gssencmode", "PGGSSENCMODE", OneOf(&["disable", "prefer"])),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", OneOf(&["TLSv1.2"])),
    // Ignoring one of these variables would choose another server, or weaken a check.
    ("service", "PGSERVICE", OneOf(&[])),
    ("sslcrl", "PGSSLCRL", OneOf(&[])),
    ("sslcrldir", "PGSSLCRLDIR", OneOf(&[])),
    ("requiressl", "PGREQUIRESSL", OneOf(&[])),
    ("requirepeer", "PGREQUIREPEER", OneOf(&[])),
    ("require_auth", "PGREQUIREAUTH", OneOf(&[])),
];

#[derive(Clone)]
pub(super) struct Settings(BTreeMap<&'static str, String>);

/// One of the servers to try.
pub(super) struct Server {
    /// A name, an address, or the directory of a Unix socket.
    pub(super) host: String,
    /// Replaces `host` for connecting, but not for checking the certificate.
    pub(super) address: String,
    pub(super) port: u16,
}

impl Settings {
    pub(super) fn of(url: &Url) -> Result<Self, Failure> {
        let hosts = Vec::from_iter(url.hosts.iter().map(|(host, _)| host.as_str())).join(",");
        let ports = url.hosts.iter().map(|(_, port)| port.map(|it| it.to_string()).unwrap_or_default());
        let ports = Vec::from_iter(ports).join(",");
        let mut given = vec![("host", hosts.as_str()), ("port", &ports), ("dbname", &url.database)];
        given.extend([("user", url.user.as_str()), ("password", &url.password)]);
        for (name, value) in &url.options {
            match (name.as_str(), value.as_str()) {
                ("ssl", "true") => given.push(("sslmode", "require")),
                (name, value) if OPTIONS.iter().any(|it| it.0 == name) => given.push((name, value)),
                _ => return Err(Failure(format!("url: the option `{name}` is not supported; remove it"))),
            }
        }

        let mut values = BTreeMap::new();
        for (name, variable, accepts) in OPTIONS {
            let (source, value) = match given.iter().rfind(|it| it.0 == *name && !it.1.is_empty()) {
                Some((_, value)) => (format!("url: the option `{name}`"), (*value).to_owned()),
                None => ((*variable).to_owned(), std::env::var(variable).unwrap_or_default()),
            };
            let value = match accepts {
                _ if value.is_empty() => continue,
                Anything => value,
                Number if value.parse::<u32>().is_ok() => value,
                Number => return Err(Failure(format!("{source} must be a number"))),
                OneOf([]) => return Err(Failure(format!("{source} is not supported; remove it"))),
                OneOf(all) => match all.iter().find(|it| it.eq_ignore_ascii_case(&value)) {
                    Some(known) => (*known).to_owned(),
                    None => return Err(Failure(format!("{source} must be one of: {}", all.join(", ")))),
                },
            };
            values.insert(*name, value);
        }

        if !values.contains_key("user") {
            let account = account().ok_or_else(|| Failure("url: expected a user".to_owned()))?;
            values.insert("user", account.name);
        }
        let user = values["user"].clone();
        values.entry("dbname").or_insert(user);
        values.entry("application_name").or_insert_with(|| "escapement".to_owned());
        // Anybody can get a certificate from a public authority, so only its name proves anything.
        if values.get("sslrootcert").is_some_and(|it| it == "system")
            && values.entry("sslmode").or_insert_with(|| "verify-full".to_owned()) != "verify-full"
        {
            return Err(Failure("url: sslrootcert=system needs sslmode=verify-full".to_owned()));
        }
        Ok(Self(values))
    }

    /// Empty if the option is not set.
    pub(super) fn get(&self, name: &str) -> &str {
        debug_assert!(OPTIONS.iter().any(|it| it.0 == name));
        self.0.get(name).map_or("", String::as_str)
    }

    /// `None` for 0, which means the default.
    pub(super) fn number(&self, name: &str) -> Option<u32> {
        self.get(name).parse().ok().filter(|it| *it > 0)
    }

    /// The file that the option names, or else libpq's default in the home directory if that exists.
    pub(super) fn file(&self, name: &str, default: &str) -> Option<PathBuf> {
        match self.get(name) {
            "" => std::env::home_dir().map(|home| home.join(default)).filter(|it| it.exists()),
            path => Some(path.into()),
        }
    }

    pub(super) fn servers(&self) -> Result<Vec<Server>, Failure> {
        let [hosts, addresses, ports] =
            ["host", "hostaddr", "port"].map(|it| Vec::from_iter(self.get(it).split(',')));
        let count = hosts.len().max(addresses.len());
        if ports.len() != 1 && ports.len() != count {
            return Err(Failure("url: expected one port, or one for each host".to_owned()));
        }

        let mut servers = Vec::new();
        for index in 0..count {
            let port = match *ports.get(index).unwrap_or(&ports[0]) {
                "" => PORT_DEFAULT,
                port => port.parse().map_err(|_| Failure("url: the port must be a number".to_owned()))?,
            };
            let (host, address) =
                match (*hosts.get(index).unwrap_or(&""), *addresses.get(index).unwrap_or(&"")) {
                    ("", "") => (socket_directory(port), socket_directory(port)),
                    ("", only) | (only, "") => (only, only),
                    both => both,
                };
            servers.push(Server { host: host.to_owned(), address: address.to_owned(), port });
        }
        Ok(servers)
    }

    pub(super) fn password(&self, server: &Server) -> Result<String, String> {
        if !self.get("password").is_empty() {
            return Ok(self.get("password").to_owned());
        }
        let missing = || "the server requires a password; set the input `password`".to_owned();
        let path = self.file("passfile", ".pgpass").ok_or_else(missing)?;
        let text = std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        if path.metadata().is_ok_and(|it| it.permissions().mode() & 0o077 != 0) {
            return Err(format!("other users have access to {}; run chmod 600 on it", path.display()));
        }

        let host = if server.host == socket_directory(server.port) { "localhost" } else { &server.host };
        let wanted = [host, &server.port.to_string(), self.get("dbname"), self.get("user")];
        text.lines().find_map(|line| password_in(line, &wanted)).ok_or_else(missing)
    }
}

fn account() -> Option<nix::unistd::User> {
    nix::unistd::User::from_uid(nix::unistd::geteuid()).ok()?
}

/// Distributions compile the first directory into libpq, and PostgreSQL's own build the second.
fn socket_directory(port: u16) -> &'static str {
    let directories = ["/var/run/postgresql", "/tmp"];
    directories.into_iter().find(|it| socket_path(it, port).exists()).unwrap_or(directories[0])
}

pub(super) fn socket_path(directory: &str, port: u16) -> PathBuf {
    Path::new(directory).join(format!(".s.PGSQL.{port}"))
}

/// Reads a line `host:port:database:user:password`, in which `*` matches anything and `\` escapes a character.
fn password_in(line: &str, wanted: &[&str; 4]) -> Option<String> {
    let mut fields = vec![String::new()];
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            ':' => fields.push(String::new()),
            '\\' => fields.last_mut()?.push(letters.next().unwrap_or(letter)),
            _ => fields.last_mut()?.push(letter),
        }
    }
    let matches = fields.iter().zip(wanted).all(|(field, value)| field == "*" || field == value);
    if matches { fields.into_iter().nth(4) } else { None }
}
