//! The planted bugs of the ledger.

use escapement_base::planted::Bug;
use escapement_simulation::plants::Plant;
use escapement_simulation::profile::Profile;

use super::check_found;

#[test]
#[ignore = "long"]
fn a_failure_that_counts_as_done_is_found() {
    check_found(Plant::Program(Bug::DoneFailure), Profile::Calm, 1, &["verdicts"]);
}

#[test]
#[ignore = "long"]
fn a_misfire_without_a_verdict_is_found() {
    check_found(Plant::Program(Bug::ForgottenMisfire), Profile::Storm, 2, &["verdicts"]);
}

#[test]
#[ignore = "long"]
fn an_excuse_that_nobody_chose_is_found() {
    check_found(Plant::Program(Bug::ExcusedSkip), Profile::Calm, 1, &["verdicts"]);
}
