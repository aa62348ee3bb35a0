//! The planted bugs that let an event end without a record.

use escapement_base::planted::Bug;
use escapement_simulation::plants::Plant;
use escapement_simulation::profile::Profile;

use super::check_found;

#[test]
#[ignore = "long"]
fn a_skip_without_a_record_is_found() {
    check_found(Plant::Program(Bug::UnrecordedSkip), Profile::Starts, 1, &["delivered"]);
}

#[test]
#[ignore = "long"]
fn a_filter_error_without_a_failure_is_found() {
    check_found(Plant::Program(Bug::IgnoredFilterError), Profile::Calm, 1, &["delivered"]);
}

#[test]
#[ignore = "long"]
fn an_event_of_a_pause_without_a_skip_is_found() {
    check_found(Plant::Program(Bug::UnrecordedPausedEvent), Profile::Calm, 1, &["delivered"]);
}
