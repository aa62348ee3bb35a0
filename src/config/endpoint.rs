//! A node's advertised address: a host name or IP address, and a port.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr;

/// Maximum length of a host name (RFC 1035, 2.3.4).
const NAME_BYTES_MAX: usize = 253;

/// A host and a port. A name is resolved on every connection, so the host may move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    host: Host,
    port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Host {
    Address(IpAddr),
    Name(String),
}

impl Endpoint {
    /// The IP address, unless the host is a name.
    #[must_use]
    pub fn ip(&self) -> Option<IpAddr> {
        match &self.host {
            Host::Address(ip) => Some(*ip),
            Host::Name(_) => None,
        }
    }

    /// The port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The same host at another port.
    #[must_use]
    pub(crate) fn at_port(&self, port: u16) -> Self {
        Self { port, ..self.clone() }
    }

    /// The host, as certificates name it.
    #[must_use]
    pub fn host(&self) -> String {
        match &self.host {
            Host::Address(ip) => ip.to_string(),
            Host::Name(name) => name.clone(),
        }
    }

    /// Whether it is reachable only from this machine.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        match &self.host {
            Host::Address(ip) => ip.is_loopback(),
            Host::Name(name) => name == "localhost",
        }
    }

    /// Whether it is the wildcard address.
    #[must_use]
    pub(crate) fn is_unspecified(&self) -> bool {
        self.ip().is_some_and(|ip| ip.is_unspecified())
    }

    /// The default listen address. A name only says how others reach the node, so it then listens on all
    /// addresses.
    #[must_use]
    pub fn listen(&self) -> SocketAddr {
        let everywhere = if self.is_loopback() { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
        SocketAddr::new(self.ip().unwrap_or(everywhere.into()), self.port)
    }
}

impl FromStr for Endpoint {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let found = match text.parse::<SocketAddr>() {
            Ok(address) => Self { host: Host::Address(address.ip()), port: address.port() },
            Err(_) => {
                let (name, port) = text.rsplit_once(':').ok_or(())?;
                let is_label = |label: &str| {
                    !label.is_empty()
                        && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
                };
                // A malformed IP address is not a valid name either.
                let is_number = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
                let is_name = name.len() <= NAME_BYTES_MAX && !is_number && name.split('.').all(is_label);
                let port = port.parse().map_err(|_| ())?;
                Self { host: Host::Name(is_name.then_some(name).ok_or(())?.to_owned()), port }
            }
        };
        if found.port == 0 { Err(()) } else { Ok(found) }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Host::Address(ip) => SocketAddr::new(*ip, self.port).fmt(formatter),
            Host::Name(name) => write!(formatter, "{name}:{}", self.port),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_a_name_or_an_address() {
        for (text, listen) in [
            ("10.0.0.1:7070", "10.0.0.1:7070"),
            ("[fd00::1]:7070", "[fd00::1]:7070"),
            ("node-1.escapement.svc:7070", "0.0.0.0:7070"),
            ("localhost:7070", "127.0.0.1:7070"),
        ] {
            let endpoint: Endpoint = text.parse().expect(text);
            assert_eq!((endpoint.to_string(), endpoint.listen().to_string()), (text.into(), listen.into()));
        }
        for text in [
            "",
            "node",
            "node:",
            ":7070",
            "node:0",
            "node:70700",
            "10.0.0:7070",
            "a b:1",
            "a..b:1",
            "fd00::1:7070",
        ] {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }
}
