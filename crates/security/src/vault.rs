//! Encrypts and decrypts users' secrets with the master keys.
//!
//! Each value is encrypted with AES-256-GCM under its own key, derived from the master key and a random salt
//! (HKDF-SHA-256). Its location is the associated data, so a ciphertext cannot be moved to another one. Does
//! not contain: the source of master keys, or access control.

use std::fmt;

use escapement_actors::ports::Entropy;
use escapement_domain::tasks::sealed::Sealed;
use hkdf::Hkdf;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::reloadable::Reloadable;

/// This module's scheme number in a [`Sealed`].
const SCHEME: u8 = 1;
/// Size of the salt that precedes each ciphertext.
const SALT_BYTES: usize = 32;
/// Minimum size of a master key, which equals the size of the derived keys.
const KEY_BYTES_MIN: usize = 32;

/// A node's master keys. The first encrypts, and each decrypts what it encrypted. Clones share the keys.
#[derive(Clone, Default)]
pub struct Vault(Reloadable<Vec<MasterKey>>);

/// Identifies a master key without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyId(pub u32);

impl KeyId {
    /// The key that encrypts a value, or `None` for plain text.
    #[must_use]
    pub fn of(value: &Sealed) -> Option<Self> {
        value.ciphertext().map(|(_, key, _)| Self(key))
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:08x}", self.0)
    }
}

#[derive(Clone)]
struct MasterKey {
    id: u32,
    root: Hkdf<Sha256>,
}

/// Why master keys are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMasterKeys {
    /// There is no key.
    #[error(
        "no key found: expected a line of at least {KEY_BYTES_MIN} characters (try `openssl rand -hex 32`)"
    )]
    Empty,
    /// A key is too short.
    #[error(
        "line {line} has {found} bytes; a master key needs at least {KEY_BYTES_MIN} (try `openssl rand -hex 32`)"
    )]
    Short {
        /// Its line, from 1.
        line: usize,
        /// Its length in bytes.
        found: usize,
    },
}

/// Why a value cannot be encrypted or decrypted on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VaultError {
    /// This node has no master key.
    #[error("this node has no master key: set storage.master_key_file")]
    NoKey,
    /// The value was encrypted under a key that this node does not have.
    #[error(
        "it was encrypted under a master key that this node does not have: every node needs the same file"
    )]
    OtherKey,
    /// The ciphertext was modified, or moved from another location.
    #[error("it is damaged")]
    Damaged,
}

impl fmt::Debug for Vault {
    /// Shows the number of keys, never key material.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Vault").field("keys", &self.0.get().len()).finish()
    }
}

impl MasterKey {
    fn new(material: &[u8]) -> Self {
        let root = Hkdf::<Sha256>::new(None, material);
        let mut id = [0; 4];
        // HKDF cannot fail for an output this short.
        let _ = root.expand(b"escapement master key id", &mut id);
        Self { id: u32::from_be_bytes(id), root }
    }

    /// The key of one value.
    fn key(&self, salt: &[u8]) -> Option<LessSafeKey> {
        let mut key = [0; 32];
        self.root.expand_multi_info(&[b"escapement secret".as_slice(), salt], &mut key).ok()?;
        UnboundKey::new(&AES_256_GCM, &key).ok().map(LessSafeKey::new)
    }
}

/// Each key encrypts only one value, so a constant nonce is safe.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

/// The associated data of a value: an unambiguous digest of the parts of its location.
fn associated_data(place: &[&str]) -> Aad<[u8; 32]> {
    let mut hash = Sha256::new();
    for part in place {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part.as_bytes());
    }
    Aad::from(hash.finalize().into())
}

impl Vault {
    /// Parses master keys, one per line. Blank lines and lines that begin with `#` are ignored.
    ///
    /// # Errors
    /// [`InvalidMasterKeys`].
    pub fn parse(text: &str) -> Result<Self, InvalidMasterKeys> {
        let lines = text.lines().map(str::trim).zip(1..);
        let mut keys = Vec::new();
        for (key, line) in lines.filter(|(key, _)| !key.is_empty() && !key.starts_with('#')) {
            if key.len() < KEY_BYTES_MIN {
                return Err(InvalidMasterKeys::Short { line, found: key.len() });
            }
            keys.push(MasterKey::new(key.as_bytes()));
        }
        if keys.is_empty() { Err(InvalidMasterKeys::Empty) } else { Ok(Self(Reloadable::new(keys))) }
    }

    /// Whether there is a key to encrypt with.
    #[must_use]
    pub fn has_key(&self) -> bool {
        !self.0.get().is_empty()
    }

    /// The identifiers of the keys. The first is the one that encrypts.
    #[must_use]
    pub fn key_ids(&self) -> Vec<KeyId> {
        self.0.get().iter().map(|master| KeyId(master.id)).collect()
    }

    /// Replaces the keys in every clone. The data keys must be encrypted with the first of `newer` by then.
    pub(crate) fn replace(&self, newer: &Self) {
        self.0.set(newer.0.get().to_vec());
    }

    /// The identifier of the key that encrypts.
    pub(crate) fn newest(&self) -> Option<u32> {
        self.0.get().first().map(|master| master.id)
    }

    /// Encrypts a value and binds it to a location.
    ///
    /// # Errors
    /// [`VaultError::NoKey`].
    pub fn seal(&self, place: &[&str], value: &str, entropy: &dyn Entropy) -> Result<Sealed, VaultError> {
        let keys = self.0.get();
        let master = keys.first().ok_or(VaultError::NoKey)?;
        let mut salt = [0; SALT_BYTES];
        salt[..16].copy_from_slice(&entropy.bits().to_be_bytes());
        salt[16..].copy_from_slice(&entropy.bits().to_be_bytes());
        let key = master.key(&salt).ok_or(VaultError::Damaged)?;
        let mut sealed = value.as_bytes().to_vec();
        let done = key.seal_in_place_append_tag(nonce(), associated_data(place), &mut sealed);
        done.map_err(|_| VaultError::Damaged)?;
        Ok(Sealed::encrypted(SCHEME, master.id, [&salt[..], &sealed].concat()))
    }

    /// Decrypts a value that is bound to this location.
    ///
    /// # Errors
    /// [`VaultError`].
    pub fn open(&self, place: &[&str], sealed: &Sealed) -> Result<String, VaultError> {
        let (SCHEME, id, bytes) = sealed.ciphertext().ok_or(VaultError::Damaged)? else {
            return Err(VaultError::Damaged);
        };
        let keys = self.0.get();
        if keys.is_empty() {
            return Err(VaultError::NoKey);
        }
        let master = keys.iter().find(|master| master.id == id).ok_or(VaultError::OtherKey)?;
        let (salt, sealed) = bytes.split_at_checked(SALT_BYTES).ok_or(VaultError::Damaged)?;
        let key = master.key(salt).ok_or(VaultError::Damaged)?;
        let mut opened = sealed.to_vec();
        let value = key
            .open_in_place(nonce(), associated_data(place), &mut opened)
            .map_err(|_| VaultError::Damaged)?;
        std::str::from_utf8(value).map(str::to_owned).map_err(|_| VaultError::Damaged)
    }

    /// Derives a secret for one purpose, the same on all nodes with this master key. It reveals nothing about
    /// other derived secrets. Returns `None` without a master key.
    #[must_use]
    pub fn secret_for(&self, purpose: &str) -> Option<[u8; 32]> {
        let mut secret = [0; 32];
        let keys = self.0.get();
        let root = &keys.first()?.root;
        root.expand_multi_info(&[b"escapement purpose".as_slice(), purpose.as_bytes()], &mut secret).ok()?;
        Some(secret)
    }

    /// A keyed digest of a secret, which reveals nothing without the master key.
    #[must_use]
    pub fn digest(&self, value: &str) -> [u8; 32] {
        let mut digest = [0; 32];
        if let Some(master) = self.0.get().first() {
            // HKDF cannot fail for 32 bytes.
            let _ = master
                .root
                .expand_multi_info(&[b"escapement digest".as_slice(), value.as_bytes()], &mut digest);
        }
        digest
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::Counting;
    use super::*;

    const KEY: &str = "0123456789abcdef0123456789abcdef";
    const PLACE: [&str; 2] = ["acme", "db"];

    fn vault(text: &str) -> Vault {
        Vault::parse(text).expect("keys")
    }

    #[test]
    fn a_value_decrypts_only_at_its_location() {
        let vault = vault(KEY);
        let entropy = Counting::default();
        let sealed = vault.seal(&PLACE, "s3cret", &entropy).expect("a key");
        let (.., bytes) = sealed.ciphertext().expect("locked");
        assert!(!bytes.windows(6).any(|some| some == b"s3cret"));
        assert_eq!(vault.open(&PLACE, &sealed).as_deref(), Ok("s3cret"));
        for other in [["acme", "other"], ["globex", "db"], ["acmed", "b"]] {
            assert_eq!(vault.open(&other, &sealed), Err(VaultError::Damaged), "{other:?}");
        }
        let again = vault.seal(&PLACE, "s3cret", &entropy).expect("a key");
        assert_ne!(sealed, again, "equal values have different ciphertexts");
    }

    #[test]
    fn the_first_key_encrypts_and_older_keys_still_decrypt() {
        let entropy = Counting::default();
        let sealed = vault(KEY).seal(&PLACE, "old", &entropy).expect("a key");
        let newer = "f".repeat(64);
        let both = vault(&format!("# since May\n{newer}\r\n\n{KEY}\n"));
        assert_eq!(both.open(&PLACE, &sealed).as_deref(), Ok("old"));
        let newly = both.seal(&PLACE, "new", &entropy).expect("a key");
        assert_eq!(vault(&newer).open(&PLACE, &newly).as_deref(), Ok("new"));
        assert_eq!(vault(KEY).open(&PLACE, &newly), Err(VaultError::OtherKey));
        assert_eq!(Vault::default().open(&PLACE, &newly), Err(VaultError::NoKey));
        assert_eq!(Vault::default().seal(&PLACE, "x", &entropy), Err(VaultError::NoKey));
    }

    #[test]
    fn a_short_key_is_refused_with_its_line_number() {
        assert_eq!(Vault::parse("# none\n").err(), Some(InvalidMasterKeys::Empty));
        assert_eq!(Vault::parse("\nshort").err(), Some(InvalidMasterKeys::Short { line: 2, found: 5 }));
    }
}
