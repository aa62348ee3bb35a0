//! Finds the files of an attempt's parameters: uploads, and the artifacts of its callers and predecessors.

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::json::Json;
use escapement_domain::executions::artifact::Artifact;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::parameter_kinds::{
    FILES_DIRECTORY, ParameterKind, Upload, artifact_source, keeping_execution, passed_artifact,
};
use escapement_domain::tasks::parameters::{Parameter, by_name, values};
use escapement_executor::InputArtifact;
use escapement_formats::json::shown;
use futures::{StreamExt as _, TryStreamExt as _};

use super::artifact_exchange::InputFinder;
use super::artifacts::ArtifactView;
use crate::context::error::ServiceError;
use crate::tasks::uploads::upload_key;

/// The value that a cause gives to a file parameter.
pub(crate) fn artifact_from(parameter: &Parameter, cause: &Json) -> Option<Json> {
    artifact_source(parameter.from.as_deref()?)?;
    let only = [(String::new(), parameter.clone())].into();
    by_name(Some(&values(&only, None, cause))).pop_first().map(|(_, value)| value)
}

/// What the state knows about an attempt's files.
struct GivenFiles {
    tenant: TenantId,
    /// The value of each, by its parameter.
    values: Vec<(String, Json)>,
    /// The files with which its outermost caller, or else it, was started. A call can pass any JSON, which no start has checked.
    uploads: Vec<Upload>,
    /// The tasks that its task and those of its callers run after. It may read the artifacts of no others.
    predecessors: Vec<TaskId>,
    /// The steps whose calls have led to it, from the nearest.
    calling_steps: Vec<ExecutionId>,
}

impl GivenFiles {
    fn of(cluster_state: &ClusterState, execution: ExecutionId) -> Option<Self> {
        let attempt = cluster_state.attempt(execution)?;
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

        let mut levels = vec![open];
        let mut inner = open;
        while let Some(step) = whole_of(inner).caller().and_then(|caller| state.execution(caller.step)) {
            levels.push(step);
            inner = step;
        }

        let started = whole_of(inner);
        let declared = started.definition.open_definition().ok()?.parameters;
        let given = by_name(started.binding.as_ref().and_then(|binding| binding.parameters.as_ref()));
        let uploads = ParameterKind::File.names(&declared).filter_map(|name| Upload::of(given.get(name)?));
        let uploads = uploads.filter(|upload| upload.task == started.task).collect();

        let triggers = levels.iter().filter_map(|level| whole_of(level).rules.after.as_ref());
        Some(Self {
            tenant: attempt.tenant,
            values,
            uploads,
            predecessors: triggers.flat_map(|after| &after.tasks).copied().collect(),
            calling_steps: levels[1..].iter().map(|step| step.id).collect(),
        })
    }
}

impl InputFinder<'_> {
    /// The files of an open execution's parameters.
    pub(super) async fn parameter_files(
        &self,
        execution: ExecutionId,
    ) -> Result<Vec<InputArtifact>, ServiceError> {
        let Some(given) = self.service.deps.replica.read(|state| GivenFiles::of(state, execution)) else {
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
        if let Some(upload) = Upload::of(value).filter(|upload| given.uploads.contains(upload)) {
            let node = self.service.stores()?.node;
            let file = Artifact::new("file", upload.bytes, upload.sha256);
            return Ok(Ok(
                ArtifactView::of_list(node, upload_key(given.tenant, upload), 1, &[file]).remove(0)
            ));
        }
        let Some(path) = passed_artifact(value) else {
            return Ok(Err(
                "it was not uploaded for this run; a call can pass on only a parameter of `type: file`"
                    .into(),
            ));
        };

        if let Some(keeper) = keeping_execution(value) {
            return self.artifact_of_predecessor(given, keeper, path).await;
        }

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

    /// Leaves out the tasks that the predecessor has called, which the author of this one may not see.
    async fn artifact_of_predecessor(
        &self,
        given: &GivenFiles,
        keeper: &str,
        path: &str,
    ) -> Result<Result<ArtifactView, String>, ServiceError> {
        self.service.await_complete_history().await?;
        let read_models = &self.service.deps.read_models;
        let row =
            keeper.parse().ok().map(|id| read_models.execution(given.tenant, id)).transpose()?.flatten();
        let Some(row) = row.filter(|row| given.predecessors.contains(&row.task)) else {
            return Ok(Err(format!("the history has no execution {} of a predecessor", shown(keeper))));
        };

        let id = row.id;
        let rows = match row.workflow.is_some() {
            true => self.service.workflow_service().read_step_rows(given.tenant, id).await?,
            false => vec![row],
        };
        let latest = rows.iter().filter_map(|row| Some(ArtifactView::of_attempt(row, row.attempts.last()?)));
        let found = latest.flatten().find(|view| view.artifact.link.is_none() && view.path_in_run() == path);
        Ok(found.ok_or_else(|| {
            format!(
                "its predecessor has not kept the file `{}`; `escapement artifact list {id}` shows the paths",
                shown(path)
            )
        }))
    }
}
