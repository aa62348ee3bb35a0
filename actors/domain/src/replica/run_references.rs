//! The values of `{{run.…}}` in defaults, titles and the parameters of calls.
//!
//! Invariant: a date is that of the zone in which the run's attempts see it, or it has no value.

use std::collections::BTreeMap;

use super::Replica;
use crate::braces;
use crate::execution::binding::Binding;
use crate::extension::BindingExtension;
use crate::identifier::ExecutionId;
use crate::json::{Json, quoted};
use crate::limits::PARAMETER_VALUES_BYTES_MAX;
use crate::run_values::{self, TASK_NAME};
use crate::schedule::ZoneOffsets;
use crate::task::definition::Definition;
use crate::task::parameters::Parameter;
use crate::template::as_text;
use crate::timestamp::Timestamp;

/// The units of work for formatting the values of a run.
const VALUES_COST: usize = 4_096;

impl Replica {
    /// The values of a run, or `None` if references to them are text in its task. Adds the units of work to `work`.
    pub(super) fn values_of_run(
        &self,
        definition: &Definition,
        id: ExecutionId,
        scheduled_at: Timestamp,
        binding: Option<&Binding>,
        work: &mut usize,
    ) -> Option<Json> {
        let mut offsets = Some(definition.extension.offsets.clone()?);
        *work += VALUES_COST;

        // A called task without a zone works on the same day as its caller.
        let caller =
            binding.and_then(|it| it.caller.as_deref()).filter(|_| definition.trigger.zoned().is_none());
        for run in self.callers_from(caller) {
            *work += run.definition.size();
            if let Some(calling) =
                run.definition.open_definition().ok().filter(|it| it.trigger.zoned().is_some())
            {
                let in_utc = calling.trigger.is_in_utc().then(ZoneOffsets::default);
                offsets = calling.extension.offsets.clone().or(in_utc);
                break;
            }
        }

        let mut values = run_values::identity(id, BindingExtension::of(binding).number, scheduled_at);
        values.insert(TASK_NAME.into(), Json::Text(definition.name.clone()));
        values.extend(offsets.iter().flat_map(|it| run_values::dates(it.face(scheduled_at), it.name())));
        Some(Json::Object(values))
    }
}

/// Substitutes the values of a run into defaults, and returns the bytes that were read. A default is removed if it lacks a
/// value or grows too long, so that attempts fail instead of running with the reference.
pub(super) fn fill_defaults(parameters: &mut BTreeMap<String, Parameter>, run: &Json) -> usize {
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
