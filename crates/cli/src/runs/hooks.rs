//! `hook`: manages inbound webhooks.

use std::path::PathBuf;

use clap::Subcommand;
use escapement_base::collecting::CollectTree as _;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note, pairs, short_time};
use escapement_client::table::{Narrow, Table, visible};
use escapement_client::zone::Zone;
use escapement_responses::hooks::Hook;
use escapement_service::runs::hooks::input::HookDefinition;

use crate::context::listing::ListOptions;
use crate::context::parameters::parse_assignment;
use crate::tasks::secret;

const PUT_EXAMPLES: &str = "Examples:
  escapement hook put github --verify github --event push --type push --secret-file secret.txt
  escapement hook put billing --verify stripe --event 'stripe.{type}' --secret-name stripe-signing
  escapement hook put deploy --verify none --event deploy

Prints the URL to give to the sender. An existing hook with this name is replaced. It keeps its URL, and its secret unless a new one is given.";

/// Commands on hooks.
#[derive(Debug, Subcommand)]
pub(crate) enum HookCommand {
    /// Create or replace a hook, and print its URL
    #[command(after_long_help = PUT_EXAMPLES)]
    Put {
        /// The hook's name: letters, digits, `-`, `_` and `.`
        #[arg(value_name = "NAME")]
        name: String,
        /// How the sender is authenticated; with `none`, by the URL alone
        #[arg(long, value_name = "SENDER", value_parser = ["github", "gitlab", "bitbucket", "slack", "stripe", "standard", "none"])]
        verify: String,
        /// The event to publish; `{type}` in it stands for the sender's event type
        #[arg(long, value_name = "NAME")]
        event: String,
        /// Publish only this event type of the sender; can be repeated
        #[arg(long = "type", value_name = "TYPE")]
        types: Vec<String>,
        /// A JSON Pointer to the field that names the person who caused a delivery, such as /sender/login
        #[arg(long, value_name = "POINTER")]
        sender: Option<String>,
        /// The subject of such a name, if it differs; can be repeated
        #[arg(long = "subject", value_name = "NAME=SUBJECT", value_parser = parse_assignment, requires = "sender")]
        subjects: Vec<(String, String)>,
        /// Read the sender's secret from this file, or from standard input with `-`
        #[arg(long, value_name = "FILE")]
        secret_file: Option<PathBuf>,
        /// Use the value of this stored secret (see `escapement secret put`)
        #[arg(long, value_name = "NAME", conflicts_with = "secret_file")]
        secret_name: Option<String>,
    },
    /// List hooks, without their URLs
    List(ListOptions),
    /// Show a hook and its URL
    Show {
        /// The hook's name
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// Give a hook a new URL, and revoke the old one
    Rotate {
        /// The hook's name
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// Delete a hook; its URL stops working
    Delete {
        /// The hook's name
        #[arg(value_name = "NAME")]
        name: String,
    },
}

impl HookCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let request = match self {
            Self::Put { name, verify, event, types, sender, subjects, secret_file, secret_name } => {
                let value = secret_file.map(|file| secret::value(Some(&file))).transpose()?;
                let secret = value.or_else(|| secret_name.map(|name| format!("{{{{secrets.{name}}}}}")));
                let hook = HookDefinition {
                    verify,
                    secret,
                    event,
                    types,
                    sender,
                    subjects: subjects.into_iter().collect_tree(),
                };
                Request::put(["api", "hooks", &name]).with_fresh_key()?.json(&hook)?
            }
            Self::Show { name } => Request::get(["api", "hooks", &name]),
            Self::Rotate { name } => Request::post(["api", "hooks", &name, "rotate"]).with_fresh_key()?,
            Self::List(options) => {
                return screen.list(&client.execute(&options.request("hooks")).await?, table);
            }
            Self::Delete { name } => {
                client.execute(&Request::delete(["api", "hooks", &name]).with_fresh_key()?).await?;
                note(&format!("deleted hook {name}"));
                return Ok(());
            }
        };
        screen.response(&client.execute(&request).await?, details)
    }
}

fn types(hook: &Hook) -> String {
    if hook.types.is_empty() { "all".into() } else { hook.types.join(", ") }
}

fn last_delivery(hook: &Hook, zone: Zone) -> String {
    hook.last_delivery_at.as_ref().map_or_else(|| "never".into(), |at| short_time(at, zone))
}

fn details(hook: &Hook, zone: Zone) -> String {
    let lines = [
        ("name", Some(hook.name.clone())),
        ("url", hook.url.clone()),
        ("verify", Some(hook.verify.clone())),
        ("secret", hook.secret.clone()),
        ("event", Some(hook.event.clone())),
        ("types", Some(types(hook))),
        ("sender", hook.sender.clone()),
        ("subjects", Some(pairs(&hook.subjects).join(", ")).filter(|subjects| !subjects.is_empty())),
        ("deliveries", Some(hook.deliveries.to_string())),
        ("last delivery", Some(last_delivery(hook, zone))),
        ("problem", hook.problem.clone()),
    ];
    let line = |(name, value): (&str, Option<String>)| Some(format!("{name:<15}{}\n", visible(&value?)));
    lines.into_iter().filter_map(line).collect()
}

fn table(hooks: &[Hook], zone: Zone) -> String {
    if hooks.is_empty() {
        return "no hooks; create one with `escapement hook put NAME --verify SENDER --event NAME`\n".into();
    }
    let last = format!("LAST ({})", zone.name());
    let mut table = Table::new(["NAME", "VERIFY", "EVENT", "TYPES", "DELIVERIES", &last, "STATE"])
        .narrowing(&[Narrow::Below("STATE"), Narrow::Below("TYPES"), Narrow::Hide("DELIVERIES")]);
    for hook in hooks {
        table.row([
            hook.name.clone(),
            hook.verify.clone(),
            hook.event.clone(),
            types(hook),
            hook.deliveries.to_string(),
            last_delivery(hook, zone),
            hook.problem.clone().unwrap_or_else(|| "ready".into()),
        ]);
    }
    table.to_string()
}
