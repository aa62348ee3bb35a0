//! The start of a value that its format makes public.
//!
//! Harmless text shares it: other URLs of the same host, other keys, other tokens of the same issuer. If it counted
//! towards a prefix, such text would be masked, and a later step could not read a result that has it.

const PEM_DASHES: &str = "-----";

/// The length of the public start of a value, or 0.
pub(super) fn public_bytes(value: &str) -> usize {
    pem_boundary(value).or_else(|| url_origin(value)).or_else(|| jwt_without_signature(value)).unwrap_or(0)
}

/// `-----BEGIN PRIVATE KEY-----`, or the `END` that matches it.
fn pem_boundary(value: &str) -> Option<usize> {
    let rest =
        value.strip_prefix(PEM_DASHES).filter(|it| it.starts_with("BEGIN ") || it.starts_with("END "))?;
    Some(rest.find(PEM_DASHES)? + 2 * PEM_DASHES.len())
}

/// The scheme, host and port. Only the scheme if credentials come before the host.
fn url_origin(value: &str) -> Option<usize> {
    let is_in_origin = |it: char| it.is_ascii_alphanumeric() || "+-._:[]".contains(it);
    let (scheme, rest) = value.split_once("://").filter(|(scheme, _)| scheme.chars().all(is_in_origin))?;
    let authority = rest.split('/').next().unwrap_or_default();
    let host_bytes = match authority.contains('@') {
        true => 0,
        false => authority.find(|it| !is_in_origin(it)).unwrap_or(authority.len()),
    };
    Some(scheme.len() + "://".len() + host_bytes)
}

/// The header and the claims, which are of no use without the signature.
fn jwt_without_signature(value: &str) -> Option<usize> {
    let token = value.strip_prefix("Bearer ").unwrap_or(value);
    let is_in_token = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
    // `eyJ` is the base64 of `{"` and a letter.
    let is_jwt =
        token.starts_with("eyJ") && token.matches('.').count() == 2 && token.chars().all(is_in_token);
    if is_jwt { value.rfind('.').map(|dot| dot + 1) } else { None }
}
