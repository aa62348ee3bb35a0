//! Schedules: calendars, single occurrences, backfills, forecasts and explanations.

pub(crate) mod backfills;
pub mod calendar_input;
pub(crate) mod calendars;
pub(crate) mod explanation;
pub mod fires;
pub(crate) mod forecast;
pub mod occurrence_input;
pub(crate) mod occurrences;
pub(crate) mod upcoming;

pub use self::explanation::wording::schedule as describe_definition;

crate::context::feature::feature_service! {
    /// Schedules: calendars, single occurrences, backfills, forecasts and explanations.
    ScheduleService, schedule_service
}
