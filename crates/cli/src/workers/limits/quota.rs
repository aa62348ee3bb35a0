//! `quota`: per-tenant resource limits.

use std::fmt::Display;

use clap::{Args, Subcommand};
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, byte_size, note, or_dash};
use escapement_client::table::Table;
use escapement_client::zone::Zone;
use escapement_responses::limits::quota::Quota;
use serde_json::json;

use super::memory::size_value;
use crate::context::listing::ListOptions;

const PUT_EXAMPLES: &str = "Examples:
  escapement quota put acme --tasks 1000 --fires-per-minute 600 --open-executions 5000
  escapement quota put acme --stored-bytes 10GiB

Omitted limits are unlimited. Executions over --fires-per-minute start in the next minute. Occurrences over --open-executions are skipped with that reason. Requests that would exceed the quota with more tasks or executions are rejected.";

/// Commands on quotas.
#[derive(Debug, Subcommand)]
pub(crate) enum QuotaCommand {
    /// Set or replace a tenant's quota
    #[command(after_long_help = PUT_EXAMPLES)]
    Put {
        /// The tenant's name, as it appears in tokens
        #[arg(value_name = "TENANT")]
        tenant: String,
        #[command(flatten)]
        bounds: Bounds,
    },
    /// List quotas and their usage
    List(ListOptions),
    /// Show the memory that tenants hold, or change its limits
    #[command(after_long_help = super::memory::EXAMPLES)]
    Memory(super::memory::MemoryOptions),
    /// Delete a tenant's quota
    Delete {
        /// The tenant's name, as it appears in tokens
        #[arg(value_name = "TENANT")]
        tenant: String,
    },
}

/// A tenant's limits.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Bounds {
    /// Maximum number of tasks
    #[arg(long, value_name = "N")]
    tasks: Option<u32>,
    /// Maximum number of executions started per minute
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    fires_per_minute: Option<u32>,
    /// Maximum number of unfinished executions
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    open_executions: Option<u32>,
    /// Maximum size of the tenant's events and uploaded files on each node, such as 500MiB or 10GB
    #[arg(long, value_name = "SIZE")]
    stored_bytes: Option<String>,
}

impl QuotaCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Put { tenant, bounds } => {
                let Bounds { tasks, fires_per_minute, open_executions, stored_bytes } = bounds;
                let body = json!({
                    "tasks": tasks,
                    "fires_per_minute": fires_per_minute,
                    "open_executions": open_executions,
                    "stored_bytes": stored_bytes.as_deref().map(size_value),
                });
                let request = Request::put(["api", "quotas", &tenant]).with_fresh_key()?.json(&body)?;
                screen.response(&client.execute(&request).await?, |quota: &Quota, zone| {
                    table(std::slice::from_ref(quota), zone)
                })
            }
            Self::List(options) => screen.list(&client.execute(&options.request("quotas")).await?, table),
            Self::Memory(options) => options.run(client, screen).await,
            Self::Delete { tenant } => {
                client.execute(&Request::delete(["api", "quotas", &tenant]).with_fresh_key()?).await?;
                note(&format!("deleted the quota of {tenant}"));
                Ok(())
            }
        }
    }
}

fn table(quotas: &[Quota], _: Zone) -> String {
    if quotas.is_empty() {
        return "no quotas; a cluster-admin sets them with `escapement quota put TENANT --tasks N`\n".into();
    }
    let mut table = Table::new(["TENANT", ">TASKS", ">FIRES/MINUTE", ">OPEN EXECUTIONS", ">STORED BYTES"]);
    for Quota { tenant, bounds, used } in quotas {
        table.row([
            tenant.clone(),
            usage(used.tasks, bounds.tasks),
            usage(or_dash(&used.fires_this_minute), bounds.fires_per_minute),
            usage(used.open_executions, bounds.open_executions),
            usage(byte_size(used.stored_bytes), bounds.stored_bytes.map(byte_size)),
        ]);
    }
    table.to_string()
}

fn usage(used: impl Display, limit: Option<impl Display>) -> String {
    limit.map_or_else(|| used.to_string(), |limit| format!("{used} of {limit}"))
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;
    use escapement_client::fixtures::read;

    use super::*;

    #[test]
    fn a_list_shows_usage_against_limits() {
        let used = json!({ "tasks": 12, "fires_this_minute": 3, "open_executions": 0, "stored_bytes": 4700 });
        let acme = json!({ "tenant": "acme", "tasks": 100, "fires_per_minute": 60, "open_executions": null,
                           "stored_bytes": 10_485_760, "used": used });
        let expected = "\
TENANT      TASKS  FIRES/MINUTE  OPEN EXECUTIONS       STORED BYTES
acme    12 of 100       3 of 60                0  4.5 KiB of 10 MiB
";
        assert_eq!(table(&[read(acme)], Zone(Tz::UTC)), expected);
        assert!(table(&[], Zone(Tz::UTC)).contains("escapement quota put"));
    }
}
