//! Failure classes and details of an attempt.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::timestamp::Span;
use serde::{Deserialize, Serialize};

use super::error_line::LineDigest;
use crate::tasks::sealed::Sealed;

/// The kind of failure, as [`RetryOn`](crate::tasks::retry_on::RetryOn) distinguishes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FailureClass {
    /// The target responded with this status.
    HttpStatus(u16),
    /// The program ended with this exit code.
    ExitCode(i32),
    /// This signal ended the program.
    Signal(i32),
    /// It timed out.
    TimedOut,
    /// The connection to the target broke, so the outcome is unknown.
    Connection,
    /// Anything else, such as a program that cannot be started.
    Other,
    /// The attempt's inputs cannot be substituted into its action, so a retry would fail too.
    Inputs,
    /// Connecting to the target failed, so nothing was sent.
    Unconnected,
    /// The attempt died on its worker because of an internal error; its progress is unknown.
    Died,
    /// The worker's configuration does not allow it: nothing was sent or started.
    NotAllowed,
    /// The attempt's worker has reported that no retry can help.
    Permanent(Since<23>),
}

impl FailureClass {
    /// Whether an attempt with this failure class never reached its target.
    #[must_use]
    pub(crate) fn is_unsent(self) -> bool {
        matches!(self, Self::Inputs | Self::NotAllowed)
    }

    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::HttpStatus(_) => "http_status",
            Self::ExitCode(_) => "exit_code",
            Self::Signal(_) => "signal",
            Self::TimedOut => "timeout",
            Self::Connection | Self::Unconnected => "connection",
            Self::Other | Self::Died | Self::NotAllowed => "other",
            Self::Inputs => "inputs",
            Self::Permanent(_) => "permanent",
        }
    }

    /// The status, the exit code or the signal.
    #[must_use]
    pub fn code(self) -> Option<i32> {
        match self {
            Self::HttpStatus(status) => Some(i32::from(status)),
            Self::ExitCode(code) | Self::Signal(code) => Some(code),
            Self::TimedOut
            | Self::Connection
            | Self::Unconnected
            | Self::Other
            | Self::Inputs
            | Self::Died
            | Self::Permanent(_)
            | Self::NotAllowed => None,
        }
    }
}

/// A failed attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// A human-readable message.
    pub error: Arc<str>,
    /// The attempt's result as JSON text.
    pub result: Option<Sealed>,
    /// The failure class.
    pub class: FailureClass,
    /// The retry delay that the target requested.
    pub retry_after: Option<Span>,
    /// JSON text of a list: the items that failed, for the next attempt.
    pub failed_items: Option<Sealed>,
    /// The last line that its program wrote to standard error. The node that stores the output adds it.
    #[serde(with = "Since::<26>")]
    pub error_line: Option<LineDigest>,
}

impl Failure {
    /// An unclassified failure with only a message.
    #[must_use]
    pub fn new(error: impl Into<Arc<str>>) -> Self {
        Self {
            error: error.into(),
            result: None,
            class: FailureClass::Other,
            retry_after: None,
            failed_items: None,
            error_line: None,
        }
    }
}
