//! The data keys of a data directory, in its file `data.key`.
//!
//! They are created when a node first runs on it with a master key. From then on nothing in the directory can
//! be read without that key. Does not contain: the encryption itself, see [`DataKeys`].
//!
//! The actors and the Raft log each use the keys through a `Cipher` port. Events and output are encrypted under
//! per-tenant keys, which are destroyed with the tenant. Data is decrypted before it is sent to another node.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use escapement_actors::ports::Entropy;
use escapement_formats::text;
use escapement_security::{DataKeyManager, DataKeys, Vault, WrappedKeys, WrappedKeysError, random_secret};
use parking_lot::Mutex;

use super::key_copies;

/// The file in a data directory that holds its keys.
pub(crate) const DATA_KEY: &str = "data.key";

/// The comment at the start of the file.
const EXPLANATION: &str = "\
# The keys under which this directory is encrypted, themselves encrypted under the master key.
# Nothing here can be read without this file: keep it with every copy.
";
/// The prefix of the line with the master key's path.
const MASTER_KEY: &str = "master key: ";
/// The master key file of `dev`.
const MASTER_KEY_OF_DEV: &str = "master.key";

/// The contents of the key file.
#[derive(Debug, Default, PartialEq, Eq)]
struct KeyFile {
    wrapped: WrappedKeys,
    /// The path of the node's master key, if it came from a file.
    master_key: Option<String>,
}

/// Why a data directory cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum EncryptionError {
    /// Its keys cannot be used.
    #[error("the data in {} are {fault}", path.display())]
    Locked {
        /// The directory.
        path: PathBuf,
        /// The cause.
        fault: WrappedKeysError,
    },
    /// The key file cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

/// The decrypt-only keys of a stopped node's directory; `None` if it is not encrypted.
///
/// # Errors
/// [`EncryptionError`].
pub fn keys_at_rest(data: &Path, vault: &Vault) -> Result<Option<DataKeys>, EncryptionError> {
    let found = KeyFile::read(data)?;
    found.map(|found| DataKeys::unwrapped(&found.wrapped, vault).map_err(locked(data))).transpose()
}

/// The decrypt-only keys in a copy of a key file.
pub(crate) fn keys_in_text(text: &str, vault: &Vault) -> Result<DataKeys, WrappedKeysError> {
    let keys: String = text.split_inclusive('\n').filter(|line| !line.starts_with(MASTER_KEY)).collect();
    DataKeys::unwrapped(&keys.parse()?, vault)
}

/// The master key file that the directory's node last used, if it still exists.
///
/// # Errors
/// [`EncryptionError`].
pub fn master_key_of(data: &Path) -> Result<Option<PathBuf>, EncryptionError> {
    let Some(found) = KeyFile::read(data)? else { return Ok(None) };
    let places = [found.master_key.map(PathBuf::from), Some(data.join(MASTER_KEY_OF_DEV))];
    Ok(places.into_iter().flatten().find(|place| place.is_file()))
}

/// The keys of a stopped node's directory, unwrapped with the master key file that the node last used.
///
/// # Errors
/// [`EncryptionError`], also when that file is gone.
pub fn keys_from_recorded_master_key(data: &Path) -> Result<Option<DataKeys>, EncryptionError> {
    let Some(path) = master_key_of(data)? else { return keys_at_rest(data, &Vault::default()) };
    let read = fs::File::open(&path).and_then(text::read);
    let vault = read.and_then(|text| Vault::parse(&text).map_err(io::Error::other));
    keys_at_rest(data, &vault.map_err(|source| EncryptionError::File { path, source })?)
}

/// The keys of a directory on which a node is starting. `origin` is the master key's file, if any. Keys are
/// created if there are none and there is a master key, and are rewrapped with the newest master key.
///
/// # Errors
/// [`EncryptionError`].
pub fn keys_of_node(
    data: &Path,
    (vault, origin): (&Vault, Option<&Path>),
    entropy: Arc<dyn Entropy>,
) -> Result<Option<DataKeys>, EncryptionError> {
    let found = KeyFile::read(data)?;
    if found.is_none() && !vault.has_key() {
        return Ok(None);
    }
    let found = found.unwrap_or_default();
    let mut wrapped = found.wrapped.clone();
    if wrapped == WrappedKeys::default() || !wrapped.are_under_newest(vault) {
        wrapped = wrapped.renewed(&random_secret(&*entropy), vault, &*entropy).map_err(locked(data))?;
    }
    let keys = DataKeys::unwrapped(&wrapped, vault).map_err(locked(data))?;
    let origin = origin.and_then(|origin| std::path::absolute(origin).ok()?.to_str().map(str::to_owned));
    let now = KeyFile { wrapped, master_key: origin };
    if now != found {
        now.write(data)?;
    }
    let KeyFile { wrapped, master_key } = now;
    let data = data.to_owned();
    let wrapped = Mutex::new(wrapped);
    let vault = vault.clone();
    let save = Box::new(move |wrapped: &WrappedKeys| {
        let now = KeyFile { wrapped: wrapped.clone(), master_key: master_key.clone() };
        now.write(&data).map_err(io::Error::other)
    });
    Ok(Some(keys.managed_by(DataKeyManager { wrapped, vault, entropy, save })))
}

fn locked(data: &Path) -> impl Fn(WrappedKeysError) -> EncryptionError {
    move |error| EncryptionError::Locked { path: data.to_owned(), fault: error }
}

impl KeyFile {
    fn read(data: &Path) -> Result<Option<Self>, EncryptionError> {
        let path = data.join(DATA_KEY);
        let found = key_copies::read(data).map_err(|source| EncryptionError::File { path, source })?;
        let Some(text) = found else { return Ok(None) };
        let mut keys = String::new();
        let mut master_key = None;
        for line in text.lines() {
            match line.strip_prefix(MASTER_KEY) {
                Some(path) => master_key = Some(path.to_owned()),
                None => keys += &format!("{line}\n"),
            }
        }
        Ok(Some(Self { wrapped: keys.parse().map_err(locked(data))?, master_key }))
    }

    fn write(&self, data: &Path) -> Result<(), EncryptionError> {
        let Self { wrapped, master_key } = self;
        let master_key = master_key.iter().map(|path| format!("{MASTER_KEY}{path}\n")).collect::<String>();
        let path = data.join(DATA_KEY);
        key_copies::write(data, &format!("{EXPLANATION}{wrapped}{master_key}"))
            .map_err(|source| EncryptionError::File { path, source })
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::identifier::TenantId;
    use escapement_history::ports::Cipher as _;
    use escapement_security::testing::{Counting, vault};

    use super::*;

    #[test]
    fn a_directory_keeps_its_keys_through_changes_of_the_master_key() {
        let place = tempfile::tempdir().expect("a directory");
        let entropy = Arc::new(Counting::default());
        let open = |keys: &str| {
            let origin = place.path().join(format!("{keys}.key"));
            fs::write(&origin, "").expect("written");
            keys_of_node(place.path(), (&vault(keys), Some(&origin)), entropy.clone())
        };
        let none = keys_of_node(place.path(), (&Vault::default(), None), entropy.clone());
        let none = none.expect("nothing to open");
        assert!(none.is_none());
        assert!(!place.path().join(DATA_KEY).exists());

        let mut text = b"text".to_vec();
        let first = open("a").expect("made").expect("keys");
        first.encrypt(None, b"", &mut text, 0).expect("encrypted");
        let kept = || KeyFile::read(place.path()).expect("readable").expect("it exists").wrapped;
        let before = kept();
        open("ab").expect("the same master key is the newest");
        assert_eq!(kept(), before);
        open("ba").expect("both are there");
        assert_ne!(kept(), before);
        assert_eq!(master_key_of(place.path()).expect("readable"), Some(place.path().join("ba.key")));
        let refused = open("a").expect_err("it is under the other one").to_string();
        assert!(refused.starts_with("the data in ") && refused.contains("a different key"), "{refused}");
        let without = keys_at_rest(place.path(), &Vault::default()).expect_err("encrypted").to_string();
        assert!(without.contains("there is no master key"), "{without}");

        let last = open("b").expect("the old master key is not needed").expect("keys");
        last.decrypt(b"", &mut text).expect("its key is there");
        assert_eq!(text, b"text");
    }

    #[test]
    fn a_tenants_data_is_unreadable_once_its_keys_are_destroyed() {
        let place = tempfile::tempdir().expect("a directory");
        let entropy = Arc::new(Counting::default());
        let open = || {
            let keys = keys_of_node(place.path(), (&vault("a"), None), entropy.clone());
            keys.expect("a master key").expect("keys")
        };
        let encrypted = |keys: &DataKeys, owner: u32| {
            let mut bytes = b"text".to_vec();
            keys.encrypt(Some(TenantId(owner)), b"", &mut bytes, 0).expect("encrypted");
            bytes
        };
        let is_open = |keys: &DataKeys, bytes: &[u8]| keys.decrypt(b"", &mut bytes.to_vec()).is_ok();
        let keys = open();
        let theirs = encrypted(&keys, 1);
        let others = encrypted(&keys, 2);
        let copy = fs::read(place.path().join(DATA_KEY)).expect("readable");
        keys.retire(Some(TenantId(1))).expect("written");
        let later = encrypted(&keys, 1);
        assert!([&theirs, &others, &later].iter().all(|bytes| is_open(&open(), bytes)));
        let again = open();
        again.destroy_retired(Some(TenantId(1))).expect("written");
        for keys in [&again, &open()] {
            assert!(!is_open(keys, &theirs));
            assert!(is_open(keys, &others) && is_open(keys, &later));
        }
        fs::remove_file(place.path().join(key_copies::DATA_KEY_COPY)).expect("removed");
        fs::write(place.path().join(DATA_KEY), copy).expect("written");
        assert!(is_open(&open(), &theirs), "only an older copy of the keys decrypts it");
    }
}
