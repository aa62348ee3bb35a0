//! What a node asks of its allocator (`docs/decisions/0012-the-allocator.md`).

use std::ffi::c_long;
use std::time::Duration;

use mimalloc::sys::{mi_option_arena_purge_immediate_size, mi_option_arena_purge_min_size};

/// KiB of the allocator's smallest page.
const SMALL_PAGE_KIB: c_long = 64;
/// KiB of its next larger one.
const MEDIUM_PAGE_KIB: c_long = 512;
/// How often free memory is given back to the system.
const PURGED_EVERY: Duration = Duration::from_secs(2);

/// Has the allocator hold little more than the node uses.
pub(super) fn configure() {
    // Most of what a node holds is small and scattered: with huge pages it takes a fifth more.
    if let Err(error) = nix::sys::prctl::set_thp_disable(true) {
        tracing::debug!(%error, "the system decides on huge pages");
    }
    mimalloc::option_set(mi_option_arena_purge_min_size, SMALL_PAGE_KIB);
    // A large page that is used again for a few blocks would stay resident as a whole.
    mimalloc::option_set(mi_option_arena_purge_immediate_size, MEDIUM_PAGE_KIB);
}

/// Gives free memory back to the system: by itself mimalloc does so only while the node allocates.
pub(super) async fn keep_purging() {
    loop {
        tokio::time::sleep(PURGED_EVERY).await;
        mimalloc::collect(true);
    }
}
