//! Schedules: calendars, single occurrences, backfills, forecasts and explanations.

pub mod backfills;
pub mod calendar_input;
pub mod calendars;
pub mod explanation;
pub mod fires;
pub mod forecast;
pub mod occurrence_input;
pub(crate) mod occurrences;
pub mod upcoming;

pub use self::explanation::wording::schedule as describe_definition;

crate::context::feature::feature_service! {
    /// Schedules: calendars, single occurrences, backfills, forecasts and explanations.
    ScheduleService, schedule_service
}
