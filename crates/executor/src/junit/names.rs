//! The parts of a case's name: those that change between runs, and those that show that it is not a test.

use std::sync::LazyLock;

use regex::Regex;

/// The entries that runners write for a hook, class or file that failed. A group captures a part of the names of
/// the cases that it belongs to.
static STAND_IN: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let patterns = [
        // Mocha and Cypress. mocha-junit-reporter has the title twice.
        r#""(?:before|after) (?:each|all)" hook(?:.*? (?:in "\{root\}"|(?:for|in) "(.*?)"))?"#,
        r"Uncaught error outside test suite$",
        // unittest.
        r"(?:^|::)(?:setUp|tearDown)(?:Class|Module) \((?:__main__\.?)?(.*)\)$",
        r"^unittest\.loader\._FailedTest::(.*)",
        r"^(?:(.*)::)?(?:setUp|tearDown)(?:Class|Module)$",
        // Surefire, Gradle, Go and a suite's own failure.
        r"^(?:(.*)::)?(?:initializationError|executionError|classMethod|TestMain)$",
        r"\((?:suite|unnamed)\)$",
        // Jest and Node.js, whose cases do not name their file.
        r"Test suite failed to run|Test execution failure: could be caused by test hooks",
        r"^(?:test::)?(?:/[^:]*|[^ :]*)\.[cm]?[jt]sx?$",
    ];
    Regex::new(&patterns.join("|")).ok()
});

/// A date with a time of day, or a Unix time, at the end of a suite's name.
static TIME_SUFFIX: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let date = "20[0-9]{2}-?[01][0-9]-?[0-3][0-9]";
    let time = r"[0-2][0-9][-:.]?[0-5][0-9][-:.]?[0-6][0-9](?:\.[0-9]+)?(?:Z|[-+][0-9:]{4,5})?";
    Regex::new(&format!("[-_ .@]+(?:{date}[-_T ]?{time}|1[6-9][0-9]{{8}}(?:[0-9]{{3}})?)$")).ok()
});

/// The names that runners give a suite by default. They tell no cases apart.
const DEFAULT_NAMES: [&str; 11] = [
    "",
    "pytest",
    "pytest tests",
    "nextest-run",
    "jest tests",
    "vitest tests",
    "undefined",
    "Mocha Tests",
    "Root Suite",
    "AllTests",
    "(empty)",
];

/// Whether an entry stands for a hook, class or file that failed, rather than for a test. Runners write it only then.
#[must_use]
pub fn is_stand_in(name: &str, message: Option<&str>) -> bool {
    scope_of_stand_in(name, message).is_some()
}

/// For a stand-in: a part of the full names of its cases, or `""` if it does not tell.
pub(super) fn scope_of_stand_in<'n>(name: &'n str, message: Option<&str>) -> Option<&'n str> {
    // pytest names it after the module, or after the module and the class.
    if message.is_some_and(|text| text.starts_with("collection failure")) {
        return name.rsplit("::").next();
    }
    let groups = STAND_IN.as_ref()?.captures(name)?;
    Some(groups.iter().skip(1).flatten().next().map_or("", |scope| scope.as_str()))
}

/// Whether the name of a suite adds nothing to that of its case.
pub(super) fn is_implied(suite: &str, name: &str) -> bool {
    DEFAULT_NAMES.contains(&suite)
        || name.strip_prefix(suite).is_some_and(|rest| rest.starts_with([' ', ':', '.', '$', '/']))
}

/// A full name without the times at which its suites ran, if it has any. Release 0.3.0 has stored such names.
#[must_use]
pub fn undated(full_name: &str, name: &str) -> Option<String> {
    // The full names of Node.js end otherwise. Its suites are named by people, so a time in them is test data.
    let suites = full_name.strip_suffix(name).or_else(|| numbered(full_name).0.strip_suffix(name))?;
    let suffix = TIME_SUFFIX.as_ref()?;
    if !suites.split_terminator(" > ").any(|suite| suffix.is_match(suite)) {
        return None;
    }

    let mut corrected = String::new();
    for suite in suites.split_terminator(" > ") {
        let suite = suffix.find(suite).map_or(suite, |time| &suite[..time.start()]);
        if !is_implied(suite, name) {
            corrected.extend([suite, " > "]);
        }
    }
    Some(corrected + &full_name[suites.len()..])
}

/// Splits a full name from its number among the cases that share it, which starts at 1.
#[must_use]
pub fn numbered(full_name: &str) -> (&str, usize) {
    let parts = full_name.strip_suffix(')').and_then(|rest| rest.rsplit_once(" ("));
    let parts = parts.and_then(|(shared, number)| Some((shared, number.parse().ok()?)));
    parts.filter(|(_, number)| *number > 1).unwrap_or((full_name, 1))
}

/// The class or suite in a full name, or `""`.
pub(super) fn group_of(full_name: &str) -> &str {
    full_name.split_once("::").or_else(|| full_name.rsplit_once(" > ")).map_or("", |(group, _)| group)
}
