//! The lines of output with which a program reports its progress.

use std::sync::Arc;

use escapement_base::identifier::ExecutionId;
use escapement_base::template::first_line;
use serde::{Deserialize, Serialize};

/// Bytes of a report's message. A longer one is shortened.
const MESSAGE_BYTES_MAX: usize = 200;

/// An attempt's execution and number, and its latest report.
pub type AttemptProgress = (ExecutionId, u32, OutputProgress);

/// One report. It has a percentage, a message or both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputProgress {
    pub(crate) percent: Option<u8>,
    pub(crate) message: Option<Arc<str>>,
}

/// Reads a line such as `::progress 40% copying`.
#[must_use]
pub fn parse(line: &str) -> Option<OutputProgress> {
    let report = line.strip_prefix("::progress ")?.trim();
    let (first, rest) = report.split_once(' ').unwrap_or((report, ""));
    let percent =
        first.strip_suffix('%').and_then(|digits| digits.parse().ok()).filter(|percent| *percent <= 100);
    let message = first_line(if percent.is_some() { rest } else { report }, MESSAGE_BYTES_MAX);
    (!report.is_empty())
        .then(|| OutputProgress { percent, message: (!message.is_empty()).then(|| message.into()) })
}

#[cfg(test)]
mod tests {
    fn parse(line: &str) -> Option<(Option<u8>, Option<String>)> {
        super::parse(line).map(|report| (report.percent, report.message.as_deref().map(str::to_owned)))
    }

    #[test]
    fn a_report_has_a_percentage_or_a_message() {
        assert_eq!(parse("::progress 40% copying files"), Some((Some(40), Some("copying files".into()))));
        assert_eq!(parse("::progress 100%"), Some((Some(100), None)));
        assert_eq!(parse("::progress 3 of 7"), Some((None, Some("3 of 7".into()))));
        assert_eq!([parse("::progress "), parse("+ echo ::progress 1%")], [None, None]);
    }
}
