//! The load: tasks that fall due, and clients that keep working during faults.
//!
//! Every operation has a number, which is its correlation id. For a create, the number is also the suffix of
//! the idempotency key. The request is retried with both until a node responds, and must take effect exactly
//! once. Does not contain: any knowledge of which node leads.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::definition::Definition;
use escapement_executor::ProcessRules;
use escapement_formats::json;
use escapement_simulation::evidence::{ClientRequest, ClientResponse, Operation, OperationOutcome};
use escapement_task_files::tasks::{self, ProgramsOffered, Purpose, ValidationContext};
use serde_json::{Value, json};

use crate::editor::Editor;
use crate::harness::api::{Api, Reply};
use crate::harness::definitions::{call, every_second, with};
use crate::harness::target::Target;
use crate::harness::wait::{instant_in, now_ms};

/// Number of concurrent clients that create tasks.
const CLIENTS: usize = 3;
/// Number of clients that edit their own tasks.
const EDITORS: u64 = 2;
/// The delay before a client retries a request that got no response.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a stopped client keeps retrying its request, in ms.
pub(crate) const GIVE_UP_AFTER_MS: u64 = 10_000;
/// Tasks per bulk request, all in one log entry.
const BULK: usize = 50;
/// HTTP 429: retry later.
const TOO_MANY_REQUESTS: u16 = 429;
/// The path of the task collection.
pub(crate) const TASKS: &str = "/api/scheduled-tasks/";
/// The path for bulk creation.
const BULK_PATH: &str = "/api/scheduled-tasks/bulk";
/// Durations of an attempt at the target, in ms. Some are long enough to be interrupted by a fault.
const CALL_DURATIONS_MS: [u64; 4] = [0, 0, 30, 150];
/// The tenant of all tasks.
const TENANT: &str = "acme";

/// State shared by the clients of one load.
#[derive(Debug)]
pub(crate) struct Shared {
    /// The origin of the checker's clock, in Unix milliseconds.
    epoch: i64,
    apis: Mutex<Vec<Api>>,
    operations: Mutex<Vec<Operation>>,
    acknowledged: Mutex<Vec<TaskId>>,
    next: AtomicUsize,
    stop: AtomicBool,
    writers_paused: AtomicBool,
}

/// The clients and their recorded operations.
#[derive(Debug)]
pub(crate) struct Load {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

impl Load {
    /// Creates a load on these nodes, without clients yet. `epoch` is the origin of the checker's clock, in
    /// Unix milliseconds.
    pub(crate) fn new(apis: Vec<Api>, epoch: i64) -> Self {
        let shared = Shared {
            epoch,
            apis: Mutex::new(apis),
            operations: Mutex::default(),
            acknowledged: Mutex::default(),
            next: AtomicUsize::default(),
            stop: AtomicBool::default(),
            writers_paused: AtomicBool::default(),
        };
        Self { shared: Arc::new(shared), clients: Vec::new() }
    }

    /// Directs the clients to these nodes from now on.
    pub(crate) fn set_apis(&self, apis: Vec<Api>) {
        *lock(&self.shared.apis) = apis;
    }

    /// Creates one-off tasks, spread evenly over a span. Returns when the last is due, in Unix milliseconds.
    #[track_caller]
    pub(crate) fn create_due(&self, target: &Target, tasks: usize, from_ms: i64, span_ms: i64) -> i64 {
        let begin = now_ms() + from_ms;
        let step = span_ms / i64::try_from(tasks).expect("a small number");
        for first in (0..tasks).step_by(BULK) {
            let places = first..tasks.min(first + BULK);
            let created = self.shared.keep(BULK_PATH, 200, |number| {
                let due = |place| begin + step * i64::try_from(place).expect("a small number") - now_ms();
                places
                    .clone()
                    .map(|place| once(&format!("{number}-{place}"), place, due(place), target))
                    .collect()
            });
            assert_eq!(created.len(), places.len(), "a bulk create succeeds without faults");
        }
        begin + span_ms
    }

    /// Creates tasks that fire every second, and returns them.
    #[track_caller]
    pub(crate) fn create_recurring(&self, target: &Target, beats: usize) -> Vec<TaskId> {
        let beat = |number: usize| {
            let beat = call(&format!("beat-{number}"), &every_second(), &target.url("/slow/0"));
            with(beat, json!({ "overlap": "allow", "timeout": "20s" }))
        };
        let created: Vec<TaskId> = (0..beats).flat_map(|_| self.shared.keep(TASKS, 201, beat)).collect();
        assert_eq!(created.len(), beats, "a recurring task is created without faults");
        created
    }

    /// Starts clients that create tasks which are due soon, until [`Load::stop`].
    pub(crate) fn start_clients(&mut self, target: &Target, pause: Duration) {
        let target = target.clone();
        self.start_writing(pause, move |number| once(&number.to_string(), number, 1_500, &target));
    }

    /// Starts clients that create tasks with a pause between them, until [`Load::stop`].
    pub(crate) fn start_writing(
        &mut self,
        pause: Duration,
        task: impl Fn(usize) -> Value + Clone + Send + 'static,
    ) {
        for _ in 0..CLIENTS {
            let shared = self.shared.clone();
            let task = task.clone();
            self.clients.push(std::thread::spawn(move || {
                while !shared.is_stopping() {
                    if !shared.writers_paused.load(Ordering::Relaxed) {
                        shared.keep(TASKS, 201, &task);
                    }
                    std::thread::sleep(pause);
                }
            }));
        }
    }

    /// Pauses or resumes the clients that create tasks. A paused client still retries its current request.
    pub(crate) fn set_writers_paused(&self, paused: bool) {
        self.shared.writers_paused.store(paused, Ordering::Relaxed);
    }

    /// Starts clients that read, update, pause, resume and delete their own tasks until [`Load::stop`], and
    /// then delete the remaining ones.
    pub(crate) fn start_editors(&mut self, target: &Target) {
        for number in 0..EDITORS {
            let editor = Editor::new(self.shared.clone(), number, target);
            self.clients.push(std::thread::spawn(move || editor.run()));
        }
    }

    /// The number of acknowledged tasks that are never deleted.
    pub(crate) fn acknowledged(&self) -> usize {
        lock(&self.shared.acknowledged).len()
    }

    /// Those tasks, in order of acknowledgement.
    pub(crate) fn acknowledged_tasks(&self) -> Vec<TaskId> {
        lock(&self.shared.acknowledged).clone()
    }

    /// Stops the clients and waits for them. Returns all operations, ordered by number.
    pub(crate) fn stop(&mut self) -> Vec<Operation> {
        self.shared.stop.store(true, Ordering::Relaxed);
        self.clients.drain(..).for_each(|client| client.join().expect("a client ends"));
        let mut operations = lock(&self.shared.operations).clone();
        operations.sort_by_key(|operation| operation.number);
        operations
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    /// Whether the clients should stop.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Like [`Shared::create`], for tasks that are never deleted.
    fn keep(&self, path: &str, created: u16, tasks: impl FnOnce(usize) -> Value) -> Vec<TaskId> {
        let tasks = self.create(path, created, tasks);
        lock(&self.acknowledged).extend(&tasks);
        tasks
    }

    /// Retries a create until it is acknowledged, or until the clients are stopped and no node responds.
    /// Returns the created tasks.
    pub(crate) fn create(&self, path: &str, created: u16, tasks: impl FnOnce(usize) -> Value) -> Vec<TaskId> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let tasks = tasks(number);
        let body = tasks.to_string();
        let key = format!("key-{number}");
        let requested = tasks.as_array().map_or(vec![&tasks], |several| several.iter().collect());
        let wish = ClientRequest::Create(requested.into_iter().map(definition).collect());
        let issued = self.elapsed_ms();
        let mut created_ids = None;
        let mut refused = None;
        for turn in number.. {
            match self.send(number, turn, "POST", path, &[("Idempotency-Key", &key)], Some(&body)) {
                Ok(reply) if reply.status == created => {
                    created_ids = Some(ids(&reply.json()));
                    break;
                }
                // The request is valid and conflicts with nothing, so a rejection is a bug.
                Ok(reply) if reply.status < 500 && reply.status != TOO_MANY_REQUESTS => {
                    refused = Some(format!("unexpected: {} {}", reply.status, reply.body));
                    break;
                }
                Ok(_) | Err(_) => {}
            }
            if self.is_stopping() && self.elapsed_ms() > issued + GIVE_UP_AFTER_MS {
                break;
            }
            std::thread::sleep(PAUSE);
        }
        let knowledge = match (&created_ids, refused) {
            (Some(created_ids), _) => OperationOutcome::Done(ClientResponse::Tasks(created_ids.clone())),
            (None, Some(refused)) => OperationOutcome::Refused(refused),
            (None, None) => OperationOutcome::Unknown,
        };
        self.record(number, wish, Some(number as u64), issued, knowledge);
        created_ids.unwrap_or_default()
    }

    /// Sends a request once, without an idempotency key, and returns what is known of its outcome.
    pub(crate) fn once(
        &self,
        method: &str,
        path: &str,
        body: Option<&str>,
        wish: ClientRequest,
        known: impl FnOnce(&Reply) -> OperationOutcome,
    ) -> OperationOutcome {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let issued = self.elapsed_ms();
        let reply = self.send(number, number, method, path, &[], body);
        let knowledge = reply.map_or(OperationOutcome::Unknown, |reply| known(&reply));
        self.record(number, wish, None, issued, knowledge.clone());
        knowledge
    }

    fn send(
        &self,
        number: usize,
        turn: usize,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<&str>,
    ) -> std::io::Result<Reply> {
        let api = {
            let apis = lock(&self.apis);
            apis[turn % apis.len()].clone()
        };
        let name = number.to_string();
        let headers: Vec<_> = headers.iter().copied().chain([("X-Correlation-Id", &*name)]).collect();
        api.try_send(method, path, &headers, body)
    }

    fn record(
        &self,
        number: usize,
        wish: ClientRequest,
        key: Option<u64>,
        issued: u64,
        knowledge: OperationOutcome,
    ) {
        let is_known = !matches!(knowledge, OperationOutcome::Unknown);
        let answered = if is_known { self.elapsed_ms() } else { u64::MAX };
        let operation = Operation { number, tenant: TENANT, wish, key, issued, knowledge, answered };
        lock(&self.operations).push(operation);
    }

    /// The current time on the checker's clock.
    pub(crate) fn elapsed_ms(&self) -> u64 {
        u64::try_from(now_ms() - self.epoch).expect("a time after the epoch")
    }
}

/// Parses a task with the same validation as the API.
pub(crate) fn definition(task: &Value) -> Definition {
    let text = task.to_string();
    let context = ValidationContext {
        own_name: None,
        format: escapement_base::codec::VERSION,
        now: Timestamp(now_ms()),
        purpose: Purpose::Create,
        programs: &ProgramsOffered::Any,
        tenant: TENANT,
        rules: &ProcessRules::default(),
        manages_cluster: false,
        audits: false,
    };
    let node = json::parse(text.as_bytes()).expect("JSON");
    tasks::check(node, "", &context, &tasks::TaskNames::new()).expect("a valid task").definition
}

/// The task ids in the response to a single or bulk create.
fn ids(response: &Value) -> Vec<TaskId> {
    let id = |item: &Value| {
        let id = ["/id", "/task/id"].iter().find_map(|pointer| item.pointer(pointer)?.as_str());
        id.unwrap_or_else(|| panic!("an identifier in {item}")).parse().expect("an identifier")
    };
    match response["items"].as_array() {
        Some(items) => items.iter().map(id).collect(),
        None => vec![id(response)],
    }
}

fn once(name: &str, place: usize, in_ms: i64, target: &Target) -> Value {
    let at = json!({ "type": "once", "at": instant_in(in_ms), "if_past": "run" });
    let takes = CALL_DURATIONS_MS[place % CALL_DURATIONS_MS.len()];
    let task = call(&format!("once-{name}"), &at, &target.url(&format!("/slow/{takes}")));
    with(task, json!({ "timeout": "20s" }))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
