//! `quota memory`: the memory that tenants hold, and its limits.

use clap::Args;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_client::table::{Table, visible};
use escapement_client::zone::Zone;
use escapement_domain::tenants::memory::{MemoryUsage, in_mebibytes};
use escapement_responses::limits::memory::MemoryStatus;
use serde_json::{Value, json};

pub(crate) const PATH: [&str; 3] = ["api", "cluster", "memory"];

pub(super) const EXAMPLES: &str = "Examples:
  escapement quota memory
  escapement quota memory --enforce
  escapement quota memory --cluster-bytes 8GiB --tenant-bytes auto

At an enforced limit, new work is rejected and occurrences are skipped, while accepted work goes on. Omitted options keep their values. Changes require the cluster-admin role.";

/// Changes of the memory settings.
#[derive(Debug, Args)]
pub(crate) struct MemoryOptions {
    /// Refuse new work at a limit
    #[arg(long)]
    enforce: bool,
    /// Only warn at a limit
    #[arg(long, conflicts_with = "enforce")]
    warn_only: bool,
    /// The limit of all tenants together, or `auto` for 30 % of the smallest node's memory
    #[arg(long, value_name = "SIZE")]
    cluster_bytes: Option<String>,
    /// The limit of each tenant, or `auto` for 75 % of the cluster's limit
    #[arg(long, value_name = "SIZE")]
    tenant_bytes: Option<String>,
}

impl MemoryOptions {
    pub(super) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let mut response = client.execute(&Request::get(PATH)).await?;
        if self.enforce || self.warn_only || self.cluster_bytes.is_some() || self.tenant_bytes.is_some() {
            let current: MemoryStatus = response.parse()?;
            let body = json!({
                "enforced": self.enforce || current.enforced && !self.warn_only,
                "cluster_bytes": size(self.cluster_bytes.as_deref(), current.configured_cluster_bytes),
                "tenant_bytes": size(self.tenant_bytes.as_deref(), current.configured_tenant_bytes),
            });
            response = client.execute(&Request::put(PATH).with_fresh_key()?.json(&body)?).await?;
        }
        screen.response(&response, table)
    }
}

/// The node validates a size with a unit.
pub(super) fn size_value(text: &str) -> Value {
    text.parse::<u64>().map_or_else(|_| text.into(), Value::from)
}

fn size(option: Option<&str>, current: Option<u64>) -> Value {
    match option {
        None => current.into(),
        Some("auto") => Value::Null,
        Some(text) => size_value(text),
    }
}

fn usage(used: u64, limit: Option<u64>) -> String {
    in_mebibytes(used) + &limit.map(|limit| format!(" of {}", in_mebibytes(limit))).unwrap_or_default()
}

/// One line about the largest visible account, and all tenants together.
pub(crate) fn summary(memory: &MemoryStatus) -> String {
    let mut line = "memory: ".to_owned();
    if let Some(largest) = memory.accounts.first() {
        line += &format!(
            "{} holds {}, ",
            visible(&largest.tenant),
            usage(largest.used_bytes, memory.tenant_bytes)
        );
    }
    let mode = if memory.enforced { "" } else { "; the limits are not enforced" };
    format!("{line}all tenants {}{mode}\n", usage(memory.used_bytes, memory.cluster_bytes))
}

fn table(memory: &MemoryStatus, _: Zone) -> String {
    let mut table = Table::new(["TENANT", ">USED", ">TASKS", ">EXECUTIONS", ">TIMERS", ">RUNS", ">REQUESTS"]);
    for account in &memory.accounts {
        let cell = |(kind, _)| in_mebibytes(account.kinds.get(kind).copied().unwrap_or(0));
        let [tasks, executions, timers, runs, requests] = MemoryUsage::default().by_kind().map(cell);
        let used = usage(account.used_bytes, memory.tenant_bytes);
        table.row([account.tenant.clone(), used, tasks, executions, timers, runs, requests]);
    }
    format!("{}\n{table}", summary(memory))
}
