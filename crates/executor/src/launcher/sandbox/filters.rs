//! Seccomp filters for what Landlock leaves open: the network, and before Linux 6.2 the truncation of files.
//!
//! A filter kills a process that uses the system calls of another architecture, such as a 32-bit program, because
//! those have other numbers.

use std::collections::BTreeMap;

use landlock::ABI;
use nix::libc;
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};

/// On x86-64, a system call has a second number with this bit.
const X32_SYSCALL_BIT: i64 = 0x4000_0000;
/// The calls that open a file, with the position of their flags.
const OPENING_CALLS: &[(i64, u8)] = &[
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_open, 1),
    (libc::SYS_openat, 2),
    (libc::SYS_open_by_handle_at, 2),
];

/// The filters that a sandbox needs beside this version of Landlock.
pub(super) fn filters(abi: ABI, has_network: bool) -> Result<Vec<BpfProgram>, BackendError> {
    let mut denied = Vec::new();
    let mut absent = Vec::new();

    if !has_network {
        let is_not = |family| argument(0, SeccompCmpOp::Ne, family);
        let is_remote = SeccompRule::new(vec![is_not(libc::AF_UNIX)?, is_not(libc::AF_NETLINK)?])?;
        // `io_uring` can create a socket too.
        denied.extend([(libc::SYS_socket, vec![is_remote]), (libc::SYS_io_uring_setup, Vec::new())]);
    }

    if abi < ABI::V3 {
        // `creat`, `ftruncate` and `fallocate` need a file that is opened for writing, which Landlock checks.
        denied.push((libc::SYS_truncate, Vec::new()));
        for &(call, position) in OPENING_CALLS {
            denied.push((call, truncates_without_writing(position)?));
        }
        // Their flags are in memory, which a filter cannot read. Programs fall back to `openat` if these do not exist.
        absent.extend([(libc::SYS_openat2, Vec::new()), (libc::SYS_io_uring_setup, Vec::new())]);
    }

    let mut filters = Vec::new();
    for (calls, error) in [(denied, libc::EACCES), (absent, libc::ENOSYS)] {
        if !calls.is_empty() {
            filters.push(refusing(calls, error)?);
        }
    }
    Ok(filters)
}

/// Linux honors `O_TRUNC` in every access mode, also in mode 3, which opens for neither reading nor writing.
fn truncates_without_writing(position: u8) -> Result<Vec<SeccompRule>, BackendError> {
    let mode_bits = libc::O_WRONLY | libc::O_RDWR;
    let mask = (libc::O_TRUNC | mode_bits).unsigned_abs().into();
    let in_mode = |mode: i32| {
        SeccompRule::new(vec![argument(position, SeccompCmpOp::MaskedEq(mask), libc::O_TRUNC | mode)?])
    };
    Ok(vec![in_mode(libc::O_RDONLY)?, in_mode(mode_bits)?])
}

/// Compares only the low 32 bits, since the kernel ignores the rest of an `int`.
fn argument(position: u8, comparison: SeccompCmpOp, value: i32) -> Result<SeccompCondition, BackendError> {
    SeccompCondition::new(position, SeccompCmpArgLen::Dword, comparison, value.unsigned_abs().into())
}

/// A call fails if one of its rules matches, or if it has none.
fn refusing(calls: Vec<(i64, Vec<SeccompRule>)>, error: i32) -> Result<BpfProgram, BackendError> {
    let mut rules = BTreeMap::new();
    for (call, rule) in calls {
        rules.extend([(call | X32_SYSCALL_BIT, rule.clone()), (call, rule)]);
    }
    let refusal = SeccompAction::Errno(error.unsigned_abs());
    SeccompFilter::new(rules, SeccompAction::Allow, refusal, std::env::consts::ARCH.try_into()?)?.try_into()
}
