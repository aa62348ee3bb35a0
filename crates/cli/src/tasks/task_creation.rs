//! `task create`: creates a task, or replaces the task that has its name.

use std::path::PathBuf;

use clap::Args;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note};
use escapement_client::system;
use escapement_client::table::visible;
use escapement_responses::problem::Subcode;
use escapement_responses::received::Task;
use serde::Deserialize;

use super::definition::DefinitionOptions;
use super::task::changed;
use crate::tasks::document::TaskFile;
use crate::tasks::files::VariableOptions;

/// The task to create.
#[derive(Debug, Args)]
pub(crate) struct CreateOptions {
    /// The task's name
    #[arg(required_unless_present = "file")]
    name: Option<String>,
    #[command(flatten)]
    definition: Box<DefinitionOptions>,
    /// The definition in JSON, which other options override; - for standard input
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    variables: VariableOptions,
    /// Idempotency key: repeating the command with the same key within an hour returns the same task
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    /// If a task has this name, replace its whole definition instead of failing
    #[arg(long, conflicts_with = "idempotency_key")]
    replace: bool,
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

impl CreateOptions {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        self.definition.check_input(self.file.as_deref())?;
        let mut file = TaskFile::read_any(self.file.as_deref(), &self.variables)?;
        let task = match &file {
            Some(file) => self.definition.changed_task(&file.text, self.name.as_deref(), client).await?,
            None => self.definition.new_task(self.name.as_deref().unwrap_or_default(), client).await?,
        };
        file.iter_mut().for_each(|file| file.set_sent(&task));
        let file = file.as_ref();

        // The node reports a missing or invalid name.
        let name = serde_json::from_str::<Named>(&task).map(|task| task.name).unwrap_or_default();
        let outcome = if self.replace && !name.is_empty() {
            replace(client, screen, &name, task, file).await
        } else {
            create(client, screen, task, self.idempotency_key, file).await
        };
        outcome.map_err(|failure| TaskFile::locate(file, failure))
    }
}

async fn replace(
    client: &Client,
    screen: &mut Screen<'_>,
    name: &str,
    task: String,
    file: Option<&TaskFile>,
) -> Result<(), Failure> {
    let verb = if exists(name, client).await { "replaced" } else { "created" };
    let response =
        client.execute(&Request::put(["api", "scheduled-tasks", "by-name", name]).body(task)).await;
    let response = response.map_err(|failure| {
        failure.advise_on_conflict(
            "if several tasks have this name, delete the others or use `escapement task update ID`",
        )
    })?;
    TaskFile::print_warnings(file, &response, screen.output)?;
    screen.response(&response, |task, zone| changed(verb, task, zone))
}

async fn create(
    client: &Client,
    screen: &mut Screen<'_>,
    task: String,
    key: Option<String>,
    file: Option<&TaskFile>,
) -> Result<(), Failure> {
    let key = key.unwrap_or_else(|| system::fresh_id().to_string());
    let request = Request::post(["api", "scheduled-tasks", ""]).key(&key)?.body(task);
    let response = client.execute(&request).await.inspect_err(|failure| {
        if failure.is_outcome_unknown() {
            note(&format!("the task may exist: repeat the command with --idempotency-key {key} to find out"));
        }
    });
    let response = response.map_err(|failure| match &failure {
        Failure::Refused(problem) if problem.subcode == Some(Subcode::NameTaken) => {
            failure.advise_on_conflict("to replace that task's definition, add --replace")
        }
        _ => failure,
    })?;
    TaskFile::print_warnings(file, &response, screen.output)?;
    screen.response(&response, |task, zone| changed("created", task, zone))?;
    let Ok(task) = response.parse::<Task>() else { return Ok(()) };
    let name = visible(&task.definition.name);
    if screen.output == Output::Table && response.parse().is_ok_and(|task| is_monitor(&task)) {
        note(&format!("next: `escapement monitor url {name}` prints its ping URL"));
    }
    Ok(())
}

fn is_monitor(task: &serde_json::Value) -> bool {
    task["action"]["queue"] == escapement_domain::monitoring::monitor::QUEUE
        && !task["queue_timeout"].is_null()
}

/// Whether a task has this name. It only guides a message, so a failure counts as no.
async fn exists(name: &str, client: &Client) -> bool {
    client.execute(&Request::get(["api", "scheduled-tasks", "by-name", name])).await.is_ok()
}
