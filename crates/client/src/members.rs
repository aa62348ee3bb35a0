//! The members of a cluster as an agent or a context has learned them, so that all nodes can be replaced.
//!
//! Invariant: a list is accepted only if it has an address that is already known, so a proxy stays in use. A credential
//! goes to a learned address only over TLS with a configured CA, or on loopback.

use std::path::PathBuf;

use escapement_base::collecting::SharedSort as _;
pub use escapement_responses::cluster::MEMBERS_HEADER;
use escapement_security::write_secret;
use reqwest::Url;
use reqwest::header::HeaderMap;
use serde::{Deserialize, Serialize};

use crate::connection::is_loopback;

/// The members that are taken from one response.
const MEMBERS_MAX: usize = 32;

/// The configured addresses of a cluster, and those of its members.
#[derive(Clone, Debug)]
pub struct KnownMembers {
    configured: Vec<Url>,
    learned: Vec<Url>,
    has_ca: bool,
    file: PathBuf,
}

/// The learned addresses hold only while the configuration is the one with which they were learned.
#[derive(Serialize, Deserialize)]
struct StoredMembers {
    configured: Vec<String>,
    members: Vec<String>,
}

fn texts(addresses: &[Url]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

impl KnownMembers {
    /// Reads what was learned earlier. Without a readable file, only the configured addresses are known.
    pub fn load(file: PathBuf, configured: Vec<Url>, has_ca: bool) -> Self {
        let stored =
            std::fs::read(&file).ok().and_then(|it| serde_json::from_slice::<StoredMembers>(&it).ok());
        let members = stored.filter(|it| it.configured == texts(&configured)).map(|it| it.members);

        let mut known = Self { configured, learned: Vec::new(), has_ca, file };
        known.learned = known.trusted(members.iter().flatten().filter_map(|it| Url::parse(it).ok()));
        known
    }

    fn trusted(&self, addresses: impl Iterator<Item = Url>) -> Vec<Url> {
        let is_local = self.configured.iter().all(is_loopback);
        let is_trusted = |it: &Url| self.has_ca && it.scheme() == "https" || is_local && is_loopback(it);
        addresses.filter(is_trusted).take(MEMBERS_MAX).collect()
    }

    /// The addresses of the members, or the configured ones if none are learned.
    pub fn members(&self) -> &[Url] {
        if self.learned.is_empty() { &self.configured } else { &self.learned }
    }

    /// All addresses: the members, beginning with those that are configured, and then the fallbacks.
    pub fn all(&self) -> Vec<Url> {
        let mut all = self.configured.clone();
        all.extend(self.learned.iter().filter(|it| !self.configured.contains(it)).cloned());
        all.shared_sort_by_key(|it| !self.learned.contains(it));
        all
    }

    /// Takes the members from the headers of a response from `from`, and returns whether they have changed.
    ///
    /// # Errors
    /// They have changed, and cannot be stored. They are used all the same.
    pub fn learn(&mut self, from: &Url, headers: &HeaderMap) -> Result<bool, String> {
        let Some(list) = headers.get(MEMBERS_HEADER).and_then(|it| it.to_str().ok()) else {
            return Ok(false);
        };
        let address = |api: &str| Url::parse(&format!("{}://{api}", from.scheme())).ok();
        let members = self.trusted(list.split(',').filter_map(address));

        let is_known = |it: &Url| self.configured.contains(it) || self.learned.contains(it);
        if members == self.learned || !members.iter().any(is_known) {
            return Ok(false);
        }
        self.learned = members;

        let stored = StoredMembers { configured: texts(&self.configured), members: texts(&self.learned) };
        let written = serde_json::to_vec(&stored).map_err(std::io::Error::other).and_then(|content| {
            std::fs::create_dir_all(self.file.parent().unwrap_or(&self.file))?;
            write_secret(&self.file, &content)
        });
        written.map(|()| true).map_err(|error| format!("cannot write {}: {error}", self.file.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(text: &str) -> Vec<Url> {
        text.split(' ').map(|it| it.parse().expect("a URL")).collect()
    }

    fn learn(known: &mut KnownMembers, list: &'static str) -> bool {
        let headers =
            HeaderMap::from_iter([(MEMBERS_HEADER.parse().expect("a name"), list.parse().expect("a value"))]);
        let from = known.members()[0].clone();
        known.learn(&from, &headers).expect("stored")
    }

    #[test]
    fn members_are_remembered_through_the_replacement_of_every_node() {
        let directory = tempfile::tempdir().expect("a directory");
        let load =
            |configured| KnownMembers::load(directory.path().join("members.json"), urls(configured), true);

        let mut known = load("https://a:1");
        assert!(learn(&mut known, "b:1,a:1"));
        assert_eq!(known.all(), urls("https://a:1 https://b:1"));
        assert!(learn(&mut known, "b:1,c:1"));
        assert!(!learn(&mut known, "x:1,y:1"), "those of another cluster");

        assert_eq!(load("https://a:1").all(), urls("https://b:1 https://c:1 https://a:1"));
        assert_eq!(load("https://proxy").all(), urls("https://proxy"));
    }

    #[test]
    fn nothing_is_learned_through_a_proxy_or_without_a_trusted_connection() {
        let directory = tempfile::tempdir().expect("a directory");
        for (configured, has_ca, list, learned) in [
            ("https://proxy:1", true, "a:1,b:1", "https://proxy:1"),
            ("https://a:1", false, "a:1,b:1", "https://a:1"),
            ("http://a:1", true, "a:1,b:1", "http://a:1"),
            (
                "http://127.0.0.1:1",
                false,
                "127.0.0.1:1,127.0.0.1:2,b:1",
                "http://127.0.0.1:1 http://127.0.0.1:2",
            ),
        ] {
            let mut known =
                KnownMembers::load(directory.path().join("members.json"), urls(configured), has_ca);
            learn(&mut known, list);
            assert_eq!(known.all(), urls(learned), "{configured}");
        }
    }
}
