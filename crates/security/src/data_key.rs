//! The keys that encrypt a node's data at rest.
//!
//! Each data directory has its own random keys: some for each tenant's events and output, and some for the
//! rest. They are stored in `data.key`, encrypted under the master key, so a master key change rewrites only
//! this file. Each owner's newest key encrypts, and older keys still decrypt. Destroying a key destroys
//! everything that it encrypted, including all copies. A backup has its own key and includes it.
//!
//! AES-256-GCM must never reuse a nonce under one key. So at each start a node derives a subkey from the data
//! key and a random number, and uses a counter as the nonce. The ciphertext's trailer identifies all three.
//! Two nodes that run on copies of one directory therefore also use different subkeys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, io};

use escapement_actors::ports::Entropy;
use escapement_base::identifier::TenantId;
use escapement_history::ports::Cipher;
use hkdf::Hkdf;
use parking_lot::{Mutex, RwLock};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use sha2::Sha256;

use super::wrapped_key::{KeyInfo, KeyStage, WrappedKeys, WrappedKeysError};
use super::{Vault, random_secret};

/// Size of the AES-GCM authentication tag.
const TAG_BYTES: usize = 16;
/// Size of the nonce counter, which is more than a node can use up between two starts.
const COUNT_BYTES: usize = 6;
/// Size of a subkey's id: the random number of a start, and the number of the data key.
const SUBKEY_ID_BYTES: usize = 8 + 4;

type SubkeyId = [u8; SUBKEY_ID_BYTES];
/// The tenant whose data a key encrypts, or `None` for shared data.
type Owner = Option<TenantId>;

/// Encrypts and decrypts a node's data at rest. Cloning is cheap.
#[derive(Clone)]
pub struct DataKeys(Arc<Inner>);

struct Inner {
    ring: RwLock<KeyRing>,
    /// Creates per-tenant keys. Without it, all data are encrypted under one key.
    manager: Option<DataKeyManager>,
}

#[derive(Clone, Default)]
struct KeyRing {
    keys: BTreeMap<u32, DataKey>,
    /// The subkeys that encrypt. Empty if new data are stored unencrypted.
    own: BTreeMap<Owner, Arc<SessionKey>>,
    /// Cache of subkeys derived for decryption.
    derived: BTreeMap<SubkeyId, Arc<LessSafeKey>>,
}

#[derive(Clone)]
struct DataKey {
    info: KeyInfo,
    key: Hkdf<Sha256>,
}

/// The subkey derived for this start.
struct SessionKey {
    name: SubkeyId,
    key: LessSafeKey,
    count: AtomicU64,
}

/// Persists a directory's keys after a change.
pub(crate) type SaveKeys = Box<dyn Fn(&WrappedKeys) -> io::Result<()> + Send + Sync>;

/// Creates, stores and destroys the keys of a directory.
pub struct DataKeyManager {
    /// The directory's keys in their stored form.
    pub wrapped: Mutex<WrappedKeys>,
    /// The master keys that wrap them.
    pub vault: Vault,
    /// The source of new keys.
    pub entropy: Arc<dyn Entropy>,
    /// Persists the keys after a change.
    pub save: SaveKeys,
}

impl fmt::Debug for DataKeys {
    /// Shows the key numbers, never key material.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ring = self.0.ring.read();
        formatter.debug_struct("DataKeys").field("numbers", &ring.keys.keys()).finish_non_exhaustive()
    }
}

fn derived(data_key: &Hkdf<Sha256>, name: &SubkeyId) -> Option<LessSafeKey> {
    let mut key = [0; 32];
    data_key.expand_multi_info(&[b"escapement data".as_slice(), name], &mut key).ok()?;
    UnboundKey::new(&AES_256_GCM, &key).ok().map(LessSafeKey::new)
}

fn nonce(count: [u8; COUNT_BYTES]) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - COUNT_BYTES..].copy_from_slice(&count);
    Nonce::assume_unique_for_key(nonce)
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// The data key number in a subkey's id.
fn number_of(name: &SubkeyId) -> u32 {
    let [.., a, b, c, d] = *name;
    u32::from_be_bytes([a, b, c, d])
}

impl KeyRing {
    /// The key that encrypts the data of an owner.
    fn current(&self, owner: Owner) -> Option<&DataKey> {
        let is_current = |key: &&DataKey| key.info.owner == owner && key.info.stage == KeyStage::Current;
        self.keys.values().rev().find(is_current)
    }

    /// Derives a subkey for this start.
    fn begin(&mut self, owner: Owner, entropy: &dyn Entropy) -> Option<Arc<SessionKey>> {
        let DataKey { info, key } = self.current(owner)?;
        let mut name = [0; SUBKEY_ID_BYTES];
        // 64 random bits are enough.
        name[..8].copy_from_slice(&entropy.bits().to_be_bytes()[..8]);
        name[8..].copy_from_slice(&info.number.to_be_bytes());
        let own = Arc::new(SessionKey { name, key: derived(key, &name)?, count: AtomicU64::new(0) });
        self.own.insert(owner, own.clone());
        Some(own)
    }
}

impl DataKeyManager {
    /// Changes the keys, and returns once they are persisted.
    fn change<T>(&self, change: impl FnOnce(&mut WrappedKeys) -> io::Result<T>) -> io::Result<T> {
        let mut stored = self.wrapped.lock();
        let mut wrapped = stored.clone();
        let changed = change(&mut wrapped)?;
        if wrapped != *stored {
            (self.save)(&wrapped)?;
            *stored = wrapped;
        }
        Ok(changed)
    }

    fn make(&self, owner: Owner) -> io::Result<DataKey> {
        let text = random_secret(&*self.entropy);
        let info = self.change(|wrapped| {
            wrapped.add(owner, &text, &self.vault, &*self.entropy).map_err(io::Error::other)
        })?;
        Ok(DataKey { info, key: Hkdf::new(None, text.as_bytes()) })
    }
}

impl DataKeys {
    /// Generates a key that is stored with its data, and returns it with its wrapped form. Returns `None`
    /// without a master key.
    #[must_use]
    pub fn fresh(vault: &Vault, entropy: &dyn Entropy) -> Option<(Self, WrappedKeys)> {
        let wrapped = WrappedKeys::default().renewed(&random_secret(entropy), vault, entropy).ok()?;
        Some((Self::unwrapped(&wrapped, vault).ok()?.encrypting(entropy), wrapped))
    }

    /// Unwraps keys for decryption only.
    ///
    /// # Errors
    /// [`WrappedKeysError`].
    pub fn unwrapped(wrapped: &WrappedKeys, vault: &Vault) -> Result<Self, WrappedKeysError> {
        let keys = wrapped.unwrap(vault)?.into_iter();
        let keys =
            keys.map(|(info, key)| (info.number, DataKey { info, key: Hkdf::new(None, key.as_bytes()) }));
        let ring = KeyRing { keys: keys.collect(), ..KeyRing::default() };
        Ok(Self(Arc::new(Inner { ring: RwLock::new(ring), manager: None })))
    }

    /// Enables encryption, with the newest shared key for all data.
    #[must_use]
    pub fn encrypting(self, entropy: &dyn Entropy) -> Self {
        let mut ring = self.0.ring.read().clone();
        ring.begin(None, entropy);
        Self(Arc::new(Inner { ring: RwLock::new(ring), manager: None }))
    }

    /// Enables encryption, with a key for each tenant that the manager creates on demand.
    pub fn managed_by(self, manager: DataKeyManager) -> Self {
        let mut ring = self.0.ring.read().clone();
        ring.begin(None, &*manager.entropy);
        Self(Arc::new(Inner { ring: RwLock::new(ring), manager: Some(manager) }))
    }

    /// Whether the master keys can be changed while these keys are in use.
    pub fn can_change_master_keys(&self) -> bool {
        self.0.manager.is_some()
    }

    /// Replaces the node's master keys. If the first key differs, the data keys are encrypted with it and new
    /// data get new data keys, as at a start. After an error nothing has changed.
    pub fn change_master_keys(&self, newer: &Vault) -> io::Result<()> {
        let manager = self.0.manager.as_ref().ok_or_else(|| io::Error::other("these keys only decrypt"))?;
        // Held throughout, so that no data key is created under the old master key in between.
        let mut ring = self.0.ring.write();
        let renewed = manager.change(|wrapped| {
            if wrapped.are_under_newest(newer) {
                return Ok(None);
            }
            let entropy = &*manager.entropy;
            *wrapped = wrapped.renewed(&random_secret(entropy), newer, entropy).map_err(io::Error::other)?;
            Self::unwrapped(wrapped, newer).map(Some).map_err(io::Error::other)
        })?;
        if let Some(renewed) = renewed {
            *ring = renewed.0.ring.read().clone();
            ring.begin(None, &*manager.entropy);
        }
        manager.vault.replace(newer);
        Ok(())
    }

    /// These keys as a cipher for the Raft log.
    #[must_use]
    pub fn of_log(keys: Option<&Self>) -> Option<Arc<dyn escapement_raft::Cipher>> {
        keys.cloned().map(|keys| Arc::new(keys) as Arc<dyn escapement_raft::Cipher>)
    }

    /// The subkey that encrypts an owner's data.
    fn own(&self, owner: Owner) -> io::Result<Arc<SessionKey>> {
        let Inner { ring, manager } = &*self.0;
        let owner = owner.filter(|_| manager.is_some());
        if let Some(own) = ring.read().own.get(&owner) {
            return Ok(own.clone());
        }
        let manager = manager.as_ref().ok_or_else(|| io::Error::other("these keys only decrypt"))?;
        let mut ring = ring.write();
        if let Some(own) = ring.own.get(&owner) {
            return Ok(own.clone());
        }
        if ring.current(owner).is_none() {
            let created = manager.make(owner)?;
            ring.keys.insert(created.info.number, created);
        }
        ring.begin(owner, &*manager.entropy)
            .ok_or_else(|| io::Error::other("cannot derive an encryption key"))
    }

    /// The subkey with this id.
    fn named(&self, name: &SubkeyId) -> Option<Arc<LessSafeKey>> {
        if let Some(known) = self.0.ring.read().derived.get(name) {
            return Some(known.clone());
        }
        let mut ring = self.0.ring.write();
        let key = Arc::new(derived(&ring.keys.get(&number_of(name))?.key, name)?);
        ring.derived.insert(*name, key.clone());
        Some(key)
    }
}

impl Cipher for DataKeys {
    fn encrypts(&self) -> bool {
        self.0.ring.read().own.contains_key(&None)
    }

    fn encrypt(&self, owner: Owner, context: &[u8], bytes: &mut Vec<u8>, from: usize) -> io::Result<()> {
        let own = self.own(owner)?;
        let [0, 0, count @ ..] = own.count.fetch_add(1, Ordering::Relaxed).to_be_bytes() else {
            return Err(io::Error::other("the encryption key has run out of nonces: restart the node"));
        };
        let encrypted =
            own.key.seal_in_place_separate_tag(nonce(count), Aad::from(context), &mut bytes[from..]);
        let tag = encrypted.map_err(|_| io::Error::other("the data are too long to encrypt"))?;
        bytes.reserve(TAG_BYTES + COUNT_BYTES + SUBKEY_ID_BYTES);
        bytes.extend_from_slice(tag.as_ref());
        bytes.extend_from_slice(&count);
        bytes.extend_from_slice(&own.name);
        Ok(())
    }

    fn decrypt(&self, context: &[u8], bytes: &mut Vec<u8>) -> io::Result<()> {
        let short = || invalid("is too short to be encrypted data".into());
        let (rest, name) = bytes.split_last_chunk::<SUBKEY_ID_BYTES>().ok_or_else(short)?;
        let (encrypted, count) = rest.split_last_chunk::<COUNT_BYTES>().ok_or_else(short)?;
        let end = encrypted.len();
        let name = *name;
        let count = *count;
        let key = self.named(&name).ok_or_else(|| {
            invalid(format!("is encrypted under data key {}, which is not here", number_of(&name)))
        })?;
        let clear = key.open_in_place(nonce(count), Aad::from(context), &mut bytes[..end]);
        let clear =
            clear.map_err(|_| invalid("cannot be decrypted: it is damaged or was modified".into()))?;
        let length = clear.len();
        bytes.truncate(length);
        Ok(())
    }

    fn retire(&self, owner: Owner) -> io::Result<()> {
        let Some(manager) = &self.0.manager else { return Ok(()) };
        let mut ring = self.0.ring.write();
        manager.change(|wrapped| Ok(wrapped.retire(owner)))?;
        ring.own.remove(&owner);
        let theirs = ring.keys.values_mut().filter(|key| key.info.owner == owner);
        theirs.for_each(|key| key.info.stage = KeyStage::Retired);
        if owner.is_none() {
            // A shared key must always exist, because it marks the data as encrypted.
            let created = manager.make(None)?;
            ring.keys.insert(created.info.number, created);
            ring.begin(None, &*manager.entropy);
        }
        Ok(())
    }

    fn destroy_retired(&self, owner: Owner) -> io::Result<()> {
        let Some(manager) = &self.0.manager else { return Ok(()) };
        let mut ring = self.0.ring.write();
        manager.change(|wrapped| Ok(wrapped.destroy_retired(owner)))?;
        ring.keys.retain(|_, key| key.info.owner != owner || key.info.stage != KeyStage::Retired);
        let KeyRing { keys, derived, .. } = &mut *ring;
        derived.retain(|name, _| keys.contains_key(&number_of(name)));
        Ok(())
    }
}

impl escapement_raft::Cipher for DataKeys {
    fn encrypts(&self) -> bool {
        Cipher::encrypts(self)
    }

    fn encrypt(&self, context: &[u8], bytes: &mut Vec<u8>, from: usize) -> io::Result<()> {
        Cipher::encrypt(self, None, context, bytes, from)
    }

    fn decrypt(&self, context: &[u8], bytes: &mut Vec<u8>) -> io::Result<()> {
        Cipher::decrypt(self, context, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Counting, vault};
    use super::*;

    fn encrypted(keys: &DataKeys, text: &[u8]) -> Vec<u8> {
        let mut bytes = [b"head", text].concat();
        keys.encrypt(None, b"here", &mut bytes, 4).expect("a key");
        assert!(bytes.starts_with(b"head"));
        bytes.split_off(4)
    }

    fn decrypted(keys: &DataKeys, context: &[u8], mut bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        keys.decrypt(context, &mut bytes).map(|()| bytes).map_err(|error| error.to_string())
    }

    #[test]
    fn ciphertext_is_unique_and_decrypts_only_in_its_context() {
        let entropy = Counting::default();
        let (keys, _) = DataKeys::fresh(&vault("a"), &entropy).expect("a key");
        let one = encrypted(&keys, b"some text");
        let other = encrypted(&keys, b"some text");
        assert!(one[..9] != other[..9] && one[..9] != *b"some text");
        for bytes in [&one, &other] {
            assert_eq!(decrypted(&keys, b"here", bytes.clone()).as_deref(), Ok(&b"some text"[..]));
            assert!(decrypted(&keys, b"there", bytes.clone()).is_err());
        }
        for at in 0..one.len() {
            let mut damaged = one.clone();
            damaged[at] ^= 1;
            assert!(decrypted(&keys, b"here", damaged).is_err(), "byte {at}");
            assert!(decrypted(&keys, b"here", one[..at].to_vec()).is_err(), "cut at {at}");
        }
        assert_eq!(decrypted(&keys, b"here", encrypted(&keys, b"")), Ok(Vec::new()));
    }

    #[test]
    fn each_start_uses_a_new_subkey_and_decrypts_earlier_data() {
        let entropy = Counting::default();
        let (first, wrapped) = DataKeys::fresh(&vault("a"), &entropy).expect("a key");
        let reader = DataKeys::unwrapped(&wrapped, &vault("a")).expect("the same master key");
        let second = reader.clone().encrypting(&entropy);
        let old = encrypted(&first, b"text");
        let new = encrypted(&second, b"text");
        assert_ne!(old[..4], new[..4], "both are the first under their key");
        for bytes in [old, new] {
            for keys in [&first, &second, &reader] {
                assert_eq!(decrypted(keys, b"here", bytes.clone()).as_deref(), Ok(&b"text"[..]));
            }
        }
        assert!(second.encrypts() && !reader.encrypts());
    }
}
