//! Looks up the cluster's tasks by name for `apply`.

use std::collections::BTreeMap;

use escapement_base::identifier::TaskId;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::response::WithJson;
use escapement_responses::received::Task;
use serde_json::Value;

use super::export_portability::{predecessors, rename_predecessors};

/// A cache of task ids by name.
pub(super) struct TaskIdCache<'a> {
    pub(super) client: &'a Client,
    pub(super) ids: BTreeMap<String, Option<String>>,
}

impl TaskIdCache<'_> {
    /// The id of the task with this name, if it exists.
    pub(super) async fn id(&mut self, name: &str) -> Result<Option<String>, Failure> {
        if name.parse::<TaskId>().is_ok() {
            return Ok(Some(name.to_owned()));
        }
        if let Some(known) = self.ids.get(name) {
            return Ok(known.clone());
        }
        let found = present(self.client, name).await?.map(|task| task.id.clone());
        self.ids.insert(name.to_owned(), found.clone());
        Ok(found)
    }

    /// Returns the task with its predecessors' names replaced by ids, or `None` if one does not exist.
    pub(super) async fn with_ids(&mut self, task: &Value) -> Result<Option<Value>, Failure> {
        let mut ids = BTreeMap::new();
        for name in predecessors(task).map(str::to_owned).collect::<Vec<_>>() {
            let Some(id) = self.id(&name).await? else { return Ok(None) };
            ids.insert(name, id);
        }
        let mut task = task.clone();
        rename_predecessors(&mut task, |name| ids.get(name).cloned());
        Ok(Some(task))
    }
}

pub(super) async fn present(client: &Client, name: &str) -> Result<Option<WithJson<Task>>, Failure> {
    match client.execute(&Request::get(["api", "scheduled-tasks", "by-name", name])).await {
        Ok(response) => response.parse().map(Some),
        Err(Failure::Refused(problem)) if problem.status == 404 => Ok(None),
        Err(failure) => Err(failure),
    }
}
