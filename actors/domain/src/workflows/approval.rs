//! The artifacts that an approval covers, and their digest.
//!
//! The service computes the digest from the read models when a person decides, and a proof computes it again from
//! the event log. The digest is stored in events, so its definition cannot change.
//!
//! Does not contain: the rules for deciding an approval (see [`chains`](crate::dependencies::rules::chains)).

use std::sync::Arc;

use escapement_base::json::quoted;

use crate::executions::artifact::Artifact;
use crate::executions::inputs::ExecutionInputs;
use crate::executions::state::Occurrence;
use crate::messages::record::Hash;

/// The executions and files of calls that one step, approval or listing follows, together.
pub const CALL_TREE_ENTRIES_MAX: usize = 50_000;

/// The place of an execution's artifacts and test cases in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepPath {
    /// The step's name, after the steps and items that called its workflow, as in `build/0/compile`. `None` for a plain task.
    pub step: Option<Arc<str>>,
    /// The index of the item in the last step's matrix.
    pub item: Option<u32>,
}

impl StepPath {
    /// A step and its item.
    #[must_use]
    pub fn new(step: Option<Arc<str>>, item: Option<u32>) -> Self {
        Self { step, item }
    }

    /// The place of an execution in its own run. A step that stands for a plain task has none.
    #[must_use]
    pub fn of(occurrence: Occurrence, binding: Option<&ExecutionInputs>) -> Self {
        let item = if let Occurrence::Step { item, .. } = occurrence { item } else { None };
        match binding {
            Some(binding) if item.is_some() || !binding.options.is_whole_task => {
                Self::new(binding.step.clone(), item)
            }
            _ => Self::default(),
        }
    }

    /// `STEP` or `STEP/ITEM`.
    #[must_use]
    pub fn directory(&self) -> Option<String> {
        let step = self.step.as_ref()?;
        Some(self.item.map_or_else(|| step.to_string(), |item| format!("{step}/{item}")))
    }

    /// The place in this step's run of `inner`, which is a place in the task that the step calls.
    #[must_use]
    pub fn join(&self, inner: &Self) -> Self {
        match (self.directory(), &inner.step) {
            (Some(outer), Some(step)) => Self::new(Some(format!("{outer}/{step}").into()), inner.item),
            (Some(_), None) => self.clone(),
            (None, _) => inner.clone(),
        }
    }

    /// An artifact of this place, as an approval covers it.
    #[must_use]
    pub fn cover(&self, artifact: &Artifact) -> CoveredArtifact {
        CoveredArtifact {
            step: self.step.clone().unwrap_or_default(),
            item: self.item,
            path: artifact.path.clone(),
            sha256: artifact.covered_digest(),
        }
    }
}

/// One file that an approval covers. The order of the fields is the canonical order of a list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CoveredArtifact {
    /// The step that kept it, as in [`StepPath`].
    pub step: Arc<str>,
    /// The index of the item in that step's matrix.
    pub item: Option<u32>,
    /// The artifact's path.
    pub path: Arc<str>,
    /// The SHA-256 digest of its content.
    pub sha256: Hash,
}

/// SHA-256 of one line of compact JSON, `[step,item,path,sha256]`, for each artifact in canonical order.
#[must_use]
pub fn artifacts_digest(artifacts: &[CoveredArtifact]) -> Hash {
    let mut sorted: Vec<&CoveredArtifact> = artifacts.iter().collect();
    sorted.sort_unstable();
    let line = |artifact: &CoveredArtifact| {
        let item = artifact.item.map_or_else(|| "null".to_owned(), |item| item.to_string());
        format!("[{},{item},{},\"{}\"]\n", quoted(&artifact.step), quoted(&artifact.path), artifact.sha256)
    };
    Hash::of(sorted.into_iter().map(line).collect::<String>().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn covered(step: &str, item: Option<u32>, path: &str) -> CoveredArtifact {
        CoveredArtifact { step: step.into(), item, path: path.into(), sha256: Hash([0xab; 32]) }
    }

    #[test]
    fn the_digest_is_that_of_the_documented_lines_in_any_order_of_the_input() {
        let sha256 = "ab".repeat(32);
        let lines = format!(
            "[\"build\",null,\"a \\\"b\\\"\",\"{sha256}\"]\n[\"test\",2,\"z\",\"{sha256}\"]\n\
             [\"test\",10,\"a\",\"{sha256}\"]\n"
        );
        let artifacts = [
            covered("test", Some(10), "a"),
            covered("build", None, "a \"b\""),
            covered("test", Some(2), "z"),
        ];
        assert_eq!(artifacts_digest(&artifacts), Hash::of(lines.as_bytes()));
        assert_eq!(artifacts_digest(&[]), Hash::of(b""));
    }
}
