//! Tells a directory from its copies, whether those were made file by file or with the whole machine.

use std::path::Path;
use std::time::UNIX_EPOCH;

use escapement_domain::messages::record::Hash;

/// A hypervisor gives each virtual machine its own. Only root can read it.
const MACHINE_ID_FILE: &str = "/sys/class/dmi/id/product_uuid";

/// Identifies a directory on this machine, across reboots. A snapshot that is restored in place keeps it.
pub(crate) fn origin_of(directory: &Path) -> Option<u64> {
    let created = std::fs::metadata(directory).and_then(|metadata| metadata.created()).ok();
    let created = created.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let machine = std::fs::read_to_string(MACHINE_ID_FILE).ok();
    if created.is_none() && machine.is_none() {
        return None;
    }
    short_hash(&format!("{} {}", created.unwrap_or_default().as_nanos(), machine.unwrap_or_default()))
}

pub(crate) fn short_hash(text: &str) -> Option<u64> {
    Hash::of(text.as_bytes()).0.first_chunk().copied().map(u64::from_le_bytes)
}
