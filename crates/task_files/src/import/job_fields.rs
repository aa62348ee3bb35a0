//! Conversions that the Kubernetes and Dkron importers share: quantities, durations, labels and retries.

use escapement_base::limits::{ATTEMPTS_MAX, LABEL_BYTES_MAX, LABELS_MAX};
use escapement_base::timestamp::Span;
use serde_json::{Map, Value, json};

use super::conversion::NumberedNames;
use super::source_tree::Entry;

/// Splits `1.5Gi` into `1.5` and `Gi`.
pub(super) fn split_number(text: &str) -> (&str, &str) {
    text.split_at(
        text.find(|character: char| !character.is_ascii_digit() && character != '.').unwrap_or(text.len()),
    )
}

/// A decimal number times `factor`, rounded down.
pub(super) fn scaled(number: &str, factor: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    Some(digits.checked_mul(factor)? / 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?)
}

/// Parses a duration as Go does, such as `1.5h` or `1m30s`, and rounds it up to milliseconds.
pub(super) fn go_duration(text: &str) -> Option<Span> {
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest == "0" {
        return Some(Span::ZERO);
    }
    let mut nanoseconds: u128 = 0;
    loop {
        let (number, after) = split_number(rest);
        let unit_end = after.find(|character: char| character.is_ascii_digit() || character == '.');
        let (unit, after) = after.split_at(unit_end.unwrap_or(after.len()));
        let factor = match unit {
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            _ => return None,
        };
        nanoseconds = nanoseconds.checked_add(scaled(number, factor)?)?;
        if after.is_empty() {
            return u64::try_from(nanoseconds.div_ceil(1_000_000)).ok().map(Span);
        }
        rest = after;
    }
}

/// `span` as a task field, reduced to `max` with a note on `source` if it is longer.
pub(super) fn capped(span: Span, max: Span, source: Entry<'_>) -> String {
    if span > max {
        source.differs(&format!("is reduced to {max}, the maximum"));
    }
    span.min(max).to_string()
}

/// The number of attempts for a number of retries.
pub(super) fn attempts(retries: Entry<'_>, default: u64) -> u64 {
    let attempts = retries.integer().unwrap_or(default).saturating_add(1);
    if attempts > ATTEMPTS_MAX.into() {
        retries.differs(&format!("is reduced to {ATTEMPTS_MAX} attempts, the maximum"));
    }
    attempts.min(ATTEMPTS_MAX.into())
}

/// Converts names and values to labels. A name that is taken keeps its first value.
pub(super) fn labels<'a>(sources: impl Iterator<Item = (&'a str, Entry<'a>)>) -> Value {
    let is_valid = |text: &str| text.len() <= LABEL_BYTES_MAX && !text.contains(char::is_control);
    let mut labels = Map::new();
    for (name, source) in sources {
        let Some(value) = source.peek() else { continue };
        source.accept();
        if name.is_empty() || name.contains('=') || !is_valid(name) || !is_valid(value) {
            source.omit("it is not a valid label");
        } else if let Some(taken) = labels.get(name) {
            if taken != value {
                source.omit("the task already has a label with this name");
            }
        } else if labels.len() == LABELS_MAX {
            source.omit(&format!("a task can have {LABELS_MAX} labels"));
        } else {
            labels.insert(name.to_owned(), json!(value));
        }
    }
    labels.into()
}

/// The names that release 0.1.0 gave to the jobs of one file: their own, numbered in order if repeated.
#[derive(Default)]
pub(super) struct FormerNames(NumberedNames);

impl FormerNames {
    pub(super) fn assign(&mut self, name: &str) -> String {
        self.0.take(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_go_reads_them() {
        for (text, milliseconds) in
            [("1.5h", 5_400_000), ("1m30s", 90_000), (".5s", 500), ("1us", 1), ("0", 0)]
        {
            assert_eq!(go_duration(text), Some(Span(milliseconds)), "{text}");
        }
        for text in ["", "5", "1d", "h", "1.2.3s", "-1s", "99999999999999999999999999999999999999h"] {
            assert_eq!(go_duration(text), None, "{text}");
        }
    }
}
