//! A client that creates, reads, replaces, pauses, resumes and deletes tasks at random.
//!
//! Except for creates, it sends each request once and without an idempotency key. If no response arrives, it
//! records the outcome as unknown and continues.

use std::sync::Arc;
use std::time::Duration;

use escapement_base::enum_names::EnumNames as _;
use escapement_base::identifier::TaskId;
use escapement_service::tasks::view::TaskState;
use escapement_simulation::evidence::{
    ClientRequest, ClientResponse, Missing, ObservedTask, OperationOutcome,
};
use escapement_simulation::rng::SimRng;
use serde_json::{Value, json};

use crate::harness::api::{Reply, text};
use crate::harness::definitions::{call, unique, with};
use crate::harness::target::Target;
use crate::load::{GIVE_UP_AFTER_MS, Shared, TASKS, definition};

/// Number of tasks that the client maintains.
const TASKS_KEPT: usize = 3;
/// The pause between two operations.
const PAUSE: Duration = Duration::from_millis(120);

/// The client.
pub(crate) struct Editor {
    shared: Arc<Shared>,
    rng: SimRng,
    url: String,
    tasks: Vec<TaskId>,
}

impl Editor {
    /// Creates a client. `number` seeds its choice of operations.
    pub(crate) fn new(shared: Arc<Shared>, number: u64, target: &Target) -> Self {
        Self { shared, rng: SimRng::new(number), url: target.url("/slow/0"), tasks: Vec::new() }
    }

    /// Runs until the clients are stopped, then deletes its remaining tasks.
    pub(crate) fn run(mut self) {
        while !self.shared.is_stopping() {
            self.step();
            std::thread::sleep(PAUSE);
        }
        // If a task cannot be deleted, the end of the campaign times out waiting for it and reports that.
        let deadline = self.shared.elapsed_ms() + GIVE_UP_AFTER_MS;
        while let Some(task) = self.tasks.pop() {
            while !self.delete(task) && self.shared.elapsed_ms() < deadline {
                std::thread::sleep(PAUSE);
            }
        }
    }

    fn step(&mut self) {
        if self.tasks.len() < TASKS_KEPT {
            let task = self.task();
            let created = self.shared.create(TASKS, 201, |_| task);
            self.tasks.extend(created);
            return;
        }
        let place = self.rng.index(self.tasks.len());
        let task = self.tasks[place];
        let path = format!("{TASKS}{task}");
        match self.rng.below(12) {
            0..=4 => drop(self.shared.once("GET", &path, None, ClientRequest::Read(task), read)),
            5 | 6 => {
                let new = self.task();
                let wish = ClientRequest::Update(task, Box::new(definition(&new)));
                drop(self.shared.once("PUT", &path, Some(&new.to_string()), wish, changed));
            }
            7 => self.post(&path, "pause", ClientRequest::Pause(task)),
            8..=10 => self.post(&path, "resume", ClientRequest::Resume(task)),
            _ => {
                if self.delete(task) {
                    self.tasks.swap_remove(place);
                }
            }
        }
    }

    fn task(&mut self) -> Value {
        let trigger = json!({ "type": "interval", "every": format!("{}s", self.rng.between(1, 3)) });
        let name = unique("edited");
        with(call(&name, &trigger, &self.url), json!({ "overlap": "allow", "timeout": "20s" }))
    }

    fn post(&self, path: &str, what: &str, wish: ClientRequest) {
        drop(self.shared.once("POST", &format!("{path}/{what}"), None, wish, changed));
    }

    /// Deletes a task, and returns whether it is gone.
    fn delete(&self, task: TaskId) -> bool {
        let path = format!("{TASKS}{task}");
        let known = self.shared.once("DELETE", &path, None, ClientRequest::Delete(task), changed);
        matches!(
            known,
            OperationOutcome::Done(ClientResponse::Gone) | OperationOutcome::Missing(Missing::Task)
        )
    }
}

/// The outcome of a read, given its response.
fn read(reply: &Reply) -> OperationOutcome {
    match reply.status {
        404 => OperationOutcome::Done(ClientResponse::Absent),
        _ => changed(reply),
    }
}

/// The outcome of a write, given its response. After a 429 or 5xx the write may still have been applied.
fn changed(reply: &Reply) -> OperationOutcome {
    match reply.status {
        200 => OperationOutcome::Done(ClientResponse::Task(seen(&reply.json()))),
        204 => OperationOutcome::Done(ClientResponse::Gone),
        404 => OperationOutcome::Missing(Missing::Task),
        409 | 412 => OperationOutcome::Refused(reply.body.clone()),
        429 | 500.. => OperationOutcome::Unknown,
        status => OperationOutcome::Refused(format!("unexpected: {status} {}", reply.body)),
    }
}

fn seen(task: &Value) -> ObservedTask {
    let state = text(task, "state");
    let state = TaskState::NAMES.iter().find(|(word, _)| *word == state).map(|(_, state)| *state);
    ObservedTask {
        task: text(task, "id").parse().expect("an identifier"),
        version: task["version"].as_u64().and_then(|version| u32::try_from(version).ok()).expect("a version"),
        state: state.expect("a known state"),
    }
}
