//! The planted bugs of jobs, their leases and their losses.

use super::*;

#[test]
#[ignore = "long"]
fn a_job_that_shares_its_worker_after_two_losses_is_found() {
    check_found(Plant::Program(Bug::SharedSuspect), Profile::Timers, 1, &["leased"]);
}

#[test]
#[ignore = "long"]
fn a_job_that_is_kept_from_a_newer_worker_is_found() {
    check_found(Plant::Program(Bug::WithheldOffer), Profile::Timers, 2, &["leased"]);
}

#[test]
#[ignore = "long"]
fn a_retry_beside_its_timed_out_attempt_is_found() {
    check_found(Plant::Program(Bug::HastyRetry), Profile::Timers, 3, &["overlap"]);
}

#[test]
#[ignore = "long"]
fn a_second_waiting_job_with_one_key_is_found() {
    check_found(Plant::Program(Bug::IgnoredJobKey), Profile::Starts, 1, &["job-key"]);
}

#[test]
#[ignore = "long"]
fn an_execution_that_is_handed_out_beyond_its_loss_limit_is_found() {
    check_found(Plant::Program(Bug::UnlimitedLosses), Profile::Storm, 1, &["losses"]);
}
