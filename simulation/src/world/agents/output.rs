//! The invariant *host-output*: a client reads exactly what a finished attempt wrote on its host.
//!
//! Output is stored on one node, so an attempt is not checked if that node was removed or its disk was damaged. The cluster
//! ends an overdue reboot, or an attempt on a silent host, without that host. The end of such output may be missing, but only if the
//! attempt's error says so.

use std::collections::BTreeMap;

use escapement_base::identifier::NodeId;
use escapement_base::timestamp::Span;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::hosts::protocol::AttemptId;
use escapement_domain::messages::event::Event;
use escapement_history::output::LineStream;
use escapement_service::runs::executions::service::LogQuery;
use futures::FutureExt;

use super::supervisors::chunk_text;
use super::{REQUEST_TIMEOUT_MS, administrator};
use crate::world::World;

/// More lines than any attempt writes.
const LINES_MAX: usize = 1_000;
const MISSING_OUTPUT: &str = "output that it has not sent is missing";

/// An attempt on a host whose result was accepted.
struct FinishedAttempt {
    id: AttemptId,
    number: u32,
    chunks: u64,
    stored_on: Option<NodeId>,
    may_lack_end: bool,
}

impl World {
    /// Compares the output of every finished attempt with what its host saw.
    pub(in crate::world) async fn check_host_output(&self) {
        for FinishedAttempt { id, number, chunks, stored_on, may_lack_end } in self.finished_on_hosts() {
            let (execution, token) = id;
            let Some(node) = stored_on else {
                if !may_lack_end {
                    self.violate(
                        "host-output",
                        format!("no node has the output of {execution} under token {token}"),
                    );
                }
                continue;
            };
            if self.with_host(node, |host| host.retired || host.damaged) != Some(false) {
                continue;
            }
            let query = LogQuery { attempt: Some(number), after: None, limit: LINES_MAX };
            let page = self.call_node(node, REQUEST_TIMEOUT_MS, move |service| {
                async move {
                        service.execution_service().execution_logs(&administrator(), execution, query).await
                    }
                    .boxed_local()
            });
            let stored = page.await.map(|page| {
                let lines = page.map_err(|error| error.to_string())?.items.into_iter();
                // Output expires by its times. A line with one that follows the host's clock counts as missing.
                let lines =
                    lines.filter(|line| line.at.0.abs_diff(self.context.wall().0) < Span::hours(24).0);
                Ok(lines.filter(|line| line.stream == LineStream::Stdout).map(|line| line.text).collect())
            });
            let stored: Result<String, String> = stored.unwrap_or_else(|| Err("no response".into()));
            let written: String = (0..chunks).map(|chunk| chunk_text(id, chunk)).collect();
            if !stored
                .as_ref()
                .is_ok_and(|stored| *stored == written || may_lack_end && written.starts_with(stored))
            {
                let wrote = format!("execution {execution} wrote {chunks} chunks under token {token}");
                self.violate("host-output", format!("{wrote}, but node {node} returns {stored:?}"));
            }
        }
    }

    /// The number of hosts that still have an attempt or a loan on their disk.
    pub(in crate::world) fn busy_hosts(&self) -> usize {
        self.agent_hosts.borrow().iter().filter(|host| !host.is_empty()).count()
    }

    fn finished_on_hosts(&self) -> Vec<FinishedAttempt> {
        let (ledger, hosts) = (self.ledger.borrow(), self.agent_hosts.borrow());
        let (mut numbers, mut nodes, mut finished) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        for record in ledger.records() {
            match &record.event {
                Event::TaskStarted { execution, attempt, holder, .. } => {
                    numbers.insert((*execution, holder.token(record.header.sequence)), *attempt);
                }
                Event::Agent(AgentEvent::OutputStored { execution, token, node, .. }, _) => {
                    nodes.insert((*execution, *token), *node);
                }
                Event::TaskCompleted { execution, ended, .. }
                | Event::TaskFailed { execution, ended, .. }
                | Event::TaskRetry { execution, ended, .. }
                | Event::TaskTimedOut { execution, ended: Some(ended), .. }
                | Event::TaskCancelled { execution, ended: Some(ended), .. } => {
                    let id = (*execution, ended.token);
                    let chunks = hosts.iter().find_map(|host| host.written(id));
                    let Some((chunks, &number)) = chunks.zip(numbers.get(&id)) else { continue };
                    let stored_on = nodes.get(&id).copied();
                    let may_lack_end =
                        ended.error.as_ref().is_some_and(|error| error.contains(MISSING_OUTPUT));
                    finished.push(FinishedAttempt { id, number, chunks, stored_on, may_lack_end });
                }
                _ => {}
            }
        }
        finished
    }
}
