//! `tenant`: deleting one for good.

use std::io::{self, IsTerminal as _, Write as _};

use clap::Subcommand;
use serde_json::Value;

use super::client::{Client, Request};
use super::failure::Failure;
use super::screen::note;

const DELETE_EXAMPLES: &str = "\
Examples:
  escapement tenant delete globex
  escapement tenant delete globex --yes

Its tasks, executions, settings, secrets, API keys and history are gone for good; what runs is killed. What proves its chain of events stays. \
Backups that were taken before still have all of it.";

/// Tenants in one answer.
const PAGE: u32 = 1_000;

/// Commands on tenants.
#[derive(Debug, Subcommand)]
pub(super) enum TenantCommand {
    /// Permanently delete a tenant and all its data
    #[command(after_long_help = DELETE_EXAMPLES)]
    Delete {
        /// The tenant's name, as it appears in tokens
        #[arg(value_name = "TENANT")]
        tenant: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}

impl TenantCommand {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let Self::Delete { tenant, yes } = self;
        let used = used(client, &tenant).await?;
        let count = |what: &str| used[what].as_u64().unwrap_or_default();
        note(&format!(
            "{tenant} has: tasks {}, open executions {}",
            count("tasks"),
            count("open_executions")
        ));
        if !yes {
            agree(&tenant)?;
        }
        client.ask(&Request::delete(["api", "tenants", &tenant]).keyed()?).await?;
        note(&format!("{tenant} is deleted"));
        Ok(())
    }
}

/// What a tenant has.
async fn used(client: &Client, tenant: &str) -> Result<Value, Failure> {
    let mut cursor = None;
    loop {
        let request = Request::get(["api", "quotas"]).query("limit", Some(PAGE)).query("cursor", cursor);
        let mut page = client.ask(&request).await?.json()?;
        let items = page["items"].as_array_mut().into_iter().flatten();
        if let Some(found) = items.into_iter().find(|item| item["tenant"] == tenant) {
            return Ok(found["used"].take());
        }
        cursor = page["next_cursor"].as_str().map(str::to_owned);
        if cursor.is_none() {
            return Err(Failure::stopped(format!(
                "there is no tenant `{tenant}`, or it takes a cluster-admin"
            )));
        }
    }
}

/// Asks for the name again.
fn agree(tenant: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::stopped("nobody is there to ask whether it is to go for good")
            .advise("add --yes if you are sure"));
    }
    let mut errors = io::stderr();
    write!(errors, "All of it goes for good. Write the name of the tenant to delete it: ")?;
    errors.flush()?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    if answer.trim() == tenant { Ok(()) } else { Err(Failure::stopped("nothing was changed")) }
}
