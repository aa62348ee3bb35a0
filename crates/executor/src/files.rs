//! Stores the files of one attempt, whether a program, a target or a worker delivers them, and applies its test
//! reports to its outcome.
//!
//! Invariants: an artifact is listed only if its content is durable. Bytes are searched for secrets before they are written.
//! Does not contain: where the files come from.

use bytes::Bytes;
use escapement_actors::ports::{ArtifactWriter, AttemptEnd, AttemptFailure, AttemptOrder, Finished};
use escapement_boxed::boxed;
use escapement_domain::executions::artifact::{self, Artifact};
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::messages::record::Hash;
use escapement_domain::workflows::split::RECEIPT_PATH;
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use sha2::{Digest as _, Sha256};

use crate::failure;
use crate::junit::{Engine, Expectations, RESULTS_PATH, ReportReader, RetryItems};
use crate::mask::{Ending, FileSearch, Mask, SecretSearch};
use crate::output::Transcript;
use crate::secrets::{named_literals, secret_parameters};
use crate::test_plan::part::Part;

/// Maximum lines about skipped files in an attempt's output.
const NOTICES_MAX: usize = 20;

/// The content of a file. An error says why the rest is missing.
pub type FileContent<'a> = BoxStream<'a, Result<Bytes, String>>;

/// The files of one attempt while they arrive. If it is dropped, nothing is kept.
pub struct AttemptFiles {
    writer: Box<dyn ArtifactWriter>,
    mask: Mask,
    pub(crate) search: SecretSearch,
    /// Absent if the attempt runs elsewhere.
    transcript: Option<Transcript>,
    kept: Vec<Artifact>,
    /// The first reason why a file was not kept.
    error: Option<String>,
    /// The first path in `artifacts` that has no file. Unlike an error, it says nothing about the reports.
    pub(crate) missing: Option<String>,
    /// Whether the stored bytes end with a part of a file.
    is_broken: bool,
    has_own_items: bool,
    notices: usize,
    reports: Option<ReportReader>,
    expectations: Expectations,
    /// The names that a shard was given.
    pub(crate) part: Option<Part>,
}

impl std::fmt::Debug for AttemptFiles {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("AttemptFiles").field("kept", &self.kept).finish_non_exhaustive()
    }
}

fn contains_secret(name: &str) -> String {
    let credential = match name.strip_prefix("literal.") {
        Some(name) => format!("the credential that is written in the task as `{name}`"),
        None => format!("the secret `{name}`"),
    };
    format!(
        "it contains {credential}; keep that out of the file, or add `secrets_in_artifacts: [{name}]` if everybody \
         who may read the task may see it"
    )
}

impl AttemptFiles {
    /// For the files that a worker or a target uploads. `secrets` are masked in its reports.
    #[must_use]
    pub fn uploaded(writer: Box<dyn ArtifactWriter>, secrets: &[&str]) -> Self {
        let mask = Mask::of(secrets.iter().copied());
        Self {
            writer,
            mask,
            search: SecretSearch::default(),
            transcript: None,
            kept: Vec::new(),
            error: None,
            missing: None,
            is_broken: false,
            has_own_items: false,
            notices: 0,
            reports: None,
            expectations: Expectations::default(),
            part: None,
        }
    }

    pub(crate) fn new(writer: Box<dyn ArtifactWriter>, transcript: &Transcript) -> Self {
        Self {
            mask: transcript.mask().clone(),
            transcript: Some(transcript.clone()),
            ..Self::uploaded(writer, &[])
        }
    }

    /// Refuses uploaded files that contain one of these secrets, by name, or a secret parameter or a literal credential of
    /// the order.
    pub fn refuse_secrets(&mut self, order: &AttemptOrder, mut secrets: Vec<(String, String)>) {
        secrets.extend(secret_parameters(order));
        secrets.extend(named_literals(&mut order.action.clone()));
        self.search = SecretSearch::new(&order.tenant, &order.action, &secrets);
    }

    /// The files so far.
    #[must_use]
    pub fn kept(&self) -> &[Artifact] {
        &self.kept
    }

    /// Leaves the retry items to the engine, even if it names none.
    pub fn use_own_items(&mut self) {
        self.has_own_items = true;
    }

    /// Sets the cases against which the reports are judged.
    pub fn expect(&mut self, expectations: Expectations) {
        self.expectations = expectations;
    }

    /// Makes it a problem if no report arrives.
    pub(crate) fn expect_reports(&mut self, problem: String) {
        self.reports = Some(ReportReader::new(problem, self.mask.clone()));
    }

    pub(crate) fn keep_link(&mut self, path: &str, target: &str) {
        if self.has_secret(path) || self.has_secret(target) {
            return self.fail(&format!("cannot keep `{path}`: its name or target contains a secret"));
        }
        self.kept.push(Artifact::link(path, target));
    }

    /// Stores a file, unless it contains a secret.
    ///
    /// # Errors
    /// Why it could not be read or written. No further file can be kept.
    #[boxed]
    pub async fn keep(
        &mut self,
        path: &str,
        executable: bool,
        mut content: FileContent<'_>,
    ) -> Result<(), String> {
        let unwritten = |error| format!("cannot keep `{path}`: {error}");
        // An error is the reason to refuse the file. Its path would be stored in the log, where it cannot be masked.
        let mut search = if self.has_secret(path) {
            Err("its name contains a secret".into())
        } else {
            Ok(self.search.file())
        };
        let (mut digest, mut bytes) = (Sha256::new(), 0);
        self.is_broken = true;
        // A refused file is read to its end too, because the next one follows it.
        while let Some(chunk) = content.try_next().await? {
            if let Ok(Some(file)) = search {
                search = file.next(chunk.clone()).await.map(Some).map_err(|name| contains_secret(&name));
            }
            if search.is_ok() {
                digest.update(&chunk);
                bytes += chunk.len() as u64;
                self.writer.write(chunk.into()).await.map_err(unwritten)?;
            }
        }

        let finish = |file: FileSearch| file.finish().map_err(|name| contains_secret(&name));
        match search.and_then(|file| file.map_or(Ok(()), finish)) {
            Ok(()) => {
                let sha256 = Hash(digest.finalize().into());
                self.kept.push(Artifact { executable, ..Artifact::new(path, bytes, sha256) });
            }
            Err(reason) => {
                self.fail(&format!("cannot keep `{path}`: {reason}"));
                self.writer.take_back(bytes).await.map_err(unwritten)?;
            }
        }
        self.is_broken = false;
        Ok(())
    }

    /// Parses a test report, and stores it with secrets masked, because it contains the output of the tests.
    ///
    /// # Errors
    /// As [`Self::keep`].
    #[boxed]
    pub async fn keep_report(&mut self, path: &str, mut content: FileContent<'_>) -> Result<(), String> {
        let Self { mask, reports, writer, .. } = self;
        let path = mask.text(path.to_owned());
        let reports = reports.get_or_insert_with(|| ReportReader::new(String::new(), mask.clone()));
        reports.begin(&path).await;
        self.is_broken = true;
        let (mut masking, mut digest, mut bytes) = (Some(mask.stream()), Sha256::new(), 0);
        while let Some(stream) = &mut masking {
            let mut masked = Vec::new();
            match content.try_next().await? {
                Some(chunk) if chunk.is_empty() => continue,
                Some(chunk) => {
                    stream.push(&chunk, &mut masked);
                    reports.write(chunk).await;
                }
                None => {
                    masking.take().into_iter().for_each(|it| it.finish(Ending::Complete, &mut masked));
                    reports.write(Bytes::new()).await;
                }
            }
            digest.update(&masked);
            bytes += masked.len() as u64;
            writer.write(masked).await.map_err(|error| format!("cannot keep `{path}`: {error}"))?;
        }
        self.is_broken = false;
        self.kept
            .push(Artifact { junit: true, ..Artifact::new(&path, bytes, Hash(digest.finalize().into())) });
        Ok(())
    }

    /// Makes the files of a worker or target durable, and returns them with the outcome that its reports give the
    /// attempt. `retry_items` are those with which the attempt started.
    #[boxed]
    pub async fn conclude(self, end: AttemptEnd, retry_items: Option<&str>) -> Finished {
        let are_named_by_engine = self.has_own_items;
        let mut finished = end.into();
        self.finish(
            &mut finished,
            RetryItems { given: retry_items, are_named_by_engine, engine: Engine::Remote },
        )
        .await;
        finished
    }

    /// Adds the files to `finished`, which becomes a failure if a file could not be kept.
    pub(crate) async fn finish(mut self, finished: &mut Finished, items: RetryItems<'_>) {
        self.conclude_tests(&mut finished.end, items).await;
        if let Some(path) = self.missing.take() {
            self.fail(&format!(
                "`{path}` in artifacts has no file; if it is optional, write a pattern such as `{path}*`"
            ));
        }
        let Self { writer, transcript, mut kept, mut error, notices, .. } = self;
        let write = |line: String| transcript.iter().for_each(|it| it.system(line.clone()));
        if notices > NOTICES_MAX {
            write(format!("{} more messages about artifacts are omitted", notices - NOTICES_MAX));
        }
        if !kept.is_empty()
            && let Err(cause) = writer.finish().await
        {
            let message = format!("cannot store the artifacts: {cause}");
            write(format!("error: {message}"));
            error.get_or_insert(message);
            kept.clear();
        }
        if !kept.is_empty() {
            let bytes: u64 = kept.iter().map(|artifact| artifact.bytes).sum();
            let noun = if kept.len() == 1 { "artifact" } else { "artifacts" };
            let unit = if bytes == 1 { "byte" } else { "bytes" };
            write(format!("kept {} {noun} ({bytes} {unit})", kept.len()));
        }
        finished.artifacts = kept;
        // The attempt's own failure says more than a missing file.
        if let (Some(error), AttemptEnd::Succeeded { result }) = (error, &mut finished.end) {
            let failed = failure(FailureClass::Other, format!("artifacts are incomplete: {error}"));
            finished.end = AttemptFailure { result: result.take(), ..failed }.into();
        }
    }

    /// Applies the test results to the attempt's end. They are stored as the last artifact, unless a part of
    /// another file precedes them.
    async fn conclude_tests(&mut self, end: &mut AttemptEnd, items: RetryItems<'_>) {
        let Some(mut reports) = self.reports.take() else { return };
        // Programs send their reports first, so an error among them may have cost one.
        if let Some(error) = self
            .error
            .clone()
            .filter(|_| self.kept.iter().all(|kept| kept.junit || &*kept.path == RECEIPT_PATH))
        {
            reports.add_problem(error).await;
        }
        let transcript = self.transcript.clone();
        let observed = transcript.as_ref().map(Transcript::take_observed);
        reports.part = self.part.take();
        let note = |line: String| transcript.iter().for_each(|it| it.system(line.clone()));
        let results = reports.finish(end, items, &self.expectations, observed, note).await;
        if self.is_broken {
            return;
        }
        let artifact = Artifact::new(RESULTS_PATH, results.len() as u64, Hash::of(&results));
        if !artifact::fits(&[&self.kept[..], std::slice::from_ref(&artifact)].concat()) {
            return self.fail("cannot keep the test results: the attempt has too many artifacts");
        }
        match self.writer.write(results).await {
            Ok(()) => self.kept.push(Artifact { junit: true, ..artifact }),
            Err(error) => self.fail(&format!("cannot keep the test results: {error}")),
        }
    }

    fn has_secret(&self, text: &str) -> bool {
        self.mask.text(text.to_owned()) != text
    }

    pub(crate) fn note(&mut self, text: String) {
        self.notices += 1;
        if let Some(transcript) = self.transcript.as_ref().filter(|_| self.notices <= NOTICES_MAX) {
            transcript.system(text);
        }
    }

    /// Records why a file is missing.
    pub(crate) fn fail(&mut self, error: &str) {
        if self.error.is_some() {
            return self.note(format!("error: {error}"));
        }
        // The first error is shown however many warnings came before.
        self.transcript.iter().for_each(|it| it.system(format!("error: {error}")));
        self.error = Some(self.mask.text(error.to_owned()));
    }
}
