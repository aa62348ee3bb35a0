//! `steps`: lists and prints the standard steps.

use clap::Args;
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_formats::json::{shown, suggestion};
use escapement_task_files::tasks::{standard_step, standard_steps};

const EXAMPLES: &str = "\
Examples:
  escapement steps
  escapement steps ssh > steps/ssh.yaml";

/// List the standard steps that a task can use, or print the file of one
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(super) struct StepsCommand {
    /// The step to print, with its inputs and any script
    name: Option<String>,
}

impl StepsCommand {
    pub(super) fn run(&self, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let Some(name) = &self.name else {
            for step in standard_steps() {
                let summary = step.description().lines().next().unwrap_or_default();
                screen.line(&format!("{:8}{summary}", step.name))?;
            }
            return Ok(());
        };

        let step = standard_step(name).ok_or_else(|| {
            let names = Vec::from_iter(standard_steps().iter().map(|step| step.name));
            Failure::Usage(format!(
                "there is no standard step `{}`; {}",
                shown(name),
                suggestion(name, &names)
            ))
        })?;
        screen.text(step.text)
    }
}
