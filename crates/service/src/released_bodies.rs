//! Request bodies as release 0.3.0 declared them. They cannot gain fields, so new code uses their successors.

use escapement_domain::extension::CalendarExtension;
use escapement_domain::limits::NAME_BYTES_MAX;
use escapement_domain::schedule::calendar::{Calendar, CalendarMode, Days, Window};
use escapement_domain::task::state::PauseTerms;
use escapement_domain::timestamp::Timestamp;
use escapement_formats::json::{
    Encode, Field, Node, Shape, ValidationError, ValidationErrors, read, request_body,
};
use serde::Serialize;
use utoipa::ToSchema;

use crate::schedules::calendar_input::CalendarBody;
use crate::schedules::occurrence_input::{REASON_BYTES_MAX, future_instant};

/// A [`CalendarBody`] without `enforce` and dated windows.
#[derive(Clone, Debug, Serialize)]
#[serde(into = "CalendarBody")]
#[allow(missing_docs, reason = "the fields are those of `CalendarBody`")]
pub struct CalendarDefinition {
    pub description: String,
    pub mode: CalendarMode,
    pub timezone: Option<String>,
    pub days: Vec<Days>,
    pub windows: Vec<Window>,
}

impl CalendarDefinition {
    /// Reads the object and adds an error for every invalid or unknown field.
    pub fn read(object: &Field<'_>, errors: &mut ValidationErrors) -> Option<Self> {
        let calendar = Calendar::from(CalendarBody::read(object, errors)?);
        if calendar.is_enforced() || !calendar.extension.dated_windows.is_empty() {
            errors.add(&object.pointer, "`enforce` and dated windows need `CalendarBody`");
        }
        Some(calendar.into())
    }
}

impl From<Calendar> for CalendarDefinition {
    fn from(Calendar { description, mode, timezone, days, windows, .. }: Calendar) -> Self {
        Self { description, mode, timezone, days, windows }
    }
}

impl From<CalendarDefinition> for Calendar {
    fn from(CalendarDefinition { description, mode, timezone, days, windows }: CalendarDefinition) -> Self {
        let mut extension = CalendarExtension::default();
        extension.has_weekdays = days.iter().any(Days::are_weekdays);
        Self { description, mode, timezone, days, windows, extension }
    }
}

impl From<CalendarDefinition> for CalendarBody {
    fn from(definition: CalendarDefinition) -> Self {
        Calendar::from(definition).into()
    }
}

impl Encode<Calendar> for CalendarDefinition {
    fn encode(calendar: &Calendar) -> impl Serialize {
        CalendarBody::from(calendar.clone())
    }
}

impl utoipa::PartialSchema for CalendarDefinition {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
        CalendarBody::schema()
    }
}

impl ToSchema for CalendarDefinition {}

request_body! {
    /// A `PauseBody` without `hold`.
    #[derive(Debug, ToSchema)]
    #[schema(as = ReleasedPause)]
    pub struct Pause("a pause", now: Timestamp) {
        /// When the task resumes automatically.
        until: Option<Timestamp> as Option<String> = optional(|field, errors| future_instant(field, now, errors)),
        /// A human-readable explanation.
        reason: Option<String> = optional(read::line(REASON_BYTES_MAX)),
    }
}

/// Parses the end and reason of a pause; `now` is the time of the request.
///
/// # Errors
/// All validation errors, at least one.
pub fn pause_terms(node: Node<'_>, now: Timestamp) -> Result<PauseTerms, Vec<ValidationError>> {
    if node.shape() == Shape::Null {
        return Ok(PauseTerms::NONE);
    }
    let body = read::document(node, |field, errors| Pause::read(field, now, errors))?;
    Ok(PauseTerms { until: body.until, reason: body.reason.map(Into::into) })
}

request_body! {
    /// A `RunRetryBody` without `override_calendar`.
    #[derive(Debug, ToSchema)]
    #[schema(as = ReleasedRunRetry)]
    pub struct RunRetry("a retry of a run") {
        /// The step to repeat.
        from: Option<String> = optional(read::line(NAME_BYTES_MAX)),
        /// Whether only failed test cases are repeated.
        failed_cases: Option<bool> = optional(Field::boolean),
    }
}
