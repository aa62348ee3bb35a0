//! `legal-hold`: exempts history from retention.

use clap::Subcommand;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note, short_time};
use escapement_client::table::{Narrow, Table};
use escapement_client::zone::Zone;
use escapement_responses::audit::legal_hold::LegalHold;
use escapement_service::insight::audit::legal_hold_input::WantedLegalHold;

use crate::context::completion::task_names;
use crate::context::listing::ListOptions;
use crate::context::task_ref::{TaskRef, find_any};

const PLACE_EXAMPLES: &str = "Examples:
  escapement legal-hold place case-17 --reason \"case 2026-17\"
  escapement legal-hold place payroll --task payroll --reason \"audit of 2026\"

While a hold exists, no node prunes the events, executions and captured output that it covers, regardless of keep_events, keep_executions and keep_output. Placing and releasing a hold are recorded in the audit log.";

/// Commands on legal holds.
#[derive(Debug, Subcommand)]
pub(crate) enum LegalHoldCommand {
    /// Place a legal hold: exempt the history of the tenant, or of one task, from retention
    #[command(after_long_help = PLACE_EXAMPLES)]
    Place {
        /// The hold's name: letters, digits, `-`, `_` and `.`
        #[arg(value_name = "NAME")]
        name: String,
        /// Only the history of this task: its name, its id, or a unique part of the id
        #[arg(long, value_name = "TASK", add = task_names())]
        task: Option<TaskRef>,
        /// The reason, for the record
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// List legal holds
    List(ListOptions),
    /// Release a legal hold, so that retention applies again
    Release {
        /// The hold's name
        #[arg(value_name = "NAME")]
        name: String,
    },
}

impl LegalHoldCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Place { name, task, reason } => {
                let hold = WantedLegalHold { task_id: find_any(task.as_ref(), client).await?, reason };
                let request = Request::put(["api", "legal-holds", &name]).with_fresh_key()?.json(&hold)?;
                screen.response(&client.execute(&request).await?, |hold: &LegalHold, _| {
                    format!("placed legal hold {} on {}\n", hold.name, scope(hold))
                })
            }
            Self::List(options) => {
                screen.list(&client.execute(&options.request("legal-holds")).await?, table)
            }
            Self::Release { name } => {
                client.execute(&Request::delete(["api", "legal-holds", &name]).with_fresh_key()?).await?;
                note(&format!("released legal hold {name}"));
                Ok(())
            }
        }
    }
}

/// Describes what a hold covers.
fn scope(hold: &LegalHold) -> String {
    match (&hold.task_name, &hold.task_id) {
        (Some(name), _) => format!("task {name}"),
        (None, Some(id)) => format!("task {id} (deleted)"),
        (None, None) => "the whole tenant".into(),
    }
}

fn table(holds: &[LegalHold], zone: Zone) -> String {
    if holds.is_empty() {
        return "no legal holds; place one with `escapement legal-hold place NAME --reason TEXT`\n".into();
    }
    let placed = format!("SINCE ({})", zone.name());
    let mut table = Table::new(["NAME", "SCOPE", "REASON", &placed, "BY"]).narrowing(&[
        Narrow::Below("REASON"),
        Narrow::Hide("BY"),
        Narrow::Below("SCOPE"),
    ]);
    for hold in holds {
        table.row([
            hold.name.clone(),
            scope(hold),
            hold.reason.clone(),
            short_time(&hold.placed_at, zone),
            hold.placed_by.clone(),
        ]);
    }
    table.to_string()
}
