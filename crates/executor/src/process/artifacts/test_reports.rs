//! Stores the test reports of an attempt, and the results that were parsed from them.

use escapement_actors::ports::{ARTIFACT_CHUNK_BYTES, AttemptEnd};
use escapement_domain::execution::artifact::{self, Artifact};
use escapement_domain::record::Hash;
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncBufRead, AsyncReadExt as _};

use super::{Receiver, before};
use crate::junit::RESULTS_PATH;
use crate::mask::Ending;

impl Receiver<'_> {
    /// Parses a test report, and stores it with secrets masked, because it contains the program's output.
    pub(super) async fn receive_report(
        &mut self,
        guardian: &mut (impl AsyncBufRead + Unpin + Send),
        mut deadline: std::pin::Pin<&mut impl Future<Output = ()>>,
        path: &str,
        mut left: u64,
    ) -> Result<(), String> {
        let mask = self.transcript.mask();
        let path = mask.text(path.to_owned());
        let reports = self.reports.as_mut().ok_or("the action has no `junit`")?;
        reports.begin(&path).await;
        let (mut masking, mut digest, mut bytes) = (Some(mask.stream()), Sha256::new(), 0);
        while let Some(stream) = &mut masking {
            let length = u32::try_from(left).unwrap_or(u32::MAX).min(ARTIFACT_CHUNK_BYTES);
            let (mut chunk, mut masked) = (vec![0; length as usize], Vec::new());
            before(deadline.as_mut(), guardian.read_exact(&mut chunk)).await?;
            left -= u64::from(length);
            reports.write(&chunk).await;
            stream.push(&chunk, &mut masked);
            if let Some(stream) = masking.take_if(|_| chunk.is_empty()) {
                stream.finish(Ending::Complete, &mut masked);
            }
            digest.update(&masked);
            bytes += masked.len() as u64;
            self.writer.write(masked).await.map_err(|error| format!("cannot keep `{path}`: {error}"))?;
        }
        self.kept
            .push(Artifact { junit: true, ..Artifact::new(&path, bytes, Hash(digest.finalize().into())) });
        Ok(())
    }

    /// Applies the test results to the attempt's end. They are stored as the last artifact, unless a part of
    /// another file precedes them.
    pub(super) async fn conclude_tests(&mut self, end: &mut AttemptEnd, are_files_whole: bool) {
        let Some(mut reports) = self.reports.take() else { return };
        // Reports are sent first, so an error among them may have cost one.
        if let Some(error) = self.error.clone().filter(|_| self.kept.iter().all(|kept| kept.junit)) {
            reports.add_problem(error).await;
        }
        let transcript = self.transcript;
        let results = reports.finish(end, |line| transcript.system(line)).await;
        if !are_files_whole {
            return;
        }
        let artifact =
            Artifact::new(RESULTS_PATH, results.len() as u64, Hash(Sha256::digest(&results).into()));
        let listed = [&self.kept[..], std::slice::from_ref(&artifact)].concat();
        if !artifact::fits(&listed) {
            return self.fail("cannot keep the test results: the attempt has too many artifacts");
        }
        match self.writer.write(results).await {
            Ok(()) => self.kept.push(Artifact { junit: true, ..artifact }),
            Err(error) => self.fail(&format!("cannot keep the test results: {error}")),
        }
    }
}
