//! Attempt results reported by the cluster's workers.

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, Incarnation, NodeId, TenantId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::encoding::capability::Capability;
use crate::executions::artifact::Artifact;
use crate::executions::error_line::LineDigest;
use crate::executions::failure::{Failure, FailureClass};
use crate::executions::usage::Usage;
use crate::tasks::sealed::Sealed;

/// Attempt results from one worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The worker's node.
    pub node: NodeId,
    /// The worker's incarnation.
    pub incarnation: Incarnation,
    /// The worker's report number, from 1. A duplicate report changes nothing.
    pub sequence: u64,
    /// The results.
    pub results: Vec<AttemptResult>,
}

/// The end of one attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptResult {
    /// The execution.
    pub execution: ExecutionId,
    /// The execution's tenant, for the record when the execution is no longer open.
    pub tenant: TenantId,
    /// The fencing token under which it was made.
    pub token: u64,
    /// When it began, by the worker's clock.
    pub started_at: Timestamp,
    /// When it ended, by the worker's clock.
    pub finished_at: Timestamp,
    /// How it ended.
    pub outcome: AttemptOutcome,
    /// The attempt's resource usage, if the worker measured it.
    pub usage: Option<Usage>,
    /// The files that it kept.
    #[serde(with = "Since::<19>")]
    pub artifacts: Vec<Artifact>,
}

/// How an attempt ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptOutcome {
    /// It succeeded and returned this JSON text.
    Succeeded(Option<Sealed>),
    /// It failed.
    Failed(Failure),
    /// It timed out.
    TimedOut,
    /// It was cancelled.
    Cancelled,
    /// The worker is shutting down and returns the attempt, which is known to have ended.
    HandedBack,
    /// The worker is shutting down and never started the attempt, so it had no effects.
    NotStarted,
}

/// A lease that ended without a report from its worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseEnd {
    /// The execution.
    pub execution: ExecutionId,
    /// The fencing token of the attempt.
    pub token: u64,
    /// Whether the attempt timed out. Otherwise its lease expired.
    pub timed_out: bool,
}

impl AttemptResult {
    /// Gives the failure of a program that has exited its last line on standard error, if a format can hold it.
    pub fn set_error_line(&mut self, line: Option<LineDigest>, format: u8) {
        if let AttemptOutcome::Failed(failure) = &mut self.outcome {
            let has_exited = matches!(failure.class, FailureClass::ExitCode(_));
            failure.error_line = if has_exited && Capability::ErrorLines.is_in(format) { line } else { None };
        }
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::codec::{self, VERSION};

    use super::*;
    use crate::executions::error_line::ErrorLine;

    #[test]
    fn only_an_exit_gets_an_error_line_and_only_in_a_format_that_holds_it() {
        let mut line = ErrorLine::default();
        line.push("smtp timeout");
        let format_needed = |class, format| {
            let mut result = AttemptResult {
                execution: ExecutionId(1),
                tenant: TenantId::CLUSTER,
                token: 1,
                started_at: Timestamp(0),
                finished_at: Timestamp(0),
                outcome: AttemptOutcome::Failed(Failure { class, ..Failure::new("it failed") }),
                usage: None,
                artifacts: Vec::new(),
            };
            result.set_error_line(line.digest(), format);
            codec::encode(&result)[0]
        };

        let since = Capability::ErrorLines.since();
        assert_eq!(format_needed(FailureClass::ExitCode(1), VERSION), since);
        assert!(format_needed(FailureClass::ExitCode(1), since - 1) < since);
        assert!(format_needed(FailureClass::TimedOut, VERSION) < since);
    }
}
