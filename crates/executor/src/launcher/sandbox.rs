//! Confines a program: its files with Landlock, and its network with seccomp, because Landlock covers only TCP.
//!
//! Invariants: a program runs under the whole sandbox, or not at all. A private path is outside the sandbox, even if a
//! directory that contains it is listed.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use landlock::{
    ABI, Access as _, AccessFs, BitFlags, CompatLevel, Compatible as _, PathBeneath, Ruleset,
    RulesetAttr as _, RulesetCreated, RulesetCreatedAttr as _, RulesetError, Scope,
};
use nix::libc;
use rustix::fs::{Mode, OFlags};
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
};

use super::Launch;
use crate::file_rules::{Sandbox, is_within, resolved};

/// The first version that keeps a program from truncating other files (Linux 6.2).
const REQUIRED: ABI = ABI::V3;
/// Devices that hold no data, and that most programs expect.
const DEVICES: [&str; 5] = ["/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"];
/// Often a link into `/run`.
const RESOLVER_FILE: &str = "/etc/resolv.conf";
/// On x86-64, a system call has a second number with this bit.
const X32_SYSCALL_BIT: i64 = 0x4000_0000;

/// Returns why this machine cannot enforce a sandbox.
pub(crate) fn check_sandbox_support(sandbox: &Sandbox) -> Result<(), String> {
    empty_ruleset().map_err(
        |_| "it needs Landlock as of Linux 6.2, enabled in the kernel and allowed to this process",
    )?;
    if !sandbox.network {
        network_filter().map_err(|error| error.to_string())?;
    }
    Ok(())
}

fn empty_ruleset() -> Result<RulesetCreated, RulesetError> {
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_all(REQUIRED))?
        // Newer kernels also keep a program from signalling the node.
        .set_compatibility(CompatLevel::BestEffort)
        .scope(Scope::Signal | Scope::AbstractUnixSocket)?
        .set_compatibility(CompatLevel::HardRequirement)
        .create()
}

/// Refuses every socket that can leave the machine, and `io_uring`, which can create one.
fn network_filter() -> Result<BpfProgram, seccompiler::BackendError> {
    let is_not = |family: i32| {
        SeccompCondition::new(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Ne, family.unsigned_abs().into())
    };
    let is_remote = SeccompRule::new(vec![is_not(libc::AF_UNIX)?, is_not(libc::AF_NETLINK)?])?;
    let mut rules = BTreeMap::new();
    for (call, rule) in [(libc::SYS_socket, vec![is_remote]), (libc::SYS_io_uring_setup, Vec::new())] {
        rules.extend([(call | X32_SYSCALL_BIT, rule.clone()), (call, rule)]);
    }
    let refusal = SeccompAction::Errno(libc::EACCES.unsigned_abs());
    SeccompFilter::new(rules, SeccompAction::Allow, refusal, std::env::consts::ARCH.try_into()?)?.try_into()
}

/// A sandbox that is not in effect yet.
pub(super) struct Confinement {
    ruleset: RulesetCreated,
    has_network: bool,
}

impl Confinement {
    /// Opens the listed paths. Call it as the node's user, who can see where the private paths are.
    pub(super) fn prepare(launch: &Launch, sandbox: &Sandbox) -> io::Result<Self> {
        let mut confinement =
            Self { ruleset: empty_ruleset().map_err(io::Error::other)?, has_network: sandbox.network };
        if let Some(chosen) = launch.chosen_directory.as_ref().and_then(|chosen| chosen.canonicalize().ok())
            && !is_within(&chosen, sandbox.paths().chain([&launch.directory]))
        {
            return Err(io::Error::other(format!(
                "execution.sandbox of this host does not list the directory {}",
                chosen.display()
            )));
        }
        let (read, write) = (AccessFs::from_read(REQUIRED), AccessFs::from_all(REQUIRED));
        let private = resolved(&launch.files.private);
        for (paths, access) in [(&sandbox.read, read), (&sandbox.write, write)] {
            resolved(paths).iter().try_for_each(|path| confinement.allow_around(path, access, &private))?;
        }
        let program = Some(Path::new(&launch.program)).filter(|program| program.is_file());
        for path in program.into_iter().chain(sandbox.network.then_some(Path::new(RESOLVER_FILE))) {
            path.canonicalize().map_or(Ok(()), |path| confinement.allow_around(&path, read, &private))?;
        }
        for path in
            DEVICES.iter().map(Path::new).chain([&*launch.directory]).chain(launch.workspace.as_deref())
        {
            confinement.allow(path, write)?;
        }
        Ok(confinement)
    }

    /// Landlock has no exceptions, so a directory with a private path is replaced by its other entries.
    fn allow_around(
        &mut self,
        path: &Path,
        access: BitFlags<AccessFs>,
        private: &[PathBuf],
    ) -> io::Result<()> {
        if !private.iter().any(|hidden| hidden.starts_with(path)) {
            return self.allow(path, access);
        }
        if private.iter().any(|hidden| hidden == path) {
            return Ok(());
        }
        self.allow(path, AccessFs::ReadDir.into())?;
        let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
        entries.into_iter().try_for_each(|entry| self.allow_around(&entry.path(), access, private))
    }

    fn allow(&mut self, path: &Path, access: BitFlags<AccessFs>) -> io::Result<()> {
        // What cannot be opened stays outside. The host warns of listed paths when it starts.
        let Ok(file) =
            rustix::fs::open(path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
        else {
            return Ok(());
        };
        let file = File::from(file);
        let access = match file.metadata()? {
            // A link is followed only if its target is allowed.
            found if found.is_symlink() => return Ok(()),
            found if found.is_dir() => access,
            _ => access & AccessFs::from_file(REQUIRED),
        };
        (&mut self.ruleset).add_rule(PathBeneath::new(file, access)).map(drop).map_err(io::Error::other)
    }

    /// Confines this process and its descendants. They can no longer gain privileges, as with `sudo`.
    pub(super) fn enter(self) -> io::Result<()> {
        // Root's other capabilities reach around Landlock, for example into the node's memory.
        let kept = CapabilitySet::CHOWN
            | CapabilitySet::DAC_OVERRIDE
            | CapabilitySet::FOWNER
            | CapabilitySet::SETUID
            | CapabilitySet::SETGID;
        let kept = kept & capabilities(None)?.permitted;
        set_capabilities(
            None,
            CapabilitySets { effective: kept, permitted: kept, inheritable: CapabilitySet::empty() },
        )?;
        self.ruleset.restrict_self().map_err(io::Error::other)?;
        if !self.has_network {
            seccompiler::apply_filter(&network_filter().map_err(io::Error::other)?)
                .map_err(io::Error::other)?;
        }
        Ok(())
    }
}
