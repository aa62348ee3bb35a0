//! Planted bugs in the history of tests and in quarantines.

use super::{Bug, Defect, Plant, Profile, check_found};

#[test]
#[ignore = "long"]
fn a_quarantine_that_an_update_drops_is_found() {
    check_found(Plant::Defect(Defect::ForgottenQuarantine), Profile::Workflows, 1, &["quarantine-kept"]);
}

#[test]
#[ignore = "long"]
fn test_results_that_are_not_recorded_are_found() {
    check_found(Plant::Program(Bug::UnrecordedTestResults), Profile::Workflows, 1, &["tests-recorded"]);
}
