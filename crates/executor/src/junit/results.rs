//! The test results of one attempt, as they are stored.

use serde::{Deserialize, Serialize};

/// Starts the message of a case that counts as Jest's `todo`, although another of its suite may be that.
pub(super) const PROBABLY_TODO: &str =
    "probably a todo: jest-junit writes it like a case that passed in less than 1 ms";
/// The start of stored results that have projects.
const PROJECTS_FIELD: &str = r#"{"projects":"#;
/// The last field of a shard's stored results. No string can contain it, because its quotes would be escaped.
const HIDDEN_TIMES_FIELD: &[u8] = br#","hidden_times":"#;

/// How a test case ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CaseStatus {
    /// It failed, or its setup or teardown did.
    Failed,
    /// It failed and then passed.
    Flaky,
    /// It passed and never failed.
    Passed,
    /// It did not run.
    Skipped,
}

impl CaseStatus {
    /// Every status, the most urgent first.
    pub const ALL: [Self; 4] = [Self::Failed, Self::Flaky, Self::Passed, Self::Skipped];

    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Flaky => "flaky",
            Self::Passed => "passed",
            Self::Skipped => "skipped",
        }
    }

    /// Whether the case failed at least once.
    #[must_use]
    pub fn has_failed(self) -> bool {
        matches!(self, Self::Failed | Self::Flaky)
    }

    /// The status of a case after a later attempt. Some runners report the cases that a retry filters out as
    /// skipped, so a skip never replaces a result.
    #[must_use]
    pub fn followed_by(self, later: Self) -> Self {
        match (self, later) {
            (earlier, Self::Skipped) => earlier,
            (Self::Failed | Self::Flaky, Self::Passed) => Self::Flaky,
            (_, later) => later,
        }
    }
}

/// One test case in one attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaseResult {
    /// `classname::name`, or the name alone if the report has no other class name.
    pub name: String,
    /// Its identity, unless that is `name`; see [`Self::full_name`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_name: Option<String>,
    /// How it ended.
    pub status: CaseStatus,
    /// Its duration, if the report has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<u64>,
    /// Why it failed or was skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl CaseResult {
    /// Its name after those of its suites. No other case of the attempt has the same.
    #[must_use]
    pub fn full_name(&self) -> &str {
        self.full_name.as_ref().unwrap_or(&self.name)
    }

    /// Whether it ran, or is only presumed to be skipped.
    #[must_use]
    pub fn may_have_run(&self) -> bool {
        self.status != CaseStatus::Skipped
            || self.message.as_deref().is_some_and(|it| it.starts_with(PROBABLY_TODO))
    }

    /// Whether it was skipped with a reason, unlike a case that a runner has filtered out or never reached.
    #[must_use]
    pub fn has_skipped_itself(&self) -> bool {
        !self.may_have_run() && self.message.is_some()
    }
}

/// The content of all reports of one attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptResults {
    /// The cases, ordered by their full names.
    pub cases: Vec<CaseResult>,
    /// Why the list may be incomplete.
    pub problems: Vec<String>,
    /// Where the number of cases differs from that which a report declares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl AttemptResults {
    /// Their JSON. The projects come first, so that [`projects_of`] does not have to parse the cases.
    pub(super) fn stored(&self, projects: Vec<String>, hidden_times: &[(String, u64)]) -> Vec<u8> {
        // Strings and integers always serialize.
        let mut json = serde_json::to_vec(self).unwrap_or_default();
        if !hidden_times.is_empty() && json.pop().is_some() {
            json.extend(
                [HIDDEN_TIMES_FIELD, &serde_json::to_vec(hidden_times).unwrap_or_default(), b"}"].concat(),
            );
        }
        match json.strip_prefix(b"{").filter(|_| !projects.is_empty()) {
            Some(fields) => {
                [format!("{PROJECTS_FIELD}{},", serde_json::Value::from(projects)).as_bytes(), fields]
                    .concat()
            }
            None => json,
        }
    }
}

/// The Playwright projects in the stored results of an attempt, in the order of its reports.
#[must_use]
pub fn projects_of(stored: &[u8]) -> Vec<String> {
    let Some(list) = stored.strip_prefix(PROJECTS_FIELD.as_bytes()) else { return Vec::new() };
    Vec::deserialize(&mut serde_json::Deserializer::from_slice(list)).unwrap_or_default()
}

/// The names of a shard's list in its stored results, each with the milliseconds that its cases do not show.
#[must_use]
pub fn hidden_times_of(stored: &[u8]) -> Vec<(String, u64)> {
    let mut fields = stored.windows(HIDDEN_TIMES_FIELD.len());
    let start = stored.ends_with(b"]]}").then(|| fields.rposition(|it| it == HIDDEN_TIMES_FIELD)).flatten();
    let list = start.map(|start| &stored[start + HIDDEN_TIMES_FIELD.len()..stored.len() - 1]);
    list.and_then(|list| serde_json::from_slice(list).ok()).unwrap_or_default()
}

/// Numbers of test cases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CaseCounts {
    /// Cases that passed in the end, including the flaky ones.
    pub passed: usize,
    /// Cases that failed in the end.
    pub failed: usize,
    /// Cases that did not run.
    pub skipped: usize,
    /// Cases that failed and then passed.
    pub flaky: usize,
}

impl CaseCounts {
    /// Counts one case.
    pub fn add(&mut self, status: CaseStatus) {
        match status {
            CaseStatus::Failed => self.failed += 1,
            CaseStatus::Skipped => self.skipped += 1,
            CaseStatus::Passed | CaseStatus::Flaky => self.passed += 1,
        }
        self.flaky += usize::from(status == CaseStatus::Flaky);
    }

    /// The share of passed cases among those that ran, such as `99.4%`. It is rounded down, so that a failure shows.
    #[must_use]
    pub fn pass_rate(self) -> Option<String> {
        Some(match (self.passed * 10_000).checked_div(self.passed + self.failed)? {
            10_000 => "100%".into(),
            share @ 9_990.. => format!("{}.{:02}%", share / 100, share % 100),
            share => format!("{}.{}%", share / 100, share % 100 / 10),
        })
    }

    /// The number of all cases.
    #[must_use]
    pub fn total(self) -> usize {
        self.passed + self.failed + self.skipped
    }
}

impl FromIterator<CaseStatus> for CaseCounts {
    fn from_iter<I: IntoIterator<Item = CaseStatus>>(statuses: I) -> Self {
        let mut counts = Self::default();
        for status in statuses {
            counts.add(status);
        }
        counts
    }
}

impl std::fmt::Display for CaseCounts {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} passed", self.passed)?;
        if self.flaky > 0 {
            write!(formatter, " ({} flaky)", self.flaky)?;
        }
        write!(formatter, ", {} failed, {} skipped", self.failed, self.skipped)
    }
}
