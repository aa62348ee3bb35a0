//! `bench programs`: runs many programs concurrently, and measures the time until all are running, node
//! memory and leftover processes.

use std::fs;
use std::time::Duration;

use escapement_base::timestamp::Timestamp;
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::system::{self, Stopwatch};
use serde_json::{Value, json};

use super::fires::{completion_timeout, summarize_fires};
use super::load::{Load, creation_time, from_now, sleep_until};
use super::nodes::Nodes;
use super::report::Report;

/// The program.
pub(crate) const PROGRAM: &str = "/bin/sleep";
/// Sleep time in seconds. The unusual value distinguishes these processes from others.
const SECONDS: &str = "20.0417";
/// Interval for counting the processes, which is itself slow.
const POLL: Duration = Duration::from_millis(250);
/// Time allowed for finished processes to disappear.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Measures the time until all programs are running. Node memory is read at that point, before any has
/// exited.
pub(crate) async fn measure(
    load: &Load,
    tasks: u64,
    nodes: &Nodes,
    report: &mut Report,
) -> Result<(), Failure> {
    let due = from_now(creation_time(tasks));
    let (_, ended_before) = load.execution_counts().await?;
    let definition = |number| program(&format!("bench program {number}"), due);
    report.bulk_per_second = Some(load.create_all("creating", tasks, definition).await?);
    sleep_until(due).await;
    let mut progress = Progress::new("programs at once");
    let mut peak = 0;
    let mut seen = due;
    while peak < tasks && load.execution_counts().await?.1 == ended_before {
        tokio::time::sleep(POLL).await;
        (peak, seen) = (peak.max(running()), system::now());
        progress.show(peak, tasks);
    }
    report.memory_mib = nodes.memory_mib();
    load.wait_for_finished(ended_before, tasks, completion_timeout(tasks), POLL).await?;
    let ended = Stopwatch::start();
    while ended.elapsed() < EXIT_TIMEOUT && nodes.descendants() > 0 {
        tokio::time::sleep(POLL).await;
    }
    report.left_over = Some(nodes.descendants().max(running()));
    let fires = load.fires(due, due, tasks).await?;
    (report.tasks, report.at_once) = (Some(tasks), Some(peak));
    summarize_fires(report, &fires, tasks, due, Some(seen));
    Ok(())
}

fn program(name: &str, at: Timestamp) -> Value {
    json!({
        "name": name,
        "trigger": { "type": "once", "at": at.to_string() },
        "action": { "type": "process", "program": PROGRAM, "args": [SECONDS] },
    })
}

/// Counts the running programs, including reparented ones (proc_pid_cmdline(5)).
fn running() -> u64 {
    let wanted = format!("{PROGRAM}\0{SECONDS}\0");
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let lines = entries.filter_map(|entry| fs::read(entry.path().join("cmdline")).ok());
    lines.filter(|line| *line == wanted.as_bytes()).count() as u64
}
