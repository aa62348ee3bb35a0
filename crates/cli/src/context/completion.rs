//! Completes the values of arguments in a shell. Task names are fetched from a node, if one is reachable.

use std::ffi::OsStr;
use std::time::Duration;

use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};
use escapement_client::client::{Client, Request};
use escapement_client::connection::ConnectionOptions;
use escapement_client::failure::Failure;
use escapement_responses::List;
use escapement_responses::received::Task;
use escapement_security::CustomRoles;

/// Maximum number of names offered, followed by the timeout for fetching them.
const NAMES_MAX: u32 = 200;
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

/// Completes the name of a task.
pub(crate) fn task_names() -> ArgValueCompleter {
    ArgValueCompleter::new(|prefix: &OsStr| {
        let prefix = prefix.to_string_lossy().into_owned();
        // If the node cannot be reached, there are no candidates.
        names_with_prefix(&prefix).unwrap_or_default().into_iter().map(CompletionCandidate::new).collect()
    })
}

/// Completes the name of a built-in role.
pub(crate) fn role_names() -> ArgValueCompleter {
    ArgValueCompleter::new(|prefix: &OsStr| {
        let prefix = prefix.to_string_lossy();
        let fitting =
            CustomRoles::default().all().into_iter().filter(|role| role.name().starts_with(&*prefix));
        fitting.map(|role| CompletionCandidate::new(role.name())).collect()
    })
}

fn names_with_prefix(prefix: &str) -> Result<Vec<String>, Failure> {
    let request = Request::get(["api", "scheduled-tasks", ""])
        .query("search", Some(prefix).filter(|text| !text.is_empty()))
        .query("limit", Some(NAMES_MAX))
        .timeout(LOOKUP_TIMEOUT);
    escapement_client::runtime()?.block_on(async {
        let (_, _, body) = Client::selected(&ConnectionOptions::default())?.execute_once(&request).await?;
        let tasks: List<Task> = request.response(body).parse()?;
        let names = tasks.items.into_iter().map(|task| task.definition.name);
        Ok(names.filter(|name| name.starts_with(prefix)).collect())
    })
}
