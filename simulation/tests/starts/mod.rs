//! The planted bugs of the profile `starts`.

use escapement_base::planted::Bug;
use escapement_simulation::plants::Plant;
use escapement_simulation::profile::Profile;

use super::check_found;

#[test]
#[ignore = "long"]
fn a_call_beside_its_task_is_found() {
    check_found(Plant::Program(Bug::OverlappingCall), Profile::Starts, 1, &["alone"]);
}

#[test]
#[ignore = "long"]
fn a_second_try_that_ignores_its_turn_or_a_hold_is_found() {
    check_found(Plant::Program(Bug::OverlappingRetry), Profile::Starts, 1, &["alone"]);
    check_found(Plant::Program(Bug::OverlappingLoads), Profile::Starts, 1, &["alone"]);
    check_found(Plant::Program(Bug::UnheldRetry), Profile::Starts, 1, &["held"]);
    check_found(Plant::Program(Bug::UncheckedApproval), Profile::Starts, 1, &["held", "enforced"]);
}

#[test]
#[ignore = "long"]
fn work_under_a_hold_is_found() {
    check_found(Plant::Program(Bug::IgnoredHold), Profile::Starts, 1, &["held"]);
}

#[test]
#[ignore = "long"]
fn work_in_an_enforced_window_is_found() {
    check_found(Plant::Program(Bug::IgnoredCalendar), Profile::Starts, 2, &["enforced"]);
}

#[test]
#[ignore = "long"]
fn a_bulk_operation_that_leaves_jobs_out_is_found() {
    check_found(Plant::Program(Bug::TruncatedBulkOperation), Profile::Starts, 1, &["bulk-complete"]);
}

#[test]
#[ignore = "long"]
fn an_occurrence_that_is_caught_up_twice_is_found() {
    check_found(Plant::Program(Bug::RepeatedCatchUp), Profile::Starts, 1, &["restored-once"]);
}
