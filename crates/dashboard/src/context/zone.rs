//! The time zone in which pages show times: the one in the browser's cookie, or UTC.

use actix_web::HttpRequest;
use actix_web::http::header::{HeaderMap, SET_COOKIE};
use actix_web::web::{Data, Form};
use chrono::{DateTime, FixedOffset, NaiveDateTime, TimeZone as _};
use chrono_tz::{TZ_VARIANTS, Tz};
use escapement_api::middleware::entry::Shared;
use escapement_api::pages::cookie;
use escapement_api::problem::Problem;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_formats::json::{ValidationError, unknown_name_error};
use escapement_schedule::local_time;
use serde::Deserialize;

use super::formatting::{DisplayTime, format_rough_duration};
use super::frame::{Page, see_other};
use super::refusals::referring_page;

/// The cookie's name. Scripts may write it, because it is not a secret.
const COOKIE: &str = "zone";
/// The cookie's lifetime in seconds.
const COOKIE_MAX_AGE_SECONDS: u32 = 365 * 24 * 3_600;

/// A user's time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Zone(Tz);

impl Zone {
    pub(crate) const UTC: Self = Self(Tz::UTC);

    /// The zone that a browser sent.
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let named = cookie(headers, COOKIE).and_then(|name| name.parse().ok());
        named.map_or(Self::UTC, Self)
    }

    pub(crate) fn name(self) -> &'static str {
        self.0.name()
    }

    /// Converts a timestamp to local time.
    pub(crate) fn local(self, at: Timestamp) -> Option<DateTime<FixedOffset>> {
        local_time(self.0, at)
    }

    /// The UTC offset at a timestamp, in milliseconds.
    pub(crate) fn utc_offset_ms(self, at: Timestamp) -> i64 {
        self.local(at).map_or(0, |local| i64::from(local.offset().local_minus_utc()) * 1_000)
    }

    pub(crate) fn format_local(self, at: Timestamp, format: &str) -> String {
        self.local(at).map_or_else(|| at.to_string(), |local| local.format(format).to_string())
    }

    fn moment(self, at: Timestamp, text: String) -> DisplayTime {
        let full = format!("{} {}", self.format_local(at, "%a %-d %b %Y, %H:%M:%S"), self.name());
        let in_utc = match self {
            Self::UTC => String::new(),
            _ => format!(" ({} UTC)", Self::UTC.format_local(at, "%H:%M:%S")),
        };
        DisplayTime { exact: at.to_string(), full: full + &in_utc, text }
    }

    /// How long ago an instant was, or how far ahead it is.
    pub(crate) fn relative(self, now: Timestamp, at: Timestamp) -> DisplayTime {
        let text = match at > now {
            true => format!("in {}", format_rough_duration(at.since(now))),
            false => format!("{} ago", format_rough_duration(now.since(at))),
        };
        self.moment(at, text)
    }

    /// The time of day.
    pub(crate) fn clock(self, at: Timestamp) -> DisplayTime {
        self.moment(at, self.format_local(at, "%H:%M:%S"))
    }

    /// The hour and the minute.
    pub(crate) fn minute(self, at: Timestamp) -> String {
        self.format_local(at, "%H:%M")
    }

    /// The day of the week, the hour and the minute.
    pub(crate) fn weekday(self, at: Timestamp) -> String {
        self.format_local(at, "%a %H:%M")
    }

    /// The day and the time of day.
    pub(crate) fn day(self, at: Timestamp) -> DisplayTime {
        self.moment(at, self.format_local(at, "%a %-d %b, %H:%M:%S"))
    }

    /// Rewrites the UTC timestamps in a message as local times.
    pub(crate) fn localize(self, message: &str) -> String {
        let is_separator = |letter: char| letter.is_whitespace() || letter == '(';
        let localize_word = |word: &str| {
            let (stamp, rest) = word.split_at(word.find('Z').map_or(0, |end| end + 1));
            match DateTime::parse_from_rfc3339(stamp) {
                Ok(at) => self.format_local(Timestamp(at.timestamp_millis()), "%-d %b %Y, %H:%M:%S") + rest,
                Err(_) => word.to_owned(),
            }
        };
        message.split_inclusive(is_separator).map(localize_word).collect()
    }

    /// Formats a schedule's local time, given in RFC 3339.
    pub(crate) fn by_schedule(self, at: Timestamp, local: &str) -> DisplayTime {
        let shown = DateTime::parse_from_rfc3339(local);
        self.moment(
            at,
            shown.map_or_else(|_| local.into(), |at| at.format("%a %-d %b %Y, %H:%M:%S").to_string()),
        )
    }

    /// Parses a timestamp in the API's format, or from a `datetime-local` input, which has no zone and often
    /// no seconds.
    pub(crate) fn read(self, text: &str) -> Option<Timestamp> {
        let by_clock = || {
            let forms = ["%Y-%m-%dT%H:%M", "%Y-%m-%dT%H:%M:%S", "%Y-%m-%dT%H:%M:%S%.f"];
            let local = forms.iter().find_map(|form| NaiveDateTime::parse_from_str(text, form).ok())?;
            Some(Timestamp(self.0.from_local_datetime(&local).earliest()?.timestamp_millis()))
        };
        Timestamp::parse(text).ok().or_else(by_clock)
    }

    /// Formats a timestamp for a `datetime-local` input.
    pub(crate) fn field(self, at: Timestamp) -> String {
        self.format_local(at, "%Y-%m-%dT%H:%M:%S")
    }

    /// The timestamps in a range that fall on whole multiples of `step` in local time.
    pub(crate) fn round(self, from: Timestamp, to: Timestamp, step: Span) -> impl Iterator<Item = Timestamp> {
        let step = i64::try_from(step.0).unwrap_or(i64::MAX).max(1);
        let utc_offset_ms = self.utc_offset_ms(from);
        let first = from.0 - (from.0 + utc_offset_ms).rem_euclid(step) + step;
        // The UTC offset may change within the range.
        let on_the_clock = move |at: Timestamp| Timestamp(at.0 + utc_offset_ms - self.utc_offset_ms(at));
        (0..).map(move |count| on_the_clock(Timestamp(first + count * step))).take_while(move |at| *at < to)
    }
}

#[derive(Deserialize)]
pub(crate) struct ZoneForm {
    zone: String,
}

/// Stores the time zone in a cookie and redirects back to the referring page.
pub(crate) async fn keep(request: HttpRequest, shared: Data<Shared>, form: Form<ZoneForm>) -> Page {
    let name = form.zone.trim();
    let known = TZ_VARIANTS.iter().find(|zone| zone.name().eq_ignore_ascii_case(name));
    let Some(zone) = known else {
        let names: Vec<&str> = TZ_VARIANTS.iter().map(|zone| zone.name()).collect();
        return Err(Problem::invalid(vec![ValidationError {
            pointer: "zone".into(),
            detail: unknown_name_error(name, &names),
        }])
        .into());
    };
    let mut response = see_other(referring_page(&shared, &request).as_deref().unwrap_or("/"));
    let scope = shared.site.cookie_scope(&request, "");
    let cookie =
        format!("{COOKIE}={}; {scope}; SameSite=Strict; Max-Age={COOKIE_MAX_AGE_SECONDS}", zone.name());
    if let Ok(value) = cookie.parse() {
        response.headers_mut().insert(SET_COOKIE, value);
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BERLIN: Zone = Zone(Tz::Europe__Berlin);

    fn at(text: &str) -> Timestamp {
        Timestamp::parse(text).expect("an instant")
    }

    #[test]
    fn times_are_shown_relative_and_in_full_with_utc() {
        let now = at("2026-03-01T12:00:00Z");
        for (seconds, expected) in
            [(18, "in 18 s"), (-59, "59 s ago"), (-360, "6 min ago"), (200_000, "in 2 days")]
        {
            assert_eq!(BERLIN.relative(now, Timestamp(now.0 + seconds * 1_000)).text, expected);
        }
        assert_eq!(Zone::UTC.clock(now).full, "Sun 1 Mar 2026, 12:00:00 UTC");
        assert_eq!(BERLIN.clock(now).full, "Sun 1 Mar 2026, 13:00:00 Europe/Berlin (12:00:00 UTC)");
        assert_eq!(BERLIN.by_schedule(now, "2026-03-01T07:00:00.000-05:00").text, "Sun 1 Mar 2026, 07:00:00");
    }

    #[test]
    fn an_input_is_parsed_in_the_zone_that_formatted_it() {
        let noon = at("2026-07-01T12:00:00Z");
        assert_eq!(BERLIN.field(noon), "2026-07-01T14:00:00");
        for text in ["2026-07-01T14:00:00", "2026-07-01T14:00", "2026-07-01T12:00:00Z"] {
            assert_eq!(BERLIN.read(text), Some(noon), "{text}");
        }
        assert_eq!(BERLIN.read("2026-03-29T02:30"), None, "there is no such time");
    }

    #[test]
    fn days_begin_at_midnight_though_clocks_change() {
        let from = at("2026-03-27T12:00:00Z");
        let to = at("2026-03-31T12:00:00Z");
        let days: Vec<String> =
            BERLIN.round(from, to, Span::hours(24)).map(|day| BERLIN.field(day)).collect();
        assert_eq!(days, ["28", "29", "30", "31"].map(|day| format!("2026-03-{day}T00:00:00")));
    }

    #[test]
    fn timestamps_in_a_message_become_local_times() {
        let message = "Zürich is paused (2026-01-05T23:30:00.250Z), unlike `2026-01-05T00:00:00Z`";
        let expected = "Zürich is paused (6 Jan 2026, 00:30:00), unlike `2026-01-05T00:00:00Z`";
        assert_eq!(Zone(Tz::Europe__Berlin).localize(message), expected);
    }
}
