//! The test results that some steps keep. Their content follows from the attempt, so every node can read them, as
//! from a shared archive.

use escapement_actors::ports::{
    ArtifactKey, ArtifactRange, ArtifactReadError, ArtifactStore, ArtifactWriter,
};
use escapement_domain::execution::artifact::Artifact;
use escapement_domain::identifier::ExecutionId;
use escapement_domain::record::Hash;
use escapement_domain::test_history::RESULTS_PATH;
use escapement_domain::workflow::split::RECEIPT_PATH;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};

fn content(token: u64) -> Vec<u8> {
    let status = if token.is_multiple_of(2) { "passed" } else { "failed" };
    format!(r#"{{"cases":[{{"name":"a","status":"{status}"}}],"problems":[]}}"#).into_bytes()
}

/// The artifacts of an attempt of a workflow's step.
pub(super) fn artifacts(execution: ExecutionId, token: u64) -> Vec<Artifact> {
    let content = content(token);
    let results =
        Artifact { junit: true, ..Artifact::new(RESULTS_PATH, content.len() as u64, Hash::of(&content)) };

    // Some attempts read another list of tests, which matters only in a shard.
    let mut artifacts = vec![Artifact::new(RECEIPT_PATH, 0, Hash::of(&[token.is_multiple_of(11).into()]))];
    artifacts.extend(execution.0.is_multiple_of(3).then_some(results));
    artifacts
}

/// Discards what is written.
pub(super) struct DerivedArtifacts;

impl ArtifactStore for DerivedArtifacts {
    fn create(&self, _: ArtifactKey) -> Box<dyn ArtifactWriter> {
        Box::new(Self)
    }

    fn read(&self, range: ArtifactRange) -> BoxFuture<'static, Result<Vec<u8>, ArtifactReadError>> {
        ready(Ok(content(range.key.token))).boxed()
    }
}

impl ArtifactWriter for DerivedArtifacts {
    fn write(&mut self, _: Vec<u8>) -> BoxFuture<'_, std::io::Result<()>> {
        ready(Ok(())).boxed()
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, std::io::Result<()>> {
        ready(Ok(())).boxed()
    }
}
