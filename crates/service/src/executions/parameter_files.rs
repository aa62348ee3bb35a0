//! Finds the files of an attempt's parameters: uploads, and the artifacts that its callers have passed.

use escapement_domain::execution::artifact::Artifact;
use escapement_domain::identifier::{ExecutionId, TaskId, TenantId};
use escapement_domain::json::Json;
use escapement_domain::replica::Replica;
use escapement_domain::task::parameter_kinds::{FILES_DIRECTORY, ParameterKind, Upload, passed_artifact};
use escapement_executor::InputArtifact;
use escapement_formats::json::shown;
use futures::{StreamExt as _, TryStreamExt as _};

use super::artifact_exchange::InputFinder;
use super::artifacts::ArtifactView;
use crate::error::ServiceError;
use crate::tasks::uploads::upload_key;

/// What the state knows about an attempt's files.
struct GivenFiles {
    tenant: TenantId,
    /// The value of each, by its parameter.
    values: Vec<(String, Json)>,
    /// Its task and those of its callers. Any other task's upload is not for it to read.
    tasks: Vec<TaskId>,
    /// The steps whose calls have led to it, from the nearest.
    calling_steps: Vec<ExecutionId>,
}

impl GivenFiles {
    fn of(replica: &Replica, execution: ExecutionId) -> Option<Self> {
        let attempt = replica.attempt(execution)?;
        let (state, open) = (attempt.state, attempt.open);
        let whole_of = |open| state.step_of(open).map_or(open, |(whole, ..)| whole);
        // Most attempts have no file, and this is cheaper than their schemas.
        whole_of(open)
            .parameters()
            .filter(|text| text.contains("\"upload\"") || text.contains("\"artifact\""))?;

        let all = state.values_of(open)?;
        let document = Json::parse(&all.document)?;
        let value = |name: &String| Some((name.clone(), document.field("parameters")?.field(name)?.clone()));
        let values = ParameterKind::File.names(&all.parameters).filter_map(value).collect();

        let mut given =
            Self { tenant: attempt.tenant, values, tasks: vec![open.task], calling_steps: Vec::new() };
        let mut inner = open;
        while let Some(step) = whole_of(inner).caller().and_then(|caller| state.execution(caller.step)) {
            given.tasks.push(step.task);
            given.calling_steps.push(step.id);
            inner = step;
        }
        Some(given)
    }
}

impl InputFinder<'_> {
    /// The files of an open execution's parameters.
    pub(super) async fn parameter_files(
        &self,
        execution: ExecutionId,
    ) -> Result<Vec<InputArtifact>, ServiceError> {
        let Some(given) = self.service.deps.machine.read(|replica| GivenFiles::of(replica, execution)) else {
            return Ok(Vec::new());
        };

        let mut files = Vec::new();
        for (name, value) in &given.values {
            let view = self.find(execution, &given, value).await?;
            let executable = view.as_ref().is_ok_and(|view| view.artifact.executable);
            let content = match view {
                Ok(view) => {
                    self.service.execution_service().input_content(&view).map_err(|it| it.to_string()).boxed()
                }
                Err(reason) => futures::stream::iter([Err(reason)]).boxed(),
            };
            let path = format!("{FILES_DIRECTORY}/{name}");
            let is_optional = self.runs_after_failures(execution);
            files.push(InputArtifact { path, executable, link: None, is_optional, content });
        }
        Ok(files)
    }

    /// The stored file that a value names, or why there is none.
    async fn find(
        &self,
        execution: ExecutionId,
        given: &GivenFiles,
        value: &Json,
    ) -> Result<Result<ArtifactView, String>, ServiceError> {
        if let Some(upload) = Upload::of(value).filter(|upload| given.tasks.contains(&upload.task)) {
            let node = self.service.gateway.dependencies()?.node;
            let file = Artifact::new("file", upload.bytes, upload.sha256);
            return Ok(Ok(
                ArtifactView::of_list(node, upload_key(given.tenant, upload), 1, &[file]).remove(0)
            ));
        }
        let Some(path) = passed_artifact(value) else {
            return Ok(Err("it was uploaded for another task".into()));
        };

        // A called task may pass its own parameter on.
        for step in &given.calling_steps {
            let found = self.artifact_before(execution, *step, path).await?;
            if let Some(view) = found {
                return Ok(Ok(view));
            }
        }
        Ok(Err(format!(
            "no step before its call has kept the file `{}`; the path begins with the step's name",
            shown(path)
        )))
    }
}
