//! Whether reports follow each other so closely that ends had better wait for company.
//!
//! Each report is an entry of the log. A steady stream of ends gains by sharing them. Work that is granted only when the last end is
//! heard, as the steps of a chain are, would only lose time: so waiting is given up when nothing else ended meanwhile.

use std::time::Duration;

/// How long ends wait for those of other attempts.
pub(super) const LINGER: Duration = Duration::from_millis(10);
/// Reports in close succession after which the next one waits.
const STREAM_MIN: u32 = 32;

/// See the [module](self). Instants are those of the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Cadence {
    /// Reports that each came less than [`LINGER`] after the one before.
    in_a_row: u32,
    last_report: Duration,
}

impl Cadence {
    /// Whether an end that comes now is one of a stream.
    pub(super) fn is_stream(&self, now: Duration) -> bool {
        // The last report may have waited, and so may the ends before this one.
        self.in_a_row >= STREAM_MIN && now.saturating_sub(self.last_report) < 2 * LINGER
    }

    /// Notes a report that did not wait.
    pub(super) fn sent_at_once(&mut self, now: Duration) {
        let is_close = now.saturating_sub(self.last_report) < LINGER;
        self.in_a_row = if is_close { self.in_a_row.saturating_add(1) } else { 0 };
        self.last_report = now;
    }

    /// Notes a report that waited, and whether other ends joined it meanwhile.
    pub(super) fn sent_late(&mut self, now: Duration, was_joined: bool) {
        if !was_joined {
            self.in_a_row = 0;
        }
        self.last_report = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    /// After reports that were sent at once, so far apart; with the instant of the last.
    fn after(reports: u32, apart: Duration) -> (Cadence, Duration) {
        let (mut cadence, mut now) = (Cadence::default(), Duration::from_secs(1));
        for _ in 0..reports {
            now += apart;
            cadence.sent_at_once(now);
        }
        (cadence, now)
    }

    #[test]
    fn only_many_reports_in_close_succession_are_a_stream() {
        let is_stream = |(cadence, last): (Cadence, Duration), pause| cadence.is_stream(last + pause);
        assert!(is_stream(after(STREAM_MIN + 1, MILLISECOND), MILLISECOND));
        assert!(!is_stream(after(STREAM_MIN, MILLISECOND), MILLISECOND));
        assert!(!is_stream(after(100, LINGER), MILLISECOND));
        assert!(!is_stream(after(100, MILLISECOND), 2 * LINGER), "it is over");
    }

    #[test]
    fn waiting_goes_on_only_while_it_gathers_something() {
        let (mut cadence, last) = after(100, MILLISECOND);
        cadence.sent_late(last + LINGER, true);
        assert!(cadence.is_stream(last + LINGER + MILLISECOND));
        cadence.sent_late(last + 2 * LINGER, false);
        assert!(!cadence.is_stream(last + 2 * LINGER + MILLISECOND));
    }
}
