//! `agent`: manages agents and their join tokens.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use escapement_base::collecting::CollectTree as _;
use escapement_boxed::boxed;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, exact_time, note, pairs, short_time};
use escapement_client::table::{Narrow, Sheet, Table};
use escapement_client::zone::Zone;
use escapement_responses::agents::{Agent, JoinToken, NewJoinToken};
use escapement_service::monitoring::alerts::HostRule;
use escapement_service::workers::agents::input::WantedAgentLabels;
use serde_json::json;

use super::drain::{AgentSelection, DrainOptions};
use crate::context::listing::ListOptions;
use crate::context::parameters::parse_pair;

const TOKEN_EXAMPLES: &str = "Examples:
  escapement agent token --label role=web --expires 1h --uses 50
  escapement agent token --name db-1

The token is shown once, also with --quiet. It fixes the tenant and the labels of the agents that join with it. A name that another agent had, or that a task selects, needs a token with that name. An agent needs it only for its first start.";

const LABEL_EXAMPLES: &str = "Examples:
  escapement agent label web-1 role=web zone=b
  escapement agent label web-1 --remove zone

Other labels are kept. Labels decide which tasks, and so which secrets, an agent receives.";

/// The commands that call a node as a user.
#[derive(Debug, Subcommand)]
pub enum ManageCommand {
    /// Create a join token and print it
    #[command(after_long_help = TOKEN_EXAMPLES)]
    Token {
        /// A label of the agents that join with it; can be repeated
        #[arg(long = "label", value_name = "NAME=VALUE", value_parser = parse_pair)]
        labels: Vec<(String, String)>,
        /// How long the token is valid
        #[arg(long, value_name = "DURATION", default_value = "1h")]
        expires: String,
        /// A name that they may have; can be repeated [default: any that no agent had and no task selects]
        #[arg(long = "name", value_name = "NAME", value_delimiter = ',')]
        names: Vec<String>,
        /// How many agents may join with it [default: the number of names, or 1]
        #[arg(long, value_name = "COUNT")]
        uses: Option<u32>,
    },
    /// List the join tokens that are still valid
    Tokens(ListOptions),
    /// Revoke a join token; agents that have joined with it stay
    RevokeToken {
        /// The token's id, as `agent tokens` shows it
        #[arg(value_name = "ID")]
        id: String,
    },
    /// List agents, and the nodes that are hosts
    List(ListOptions),
    /// Show an agent's labels, facts, attempts, tasks and latest executions
    Show(AgentName),
    /// Let agents finish their attempts, and give them no new ones
    Drain(DrainOptions),
    /// Give drained agents attempts again
    Undrain(AgentSelection),
    /// Set or remove labels of an agent
    #[command(after_long_help = LABEL_EXAMPLES)]
    Label(LabelChange),
    /// Revoke an agent's key
    Revoke(AgentName),
}

/// Names an agent.
#[derive(Debug, Args)]
pub(crate) struct AgentName {
    /// The agent's name
    #[arg(value_name = "NAME")]
    name: String,
}

/// A change to the labels of an agent.
#[derive(Debug, Args)]
pub(crate) struct LabelChange {
    /// The agent's name
    #[arg(value_name = "NAME")]
    name: String,
    /// The labels to set
    #[arg(value_name = "LABEL=VALUE", value_parser = parse_pair, required_unless_present = "remove")]
    labels: Vec<(String, String)>,
    /// A label to remove; can be repeated
    #[arg(long, value_name = "LABEL")]
    remove: Vec<String>,
}

impl ManageCommand {
    #[boxed(?Send)]
    pub async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Token { labels, expires, names, uses } => {
                let labels: BTreeMap<_, _> = labels.into_iter().collect_tree();
                let names = (!names.is_empty()).then_some(names);
                let body = json!({ "labels": labels, "expires": expires, "uses": uses, "names": names });
                let response =
                    client.execute(&Request::post(["api", "agent-tokens"]).body(body.to_string())).await?;
                let NewJoinToken { details, token, .. } = response.parse()?;
                let users = if details.uses == 1 {
                    "one agent".to_owned()
                } else {
                    format!("{} agents", details.uses)
                };
                note(&format!(
                    "this token is shown once; {users} can join with it (--uses) until {}: pass it to `escapement agent run --join`",
                    short_time(&details.expires_at, screen.zone)
                ));
                if screen.style.is_terse {
                    screen.line(&token)
                } else {
                    screen.confirmation(&response, &token)
                }
            }
            Self::Tokens(options) => {
                screen.list(&client.execute(&options.request("agent-tokens")).await?, token_table)
            }
            Self::RevokeToken { id } => {
                client.execute(&Request::delete(["api", "agent-tokens", &id]).with_fresh_key()?).await?;
                note(&format!("revoked join token {id}"));
                Ok(())
            }
            Self::List(options) => screen.list(&client.execute(&options.request("agents")).await?, table),
            Self::Show(AgentName { name }) => {
                let response = client.execute(&Request::get(["api", "agents", &name])).await?;
                screen.response(&response, details)?;
                super::host_work::show(&name, client, screen).await
            }
            Self::Drain(options) => options.agents.change(Some(&options), client, screen).await,
            Self::Undrain(agents) => agents.change(None, client, screen).await,
            Self::Label(change) => change.run(client, screen).await,
            Self::Revoke(AgentName { name }) => {
                client.execute(&Request::delete(["api", "agents", &name]).with_fresh_key()?).await?;
                note(&format!("revoked agent {name}"));
                note("if it is disconnected, its jobs and offline schedules continue until it reconnects");
                Ok(())
            }
        }
    }
}

impl LabelChange {
    async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let name = self.name;
        let present: Agent = client.execute(&Request::get(["api", "agents", &name])).await?.parse()?;
        let mut labels = present.labels;
        for label in &self.remove {
            if labels.remove(label).is_none() {
                note(&format!("warning: agent {name} has no label {label}"));
            }
        }
        labels.extend(self.labels);
        let request = Request::put(["api", "agents", &name, "labels"])
            .with_fresh_key()?
            .json(&WantedAgentLabels { labels })?;
        screen.response(&client.execute(&request).await?, |agent: &Agent, _| {
            format!("labels of agent {name}: {}\n", listed(&agent.labels))
        })
    }
}

fn listed(labels: &BTreeMap<String, String>) -> String {
    if labels.is_empty() { "-".into() } else { pairs(labels).join(", ") }
}

/// The condition, which would otherwise hide that a drained agent is offline, or that an agent has stopped.
fn condition(agent: &Agent) -> String {
    let condition = match agent.condition.as_str() {
        "drained" if !agent.online => "drained, offline",
        "online" if agent.slots == 0 => "stopped",
        other => other,
    };
    Vec::from_iter([condition].into_iter().chain(agent.problems.keys().map(String::as_str))).join(", ")
}

fn details(agent: &Agent, zone: Zone) -> String {
    let mut sheet = Sheet::default();
    sheet.line("name", &agent.name);
    sheet.line("condition", condition(agent));
    if let Some(until) = &agent.drained_until {
        sheet.line("drained until", exact_time(until, zone));
    }
    if let Some(reason) = &agent.drain_reason {
        sheet.line("reason", reason);
    }
    for (kind, detail) in &agent.problems {
        sheet.line(kind, detail);
    }
    sheet.line(
        if agent.online { "online since" } else { "offline since" },
        exact_time(&agent.changed_at, zone),
    );
    sheet.line("joined", exact_time(&agent.joined_at, zone));
    sheet.line("labels", listed(&agent.labels));
    sheet.line("facts", pairs(&agent.facts).join(", "));
    sheet.line(
        "programs",
        agent.programs.as_ref().map_or_else(|| "any".into(), |programs| programs.join(", ")),
    );
    sheet.line("images", agent.images.join(", "));
    sheet.line("HTTP calls", if agent.http { "allowed" } else { "not allowed" });
    sheet.line("slots", format!("{} of {} in use", agent.running, agent.slots));
    for (name, value) in ["load", "free memory", "free disk"].into_iter().zip(resources(agent)) {
        sheet.line(name, value.unwrap_or_default());
    }
    for attempt in &agent.attempts {
        sheet.line(if attempt.unreachable { "unreachable" } else { "running" }, &attempt.execution_id);
    }
    sheet.to_string()
}

/// The load, the free memory and the free disk space.
fn resources(agent: &Agent) -> [Option<String>; 3] {
    let size = |bytes: Option<u64>| bytes.map(HostRule::size);
    [agent.load.map(|load| format!("{load:.2}")), size(agent.memory_free_bytes), size(agent.disk_free_bytes)]
}

fn table(agents: &[Agent], zone: Zone) -> String {
    if agents.is_empty() {
        return "no agents; create a join token with `escapement agent token`\n".into();
    }
    let since = format!("SINCE ({})", zone.name());
    let mut table =
        Table::new(["NAME", "CONDITION", "RUNNING", "LABELS", &since, ">LOAD", ">FREE MEMORY", ">FREE DISK"])
            .narrowing(&[
                Narrow::NoYear("SINCE"),
                Narrow::Below("LABELS"),
                Narrow::Hide("FREE MEMORY"),
                Narrow::Hide("LOAD"),
                Narrow::Hide("FREE DISK"),
            ]);
    for agent in agents {
        let [load, memory, disk] = resources(agent).map(|value| value.unwrap_or_else(|| "-".into()));
        table.row([
            agent.name.clone(),
            condition(agent),
            if agent.slots == 0 {
                agent.running.to_string()
            } else {
                format!("{}/{}", agent.running, agent.slots)
            },
            listed(&agent.labels),
            short_time(&agent.changed_at, zone),
            load,
            memory,
            disk,
        ]);
    }
    table.to_string()
}

fn token_table(tokens: &[JoinToken], zone: Zone) -> String {
    if tokens.is_empty() {
        return "no join tokens; create one with `escapement agent token`\n".into();
    }
    let expires = format!("EXPIRES ({})", zone.name());
    let mut table = Table::new(["ID", "USES LEFT", "LABELS", &expires, "NAMES"])
        .narrowing(&[Narrow::Below("NAMES"), Narrow::Below("LABELS")]);
    for token in tokens {
        table.row([
            token.id.clone(),
            token.uses.to_string(),
            listed(&token.labels),
            short_time(&token.expires_at, zone),
            if token.names.is_empty() { "-".into() } else { token.names.join(", ") },
        ]);
    }
    table.to_string()
}
