//! The correlation id, which links a request to everything that it caused, on every node and in every target.
//!
//! It has a restricted alphabet and a bounded length, so it is safe in log lines, headers and records without
//! escaping. Does not contain: a source of randomness.

use std::fmt;

use escapement_actors::ports::Entropy;

/// Maximum length of an id from a client.
const CORRELATION_BYTES_MAX: usize = 128;

/// Links a request to everything that it caused.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CorrelationId(String);

impl CorrelationId {
    /// Parses a client's id: up to 128 letters, digits, `-`, `_`, `.` and `:`. Returns `None` for anything
    /// else.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte);
        let is_valid = (1..=CORRELATION_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed);
        is_valid.then(|| Self(text.to_owned()))
    }

    /// Extracts the trace id from a W3C `traceparent` header. Returns `None` if the header is invalid.
    #[must_use]
    pub(crate) fn from_traceparent(header: &str) -> Option<Self> {
        let mut fields = header.trim().split('-');
        let version = fields.next()?;
        let trace = fields.next()?;
        let parent = fields.next()?;
        let flags = fields.next()?;
        let rest = fields.next();
        let shaped =
            is_hex(version, 2) && version != "ff" && is_hex(flags, 2) && (version != "00" || rest.is_none());
        let named = is_hex(parent, 16) && !is_zero(parent) && is_hex(trace, 32) && !is_zero(trace);
        (shaped && named).then(|| Self(trace.to_owned()))
    }

    /// Generates an id of 128 random bits.
    #[must_use]
    pub fn generate(entropy: &dyn Entropy) -> Self {
        Self(format!("{:032x}", entropy.bits().max(1)))
    }

    /// Returns a request's id: its `traceparent`'s trace id, else its `X-Correlation-Id`, else a new one.
    ///
    /// A malformed header is ignored, so that it does not fail the request.
    #[must_use]
    pub fn of_request(
        traceparent: Option<&str>,
        correlation_id: Option<&str>,
        entropy: &dyn Entropy,
    ) -> Self {
        traceparent
            .and_then(Self::from_traceparent)
            .or_else(|| correlation_id.and_then(Self::parse))
            .unwrap_or_else(|| Self::generate(entropy))
    }

    /// Returns the text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for CorrelationId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl From<CorrelationId> for String {
    fn from(id: CorrelationId) -> Self {
        id.0
    }
}

/// Extracts the parent span id from a W3C `traceparent` header. Returns `None` if the header is invalid.
pub(crate) fn parent_in(header: &str) -> Option<u64> {
    CorrelationId::from_traceparent(header)?;
    u64::from_str_radix(header.trim().split('-').nth(2)?, 16).ok()
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte))
}

fn is_zero(text: &str) -> bool {
    text.bytes().all(|byte| byte == b'0')
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    struct Fixed(u128);

    impl Entropy for Fixed {
        fn bits(&self) -> u128 {
            self.0
        }
    }

    /// Checks the id of a request with these headers.
    #[track_caller]
    fn check(traceparent: Option<&str>, correlation_id: Option<&str>, expected: &str) {
        let id = CorrelationId::of_request(traceparent, correlation_id, &Fixed(0xabc));
        assert_eq!(id.as_str(), expected);
    }

    #[test]
    fn the_precedence_is_traceparent_then_correlation_id_then_a_new_id() {
        let fresh = "00000000000000000000000000000abc";
        let header = format!("00-{TRACE}-00f067aa0ba902b7-01");
        check(Some(&header), Some("mine"), TRACE);
        check(None, Some("mine-7.a:b_c"), "mine-7.a:b_c");
        check(None, None, fresh);
        check(Some("nonsense"), Some("mine"), "mine");
        check(Some("nonsense"), Some("two\nlines"), fresh);
        check(None, Some(&"x".repeat(129)), fresh);
        check(None, Some(""), fresh);
    }

    #[test]
    fn a_traceparent_must_be_well_formed() {
        for header in [
            format!("00-{TRACE}-0000000000000000-01"),
            format!("00-{}-00f067aa0ba902b7-01", "0".repeat(32)),
            format!("00-{}-00f067aa0ba902b7-01", TRACE.to_uppercase()),
            format!("ff-{TRACE}-00f067aa0ba902b7-01"),
            format!("00-{TRACE}-00f067aa0ba902b7-01-more"),
            format!("00-{TRACE}-00f067aa0ba902b7"),
        ] {
            assert_eq!(CorrelationId::from_traceparent(&header), None, "{header}");
        }
        let later_version = format!("01-{TRACE}-00f067aa0ba902b7-01-more");
        assert!(CorrelationId::from_traceparent(&later_version).is_some());
    }
}
