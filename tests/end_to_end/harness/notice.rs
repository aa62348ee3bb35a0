//! Notices for the person who runs the tests.

use std::io::Write as _;

/// Writes a line that is visible even if the test passes. The print macros are captured in that case.
pub(crate) fn notice(line: &str) {
    // Standard error may be closed.
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Reports that this machine cannot run a check. In CI, it fails the test instead.
#[track_caller]
pub(crate) fn skip(reason: &str) {
    assert!(std::env::var_os("CI").is_none(), "a check cannot run in CI: {reason}");
    notice(&format!("SKIPPED: {reason}"));
}

/// Whether a program is on the `PATH`. If not, this [reports](skip) it.
#[track_caller]
pub(crate) fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_found = std::env::split_paths(&path).any(|directory| directory.join(program).is_file());
    if !is_found {
        skip(&format!("{program} is not installed"));
    }
    is_found
}
