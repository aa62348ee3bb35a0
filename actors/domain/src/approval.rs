//! The artifacts that an approval covers, and their digest.
//!
//! The service computes the digest from the read models when a person decides, and a proof computes it again from
//! the event log. The digest is stored in events, so its definition cannot change.
//!
//! Does not contain: the rules for deciding an approval (see [`chains`](crate::replica::chains)).

use std::sync::Arc;

use crate::execution::artifact::Artifact;
use crate::json::quoted;
use crate::record::Hash;
use crate::workflow::Plan;

/// One file that an approval covers. The order of the fields is the canonical order of a list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CoveredArtifact {
    /// The name of the step that kept it.
    pub step: Arc<str>,
    /// The index of the item in that step's matrix.
    pub item: Option<u32>,
    /// Its path.
    pub path: Arc<str>,
    /// The SHA-256 digest of its content.
    pub sha256: Hash,
}

/// The artifacts of the last attempt of an execution that counts for a step or for an item of its matrix.
#[derive(Clone, Copy, Debug)]
pub struct StepArtifacts<'a> {
    /// The step's position in the workflow.
    pub step: u16,
    /// The index of the item.
    pub item: Option<u32>,
    /// The files.
    pub artifacts: &'a [Artifact],
}

/// Selects the artifacts of the ancestors of the step at position `approval`, in canonical order.
#[must_use]
pub fn covered_artifacts<'a>(
    plan: &Plan,
    approval: u16,
    steps: impl IntoIterator<Item = StepArtifacts<'a>>,
) -> Vec<CoveredArtifact> {
    let Some(approval) = plan.steps.get(usize::from(approval)) else { return Vec::new() };
    let mut covered = Vec::new();
    for kept in steps.into_iter().filter(|kept| approval.ancestors.contains(&usize::from(kept.step))) {
        let step = &plan.steps[usize::from(kept.step)].name;
        covered.extend(kept.artifacts.iter().map(|artifact| CoveredArtifact {
            step: step.clone(),
            item: kept.item,
            path: artifact.path.clone(),
            sha256: artifact.covered_digest(),
        }));
    }
    covered.sort_unstable();
    covered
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
    use crate::codec::Since;
    use crate::task::action::Action;
    use crate::task::definition::Definition;
    use crate::task::trigger::Trigger;
    use crate::workflow::{Approval, Step, StepWork};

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

    #[test]
    fn only_the_artifacts_of_ancestors_are_covered() {
        let step = |name: &str, needs: &[&str]| Step {
            needs: needs.iter().map(|need| (*need).into()).collect(),
            ..Step::new(name, StepWork::Approval(Approval::default()))
        };
        let steps =
            vec![step("make", &[]), step("docs", &[]), step("check", &["make"]), step("approve", &["check"])];
        let plan = Plan::of(&Definition::new("t", Trigger::Manual, Action::Workflow { steps, since: Since }));
        let artifacts = [Artifact::new("file", 1, Hash([0xab; 32]))];
        let kept = [(0, None), (1, None), (2, Some(1)), (9, None)].map(|(step, item)| StepArtifacts {
            step,
            item,
            artifacts: &artifacts,
        });
        let expected = [covered("check", Some(1), "file"), covered("make", None, "file")];
        assert_eq!(covered_artifacts(&plan, 3, kept), expected);
    }
}
