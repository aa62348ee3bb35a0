//! Reads and prints the days and windows of a calendar.

use std::fmt;
use std::str::FromStr;

use escapement_base::limits::DAY_NAME_BYTES_MAX;
use escapement_base::timestamp::Timestamp;

use super::{DAY_MINUTES, DatedWindow, Days, NamedDays, Window};
use crate::civil::{date_of, day_number, days_in_month};

const WEEK_MINUTES: u16 = 7 * DAY_MINUTES;
const WEEKDAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];

/// Reads `Sat` or `Saturday`, and counts from Monday.
fn weekday(text: &str) -> Option<u8> {
    let text = text.trim();
    let known = WEEKDAYS.iter().position(|name| {
        text.get(..3).is_some_and(|start| start.eq_ignore_ascii_case(name))
            && (text.len() == 3
                || text.to_ascii_lowercase().ends_with("day") && text.chars().all(char::is_alphabetic))
    });
    u8::try_from(known?).ok()
}

impl FromStr for Days {
    type Err = String;

    /// Reads `2026-12-25`, `2026-12-24/2027-01-01`, `12-25`, `12-24/01-01`, `Sat` or `Mon/Fri`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (first, last) = text.split_once(['/', '-']).unwrap_or((text, text));
        if let Some((first, last)) = weekday(first).zip(weekday(last)) {
            return Ok(Self::Yearly { from: (0, first), to: (0, last) });
        }

        let (from, to) = text.split_once('/').unwrap_or((text, text));
        let wrong = || {
            format!(
                "`{text}` is not a day such as `2026-12-25`, a day of every year such as `12-25`, a weekday such as `Sat`, or a range such as \
                 `2026-12-24/2027-01-01`"
            )
        };
        match (parts(from).ok_or_else(wrong)?, parts(to).ok_or_else(wrong)?) {
            ((Some(first), month, day), (Some(last), to_month, to_day)) => {
                let from = (first, month, day);
                let to = (last, to_month, to_day);
                if from > to {
                    return Err(format!("`{text}` ends before it begins"));
                }
                Ok(Self::Dates { from, to })
            }
            ((None, month, day), (None, to_month, to_day)) => {
                Ok(Self::Yearly { from: (month, day), to: (to_month, to_day) })
            }
            _ => Err(wrong()),
        }
    }
}

/// Reads `2026-12-25` or `12-25`.
fn parts(text: &str) -> Option<(Option<u16>, u8, u8)> {
    let number = |text: &str, digits: usize| {
        (text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit()))
            .then(|| text.parse::<u16>().ok())
            .flatten()
    };
    let mut fields = text.trim().split('-');
    let first = fields.next()?;
    let second = fields.next()?;
    let third = fields.next();
    if fields.next().is_some() {
        return None;
    }
    let (year, month, day) = match third {
        Some(day) => (Some(number(first, 4).filter(|year| *year >= 1970)?), second, day),
        None => (None, first, second),
    };
    let month = u8::try_from(number(month, 2)?).ok().filter(|month| (1..=12).contains(month))?;
    let day = u8::try_from(number(day, 2)?).ok()?;
    // A day of every year may be the 29th of February.
    let longest = days_in_month(year.map_or(2_000, i64::from), u32::from(month));
    (1..=longest).contains(&u32::from(day)).then_some((year, month, day))
}

impl fmt::Display for Days {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dates { from, to } => {
                let date = |(year, month, day): &(u16, u8, u8)| format!("{year:04}-{month:02}-{day:02}");
                formatter.write_str(&date(from))?;
                if from == to { Ok(()) } else { write!(formatter, "/{}", date(to)) }
            }
            Self::Yearly { from, to } if self.are_weekdays() => {
                let name = |(_, day): &(u8, u8)| WEEKDAYS.get(usize::from(*day)).copied().unwrap_or_default();
                formatter.write_str(name(from))?;
                if from == to { Ok(()) } else { write!(formatter, "/{}", name(to)) }
            }
            Self::Yearly { from, to } => {
                write!(formatter, "{:02}-{:02}", from.0, from.1)?;
                if from == to { Ok(()) } else { write!(formatter, "/{:02}-{:02}", to.0, to.1) }
            }
        }
    }
}

impl FromStr for NamedDays {
    type Err = String;

    /// Reads a day or range, which a name in parentheses may follow.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let named = text.trim_end().strip_suffix(')').and_then(|text| text.split_once('('));
        let Some((days, name)) = named else { return Ok(Self { days: text.parse()?, name: None }) };

        let name = name.trim();
        if name.len() > DAY_NAME_BYTES_MAX || name.contains(char::is_control) {
            return Err(format!(
                "the name of a day can have up to {DAY_NAME_BYTES_MAX} bytes, and no control characters"
            ));
        }
        Ok(Self { days: days.trim().parse()?, name: (!name.is_empty()).then(|| name.to_owned()) })
    }
}

impl fmt::Display for NamedDays {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.days)?;
        self.name.iter().try_for_each(|name| write!(formatter, " ({name})"))
    }
}

impl FromStr for Window {
    type Err = String;

    /// Reads `Sat 22:00-Sun 04:00 Europe/Paris`, or `22:00-04:00` for every day; the zone may be left out,
    /// and the hyphen may be a dash with spaces around it.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = || {
            format!(
                "`{text}` is not a window such as `Sat 22:00-Sun 04:00 Europe/Paris`, `22:00-04:00` for every day, \
                 or `2027-11-25T18:00/2027-11-30T06:00`"
            )
        };
        // The zone comes last, and may hold a hyphen itself: it is what follows the second time of day.
        let plain = text.replace(['–', '—'], "-");
        let (from, rest) = plain.split_once('-').ok_or_else(invalid)?;
        let rest = rest.trim();
        let end_of_time =
            rest.find(':').map(|colon| colon + 3).filter(|end| *end <= rest.len()).ok_or_else(invalid)?;
        let (to, zone) = rest.split_at_checked(end_of_time).ok_or_else(invalid)?;
        let zone = zone.trim();
        let from = moment(from).ok_or_else(invalid)?;
        let to = moment(to).ok_or_else(invalid)?;
        let (weekly, from, to) = match (from, to) {
            ((Some(first), from), (Some(last), to)) => {
                (true, first * DAY_MINUTES + from, (last * DAY_MINUTES + to) % WEEK_MINUTES)
            }
            ((None, from), (None, to)) => (false, from, to % DAY_MINUTES),
            _ => return Err(format!("`{text}` names a day of the week at one end only")),
        };
        if from == to {
            return Err(format!("`{text}` has no length"));
        }
        Ok(Self { weekly, from, to, timezone: (!zone.is_empty()).then(|| zone.to_owned()) })
    }
}

/// Reads `Sat 22:00` or `22:00`: the day of the week, counted from Monday, and the minute of the day.
fn moment(text: &str) -> Option<(Option<u16>, u16)> {
    let text = text.trim();
    let (weekday, time) = match text.rsplit_once(char::is_whitespace) {
        Some((name, time)) => (Some(u16::from(weekday(name)?)), time),
        None => (None, text),
    };
    let (hour, minute) = time.split_once(':')?;
    let two_digits = |text: &str| {
        (text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_digit()))
            .then(|| text.parse::<u16>().ok())
            .flatten()
    };
    let hour = two_digits(hour)?;
    let minute = two_digits(minute)?;
    let midnight_at_the_end = hour == 24 && minute == 0;
    ((hour < 24 && minute < 60) || midnight_at_the_end).then_some((weekday, hour * 60 + minute))
}

impl fmt::Display for Window {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let moment = |minute: u16| {
            let day = minute / DAY_MINUTES;
            let minute = minute % DAY_MINUTES;
            let time = format!("{:02}:{:02}", minute / 60, minute % 60);
            match WEEKDAYS.get(usize::from(day)).filter(|_| self.weekly) {
                Some(weekday) => format!("{weekday} {time}"),
                None => time,
            }
        };
        write!(formatter, "{}-{}", moment(self.from), moment(self.to))?;
        match &self.timezone {
            Some(zone) => write!(formatter, " {zone}"),
            None => Ok(()),
        }
    }
}

impl FromStr for DatedWindow {
    type Err = String;

    /// Reads `2027-11-25T18:00/2027-11-30T06:00 Europe/Berlin`; the zone may be left out.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = || {
            format!(
                "`{text}` is not a window such as `2027-11-25T18:00/2027-11-30T06:00`, which a space and a time zone may follow"
            )
        };
        let (range, zone) = text.trim().split_once(' ').unwrap_or((text, ""));
        let (from, to) = range.split_once('/').ok_or_else(invalid)?;

        let minutes = dated_minute(from).ok_or_else(invalid)?..dated_minute(to).ok_or_else(invalid)?;
        if minutes.is_empty() {
            return Err(format!("`{text}` does not end after it begins"));
        }
        Ok(Self { minutes, timezone: (!zone.is_empty()).then(|| zone.trim().to_owned()) })
    }
}

/// Reads `2027-11-25T18:00`.
fn dated_minute(text: &str) -> Option<u32> {
    let (date, time) = text.split_once('T')?;
    let (year, month, day) = parts(date)?;
    let (None, minute) = moment(time)? else { return None };

    let minute =
        day_number(year?.into(), month.into(), day.into()) * i64::from(DAY_MINUTES) + i64::from(minute);
    u32::try_from(minute).ok().filter(|_| minute * 60_000 <= Timestamp::MAX.0)
}

impl fmt::Display for DatedWindow {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from, to] = [self.minutes.start, self.minutes.end].map(|minute| {
            let (year, month, day) = date_of(i64::from(minute) / i64::from(DAY_MINUTES));
            format!("{year:04}-{month:02}-{day:02}T{:02}:{:02}", minute / 60 % 24, minute % 60)
        });
        write!(formatter, "{from}/{to}")?;
        self.timezone.iter().try_for_each(|zone| write!(formatter, " {zone}"))
    }
}
