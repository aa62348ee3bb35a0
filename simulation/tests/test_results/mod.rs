//! Planted bugs in the history of tests, in quarantines and results, and in the incidents of suites and jobs.

use super::{Bug, Plant, Profile, check_found};

#[test]
#[ignore = "long"]
fn a_quarantine_that_an_update_drops_is_found() {
    check_found(Plant::Program(Bug::ForgottenQuarantine), Profile::Workflows, 1, &["quarantine-kept"]);
}

#[test]
#[ignore = "long"]
fn test_results_that_are_not_recorded_are_found() {
    check_found(Plant::Program(Bug::UnrecordedTestResults), Profile::Workflows, 1, &["tests-recorded"]);
}

#[test]
#[ignore = "long"]
fn a_newly_failing_case_that_an_incident_hides_is_found() {
    check_found(Plant::Program(Bug::IgnoredNewCase), Profile::Notifications, 1, &["new-case"]);
}

#[test]
#[ignore = "long"]
fn a_partial_outage_with_several_incidents_is_found() {
    check_found(Plant::Program(Bug::UnheldRecovery), Profile::Notifications, 1, &["one-incident"]);
}

#[test]
#[ignore = "long"]
fn a_watermark_that_ignores_a_cut_result_is_found() {
    check_found(Plant::Program(Bug::IgnoredCut), Profile::Workflows, 1, &["watermark"]);
}
