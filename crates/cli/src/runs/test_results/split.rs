//! `tests split`, for a job that calls this binary rather than the script on its `PATH`, and for trying a job's commands manually.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use clap::Args;
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note};
use escapement_domain::workflows::split::COUNT_VARIABLE;
use escapement_service::runs::test_results::SPLIT_SCRIPT_VARIABLE;

const EXAMPLES: &str = "Examples:
  git ls-files 'tests/test_*.py' | escapement tests split | xargs -r pytest --junitxml report.xml
  escapement tests split cases.txt

In a step with `split`, it is on the PATH and needs no token. Elsewhere it prints every name.";

/// The arguments of `tests split`.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct SplitCommand {
    /// Files with one name in each line, instead of the standard input
    #[arg(value_name = "LIST", default_value = "-", hide_default_value = true)]
    lists: Vec<PathBuf>,
}

impl SplitCommand {
    pub(crate) fn run(&self, screen: &mut Screen<'_>) -> Result<(), Failure> {
        if let Some(script) = std::env::var_os(SPLIT_SCRIPT_VARIABLE) {
            let error = Command::new("/bin/sh").arg(script).args(["tests", "split"]).args(&self.lists).exec();
            return Err(Failure::stopped(format!("cannot start /bin/sh: {error}")));
        }
        if std::env::var_os(COUNT_VARIABLE).is_some() {
            return Err(Failure::stopped(format!(
                "this shard has no {SPLIT_SCRIPT_VARIABLE}, so its part is unknown"
            ))
            .advise(
                "keep that variable, or on Kubernetes pass {{matrix.shard}} to the runner's own option",
            ));
        }

        let mut names = String::new();
        for path in &self.lists {
            let list = if path.as_os_str() == "-" {
                io::read_to_string(io::stdin())
            } else {
                std::fs::read_to_string(path)
            };
            let list =
                list.map_err(|error| Failure::stopped(format!("cannot read {}: {error}", path.display())))?;
            for name in list.lines().map(str::trim).filter(|name| !name.is_empty()) {
                names.extend([name, "\n"]);
            }
        }
        if names.is_empty() {
            return Err(
                Failure::stopped("the list of tests is empty").advise("check the command that writes it")
            );
        }

        note("this is not a step with `split`, so every name is printed");
        Ok(screen.out.write_all(names.as_bytes())?)
    }
}
