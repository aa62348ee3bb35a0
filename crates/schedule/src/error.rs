//! Schedule validation errors, each with its field, its position in the text and the allowed values.
//!
//! Does not contain: machine-readable codes. Callers can use the pointer and the column.

use std::fmt;

/// Why a trigger was rejected. Do not retry it unchanged. Never empty.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ScheduleError {
    /// Every validation error, in text order.
    pub faults: Vec<ScheduleFieldError>,
}

/// One validation error of a trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleFieldError {
    /// A JSON Pointer relative to the trigger, such as `/expression`.
    pub pointer: &'static str,
    /// The column in the expression where the error begins, in characters from 1.
    pub column: Option<u32>,
    /// A human-readable description of the error and the allowed values.
    pub detail: String,
}

impl ScheduleFieldError {
    pub(super) fn new(pointer: &'static str, detail: impl Into<String>) -> Self {
        Self { pointer, column: None, detail: detail.into() }
    }
}

impl From<ScheduleFieldError> for ScheduleError {
    fn from(error: ScheduleFieldError) -> Self {
        Self { faults: vec![error] }
    }
}

impl fmt::Display for ScheduleError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, error) in self.faults.iter().enumerate() {
            if index > 0 {
                formatter.write_str("; ")?;
            }
            fmt::Display::fmt(error, formatter)?;
        }
        Ok(())
    }
}

impl fmt::Display for ScheduleFieldError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.pointer)?;
        if let Some(column) = self.column {
            write!(formatter, " column {column}")?;
        }
        write!(formatter, ": {}", self.detail)
    }
}
