//! The clusters that share the tenants, and the key with which they authenticate each other.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use reqwest::Url;

use super::document::{Section, without_passwords};
use super::error::ConfigFieldErrors;
use super::sections::{Reader, is_cluster_name};

/// The keys of the section.
pub(super) const KEYS: &[&str] =
    &["directory", "key_file", "ca_file", "assign_to", "wait_at_start", "clusters"];
const KEY_BYTES_MIN: usize = 32;

type Clusters = BTreeMap<Arc<str>, Vec<String>>;

/// The shards, of which this cluster is one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardsConfig {
    /// The shard that assigns new tenants.
    pub directory: Arc<str>,
    /// The file with the link key.
    pub key_file: PathBuf,
    /// The CA certificates for `https` URLs, in place of the system's.
    pub ca_file: Option<PathBuf>,
    /// The shards that receive new tenants; the directory if it is empty.
    pub assign_to: Vec<Arc<str>>,
    /// Whether a cluster that starts runs nothing until all other shards have responded.
    pub wait_at_start: bool,
    /// The API URLs of each shard, without a trailing slash.
    pub clusters: BTreeMap<Arc<str>, Vec<String>>,
}

impl ShardsConfig {
    /// Reads the link key, without surrounding white space.
    ///
    /// # Errors
    /// The file cannot be read, or the key is too short. The message names the file.
    pub(crate) fn load_key(&self) -> io::Result<Vec<u8>> {
        let failed = |reason: String| io::Error::other(format!("{}: {reason}", self.key_file.display()));
        let contents = std::fs::read(&self.key_file).map_err(|error| failed(error.to_string()))?;
        match contents.trim_ascii() {
            key if key.len() >= KEY_BYTES_MIN => Ok(key.to_vec()),
            _ => Err(failed(format!(
                "the key needs at least {KEY_BYTES_MIN} bytes (try `openssl rand -hex 32`)"
            ))),
        }
    }
}

/// Reads the section of the cluster `own`. Without it, the cluster is not a shard.
pub(super) fn read(
    section: &Section,
    own: Option<&str>,
    base: &Path,
    errors: &mut ConfigFieldErrors,
) -> Option<ShardsConfig> {
    if KEYS.iter().all(|key| section.get(key).is_none()) {
        return None;
    }
    let mut reader = Reader { section, errors };
    let clusters = clusters(&mut reader, own);
    let shard = |name: &str| {
        clusters.as_ref().is_none_or(|all| all.contains_key(name)).then(|| Arc::<str>::from(name))
    };
    let directory = reader.required("directory", "a name in shards.clusters", |entry| shard(entry.text()?));
    let assign_to = reader.given("assign_to", "a list of one or more names in shards.clusters", |entry| {
        entry.texts().filter(|names| !names.is_empty())?.into_iter().map(shard).collect::<Option<Vec<_>>>()
    });
    let key_file = reader.required("key_file", "a file with the link key", |entry| {
        entry.text().filter(|path| !path.is_empty()).map(|path| base.join(path))
    });
    let ca_file = reader.file("ca_file", base);
    let wait_at_start = reader.given("wait_at_start", "true or false", |entry| entry.flag());
    Some(ShardsConfig {
        wait_at_start: wait_at_start.unwrap_or(false),
        directory: directory?,
        key_file: key_file?,
        ca_file,
        assign_to: assign_to.unwrap_or_default(),
        clusters: clusters?,
    })
}

fn clusters(reader: &mut Reader<'_>, own: Option<&str>) -> Option<Clusters> {
    let allowed = "a table with the API URLs of each shard, such as east = [\"https://east-1:7070\"]";
    reader.required("clusters", allowed, |entry| entry.named_texts().map(drop))?;
    let entry = reader.section.get("clusters")?;
    let mut report = |problem: String| reader.errors.add(&entry.place, "shards.clusters", problem);
    let (mut clusters, mut seen) = (Clusters::new(), BTreeSet::new());
    for (name, texts) in entry.named_texts()? {
        if !is_cluster_name(name) || texts.is_empty() {
            report(format!("`{name}` must be the cluster.name of a shard, and have at least one URL"));
        }
        let urls = clusters.entry(name.into()).or_default();
        for text in texts {
            match origin(text) {
                Some(url) if seen.insert(url.clone()) => urls.push(url),
                Some(url) => report(format!("`{name}`: {url} is listed twice")),
                None => report(format!(
                    "`{name}`: expected http[s]://HOST:PORT; found {}",
                    without_passwords(text)
                )),
            }
        }
    }
    if let Some(own) = own.filter(|own| !clusters.contains_key(*own)) {
        report(format!("must list this cluster, `{own}`, too"));
    }
    Some(clusters)
}

fn origin(text: &str) -> Option<String> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    Some(url.origin().ascii_serialization()).filter(|origin| origin == url.as_str().trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    const FILE: &str = "[cluster]\nname = 'east'\n[security]\njwt_key_file = 'jwt.key'\n\
        [[node]]\nid = 1\napi = '127.0.0.1:1'\npeer = '127.0.0.1:2'\ndata = 'data'\n\
        [shards]\ndirectory = 'west'\nkey_file = 'link.key'\nassign_to = ['west']\n\
        [shards.clusters]\neast = ['http://a:1']\nwest = ['https://B:2/']\n";

    #[test]
    fn each_mistake_names_its_key() {
        let parse = |text: &str| Config::parse(Path::new("etc/cluster.toml"), text, Vec::new());
        let shards = parse(FILE).expect("valid").shards.expect("a shard");
        assert_eq!(shards.clusters["west"], ["https://b:2"]);
        assert_eq!(shards.key_file, Path::new("etc/link.key"));
        for (right, wrong, expected) in [
            ("directory = 'west'", "directory = 'north'", "shards.directory: must be"),
            ("key_file = 'link.key'", "", "shards.key_file: is missing"),
            ("['west']", "['north']", "shards.assign_to: must be"),
            ("east = [", "north = [", "must list this cluster, `east`"),
            ("['http://a:1']", "[]", "at least one URL"),
            ("https://B:2/", "http://a:1/", "listed twice"),
            ("https://B:2/", "b:2", "`west`: expected"),
            ("https://B:2/", "https://b:2/api", "`west`: expected"),
        ] {
            let error = parse(&FILE.replace(right, wrong)).expect_err(wrong).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
