//! Decides for which occurrence an execution of the history counts.
//!
//! A run from before format 26 has recorded no role, so it reads as regular. If a backfill or a request for a date has
//! started it, the ledger's rule decides. A request for a date could also get a time that the ledger does not list. Its
//! values and hosts then decide, as they do from format 26 on.

use escapement_base::braces;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::starts::counting::overrides;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameters::by_name;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::state::Task;

use super::LedgerService;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

/// Whether a run has other values than the schedule of its definition gives at an instant.
fn overrides_values(task: &Task, definition: &Definition, row: &ExecutionRow, at: Timestamp) -> bool {
    let positions = definition.schedules_at(task.id, task.created_at, &[at]);
    let regular = positions.first().and_then(|position| definition.values_of_trigger(*position));
    let values = by_name(row.binding.as_ref().and_then(|binding| binding.parameters.as_ref()));

    // A row does not tell a given value from one that the run has read or filled in.
    let mut fixed = definition.parameters.clone();
    fixed.retain(|_, it| it.from.is_none() && !it.default.as_deref().is_some_and(braces::occur_in));
    overrides(&fixed, &by_name(regular.as_ref()), &values)
}

impl LedgerService<'_> {
    /// The time of the occurrence whose work an execution of a task does, if it does that of one.
    pub(crate) fn occurrence_time(
        self,
        task: &Task,
        row: &ExecutionRow,
    ) -> Result<Option<Timestamp>, ServiceError> {
        let role = row.role();
        let recorded = role.occurrence_time(row.occurrence, row.scheduled_at);
        let (Some(at), Occurrence::Backfill { backfill, .. }, None) = (recorded, row.occurrence, role.dates)
        else {
            return Ok(recorded);
        };

        let mut has_values = false;
        let mut is_listed = false;
        self.deps.read_models.read_ledger(task.tenant, self.now(), &mut |ledger| {
            has_values = ledger.is_backfill_with_values(task.id, backfill);
            is_listed = ledger.entry(task.id, at).is_some();
        })?;
        if has_values || row.options().hosts.is_some() {
            return Ok(None);
        }
        if is_listed || !row.options().is_catch_up {
            return Ok(Some(at));
        }

        let current = task.definition.open_definition()?;
        let at = if current.trigger.has_schedule() { self.without_offset(task, at)? } else { at };
        let stored = if row.task_version == task.version {
            None
        } else {
            self.task_service().stored_version(task.tenant, task.id, Some(task.stream), row.task_version)?
        };
        let definition = stored.as_ref().map_or(&current, |stored| &stored.definition);
        Ok((!overrides_values(task, definition, row, at)).then_some(at))
    }

    /// Before format 26, a run for a date without an entry in the ledger got the millisecond after the date's only instant.
    fn without_offset(self, task: &Task, at: Timestamp) -> Result<Timestamp, ServiceError> {
        let calendars = self.deps.replica.read(|state| state.calendars().named_by(task));
        let timetable = Timetable::of(task, calendars)?;
        let instant = at.minus(Span(1));
        let only = timetable.only_instant_on(timetable.dates_of(instant).business);
        Ok(if only == Some(instant) { instant } else { at })
    }
}
