//! The options with which a retry corrects its values and its definition.

use clap::Args;
use escapement_base::json::Json;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_responses::received::Task;

use super::changed_task::run_of;
use crate::context::parameters::{Fields, by_name, typed_values};
use crate::context::task_ref::ResolvedTask;
use crate::tasks::versions::version;

/// Corrects a retry. Each command has its own option for values.
#[derive(Debug, Args)]
pub(crate) struct CorrectionOptions {
    /// Remove the job's value of this parameter; it gets its default, if the task still declares it
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    /// Continue a workflow with the current definition of its task; other retries always use it
    #[arg(long)]
    pub(crate) latest: bool,
    /// Retry although the occurrence is done, resolved or under way
    #[arg(long)]
    again: bool,
}

impl CorrectionOptions {
    /// The fields for a retry of an execution.
    pub(crate) async fn of_execution(
        &self,
        values: &[(String, String)],
        id: &str,
        client: &Client,
    ) -> Result<Fields, Failure> {
        if values.is_empty() {
            return Ok(self.fields());
        }
        let run = run_of(id, client).await?;
        let task = ResolvedTask(run.task_id.parse().map_err(Failure::stopped)?);
        if !run.is_workflow || self.latest {
            return self.of_task(values, task, client).await;
        }

        let mut used = version(client, task, Some(run.task_version)).await?.definition;
        let declared = serde_json::from_value(used["parameters"].take()).unwrap_or_default();
        let mut fields = self.fields();
        fields.insert("parameters".into(), typed_values(&declared, &by_name(values)?));
        Ok(fields)
    }

    /// The fields for retries whose values have the types of a task's current parameters.
    pub(crate) async fn of_task(
        &self,
        values: &[(String, String)],
        task: ResolvedTask,
        client: &Client,
    ) -> Result<Fields, Failure> {
        let declared = client.fetch::<Task>(&Request::get(task.path(&[]))).await?.definition.parameters;
        let mut fields = self.fields();
        fields.insert("parameters".into(), typed_values(&declared, &by_name(values)?));
        Ok(fields)
    }

    /// The fields other than `parameters`.
    pub(crate) fn fields(&self) -> Fields {
        let mut fields = Fields::new();
        if !self.unset.is_empty() {
            fields.insert("unset".into(), Json::List(self.unset.iter().cloned().map(Json::Text).collect()));
        }
        if self.latest {
            fields.insert("latest".into(), Json::Plain("true".into()));
        }
        if self.again {
            fields.insert("again".into(), Json::Plain("true".into()));
        }
        fields
    }
}
