//! `task edit`: edits a definition in the user's editor.
//!
//! Invariant: the edited file is deleted only after the node has accepted it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use escapement_base::identifier::TaskId;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::response::{ApiResponse, WithJson};
use escapement_client::system;
use escapement_responses::received::Task;
use escapement_task_files::files::SourceFile;
use serde_json::Value;

use crate::context::task_ref::ResolvedTask;
use crate::tasks::files::VariableOptions;
use crate::tasks::files::export::{editable, require_exact};
use crate::tasks::files::export_portability::{predecessors, rename_predecessors};
use crate::tasks::files::loading::{Loader, load_tasks};
use crate::tasks::files::manifest::to_yaml;
use crate::tasks::files::refusals::located_failure;

/// Opens a task in the editor and saves the result. Returns `None` if nothing changed.
pub(crate) async fn edit(client: &Client, task: ResolvedTask) -> Result<Option<ApiResponse>, Failure> {
    let present: WithJson<Task> = client.fetch(&Request::get(task.path(&[]))).await?;
    require_exact(std::slice::from_ref(&present.json))?;
    let names = names_of_others(client, &present.json).await;
    let before = to_yaml(&editable(client, &present.json, &names).await)?;
    let file = std::env::temp_dir().join(format!("escapement-{}.yaml", system::fresh_id()));
    fs::write(&file, &before).map_err(|error| Failure::file("write", &file, &error))?;
    open(&file)?;
    let after = fs::read_to_string(&file).map_err(|error| Failure::file("read", &file, &error))?;
    if after == before || after.trim().is_empty() {
        remove(&file);
        return Ok(None);
    }
    let with_file_hint = |failure: Failure| {
        let advice = format!(
            "your changes are saved in {0}: correct them, then run `escapement apply -f {0}`",
            file.display()
        );
        Failure::stopped(failure).advise(advice)
    };
    let loader =
        load_tasks(&SourceFile::new(&file.display().to_string(), after), &VariableOptions::default(), None);
    let manifests = loader.and_then(Loader::finish).map_err(with_file_hint)?.tasks;
    let [changed] = &manifests[..] else {
        return Err(with_file_hint(Failure::stopped("one task is expected")));
    };
    let version = format!("\"{}\"", present.version);
    let body = with_ids(changed.task.clone(), &names).to_string();
    let request = Request::put(task.path(&[])).header("if-match", &version)?.body(body);
    let response = client.execute(&request).await.map_err(|failure| {
        with_file_hint(located_failure(failure, &|pointer, text| changed.error(pointer, text)))
    })?;
    remove(&file);
    Ok(Some(response))
}

/// The names of a task's predecessors and of the tasks that it calls, by id, for those whose name is unambiguous.
async fn names_of_others<'a>(client: &Client, task: &'a Value) -> BTreeMap<&'a str, Value> {
    let mut names = BTreeMap::new();
    for id in predecessors(task) {
        if let Some(name) = unique_name(client, id).await {
            names.insert(id, name.into());
        }
    }
    names
}

/// The name of a task, if that identifies it.
pub(crate) async fn unique_name(client: &Client, id: &str) -> Option<String> {
    let task: Task = client.fetch(&Request::get(["api", "scheduled-tasks", id])).await.ok()?;
    // A name that looks like an id would be parsed as one.
    let name = Some(task.definition.name).filter(|name| name.parse::<TaskId>().is_err())?;
    client.execute(&Request::get(["api", "scheduled-tasks", "by-name", &name])).await.ok()?;
    Some(name)
}

/// Replaces the displayed names with their ids, because names may have changed since.
fn with_ids(mut task: Value, names: &BTreeMap<&str, Value>) -> Value {
    rename_predecessors(&mut task, |written| {
        Some((*names.iter().find(|(_, name)| *name == written)?.0).to_owned())
    });
    task
}

/// Opens a file in the user's editor and waits until it exits.
fn open(file: &Path) -> Result<(), Failure> {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
    let editor = variable("VISUAL").or_else(|| variable("EDITOR")).unwrap_or_else(|| "vi".into());
    // The editor command may include options.
    let line = format!("{editor} \"$1\"");
    let closed = Command::new("/bin/sh").args(["-c", &line, "sh"]).arg(file).status();
    match closed {
        Ok(status) if status.success() => Ok(()),
        _ => Err(Failure::stopped(format!("the editor `{editor}` failed"))
            .advise("set EDITOR to a working editor")),
    }
}

fn remove(file: &Path) {
    // Best effort: the system cleans up its temporary directory.
    let _ = fs::remove_file(file);
}
