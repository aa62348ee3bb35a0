//! Egress rules: which addresses an action may connect to.
//!
//! Invariant: the rule checks the address that is about to be connected to, never a host name, so DNS
//! rebinding gains nothing. Public addresses are allowed. All others must be listed, including every IPv6
//! form of a private IPv4 address.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use hyper_util::client::legacy::connect::dns::Name;
use ipnet::IpNet;
use tower_service::Service;

/// A range of addresses, such as `10.0.0.0/8`. A single address is a range of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cidr(IpNet);

impl Cidr {
    /// The loopback ranges.
    pub const LOOPBACK: [Self; 2] = [
        Self(IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 0)), 8)),
        Self(IpNet::new_assert(IpAddr::V6(Ipv6Addr::LOCALHOST), 128)),
    ];

    /// Whether the range contains this address.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address)
    }
}

impl FromStr for Cidr {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || format!("`{text}` is not a CIDR range such as 10.0.0.0/8 or fd00::/8");
        // `IpNet::from_str` accepts octets with leading zeros, which other programs read as octal, and no
        // single address.
        let (address, bits) =
            text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let address: IpAddr = address.parse().map_err(|_| error())?;
        let cidr = match bits {
            Some(bits) if bits.bytes().all(|byte| byte.is_ascii_digit()) => {
                IpNet::new(address, bits.parse().map_err(|_| error())?).map_err(|_| error())?
            }
            Some(_) => return Err(error()),
            None => IpNet::from(address),
        };
        let bits = cidr.prefix_len();
        if cidr.network() != address {
            return Err(format!("`{text}` has host bits set; did you mean {}/{bits}?", cidr.network()));
        }
        Ok(Self(cidr))
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// Which addresses an action may reach. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct EgressRule {
    allow: Arc<[Cidr]>,
}

/// An address that an action may not connect to. Do not retry: an administrator must allow it, or the task
/// must use another.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{target} is {kind}, and `execution.egress_allow` of this node does not list it")]
pub struct EgressRefused {
    target: String,
    kind: &'static str,
}

impl EgressRule {
    /// Creates a rule that allows public addresses and these ranges.
    #[must_use]
    pub fn new(allow: impl IntoIterator<Item = Cidr>) -> Self {
        Self { allow: allow.into_iter().collect() }
    }

    /// The ranges that are allowed in addition to public addresses.
    #[must_use]
    pub fn ranges(&self) -> &[Cidr] {
        &self.allow
    }

    /// Checks an address that is about to be connected to.
    ///
    /// # Errors
    /// [`EgressRefused`], which names the kind of address and the setting that would allow it.
    pub fn check(&self, address: IpAddr) -> Result<(), EgressRefused> {
        let listed = |address| self.allow.iter().any(|range| range.contains(address));
        let Some(kind) = kind_unless_public(address) else { return Ok(()) };
        if listed(address) || listed(address.to_canonical()) {
            return Ok(());
        }
        Err(EgressRefused { target: address.to_string(), kind })
    }
}

/// Returns the kind of a non-public address, or `None` for a public one.
fn kind_unless_public(address: IpAddr) -> Option<&'static str> {
    match address.to_canonical() {
        IpAddr::V4(address) => kind_of_v4(address),
        IpAddr::V6(address) => kind_of_v6(address),
    }
}

fn kind_of_v4(address: Ipv4Addr) -> Option<&'static str> {
    match address.octets() {
        _ if address.is_loopback() => Some("a loopback address"),
        _ if address.is_link_local() => Some("a link-local address"),
        _ if address.is_private() => Some("a private address"),
        [100, 64..=127, ..] => Some("a private address"),
        [0, ..] => Some("an address of this machine"),
        [192, 0, 0, _] | [198, 18..=19, ..] | [192, 88, 99, _] => Some("a reserved address"),
        _ if address.is_documentation() => Some("a reserved address"),
        _ if address.is_multicast() => Some("a multicast address"),
        [240..=255, ..] => Some("a reserved address"),
        _ => None,
    }
}

fn kind_of_v6(address: Ipv6Addr) -> Option<&'static str> {
    match address.segments() {
        _ if address.is_loopback() => Some("a loopback address"),
        _ if address.is_unspecified() => Some("an address of this machine"),
        [0xfe80..=0xfebf, ..] => Some("a link-local address"),
        [0xfc00..=0xfdff, ..] | [0xfec0..=0xfeff, ..] => Some("a private address"),
        _ if address.is_multicast() => Some("a multicast address"),
        // Classify a translated address by the IPv4 address that it embeds.
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] | [0x2002, high, low, ..] | [0, 0, 0, 0, 0, 0, high, low] => {
            let bits = u32::from(high) << 16 | u32::from(low);
            kind_of_v4(Ipv4Addr::from_bits(bits))
        }
        [0x64, 0xff9b, 1, ..] => Some("a private address"),
        // Only 2000::/3 is allocated. Within it, the Teredo, benchmarking and documentation ranges are not
        // public.
        [0x2001, 0..=0x1ff, ..] | [0x2001, 0xdb8, ..] | [0x3fff, 0..=0xfff, ..] => Some("a reserved address"),
        [0x2000..=0x3fff, ..] => None,
        _ => Some("a reserved address"),
    }
}

/// A DNS resolver that drops the addresses that the egress rule denies.
#[derive(Clone, Debug)]
pub(crate) struct CheckedResolver {
    rule: EgressRule,
}

impl CheckedResolver {
    pub(crate) fn new(rule: EgressRule) -> Self {
        Self { rule }
    }
}

type Error = Box<dyn std::error::Error + Send + Sync>;

impl Service<Name> for CheckedResolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Self::Response, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let rule = self.rule.clone();
        Box::pin(async move { Ok(resolved(&rule, name.as_str()).await?.into_iter()) })
    }
}

/// Resolves a name to its allowed addresses: at least one, each with port 0.
pub(crate) async fn resolved(rule: &EgressRule, name: &str) -> Result<Vec<SocketAddr>, Error> {
    let resolved = tokio::net::lookup_host((name, 0)).await?;
    let allowed = allowed(rule, name, resolved)?;
    if allowed.is_empty() { Err(format!("{name} has no address").into()) } else { Ok(allowed) }
}

/// Returns the allowed addresses.
///
/// # Errors
/// [`EgressRefused`] with the first denied address, if none is allowed.
fn allowed(
    rule: &EgressRule,
    name: &str,
    resolved: impl Iterator<Item = SocketAddr>,
) -> Result<Vec<SocketAddr>, EgressRefused> {
    let mut refused = None;
    let mut allowed = Vec::new();
    for address in resolved {
        match rule.check(address.ip()) {
            Ok(()) => allowed.push(address),
            Err(error) => {
                let target = format!("{name} resolves to {}, which", error.target);
                refused.get_or_insert(EgressRefused { target, ..error });
            }
        }
    }
    match refused {
        Some(error) if allowed.is_empty() => Err(error),
        _ => Ok(allowed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(allow: &[&str], address: &str, expected: Option<&str>) {
        let rule = EgressRule::new(allow.iter().map(|range| range.parse().expect("a range")));
        let found = rule.check(address.parse().expect("an address")).err().map(|refused| refused.kind);
        assert_eq!(found, expected, "{address} under {allow:?}");
    }

    #[test]
    fn public_addresses_are_allowed() {
        for address in
            ["1.1.1.1", "93.184.216.34", "172.32.0.1", "100.128.0.1", "2606:4700::1111", "::ffff:1.1.1.1"]
        {
            check(&[], address, None);
        }
    }

    #[test]
    fn all_others_are_refused_however_they_are_written() {
        for address in
            ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1", "64:ff9b::7f00:1", "2002:7f00:1::"]
        {
            check(&[], address, Some("a loopback address"));
        }
        for address in [
            "10.0.0.1",
            "172.16.0.1",
            "172.31.255.255",
            "192.168.1.1",
            "100.64.0.1",
            "fd00::1",
            "::ffff:10.0.0.1",
        ] {
            check(&[], address, Some("a private address"));
        }
        for address in ["169.254.169.254", "fe80::1", "::ffff:169.254.169.254", "64:ff9b::a9fe:a9fe"] {
            check(&[], address, Some("a link-local address"));
        }
        for address in ["0.0.0.0", "0.1.2.3", "::"] {
            check(&[], address, Some("an address of this machine"));
        }
        for address in [
            "224.0.0.1",
            "255.255.255.255",
            "192.0.2.1",
            "2001:db8::1",
            "ff02::1",
            "2001::1",
            "4000::1",
            "198.18.0.1",
        ] {
            let rule = EgressRule::default();
            assert!(rule.check(address.parse().expect("an address")).is_err(), "{address}");
        }
    }

    #[test]
    fn only_listed_ranges_are_allowed() {
        check(&["10.1.0.0/16"], "10.1.2.3", None);
        check(&["10.1.0.0/16"], "::ffff:10.1.2.3", None);
        check(&["10.1.0.0/16"], "10.2.0.1", Some("a private address"));
        check(&["127.0.0.1"], "127.0.0.1", None);
        check(&["127.0.0.1"], "127.0.0.2", Some("a loopback address"));
        check(&["0.0.0.0/0"], "192.168.0.1", None);
        check(&["0.0.0.0/0"], "::1", Some("a loopback address"));
        check(&["::/0"], "fd00::1", None);
    }

    #[test]
    fn an_invalid_range_is_rejected() {
        for text in
            ["", "10.0.0.0/33", "10.0.0/8", "::/129", "10.0.0.0/-1", "10.0.0.0/", "localhost", "10.0.0.0/+8"]
        {
            assert!(text.parse::<Cidr>().is_err(), "{text}");
        }
        assert!("010.0.0.0/8".parse::<Cidr>().is_err(), "a leading zero is ambiguous");
        let message = "10.1.0.0/8".parse::<Cidr>().expect_err("host bits are set");
        assert_eq!(message, "`10.1.0.0/8` has host bits set; did you mean 10.0.0.0/8?");
    }

    #[test]
    fn a_name_resolves_only_to_allowed_addresses() {
        let rule = EgressRule::default();
        let addresses = |texts: &[&str]| {
            texts.iter().map(|text| text.parse().expect("an address")).collect::<Vec<SocketAddr>>()
        };
        let mixed = addresses(&["10.0.0.7:0", "1.1.1.1:0"]);
        assert_eq!(allowed(&rule, "runner.example", mixed.into_iter()), Ok(addresses(&["1.1.1.1:0"])));
        let inside =
            allowed(&rule, "runner.example", addresses(&["10.0.0.7:0"]).into_iter()).expect_err("refused");
        assert_eq!(
            inside.to_string(),
            "runner.example resolves to 10.0.0.7, which is a private address, \
             and `execution.egress_allow` of this node does not list it"
        );
    }
}
