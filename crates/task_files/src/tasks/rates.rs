//! Rates as users write them, such as `100/s`, and the field `per_key`.

use escapement_base::limits::{CAPACITY_MAX, NAME_BYTES_MAX, RATE_PERIOD_MAX, RATE_PERIOD_MIN};
use escapement_base::rate::Rate;
use escapement_domain::tasks::claims;
use escapement_domain::tasks::definition::{Definition, Overlap};
use escapement_formats::duration;
use escapement_formats::json::{Field, ValidationErrors, read, request_body, shown};
use escapement_schedule::trigger::Trigger;
use utoipa::ToSchema;

request_body! {
    /// Limits on the executions of a task that have the same value of a parameter.
    #[derive(Debug, ToSchema)]
    pub struct PerKey("per_key") for claims::PerKey {
        /// The parameter whose value is the key.
        #[schema(example = "customer")]
        parameter: String = required(read::line(NAME_BYTES_MAX)),
        /// How many executions with one key may run at once.
        #[schema(minimum = 1, maximum = 1_000_000)]
        max_concurrent: Option<u32> = optional(read::integer(1..=CAPACITY_MAX)),
        /// How many attempts with one key may start within any period, such as `10/s` or `5/10m`.
        #[schema(example = "10/s")]
        rate: Option<Rate> as Option<String> = optional(read_rate),
    }
}

/// Parses a rate: a count, `/`, and a unit or a duration.
///
/// # Errors
/// A message that says what is allowed.
pub fn parse_rate(text: &str) -> Result<Rate, String> {
    let malformed = || format!("expected a rate such as `100/s`, `20/m` or `5/10m`, got `{}`", shown(text));
    let (count, period) = text.split_once('/').ok_or_else(malformed)?;
    let one = if period.chars().all(char::is_alphabetic) { "1" } else { "" };
    let period = duration::parse(&format!("{one}{period}")).map_err(|_| malformed())?;
    let Some(count) = count.parse().ok().filter(|count| (1..=CAPACITY_MAX).contains(count)) else {
        return Err(format!("the count of a rate must be a whole number from 1 to {CAPACITY_MAX}"));
    };
    if !(RATE_PERIOD_MIN..=RATE_PERIOD_MAX).contains(&period) {
        return Err(format!("the period of a rate must be from {RATE_PERIOD_MIN} to {RATE_PERIOD_MAX}"));
    }
    Ok(Rate { count, period })
}

/// Reads a rate.
pub fn read_rate(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Rate> {
    let text = field.node.string().unwrap_or_else(|| field.node.text().to_owned());
    parse_rate(&text).map_err(|detail| errors.add(&field.pointer, detail)).ok()
}

/// Checks `per_key` against the rest of the definition.
pub(super) fn check(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    let Some(per_key) = &definition.per_key else { return };
    let place = task.pointer_to("per_key");
    if let Err(detail) = super::parameters::check_declared(&per_key.parameter, &definition.parameters) {
        errors.add(format!("{place}/parameter"), detail);
    }
    if per_key.max_concurrent.is_none() && per_key.rate.is_none() {
        errors.add(place, "`per_key` requires `max_concurrent`, `rate` or both");
    }
    if definition.overlap != Overlap::Allow && !matches!(definition.trigger, Trigger::Timer { .. }) {
        let detail = "`overlap` must be `allow` with `per_key`: other policies apply to the whole task, whatever the key";
        errors.add(task.pointer_to("overlap"), detail);
    }
}
