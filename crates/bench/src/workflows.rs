//! `bench matrix` and `bench steps`: what a workflow costs beyond the work of its steps, which do nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use escapement_base::collecting::CollectTree as _;
use escapement_base::limits::MATRIX_ITEMS_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::system::{self, Stopwatch};
use serde_json::{Map, Value, json};

use super::creates::definition;
use super::load::Load;
use super::report::Report;
use super::session::Call;
use super::statistics::{Samples, as_f64};

/// Steps of the chain.
const STEPS: u32 = 50;
/// Sequential writes from which the commit latency is taken.
const COMMITS: u32 = 200;
/// Interval for asking whether a run has ended. The run's own timestamps are measured, not this.
const POLL: Duration = Duration::from_millis(100);
/// Time allowed for one run.
const RUN_TIMEOUT: Duration = Duration::from_secs(600);

/// Runs one matrix, and checks that each item succeeded exactly once.
pub(crate) async fn measure_matrix(load: &Load, items: u64, report: &mut Report) -> Result<(), Failure> {
    let items = items.min(MATRIX_ITEMS_MAX as u64);
    let step = json!({ "matrix": { "n": Vec::from_iter(0..items) }, "action": nothing() });
    let task = create(load, "bench matrix", &json!({ "item": step })).await?;
    let (run, milliseconds) = run(load, &task).await?;
    let request = Request::get(["api", "executions"]).query("run_id", Some(run));
    let rows: Vec<Value> = load.client().fetch_all(&request).await?;
    let succeeded = rows.iter().filter(|row| row["status"] == "succeeded");
    let numbers: Vec<u64> = succeeded.filter_map(|row| row["matrix"]["n"].as_u64()).collect();
    let distinct = numbers.iter().collect_tree::<BTreeSet<_>>().len() as u64;
    report.tasks = Some(items);
    (report.lost, report.doubled) =
        (Some(items.saturating_sub(distinct)), Some(numbers.len() as u64 - distinct));
    report.seconds = milliseconds / 1_000.0;
    report.per_second = Some(as_f64(items) / report.seconds);
    Ok(())
}

/// Runs a chain repeatedly. Timestamps have whole milliseconds, so each run gives one mean time per step.
pub(crate) async fn measure_steps(load: &Load, seconds: u64, report: &mut Report) -> Result<(), Failure> {
    let step = |number: u32| {
        let needs = Vec::from_iter(number.checked_sub(1).map(|earlier| format!("s{earlier}")));
        (format!("s{number}"), json!({ "needs": needs, "action": nothing() }))
    };
    let task =
        create(load, "bench steps", &Value::Object((0..STEPS).map(step).collect_tree::<Map<_, _>>())).await?;
    let mut per_step = Samples::default();
    let began = Stopwatch::start();
    while began.elapsed().as_secs() < seconds {
        per_step.add(run(load, &task).await?.1 / f64::from(STEPS));
    }
    report.seconds = began.elapsed().as_secs_f64();
    report.tasks = Some(STEPS.into());
    (report.p50_ms, report.p99_ms) = per_step.p50_p99().unzip();
    report.commit_p50_ms = commit_latency(load).await?;
    report.commits_per_step = report.p50_ms.zip(report.commit_p50_ms).map(|(step, commit)| step / commit);
    Ok(())
}

/// The median time that a single client waits for a write.
async fn commit_latency(load: &Load) -> Result<Option<f64>, Failure> {
    let mut session = load.session().await?;
    let mut samples = Samples::default();
    for _ in 0..COMMITS {
        let key = system::fresh_id().to_string();
        let definition = definition(&format!("bench commit {key}"));
        let sent = Stopwatch::start();
        session.call(Call::Create { key: &key, definition: &definition }).await?;
        samples.add(sent.elapsed_ms());
    }
    Ok(samples.p50_p99().map(|(median, _)| median))
}

fn nothing() -> Value {
    json!({ "type": "builtin", "operation": "noop" })
}

/// Sends a request, and returns the `id` of its response.
pub(crate) async fn post(load: &Load, request: Request) -> Result<String, Failure> {
    let response = load.client().execute(&request.with_fresh_key()?).await?.json()?;
    response["id"].as_str().map(str::to_owned).ok_or_else(|| Failure::stopped("a response has no id"))
}

async fn create(load: &Load, name: &str, steps: &Value) -> Result<String, Failure> {
    let task = json!({ "name": format!("{name} {}", system::fresh_id()), "trigger": { "type": "manual" }, "steps": steps });
    post(load, Request::post(["api", "scheduled-tasks", ""]).body(task.to_string())).await
}

/// Runs a workflow to its end. Returns the run's id and its duration in milliseconds.
pub(crate) async fn run(load: &Load, task: &str) -> Result<(String, f64), Failure> {
    let id = post(load, Request::post(["api", "scheduled-tasks", task, "run"])).await?;
    let began = Stopwatch::start();
    while began.elapsed() < RUN_TIMEOUT {
        tokio::time::sleep(POLL).await;
        let execution = load.client().execute(&Request::get(["api", "executions", &id])).await?.json()?;
        let time = |field: &str| Timestamp::parse(execution[field].as_str()?).ok();
        let Some((started, finished)) = time("started_at").zip(time("finished_at")) else { continue };
        if execution["status"] != "succeeded" {
            return Err(Failure::stopped(format!("run {id} ended as {}", execution["status"])));
        }
        return Ok((id, as_f64(finished.since(started).0.max(1))));
    }
    Err(Failure::stopped(format!("run {id} did not end within {} s", RUN_TIMEOUT.as_secs())))
}
