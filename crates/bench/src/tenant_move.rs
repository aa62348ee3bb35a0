//! `bench tenant-move`: the pause of a tenant that moves between two clusters, beside that of a leader failover.
//!
//! Both are the longest time in which an HTTP target receives none of the tenant's calls.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use escapement_base::timestamp::{Span, Timestamp};
use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::screen::note;
use escapement_client::system::{self, Stopwatch};
use escapement_responses::tenants::{TenantMove, TenantPhase};
use serde::Serialize;
use serde_json::{Value, json};

use super::load::{BULK_TIMEOUT, Load, from_now, sleep_until};
use super::nodes::{Nodes, SECOND_SHARD, TENANT};
use super::report::Report;
use super::statistics::{Samples, as_f64, rounded};
use super::target::{Arrival, Target};
use super::{BenchCommand, memory};

/// Tasks of each tenant that call every second, evenly spread. They give a resolution of 20 ms.
const PROBES_MAX: u64 = 50;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the clusters run undisturbed before and after each measurement.
const STABLE_PERIOD: Duration = Duration::from_secs(2);
/// How long a call may be missing before it counts as lost.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for a move, and for creating the history.
const STEP_TIMEOUT: Duration = Duration::from_secs(3_600);
const TIMERS_PER_REQUEST: u64 = 1_000;

/// The results that only this benchmark has.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct MoveResults {
    /// The length of the tenant's hash chain.
    events: u64,
    pause_ms: u64,
    /// The median over the kills.
    failover_ms: f64,
    pause_per_failover: f64,
    /// The highest lateness of a tenant that stays on the source.
    source_bystander_ms: u64,
    /// The same on the target.
    target_bystander_ms: u64,
}

/// Runs the benchmark. `load` connects to the source.
pub(crate) async fn measure(
    options: &BenchCommand,
    load: &Load,
    source: &Nodes,
    target: &mut Nodes,
    report: &mut Report,
) -> Result<(), Failure> {
    report.bulk_per_second = Some(load.create_all("creating", options.tasks, memory::definition).await?);
    create_history(load, options.history).await?;
    let probes = options.tasks.clamp(1, PROBES_MAX);
    let on_target = start_probes(source, "target-bystander", probes).await?;
    move_tenant(load, "target-bystander").await?;
    let on_source = start_probes(source, "source-bystander", probes).await?;
    let moving = start_probes(source, TENANT, probes).await?;
    await_call(&moving, from_now(STABLE_PERIOD)).await?;

    note("moving the tenant");
    let from = system::now();
    let watch = Stopwatch::start();
    let events = move_tenant(load, TENANT).await?;
    report.seconds = watch.elapsed().as_secs_f64();
    await_call(&moving, from_now(STABLE_PERIOD)).await?;
    let window = from..from.plus(Span((watch.elapsed().as_secs() + 1) * 1_000));
    sleep_until(window.end).await;
    reconcile(&moving, probes, &window, report).await;
    let source_bystander_ms = reconcile(&on_source, probes, &window, report).await;
    let target_bystander_ms = reconcile(&on_target, probes, &window, report).await;
    let pause_ms = longest_gap(&moving.arrivals(), &window);

    let failover_ms = fail_over(target, &moving, options.kills).await?;
    let pause_per_failover = rounded(as_f64(pause_ms) / failover_ms);
    report.tasks = Some(options.tasks);
    report.tenant_move = Some(MoveResults {
        events,
        pause_ms,
        failover_ms,
        pause_per_failover,
        source_bystander_ms,
        target_bystander_ms,
    });
    Ok(())
}

/// Fires timers, which lengthen the history and leave nothing in the state.
async fn create_history(load: &Load, executions: u64) -> Result<(), Failure> {
    if executions == 0 {
        return Ok(());
    }
    let action = json!({ "type": "builtin", "operation": "noop" });
    let task = json!({ "name": "history", "trigger": { "type": "timer" }, "action": action });
    load.create_all("creating", 1, |_| task.clone()).await?;
    for first in (0..executions.div_ceil(TIMERS_PER_REQUEST)).map(|batch| batch * TIMERS_PER_REQUEST) {
        let keys = first..executions.min(first + TIMERS_PER_REQUEST);
        let timers: Value = keys.map(|key| json!({ "key": key.to_string(), "in": "0s" })).collect();
        let request = Request::post(["api", "scheduled-tasks", "by-name", "history", "timers", "bulk"]);
        load.client()
            .execute(&request.with_fresh_key()?.body(timers.to_string()).timeout(BULK_TIMEOUT))
            .await?;
    }
    let has_finished = load.wait_for_finished(0, executions, STEP_TIMEOUT, POLL_INTERVAL).await?;
    if has_finished { Ok(()) } else { Err(Failure::stopped("the executions of --history did not finish")) }
}

/// Creates a tenant's probes, and returns the HTTP target that they call.
async fn start_probes(nodes: &Nodes, tenant: &str, probes: u64) -> Result<Target, Failure> {
    let witness = Target::start_recording().await?;
    let probe = |number: u64| {
        let anchor = Timestamp::MIN.plus(Span(number * 1_000 / probes));
        json!({
            "name": format!("bench move probe {number}"), "overlap": "allow",
            "trigger": { "type": "interval", "every": "1s", "anchor": anchor.to_string() },
            "action": { "type": "http", "method": "GET", "url": witness.url },
        })
    };
    Load::new(nodes.connections_as(tenant)?)?.create_all("creating probes", probes, probe).await?;
    Ok(witness)
}

/// Moves a tenant, and returns the number of its events.
async fn move_tenant(load: &Load, tenant: &str) -> Result<u64, Failure> {
    let path = ["api", "tenants", tenant, "move"];
    load.client().execute(&Request::put(path).body(json!({ "to": SECOND_SHARD }).to_string())).await?;
    let waited = Stopwatch::start();
    while waited.elapsed() < STEP_TIMEOUT {
        let status: TenantMove =
            load.client().execute(&Request::get(path).timeout(BULK_TIMEOUT)).await?.parse()?;
        if status.phase == TenantPhase::Completed {
            return Ok(status.events);
        }
        if status.phase == TenantPhase::Aborted {
            return Err(Failure::stopped(format!("the move failed: {}", status.problem.unwrap_or_default())));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(Failure::stopped(format!("the move did not end within {} s", STEP_TIMEOUT.as_secs())))
}

/// Kills leaders, and returns the median pause in milliseconds.
async fn fail_over(nodes: &mut Nodes, witness: &Target, kills: u64) -> Result<f64, Failure> {
    let load = Load::new(nodes.connections()?)?;
    let mut gaps = Samples::default();
    for _ in 0..kills {
        nodes.start().await?;
        await_call(witness, from_now(STABLE_PERIOD)).await?;
        let status = load.client().execute(&Request::get(["api", "cluster", "status"])).await?.json()?;
        let leader =
            status["leader"].as_u64().ok_or_else(|| Failure::stopped("the cluster has no leader"))?;
        note("killing the leader");
        let from = system::now();
        nodes.kill_one(leader);
        await_call(witness, from_now(STABLE_PERIOD)).await?;
        gaps.add(as_f64(longest_gap(&witness.arrivals(), &(from..system::now()))));
    }
    Ok(gaps.p50_p99().map_or(0.0, |(median, _)| median))
}

/// Waits for a call that was scheduled at this instant or later.
async fn await_call(witness: &Target, from: Timestamp) -> Result<(), Failure> {
    let waited = Stopwatch::start();
    while !witness.arrivals().iter().any(|call| call.scheduled_at >= from) {
        if waited.elapsed() > CALL_TIMEOUT {
            return Err(Failure::stopped(format!("nothing fired for {} s", CALL_TIMEOUT.as_secs())));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Adds the lost and doubled calls of a window of whole seconds to the report. Returns the highest lateness in
/// milliseconds.
async fn reconcile(witness: &Target, probes: u64, window: &Range<Timestamp>, report: &mut Report) -> u64 {
    let expected = window.end.since(window.start).0 / 1_000 * probes;
    let waited = Stopwatch::start();
    loop {
        let mut calls = witness.arrivals();
        calls.retain(|call| window.contains(&call.scheduled_at));
        // No two probes share a scheduled time.
        let distinct = calls.iter().map(|call| call.scheduled_at).collect::<BTreeSet<_>>().len() as u64;
        if distinct >= expected || waited.elapsed() > CALL_TIMEOUT {
            *report.lost.get_or_insert(0) += expected.saturating_sub(distinct);
            *report.doubled.get_or_insert(0) += calls.len() as u64 - distinct;
            return calls.iter().map(|call| call.at.since(call.scheduled_at).0).max().unwrap_or(0);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The longest time between two consecutive calls that overlaps a window, in milliseconds.
fn longest_gap(calls: &[Arrival], window: &Range<Timestamp>) -> u64 {
    let overlapping = calls.windows(2).filter(|pair| pair[1].at > window.start && pair[0].at < window.end);
    overlapping.map(|pair| pair[1].at.since(pair[0].at).0).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_counts_in_full_if_it_overlaps_the_window() {
        let calls =
            [0, 900, 920, 1_300, 1_320, 2_000].map(Timestamp).map(|at| Arrival { at, scheduled_at: at });
        assert_eq!(longest_gap(&calls, &(Timestamp(1_000)..Timestamp(1_310))), 380);
        assert_eq!(longest_gap(&calls, &(Timestamp(1_000)..Timestamp(1_330))), 680);
    }
}
