//! Benchmark output: one JSON object with the same fields for every benchmark. Unmeasured fields are null.

use serde::Serialize;

use super::limit::HardwareBaseline;
use super::soak::NodeResources;
use super::statistics::rounded;
use super::storage::BytesPerExecution;
use super::tenant_move::MoveResults;

/// The results of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Report {
    pub(crate) bench: String,
    pub(crate) nodes: u64,
    pub(crate) tasks: Option<u64>,
    pub(crate) timers: Option<u64>,
    pub(crate) clients: Option<u64>,
    pub(crate) rate: Option<u64>,
    /// How long the measured part took.
    pub(crate) seconds: f64,
    pub(crate) per_second: Option<f64>,
    pub(crate) p50_ms: Option<f64>,
    pub(crate) p99_ms: Option<f64>,
    pub(crate) max_ms: Option<f64>,
    /// Snapshots that the first node finished while lateness was measured.
    pub(crate) snapshots: Option<u64>,
    /// Atomic applies in the same time.
    pub(crate) applies: Option<u64>,
    pub(crate) lost: Option<u64>,
    pub(crate) doubled: Option<u64>,
    pub(crate) early: Option<u64>,
    /// Requests rejected because a node was busy.
    pub(crate) refused: Option<u64>,
    /// Tasks or timers created per second in bulk, before the measurement.
    pub(crate) bulk_per_second: Option<f64>,
    /// Executions finished per second, from the due time to the last finish.
    pub(crate) completed_per_second: Option<f64>,
    pub(crate) bytes_per_task: Option<f64>,
    pub(crate) bytes_per_timer: Option<f64>,
    /// From the start of the processes until every node is ready.
    pub(crate) ready_ms: Option<f64>,
    /// From the start of the processes until a linearizable read succeeds.
    pub(crate) first_answer_ms: Option<f64>,
    /// The median time that a single client waits for a write.
    pub(crate) commit_p50_ms: Option<f64>,
    /// The time from one step of a workflow to the next, divided by `commit_p50_ms`.
    pub(crate) commits_per_step: Option<f64>,
    /// Peak number of concurrent attempts.
    pub(crate) at_once: Option<u64>,
    /// Processes left after all executions had finished.
    pub(crate) left_over: Option<u64>,
    pub(crate) bytes_per_client: Option<f64>,
    pub(crate) bytes_per_execution: Option<BytesPerExecution>,
    /// Processor time of all nodes, in percent of one core.
    pub(crate) cpu_percent: Option<f64>,
    /// Resident memory of all nodes, at the end or at peak concurrency.
    pub(crate) memory_mib: Option<f64>,
    /// Growth of the nodes' resident memory from before the agents joined.
    pub(crate) memory_added_mib: Option<f64>,
    /// Sum of each node's peak resident memory.
    pub(crate) memory_peak_mib: Option<f64>,
    /// Each node's resource usage during a soak.
    pub(crate) resources: Option<Vec<NodeResources>>,
    pub(crate) tenant_move: Option<MoveResults>,
    pub(crate) limit: Option<HardwareBaseline>,
    /// `per_second` divided by the disk's sequential syncs per second.
    pub(crate) ratio: Option<f64>,
}

impl Report {
    /// Computes derived fields and rounds.
    pub(crate) fn finalize(&mut self) {
        self.ratio = match (&self.limit, self.per_second) {
            (Some(limit), Some(per_second)) if limit.fsync_p50_ms > 0.0 => {
                Some(per_second * limit.fsync_p50_ms / 1_000.0)
            }
            _ => None,
        };
        let metrics = [
            &mut self.per_second,
            &mut self.p50_ms,
            &mut self.p99_ms,
            &mut self.bulk_per_second,
            &mut self.completed_per_second,
            &mut self.bytes_per_task,
            &mut self.bytes_per_timer,
            &mut self.bytes_per_client,
            &mut self.cpu_percent,
            &mut self.ready_ms,
            &mut self.first_answer_ms,
            &mut self.memory_mib,
            &mut self.memory_added_mib,
            &mut self.memory_peak_mib,
            &mut self.commit_p50_ms,
            &mut self.commits_per_step,
            &mut self.ratio,
        ];
        for metric in metrics {
            *metric = metric.map(rounded);
        }
        self.seconds = rounded(self.seconds);
    }

    /// Describes the scheduling guarantees that were violated, if any.
    pub(crate) fn violation(&self) -> Option<String> {
        let [lost, doubled, early] = [self.lost, self.doubled, self.early].map(Option::unwrap_or_default);
        let left_over = self.left_over.unwrap_or_default();
        let left_over_text =
            if left_over > 0 { format!(", {left_over} processes left over") } else { String::new() };
        (lost + doubled + early + left_over > 0)
            .then(|| format!("{lost} lost, {doubled} doubled, {early} early{left_over_text}"))
    }

    /// Returns the object that is printed.
    pub(crate) fn to_json(&self) -> String {
        // Serializing strings and numbers cannot fail.
        serde_json::to_string_pretty(self).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_has_every_documented_field() {
        let limit = HardwareBaseline { fsync_p50_ms: 0.5, fsync_p99_ms: 2.0, loopback_round_trip_us: 30.0 };
        let mut report = Report {
            bench: "fires".into(),
            nodes: 3,
            per_second: Some(10_000.123_4),
            limit: Some(limit),
            ..Report::default()
        };
        report.finalize();
        let json: serde_json::Value = serde_json::from_str(&report.to_json()).expect("JSON");
        for member in [
            "bench",
            "nodes",
            "tasks",
            "clients",
            "seconds",
            "per_second",
            "p50_ms",
            "p99_ms",
            "lost",
            "doubled",
            "memory_mib",
            "limit",
            "ratio",
        ] {
            assert!(json.get(member).is_some(), "{member}");
        }
        assert_eq!((json["ratio"].as_f64(), json["per_second"].as_f64()), (Some(5.0), Some(10_000.123)));
        assert_eq!(json["limit"]["fsync_p99_ms"].as_f64(), Some(2.0));
    }

    #[test]
    fn a_lost_duplicate_or_early_fire_is_a_violation() {
        assert_eq!(Report { lost: Some(0), doubled: Some(0), ..Report::default() }.violation(), None);
        let report = Report { lost: Some(1), doubled: Some(2), ..Report::default() };
        assert_eq!(report.violation().as_deref(), Some("1 lost, 2 doubled, 0 early"));
        let report = Report { lost: Some(0), left_over: Some(3), ..Report::default() };
        assert_eq!(report.violation().as_deref(), Some("0 lost, 0 doubled, 0 early, 3 processes left over"));
    }
}
