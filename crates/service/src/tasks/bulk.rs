//! Bulk task creation, either independently or atomically.
//!
//! A bulk is split into parts that fit into commands. In independent mode each part is its own command, with
//! an idempotency key derived from the client's, so a retried bulk gets each part's original response. A task
//! whose time has passed is rejected in that response. In atomic mode the parts are staged and one command
//! commits them. Task ids are then derived from the key, if there is one, so a retry finds the tasks, and a
//! rejected bulk consumes the key.

use escapement_actors::intent::{Draft, Intent};
use escapement_actors::task::parts;
use escapement_base::identifier::TaskId;
use escapement_base::limits::{BULK_TASKS_MAX, IDEMPOTENCY_WINDOW};
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::messages::command::{Idempotency, Request};
use escapement_domain::messages::record::Hash;
use escapement_domain::messages::response::{Accepted, Rejection};
use escapement_formats::json::ValidationError;
use escapement_security::Permission;
use escapement_task_files::tasks::{RequestedState, ValidatedTask};

use super::TaskService;
use super::references::{TaskReferences, refused_among};
use crate::context::caller::Caller;
use crate::context::consistency::CONSISTENCY_TIMEOUT;
use crate::context::error::ServiceError;

/// Ids derived from a key contain the start of a time slot of this length, in milliseconds.
const SLOT_MILLIS: u64 = Span::minutes(10).0;
/// How many slots back an earlier bulk with the same key can be.
const SLOTS_BACK: u64 = IDEMPOTENCY_WINDOW.0 / SLOT_MILLIS;

/// One task of a bulk, after validation.
pub type BulkItem = Result<ValidatedTask, Vec<ValidationError>>;

/// The outcome for one task of a bulk.
#[derive(Debug)]
pub enum BulkOutcome {
    /// It was created.
    Created(TaskId),
    /// It failed validation.
    Invalid(Vec<ValidationError>),
    /// It was not created.
    Failed(ServiceError),
}

impl<'a> TaskService<'a> {
    /// Creates tasks independently, and returns one outcome per item, in order.
    ///
    /// # Errors
    /// [`ServiceError`] if nothing was attempted.
    #[boxed('a)]
    pub async fn create_tasks(
        self,
        caller: &Caller,
        items: Vec<BulkItem>,
    ) -> Result<Vec<BulkOutcome>, ServiceError> {
        caller.may_on_some_tasks(Permission::CreateTasks)?;
        check_bulk_size(items.len())?;
        let mut outcomes: Vec<Option<BulkOutcome>> = Vec::with_capacity(items.len());
        let mut drafts = Vec::new();
        for item in items {
            match item {
                Ok(checked) => {
                    drafts.push(draft(self.fresh_task(), checked));
                    outcomes.push(None);
                }
                Err(errors) => outcomes.push(Some(BulkOutcome::Invalid(errors))),
            }
        }
        let created = self.create_parts(caller, drafts).await?;
        let mut created = created.into_iter();
        let outcomes = outcomes.into_iter().map(|outcome| outcome.or_else(|| created.next()));
        let missing = || ServiceError::internal("an item of a bulk request has no outcome");
        outcomes.map(|outcome| outcome.ok_or_else(missing)).collect()
    }

    /// Creates drafts part by part. An error in the first part fails the whole request. A later error does
    /// not discard the outcomes of earlier parts.
    async fn create_parts(
        self,
        caller: &Caller,
        drafts: Vec<Draft>,
    ) -> Result<Vec<BulkOutcome>, ServiceError> {
        let parts = parts::split(drafts);
        let mut outcomes = Vec::new();
        for part in parts {
            let key = caller.idempotency.as_ref().map(|key| part_key(key, outcomes.len()));
            let count = part.len();
            match self.create_part(caller, key, part).await {
                Ok(of_part) => outcomes.extend(of_part),
                Err(error) if outcomes.is_empty() => return Err(error),
                Err(error) => {
                    outcomes.extend((0..count).map(|_| BulkOutcome::Failed(duplicate_error(&error))))
                }
            }
        }
        Ok(outcomes)
    }

    async fn create_part(
        self,
        caller: &Caller,
        key: Option<Idempotency>,
        part: Vec<Draft>,
    ) -> Result<Vec<BulkOutcome>, ServiceError> {
        let named: Vec<TaskReferences> =
            part.iter().map(|draft| TaskReferences::by(&draft.definition)).collect();
        let committed = self.execute_with_key(caller, key, Intent::CreateTasks(part)).await?;
        match committed.accepted {
            Accepted::Tasks(results) if results.len() == named.len() => {
                let results = results.into_iter().zip(named);
                Ok(results.map(|(result, named)| outcome(result, &named)).collect())
            }
            // The set of valid tasks differs from the first request with this key.
            Accepted::Tasks(_) => Err(Rejection::KeyReused.into()),
            _ => Err(ServiceError::internal("unexpected response to a create command")),
        }
    }

    /// Creates all tasks or none.
    ///
    /// # Errors
    /// [`ServiceError`]; then none is created, unless it is [`ServiceError::Unknown`] or
    /// [`ServiceError::Behind`].
    #[boxed('a)]
    pub async fn create_tasks_atomically(
        self,
        caller: &Caller,
        tasks: Vec<ValidatedTask>,
    ) -> Result<Vec<TaskId>, ServiceError> {
        caller.may_on_some_tasks(Permission::CreateTasks)?;
        check_bulk_size(tasks.len())?;
        if tasks.is_empty() {
            return Ok(Vec::new());
        }
        let bulk = self.fresh_command();
        if let Some(ids) = self.earlier_ids(caller, tasks.len()).await? {
            // The tasks exist. Commit again anyway, which checks that the key was used for the same request.
            self.execute(caller, Intent::Shared(Request::CommitStaged { bulk, parts: 0 })).await?;
            return Ok(ids);
        }
        let ids = match &caller.idempotency {
            Some(key) => derive_ids(caller, key, self.unix_millis() / SLOT_MILLIS, tasks.len()),
            None => tasks.iter().map(|_| self.fresh_task()).collect(),
        };
        let named: Vec<TaskReferences> =
            tasks.iter().map(|task| TaskReferences::by(&task.definition)).collect();
        let drafts = ids.iter().zip(tasks).map(|(name, checked)| draft(*name, checked)).collect();
        let mut first = 0;
        let mut parts = 0;
        for tasks in parts::split(drafts) {
            let count = tasks.len();
            let stage = Intent::StageTasks { bulk, part: parts, tasks };
            match self.execute_with_key(caller, None, stage).await.map_err(|error| moved(error, first)) {
                Ok(_) => {}
                Err(ServiceError::Invalid { faults: errors }) => {
                    self.refuse(caller, errors).await?;
                    let ids = self.earlier_ids(caller, ids.len()).await?;
                    return ids.ok_or_else(|| {
                        ServiceError::internal("the tasks of a committed bulk request are missing")
                    });
                }
                Err(error) => return Err(error),
            }
            first += count;
            parts += 1;
        }
        let committed = self.execute(caller, Intent::Shared(Request::CommitStaged { bulk, parts })).await;
        committed.map_err(|error| refused_among(error, &named))?;
        self.await_created(caller, &ids).await?;
        Ok(ids)
    }

    /// The ids of the tasks that an earlier bulk with the caller's key created, if any.
    async fn earlier_ids(self, caller: &Caller, count: usize) -> Result<Option<Vec<TaskId>>, ServiceError> {
        let Some(key) = &caller.idempotency else { return Ok(None) };
        self.barrier().await?;
        let now = self.unix_millis() / SLOT_MILLIS;
        for slot in (0..=SLOTS_BACK + 1).filter_map(|back| now.checked_sub(back)) {
            let ids = derive_ids(caller, key, slot, count);
            let exists = self.deps.replica.read(|state| {
                let tenant = state.tenant_number(caller.tenant());
                tenant.is_some_and(|tenant| ids.iter().any(|name| state.task(tenant, *name).is_some()))
            });
            if exists {
                return Ok(Some(ids));
            }
            tokio::task::yield_now().await;
        }
        Ok(None)
    }

    /// Waits until this node has created the last task of a committed bulk. The leader finishes a large bulk
    /// after the commit.
    async fn await_created(self, caller: &Caller, ids: &[TaskId]) -> Result<(), ServiceError> {
        let Some(last) = ids.last() else { return Ok(()) };
        let mut applied = self.deps.replica.watch_applied();
        let created = async {
            while self.find_task(caller.tenant(), *last).is_none() {
                if applied.changed().await.is_err() {
                    break;
                }
            }
        };
        tokio::time::timeout(CONSISTENCY_TIMEOUT, created).await.map_err(|_| ServiceError::Behind)
    }
}

fn draft(task: TaskId, checked: ValidatedTask) -> Draft {
    let paused = checked.state == Some(RequestedState::Paused);
    Draft { task, definition: checked.definition, paused }
}

fn check_bulk_size(count: usize) -> Result<(), ServiceError> {
    if count <= BULK_TASKS_MAX {
        return Ok(());
    }
    let detail = format!("at most {BULK_TASKS_MAX} tasks are allowed, got {count}");
    Err(ServiceError::invalid("", detail))
}

/// The idempotency key of the part that starts at item `first`. The first part uses the client's key, so that
/// reuse for another request is detected. A control character keeps the other keys distinct from any
/// client's.
pub(crate) fn part_key(key: &Idempotency, first: usize) -> Idempotency {
    if first == 0 {
        return key.clone();
    }
    Idempotency { key: format!("{}\u{1f}{first}", key.key).into(), digest: key.digest }
}

fn outcome(result: Result<TaskId, Rejection>, named: &TaskReferences) -> BulkOutcome {
    match result.map_err(|rejection| named.refused(rejection.into())) {
        Ok(task) => BulkOutcome::Created(task),
        Err(ServiceError::Invalid { faults: errors }) => BulkOutcome::Invalid(errors),
        Err(error) => BulkOutcome::Failed(error),
    }
}

/// Derives task ids from a key. They are the same for every request within a time slot.
fn derive_ids(caller: &Caller, key: &Idempotency, slot: u64, count: usize) -> Vec<TaskId> {
    let seed = Hash::of(format!("{}\u{1f}{}\u{1f}{slot}", caller.tenant(), key.key).as_bytes());
    let name = |index: usize| {
        let mut bytes = seed.0.to_vec();
        bytes.extend_from_slice(&(index as u64).to_be_bytes());
        let mut entropy = [0_u8; 16];
        entropy.copy_from_slice(&Hash::of(&bytes).0[..16]);
        TaskId::from_parts(slot * SLOT_MILLIS, u128::from_be_bytes(entropy))
    };
    (0..count).map(name).collect()
}

/// Rebases the pointers in a part's validation errors onto the whole bulk.
fn moved(error: ServiceError, first: usize) -> ServiceError {
    let ServiceError::Invalid { faults: errors } = error else { return error };
    let moved = errors.into_iter().map(|invalid| {
        let rest = invalid.pointer.strip_prefix('/').unwrap_or_default();
        let (index, tail) =
            rest.split_once('/').map_or((rest, String::new()), |(index, tail)| (index, format!("/{tail}")));
        match index.parse::<usize>() {
            Ok(index) => {
                ValidationError { pointer: format!("/{}{tail}", first + index), detail: invalid.detail }
            }
            Err(_) => invalid,
        }
    });
    ServiceError::Invalid { faults: moved.collect() }
}

/// Copies an error for each task that it affects.
fn duplicate_error(error: &ServiceError) -> ServiceError {
    match error {
        ServiceError::NoLeader => ServiceError::NoLeader,
        ServiceError::Busy => ServiceError::Busy,
        ServiceError::Unknown => ServiceError::Unknown,
        ServiceError::Behind => ServiceError::Behind,
        ServiceError::Rejected(rejection) => ServiceError::Rejected(rejection.clone()),
        other => ServiceError::internal(other.to_string()),
    }
}
