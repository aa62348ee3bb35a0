//! Imports a tenant step by step, and ends the pause in which it starts.
//!
//! The client takes the role of the source of a move. A node keeps nothing between steps, so any node can serve each
//! one, and each can be repeated.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::response::Rejection;
use escapement_domain::state::{CLUSTER_TENANT, ClusterState};
use escapement_domain::tenants::security::EncryptedKind;
use escapement_domain::tenants::shard::{
    ArrivalStatus, COMMAND_BYTES_MAX, ImportedWork, Place, ShardRejection, ShardRequest, ShardStep,
};
use escapement_formats::json::{Field, Node, ValidationError, read, request_body, shown};
use escapement_security::{Permission, SUBJECT_BYTES_MAX};
use utoipa::ToSchema;

use super::ShardService;
use super::export::{active_number, is_reserved_tenant};
use super::export_file::decode_step;
use crate::admin::cluster::key_rotation::UndecryptableValue;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::tasks::secrets::service::decryption_error;

/// The size of a request with the largest step in Base64.
pub const IMPORT_BODY_BYTES_MAX: usize = 2 * COMMAND_BYTES_MAX;
/// The tasks whose work the response to an import lists.
const LEFT_OUT_TASKS_MAX: usize = 1_000;
/// How often, and at which interval, a step is repeated while the leader's clock is behind the export. Together they
/// exceed the difference at which the import is refused.
const CLOCK_POLLS: u32 = 24;
const CLOCK_POLL_INTERVAL: Duration = Duration::from_millis(250);

request_body! {
    /// One step of an import.
    #[derive(Debug, ToSchema)]
    pub struct ImportStep("a step of an import") {
        /// The epoch from the response to the first step. The first step has none.
        epoch: Option<u64> = optional(read::integer(1..=u64::MAX)),
        /// The decrypted content of the export's next frame, in Base64.
        step: String = required(read::text(1..=IMPORT_BODY_BYTES_MAX)),
        /// Keeps the work that was due or under way since the export, although the original may have done it. Send the
        /// same value with each step.
        again: Option<bool> = optional(Field::boolean),
    }
}

impl ImportStep {
    /// Parses a request body.
    ///
    /// # Errors
    /// All validation errors, at least one.
    pub fn parse(node: Node<'_>) -> Result<Self, Vec<ValidationError>> {
        read::document(node, Self::read)
    }
}

/// The state of an import after a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportView {
    /// The epoch of the import.
    pub epoch: u64,
    /// Whether the tenant now exists.
    pub is_complete: bool,
    /// Once it is complete, the tenant's values that this node cannot decrypt.
    pub undecryptable: Vec<UndecryptableValue>,
    /// Once it is complete, the work that it has given up, with the names of the tasks.
    pub left_out: Vec<(String, ImportedWork)>,
}

fn invalid(pointer: &str, detail: impl Into<String>) -> ServiceError {
    ServiceError::invalid(pointer, detail.into())
}

fn conflict(reason: impl Into<String>) -> ServiceError {
    ServiceError::Unprepared { reason: reason.into() }
}

/// The status of an import that is in progress or complete.
fn import_status(state: &ClusterState, tenant: &str, epoch: u64) -> Result<ArrivalStatus, ServiceError> {
    match (state.arrival_status(tenant, epoch), state.place(tenant)) {
        (ArrivalStatus::Refused(reason), _) => Err(conflict(format!("the import was refused: {reason}"))),
        (ArrivalStatus::Unknown, _) => Err(conflict(format!("no import with epoch {epoch} was started"))),
        (ArrivalStatus::Superseded, _) => {
            Err(conflict("a later import or move of the tenant replaced this import"))
        }
        (status, Place::Arriving(arrival)) if arrival.from.is_none() => Ok(status),
        (status, Place::Here) => Ok(status),
        _ => Err(conflict("the tenant is being moved to this cluster")),
    }
}

/// The state machine ignores a step that is out of order, which must not look like success to the client.
fn check_applied(state: &ClusterState, request: &ShardRequest) -> Result<(), ServiceError> {
    let is_applied = match (&request.step, import_status(state, &request.tenant, request.epoch)?) {
        (ShardStep::Prepare { .. }, ArrivalStatus::Copying(_))
        | (ShardStep::TakeOver, ArrivalStatus::TakenOver(_)) => true,
        (ShardStep::Copy { records, .. }, ArrivalStatus::Copying(head)) => {
            records.last().is_some_and(|last| last.header.sequence <= head.sequence)
        }
        (ShardStep::Announce(manifest), _) => {
            matches!(state.place(&request.tenant), Place::Arriving(arrival) if arrival.manifest == Some(*manifest))
        }
        (ShardStep::Stage { index, .. }, ArrivalStatus::Staging(parts)) => *index < parts,
        _ => false,
    };
    if is_applied {
        Ok(())
    } else {
        Err(conflict("the step is out of order, or another import is in progress"))
    }
}

impl<'a> ShardService<'a> {
    /// Applies the next step of an export. The first one starts a new epoch, which discards an unfinished import.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn import_step(
        self,
        caller: &Caller,
        tenant: &str,
        input: ImportStep,
    ) -> Result<ImportView, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        let bytes = STANDARD.decode(&input.step).map_err(|_| invalid("/step", "expected Base64"))?;
        let step = decode_step(&bytes).map_err(|error| invalid("/step", error.to_string()))?;
        let is_again = input.again == Some(true);
        if !is_again {
            self.require(Capability::RunRoles, "imports without `--again`").await?;
        }
        self.barrier().await?;
        let epoch = match (&step, input.epoch) {
            (ShardStep::Prepare { from: None, .. }, None) => self.next_import_epoch(tenant).await?,
            (ShardStep::Prepare { from: None, .. }, Some(_)) => {
                return Err(invalid("/epoch", "the first step has no epoch"));
            }
            (
                ShardStep::Copy { .. }
                | ShardStep::Announce(_)
                | ShardStep::Stage { .. }
                | ShardStep::TakeOver,
                epoch,
            ) => {
                let epoch =
                    epoch.ok_or_else(|| invalid("/epoch", "`epoch` is required after the first step"))?;
                self.deps.replica.read(|state| import_status(state, tenant, epoch))?;
                epoch
            }
            _ => return Err(invalid("/step", "this step is not part of an export")),
        };
        let is_complete = step == ShardStep::TakeOver;
        let request = ShardRequest { tenant: tenant.into(), epoch, step };
        self.commit_import_step(caller, &request).await?;
        self.deps.replica.read(|state| check_applied(state, &request))?;
        if is_complete {
            self.cancel_unlisted(caller, tenant).await?;
        }
        let left_out = if is_complete && !is_again { self.forgo(caller, tenant).await? } else { Vec::new() };
        let undecryptable = if is_complete { self.undecryptable_values(tenant) } else { Vec::new() };
        if !undecryptable.is_empty() {
            let values = undecryptable.len();
            tracing::warn!(
                tenant,
                values,
                "an imported tenant has secrets, channels or hooks that cannot be decrypted"
            );
        }
        Ok(ImportView { epoch, is_complete, undecryptable, left_out })
    }

    /// Gives up the work that the original may have done since the export, and returns it.
    async fn forgo(self, caller: &Caller, name: &str) -> Result<Vec<(String, ImportedWork)>, ServiceError> {
        let Some(tenant) = self.tenant_number(name).filter(|_| self.is_paused(name)) else {
            return Ok(Vec::new());
        };
        let until = self.now();
        let replica = &self.deps.replica;
        let left_out = replica.read(|state| state.imported_work(tenant, until));

        let position =
            |state: &ClusterState| state.tenants().get(tenant.0 as usize).map(|it| it.head.sequence);
        loop {
            let (step, before) = replica.read(|state| (state.plan_forgoing(tenant, until), position(state)));
            self.commit_import_step(caller, &ShardRequest { tenant: name.into(), epoch: 0, step }).await?;

            // A step of a workflow that ends may open others. A schedule that this node cannot read stays as it is.
            let is_done = |state: &ClusterState| {
                position(state) == before || state.imported_work(tenant, until).is_empty()
            };
            if replica.read(is_done) || !self.is_paused(name) {
                break;
            }
        }

        let named = left_out
            .into_iter()
            .take(LEFT_OUT_TASKS_MAX)
            .map(|(task, work)| (replica.read(|state| caller.name_by_id(state, tenant, task)), work));
        Ok(named.collect())
    }

    /// Ends the pause of an imported tenant, and returns whether it was paused. With `with_tasks`, the tasks that the
    /// import paused are resumed too. If the call is interrupted, call it again.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn resume_tenant(
        self,
        caller: &Caller,
        tenant: &str,
        with_tasks: bool,
    ) -> Result<bool, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        self.barrier().await?;
        self.check_directory(tenant).await?;
        let is_paused = |state: &ClusterState| {
            active_number(state, tenant).map(|number| state.queue().is_suspended(number))
        };
        let request =
            ShardRequest { tenant: tenant.into(), epoch: 0, step: ShardStep::Resume { with_tasks } };
        let mut was_paused = false;
        while self.deps.replica.read(is_paused)? {
            was_paused = true;
            self.commit_import_step(caller, &request).await?;
        }
        Ok(was_paused)
    }

    /// Whether an import of the tenant has begun and not ended.
    #[must_use]
    pub fn is_importing(self, tenant: &str) -> bool {
        self.deps
            .replica
            .read(|state| matches!(state.place(tenant), Place::Arriving(it) if it.from.is_none()))
    }

    /// Whether the tenant is still paused after an import.
    #[must_use]
    pub fn is_paused(self, tenant: &str) -> bool {
        self.deps
            .replica
            .read(|state| state.tenant_number(tenant).is_some_and(|it| state.queue().is_suspended(it)))
    }

    async fn next_import_epoch(self, tenant: &str) -> Result<u64, ServiceError> {
        if is_reserved_tenant(tenant) || tenant.len() > SUBJECT_BYTES_MAX || tenant.contains(char::is_control)
        {
            return Err(invalid("", format!("`{}` cannot be the name of a tenant", shown(tenant))));
        }
        let lost = self.lost_arrival(tenant).await;
        let epoch = self.deps.replica.read(|state| match (active_number(state, tenant), state.place(tenant)) {
            (Ok(_), _) => Err(conflict(format!(
                "this cluster already has a tenant `{tenant}`; to replace it, first run `escapement tenant delete {tenant}`"
            ))),
            (Err(error), Place::Elsewhere(_) | Place::HandedOver(_)) if lost.is_none() => Err(error),
            _ => Ok(lost.unwrap_or_else(|| state.epoch(tenant)) + 1),
        })?;
        if lost.is_none() {
            self.claim_name(tenant).await?;
        }
        Ok(epoch)
    }

    async fn commit_import_step(self, caller: &Caller, request: &ShardRequest) -> Result<(), ServiceError> {
        // The caller's own tenant may be the one that does not exist yet.
        let mut author = caller.clone();
        author.principal.tenant = CLUSTER_TENANT.into();
        for _ in 0..CLOCK_POLLS {
            match self.commit(&author, request.clone()).await {
                Err(ServiceError::Rejected(Rejection::Shard(ShardRejection::ClockBehind, _))) => {
                    tokio::time::sleep(CLOCK_POLL_INTERVAL).await;
                }
                outcome => return outcome,
            }
        }
        Err(Rejection::from(ShardRejection::ClockBehind).into())
    }

    fn undecryptable_values(self, tenant: &str) -> Vec<UndecryptableValue> {
        let values: Vec<_> = self.deps.replica.read(|state| {
            let number = state.tenant_number(tenant);
            let own = state
                .encrypted_values()
                .filter(|(owner, .., value)| Some(*owner) == number && value.ciphertext().is_some());
            own.map(|(_, kind, name, value)| (kind, name.clone(), value.clone())).collect()
        });
        let undecryptable = values.into_iter().filter_map(|(kind, name, value)| {
            let place = match kind {
                EncryptedKind::Secret => crate::tasks::secrets::service::place(tenant, &name),
                EncryptedKind::Channel => crate::monitoring::notifications::service::place(tenant, &name),
                EncryptedKind::Hook(_) => crate::runs::hooks::place(tenant, &name),
            };
            let reason = decryption_error(&value, self.deps.vault.open(&place, &value).err()?);
            Some(UndecryptableValue { tenant: tenant.into(), kind, name, reason })
        });
        undecryptable.collect()
    }
}
