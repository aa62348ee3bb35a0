//! `task ping`: prints the URL that a monitored job calls.

use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_responses::monitors::PingAddress;

use super::monitor::detail_only;
use crate::context::task_ref::ResolvedTask;

pub(crate) const EXAMPLES: &str = "Examples:
  escapement task create backup --cron '0 2 * * *' --timezone Europe/Berlin --monitor --grace 15m
  escapement task ping backup
In the crontab of the other machine:
  0 2 * * * /usr/local/bin/backup; curl -fsS --retry 5 URL/$?

URL/start reports that the job started, URL/fail that it failed, and URL/0 or URL alone that it succeeded. The end of the request body is stored. If no ping arrives in time, the execution times out and notifications are sent.";

pub(crate) async fn run(task: ResolvedTask, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
    let response = client.execute(&Request::get(task.path(&["ping"]))).await.map_err(detail_only)?;
    screen.response(&response, |address: &PingAddress, _| format!("{}\n", address.url))
}
