//! The values of `--from` and `--to`: a business date, which is included whole, or a time.
//!
//! Invariant: the terminal's zone never decides what a date means. A selected task's clock does, or else UTC.

use clap::Args;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::system;
use escapement_domain::monitoring::ledger::Day;
use escapement_responses::schedules::explanation::Explanation;
use escapement_schedule::{BusinessClock, LocalClock};

use super::time_input::parse_instant;

/// An end of a range, as typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RangeEnd {
    Date(Day),
    /// `yesterday`, `today` or `tomorrow`, as the days after the current date.
    Relative(i32),
    Instant(Timestamp),
}

/// Parses a date or a time.
pub(crate) fn parse_range_end(text: &str) -> Result<RangeEnd, String> {
    match text.trim() {
        "yesterday" => Ok(RangeEnd::Relative(-1)),
        "today" => Ok(RangeEnd::Relative(0)),
        "tomorrow" => Ok(RangeEnd::Relative(1)),
        text => match Day::parse(text) {
            Some(date) => Ok(RangeEnd::Date(date)),
            None => parse_instant(text).map(RangeEnd::Instant),
        },
    }
}

/// Parses a date, or any time for its date. As in the API, a timestamp has the date that it is written with.
pub(crate) fn parse_date(text: &str) -> Result<RangeEnd, String> {
    parse_range_end(text.get(..10).filter(|_| Timestamp::parse(text).is_ok()).unwrap_or(text))
}

impl RangeEnd {
    pub(crate) fn is_date(self) -> bool {
        !matches!(self, Self::Instant(_))
    }

    /// Whether [`RangeEnd::date`] depends on its clock.
    pub(crate) fn needs_clock(self) -> bool {
        !matches!(self, Self::Date(_))
    }

    pub(crate) fn date(self, clock: BusinessClock) -> Day {
        match self {
            Self::Date(date) => date,
            Self::Relative(days) => Day(clock.date(system::now()).0 + days),
            Self::Instant(at) => clock.date(at),
        }
    }

    /// The first instant of a range that begins with it.
    pub(crate) fn start(self, clock: BusinessClock) -> Timestamp {
        if let Self::Instant(at) = self { at } else { clock.first_instant(self.date(clock)) }
    }

    /// The first instant after a range that ends with it.
    pub(crate) fn end(self, clock: BusinessClock) -> Timestamp {
        if let Self::Instant(at) = self {
            return at;
        }
        clock.first_instant(Day(self.date(clock).0 + 1)).min(Timestamp::MAX)
    }
}

/// The clock for dates that belong to no single task.
pub(crate) fn utc_days() -> BusinessClock {
    BusinessClock::new(LocalClock::named("UTC"), 0)
}

/// The clock of a task's business dates.
pub(crate) async fn clock_of(task: TaskId, client: &Client) -> Result<BusinessClock, Failure> {
    let request = Request::get(["api", "scheduled-tasks", &task.to_string(), "explain"]);
    let explained: Explanation = client.fetch(&request).await?;

    // The dates of a node of 0.5.0 begin at midnight.
    Ok(match explained.business_day {
        Some(day) => BusinessClock::new(LocalClock::named(&day.timezone), day.starts_at_second),
        None => BusinessClock::new(LocalClock::named(&explained.timezone), 0),
    })
}

/// Selects a range of scheduled times.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct RangeOptions {
    /// Only from this date or time on. A date is the selected task's business date, or else a day in UTC
    #[arg(long, value_name = "DATE|TIME", value_parser = parse_range_end, allow_hyphen_values = true)]
    pub(crate) from: Option<RangeEnd>,
    /// Only up to and including this date, or before this time
    #[arg(long, value_name = "DATE|TIME", value_parser = parse_range_end, allow_hyphen_values = true)]
    pub(crate) to: Option<RangeEnd>,
}

impl RangeOptions {
    pub(crate) fn has_dates(self) -> bool {
        self.from.into_iter().chain(self.to).any(RangeEnd::is_date)
    }

    /// Adds `from` and the exclusive `to` to a request.
    pub(crate) fn narrow_on(self, clock: BusinessClock, request: Request) -> Request {
        let request = request.query("from", self.from.map(|from| from.start(clock)));
        request.query("to", self.to.map(|to| to.end(clock)))
    }

    /// As [`RangeOptions::narrow_on`], with the clock of the selected task.
    pub(crate) async fn narrow(
        self,
        request: Request,
        task: Option<TaskId>,
        client: &Client,
    ) -> Result<Request, Failure> {
        let clock = match task {
            Some(task) if self.has_dates() => clock_of(task, client).await?,
            _ => utc_days(),
        };
        Ok(self.narrow_on(clock, request))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_is_included_whole_on_the_clock_of_its_task() {
        let tokyo = BusinessClock::new(LocalClock::named("Asia/Tokyo"), 7 * 3_600);
        for (text, clock, start, end) in [
            ("2026-03-02", tokyo, "2026-03-01T22:00:00.000Z", "2026-03-02T22:00:00.000Z"),
            ("2026-03-02", utc_days(), "2026-03-02T00:00:00.000Z", "2026-03-03T00:00:00.000Z"),
            ("2026-03-02T05:00:00Z", tokyo, "2026-03-02T05:00:00.000Z", "2026-03-02T05:00:00.000Z"),
        ] {
            let typed = parse_range_end(text).expect("valid");
            assert_eq!([typed.start(clock), typed.end(clock)].map(|at| at.to_string()), [start, end]);
        }
        assert_eq!(parse_range_end("yesterday"), Ok(RangeEnd::Relative(-1)));
        assert_eq!(parse_date("2026-03-02T23:00:00-05:00"), parse_range_end("2026-03-02"));
        assert!(parse_range_end("2026-13-01").is_err());
    }
}
