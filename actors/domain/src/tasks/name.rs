//! A task's name, and the stored texts that mention one.
//!
//! A task can be hidden from a caller, so neither type can be printed. Code that responds to a caller reads them through the
//! caller's scope. The methods named `unscoped` are for code that has no caller, such as a command that reads a file.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Stands for the name of a task that is hidden from the reader.
pub const HIDDEN_NAME: &str = "(hidden)";

/// The words before a task's name in the error of a wait that has timed out, or was part of a deadlock.
const BEFORE_AWAITED: [&str; 4] = [
    " of waiting for `",
    " of waiting for all runs of `",
    "deadlock: it waited for `",
    "deadlock: it waited for all runs of `",
];
/// The words before the cause in the explanation of a deadline at risk.
const BEFORE_CAUSE: &str = ", because ";

/// Whether the reader may see a task with this name.
pub type IsVisible<'a> = &'a dyn Fn(&str) -> bool;

/// The name of a task. It can be compared, but not printed.
///
/// ```compile_fail,E0277
/// let name = escapement_domain::tasks::name::TaskName::from("payroll");
/// let message = format!("waiting for {name}");
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TaskName(String);

impl TaskName {
    /// The text, without a check of who reads it.
    #[must_use]
    pub fn unscoped(&self) -> &str {
        &self.0
    }
}

impl<T: Into<String>> From<T> for TaskName {
    fn from(name: T) -> Self {
        Self(name.into())
    }
}

impl PartialEq<&str> for TaskName {
    fn eq(&self, other: &&str) -> bool {
        self.0 == *other
    }
}

impl PartialEq<String> for TaskName {
    fn eq(&self, other: &String) -> bool {
        self.0 == *other
    }
}

impl fmt::Debug for TaskName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// The stored error of an execution. That of a wait names the awaited task, and its run and its callers repeat it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StoredError(Arc<str>);

impl StoredError {
    /// The text, without a check of who reads it.
    #[must_use]
    pub fn unscoped(&self) -> &str {
        &self.0
    }

    /// Whether it has no text.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether it begins with these words.
    #[must_use]
    pub fn starts_with(&self, words: &'static str) -> bool {
        self.0.starts_with(words)
    }

    /// Whether it has these words.
    #[must_use]
    pub fn contains(&self, words: &'static str) -> bool {
        self.0.contains(words)
    }
}

impl From<Arc<str>> for StoredError {
    fn from(error: Arc<str>) -> Self {
        Self(error)
    }
}

impl From<&str> for StoredError {
    fn from(error: &str) -> Self {
        Self(error.into())
    }
}

impl fmt::Debug for StoredError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// The place of a name that begins at `start`. A name can contain any words, but no backtick follows the one that closes it.
fn quoted_name(text: &str, start: usize) -> Range<usize> {
    start..text[start..].rfind('`').map_or(text.len(), |length| start + length)
}

/// An error without the name of the awaited task, unless that is visible.
#[must_use]
pub fn error_for_reader<'t>(error: &'t str, is_visible: IsVisible<'_>) -> Cow<'t, str> {
    let starts = BEFORE_AWAITED.iter().filter_map(|words| Some(error.find(words)? + words.len()));
    let Some(name) = starts.min().map(|start| quoted_name(error, start)) else { return error.into() };
    if is_visible(&error[name.clone()]) {
        return error.into();
    }

    // A run shortens the error of its step, possibly in the middle of the name.
    let rest = if error.ends_with('…') { "`…" } else { &error[name.end..] };
    format!("{}{HIDDEN_NAME}{rest}", &error[..name.start]).into()
}

/// The explanation of a [`Risk`](crate::dependencies::by_date::Risk) without the task and the step that cause it, unless that task is visible.
#[must_use]
pub fn risk_for_reader<'t>(explanation: &'t str, is_visible: IsVisible<'_>) -> Cow<'t, str> {
    let Some(start) = explanation.find(BEFORE_CAUSE).map(|at| at + BEFORE_CAUSE.len()) else {
        return explanation.into();
    };
    let cause = quoted_name(explanation, start);
    let name = match explanation[cause.clone()].strip_prefix("the step `") {
        Some(step) => step.split_once("` of `").map(|(_, name)| name),
        None => explanation[cause.clone()].strip_prefix('`'),
    };
    if name.is_some_and(is_visible) {
        return explanation.into();
    }
    format!("{}`{HIDDEN_NAME}{}", &explanation[..start], &explanation[cause.end..]).into()
}

#[cfg(test)]
mod tests {
    use escapement_base::codec;

    use super::*;

    fn is_visible(name: &str) -> bool {
        name == "open"
    }

    #[test]
    fn the_types_are_stored_as_plain_text() {
        assert_eq!(codec::encode(&TaskName::from("a")), codec::encode(&"a"));
        assert_eq!(codec::encode(&StoredError::from("a")), codec::encode(&"a"));
    }

    #[test]
    fn an_error_keeps_only_a_visible_name() {
        for stored in [
            "gave up after 4h of waiting for `$` to succeed for 2026-03-01",
            "step `a` failed: step `b` failed: gave up after 4h of waiting for all runs of `$` for 2026-03-01",
            "deadlock: it waited for `$` to succeed for 2026-03-01, but 7 cannot proceed",
            "deadlock: it waited for all runs of `$` for 2026-03-01, but 7 cannot proceed",
        ] {
            let shown = |name| error_for_reader(&stored.replace('$', name), &is_visible).into_owned();
            assert_eq!(shown("open"), stored.replace('$', "open"));
            for name in ["payroll", "open` to succeed for payroll", "a of waiting for `open"] {
                assert_eq!(shown(name), stored.replace('$', HIDDEN_NAME));
            }
        }
        let other = "gave up after 1h of waiting for an event `paid`";
        assert_eq!(error_for_reader(other, &is_visible), other);
    }

    #[test]
    fn a_shortened_error_keeps_no_part_of_a_hidden_name() {
        for rest in ["payr…", "pay`rol…"] {
            let stored = format!("gave up after 4h of waiting for `{rest}");
            assert_eq!(error_for_reader(&stored, &is_visible), "gave up after 4h of waiting for `(hidden)`…");
        }
    }

    #[test]
    fn a_risk_keeps_the_task_and_the_step_of_only_a_visible_cause() {
        let stored = |cause: &str| format!("`send` will miss 09:00, because {cause} is still running");
        let shown = |cause| risk_for_reader(&stored(cause), &is_visible).into_owned();
        for cause in ["`open`", "the step `load` of `open`"] {
            assert_eq!(shown(cause), stored(cause));
        }
        for cause in ["`payroll`", "the step `load` of `payroll`", "`payroll` of `open`"] {
            assert_eq!(shown(cause), stored("`(hidden)`"));
        }
    }
}
