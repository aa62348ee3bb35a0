//! The stored form of data keys: one per line, each encrypted under a master key.
//!
//! A line has the data key's number, the scheme, the master key's identifier, the encrypted key in base64,
//! and optional attributes. The newest key comes first.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use escapement_actors::ports::Entropy;
use escapement_base::identifier::TenantId;
use escapement_domain::tasks::sealed::Sealed;

use super::{Vault, VaultError};

/// The prefix of the attribute with the owning tenant's number.
const TENANT: &str = "tenant=";

/// Data keys, each encrypted under a master key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WrappedKeys(Vec<WrappedKey>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct WrappedKey {
    info: KeyInfo,
    sealed: Sealed,
}

/// The unencrypted metadata of a data key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyInfo {
    pub(crate) number: u32,
    /// The tenant whose data it encrypts, or `None` for shared data.
    pub(crate) owner: Option<TenantId>,
    pub(crate) stage: KeyStage,
}

/// The lifecycle stage of a data key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyStage {
    /// It encrypts and decrypts.
    Current,
    /// It decrypts.
    Old,
    /// It decrypts until it is destroyed, which is soon.
    Retired,
}

impl KeyStage {
    const WORDS: [(Self, &str); 2] = [(Self::Old, "old"), (Self::Retired, "retired")];
}

/// Why data keys cannot be used. The message continues a subject such as "the data are".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WrappedKeysError {
    /// There is no master key.
    #[error(
        "encrypted, and there is no master key: provide the key with the id {0:08x} in ESCAPEMENT_MASTER_KEY, \
         with --master-key-file, or, for a server, in storage.master_key_file"
    )]
    NoMasterKey(u32),
    /// The master keys do not include the required one.
    #[error("encrypted under the master key with the id {0:08x}, but a different key is configured")]
    OtherMasterKey(u32),
    /// The stored keys are damaged.
    #[error("encrypted, and their key is damaged")]
    Damaged,
}

/// The location of a data key. It has three parts, so it cannot collide with a tenant's secret.
fn place(number: &str) -> [&str; 3] {
    ["", "data key", number]
}

impl WrappedKey {
    fn wrap(
        info: KeyInfo,
        key: &str,
        vault: &Vault,
        entropy: &dyn Entropy,
    ) -> Result<Self, WrappedKeysError> {
        // A master key exists here, or the previous keys could not have been unwrapped.
        let sealed = vault.seal(&place(&info.number.to_string()), key, entropy);
        Ok(Self { info, sealed: sealed.map_err(|_| WrappedKeysError::Damaged)? })
    }

    fn unwrap(&self, vault: &Vault) -> Result<String, WrappedKeysError> {
        let (_, master, _) = self.sealed.ciphertext().ok_or(WrappedKeysError::Damaged)?;
        vault.open(&place(&self.info.number.to_string()), &self.sealed).map_err(|locked| match locked {
            VaultError::NoKey => WrappedKeysError::NoMasterKey(master),
            VaultError::OtherKey => WrappedKeysError::OtherMasterKey(master),
            VaultError::Damaged => WrappedKeysError::Damaged,
        })
    }
}

impl WrappedKeys {
    /// Decrypts the keys, oldest first.
    ///
    /// # Errors
    /// [`WrappedKeysError`].
    pub(crate) fn unwrap(&self, vault: &Vault) -> Result<Vec<(KeyInfo, String)>, WrappedKeysError> {
        if self.0.is_empty() {
            return Err(WrappedKeysError::Damaged);
        }
        self.0.iter().rev().map(|key| Ok((key.info, key.unwrap(vault)?))).collect()
    }

    /// Whether all are encrypted under the newest master key.
    #[must_use]
    pub fn are_under_newest(&self, vault: &Vault) -> bool {
        let newest = vault.newest();
        self.0.iter().all(|key| key.sealed.ciphertext().map(|(_, master, _)| master) == newest)
    }

    /// Rewraps the keys under the newest master key, and adds `new` as the only current key. The old master
    /// key and an old copy of the disk then cannot decrypt anything written afterwards.
    ///
    /// # Errors
    /// [`WrappedKeysError`].
    pub fn renewed(&self, new: &str, vault: &Vault, entropy: &dyn Entropy) -> Result<Self, WrappedKeysError> {
        let mut keys = if self.0.is_empty() { Vec::new() } else { self.unwrap(vault)? };
        let current = keys.iter_mut().filter(|(info, _)| info.stage == KeyStage::Current);
        current.for_each(|(info, _)| info.stage = KeyStage::Old);
        keys.push((self.next(None), new.to_owned()));
        let wrap = |(info, key): &(KeyInfo, String)| WrappedKey::wrap(*info, key, vault, entropy);
        keys.iter().rev().map(wrap).collect::<Result<_, _>>().map(Self)
    }

    /// The metadata for an owner's next key.
    fn next(&self, owner: Option<TenantId>) -> KeyInfo {
        let number = self.0.iter().map(|key| key.info.number).max().unwrap_or_default() + 1;
        KeyInfo { number, owner, stage: KeyStage::Current }
    }

    /// Adds a key as the newest.
    pub(crate) fn add(
        &mut self,
        owner: Option<TenantId>,
        key: &str,
        vault: &Vault,
        entropy: &dyn Entropy,
    ) -> Result<KeyInfo, WrappedKeysError> {
        let info = self.next(owner);
        self.0.insert(0, WrappedKey::wrap(info, key, vault, entropy)?);
        Ok(info)
    }

    /// Retires an owner's keys. Returns whether there were any.
    pub(crate) fn retire(&mut self, owner: Option<TenantId>) -> bool {
        let keys = self.0.iter_mut().map(|key| &mut key.info);
        let mut retired = false;
        for info in keys.filter(|info| info.owner == owner && info.stage != KeyStage::Retired) {
            info.stage = KeyStage::Retired;
            retired = true;
        }
        retired
    }

    /// Removes an owner's retired keys. Returns whether there were any.
    pub(crate) fn destroy_retired(&mut self, owner: Option<TenantId>) -> bool {
        let before = self.0.len();
        self.0.retain(|key| key.info.owner != owner || key.info.stage != KeyStage::Retired);
        self.0.len() < before
    }
}

impl fmt::Display for WrappedKeys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for WrappedKey { info, sealed } in &self.0 {
            let (scheme, master, bytes) = sealed.ciphertext().ok_or(fmt::Error)?;
            write!(formatter, "{} {scheme} {master:08x} {}", info.number, BASE64.encode(bytes))?;
            if let Some(owner) = info.owner {
                write!(formatter, " {TENANT}{}", owner.0)?;
            }
            let word = KeyStage::WORDS.iter().find(|(stage, _)| *stage == info.stage);
            word.map_or(Ok(()), |(_, word)| write!(formatter, " {word}"))?;
            writeln!(formatter)?;
        }
        Ok(())
    }
}

impl FromStr for WrappedKeys {
    type Err = WrappedKeysError;

    /// Parses the `Display` form. Blank lines and lines that begin with `#` are ignored.
    fn from_str(text: &str) -> Result<Self, WrappedKeysError> {
        let key = |line: &str| {
            let mut words = line.split(' ');
            let number = words.next()?.parse().ok()?;
            let scheme = words.next()?.parse().ok()?;
            let master = u32::from_str_radix(words.next()?, 16).ok()?;
            let bytes = BASE64.decode(words.next()?).ok()?;
            let mut info = KeyInfo { number, owner: None, stage: KeyStage::Current };
            for word in words {
                match (word.strip_prefix(TENANT), KeyStage::WORDS.iter().find(|(_, known)| *known == word)) {
                    (Some(owner), _) => info.owner = Some(TenantId(owner.parse().ok()?)),
                    (None, Some((stage, _))) => info.stage = *stage,
                    (None, None) => return None,
                }
            }
            Some(WrappedKey { info, sealed: Sealed::encrypted(scheme, master, bytes) })
        };
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        let keys: Option<Vec<WrappedKey>> = lines.map(key).collect();
        keys.filter(|keys| !keys.is_empty()).map(Self).ok_or(WrappedKeysError::Damaged)
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Counting, vault};
    use super::*;

    #[test]
    fn rewrapped_keys_decrypt_under_the_new_master_key() {
        let entropy = Counting::default();
        let first = WrappedKeys::default().renewed("one", &vault("a"), &entropy).expect("a master key");
        assert_eq!(first.to_string().parse(), Ok(first.clone()));
        assert!(first.are_under_newest(&vault("a")) && !first.are_under_newest(&vault("ba")));
        let second = first.renewed("two", &vault("ba"), &entropy).expect("both master keys");
        let key = |number, stage, key: &str| (KeyInfo { number, owner: None, stage }, key.to_owned());
        let keys = vec![key(1, KeyStage::Old, "one"), key(2, KeyStage::Current, "two")];
        assert_eq!(second.unwrap(&vault("b")), Ok(keys));
        assert!(second.to_string().starts_with("2 "), "{second}");
    }

    #[test]
    fn keys_of_an_owner_are_retired_and_then_destroyed() {
        let entropy = Counting::default();
        let vault = vault("a");
        let owner = Some(TenantId(7));
        let mut keys = WrappedKeys::default().renewed("one", &vault, &entropy).expect("a master key");
        keys.add(owner, "theirs", &vault, &entropy).expect("a master key");
        assert!(!keys.destroy_retired(owner), "it is current");
        assert!(keys.retire(owner) && !keys.retire(owner));
        assert_eq!(keys.to_string().parse(), Ok(keys.clone()));
        assert_eq!(keys.unwrap(&vault).expect("open").len(), 2);
        assert!(keys.destroy_retired(owner) && !keys.to_string().contains("tenant=7"));
        assert_eq!(keys.next(owner).number, 2);
    }

    #[test]
    fn the_error_names_the_missing_master_key() {
        let kept =
            WrappedKeys::default().renewed("one", &vault("a"), &Counting::default()).expect("a master key");
        let error_with = |vault: &Vault| kept.unwrap(vault).expect_err("closed").to_string();
        let id = kept.to_string().split(' ').nth(2).expect("an id").to_owned();
        let without = error_with(&Vault::default());
        assert!(without.contains("no master key") && without.contains(&id), "{without}");
        let other = error_with(&vault("b"));
        assert!(other.contains("a different key") && other.contains(&id), "{other}");
        for damaged in ["", "# nothing", "1 1 xyz abc", "1 1 00000000 abcd more"] {
            assert_eq!(damaged.parse::<WrappedKeys>(), Err(WrappedKeysError::Damaged), "{damaged}");
        }
    }
}
