//! Starts the occurrences that a change has suppressed.
//!
//! The state machine rejects a catch-up if another has started since its occurrences were found. They are then searched again.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::identifier::TenantId;
use escapement_boxed::boxed;
use escapement_domain::messages::response::Rejection;
use escapement_domain::starts::{BackfillValues, StartRequest, StartSource};
use escapement_domain::tasks::change::Subject;

use super::suppressed::Findings;
use super::{ChangeService, LoggedChange, SuppressedOccurrences, Undone};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// The searches of one request, while other requests start backfills of the same tasks.
const SEARCHES_MAX: usize = 8;

impl<'a> ChangeService<'a> {
    /// Starts a catch-up of each task. A task that refuses it does not stop the others.
    #[boxed('a)]
    pub(super) async fn catch_up(
        self,
        caller: &Caller,
        tenant: TenantId,
        change: &Arc<LoggedChange>,
        mut subjects: Vec<Subject>,
        undone: &mut Undone,
    ) -> Result<(), ServiceError> {
        for _ in 0..SEARCHES_MAX {
            let Findings { suppressed, mut notes, has_unknown, as_of } =
                self.suppressed_by(caller, tenant, change, &subjects, true).await?;
            notes.retain(|note| !undone.notes.contains(note));
            undone.notes.extend(notes);
            undone.is_backfill_incomplete |= has_unknown;

            subjects.clear();
            for mut occurrences in suppressed {
                match self.start_catch_up(caller, &occurrences, as_of).await {
                    Ok(()) => occurrences.is_backfilled = true,
                    Err(ServiceError::Rejected(Rejection::Overtaken { .. })) => {
                        subjects.push(Subject::Task(occurrences.task));
                        continue;
                    }
                    Err(error @ (ServiceError::Rejected(_) | ServiceError::Unprepared { .. })) => {
                        undone.notes.push(format!("task `{}` is not backfilled: {error}", occurrences.name));
                        undone.is_backfill_incomplete = true;
                    }
                    Err(error) => return Err(error),
                }
                undone.suppressed.push(occurrences);
            }
            if subjects.is_empty() {
                return Ok(());
            }
            self.barrier().await?;
        }
        Err(ServiceError::Busy)
    }

    async fn start_catch_up(
        self,
        caller: &Caller,
        occurrences: &SuppressedOccurrences,
        as_of: u64,
    ) -> Result<(), ServiceError> {
        let task = occurrences.task;
        let instants = occurrences.instants.clone();
        let caller = Caller { idempotency: None, ..caller.clone() };
        let request = StartRequest::CatchUp {
            task,
            instants,
            concurrency: 1,
            as_of,
            values: BackfillValues::default(),
        };
        caller.may_start(StartSource::CatchUp, &self.require_task(&caller, task).await?)?;
        self.execute(&caller, Intent::OfTask { task, request: request.into() }).await.map(drop)
    }
}
