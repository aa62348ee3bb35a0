//! Jitter across a restart. `fires` has a real outage, and the misfire policies are tested on virtual time.

use serde_json::json;

use crate::harness::api::text;
use crate::harness::definitions::{await_count, executions, noop, with};
use crate::harness::development::Development;
use crate::harness::wait::{instant_in, millis, until};

/// Jitter depends only on the task and the occurrence, not on the leader or on when the node started.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn jitter_is_determined_by_the_task_and_the_occurrence() {
    let mut development = Development::start();
    let jitter = escapement_base::timestamp::Span::seconds(2);
    let slow = json!({ "type": "interval", "every": "2s", "anchor": "2026-01-01T00:00:00Z" });
    let create = |number: i32| {
        let fields = json!({ "jitter": "2s", "overlap": "allow" });
        development.api().create_id(&with(noop(&format!("{number}"), &slow), fields))
    };
    let tasks: Vec<String> = (0..4).map(create).collect();
    tasks.iter().for_each(|task| drop(await_count(&development.api(), task, "succeeded", 1)));
    development.node.kill();
    development.restart();
    let api = development.api();
    let restarted = instant_in(0);
    let mut delays = Vec::new();
    for task in &tasks {
        until("it fired after the restart", || {
            executions(&api, task).iter().filter(|one| text(one, "scheduled_at") > restarted).count() >= 2
        });
        for execution in executions(&api, task) {
            let instant = escapement_base::timestamp::Timestamp(millis(&execution["scheduled_at"]));
            let chosen = escapement_schedule::jitter_of(task.parse().expect("an id"), instant, jitter);
            let delay = millis(&execution["fired_at"]) - instant.0;
            let chosen = i64::try_from(chosen.0).expect("a small number");
            assert!((0..=2_000).contains(&chosen) && delay >= chosen, "{delay} for {chosen}: {execution}");
            if text(&execution, "scheduled_at") > restarted {
                assert!(delay - chosen < 1_500, "{delay} for {chosen}: {execution}");
            }
            delays.push(chosen);
        }
    }
    delays.sort_unstable();
    delays.dedup();
    assert!(delays.len() > 5, "instants are spread: {delays:?}");
}
