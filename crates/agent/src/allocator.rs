//! Allocator tuning (`docs/decisions/0012-the-allocator.md`).

use std::ffi::c_long;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::local_replica::LocalReplica;
use mimalloc::sys::{mi_option_arena_purge_immediate_size, mi_option_arena_purge_min_size};

/// Size of the allocator's smallest page.
const SMALL_PAGE_KIB: c_long = 64;
/// Size of its next larger page.
const MEDIUM_PAGE_KIB: c_long = 512;
/// How often free memory is returned to the system.
const PURGE_INTERVAL: Duration = Duration::from_secs(2);
/// The default size from which mimalloc returns memory immediately.
const HUGE_KIB: c_long = 32 * 1024;
/// The window in which records are counted to detect a busy node.
const BUSY_WINDOW: Duration = Duration::from_millis(100);
/// Records per window at which the node counts as busy.
const BUSY_RECORDS: u64 = 4_096;

/// Configures the allocator to hold little more memory than the node uses.
pub fn configure() {
    // Most allocations are small and scattered, so huge pages cost a fifth more memory.
    if let Err(error) = nix::sys::prctl::set_thp_disable(true) {
        tracing::debug!(%error, "cannot disable transparent huge pages");
    }
    mimalloc::option_set(mi_option_arena_purge_min_size, SMALL_PAGE_KIB);
    // A large page that is reused for a few blocks would stay fully resident.
    mimalloc::option_set(mi_option_arena_purge_immediate_size, MEDIUM_PAGE_KIB);
}

/// Periodically returns free memory to the system. On its own, mimalloc does so only during allocations.
pub async fn purge_periodically() {
    loop {
        tokio::time::sleep(PURGE_INTERVAL).await;
        mimalloc::collect(true);
    }
}

/// Lets a busy node keep large blocks until the next purge. It reuses them at once, and would otherwise take
/// a page fault for each page.
pub async fn keep_blocks_while_busy(machine: Arc<LocalReplica>) {
    let mut applied = machine.watch_applied();
    let mut was_busy = false;
    while was_busy || applied.changed().await.is_ok() {
        let before = machine.recorded();
        tokio::time::sleep(BUSY_WINDOW).await;
        was_busy = machine.recorded() - before >= BUSY_RECORDS;
        let immediate_purge_kib = if was_busy { HUGE_KIB } else { MEDIUM_PAGE_KIB };
        mimalloc::option_set(mi_option_arena_purge_immediate_size, immediate_purge_kib);
    }
}
