//! The planted bugs of runs that leave out steps.

use escapement_base::planted::Bug;
use escapement_simulation::plants::Plant;
use escapement_simulation::profile::Profile;

use super::check_found;

#[test]
#[ignore = "long"]
fn a_run_that_succeeds_without_a_step_is_found() {
    check_found(Plant::Program(Bug::UnfinishedSuccess), Profile::Workflows, 1, &["run-complete"]);
}
