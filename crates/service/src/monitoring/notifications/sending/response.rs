//! Decides from a destination's response whether a delivery is retried.

use std::time::Duration;

use escapement_actors::ports::AttemptFailure;
use escapement_domain::executions::failure::FailureClass;
use serde_json::Value;

use super::{DeliveryFailure, Retry};

/// The longest error code of Slack that is reported.
const SLACK_CODE_BYTES_MAX: usize = 48;
/// Precedes the real status in the body of a successful response of a Teams connector.
const TEAMS_ERROR_PREFIX: &str = "Microsoft Teams endpoint returned HTTP error ";

/// Whether repeating the request cannot succeed. 408, 425 and 429 ask for a later attempt.
fn is_permanent(status: u16) -> bool {
    matches!(status, 400..=499) && !matches!(status, 408 | 425 | 429)
}

/// Classifies the failure of a call or a program.
pub(super) fn classify(failure: AttemptFailure) -> DeliveryFailure {
    let retry = match (failure.class, failure.retry_after) {
        (FailureClass::HttpStatus(status), _) if is_permanent(status) => Retry::Never,
        // A delay of zero, or a date in the past, must not cause a busy loop.
        (_, Some(delay)) if delay.0 > 0 => Retry::After(Duration::from(delay)),
        _ => Retry::WithBackoff,
    };
    DeliveryFailure::new(failure.error, retry)
}

/// As [`classify`], and adds Slack's error code, such as `channel_is_archived`. Any other body is omitted,
/// because it may quote the URL, which is a credential.
pub(super) fn classify_slack(mut failure: AttemptFailure) -> DeliveryFailure {
    let result: Value =
        serde_json::from_str(failure.result.as_deref().unwrap_or_default()).unwrap_or_default();
    let is_code = |body: &&str| {
        body.len() <= SLACK_CODE_BYTES_MAX && body.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'_'))
    };
    if let Some(code) = result["body"].as_str().filter(is_code) {
        failure.error = format!("{} ({code})", failure.error);
    }
    classify(failure)
}

/// Detects a failure that Teams reports in the body of a response with status 200, as it does for throttling.
pub(super) fn check_teams(result: &str) -> Result<(), DeliveryFailure> {
    let status = result.split_once(TEAMS_ERROR_PREFIX).and_then(|(_, rest)| rest.get(..3)?.parse().ok());
    let Some(status) = status else { return Ok(()) };
    let retry = if is_permanent(status) { Retry::Never } else { Retry::WithBackoff };
    Err(DeliveryFailure::new(format!("Teams reported the status {status}"), retry))
}
