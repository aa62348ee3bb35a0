//! Time zone names, with suggestions for invalid ones.
//!
//! Does not contain: support for offsets such as `+02:00` or abbreviations such as `CEST`, since neither says
//! when clocks change.

use chrono_tz::{TZ_VARIANTS, Tz};
use escapement_base::spelling::distance_within;

/// The maximum edit distance of a suggestion.
const GUESS_DISTANCE_MAX: usize = 3;
/// Longer names are not compared with every zone's.
const NAME_BYTES_MAX: usize = 64;
/// Shorter names are similar to too many zones.
const GUESSED_BYTES_MIN: usize = 5;

/// Common abbreviations that are not zone names, with the zone to suggest.
const ABBREVIATIONS: [(&str, &[&str]); 20] = [
    ("America/Los_Angeles", &["PST", "PDT", "PT"]),
    ("America/Denver", &["MDT", "MT"]),
    ("America/Chicago", &["CST", "CDT", "CT"]),
    ("America/New_York", &["EDT", "ET"]),
    ("America/Anchorage", &["AKST", "AKDT"]),
    ("America/Halifax", &["AST", "ADT"]),
    ("America/Sao_Paulo", &["BRT"]),
    ("Europe/London", &["BST"]),
    ("Europe/Lisbon", &["WEST"]),
    ("Europe/Berlin", &["CEST", "MEZ", "MESZ"]),
    ("Europe/Athens", &["EEST"]),
    ("Europe/Moscow", &["MSK"]),
    ("Asia/Kolkata", &["IST"]),
    ("Asia/Singapore", &["SGT"]),
    ("Asia/Hong_Kong", &["HKT"]),
    ("Asia/Tokyo", &["JST"]),
    ("Asia/Seoul", &["KST"]),
    ("Australia/Perth", &["AWST"]),
    ("Australia/Sydney", &["AEST", "AEDT"]),
    ("Pacific/Auckland", &["NZST", "NZDT"]),
];

/// Reads the name of an IANA zone, as the database spells it.
pub(super) fn parse(name: &str) -> Result<Tz, String> {
    if name.is_empty() {
        return Err("the timezone must not be empty; use an IANA name such as Europe/Berlin or UTC".into());
    }
    name.parse().map_err(|_| {
        let shown: String = name.chars().take(NAME_BYTES_MAX).collect();
        if let Some(hours) = offset(name) {
            return of_offset(&shown, hours);
        }
        let matches_name = |letters: &&str| letters.eq_ignore_ascii_case(name);
        if let Some((place, _)) = ABBREVIATIONS.iter().find(|(_, letters)| letters.iter().any(matches_name)) {
            return format!(
                "`{shown}` is not a time zone: abbreviations do not say when clocks change and can be \
                 ambiguous; use a zone name such as {place}"
            );
        }
        let advice = guess(name).map_or_else(
            || "use an IANA name such as Europe/Berlin or UTC".into(),
            |tz| format!("did you mean `{}`?", tz.name()),
        );
        format!("unknown time zone `{shown}`; {advice}")
    })
}

/// The whole hours east of Greenwich that a text such as `GMT+1` or `-05:00` names; zero if it names others.
fn offset(name: &str) -> Option<i8> {
    let signed = match name.split_at_checked(3) {
        Some((base, rest)) if base.eq_ignore_ascii_case("GMT") || base.eq_ignore_ascii_case("UTC") => {
            rest.trim()
        }
        _ => name.trim(),
    };
    let digits = signed.strip_prefix(['+', '-', '\u{2212}'])?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "0"),
    };
    let hours = hours.parse::<i8>().ok()?;
    let minutes = minutes.parse::<u8>().ok()?;
    if !(0..=14).contains(&hours) || minutes > 59 {
        return None;
    }
    Some(if minutes > 0 {
        0
    } else if signed.starts_with('+') {
        hours
    } else {
        -hours
    })
}

/// Suggests a zone to use instead of an offset. `Etc` zones use POSIX signs, which count westwards.
fn of_offset(shown: &str, hours: i8) -> String {
    let place = match hours {
        -8 => "America/Los_Angeles",
        -7 => "America/Denver",
        -6 => "America/Chicago",
        -5 => "America/New_York",
        1 => "Europe/Berlin",
        2 => "Europe/Athens",
        8 => "Asia/Singapore",
        9 => "Asia/Tokyo",
        10 => "Australia/Sydney",
        _ => "Europe/London",
    };
    let fixed = format!("Etc/GMT{:+}", -hours);
    let fixed = match fixed.parse::<Tz>() {
        Ok(tz) if hours != 0 => {
            format!(", or {}, whose sign is inverted, for a fixed offset", tz.name())
        }
        _ => String::new(),
    };
    format!(
        "`{shown}` is an offset, which does not say when clocks change; name a place, such as {place}{fixed}"
    )
}

fn guess(name: &str) -> Option<Tz> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let name = name.to_ascii_lowercase().replace(' ', "_");
    let city = |tz: &Tz| tz.name().rsplit('/').next().is_some_and(|city| city.eq_ignore_ascii_case(&name));
    if let Some(tz) = TZ_VARIANTS.iter().find(|tz| tz.name().eq_ignore_ascii_case(&name) || city(tz)) {
        return Some(*tz);
    }
    if name.len() < GUESSED_BYTES_MIN || name.contains(|letter: char| letter.is_ascii_digit()) {
        return None;
    }
    let distances = TZ_VARIANTS.iter().filter_map(|tz| {
        Some((distance_within(&name, &tz.name().to_ascii_lowercase(), GUESS_DISTANCE_MAX)?, *tz))
    });
    let (wrong, tz) = distances.min_by_key(|(wrong, _)| *wrong)?;
    (wrong * 2 < name.len()).then_some(tz)
}

/// Returns a zone's name as people say it: `Berlin time`, `New York time`, `UTC`.
pub(super) fn display_name(tz: Tz) -> String {
    let name = tz.name();
    match name.split_once('/') {
        None => name.into(),
        Some(("Etc", place)) => place.into(),
        Some(_) => format!("{} time", name.rsplit('/').next().unwrap_or(name).replace('_', " ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_zone_gets_a_suggestion() {
        for (wrong, suggestion) in [
            ("Europe/Berln", "Europe/Berlin"),
            ("europe/berlin", "Europe/Berlin"),
            ("Berlin", "Europe/Berlin"),
            ("America/New York", "America/New_York"),
        ] {
            let refusal = parse(wrong).expect_err("is wrong");
            assert!(refusal.contains(suggestion), "{refusal}");
        }
        assert!(!parse("somewhere else entirely").expect_err("is wrong").contains("mean"));
    }

    #[test]
    fn offsets_and_abbreviations_get_zone_suggestions() {
        for (wrong, suggestion) in [
            ("GMT+1", "such as Europe/Berlin, or Etc/GMT-1, whose sign"),
            ("UTC-5", "such as America/New_York, or Etc/GMT+5, whose sign"),
            ("utc -5", "such as America/New_York, or Etc/GMT+5, whose sign"),
            ("+02:00", "such as Europe/Athens, or Etc/GMT-2, whose sign"),
            ("+0530", "is an offset, which does not say when clocks change; name a place"),
            ("PST", "such as America/Los_Angeles"),
            ("cest", "such as Europe/Berlin"),
        ] {
            let refusal = parse(wrong).expect_err("is wrong");
            assert!(refusal.contains(suggestion), "{refusal}");
        }
        for unlike in ["XST", "GMT+15", "UTC+", "+1:99"] {
            let refusal = parse(unlike).expect_err("is wrong");
            assert!(!refusal.contains("mean") && !refusal.contains("offset"), "{refusal}");
        }
        for (place, _) in ABBREVIATIONS {
            assert!(parse(place).is_ok(), "{place}");
        }
    }

    #[test]
    fn a_zone_is_displayed_by_its_place() {
        assert_eq!(display_name(Tz::America__New_York), "New York time");
        assert_eq!(display_name(Tz::UTC), "UTC");
        assert_eq!(display_name(Tz::Etc__UTC), "UTC");
    }
}
