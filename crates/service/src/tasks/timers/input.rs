//! Validates the requests that set timers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::limits::SPAN_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::timers::{DueTime, KEY_BYTES_MAX, NewTimer};
use escapement_formats::json::{
    self, Field, Node, ValidationError, ValidationErrors, read, request_body, shown,
};
use escapement_task_files::tasks::parameter_values;
use serde_json::Value;
use utoipa::ToSchema;

/// Timers in one bulk request.
pub(crate) const BULK_TIMERS_MAX: usize = 10_000;

/// The parameters that a task declares.
pub(super) type Declared = BTreeMap<String, Parameter>;

request_body! {
    /// When a timer fires, and with which values.
    #[derive(Debug, ToSchema)]
    pub struct TimerSetting("a timer") {
        /// The delay from now, by the cluster's clock. Give either this or `at`.
        #[schema(example = "30m")]
        r#in: Option<Span> as Option<String> = optional(read::span(Span::ZERO..=SPAN_MAX)),
        /// When it fires. A time in the past means now.
        at: Option<Timestamp> as Option<String> = optional(Field::instant),
        /// It fires at most this long after the first of the pending timers that replaced each other was set.
        max_delay: Option<Span> as Option<String> = optional(read::span(Span::ZERO..=SPAN_MAX)),
        /// Values for the task's parameters, by name. Omitted ones get their defaults.
        parameters: Option<Arc<str>> as Option<Value> = optional(|field, _| Some(Arc::<str>::from(field.node.text()))),
    }
    check check_time
}

request_body! {
    /// A timer in a bulk request.
    #[derive(Debug, ToSchema)]
    pub struct BulkTimer("a timer") {
        /// Its key.
        #[schema(max_length = 255)]
        key: String = required(Field::string),
        /// The delay from now, by the cluster's clock. Give either this or `at`.
        #[schema(example = "30m")]
        r#in: Option<Span> as Option<String> = optional(read::span(Span::ZERO..=SPAN_MAX)),
        /// When it fires. A time in the past means now.
        at: Option<Timestamp> as Option<String> = optional(Field::instant),
        /// It fires at most this long after the first of the pending timers that replaced each other was set.
        max_delay: Option<Span> as Option<String> = optional(read::span(Span::ZERO..=SPAN_MAX)),
        /// Values for the task's parameters, by name. Omitted ones get their defaults.
        parameters: Option<Arc<str>> as Option<Value> = optional(|field, _| Some(Arc::<str>::from(field.node.text()))),
    }
    check check_time
}

fn check_time(timer: &Field<'_>, errors: &mut ValidationErrors) {
    match (timer.has("in"), timer.has("at")) {
        (true, true) => errors.add(timer.pointer_to("at"), "give either `in` or `at`, not both"),
        (false, false) => errors.add(timer.pointer_to("in"), "`in`, such as `30m`, or `at` is required"),
        _ => {}
    }
}

/// Checks that a text can be a timer's key.
///
/// # Errors
/// A message that says what is allowed.
pub fn check_key(key: &str) -> Result<(), String> {
    if !(1..=KEY_BYTES_MAX).contains(&key.len()) || key.chars().any(char::is_control) {
        Err(format!("a timer's key must have 1 to {KEY_BYTES_MAX} bytes and no control characters"))
    } else if [".", "..", "bulk"].contains(&key) {
        Err(format!("`{key}` cannot be a timer's key, because it has another meaning in a URL"))
    } else {
        Ok(())
    }
}

impl TimerSetting {
    /// `place` is the timer's position in the request.
    fn validate(
        self,
        key: &str,
        declared: &Declared,
        place: &str,
        errors: &mut ValidationErrors,
    ) -> Option<NewTimer> {
        if let Err(detail) = check_key(key) {
            errors.add(format!("{place}/key"), detail);
        }
        let given = self.parameters.as_ref().and_then(|text| json::parse(text.as_bytes()).ok());
        let values = parameter_values(declared, given).map_err(|found| {
            found.into_iter().for_each(|error| errors.add(format!("{place}{}", error.pointer), error.detail));
        });
        Some(NewTimer {
            key: key.into(),
            due: self.r#in.map(DueTime::In).or(self.at.map(DueTime::At))?,
            max_delay: self.max_delay,
            parameters: values.ok()?.map(|values| Sealed::in_clear(values.into_bytes())),
        })
    }
}

pub(super) fn timer(
    key: &str,
    body: Node<'_>,
    declared: &Declared,
) -> Result<NewTimer, Vec<ValidationError>> {
    read::document(body, |field, errors| {
        TimerSetting::read(field, errors)?.validate(key, declared, "", errors)
    })
}

pub(super) fn bulk(body: Node<'_>, declared: &Declared) -> Result<Vec<NewTimer>, Vec<ValidationError>> {
    let (mut errors, mut keys, mut timers) = (ValidationErrors::default(), BTreeSet::new(), Vec::new());
    for item in
        Field::new(body, "").elements_up_to(BULK_TIMERS_MAX, "timers", &mut errors).unwrap_or_default()
    {
        let Some(BulkTimer { key, r#in, at, max_delay, parameters }) = BulkTimer::read(&item, &mut errors)
        else {
            continue;
        };
        let setting = TimerSetting { r#in, at, max_delay, parameters };
        timers.extend(setting.validate(&key, declared, &item.pointer, &mut errors));
        if let Some(key) = keys.replace(key) {
            errors.add(item.pointer_to("key"), format!("the key `{}` is given twice", shown(&key)));
        }
    }
    if errors.is_empty() { Ok(timers) } else { Err(errors.into_vec()) }
}
