//! The values of `{{run.…}}` in defaults, titles and the parameters of calls.
//!
//! Invariant: a date is that of the zone in which the run's attempts see it, or it has no value.

use std::collections::BTreeMap;

use escapement_base::braces;
use escapement_base::day::Day;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::json::{Json, quoted};
use escapement_base::limits::PARAMETER_VALUES_BYTES_MAX;
use escapement_base::template::as_text;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::ZoneOffsets;
use escapement_schedule::trigger::Trigger;

use super::business_dates::dated_time;
use crate::encoding::capability::Capability;
use crate::executions::inputs::{ExecutionInputs, StartOptions};
use crate::executions::state::{Execution, Occurrence};
use crate::starts::counting::RunRole;
use crate::starts::run_values::{self, BusinessDates, TASK_NAME};
use crate::state::ClusterState;
use crate::tasks::definition::Definition;
use crate::tasks::parameters::Parameter;

/// The units of work for formatting the values of a run.
const VALUES_COST: usize = 4_096;
/// The units of work for sorting one entry of a calendar.
const DAYS_COST: usize = 64;

/// A run that is open, or about to be.
#[derive(Clone, Copy)]
pub(crate) struct RunIdentity<'a> {
    pub(crate) tenant: TenantId,
    pub(crate) id: ExecutionId,
    pub(crate) occurrence: Occurrence,
    pub(crate) scheduled_at: Timestamp,
    pub(crate) binding: Option<&'a ExecutionInputs>,
}

impl<'a> From<&'a Execution> for RunIdentity<'a> {
    fn from(open: &'a Execution) -> Self {
        let Execution { tenant, id, occurrence, scheduled_at, .. } = *open;
        Self { tenant, id, occurrence, scheduled_at, binding: open.binding.as_deref() }
    }
}

/// The zone of a definition, if the state can know it.
fn offsets_of(definition: &Definition) -> Option<ZoneOffsets> {
    let offsets = definition.offsets.clone().or(definition.is_in_utc().then(ZoneOffsets::default));
    offsets.filter(|_| definition.has_zone() || !definition.joins_by_date())
}

impl ClusterState {
    /// The values of a run, or `None` if references to them are text in its task. Adds the units of work to `work`.
    pub(crate) fn values_of_run(
        &self,
        definition: &Definition,
        run: RunIdentity<'_>,
        work: &mut usize,
    ) -> Option<Json> {
        let RunIdentity { id, binding, .. } = run;
        let scheduled_at = RunRole::of(binding).time_of_values(run.scheduled_at);
        let mut offsets = Some(definition.offsets.clone()?);
        *work += VALUES_COST;

        // A called task without a zone works on the same day as its caller.
        let caller = binding.and_then(|it| it.caller.as_deref());
        let is_zoned = |definition: &Definition| definition.has_zone() || definition.joins_by_date();
        for run in self.callers_from(caller.filter(|_| !is_zoned(definition))) {
            *work += run.definition.size();
            if let Some(calling) = run.definition.open_definition().ok().filter(is_zoned) {
                offsets = offsets_of(&calling);
                break;
            }
        }

        let mut values = run_values::identity(id, StartOptions::of(binding).number, scheduled_at);
        values.insert(TASK_NAME.into(), Json::Text(definition.name.unscoped().to_owned()));
        values.extend(offsets.iter().flat_map(|it| run_values::dates(it.face(scheduled_at), it.name())));
        let dates = match self.callers_from(caller).last() {
            Some(first) => {
                *work += first.definition.size();
                first
                    .definition
                    .open_definition()
                    .ok()
                    .and_then(|it| self.recorded_dates(&it, first.into(), work))
            }
            None => self.recorded_dates(definition, run, work),
        };
        values.extend(dates.iter().flat_map(BusinessDates::entries));
        if self.supports(Capability::RunRoles) {
            values.extend(dates.iter().flat_map(BusinessDates::months));
        }
        Some(Json::Object(values))
    }

    /// The business dates of a run that no other has called. The state does not know the zone of a predecessor.
    fn recorded_dates(
        &self,
        definition: &Definition,
        run: RunIdentity<'_>,
        work: &mut usize,
    ) -> Option<BusinessDates> {
        let by_zone = || {
            let offsets =
                offsets_of(definition).filter(|_| !matches!(definition.trigger, Trigger::After { .. }))?;
            let inherited = RunRole::of(run.binding).predecessor.map(|it| it.unmoved_at);
            let face = offsets.face(inherited.unwrap_or(dated_time(run.occurrence, run.scheduled_at)));
            Some(Day::in_utc(Timestamp(face.0 - i64::from(definition.day_starts_at()) * 1_000)).into())
        };
        let dates = RunRole::of(run.binding).dates.or_else(by_zone)?;

        let calendar = self.business_calendar(run.tenant, definition);
        *work += calendar.map_or(0, |calendar| VALUES_COST + DAYS_COST * calendar.days.len());
        Some(BusinessDates::new(dates, calendar))
    }
}

/// Substitutes the values of a run into defaults, and returns the bytes that were read. A default is removed if it lacks a
/// value or grows too long, so that attempts fail instead of running with the reference.
pub(crate) fn fill_defaults(parameters: &mut BTreeMap<String, Parameter>, run: &Json) -> usize {
    let mut read = 0;
    let mut added = 0;
    for parameter in parameters.values_mut() {
        let Some(default) = parameter.default.take() else { continue };
        read += default.len();

        let mut is_complete = true;
        let filled = braces::replace(&default, &mut |inside| {
            let name = inside.strip_prefix("run.").filter(|name| run_values::is_recorded(name))?;
            let value = run.field(name).filter(|_| added <= PARAMETER_VALUES_BYTES_MAX);
            is_complete &= value.is_some();

            let string = quoted(&as_text(value?));
            added += string.len();
            Some(string[1..string.len() - 1].to_owned())
        });
        parameter.default = is_complete.then_some(filled);
    }
    read + added
}
