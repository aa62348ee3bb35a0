//! Authentication codes (truncated HMAC-SHA-256). Only the cluster can compute them, so the signed data need
//! not be stored.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

const BYTES: usize = 18;

fn mac(secret: &[u8; 32], message: &[u8]) -> Option<Hmac<Sha256>> {
    let mut mac = Hmac::new_from_slice(secret).ok()?;
    mac.update(message);
    Some(mac)
}

/// The code of a message: 24 URL-safe characters.
#[must_use]
pub fn code_of(secret: &[u8; 32], message: &[u8]) -> Option<String> {
    let code = mac(secret, message)?.finalize().into_bytes();
    Some(URL_SAFE_NO_PAD.encode(&code[..BYTES]))
}

/// Verifies a message's code in constant time.
#[must_use]
pub fn is_code_of(secret: &[u8; 32], message: &[u8], code: &str) -> bool {
    let code = URL_SAFE_NO_PAD.decode(code).ok().filter(|code| code.len() == BYTES);
    let found = code.and_then(|code| mac(secret, message)?.verify_truncated_left(&code).ok());
    found.is_some()
}
