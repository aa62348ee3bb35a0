//! The planted bugs of the members of pools.

use escapement_base::planted::Bug;
use escapement_simulation::plants::Plant;
use escapement_simulation::profile::Profile;

use super::check_found;

#[test]
#[ignore = "long"]
fn a_member_with_two_holders_is_found() {
    check_found(Plant::Program(Bug::SharedMember), Profile::Workflows, 3, &["members"]);
}
