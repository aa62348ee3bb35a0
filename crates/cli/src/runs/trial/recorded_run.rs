//! `try --like`: reads a run of the cluster with the user's own token.
//!
//! Invariant: a value that is masked, unreadable or left out is reported.

use std::collections::BTreeMap;
use std::path::Path;

use escapement_base::collecting::SharedSort as _;
use escapement_base::json::Json;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::{Client, Request};
use escapement_client::connection::ConnectionOptions;
use escapement_client::failure::Failure;
use escapement_client::screen::{instant, note};
use escapement_client::table::visible;
use escapement_domain::executions::artifact::is_path;
use escapement_domain::tasks::parameter_kinds::ParameterKind;
use escapement_responses::artifacts::Artifact;
use escapement_responses::executions::Execution;
use escapement_responses::workflows::steps::MatrixItem;

use super::adaptation::TrialTask;
use crate::runs::executions::artifact::{download, listed_path};
use crate::runs::executions::execution_ref::ExecutionRef;
use crate::runs::task_run::has_ended;

/// A run in the cluster.
pub(super) struct RecordedRun {
    client: Client,
    run: Execution,
}

/// The executions of a step: one, or one for each item of its matrix, in order.
pub(super) struct RecordedStep {
    pub(super) executions: Vec<Execution>,
    pub(super) is_matrix: bool,
}

impl RecordedRun {
    pub(super) async fn find(run: &ExecutionRef, connection: &ConnectionOptions) -> Result<Self, Failure> {
        let client = Client::selected(connection)?;
        let id = run.find(&client).await?.to_string();
        let mut run: Execution = client.fetch(&Request::get(["api", "executions", &id])).await?;
        if run.step.is_some() {
            run = client.fetch(&Request::get(["api", "executions", &run.run_id])).await?;
        }
        Ok(Self { client, run })
    }

    pub(super) fn task_name(&self) -> Option<&str> {
        self.run.task_name.as_deref()
    }

    pub(super) fn scheduled_at(&self) -> Result<Timestamp, Failure> {
        instant(&self.run.scheduled_at)
            .ok_or_else(|| Failure::stopped("cannot read the run's scheduled time"))
    }

    /// Prints a warning about what is taken from this run.
    pub(super) fn warn(&self, text: &str) {
        note(&visible(&format!("warning: {}: {text}", self.run.run_label())));
    }

    /// Adds the run's values for the parameters that have none yet.
    pub(super) fn add_parameters(
        &self,
        values: &mut BTreeMap<String, Json>,
        task: &TrialTask,
        has_own_time: bool,
    ) {
        if self.task_name() != Some(&task.manifest.name) {
            self.warn(&format!("it is not a run of `{}`", task.manifest.name));
        }

        let recorded = self.run.parameters.as_ref().and_then(|values| Json::parse(values.get()));
        let Some(Json::Object(recorded)) = recorded else { return };
        for (name, value) in recorded {
            let Some(parameter) = task.definition.parameters.get(&name) else {
                self.warn(&format!(
                    "its parameter `{name}` is left out, because the file does not declare it"
                ));
                continue;
            };
            let follows_time = has_own_time && parameter.from.as_deref() == Some("/scheduled_at");
            if follows_time || values.contains_key(&name) {
                continue;
            }
            if ParameterKind::of(parameter) != ParameterKind::Plain {
                self.warn(&format!(
                    "its parameter `{name}` is left out, because it is secret or a file; --param gives it"
                ));
                continue;
            }
            values.insert(name, value);
        }
    }

    /// Returns those of the named steps that have ended, and warns of the others.
    pub(super) async fn steps(&self, names: &[&str]) -> Result<BTreeMap<String, RecordedStep>, Failure> {
        let request = Request::get(["api", "executions", ""]).query("run_id", Some(&self.run.id));
        let mut all: Vec<Execution> = self.client.fetch_all(&request).await?;
        // A retry of the run has replaced the executions of earlier rounds.
        all.shared_sort_by_key(|execution| execution.round);

        let mut steps = BTreeMap::new();
        for name in names {
            let own = all.extract_if(.., |execution| execution.step.as_deref() == Some(name)).collect();
            let step = match self.step(name, own).await {
                Ok(step) => step,
                Err(Failure::Refused(problem)) if problem.status < 500 => {
                    self.warn(&format!("cannot read its step `{name}`: {}", problem.reason()));
                    continue;
                }
                Err(failure) => return Err(failure),
            };
            if step.executions.is_empty() || !step.executions.iter().all(has_ended) {
                self.warn(&format!("it has no step `{name}` that ran to its end"));
                continue;
            }

            steps.insert((*name).to_owned(), step);
        }

        if !steps.is_empty() {
            let names = steps.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            note(&visible(&format!(
                "taking the results and artifacts of {names} from {}",
                self.run.run_label()
            )));
        }
        Ok(steps)
    }

    /// Selects the current ones among the executions of a step, which are ordered by round.
    async fn step(&self, name: &str, mut own: Vec<Execution>) -> Result<RecordedStep, Failure> {
        if own.last().is_none_or(|latest| latest.matrix.is_none()) {
            return Ok(RecordedStep { executions: own.pop().into_iter().collect(), is_matrix: false });
        }

        let request = Request::get(["api", "runs", &self.run.id, "steps", name, "items"]);
        let items: Vec<MatrixItem> = self.client.fetch_all(&request).await?;
        let mut executions = Vec::new();
        for item in items {
            let position = own.iter().position(|execution| execution.id == item.execution_id);
            executions.extend(position.map(|position| own.swap_remove(position)));
        }
        Ok(RecordedStep { executions, is_matrix: true })
    }

    /// Downloads the artifacts of a step's execution or of its call, and returns whether there are any.
    pub(super) async fn download(&self, step: &Execution, directory: &Path) -> bool {
        let name = step.step.as_deref().unwrap_or_default();
        let request = Request::get(["api", "executions", &step.id, "artifacts"]);
        let artifacts: Vec<Artifact> = self.client.fetch_all(&request).await.unwrap_or_else(|failure| {
            self.warn(&format!("cannot list the artifacts of `{name}`: {failure}"));
            Vec::new()
        });

        if let Some(callee) = &step.called_execution_id
            && let Err(failure) = self.client.execute(&Request::get(["api", "executions", callee])).await
        {
            self.warn(&format!("cannot list the artifacts of the task that `{name}` called: {failure}"));
        }

        let mut has_files = false;
        for artifact in artifacts.iter().filter(|artifact| artifact.latest) {
            let path = listed_path(artifact, &step.id);
            // The names come from a task's author, and an earlier artifact may be a link.
            let target = directory.join(&path);
            let has_link = target.ancestors().take_while(|path| *path != directory).any(Path::is_symlink);
            let downloaded = match path.split('/').all(is_path) && !has_link {
                true => download(&self.client, artifact, &target).await,
                false => Err(Failure::stopped("its path is not valid")),
            };
            match downloaded {
                Ok(()) => has_files = true,
                Err(failure) => {
                    self.warn(&format!("the artifact `{name}/{path}` is left out: {failure}"));
                }
            }
        }
        has_files
    }
}
