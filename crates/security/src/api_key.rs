//! API keys: long random strings that identify a client. Only their digests are stored.
//!
//! The format is `esc_ID_SECRET`. The prefix lets secret scanners find a key in source code.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use escapement_actors::ports::Entropy;
use sha2::{Digest as _, Sha256};

const PREFIX: &str = "esc_";
/// Hex digits in an id.
const ID_DIGITS: usize = 16;

/// An API key in plain text.
#[derive(Clone, PartialEq, Eq)]
pub struct ApiKeyText {
    /// The key's unique id.
    pub id: u64,
    /// The digest of its secret part.
    pub digest: [u8; 32],
    text: String,
}

impl ApiKeyText {
    /// Generates a new key.
    #[must_use]
    pub fn fresh(entropy: &dyn Entropy) -> Self {
        Self::fresh_for(u64::try_from(entropy.bits() >> 64).unwrap_or_default(), entropy)
    }

    /// Generates a new secret for the key with this id.
    #[must_use]
    pub fn fresh_for(id: u64, entropy: &dyn Entropy) -> Self {
        let secret = [entropy.bits().to_be_bytes(), entropy.bits().to_be_bytes()].concat();
        let text = format!("{PREFIX}{id:016x}_{}", URL_SAFE_NO_PAD.encode(secret));
        let digest = digest_of(&text);
        Self { id, digest, text }
    }

    /// Parses a bearer token. Returns `None` if it is not an API key.
    #[must_use]
    pub fn read(token: &str) -> Option<Self> {
        let (id, secret) = token.strip_prefix(PREFIX)?.split_once('_')?;
        let id = u64::from_str_radix(id, 16).ok().filter(|_| id.len() == ID_DIGITS && !secret.is_empty())?;
        Some(Self { id, digest: digest_of(token), text: token.to_owned() })
    }

    /// The whole key.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl std::fmt::Debug for ApiKeyText {
    /// Omits the secret.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{PREFIX}{:016x}_…", self.id)
    }
}

fn digest_of(text: &str) -> [u8; 32] {
    Sha256::digest(text).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    struct ConstantEntropy;

    impl Entropy for ConstantEntropy {
        fn bits(&self) -> u128 {
            0xfeed << 64
        }
    }

    #[test]
    fn a_key_round_trips() {
        let key = ApiKeyText::fresh(&ConstantEntropy);
        assert_eq!(ApiKeyText::read(key.text()), Some(key.clone()));
        assert!(key.text().starts_with("esc_000000000000feed_"), "{}", key.text());
        assert!(!format!("{key:?}").contains(&key.text()[24..]));
        for other in ["", "esc_", "esc_feed_x", "esc_000000000000feed_", "eyJhbGciOi.x.y"] {
            assert_eq!(ApiKeyText::read(other), None, "{other}");
        }
    }
}
