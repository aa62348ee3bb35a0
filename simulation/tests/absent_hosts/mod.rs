//! The planted bugs of hosts that are stopped, unknown or drained.

use escapement_base::planted::Bug;
use escapement_simulation::plants::Plant;
use escapement_simulation::profile::Profile;

use super::check_found;

#[test]
#[ignore = "long"]
fn a_job_that_is_skipped_for_a_restart_is_found() {
    check_found(Plant::Program(Bug::SkippedRestart), Profile::Agents, 3, &["restart"]);
}

#[test]
#[ignore = "long"]
fn a_run_that_succeeds_on_no_host_is_found() {
    check_found(Plant::Program(Bug::HostlessSuccess), Profile::Agents, 3, &["some-host"]);
}

#[test]
#[ignore = "long"]
fn a_drain_that_ends_early_is_found() {
    check_found(Plant::Program(Bug::ShortenedDrain), Profile::Agents, 3, &["timed-drain"]);
}

#[test]
#[ignore = "long"]
fn an_attempt_that_a_silent_host_may_still_run_is_found() {
    check_found(Plant::Program(Bug::EarlySilentTimeout), Profile::Agents, 3, &["silent-timeouts"]);
}
