//! Spans for client commands, from their submission on the receiving node until they are committed.

use std::sync::Arc;

use escapement_actors::intent::{
    AgentBatch, AgentBatchReply, Heartbeat, HeartbeatResponse, Renewal, Renewed, Submission, SubmitError,
};
use escapement_actors::ports::{Clock, Leader};
use escapement_domain::messages::command::Report;
use escapement_domain::messages::response::CommandResponse;
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::{AttributeValue, Span, SpanId, Spans, TraceId, TraceSpanKind, requests};

/// A leader client that traces commands.
pub struct TracedLeader {
    /// The wrapped client.
    pub leader: Arc<dyn Leader>,
    /// Receives the spans.
    pub spans: Spans,
    /// The clock of this node.
    pub clock: Arc<dyn Clock>,
}

impl std::fmt::Debug for TracedLeader {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("TracedLeader")
    }
}

impl Leader for TracedLeader {
    fn submit(&self, submission: Submission) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        if !self.spans.is_enabled() {
            return self.leader.submit(submission);
        }
        let spans = self.spans.clone();
        let clock = self.clock.clone();
        let parent = requests::current_span();
        let command = submission.client.command;
        let correlation = submission.client.correlation_id.clone();
        let began = clock.now();
        let since = clock.monotonic();
        let response = self.leader.submit(submission);
        async move {
            let response = response.await;
            spans.emit(|| Span {
                trace: TraceId::of(&correlation),
                id: SpanId::of_command(command),
                parent,
                name: "commit".into(),
                side: TraceSpanKind::Within,
                began,
                took: clock.monotonic().saturating_sub(since),
                error: response.as_ref().err().map(ToString::to_string),
                facts: index_of(&response).into_iter().collect(),
            });
            response
        }
        .boxed()
    }

    fn report(&self, report: Report) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        self.leader.report(report)
    }

    fn renew(&self, renewal: Renewal) -> BoxFuture<'static, Result<Renewed, SubmitError>> {
        self.leader.renew(renewal)
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'static, Result<HeartbeatResponse, SubmitError>> {
        self.leader.heartbeat(heartbeat)
    }

    fn sync_agents(&self, batch: AgentBatch) -> BoxFuture<'static, Result<AgentBatchReply, SubmitError>> {
        self.leader.sync_agents(batch)
    }
}

fn index_of(response: &Result<CommandResponse, SubmitError>) -> Option<(&'static str, AttributeValue)> {
    let index = i64::try_from(response.as_ref().ok()?.index).ok()?;
    Some(("escapement.log_index", AttributeValue::Number(index)))
}
