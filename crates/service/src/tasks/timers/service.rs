//! Sets, cancels and reads timers.
//!
//! These commands bypass the task's actor, which would run them one at a time.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::limits::COMMAND_BYTES_MAX;
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::command::{Idempotency, Request};
use escapement_domain::messages::response::{Accepted, Rejection};
use escapement_domain::starts::StartSource;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::timers::{
    NewTimer, PendingTimers, SETS_PER_COMMAND_MAX, Timer, TimerId, TimerRejection, TimerRequest,
    TimerResponse,
};
use escapement_formats::json::{Node, ValidationError};
use escapement_security::Permission;

use super::TimerService;
use super::input::{self, Declared};
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;

/// Bytes of keys and values in one command. The rest is for the client and the timers' other fields.
const PART_BYTES_MAX: usize = COMMAND_BYTES_MAX / 2;

/// The result of a bulk request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimerCounts {
    /// Timers whose key was not pending.
    pub created: usize,
    /// Timers that replaced a pending one.
    pub replaced: usize,
}

fn rejected(rejection: TimerRejection) -> ServiceError {
    Rejection::Timer(rejection, Since).into()
}

fn invalid(faults: Vec<ValidationError>) -> ServiceError {
    ServiceError::Invalid { faults }
}

impl<'a> TimerService<'a> {
    /// Sets a timer. Returns whether its key was not pending, and the timer.
    ///
    /// # Errors
    /// [`ServiceError`]: denied, no such task, another trigger, invalid, or no response.
    #[boxed('a)]
    pub async fn set_timer(
        self,
        caller: &Caller,
        task: TaskId,
        key: &str,
        body: Node<'_>,
    ) -> Result<(bool, Timer), ServiceError> {
        let new = self.read_current_timer(caller, task, key, body).await?;
        let parameters = new.parameters.clone();
        let response = self.submit(caller, TimerRequest::Set { task, timers: vec![new] }).await?;
        let timer = response.last.and_then(|(id, first_set_at)| {
            Timer::new(
                id,
                first_set_at,
                key,
                &caller.principal.subject,
                parameters.as_ref().and_then(Sealed::text),
            )
        });
        Ok((
            response.replaced == 0,
            timer.ok_or_else(|| ServiceError::internal("the response has no timer"))?,
        ))
    }

    /// Replaces the pending timer with a key, if its id has the sequence `replaces`.
    ///
    /// # Errors
    /// [`TimerRejection::NotPending`] if that timer has fired, or was cancelled or replaced; otherwise as
    /// [`TimerService::set_timer`].
    #[boxed('a)]
    pub async fn change_timer(
        self,
        caller: &Caller,
        task: TaskId,
        key: &str,
        replaces: u64,
        body: Node<'_>,
    ) -> Result<(), ServiceError> {
        let timer = self.read_current_timer(caller, task, key, body).await?;
        self.require(Capability::TimerChanges, "changing timers in the dashboard").await?;
        self.submit(caller, TimerRequest::Change { task, replaces, timer, since: Since }).await.map(drop)
    }

    /// Sets many timers. None is set if one is invalid. After another error some may be set, and a repeat with the
    /// same idempotency key sets the others.
    ///
    /// # Errors
    /// As [`TimerService::set_timer`].
    #[boxed('a)]
    pub async fn set_timers(
        self,
        caller: &Caller,
        task: TaskId,
        body: Node<'_>,
    ) -> Result<TimerCounts, ServiceError> {
        self.barrier().await?;
        let declared = self.declared(caller, task).await?;
        let timers = self
            .validate(caller, body, true, move |body| input::bulk(body, &declared))
            .await
            .map_err(invalid)?;
        let (total, mut replaced) = (timers.len(), 0);
        let mut set = 0;
        let mut of_part = caller.clone();
        for (number, part) in parts(timers).into_iter().enumerate() {
            if let Some(Idempotency { key, digest }) = caller.idempotency.as_ref().filter(|_| number > 0) {
                // No client can send such a key.
                of_part.idempotency =
                    Some(Idempotency { key: format!("{key}\n{number}").into(), digest: *digest });
            }
            let count = part.len();
            let request = TimerRequest::Set { task, timers: part };
            let response =
                self.submit(&of_part, request).await.map_err(|error| match error {
                    // The pointer tells the caller that the earlier timers are set.
                    ServiceError::Rejected(
                        cause @ (Rejection::MemoryFull(..) | Rejection::TooMany { .. }),
                    ) if set > 0 => Rejection::ChangeRefused {
                        pointer: format!("/{set}").into(),
                        cause: Box::new(cause),
                        since: Since,
                    }
                    .into(),
                    error => error,
                })?;
            replaced += response.replaced as usize;
            set += count;
        }
        Ok(TimerCounts { created: total - replaced, replaced })
    }

    /// Cancels a pending timer, which then never runs.
    ///
    /// # Errors
    /// [`TimerRejection::Fired`] or [`TimerRejection::NotPending`] if no timer with the key is pending; otherwise
    /// denied, no such task, or no response.
    #[boxed('a)]
    pub async fn cancel_timer(self, caller: &Caller, task: TaskId, key: &str) -> Result<(), ServiceError> {
        let found = self.require_task(caller, task).await?;
        caller.may_operate_task(&found)?;
        input::check_key(key)
            .map_err(|detail| invalid(vec![ValidationError { pointer: "/key".into(), detail }]))?;
        let request = Request::Timer(TimerRequest::Cancel { task, key: key.into() }, Since);
        match self.execute(caller, Intent::Shared(request)).await {
            Err(ServiceError::Rejected(Rejection::Timer(
                unknown @ TimerRejection::NotPending { as_of },
                _,
            ))) => {
                self.await_history(Consistency::Linearizable).await?;
                let fired = self.deps.read_models.fired_timer(found.tenant, task, key, as_of)?;
                Err(rejected(fired.map_or(unknown, |execution| TimerRejection::Fired { execution })))
            }
            outcome => outcome.map(drop),
        }
    }

    /// The pending timer with a key, if any.
    ///
    /// # Errors
    /// [`ServiceError`]: denied, no such task, or no leader.
    #[boxed('a)]
    pub async fn timer(
        self,
        caller: &Caller,
        task: TaskId,
        key: &str,
    ) -> Result<Option<Timer>, ServiceError> {
        self.read(caller, task, |pending| pending.get(key).cloned()).await
    }

    /// Up to `limit` pending timers in the order in which they fire, after one that need not be pending.
    ///
    /// # Errors
    /// As [`TimerService::timer`].
    #[boxed('a)]
    pub async fn timers(
        self,
        caller: &Caller,
        task: TaskId,
        after: Option<TimerId>,
        limit: usize,
    ) -> Result<Vec<Timer>, ServiceError> {
        self.read(caller, task, |pending| pending.after(after).take(limit).cloned().collect()).await
    }

    async fn read<T: Default>(
        self,
        caller: &Caller,
        task: TaskId,
        read: impl FnOnce(&Arc<PendingTimers>) -> T,
    ) -> Result<T, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let tenant = self.require_task(caller, task).await?.tenant;
        Ok(self.deps.replica.read(|state| state.pending_timers(tenant, task).map(read)).unwrap_or_default())
    }

    async fn read_current_timer(
        self,
        caller: &Caller,
        task: TaskId,
        key: &str,
        body: Node<'_>,
    ) -> Result<NewTimer, ServiceError> {
        match self.read_timer(caller, task, key, body).await {
            // This node may not have applied the task's last change yet.
            Err(ServiceError::Invalid { .. } | ServiceError::Rejected(_)) => {
                self.barrier().await?;
                self.read_timer(caller, task, key, body).await
            }
            new => new,
        }
    }

    async fn read_timer(
        self,
        caller: &Caller,
        task: TaskId,
        key: &str,
        body: Node<'_>,
    ) -> Result<NewTimer, ServiceError> {
        let (declared, key) = (self.declared(caller, task).await?, key.to_owned());
        let is_slow = crate::context::offloading::are_slow_values(&declared, body);
        self.validate(caller, body, is_slow, move |body| input::timer(&key, body, &declared))
            .await
            .map_err(invalid)
    }

    /// The parameters of a task whose timers the caller may set.
    async fn declared(self, caller: &Caller, task: TaskId) -> Result<Declared, ServiceError> {
        let task = self.require_task(caller, task).await?;
        caller.may_start(StartSource::Timer, &task)?;
        if !task.rules.has_timers {
            return Err(rejected(TimerRejection::WrongTrigger));
        }
        Ok(if task.rules.has_parameters {
            task.definition.open_definition()?.parameters
        } else {
            Declared::new()
        })
    }

    async fn submit(self, caller: &Caller, request: TimerRequest) -> Result<TimerResponse, ServiceError> {
        let request = Request::Timer(request, Since);
        match self.execute(caller, Intent::Shared(request)).await?.accepted {
            Accepted::Timers(response, _) => Ok(response),
            _ => Err(ServiceError::internal("unexpected response to a timer command")),
        }
    }
}

/// Splits timers into commands. The same request is always split in the same way.
fn parts(timers: Vec<NewTimer>) -> Vec<Vec<NewTimer>> {
    let (mut parts, mut bytes) = (Vec::<Vec<NewTimer>>::new(), 0);
    for timer in timers {
        let size = timer.key.len() + timer.parameters.as_ref().and_then(Sealed::text).map_or(0, str::len);
        bytes += size;
        match parts.last_mut() {
            Some(part) if part.len() < SETS_PER_COMMAND_MAX && bytes <= PART_BYTES_MAX => part.push(timer),
            _ => {
                parts.push(vec![timer]);
                bytes = size;
            }
        }
    }
    parts
}
