//! All limits of this crate, with their units, related by compile-time assertions.
//!
//! Invariant: anything that may be written to the log also fits in a frame, so every entry can be replicated.
//! Does not contain: operator settings, which are in [`Options`](crate::Options).

/// Commands in one log entry, in bytes, counted without the codec's overhead.
pub const ENTRY_BYTES_MAX: usize = 256 * KIB;

/// A command that has a log entry to itself, in bytes.
pub(crate) const LARGE_COMMAND_BYTES_MAX: usize = MIB;

/// Commands in one log entry.
pub(crate) const ENTRY_COMMANDS_MAX: usize = 8_192;

/// Entries in one append request stop at this many bytes; a single entry may pass it.
pub(crate) const APPEND_BYTES_TARGET: u64 = MIB as u64;

/// Entries that a stream reads from the log at once, while it holds the log's lock.
pub(crate) const READ_ENTRIES_MAX: u64 = 64;

/// Append requests in flight to one peer.
pub(crate) const APPENDS_IN_FLIGHT: usize = 32;

/// One chunk of a snapshot on the wire, in bytes.
pub(crate) const SNAPSHOT_CHUNK_BYTES: usize = MIB;

/// One application request or response between nodes, in bytes.
pub const APPLICATION_BYTES_MAX: usize = 4 * MIB;

/// One frame on the wire, in bytes, its head and checksum included.
pub const FRAME_BYTES_MAX: usize = 8 * MIB;

/// Requests that wait to be written to one connection.
pub(crate) const LINK_QUEUE: usize = 4_096;

/// Requests of one connection that are handled concurrently.
pub(crate) const REQUESTS_PER_CONNECTION: usize = 1_024;

/// Name of a cluster, in bytes.
pub const CLUSTER_NAME_BYTES_MAX: usize = 128;

/// Snapshot files kept on disk: two copies of the newest snapshot.
pub(crate) const SNAPSHOTS_KEPT: usize = 2;

const KIB: usize = 1_024;
const MIB: usize = 1_024 * KIB;
/// The codec's maximum overhead for a full entry: a length of up to nine bytes per command.
const ENTRY_OVERHEAD: usize = ENTRY_COMMANDS_MAX * 9 + KIB;

const _: () =
    assert!(APPEND_BYTES_TARGET as usize + LARGE_COMMAND_BYTES_MAX + ENTRY_OVERHEAD < FRAME_BYTES_MAX);
const _: () = assert!(SNAPSHOT_CHUNK_BYTES + KIB < FRAME_BYTES_MAX);
const _: () = assert!(APPLICATION_BYTES_MAX + KIB < FRAME_BYTES_MAX);
const _: () = assert!(SNAPSHOTS_KEPT >= 1);
