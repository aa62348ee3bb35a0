//! Confines a program: its files with Landlock, and with seccomp whatever the kernel's Landlock does not cover.
//!
//! Invariants: a program runs under the whole sandbox, or not at all. A private path is outside the sandbox, even if a
//! directory that contains it is listed.

mod filters;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use landlock::{
    ABI, Access as _, AccessFs, BitFlags, CompatLevel, Compatible as _, PathBeneath, Ruleset,
    RulesetAttr as _, RulesetCreated, RulesetCreatedAttr as _, RulesetError, Scope,
};
use rustix::fs::{Mode, OFlags};
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};
use seccompiler::BpfProgram;

use super::{Launch, SELF_EXE};
use crate::file_rules::{Sandbox, is_within, resolved};

/// The versions of Landlock, best first. The third confines truncation (Linux 6.2), and the second allows renames
/// between directories (5.19).
const VERSIONS: [ABI; 3] = [ABI::V3, ABI::V2, ABI::V1];
/// Devices that hold no data, and that most programs expect.
const DEVICES: [&str; 5] = ["/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"];
/// Often a link into `/run`.
const RESOLVER_FILE: &str = "/etc/resolv.conf";
/// What a built-in step reads of the system: its libraries, the names of hosts, and the certificates of authorities.
const BUILT_IN_STEP_PATHS: [&str; 13] = [
    "/lib",
    "/lib64",
    "/usr/lib",
    "/usr/lib64",
    "/etc/ld.so.cache",
    "/etc/hosts",
    "/etc/nsswitch.conf",
    "/etc/ssl/cert.pem",
    "/etc/ssl/certs",
    "/etc/pki/ca-trust/extracted",
    "/etc/pki/tls/certs",
    "/usr/share/ca-certificates",
    "/usr/local/share/ca-certificates",
];

/// Returns why this machine cannot enforce a sandbox.
pub(crate) fn check_sandbox_support(sandbox: &Sandbox) -> Result<(), String> {
    Confinement::for_this_kernel(sandbox).map(drop).map_err(|error| error.to_string())
}

fn handling(abi: ABI) -> Result<Ruleset, RulesetError> {
    Ruleset::default().set_compatibility(CompatLevel::HardRequirement).handle_access(AccessFs::from_all(abi))
}

fn empty_ruleset(abi: ABI) -> Result<RulesetCreated, RulesetError> {
    handling(abi)?
        // Newer kernels also keep a program from signalling the node.
        .set_compatibility(CompatLevel::BestEffort)
        .scope(Scope::Signal | Scope::AbstractUnixSocket)?
        .set_compatibility(CompatLevel::HardRequirement)
        .create()
}

/// A sandbox that is not in effect yet.
pub(super) struct Confinement {
    ruleset: RulesetCreated,
    abi: ABI,
    filters: Vec<BpfProgram>,
}

impl Confinement {
    fn new(abi: ABI, has_network: bool) -> io::Result<Self> {
        let ruleset = empty_ruleset(abi).map_err(io::Error::other)?;
        let filters = filters::filters(abi, has_network).map_err(io::Error::other)?;
        Ok(Self { ruleset, abi, filters })
    }

    fn for_this_kernel(sandbox: &Sandbox) -> io::Result<Self> {
        let missing = "it needs Linux 5.15 or later, with Landlock enabled and allowed to this process";
        let abi = VERSIONS.into_iter().find(|abi| handling(*abi).is_ok());
        Self::new(abi.ok_or_else(|| io::Error::other(missing))?, sandbox.network)
    }

    /// Opens the listed paths. Call it as the node's user, who can see where the private paths are.
    pub(super) fn prepare(launch: &Launch, sandbox: &Sandbox) -> io::Result<Self> {
        let mut confinement = Self::for_this_kernel(sandbox)?;
        if let Some(chosen) = launch.chosen_directory.as_ref().and_then(|chosen| chosen.canonicalize().ok())
            && !is_within(&chosen, sandbox.paths().chain([&launch.directory]))
        {
            return Err(io::Error::other(format!(
                "execution.sandbox of this host does not list the directory {}",
                chosen.display()
            )));
        }
        let read = AccessFs::from_read(confinement.abi);
        let write = AccessFs::from_all(confinement.abi);
        let private = resolved(&launch.files.private);
        for (paths, access) in [(&sandbox.read, read), (&sandbox.write, write)] {
            resolved(paths).iter().try_for_each(|path| confinement.allow_around(path, access, &private))?;
        }
        let program = Some(Path::new(&launch.program)).filter(|program| program.is_file());
        let mut needed = Vec::from_iter(sandbox.network.then_some(Path::new(RESOLVER_FILE)));
        if launch.is_built_in_step {
            // After an upgrade, no path leads to the running file.
            let own = rustix::fs::open(SELF_EXE, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
            confinement.allow_open(own.into(), read)?;
            needed.extend(BUILT_IN_STEP_PATHS.map(Path::new));
        } else {
            needed.extend(program);
        }
        for path in needed {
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
        self.allow_open(file.into(), access)
    }

    fn allow_open(&mut self, file: File, access: BitFlags<AccessFs>) -> io::Result<()> {
        let access = match file.metadata()? {
            // A link is followed only if its target is allowed.
            found if found.is_symlink() => return Ok(()),
            found if found.is_dir() => access,
            _ => access & AccessFs::from_file(self.abi),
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
        for filter in &self.filters {
            seccompiler::apply_filter(filter).map_err(|error| {
                io::Error::other(format!(
                    "the kernel refuses the seccomp filter of execution.sandbox: {error}"
                ))
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
