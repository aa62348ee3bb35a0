//! The address of the client behind reverse proxies and other nodes.
//!
//! Invariant: an address in a header counts only if a trusted proxy appended it, or a node signed it.

use std::net::{IpAddr, SocketAddr};

use actix_web::http::header::{AUTHORIZATION, HeaderMap, X_FORWARDED_FOR};
use escapement_executor::Cidr;
use escapement_security::{code_of, is_code_of};

/// The header in which a node names the client of a request that it forwards: `ADDRESS CODE`.
pub(super) const SIGNED_CLIENT: &str = "escapement-client";
/// The purpose of the secret that signs it.
pub(super) const PURPOSE: &str = "forwarded client addresses";

/// The nearest hop that is not a trusted proxy. Each proxy appends its own peer to `X-Forwarded-For`, so
/// everything before that hop is the client's own text.
pub(super) fn behind_proxies(peer: IpAddr, headers: &HeaderMap, proxies: &[Cidr]) -> IpAddr {
    let is_trusted = |address: IpAddr| proxies.iter().any(|range| range.contains(address));
    let mut client = peer.to_canonical();
    let lines = headers.get_all(X_FORWARDED_FOR).rev();
    for hop in lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')) {
        match parse_hop(hop) {
            Some(address) if is_trusted(client) => client = address.to_canonical(),
            _ => break,
        }
    }
    client
}

/// Some load balancers append the client's port.
fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(hop).ok()?.trim();
    let bare = text.trim_matches(['[', ']']).parse().ok();
    bare.or_else(|| text.parse().ok().map(|address: SocketAddr| address.ip()))
}

/// The value of [`SIGNED_CLIENT`] for a request with these headers.
pub(super) fn sign(client: IpAddr, headers: &HeaderMap, secret: &[u8; 32]) -> Option<String> {
    let address = client.to_string();
    let code = code_of(secret, &signed_part(&address, headers))?;
    Some(format!("{address} {code}"))
}

/// The address in [`SIGNED_CLIENT`], if a node of this cluster signed it.
pub(super) fn signed(headers: &HeaderMap, secret: impl FnOnce() -> Option<[u8; 32]>) -> Option<IpAddr> {
    let (address, code) = headers.get(SIGNED_CLIENT)?.to_str().ok()?.split_once(' ')?;
    address
        .parse()
        .ok()
        .filter(|_| secret().is_some_and(|secret| is_code_of(&secret, &signed_part(address, headers), code)))
}

/// Includes the credential, so that the signature is useless with any other.
fn signed_part(address: &str, headers: &HeaderMap) -> Vec<u8> {
    let credential = headers.get(AUTHORIZATION).map(AsRef::<[u8]>::as_ref).unwrap_or_default();
    [address.as_bytes(), b"\n", credential].concat()
}

#[cfg(test)]
mod tests {
    use actix_web::http::header::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn the_client_is_the_nearest_hop_that_is_not_trusted() {
        let proxies = ["10.0.0.0/8".parse().expect("a range")];
        let cases: [(&str, &[&str], &str); 11] = [
            ("192.0.2.1", &["198.51.100.9"], "192.0.2.1"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("10.0.0.1", &["192.0.2.1"], "192.0.2.1"),
            ("10.0.0.1", &["198.51.100.9, 192.0.2.1, 10.0.0.2"], "192.0.2.1"),
            ("10.0.0.1", &["198.51.100.9", "192.0.2.1"], "192.0.2.1"),
            ("10.0.0.1", &["é, 192.0.2.1"], "192.0.2.1"),
            ("10.0.0.1", &["198.51.100.9, unknown"], "10.0.0.1"),
            ("10.0.0.1", &["10.0.0.3, 10.0.0.2"], "10.0.0.3"),
            ("10.0.0.1", &["192.0.2.1:4711"], "192.0.2.1"),
            ("10.0.0.1", &["[2001:db8::1]:4711"], "2001:db8::1"),
            ("::ffff:10.0.0.1", &["::ffff:192.0.2.1"], "192.0.2.1"),
        ];
        for (peer, lines, expected) in cases {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(X_FORWARDED_FOR, HeaderValue::from_bytes(line.as_bytes()).expect("a header"));
            }
            let client = behind_proxies(peer.parse().expect("an address"), &headers, &proxies);
            assert_eq!(client.to_string(), expected, "{peer} {lines:?}");
        }
    }

    #[test]
    fn a_signed_address_holds_only_for_its_cluster_and_credential() {
        let client = IpAddr::from([192, 0, 2, 1]);
        let headers = |credential: &str, signed: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(AUTHORIZATION, credential.parse().expect("a header"));
            headers.insert(HeaderName::from_static(SIGNED_CLIENT), signed.parse().expect("a header"));
            headers
        };
        let value = sign(client, &headers("Bearer a", ""), &[1; 32]).expect("signed");
        assert_eq!(signed(&headers("Bearer a", &value), || Some([1; 32])), Some(client));
        assert_eq!(signed(&headers("Bearer a", &value), || Some([2; 32])), None);
        assert_eq!(signed(&headers("Bearer a", &value), || None), None);
        assert_eq!(signed(&headers("Bearer b", &value), || Some([1; 32])), None);
        assert_eq!(signed(&headers("Bearer a", &value.replace("192.", "193.")), || Some([1; 32])), None);
    }
}
