//! `bench timer-calls`, `timer-sets` and `timer-scale`: the cost of firing, setting and keeping timers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use escapement_base::timestamp::{Span, Timestamp};
use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::system;
use serde_json::json;

use super::fires::{completion_timeout, once, summarize_fires};
use super::lateness::{due, late_by};
use super::load::{Load, from_now, sleep_until};
use super::memory::{self, BYTES_PER_MIB, SETTLE_TIME};
use super::nodes::Nodes;
use super::report::Report;
use super::session::{Call, CallOutcome, Session};
use super::statistics::{Samples, as_f64};
use super::target::Target;
use super::timer_task::{TimerTask, parameters};
use super::{calls, clients};

/// Slots of each node in `timer-scale`.
pub(crate) const SLOTS: u64 = 256;
/// A delay that outlasts every run.
const FAR: Duration = Duration::from_secs(30 * 86_400);
/// Interval between applies, and between polls for the last execution.
const POLL: Duration = Duration::from_millis(250);

/// Makes timers due at one instant, each with an HTTP call that contains its parameters.
pub(crate) async fn measure_calls(load: &Load, timers: u64, report: &mut Report) -> Result<(), Failure> {
    let target = Target::start(Duration::ZERO).await?;
    let body = json!({ "customer": "{{parameters.customer}}", "order": "{{parameters.order}}" });
    let action = json!({ "type": "http", "method": "POST", "url": target.url, "body": body });
    let task = TimerTask::create(load, action).await?;
    let (_, ended_before) = load.execution_counts().await?;
    let due = task.set_due_soon(timers, |first, _| first).await?;
    report.timers = Some(timers);
    calls::await_calls(load, &target, due, ended_before, timers, report).await
}

/// Sets timers one by one over many connections, then checks that every acknowledged timer is pending.
pub(crate) async fn measure_sets(
    load: &Load,
    clients: u64,
    seconds: u64,
    report: &mut Report,
) -> Result<(), Failure> {
    let task = TimerTask::create_noop(load).await?;
    let acknowledged = RefCell::new(Vec::new());
    let set = async |session: &mut Session, client, number| {
        let key = format!("{}-{client}-{number}", task.id);
        let body = format!(r#"{{"in":"{}s","parameters":{}}}"#, FAR.as_secs(), parameters(number));
        let outcome = session.call(Call::SetTimer { task: &task.id, key: &key, body: &body }).await?;
        if outcome == CallOutcome::Done {
            acknowledged.borrow_mut().push(key);
        }
        Ok(outcome)
    };
    clients::run(load, clients, seconds, report, set).await?;
    let acknowledged = acknowledged.into_inner();
    let mut found: BTreeMap<String, u64> = BTreeMap::new();
    task.for_each_key(acknowledged.len() as u64, |key| *found.entry(key).or_default() += 1).await?;
    report.timers = Some(acknowledged.len() as u64);
    report.lost = Some(acknowledged.iter().filter(|key| !found.contains_key(*key)).count() as u64);
    report.doubled = Some(found.values().map(|count| count - 1).sum());
    Ok(())
}

/// Measures memory, a restart and lateness with many pending timers, then checks that all are still pending.
pub(crate) async fn measure_scale(
    load: &Load,
    timers: u64,
    rate: u64,
    seconds: u64,
    nodes: &mut Nodes,
    report: &mut Report,
) -> Result<(), Failure> {
    let task = TimerTask::create_noop(load).await?;
    let before = nodes.memory_mib();
    let far = from_now(FAR);
    report.timers = Some(timers);
    report.bulk_per_second = Some(task.set_all(timers, |number| far.plus(Span(number))).await?);
    tokio::time::sleep(SETTLE_TIME).await;
    report.memory_mib = nodes.memory_mib();
    report.memory_peak_mib = nodes.memory_peak_mib();
    let grown = before.zip(report.memory_mib).map(|(before, after)| after - before);
    report.bytes_per_timer = grown.map(|mib| mib * BYTES_PER_MIB / as_f64(timers * report.nodes.max(1)));

    nodes.snapshot_constantly()?;
    memory::restart(load, nodes, report).await?;
    measure_lateness(load, rate, seconds, nodes, report).await?;

    let mut listed: Vec<u64> = Vec::new();
    task.for_each_key(timers, |key| listed.extend(key.parse::<u64>())).await?;
    let with_duplicates = listed.len();
    listed.sort_unstable();
    listed.dedup();
    *report.lost.get_or_insert(0) += timers.saturating_sub(listed.len() as u64);
    *report.doubled.get_or_insert(0) += (with_duplicates - listed.len()) as u64;
    Ok(())
}

async fn measure_lateness(
    load: &Load,
    rate: u64,
    seconds: u64,
    nodes: &Nodes,
    report: &mut Report,
) -> Result<(), Failure> {
    let count = rate * seconds;
    let task = TimerTask::create_noop(load).await?;
    let (_, ended_before) = load.execution_counts().await?;
    let first = task.set_due_soon(count, |first, number| due(first, number, rate)).await?;
    let last = due(first, count - 1, rate);
    sleep_until(first).await;
    apply_until(load, last, nodes, report).await?;
    load.wait_for_finished(ended_before, count, completion_timeout(count), POLL).await?;
    let fires = load.fires(first, last, count).await?;
    summarize_fires(report, &fires, count, first, None);
    let mut lateness = Samples::default();
    fires.iter().filter_map(late_by).for_each(|late| lateness.add(late));
    (report.p50_ms, report.p99_ms) = lateness.p50_p99().unzip();
    report.max_ms = fires.iter().filter_map(late_by).reduce(f64::max);
    report.rate = Some(rate);
    Ok(())
}

/// Changes two tasks atomically again and again, and counts the snapshots that appear meanwhile.
async fn apply_until(load: &Load, end: Timestamp, nodes: &Nodes, report: &mut Report) -> Result<(), Failure> {
    let mut snapshots = vec![nodes.newest_snapshot()];
    while system::now() < end {
        let tasks = ["bench applied 1", "bench applied 2"].map(|name| once(name, from_now(FAR)));
        let request = Request::post(["api", "scheduled-tasks", "apply"]).with_fresh_key()?;
        load.client().execute(&request.body(json!({ "tasks": tasks }).to_string())).await?;
        tokio::time::sleep(POLL).await;
        snapshots.push(nodes.newest_snapshot());
    }
    report.applies = Some(snapshots.len() as u64 - 1);
    snapshots.dedup();
    report.snapshots = Some(snapshots.len() as u64 - 1);
    Ok(())
}
