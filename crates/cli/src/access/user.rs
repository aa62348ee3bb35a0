//! `user`: disables and enables users and service accounts.

use clap::Subcommand;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note, short_time};
use escapement_client::table::Table;
use escapement_client::zone::Zone;
use escapement_responses::access::DisabledUser;
use escapement_service::access::input::UserToDisable;

use crate::arguments::listing::ListOptions;

const DISABLE_EXAMPLES: &str = "Examples:
  escapement user disable ada

The user's tokens are rejected, and occurrences of the tasks they own are skipped with a reason, until `escapement user enable ada`. Executions that are already queued still run. Manual starts, retries and backfills are rejected.";

/// Commands on users.
#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Disable a user: refuse their tokens and stop running their tasks
    #[command(after_long_help = DISABLE_EXAMPLES)]
    Disable {
        /// The `sub` claim of the user's tokens
        #[arg(value_name = "SUBJECT")]
        subject: String,
    },
    /// Enable a disabled user
    Enable {
        /// The `sub` claim of the user's tokens
        #[arg(value_name = "SUBJECT")]
        subject: String,
    },
    /// List disabled users
    Disabled(ListOptions),
}

impl UserCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Disable { subject } => {
                let body = UserToDisable { subject };
                client
                    .execute(&Request::post(["api", "disabled-users"]).with_fresh_key()?.json(&body)?)
                    .await?;
                note(&format!("disabled {}", body.subject));
                Ok(())
            }
            Self::Enable { subject } => {
                client
                    .execute(&Request::delete(["api", "disabled-users", &subject]).with_fresh_key()?)
                    .await?;
                note(&format!("enabled {subject}"));
                Ok(())
            }
            Self::Disabled(options) => {
                screen.list(&client.execute(&options.request("disabled-users")).await?, table)
            }
        }
    }
}

fn table(users: &[DisabledUser], zone: Zone) -> String {
    if users.is_empty() {
        return "no disabled users\n".into();
    }
    let since = format!("SINCE ({})", zone.name());
    let mut table = Table::new(["SUBJECT", &since, "BY"]);
    for user in users {
        table.row([user.subject.clone(), short_time(&user.disabled_at, zone), user.disabled_by.clone()]);
    }
    table.to_string()
}
