//! The values of parameters when a date runs again.

use std::sync::Arc;

use escapement_base::json::Json;
use escapement_base::timestamp::Span;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::monitoring::ledger::EntryOutcome;
use escapement_domain::starts::counting::Values;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameter_kinds::keeping_execution;
use escapement_domain::tasks::parameters::by_name;
use escapement_domain::tasks::state::Task;

use super::DateService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};
use crate::runs::executions::parameter_files::artifact_from;
use crate::tasks::dated_start::DateOfTask;

/// The executions of one date among which a task's latest run is searched.
const EXAMINED_MAX: usize = 1_000;

fn values_of(row: &ExecutionRow) -> Values {
    by_name(row.binding.as_ref().and_then(|binding| binding.parameters.as_ref()))
}

/// The first parameter of a run that the results in `cause` would now give another value.
pub(super) fn outdated_parameter(row: &ExecutionRow, definition: &Definition, cause: &str) -> Option<String> {
    let cause = Json::parse(cause)?;
    values_of(row).into_iter().find_map(|(name, value)| {
        let parameter = definition.parameters.get(&name)?;
        if let Some(file) = artifact_from(parameter, &cause) {
            return (keeping_execution(&file) != keeping_execution(&value)).then_some(name);
        }
        let current = cause.at(parameter.from.as_deref()?)?;
        (*current != value && *current != Json::null()).then_some(name)
    })
}

impl DateService<'_> {
    /// A task's latest regular run for a date, unless it has had none or that no longer matters.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if the values or the hosts that the date had are gone, or it has had only extra runs.
    pub(super) fn latest_run(
        self,
        caller: &Caller,
        task: &Task,
        definition: &Definition,
        work: &DateOfTask,
    ) -> Result<Option<Arc<ExecutionRow>>, ServiceError> {
        let date = work.dates.business;
        let query = ExecutionQuery {
            task: Some(task.id),
            from: Some(work.span.0),
            to: Some(work.span.1.plus(Span(1))),
            ..ExecutionQuery::newest(EXAMINED_MAX)
        };
        let mut rows = self.deps.read_models.executions(task.tenant, &query)?.items;

        // The ledger and the state remember a run for longer than its row is kept. A moved one lies outside its date.
        let verdicts = self.ledger_service().verdicts(caller.tenant(), task.id, date..=date)?;
        let outcome =
            self.deps.replica.read(|it| Some(it.outcome_for_date(task.tenant, task.id, date)?.clone()));
        let listed =
            verdicts.entries.iter().filter(|entry| !matches!(entry.outcome, EntryOutcome::Withheld(_)));
        let known = listed.filter_map(|entry| entry.execution(task.id)).next_back();
        let known = known.or(outcome.filter(|it| it.status == Status::Succeeded).map(|it| it.execution));
        rows.extend(known.map(|id| self.deps.read_models.execution(task.tenant, id)).transpose()?.flatten());

        rows.retain(|row| row.role().dates.is_none_or(|dates| dates.business == date));
        let mut regular = Vec::new();
        let mut extra = Vec::new();
        for row in rows {
            if self.ledger_service().occurrence_time(task, &row)?.is_some() {
                regular.push(row);
            } else if matches!(row.occurrence, Occurrence::Backfill { .. }) {
                extra.push(row.id);
            }
        }
        // Runs that one log entry has started have the same time.
        if let Some(latest) = regular.into_iter().max_by_key(|row| (row.fired_at, row.number)) {
            return Ok(Some(latest));
        }

        // Before format 26, the state took the success of an extra run for that of the date.
        let known = known.filter(|id| !extra.contains(id));
        let name = caller.name_in(definition);
        let takes_values =
            definition.parameters.values().any(|it| it.from.is_none() || it.previous_pointer().is_some());
        let fire = Occurrence::Scheduled(work.at).execution_id(task.id, work.at);
        if known.is_some_and(|id| takes_values || definition.hosts.is_some() && id != fire) {
            let detail = format!(
                "the run of `{name}` for this date is no longer kept, so its values and hosts are unknown; give them to \
                 `task run --date {date} --again`"
            );
            return Err(ServiceError::invalid("/date", detail));
        }
        match extra.first() {
            Some(extra) if known.is_none() => Err(ServiceError::invalid(
                "/date",
                format!(
                    "`{name}` has had only an extra run for this date; `task run --date {date}` does the regular work, and with \
                     `--like {extra}` it repeats that run"
                ),
            )),
            _ => Ok(None),
        }
    }

    /// The values of a run that came neither from a default nor from a predecessor.
    pub(super) fn given_values(
        self,
        caller: &Caller,
        task: &Task,
        current: &Definition,
        run: &ExecutionRow,
    ) -> Result<Values, ServiceError> {
        if run.lacks_parameters() {
            return Err(ServiceError::invalid(
                "/date",
                format!("this node has lost the values of execution {}; try another node", run.id),
            ));
        }
        let stored =
            self.task_service().stored_version(task.tenant, task.id, Some(task.stream), run.task_version)?;
        let former = stored.as_ref().map_or(current, |stored| &stored.definition);
        let mut values = values_of(run);
        values.retain(|name, value| {
            former.parameters.get(name).is_none_or(|it| {
                it.previous_pointer().is_some() || it.from.is_none() && !it.is_default(&value.to_string())
            })
        });

        if let Some(lost) = values.keys().find(|name| !current.parameters.contains_key(*name)) {
            let detail = format!(
                "`{}` ran for this date with the parameter `{lost}`, which it no longer has; use `task run --date` with `--again`",
                caller.name_in(current)
            );
            return Err(ServiceError::invalid("/date", detail));
        }
        Ok(values)
    }
}
