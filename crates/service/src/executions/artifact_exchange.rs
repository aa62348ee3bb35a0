//! Connects the programs on this node to the artifacts of the cluster.
//!
//! A step gets the artifacts of the latest attempt of each of its ancestors, whether or not that attempt
//! succeeded. Does not contain: file access.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::{ArtifactKey, ArtifactStore, ArtifactWriter, AttemptOrder};
use escapement_domain::execution::state::Occurrence;
use escapement_domain::identifier::{ExecutionId, TenantId};
use escapement_domain::task::action::{Action, Completion};
use escapement_domain::workflow::When;
use escapement_executor::{ArtifactExchange, InputArtifact};
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;

use super::artifacts::ArtifactView;
use crate::Service;
use crate::error::ServiceError;

/// Steps whose inputs are remembered. Without this, each item of a matrix would read the rows of all others.
const CACHED_STEPS: usize = 8;
/// How often an attempt checks whether this node has its history.
const HISTORY_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The error for an attempt that was revoked while it started.
const NOT_GRANTED: &str = "the attempt is no longer granted to this node";

/// A step in one round of a run. Its ancestors have ended, so its inputs do not change.
#[derive(Clone, Copy, PartialEq, Eq)]
struct StepOfRun {
    tenant: TenantId,
    run: ExecutionId,
    round: u32,
    step: u16,
}

/// The inputs of recent steps, newest first.
#[derive(Default)]
pub(crate) struct InputCache(Mutex<VecDeque<(StepOfRun, Arc<[ArtifactView]>)>>);

/// Finds the inputs of steps.
pub(crate) struct InputFinder<'a> {
    pub(crate) service: &'a Service,
    pub(crate) cache: &'a InputCache,
}

struct NodeExchange {
    service: Service,
    store: Arc<dyn ArtifactStore>,
    cache: InputCache,
}

/// Creates the exchange of a node that stores its artifacts in `store`.
#[must_use]
pub fn artifact_exchange(service: Service, store: Arc<dyn ArtifactStore>) -> Arc<dyn ArtifactExchange> {
    Arc::new(NodeExchange { service, store, cache: InputCache::default() })
}

fn keeps_files(action: &Action) -> bool {
    match action {
        Action::Process(process) => !process.artifacts.is_empty() || process.junit.is_some(),
        Action::Container(container, _) => !container.artifacts.is_empty() || container.junit.is_some(),
        Action::Http(call) => call.junit || call.completion != Completion::Response,
        Action::Queue { .. } => true,
        Action::Builtin { .. } | Action::Workflow { .. } => false,
    }
}

impl InputFinder<'_> {
    /// The artifacts of the steps that precede an open execution's step.
    pub(crate) async fn inputs(&self, execution: ExecutionId) -> Result<Vec<InputArtifact>, ServiceError> {
        let Some((step, sources)) = self.sources(execution).filter(|(_, sources)| !sources.is_empty()) else {
            return Ok(Vec::new());
        };
        let views = self.views(step, &sources).await?;
        let executions = self.service.execution_service();
        let is_optional = self.runs_after_failures(execution);
        let input = |view: &ArtifactView| InputArtifact {
            path: view.path_in_run(),
            executable: view.artifact.executable,
            link: view.artifact.link.as_deref().map(str::to_owned),
            is_optional,
            content: executions.artifact_content(view).map_err(|error| error.to_string()).boxed(),
        };
        // Older agents get no links, and request files by their position.
        let (links, files): (Vec<_>, Vec<_>) =
            views.iter().map(input).partition(|input| input.link.is_some());
        Ok(files.into_iter().chain(links).collect())
    }

    /// An open step, and the positions of its ancestors that keep files.
    fn sources(&self, execution: ExecutionId) -> Option<(StepOfRun, BTreeSet<usize>)> {
        self.service.deps.machine.read(|replica| {
            let attempt = replica.attempt(execution)?;
            let open = attempt.open;
            let Occurrence::Step { run, round, step, .. } = open.occurrence else { return None };
            let (_, state, planned) = attempt.state.step_of(open)?;
            let keeps = |at: &usize| state.plan().steps[*at].step.action().is_some_and(keeps_files);
            let sources = planned.ancestors.iter().copied().filter(keeps).collect();
            Some((StepOfRun { tenant: attempt.tenant, run, round, step }, sources))
        })
    }

    /// Whether an open step handles failures, as a clean-up does. A lost file must not keep it from running.
    fn runs_after_failures(&self, execution: ExecutionId) -> bool {
        let handles = self.service.deps.machine.read(|replica| {
            let attempt = replica.attempt(execution)?;
            let (_, _, planned) = attempt.state.step_of(attempt.open)?;
            Some(planned.step.is_finally || planned.step.when != When::Succeeded)
        });
        handles.unwrap_or(false)
    }

    async fn views(
        &self,
        step: StepOfRun,
        sources: &BTreeSet<usize>,
    ) -> Result<Arc<[ArtifactView]>, ServiceError> {
        let deps = &self.service.deps;
        // The ancestors ended before this attempt was granted. The attempt's timeout bounds both waits.
        let granted = deps.machine.applied();
        while !deps.read_models.complete() {
            tokio::time::sleep(HISTORY_POLL_INTERVAL).await;
        }
        deps.read_models.wait_folded(granted).await?;
        if let Some((_, views)) = self.cache.0.lock().iter().find(|(cached, _)| *cached == step) {
            return Ok(views.clone());
        }
        let rows = self.service.workflow_service().read_step_rows(step.tenant, step.run).await?;
        let views: Arc<[ArtifactView]> = rows
            .iter()
            .filter(|row| matches!(row.occurrence, Occurrence::Step { step, .. } if sources.contains(&step.into())))
            .filter_map(|row| Some(ArtifactView::of_attempt(row, row.attempts.last()?)))
            .flatten()
            .collect();
        let mut cache = self.cache.0.lock();
        cache.push_front((step, views.clone()));
        cache.truncate(CACHED_STEPS);
        Ok(views)
    }
}

impl ArtifactExchange for NodeExchange {
    fn inputs<'a>(&'a self, order: &'a AttemptOrder) -> BoxFuture<'a, Result<Vec<InputArtifact>, String>> {
        Box::pin(async move {
            let finder = InputFinder { service: &self.service, cache: &self.cache };
            let inputs = finder.inputs(order.execution).await;
            inputs.map_err(|error| format!("cannot list the artifacts of earlier steps: {error}"))
        })
    }

    fn create(&self, order: &AttemptOrder) -> Result<Box<dyn ArtifactWriter>, String> {
        let tenant = self.service.deps.machine.read(|replica| Some(replica.attempt(order.execution)?.tenant));
        let tenant = tenant.ok_or(NOT_GRANTED)?;
        Ok(self.store.create(ArtifactKey {
            tenant,
            task: order.task,
            execution: order.execution,
            token: order.fencing_token,
        }))
    }
}
