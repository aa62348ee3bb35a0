//! `apply --prune`: finds the tasks that the files no longer have, and deletes them one by one.

use std::collections::BTreeSet;

use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_responses::received::Task;

/// The tasks with a label that are in none of the files.
pub(super) async fn to_prune(
    label: &str,
    names: &BTreeSet<&str>,
    client: &Client,
) -> Result<Vec<(String, String)>, Failure> {
    let request = Request::get(["api", "scheduled-tasks", ""]).query("label", Some(label));
    let tasks: Vec<Task> = client.fetch_all(&request).await?;
    let others = tasks.into_iter().filter(|task| !names.contains(task.definition.name.as_str()));
    Ok(others.map(|task| (task.id, task.definition.name)).collect())
}

/// Deletes tasks, predecessors last.
pub(super) async fn delete(mut tasks: Vec<(String, String)>, client: &Client) -> Result<(), Failure> {
    let mut progress = Progress::new("deleting tasks");
    let total = tasks.len() as u64;
    let mut done = 0;
    while !tasks.is_empty() {
        let mut awaited = Vec::new();
        let before = tasks.len();
        let mut refusal = None;
        for (id, name) in tasks {
            match client.execute(&Request::delete(["api", "scheduled-tasks", &id]).with_fresh_key()?).await {
                Ok(_) => done += 1,
                // An earlier request may have deleted it before it failed.
                Err(Failure::Refused(problem)) if problem.status == 404 => done += 1,
                Err(Failure::Refused(problem)) if problem.code == "task_awaited" => {
                    awaited.push((id, name));
                    refusal = Some(Failure::Refused(problem));
                }
                Err(failure) => return Err(failure),
            }
            progress.show(done, total);
        }
        if awaited.len() == before {
            return refusal.map_or(Ok(()), Err);
        }
        tasks = awaited;
    }
    Ok(())
}
