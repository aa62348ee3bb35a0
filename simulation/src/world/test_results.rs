//! The test results that some steps keep. Their content follows from the attempt, so every node can read them, as
//! from a shared archive.

use escapement_actors::ports::{
    ArtifactKey, ArtifactRange, ArtifactReadError, ArtifactStore, ArtifactWriter,
};
use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::artifact::Artifact;
use escapement_domain::executions::test_history::RESULTS_PATH;
use escapement_domain::messages::record::Hash;
use escapement_domain::workflows::split::RECEIPT_PATH;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};

use crate::notifications::{BOTH_CASES, ONE_CASE};

/// The results of the notification drill's suite, by failure rate. A read tells them apart by their length.
const SUITE_RESULTS: [(u64, &str); 2] = [
    (
        ONE_CASE.0,
        r#"{"cases":[{"name":"a","status":"failed"},{"name":"b","status":"passed"}],"problems":[]}"#,
    ),
    (
        BOTH_CASES.0,
        r#"{"cases":[{"name":"a","status":"failed"},{"name":"b","status":"failed"}], "problems":[]}"#,
    ),
];

fn results_of(content: &[u8]) -> Artifact {
    Artifact { junit: true, ..Artifact::new(RESULTS_PATH, content.len() as u64, Hash::of(content)) }
}

/// The artifacts of an attempt with this failure rate, if it runs the drill's suite.
pub(super) fn of_suite(fails_per_mille: u64) -> Option<Vec<Artifact>> {
    let (_, content) = SUITE_RESULTS.iter().find(|(rate, _)| *rate == fails_per_mille)?;
    Some(vec![results_of(content.as_bytes())])
}

fn content(token: u64) -> Vec<u8> {
    let status = if token.is_multiple_of(2) { "passed" } else { "failed" };
    format!(r#"{{"cases":[{{"name":"a","status":"{status}"}}],"problems":[]}}"#).into_bytes()
}

/// Whether the one case in the results of a workflow's step has failed.
pub(crate) fn has_failed_case(results: &Artifact) -> bool {
    results.sha256 == Hash::of(&content(1))
}

/// The artifacts of an attempt of a workflow's step.
pub(super) fn artifacts(execution: ExecutionId, token: u64) -> Vec<Artifact> {
    let results = results_of(&content(token));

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
        let suite = SUITE_RESULTS.iter().find(|(_, text)| text.len() == range.bytes as usize);
        ready(Ok(suite.map_or_else(|| content(range.key.token), |(_, text)| text.as_bytes().to_vec())))
            .boxed()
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
