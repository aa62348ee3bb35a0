//! Reads schedules and times that are written in words. A phrase with an unknown word is never guessed at.

use chrono::{NaiveDate, NaiveTime, TimeZone as _, Timelike as _, Weekday};
use chrono_tz::Tz;
use escapement_base::timestamp::Timestamp;
use escapement_formats::duration;
use escapement_schedule::local_time;

/// The trigger type that a phrase describes, and its expression, interval or time.
pub(super) fn schedule(text: &str, now: Timestamp, zone: Tz) -> Option<(&'static str, String)> {
    if let Some(at) = instant(text, now, zone) {
        return Some(("once", at.to_string()));
    }
    let text = text.to_lowercase();
    let rest = text.strip_prefix("every ").unwrap_or(&text);
    cron(rest).map(|expression| ("cron", expression)).or_else(|| Some(("interval", span(rest)?)))
}

/// Reads RFC 3339, `in 30m`, `tomorrow at 9:00` or `2027-01-31 08:00`.
pub(super) fn instant(text: &str, now: Timestamp, zone: Tz) -> Option<Timestamp> {
    if let Ok(at) = Timestamp::parse(text) {
        return Some(at);
    }
    let text = text.to_lowercase();
    if let Some(rest) = text.strip_prefix("in ").or_else(|| text.strip_prefix('+')) {
        let delay = i64::try_from(duration::parse(&span(rest)?).ok()?.0).ok()?;
        return Some(Timestamp(now.0.checked_add(delay)?)).filter(|at| *at <= Timestamp::MAX);
    }
    let today = local_time(zone, now)?.date_naive();
    let (day, time) = match text.split_once(' ') {
        Some(("today", time)) => (today, time),
        Some(("tomorrow", time)) => (today.succ_opt()?, time),
        _ => NaiveDate::parse_and_remainder(&text, "%Y-%m-%d").ok()?,
    };
    let time = match time.trim_start_matches([' ', 't']).trim_start_matches("at ") {
        "" => NaiveTime::MIN,
        time => time_of_day(time)?,
    };
    let at = Timestamp(zone.from_local_datetime(&day.and_time(time)).earliest()?.timestamp_millis());
    (at.0 >= 0 && at <= Timestamp::MAX).then_some(at)
}

/// Rewrites `2 hours` or `minute` as a duration of the API.
fn span(text: &str) -> Option<String> {
    let mut short = String::new();
    for word in text.split_whitespace() {
        let unit = match word.trim_end_matches('s') {
            "second" | "sec" => "s",
            "minute" | "min" => "m",
            "hour" => "h",
            "day" => "d",
            "week" => "w",
            "a" | "an" | "and" => continue,
            _ => word,
        };
        let is_digit = |letter: char| letter.is_ascii_digit();
        if short.ends_with(is_digit) && unit.starts_with(is_digit) {
            return None;
        }
        if short.is_empty() && unit != word {
            short.push('1');
        }
        short.push_str(unit);
    }
    (short.ends_with(char::is_alphabetic) && duration::parse(&short).is_ok()).then_some(short)
}

fn time_of_day(text: &str) -> Option<NaiveTime> {
    let text = text.trim().replace("noon", "12pm").replace("midnight", "12am");
    let (digits, half) = text.split_at(text.find(['a', 'p']).unwrap_or(text.len()));
    let mut numbers = digits.trim().splitn(3, ':').map(|number| number.parse::<u32>().ok());
    let hour = match (numbers.next()??, half) {
        (hour, "") => hour,
        (hour @ 1..=12, "am") => hour % 12,
        (hour @ 1..=12, "pm") => hour % 12 + 12,
        _ => return None,
    };
    NaiveTime::from_hms_opt(hour, numbers.next().unwrap_or(Some(0))?, numbers.next().unwrap_or(Some(0))?)
}

fn cron(text: &str) -> Option<String> {
    if text == "hourly" {
        return Some("0 * * * *".into());
    }
    let (days, time) = text.split_once(" at ").unwrap_or((text, "0"));
    let time = time_of_day(time).filter(|time| time.second() == 0)?;
    let days = days.replace(',', " ").replace(" to ", "-");
    let words: Vec<_> = days.split_whitespace().filter(|word| !["on", "the", "and"].contains(word)).collect();
    let days = match words[..] {
        [] => return None,
        ["daily" | "day"] => "* * *".into(),
        ["weekdays" | "weekday"] => "* * 1-5".into(),
        ["weekends" | "weekend"] => "* * 6,0".into(),
        ["monthly" | "month"] => "1 * *".into(),
        ["monthly" | "month", day] => {
            format!("{} * *", day.trim_end_matches(char::is_alphabetic).parse::<u8>().ok()?)
        }
        _ => format!("* * {}", words.into_iter().map(weekdays).collect::<Option<Vec<_>>>()?.join(",")),
    };
    Some(format!("{} {} {days}", time.minute(), time.hour()))
}

/// The cron numbers of `mondays` or `mon-fri`.
fn weekdays(word: &str) -> Option<String> {
    let day = |name: &str| name.trim_end_matches('s').parse::<Weekday>().ok();
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    let last = day(last)?;
    let days = std::iter::successors(Some(day(first)?), |day| (*day != last).then(|| day.succ()));
    Some(days.map(|day| day.num_days_from_sunday().to_string()).collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phrases_are_understood_completely_or_not_at_all() {
        let at = |text| Timestamp::parse(text).expect("a time");
        let read = |text| schedule(text, at("2027-03-26T23:30:00Z"), Tz::Europe__Berlin);
        for (text, kind, expected) in [
            ("Weekdays at 2:30", "cron", "30 2 * * 1-5".into()),
            ("every monday and fri to sun at 12am", "cron", "0 0 * * 1,5,6,0".into()),
            ("monthly on the 15th at 6:05 pm", "cron", "5 18 15 * *".into()),
            ("every 10 minutes", "interval", "10m".into()),
            ("in 30m", "once", at("2027-03-27T00:00:00Z").to_string()),
            ("tomorrow at noon", "once", at("2027-03-28T10:00:00Z").to_string()),
        ] {
            assert_eq!(read(text), Some((kind, expected)), "{text}");
        }
        for text in ["", "0 2 * * *", "0 2 1 1 1", "daily at 25:00", "every other friday", "2027-03-28 02:30"]
        {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
