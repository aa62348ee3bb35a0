//! The configuration that each node reports.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use serde::{Deserialize, Serialize};

/// The keys that are set for a node, such as `execution.slots`, with their values. They hold no secrets.
pub type Settings = BTreeMap<Arc<str>, Arc<str>>;

/// The settings that a node reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSettings {
    /// The node.
    pub node: NodeId,
    /// The node's settings.
    pub settings: Settings,
    /// The format version that added this request.
    pub since: Since<12>,
}

/// A setting whose value changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingChange {
    /// The setting's name.
    pub key: Arc<str>,
    /// The old value; `None` if it was not set.
    pub from: Option<Arc<str>>,
    /// The new value; `None` if it is no longer set.
    pub to: Option<Arc<str>>,
}

impl SettingChange {
    /// Returns the changed settings, by key.
    pub(crate) fn between(before: &Settings, now: &Settings) -> Vec<Self> {
        let keys = before.keys().chain(now.keys().filter(|key| !before.contains_key(*key)));
        let change = |key: &Arc<str>| Self {
            key: key.clone(),
            from: before.get(key).cloned(),
            to: now.get(key).cloned(),
        };
        let mut changes: Vec<Self> = keys.map(change).filter(|change| change.from != change.to).collect();
        changes.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        changes
    }

    pub(crate) fn apply_to(&self, settings: &mut Settings) {
        match &self.to {
            Some(value) => settings.insert(self.key.clone(), value.clone()),
            None => settings.remove(&self.key),
        };
    }
}
