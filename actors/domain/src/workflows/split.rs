//! Steps with `split`: each combination of the matrix runs as several *shards*, which divide a list of tests.
//!
//! A shard is a matrix item with one more axis. Each computes the whole division, and keeps it as its *receipt*. Equal receipts
//! prove that each name was in exactly one shard. Does not contain: how a list is divided.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::codec;
use serde::{Deserialize, Serialize};

use super::{KeptStep, Step};
use crate::executions::artifact::Artifact;
use crate::tasks::action::Action;
use crate::tasks::sealed::Sealed;

/// The last axis of a shard's item. Its values are strings such as `2/4`.
pub const AXIS: &str = "shard";
/// The highest `split`.
pub const SHARDS_MAX: u32 = 256;
/// The path of the artifact with the division that an attempt has used.
pub const RECEIPT_PATH: &str = ".escapement/test-split.txt";
/// The variable with [`TestShard::index`].
pub const INDEX_VARIABLE: &str = "ESCAPEMENT_SHARD_INDEX";
/// The variable with [`TestShard::count`].
pub const COUNT_VARIABLE: &str = "ESCAPEMENT_SHARD_COUNT";

/// The place of an execution among the shards of its combination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestShard {
    /// The shard's number, from 1.
    pub index: u32,
    /// The number of shards.
    pub count: u32,
    /// See [`SplitState::history`].
    pub history: u64,
    /// The [`receipt`] of its combination, if that was known when it was created.
    pub receipt: Option<u64>,
}

/// What the shards of a step must agree on. A retry of the run that keeps a shard keeps this too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitState {
    /// The [end of the task's test history](crate::executions::test_history::TestHistoryHead::last) when the step began.
    pub history: u64,
    /// The first [`receipt`] of each combination.
    pub receipts: BTreeMap<u32, u64>,
}

/// The item under which a [`SplitState`] is stored among the `results` of a [`KeptStep`]. No matrix has so many items.
const STORED_ITEM: u32 = u32::MAX;

impl KeptStep {
    /// Adds the state of its shards, if it has any.
    #[must_use]
    pub fn with_split(mut self, split: Option<SplitState>) -> Self {
        self.results.extend(split.map(|split| (STORED_ITEM, Sealed::in_clear(codec::encode(&split)))));
        self
    }

    /// The state of its shards, if they continue.
    pub(crate) fn split(&self) -> Option<SplitState> {
        let (_, stored) = self.results.iter().rfind(|(item, _)| *item == STORED_ITEM)?;
        codec::decode::<_, { codec::UNLIMITED }>("split", stored.open().ok()?).ok()
    }

    /// The results of its items.
    pub(crate) fn item_results(&self) -> impl Iterator<Item = &(u32, Sealed)> {
        self.results.iter().filter(|(item, _)| *item != STORED_ITEM)
    }

    /// Drops the results of all other items. The state of its shards stays.
    pub(crate) fn retain_results(&mut self, items: &BTreeSet<u32>) {
        self.results.retain(|(item, _)| items.contains(item) || *item == STORED_ITEM);
    }
}

impl Step {
    /// The names of the axes of its matrix, with that of its shards.
    pub fn axes(&self) -> impl Iterator<Item = &str> {
        self.matrix.keys().map(String::as_str).chain(self.options.split.map(|_| AXIS))
    }

    /// Whether it has a matrix or shards.
    #[must_use]
    pub fn has_items(&self) -> bool {
        !self.matrix.is_empty() || self.options.split.is_some()
    }
}

/// The beginning of the digest of an attempt's receipt, if it has one.
#[must_use]
pub fn receipt(artifacts: &[Artifact]) -> Option<u64> {
    let artifact = artifacts.iter().rfind(|artifact| &*artifact.path == RECEIPT_PATH)?;
    Some(u64::from_be_bytes(*artifact.sha256.0.first_chunk()?))
}

/// The JSON text that an item would have without `split`; `None` if it has no other axis.
#[must_use]
pub fn without_shard(item: &str) -> Option<String> {
    let is_shard = |(_, value): &(&str, &str)| {
        let numbers = value.strip_suffix("\"}").and_then(|value| value.split_once('/'));
        numbers.is_some_and(|(index, count)| index.parse::<u32>().is_ok() && count.parse::<u32>().is_ok())
    };
    match item.rsplit_once(r#""shard":""#).filter(is_shard) {
        Some(("{", _)) => None,
        Some((others, _)) if let Some(others) = others.strip_suffix(',') => Some(format!("{others}}}")),
        _ => Some(item.to_owned()),
    }
}

/// Whether an action, as it was defined, refers to its shard, and so may leave the division to its test runner.
#[must_use]
pub fn names_shard(action: &Action) -> bool {
    let encoded = codec::encode(action);
    let text = String::from_utf8_lossy(&encoded);
    ["MATRIX_SHARD", "matrix.shard", INDEX_VARIABLE].iter().any(|name| text.contains(name))
}
