//! Serves `escapement tests quarantined` to a running program.
//!
//! Every response is written before the program starts, and the script only prints one. It reports its call through a
//! named pipe, because the selection decides which cases a retry must repeat.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use escapement_domain::tasks::action::Action;
use rustix::fs::{CWD, Mode, OFlags, mkfifoat};

use super::runner_arguments::{Runner, write_plugin};
use crate::junit::{Expectations, Selection};

/// Whether an action names the command.
#[must_use]
pub fn names_command(action: &Action) -> bool {
    crate::junit::commands_of(action).contains("escapement tests quarantined --")
}

/// The pipe through which the script reports its calls.
pub(super) struct Calls(File);

impl Calls {
    /// Writes the responses into `directory`, which the program sees as `seen_as`.
    pub(super) fn prepare(directory: &Path, seen_as: &Path, expectations: &Expectations) -> io::Result<Self> {
        let write = |name: &str, text: &str| {
            fs::write(directory.join(name), text)?;
            fs::set_permissions(directory.join(name), Permissions::from_mode(0o644))
        };
        write_plugin(&expectations.quarantined, &write)?;

        let known = Vec::from_iter(expectations.expected.iter().map(String::as_str));
        for (name, runner) in Runner::ALL {
            for (mode, is_only) in [("without", false), ("only", true)] {
                let arguments = runner.arguments(&expectations.quarantined, &known, is_only, seen_as);
                write(&format!("{mode}-{name}"), &arguments.lines)?;
                write(&format!("{mode}-{name}.warnings"), &arguments.warnings)?;
            }
        }

        let path = directory.join("calls");
        mkfifoat(CWD, &path, Mode::RUSR)?;
        fs::set_permissions(&path, Permissions::from_mode(0o622))?;
        Ok(Self(
            rustix::fs::open(path, OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?.into(),
        ))
    }

    /// What the program has asked for, if anything.
    pub(super) fn selection(mut self) -> Option<Selection> {
        let mut calls = [0; 1_024];
        let length = self.0.read(&mut calls).unwrap_or(0);
        match String::from_utf8_lossy(&calls[..length]) {
            calls if calls.contains("without") => Some(Selection::WithoutQuarantined),
            calls => calls.contains("only").then_some(Selection::OnlyQuarantined),
        }
    }
}
