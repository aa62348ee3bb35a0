//! Remembers which forms have been submitted to this node, so that a reload does not issue a second credential.
//!
//! A redirect would do that too, but the credential would have to be stored until the next request.

use std::collections::VecDeque;

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

const REMEMBERED_MAX: usize = 4_096;

static SUBMITTED: Mutex<VecDeque<[u8; 32]>> = Mutex::new(VecDeque::new());

/// Records a submission, and returns whether it is the first of its form.
pub(super) fn record(tenant: &str, form_id: &str) -> bool {
    let key: [u8; 32] = Sha256::digest(format!("{tenant}/{form_id}")).into();
    let mut submitted = SUBMITTED.lock();
    if submitted.contains(&key) {
        return false;
    }
    if submitted.len() == REMEMBERED_MAX {
        submitted.pop_front();
    }
    submitted.push_back(key);
    true
}
