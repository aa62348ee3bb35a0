//! Polling for conditions, and wall clock helpers.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The default timeout, long enough for a machine that is busy with other tests.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(40);
/// The pause between polls is a tenth of the time waited so far, within these bounds. Each poll costs a node
/// as much CPU time as any other request.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(25);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// Polls until `found` returns a value, and returns it.
#[track_caller]
pub(crate) fn eventually<T>(what: &str, found: impl FnMut() -> Option<T>) -> T {
    within(WAIT_TIMEOUT, what, found)
}

/// Polls until `found` returns a value, and returns it. Panics after the timeout.
#[track_caller]
pub(crate) fn within<T>(timeout: Duration, what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(value) = found() {
            return value;
        }
        assert!(start.elapsed() < timeout, "condition not met within {timeout:?}: {what}");
        std::thread::sleep((start.elapsed() / 10).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX));
    }
}

/// Waits until a condition holds.
#[track_caller]
pub(crate) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    eventually(what, || holds().then_some(()));
}

/// The wall clock, in Unix milliseconds.
pub(crate) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    i64::try_from(since.as_millis()).expect("before the year 292 million")
}

/// The time `ms` milliseconds from now, in the API's format.
pub(crate) fn instant_in(ms: i64) -> String {
    escapement_base::timestamp::Timestamp(now_ms() + ms).to_string()
}

/// Converts a timestamp in a response to Unix milliseconds.
#[track_caller]
pub(crate) fn millis(instant: &serde_json::Value) -> i64 {
    let text = instant.as_str().unwrap_or_else(|| panic!("an instant, not {instant}"));
    escapement_base::timestamp::Timestamp::parse(text).expect("RFC 3339").0
}
