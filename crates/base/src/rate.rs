//! Rates: how many attempts may start within a period.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::timestamp::Span;

/// At most `count` attempts start within any `period`.
///
/// # Examples
/// ```
/// use escapement_base::rate::Rate;
/// use escapement_base::timestamp::Span;
///
/// assert_eq!(Rate { count: 100, period: Span::seconds(1) }.to_string(), "100/s");
/// assert_eq!(Rate { count: 5, period: Span::minutes(10) }.to_string(), "5/10m");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Rate {
    /// The number of attempts, at least 1.
    pub count: u32,
    /// The length of the sliding window.
    pub period: Span,
}

impl fmt::Display for Rate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let period = self.period.to_string();
        let unit = period.strip_prefix('1').filter(|unit| unit.chars().all(char::is_alphabetic));
        write!(formatter, "{}/{}", self.count, unit.unwrap_or(&period))
    }
}
