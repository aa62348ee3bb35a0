//! `bench soak`: constant load, and whether the file descriptors, threads or memory of a node keep growing
//! under it.
//!
//! The run has four equal periods. The first is a warm-up, in which caches and pools fill. A resource keeps
//! growing if its median rises from each of the other three periods to the next: a spike or a single step is
//! not a leak.

use std::fs;
use std::time::Duration;

use escapement_base::timestamp::Timestamp;
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::system::Stopwatch;
use serde::Serialize;
use serde_json::{Value, json};

use super::fires::completion_timeout;
use super::load::{Load, creation_time, from_now, sleep_until};
use super::nodes::{Nodes, memory_mib};
use super::programs::PROGRAM;
use super::report::Report;
use super::statistics::{Samples, as_f64, rounded};
use super::storage::every_second;
use super::target::Target;

/// The shortest run that gives each period enough samples.
pub(crate) const SECONDS_MIN: u64 = 20;
/// Slots of each node.
pub(crate) const SLOTS: u64 = 256;
/// What to do about growth.
pub(crate) const ADVICE: &str =
    "caches fill during the first minutes of load; repeat with more --seconds to confirm a leak";

const PERIODS: usize = 4;
/// Not a divisor of a second, so that samples do not always meet the same tasks.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(230);
const POLL: Duration = Duration::from_millis(500);
/// Growth from the second to the last period that is still noise.
const DESCRIPTORS_TOLERANCE: f64 = 2.0;
const THREADS_TOLERANCE: f64 = 2.0;
const MEMORY_TOLERANCE_MIB: f64 = 8.0;

/// The median of each resource of one node in each period after the warm-up.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct NodeResources {
    node: u64,
    descriptors: [f64; PERIODS - 1],
    threads: [f64; PERIODS - 1],
    /// Anonymous resident memory: mapped files belong to the page cache.
    memory_mib: [f64; PERIODS - 1],
}

/// One reading of a process.
#[derive(Clone, Copy, Debug)]
struct Sample {
    descriptors: f64,
    threads: f64,
    memory_mib: f64,
}

impl Sample {
    fn of(process: u32) -> Option<Self> {
        let count = |directory: &str| {
            let entries = fs::read_dir(format!("/proc/{process}/{directory}")).ok()?;
            Some(as_f64(entries.count() as u64))
        };
        Some(Self {
            descriptors: count("fd")?,
            threads: count("task")?,
            memory_mib: memory_mib(process, "RssAnon:")?,
        })
    }
}

impl NodeResources {
    fn of(node: u64, samples: &[Sample]) -> Self {
        let medians = |resource: fn(&Sample) -> f64| {
            std::array::from_fn(|index| {
                let start = |period: usize| samples.len() * period / PERIODS;
                let mut period = Samples::default();
                samples[start(index + 1)..start(index + 2)]
                    .iter()
                    .for_each(|sample| period.add(resource(sample)));
                period.p50_p99().map_or(0.0, |(median, _)| rounded(median))
            })
        };
        Self {
            node,
            descriptors: medians(|sample| sample.descriptors),
            threads: medians(|sample| sample.threads),
            memory_mib: medians(|sample| sample.memory_mib),
        }
    }
}

/// Describes the resources that keep growing, if any.
pub(crate) fn growth(nodes: &[NodeResources]) -> Option<String> {
    let mut growing = Vec::new();
    for NodeResources { node, descriptors, threads, memory_mib } in nodes {
        for (name, [first, middle, last], tolerance) in [
            ("file descriptors", descriptors, DESCRIPTORS_TOLERANCE),
            ("threads", threads, THREADS_TOLERANCE),
            ("MiB of memory", memory_mib, MEMORY_TOLERANCE_MIB),
        ] {
            let smallest_step = (middle - first).min(last - middle);
            if last - first > tolerance && smallest_step > tolerance / 4.0 {
                growing.push(format!("node {node} held {first:.0}, {middle:.0}, then {last:.0} {name}"));
            }
        }
    }
    (!growing.is_empty())
        .then(|| format!("resources keep growing under constant load: {}", growing.join("; ")))
}

/// Runs `rate` tasks every second, and samples the nodes meanwhile.
pub(crate) async fn measure(
    load: &Load,
    rate: u64,
    seconds: u64,
    nodes: &Nodes,
    report: &mut Report,
) -> Result<(), Failure> {
    let target = Target::start(Duration::ZERO).await?;
    let first = from_now(creation_time(rate));
    let definition = |number| task(number, first, rate, seconds, &target.url);
    report.bulk_per_second = Some(load.create_all("creating", rate, definition).await?);
    sleep_until(first).await;
    report.resources = Some(sample(nodes, seconds).await?);
    let executions = rate.saturating_mul(seconds);
    load.wait_for_finished(0, executions, completion_timeout(rate), POLL).await?;
    let (_, ended) = load.execution_counts().await?;
    (report.tasks, report.rate, report.seconds) = (Some(rate), Some(rate), as_f64(seconds));
    report.per_second = Some(as_f64(ended) / report.seconds);
    report.lost = Some(executions.saturating_sub(ended));
    report.doubled = Some(ended.saturating_sub(executions));
    Ok(())
}

/// Of 50 tasks, one runs a program, one runs a program that fails, five make an HTTP call, and the rest do
/// nothing.
fn task(number: u64, first: Timestamp, rate: u64, seconds: u64, url: &str) -> Value {
    let mut task = every_second(number, first, rate, seconds);
    task["name"] = format!("bench soak {number}").into();
    task["delivery"] = "at_least_once".into();
    match number % 50 {
        0 => task["action"] = json!({ "type": "process", "program": PROGRAM, "args": ["0"] }),
        25 => {
            task["action"] = json!({ "type": "process", "program": PROGRAM, "args": ["invalid"] });
            task["retry"] = json!({ "max_attempts": 1 });
        }
        rest if rest % 10 == 1 => task["action"] = json!({ "type": "http", "method": "GET", "url": url }),
        _ => {}
    }
    task
}

async fn sample(nodes: &Nodes, seconds: u64) -> Result<Vec<NodeResources>, Failure> {
    let mut series: Vec<_> =
        nodes.processes().into_iter().map(|(id, process)| (id, process, Vec::new())).collect();
    let watch = Stopwatch::start();
    let mut progress = Progress::new("seconds under load");
    while watch.elapsed().as_secs() < seconds {
        for (node, process, samples) in &mut series {
            let exited = || {
                Failure::stopped(format!("node {node} exited during the run"))
                    .advise("repeat with --data to keep its log")
            };
            samples.push(Sample::of(*process).ok_or_else(exited)?);
        }
        progress.show(watch.elapsed().as_secs(), seconds);
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
    Ok(series.iter().map(|(node, _, samples)| NodeResources::of(*node, samples)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEADY: Sample = Sample { descriptors: 35.0, threads: 19.0, memory_mib: 40.0 };

    fn verdict(sample_at: impl Fn(f64) -> Sample) -> Option<String> {
        let samples: Vec<Sample> = (0..400).map(|index| sample_at(f64::from(index))).collect();
        growth(&[NodeResources::of(2, &samples)])
    }

    #[test]
    fn steady_growth_of_any_resource_fails() {
        let descriptors = verdict(|time| Sample { descriptors: 35.0 + (time / 50.0).floor(), ..STEADY });
        assert_eq!(
            descriptors.as_deref(),
            Some("resources keep growing under constant load: node 2 held 37, 39, then 41 file descriptors")
        );
        let threads = verdict(|time| Sample { threads: 19.0 + (time / 50.0).floor(), ..STEADY });
        assert!(threads.is_some_and(|growth| growth.ends_with("threads")));
        let memory = verdict(|time| Sample { memory_mib: 40.0 + time / 20.0, ..STEADY });
        assert!(memory.is_some_and(|growth| growth.ends_with("MiB of memory")));
    }

    #[test]
    fn a_warm_up_a_single_step_and_spikes_pass() {
        assert_eq!(verdict(|time| Sample { memory_mib: time.min(120.0), ..STEADY }), None);
        assert_eq!(
            verdict(|time| Sample { threads: if time < 300.0 { 19.0 } else { 30.0 }, ..STEADY }),
            None
        );
        let spike = |time: f64| if time % 5.0 < 1.0 { time } else { 0.0 };
        assert_eq!(verdict(|time| Sample { descriptors: 35.0 + spike(time), ..STEADY }), None);
    }

    #[test]
    fn a_process_is_sampled_only_while_it_exists() {
        let own = Sample::of(std::process::id()).expect("this process");
        assert!(own.descriptors >= 3.0 && own.threads >= 1.0 && own.memory_mib > 0.0, "{own:?}");
        assert!(Sample::of(u32::MAX).is_none());
    }
}
