//! Metrics by queue. They name tenants and queues, so they are encoded for each caller, and are not in the registry.

use std::fmt::Write as _;
use std::sync::Arc;

use escapement_base::timestamp::Timestamp;
use escapement_domain::placement::rules::queue_counts::QueueMetrics;

use crate::Metrics;

/// Users choose the names of queues, so only the largest get series of their own.
const NAMED_QUEUES_MAX: usize = 100;
/// The labels of all other queues together. No tenant has an empty name.
const OTHER_LABELS: &str = r#"tenant="",queue="(other)""#;
const END: &str = "# EOF\n";

const GAUGES: [(&str, &str); 4] = [
    ("waiting", "Jobs of a queue that wait for a worker or a limit"),
    ("running", "Jobs of a queue that workers hold"),
    ("demand", "Running jobs of a queue, and waiting ones that no limit holds back"),
    ("oldest_age_seconds", "How long the oldest waiting job of a queue has waited"),
];

impl Metrics {
    /// Like [`Metrics::encode`], with gauges for these queues, each given with its tenant.
    #[must_use]
    pub fn encode_with_queues(&self, queues: &[(Arc<str>, QueueMetrics)], now: Timestamp) -> String {
        let series = series_of(queues, now);
        let mut text = self.encode();
        text.truncate(text.trim_end_matches(END).len());

        // Writing into a `String` does not fail.
        for (column, (name, help)) in GAUGES.iter().enumerate() {
            let _ = writeln!(
                text,
                "# HELP escapement_queue_{name} {help}.\n# TYPE escapement_queue_{name} gauge"
            );
            for (labels, values) in &series {
                let _ = writeln!(text, "escapement_queue_{name}{{{labels}}} {}", values[column]);
            }
        }
        text + END
    }
}

/// The labels of each series, and its values in the order of [`GAUGES`].
fn series_of(queues: &[(Arc<str>, QueueMetrics)], now: Timestamp) -> Vec<(String, [u64; 4])> {
    let size = |queue: &QueueMetrics| queue.depth.waiting + queue.depth.running;
    let mut largest_first: Vec<_> = queues.iter().collect();
    largest_first.sort_by_key(|(_, queue)| std::cmp::Reverse(size(queue)));

    let mut series = Vec::new();
    let mut other = [0; 4];
    for (tenant, queue) in largest_first {
        let age = queue.depth.oldest.map_or(0, |oldest| now.since(oldest).0 / 1_000);
        let values = [queue.depth.waiting as u64, queue.depth.running as u64, queue.demand() as u64, age];
        if series.len() < NAMED_QUEUES_MAX {
            series
                .push((format!(r#"tenant="{}",queue="{}""#, escaped(tenant), escaped(&queue.name)), values));
        } else {
            other = [other[0] + values[0], other[1] + values[1], other[2] + values[2], other[3].max(age)];
        }
    }
    series.push((OTHER_LABELS.into(), other));
    series
}

fn escaped(label: &str) -> String {
    label.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_queues_share_one_series() {
        let queue = |waiting| {
            let mut queue = QueueMetrics { name: format!("q\"{waiting}").into(), ..QueueMetrics::default() };
            queue.depth.waiting = waiting;
            queue.depth.oldest = Some(Timestamp(0));
            ("acme".into(), queue)
        };
        let text =
            Metrics::new(1).encode_with_queues(&Vec::from_iter((1..=103).map(queue)), Timestamp(9_000));

        assert_eq!(text.matches("escapement_queue_waiting{").count(), NAMED_QUEUES_MAX + 1);
        assert!(text.contains(r#"escapement_queue_waiting{tenant="acme",queue="q\"103"} 103"#));
        assert!(text.contains(&format!("escapement_queue_waiting{{{OTHER_LABELS}}} 6\n")));
        assert!(text.ends_with(&format!("age_seconds{{{OTHER_LABELS}}} 9\n{END}")));
        assert_eq!(text.matches(END).count(), 1);
    }
}
