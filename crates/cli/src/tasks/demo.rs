//! `dev --demo`: fills a development node with the examples in `demo.yaml`, through the node's own API.
//!
//! Invariant: only missing items are created, and only new tasks and those of a new history are started. An existing
//! item is never changed, regardless of its owner.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use escapement_client::client::{Client, Request};
use escapement_client::connection::{Connection, parse_address};
use escapement_client::failure::Failure;
use escapement_client::screen::note;
use escapement_responses::agents::{Agent, NewJoinToken};
use escapement_responses::monitors::PingAddress;
use escapement_task_files::files::Origin;
use serde_json::{Value, json};

use crate::tasks::files::setting::{Setting, SettingKind};

const DEFINITIONS: &str = include_str!("demo.yaml");
/// The order numbers and delays of the timers. The first fires while the user is watching.
const TIMERS: [(u32, &str); 5] = [(1041, "5s"), (1042, "10m"), (1043, "45m"), (1044, "6h"), (1045, "3d")];
const HOSTS: [&str; 2] = ["demo-web-1", "demo-web-2"];
/// The hosts get ten seconds to come online.
const HOST_POLLS_MAX: u32 = 100;
const HOST_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A file in the data directory, which exists until the tasks of the history have been started.
pub const UNSTARTED_FILE: &str = "demo-unstarted";

/// Starts the agent of this name. It gets a join token unless it has joined before.
pub type StartHost = Box<dyn Fn(&str, Option<String>)>;

/// The examples, in the format of `apply`.
pub fn definitions() -> Result<Value, Failure> {
    serde_saphyr::from_str(DEFINITIONS).map_err(Failure::stopped)
}

/// The loopback address of a node that listens on `listen`. A request to any other address could carry the
/// admin token through a proxy.
pub fn local_address(listen: SocketAddr) -> Result<SocketAddr, Failure> {
    match listen.ip() {
        ip if ip.is_loopback() => Ok(listen),
        IpAddr::V4(ip) if ip.is_unspecified() => Ok((Ipv4Addr::LOCALHOST, listen.port()).into()),
        IpAddr::V6(ip) if ip.is_unspecified() => Ok((Ipv6Addr::LOCALHOST, listen.port()).into()),
        _ => Err(Failure::stopped(format!(
            "--demo needs a node that listens on loopback, not only on {listen}"
        ))
        .advise("listen on 127.0.0.1 or 0.0.0.0")),
    }
}

/// Fills a ready node and reports the outcome. The node keeps running after a failure, so that the user can
/// remove the cause, such as a quota.
pub async fn fill(address: SocketAddr, data: PathBuf, start_host: StartHost) {
    let token_file = data.join("admin.token");
    let unstarted = data.join(UNSTARTED_FILE);
    let outcome = create_missing(address, &token_file, unstarted.exists(), start_host).await;
    // If the file stays, the tasks only run once more.
    match outcome.inspect(|_| drop(fs::remove_file(unstarted))) {
        Ok(created) => note(&format!(
            "The demo is ready (tasks added: {created}). Open the dashboard, or try: escapement status \
             --address {address} --token-file {}",
            token_file.display()
        )),
        Err(error) => tracing::error!(%error, "the demo is incomplete: fix the cause and start it again"),
    }
}

/// Returns the number of tasks that were created.
async fn create_missing(
    address: SocketAddr,
    token_file: &Path,
    has_history: bool,
    start_host: StartHost,
) -> Result<usize, Failure> {
    let token = fs::read_to_string(token_file).map_err(|error| Failure::file("read", token_file, &error))?;
    let client = Client::new(&Connection {
        address: parse_address(&address.to_string())?,
        token: Some(token.trim().to_owned()),
        ca_file: None,
        read_only: false,
    })?;
    let definitions = definitions()?;
    for kind in SettingKind::ALL {
        let existing = kind.fetch(&client, "start without --demo").await?;
        for item in items(&definitions[kind.list()]) {
            let setting = Setting::new(kind, Origin::named("the demo"), item.clone())?;
            if existing.iter().all(|other| other.id != setting.id) {
                client.execute(&Request::put(setting.id.path()).json(&setting.body)?).await?;
            }
        }
    }
    start_hosts(&client, start_host).await?;
    let mut created = Vec::new();
    // Tasks start only after all were created, so that successors and listeners miss nothing. They start
    // after a failure too, because the next start of the demo leaves them alone.
    let outcome = create_tasks(&client, &definitions["tasks"], has_history, &mut created).await;
    for task in &created {
        start(&client, task).await?;
    }
    outcome.map(|()| created.len())
}

/// Starts the hosts, and waits until the rollout can reach them.
async fn start_hosts(client: &Client, start_host: StartHost) -> Result<(), Failure> {
    let list = Request::get(["api", "agents"]);
    let known: Vec<Agent> = client.fetch_all(&list).await?;
    for name in HOSTS {
        let mut token = None;
        if known.iter().all(|agent| agent.name != name) {
            let body = json!({ "labels": { "demo": "true" }, "names": [name] });
            let new: NewJoinToken =
                client.fetch(&Request::post(["api", "agent-tokens"]).json(&body)?).await?;
            token = Some(new.token);
        }
        start_host(name, token);
    }
    for _ in 0..HOST_POLLS_MAX {
        let agents: Vec<Agent> = client.fetch_all(&list).await?;
        if HOSTS.iter().all(|name| agents.iter().any(|it| it.name == *name && it.online && it.slots > 0)) {
            return Ok(());
        }
        tokio::time::sleep(HOST_POLL_INTERVAL).await;
    }
    note("A host of the demo is not online: see the warning above.");
    Ok(())
}

/// Creates the tasks whose names are free, and appends the node's responses to `created`.
async fn create_tasks(
    client: &Client,
    tasks: &Value,
    has_history: bool,
    created: &mut Vec<Value>,
) -> Result<(), Failure> {
    let mut taken_by_user = Vec::new();
    for task in items(tasks) {
        let name = text(&task["name"]);
        let request = Request::get(["api", "scheduled-tasks"]).query("name", Some(name));
        let existing: Vec<Value> = client.fetch_all(&request).await?;
        if existing.iter().any(|other| other["labels"]["demo"] != "true") {
            note(&format!("The demo leaves out {name}: one of your tasks has that name."));
            taken_by_user.push(name);
        } else if items(&task["trigger"]["tasks"]).any(|before| taken_by_user.contains(&text(before))) {
            note(&format!("The demo leaves out {name}: it would follow one of your tasks."));
        } else if existing.is_empty() {
            let request = Request::post(["api", "scheduled-tasks"]).with_fresh_key()?.json(task)?;
            created.push(client.fetch(&request).await?);
        } else if has_history {
            created.extend(existing);
        }
    }
    Ok(())
}

/// Gives a new task its first activity, so that the user need not wait for its schedule.
async fn start(client: &Client, task: &Value) -> Result<(), Failure> {
    let id = text(&task["id"]);
    let trigger = text(&task["trigger"]["type"]);
    if task["action"]["queue"] == "pings" {
        let address: PingAddress =
            client.fetch(&Request::get(["api", "scheduled-tasks", id, "ping"])).await?;
        let url = parse_address(&address.url)?;
        client.execute(&Request::post(url.path().split('/').skip(1)).idempotent()).await?;
    } else if trigger == "timer" {
        for (order, delay) in TIMERS {
            let request = Request::put(["api", "scheduled-tasks", id, "timers", &format!("order-{order}")]);
            let timer = json!({ "in": delay, "parameters": { "order": order } });
            client.execute(&request.with_fresh_key()?.json(&timer)?).await?;
        }
    } else if task["state"] == "active" && !matches!(trigger, "after" | "event") {
        client.execute(&Request::post(["api", "scheduled-tasks", id, "run"]).with_fresh_key()?).await?;
    }
    Ok(())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_demo_connects_only_to_loopback() {
        for (listen, expected) in [
            ("127.0.0.2:80", Some("127.0.0.2:80")),
            ("0.0.0.0:80", Some("127.0.0.1:80")),
            ("[::]:80", Some("[::1]:80")),
            ("192.0.2.1:80", None),
        ] {
            let found = local_address(listen.parse().expect("an address")).ok();
            assert_eq!(found.map(|address| address.to_string()).as_deref(), expected);
        }
    }
}
