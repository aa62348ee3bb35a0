//! The planted bugs of task names.

use escapement_base::planted::Bug;
use escapement_simulation::plants::Plant;
use escapement_simulation::profile::Profile;

use super::check_found;

#[test]
#[ignore = "long"]
fn a_name_with_two_tasks_is_found() {
    check_found(Plant::Program(Bug::SharedName), Profile::Calm, 1, &["names"]);
}
