//! Connects the programs on this node to the artifacts of the cluster.
//!
//! A step gets the artifacts of the latest attempt of each of its ancestors, whether or not that attempt
//! succeeded, and those of the tasks that they called. Does not contain: file access.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::{ArtifactKey, ArtifactStore, ArtifactWriter, AttemptOrder};
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::tasks::action::{Action, Completion};
use escapement_domain::workflows::{Plan, When};
use escapement_executor::{ArtifactExchange, InputArtifact, retry_input};
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;

use super::artifacts::ArtifactView;
use crate::Service;
use crate::context::error::ServiceError;

/// Steps whose inputs are remembered. Without this, each item of a matrix would read the rows of all others.
const CACHED_STEPS: usize = 8;
/// How often an attempt checks whether this node has its history.
const HISTORY_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The error for an attempt that was revoked while it started.
const NOT_GRANTED: &str = "the attempt is no longer granted to this node";
const TOO_MANY_CALLS: &str = "the calls have too many executions and files";

/// A step in one round of a run. Its ancestors have ended, so its inputs do not change.
#[derive(Clone, Copy, PartialEq, Eq)]
struct StepOfRun {
    tenant: TenantId,
    run: ExecutionId,
    round: u32,
    step: u16,
    /// In a rollout: the item of its host. It gets no files of other hosts.
    host: Option<u32>,
}

/// A file that a step gets.
struct Input {
    view: ArtifactView,
    /// Whether it comes from a call that was saved before calls passed files. Its task must keep running without it.
    is_optional: bool,
}

struct Inputs {
    files: Vec<Input>,
    /// Whether the calls are too large to follow.
    lacks_calls: bool,
}

/// The inputs of recent steps, newest first.
#[derive(Default)]
pub(crate) struct InputCache(Mutex<VecDeque<(StepOfRun, Arc<Inputs>)>>);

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

/// Whether the step at `position` is an ancestor of `step` that may have files.
fn is_source(plan: &Plan, step: u16, position: usize) -> bool {
    plan.steps[usize::from(step)].ancestors.contains(&position) && {
        let source = &plan.steps[position].step;
        source.call().is_some() || source.action().is_some_and(keeps_files)
    }
}

impl Service {
    /// Waits until this node's history has everything that it has applied. The caller's timeout bounds the wait.
    pub(crate) async fn await_complete_history(&self) -> Result<(), ServiceError> {
        let applied = self.deps.replica.applied();
        while !self.deps.read_models.complete() {
            tokio::time::sleep(HISTORY_POLL_INTERVAL).await;
        }
        self.deps.read_models.wait_folded(applied).await?;
        Ok(())
    }
}

impl InputFinder<'_> {
    /// As [`Self::inputs`], with the test plan of an attempt that may have one.
    pub(crate) async fn inputs_and_plan(
        &self,
        execution: ExecutionId,
    ) -> Result<Vec<InputArtifact>, ServiceError> {
        let found = self.service.deps.replica.read(|state| {
            let attempt = state.attempt(execution)?;
            let is_shard = attempt.open.options().shard.is_some();
            let needs = |action: &Action| match action {
                Action::Http(call) => (false, call.junit),
                _ => (true, is_shard || action.junit().is_some()),
            };
            match attempt.state.step_of(attempt.open) {
                Some((_, _, planned)) => planned.step.action().map(needs),
                None => Some(needs(&attempt.open.definition.open_definition().ok()?.action)),
            }
        });
        let (needs_files, needs_plan) = found.unwrap_or((true, false));

        let mut inputs = if needs_files { self.inputs(execution).await? } else { Vec::new() };
        if needs_files {
            let position = inputs.partition_point(|input| input.link.is_none());
            inputs.splice(position..position, self.parameter_files(execution).await?);
        }
        if needs_plan {
            // After the files, whose positions an older node must agree on.
            let position = inputs.partition_point(|input| input.link.is_none());
            inputs.insert(position, self.service.test_result_service().plan_input(execution));
        }
        Ok(inputs)
    }

    /// The artifacts of the steps that precede an open execution's step.
    pub(crate) async fn inputs(&self, execution: ExecutionId) -> Result<Vec<InputArtifact>, ServiceError> {
        let Some((step, plan)) = self.step_with_sources(execution, execution) else {
            return Ok(Vec::new());
        };
        let views = self.views(step, &plan).await?;
        let executions = self.service.execution_service();
        let handles_failures = self.runs_after_failures(execution);
        let input = |Input { view, is_optional }: &Input| {
            let is_optional = *is_optional || handles_failures;
            // Waiting for each of many files could use up the timeout of a clean-up.
            let content =
                if is_optional { executions.artifact_content(view) } else { executions.input_content(view) };
            InputArtifact {
                path: view.path_in_run(),
                executable: view.artifact.executable,
                link: view.artifact.link.as_deref().map(str::to_owned),
                is_optional,
                content: content.map_err(|error| error.to_string()).boxed(),
            }
        };
        // Older agents get no links, and request files by their position.
        let (links, files): (Vec<_>, Vec<_>) =
            views.files.iter().map(input).partition(|input| input.link.is_some());
        // An unavailable input becomes a warning in the step's output.
        let missing = views.lacks_calls.then(|| InputArtifact {
            path: "(all files of earlier calls)".into(),
            executable: false,
            link: None,
            is_optional: true,
            content: futures::stream::iter([Err(TOO_MANY_CALLS.into())]).boxed(),
        });
        Ok(files.into_iter().chain(missing).chain(links).collect())
    }

    /// The file at a path among those that a step gets, whose call has led to this attempt.
    pub(super) async fn artifact_before(
        &self,
        attempt: ExecutionId,
        step: ExecutionId,
        path: &str,
    ) -> Result<Option<ArtifactView>, ServiceError> {
        let Some((step, plan)) = self.step_with_sources(attempt, step) else { return Ok(None) };
        let inputs = self.views(step, &plan).await?;
        let mut views = inputs.files.iter().map(|input| &input.view);
        Ok(views.find(|view| view.artifact.link.is_none() && view.path_in_run() == path).cloned())
    }

    /// An open step and its workflow, if one of its ancestors may have files. A calling step has no attempt, so it is
    /// found through one of the task that it has called.
    fn step_with_sources(&self, running: ExecutionId, step: ExecutionId) -> Option<(StepOfRun, Arc<Plan>)> {
        self.service.deps.replica.read(|cluster_state| {
            let attempt = cluster_state.attempt(running)?;
            let open = attempt.state.execution(step)?;
            let Occurrence::Step { run, round, step, item, .. } = open.occurrence else { return None };
            let (_, state, planned) = attempt.state.step_of(open)?;
            let has_sources = planned.ancestors.iter().any(|at| is_source(state.plan(), step, *at));
            let host = item.filter(|_| planned.is_by_host());
            has_sources
                .then(|| (StepOfRun { tenant: attempt.tenant, run, round, step, host }, state.plan().clone()))
        })
    }

    /// Whether an open step handles failures, as a clean-up does. A lost file must not keep it from running.
    pub(super) fn runs_after_failures(&self, execution: ExecutionId) -> bool {
        let handles = self.service.deps.replica.read(|state| {
            let attempt = state.attempt(execution)?;
            let (_, _, planned) = attempt.state.step_of(attempt.open)?;
            Some(planned.step.is_finally || planned.step.when != When::Succeeded)
        });
        handles.unwrap_or(false)
    }

    async fn views(&self, step: StepOfRun, plan: &Plan) -> Result<Arc<Inputs>, ServiceError> {
        // The ancestors ended before this attempt was granted.
        self.service.await_complete_history().await?;
        if let Some((_, views)) = self.cache.0.lock().iter().find(|(cached, _)| *cached == step) {
            return Ok(views.clone());
        }

        let is_wanted = |position| is_source(plan, step.step, position);
        let tree =
            self.service.execution_service().tree_of_steps(step.tenant, step.run, &is_wanted, None).await?;

        let mut own = Vec::new();
        let mut called = Vec::new();
        for member in tree.members.iter().filter(|it| step.host.is_none_or(|item| it.origin[1] == item)) {
            let Some(attempt) = member.row.attempts.last() else { continue };
            let is_optional =
                plan.steps[member.origin[0] as usize].step.call().is_some_and(|call| call.author.is_none());
            let list = if member.is_called { &mut called } else { &mut own };
            for mut view in ArtifactView::of_member(member, attempt) {
                // A script does not know the position of its host, so the path leaves it out.
                match step.host.zip(view.step.as_deref()) {
                    Some((item, path)) if path.contains('/') => {
                        view.step = Some(path.replacen(&format!("/{item}/"), "/", 1).into())
                    }
                    Some(_) => view.item = None,
                    None => {}
                }
                list.push(Input { view, is_optional });
            }
        }
        // Agents request files by position, which must not shift when the cluster adopts the format that passes those of calls.
        own.append(&mut called);

        let views = Arc::new(Inputs { files: own, lacks_calls: tree.is_cut });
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
            // It fails only if the history cannot be read, for which an agent repeats its request too.
            let inputs = retry_input(|| finder.inputs_and_plan(order.execution), |_| true).await;
            inputs.map_err(|error| format!("cannot list the artifacts of earlier steps: {error}"))
        })
    }

    fn create(&self, order: &AttemptOrder) -> Result<Box<dyn ArtifactWriter>, String> {
        let tenant = self.service.deps.replica.read(|state| Some(state.attempt(order.execution)?.tenant));
        let tenant = tenant.ok_or(NOT_GRANTED)?;
        Ok(self.store.create(ArtifactKey {
            tenant,
            task: order.task,
            execution: order.execution,
            token: order.fencing_token,
        }))
    }
}
