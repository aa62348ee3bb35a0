//! Validates what agents report, before any of it reaches the log.

use escapement_base::codec;
use escapement_base::limits::{
    ERROR_BYTES_MAX, FAILED_ITEMS_BYTES_MAX, LABEL_BYTES_MAX, LABELS_MAX, SLOTS_MAX,
};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::artifact;
use escapement_domain::executions::failure::Failure;
use escapement_domain::hosts::instance::{InstanceReport, LENT_STARTS_MAX};
use escapement_domain::hosts::protocol::{AttemptReport, Position, UPLOAD_BYTES_MAX};
use escapement_domain::hosts::{AgentEnd, AgentReport};
use escapement_domain::messages::command::{AttemptOutcome, AttemptResult};
use escapement_domain::tasks::sealed::Sealed;
use escapement_formats::json::ValidationError;
use serde::de::IgnoredAny;

use crate::ServiceError;

/// Bytes of an encoded report, which is mostly the agent's allow lists.
const REPORT_BYTES_MAX: usize = 64 * 1024;

fn invalid(pointer: &str, detail: String) -> ServiceError {
    ServiceError::Invalid { faults: vec![ValidationError { pointer: pointer.to_owned(), detail }] }
}

fn is_line(text: &str) -> bool {
    text.len() <= LABEL_BYTES_MAX && !text.contains(char::is_control)
}

/// Checks what an instance reports about itself.
pub(super) fn check_instance(report: &InstanceReport) -> Result<(), ServiceError> {
    let mut texts = report.obstacle.iter().chain([&report.instance.description]);
    if texts.all(|text| is_line(text))
        && report.lent_starts.len().max(report.repeated.len()) <= LENT_STARTS_MAX
    {
        return Ok(());
    }
    let detail = format!(
        "an instance reports lines of at most {LABEL_BYTES_MAX} bytes, and at most {LENT_STARTS_MAX} loans"
    );
    Err(invalid("/instance", detail))
}

/// Checks what an agent reports about itself.
pub(super) fn check_report(report: &AgentReport) -> Result<(), ServiceError> {
    if report.slots > SLOTS_MAX {
        return Err(invalid("/report/slots", format!("an agent has at most {SLOTS_MAX} slots")));
    }
    if report.facts.len() > LABELS_MAX
        || !report.facts.iter().all(|(name, value)| is_line(name) && is_line(value))
    {
        let detail = format!(
            "an agent has at most {LABELS_MAX} facts of at most {LABEL_BYTES_MAX} bytes, without control characters"
        );
        return Err(invalid("/report/facts", detail));
    }
    if codec::encode(report).len() > REPORT_BYTES_MAX {
        let detail = format!("the allowed programs and images take more than {REPORT_BYTES_MAX} bytes");
        return Err(invalid("/report/offers", detail));
    }
    Ok(())
}

/// Checks the size of a request's uploads. An agent may exceed its budget by its last chunk.
pub(super) fn check_uploads(attempts: &[AttemptReport]) -> Result<(), ServiceError> {
    let bytes_of = |attempt: &AttemptReport| {
        attempt.artifacts.len() + attempt.output.iter().map(|chunk| chunk.text.len() + 1).sum::<usize>()
    };
    let bytes_max = 2 * UPLOAD_BYTES_MAX;
    if attempts.iter().map(bytes_of).sum::<usize>() > bytes_max {
        return Err(invalid("/attempts", format!("a request uploads at most {bytes_max} bytes")));
    }
    Ok(())
}

/// What the state allows the result of an attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct ResultBounds {
    pub(super) granted_at: Timestamp,
    pub(super) now: Timestamp,
    pub(super) result_bytes_max: usize,
}

/// Makes an end fit for the log. An invalid result becomes a failure, because refusing it would leave its attempt
/// running for ever.
pub(super) fn checked_end(end: AgentEnd, position: Position, bounds: ResultBounds) -> AgentEnd {
    let AgentEnd::Finished(mut result) = end else { return end };
    // Handing back is free of charge, so an agent could repeat an attempt without limit.
    if matches!(result.outcome, AttemptOutcome::HandedBack) {
        return AgentEnd::Lost;
    }
    if let Err(problem) = check_result(&result, position, bounds.result_bytes_max) {
        result.artifacts.clear();
        result.outcome =
            AttemptOutcome::Failed(Failure::new(format!("the agent reported an invalid result: {problem}")));
    }
    // The host's clock may be wrong: keep the duration, and move it between the grant and now.
    let (earliest, latest) = (bounds.granted_at.0, bounds.now.0.max(bounds.granted_at.0));
    let duration = result.finished_at.0.saturating_sub(result.started_at.0).clamp(0, latest - earliest);
    result.finished_at = Timestamp(result.finished_at.0.clamp(earliest + duration, latest));
    result.started_at = Timestamp(result.finished_at.0 - duration);
    AgentEnd::Finished(result)
}

fn check_result(result: &AttemptResult, position: Position, result_bytes_max: usize) -> Result<(), String> {
    match &result.outcome {
        AttemptOutcome::Succeeded(value) => check_json("result", value.as_ref(), result_bytes_max)?,
        AttemptOutcome::Failed(failure) => {
            if failure.error.len() > ERROR_BYTES_MAX {
                return Err(format!("`error` has more than {ERROR_BYTES_MAX} bytes"));
            }
            check_json("result", failure.result.as_ref(), result_bytes_max)?;
            check_json("failed_items", failure.failed_items.as_ref(), FAILED_ITEMS_BYTES_MAX)?;
        }
        _ => {}
    }
    let files = &result.artifacts;
    let is_valid = |file: &artifact::Artifact| {
        artifact::is_path(&file.path)
            && file.stored_on.is_none()
            && file.link.as_ref().is_none_or(|target| {
                file.bytes == 0 && artifact::link_destination(&file.path, target).is_some()
            })
    };
    if !artifact::fits(files) || !files.iter().all(is_valid) {
        return Err("`artifacts` is too long, or has an invalid path or link".into());
    }
    if files.iter().try_fold(0_u64, |sum, file| sum.checked_add(file.bytes)) != Some(position.artifact_bytes)
    {
        return Err("the sizes in `artifacts` do not add up to the uploaded content".into());
    }
    Ok(())
}

fn check_json(field: &str, value: Option<&Sealed>, bytes_max: usize) -> Result<(), String> {
    let is_valid = |text: &str| text.len() <= bytes_max && serde_json::from_str::<IgnoredAny>(text).is_ok();
    match value {
        Some(value) if !value.text().is_some_and(is_valid) => {
            Err(format!("`{field}` is not JSON of at most {bytes_max} bytes"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::identifier::{ExecutionId, TenantId};
    use escapement_domain::executions::artifact::Artifact;
    use escapement_domain::messages::record::Hash;

    use super::*;

    fn checked(value: &str, artifacts: Vec<Artifact>, artifact_bytes: u64) -> AttemptResult {
        let result = AttemptResult {
            execution: ExecutionId(1),
            tenant: TenantId::CLUSTER,
            token: 1,
            started_at: Timestamp(100),
            finished_at: Timestamp(400),
            outcome: AttemptOutcome::Succeeded(Some(Sealed::in_clear(value.into()))),
            usage: None,
            artifacts,
        };
        let bounds =
            ResultBounds { granted_at: Timestamp(1_000), now: Timestamp(2_000), result_bytes_max: 8 };
        match checked_end(
            AgentEnd::Finished(Box::new(result)),
            Position { chunks: 0, artifact_bytes },
            bounds,
        ) {
            AgentEnd::Finished(result) => *result,
            AgentEnd::Lost | AgentEnd::Unknown(_) => panic!("it has a result"),
        }
    }

    #[test]
    fn a_result_from_a_slow_clock_keeps_its_duration() {
        let result = checked("[1]", vec![Artifact::new("a", 3, Hash::default())], 3);
        assert!(matches!(result.outcome, AttemptOutcome::Succeeded(_)));
        assert_eq!((result.started_at, result.finished_at), (Timestamp(1_000), Timestamp(1_300)));
    }

    #[test]
    fn an_invalid_result_becomes_a_failure() {
        let file = |path| vec![Artifact::new(path, 3, Hash::default())];
        for result in [
            checked("[1", Vec::new(), 0),
            checked("[1,2,3,4,5]", Vec::new(), 0),
            checked("1", file("../a"), 3),
            checked("1", file("a"), 2),
        ] {
            assert!(matches!(result.outcome, AttemptOutcome::Failed(_)), "{result:?}");
            assert!(result.artifacts.is_empty());
        }
    }
}
