//! Submits a client's command to the leader, with a fresh command id.

use escapement_actors::intent::{Intent, Submission};
use escapement_actors::pool;
use escapement_base::identifier::{CommandId, TaskId};
use escapement_domain::messages::command::{Client, Idempotency, Request};
use escapement_domain::messages::response::Accepted;
use escapement_formats::json::ValidationError;

use super::caller::Caller;
use crate::Service;
use crate::context::error::ServiceError;
use crate::context::form_commands::number_key;
use crate::context::visibility::names_other_tasks;

/// The result of a command, and its log index.
pub(crate) struct Committed {
    pub(crate) index: u64,
    pub(crate) accepted: Accepted,
}

impl Service {
    /// Executes a command with the caller's idempotency key, and waits until this node has applied it.
    ///
    /// # Errors
    /// [`ServiceError`]: rejected, or no response.
    pub(crate) async fn execute(&self, caller: &Caller, intent: Intent) -> Result<Committed, ServiceError> {
        let may_store = self.may_store(caller, &intent);
        let committed = match may_store {
            Ok(()) => self.execute_with_key(caller, caller.idempotency.clone(), intent).await,
            Err(refused) => Err(refused),
        };
        match committed {
            Err(error) => self.log_refusal(caller, error).await,
            committed => committed,
        }
    }

    /// Rejects an invalid request. A rejected client assumes that nothing was executed, but an earlier try
    /// with the same idempotency key may still be in flight, even on another node. So the rejection is logged
    /// under that key, and whichever is logged first is the response to both.
    pub(crate) async fn refuse(
        &self,
        caller: &Caller,
        errors: Vec<ValidationError>,
    ) -> Result<Committed, ServiceError> {
        self.log_refusal(caller, ServiceError::Invalid { faults: errors }).await
    }

    /// As [`Service::refuse`], also for the storage quota. Any other error is returned as it is.
    async fn log_refusal(&self, caller: &Caller, error: ServiceError) -> Result<Committed, ServiceError> {
        let Some(key) = &caller.idempotency else { return Err(error) };
        let (pointer, detail) = match &error {
            ServiceError::Invalid { faults } if let Some(first) = faults.first() => {
                (first.pointer.as_str().into(), first.detail.as_str().into())
            }
            ServiceError::StorageQuota { .. } => ("".into(), error.to_string().into()),
            _ => return Err(error),
        };

        let refusal = Intent::Shared(Request::Refuse { pointer, detail });
        match self.execute_with_key(caller, Some(key.clone()), refusal).await {
            // The log only has the first error, so return all of them from here.
            Err(ServiceError::Invalid { .. } | ServiceError::StorageQuota { .. }) => Err(error),
            earlier => earlier,
        }
    }

    /// Like [`Service::execute`], with another idempotency key or none.
    pub(crate) async fn execute_with_key(
        &self,
        caller: &Caller,
        mut idempotency: Option<Idempotency>,
        intent: Intent,
    ) -> Result<Committed, ServiceError> {
        number_key(&mut idempotency, &intent);
        let client = self.client(caller, idempotency);
        if self.memory_refusal(&client, &intent).is_some() {
            // This node may not yet have applied an earlier try with the same key, or the end of other work.
            self.barrier().await?;
            if let Some(rejection) = self.memory_refusal(&client, &intent) {
                return Err(rejection.into());
            }
        }

        pool::forbid_refusal();
        let response = match self.shard_settings() {
            None => self.deps.leader.submit(Submission { client, intent }).await?,
            Some(_) => Box::pin(self.submit_on_shard(Submission { client, intent })).await?,
        };
        let accepted = match response.outcome {
            Ok(accepted) => accepted,
            Err(mut rejection) => {
                if caller.is_limited() && names_other_tasks(&mut rejection) {
                    // This node must know the labels of every task that the rejection names.
                    self.await_applied(response.index).await?;
                    return Err(self.without_hidden_tasks(caller, rejection));
                }
                return Err(rejection.into());
            }
        };
        self.await_applied(response.index).await?;
        Ok(Committed { index: response.index, accepted })
    }

    /// The caller as recorded in the log, with a fresh command id.
    pub(crate) fn client(&self, caller: &Caller, idempotency: Option<Idempotency>) -> Client {
        Client {
            command: self.fresh_command(),
            issued_at: self.now(),
            idempotency,
            tenant: caller.principal.tenant.as_str().into(),
            subject: caller.principal.subject.as_str().into(),
            correlation_id: caller.correlation_id.clone(),
        }
    }

    pub(crate) fn fresh_command(&self) -> CommandId {
        CommandId::from_parts(self.unix_millis(), self.entropy().bits())
    }

    pub(crate) fn fresh_task(&self) -> TaskId {
        TaskId::from_parts(self.unix_millis(), self.entropy().bits())
    }

    pub(crate) fn unix_millis(&self) -> u64 {
        u64::try_from(self.now().0).unwrap_or(0)
    }
}
