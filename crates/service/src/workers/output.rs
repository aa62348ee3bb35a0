//! The output that external workers upload: its request, and who may send it.
//!
//! Does not contain: storing it, which the gateway does as for agents.

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::hosts::protocol::{Chunk, Stream};
use escapement_domain::messages::response::Rejection;
use escapement_formats::json::{
    Field, Node, ValidationError, ValidationErrors, read, request_body, string_enum,
};
use escapement_security::Permission;
use serde::Serialize;
use utoipa::ToSchema;

use super::WorkerService;
use super::input::token;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::{AttemptRow, AttemptWorker};

/// Lines in one request.
const LINES_MAX: usize = 1_000;

request_body! {
    /// Consecutive lines of an attempt's output.
    #[derive(Debug, ToSchema)]
    pub struct OutputReport("an output report") {
        /// The lease token.
        lease_token: u64 as String = required(token),
        /// The number of the first of these lines in the attempt's output, from 0.
        from: u32 = required(read::integer(0..=u32::MAX)),
        /// Up to 1,000 lines.
        lines: Vec<ReportedLine> = required(read_lines),
    }
}

request_body! {
    /// One line of a worker's output.
    #[derive(Debug, ToSchema)]
    pub(crate) struct ReportedLine("a line") {
        /// Where it was written.
        stream: ReportedStream = required(Field::word),
        /// The text, without a line break at its end.
        text: String = required(Field::string),
        /// When it was written, in RFC 3339. Default: when the node receives it.
        at: Option<Timestamp> as Option<String> = optional(Field::instant),
    }
}

string_enum! {
    /// The streams to which a worker can write.
    #[derive(Debug, Serialize, ToSchema)]
    pub(crate) enum ReportedStream {
        Stdout = "stdout",
        Stderr = "stderr",
    }
}

fn read_lines(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<ReportedLine>> {
    let lines = field.elements_up_to(LINES_MAX, "lines", errors)?;
    Some(lines.iter().filter_map(|line| ReportedLine::read(line, errors)).collect())
}

impl OutputReport {
    /// Parses a request.
    ///
    /// # Errors
    /// All validation errors, at least one.
    pub fn parse(node: Node<'_>) -> Result<Self, Vec<ValidationError>> {
        read::document(node, Self::read)
    }
}

impl ReportedLine {
    fn into_chunk(self, now: Timestamp) -> Chunk {
        let stream = match self.stream {
            ReportedStream::Stdout => Stream::Stdout,
            ReportedStream::Stderr => Stream::Stderr,
        };
        Chunk { at: self.at.unwrap_or(now), stream, text: self.text }
    }
}

impl<'a> WorkerService<'a> {
    /// Stores the lines that continue an attempt's output on this node, and returns how many lines the node has.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`] if the attempt has ended or another worker holds the execution.
    #[boxed('a)]
    pub async fn append_output(
        self,
        caller: &Caller,
        execution: ExecutionId,
        report: OutputReport,
    ) -> Result<u64, ServiceError> {
        caller.may(Permission::Work)?;
        // A lagging node could miss the lease, or that the output has moved to another node.
        self.await_history(Consistency::Linearizable).await?;
        let row = self.find_execution(caller, execution)?;
        let is_held = |attempt: &&AttemptRow| {
            attempt.token == report.lease_token
                && attempt.outcome.is_none()
                && matches!(
                    attempt.worker,
                    AttemptWorker::Outside(_) | AttemptWorker::OutsideWithOutput { .. }
                )
        };
        let attempt = row.attempts.last().filter(is_held).ok_or(Rejection::StaleLease)?;
        let now = self.now();
        let chunks = report.lines.into_iter().map(|line| line.into_chunk(now)).collect();
        self.agent_service().store_worker_output(&row, attempt, report.from.into(), chunks).await
    }
}
