//! The backup manifest: JSON at the start of the file, so that any tool can read it.

use escapement_base::timestamp::Timestamp;
use serde_json::{Value, json};

/// Describes a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The release of the program that wrote it.
    pub release: String,
    /// The name of the cluster.
    pub cluster: String,
    /// The log index of the state.
    pub log_index: u64,
    /// The latest leader timestamp in the state.
    pub at: Timestamp,
    /// When it was taken, by the clock of the node that wrote it.
    pub taken_at: Timestamp,
}

impl Manifest {
    /// The same as JSON.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "release": self.release,
            "cluster": self.cluster,
            "log_index": self.log_index,
            "at": self.at.to_string(),
            "taken_at": self.taken_at.to_string(),
        })
    }

    /// Parses the output of [`Manifest::to_json`], ignoring fields added by later releases.
    pub(super) fn read(text: &[u8]) -> Option<Self> {
        let document: Value = serde_json::from_slice(text).ok()?;
        let text = |name: &str| Some(document.get(name)?.as_str()?.to_owned());
        let instant = |name: &str| Timestamp::parse(&text(name)?).ok();
        Some(Self {
            release: text("release")?,
            cluster: text("cluster")?,
            log_index: document.get("log_index")?.as_u64()?,
            at: instant("at")?,
            taken_at: instant("taken_at")?,
        })
    }
}
