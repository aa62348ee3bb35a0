//! `schema`: the JSON Schema that lets editors complete and validate task files.

use clap::Args;
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_http::tasks_schema;

const EXAMPLES: &str = "\
Examples:
  escapement schema > tasks.schema.json
To enable validation in an editor with a YAML language server, start the file with:
  # yaml-language-server: $schema=tasks.schema.json";

/// Print the JSON Schema of task files, for editors
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(super) struct SchemaCommand;

impl SchemaCommand {
    pub(super) fn run(&self, screen: &mut Screen<'_>) -> Result<(), Failure> {
        screen.line(&format!("{:#}", tasks_schema()))
    }
}
