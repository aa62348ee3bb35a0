//! The planted bugs of the list of problems.

use escapement_base::planted::Bug;
use escapement_simulation::plants::Plant;
use escapement_simulation::profile::Profile;

use super::check_found;

#[test]
#[ignore = "long"]
fn a_problem_that_a_later_success_hides_is_found() {
    check_found(Plant::Program(Bug::ForgottenProblem), Profile::Problems, 1, &["listed"]);
}

#[test]
#[ignore = "long"]
fn a_tolerated_skip_behind_a_stuck_run_is_found() {
    check_found(Plant::Program(Bug::ToleratedStuckRun), Profile::Problems, 1, &["listed"]);
}
