//! The two DST transitions of a year, and a long outage, with the real program.
//!
//! libfaketime sets the program's wall clock to a few seconds before the moment under test.

use escapement_base::timestamp::Timestamp;
use serde_json::{Value, json};

use crate::campaign::skip;
use crate::clocks::Clocks;
use crate::harness::api::{Api, items};
use crate::harness::cluster::Hosts as _;
use crate::harness::definitions::{every_second, executions, noop, unique, with};
use crate::harness::development::Development;
use crate::harness::wait::{millis, now_ms, until};

/// A node with a fake clock.
struct FakeClockNode {
    clocks: Clocks,
    development: Development,
}

impl FakeClockNode {
    /// Starts a node, unless this machine cannot move its clock.
    fn start(name: &str, at: &str) -> Option<Self> {
        match Clocks::new() {
            Ok(clocks) => {
                let development = Development::start_as(|command| {
                    // Set the clock only now, because the start may have waited for other tests' nodes to
                    // stop.
                    set_clock(&clocks, at);
                    clocks.wrap_command(1, command)
                });
                Some(Self { clocks, development })
            }
            Err(reason) => {
                skip(name, &reason);
                None
            }
        }
    }

    /// Kills the node, and restarts it at a later time.
    fn restart_at(&mut self, at: &str) {
        self.development.node.kill();
        set_clock(&self.clocks, at);
        self.development.restart_as(|command| self.clocks.wrap_command(1, command));
    }

    fn api(&self) -> Api {
        self.development.api()
    }

    /// Creates a cron task in the time zone of Berlin.
    fn create_in_berlin(&self, expression: &str, dst: Value) -> String {
        let trigger =
            json!({ "type": "cron", "expression": expression, "timezone": "Europe/Berlin", "dst": dst });
        self.api().create_id(&noop(&unique(expression), &trigger))
    }

    /// The scheduled times of day, in UTC, of a task's successful executions.
    fn fire_times(&self, task: &str) -> Vec<String> {
        let ended = executions(&self.api(), task).into_iter().filter(|one| one["status"] == "succeeded");
        let mut instants: Vec<String> =
            ended.filter_map(|one| Some(one["scheduled_at"].as_str()?[11..16].to_owned())).collect();
        instants.sort_unstable();
        instants
    }
}

/// Sets the clock to this time.
fn set_clock(clocks: &Clocks, at: &str) {
    let ahead = Timestamp::parse(at).expect("RFC 3339").0 - now_ms();
    clocks.set(1, &format!("+{}s", ahead / 1_000));
}

#[test]
fn a_dst_gap_follows_each_tasks_policy() {
    // In Berlin 02:00 becomes 03:00, at 01:00 UTC.
    let Some(mut night) = FakeClockNode::start("the night without an hour", "2037-03-29T00:59:55Z") else {
        return;
    };
    let [cron, skip, shift] =
        ["cron", "skip", "shift"].map(|gap| night.create_in_berlin("30 2 * * *", json!({ "gap": gap })));
    let wildcard = night.create_in_berlin("*/30 2 * * *", json!({}));
    until("the first minute after the gap has fired", || !night.fire_times(&cron).is_empty());
    night.restart_at("2037-03-29T01:29:56Z");
    until("the shifted time has fired", || !night.fire_times(&shift).is_empty());
    let times = [&cron, &skip, &shift, &wildcard].map(|task| night.fire_times(task).join(" "));
    assert_eq!(times, ["01:00", "", "01:30", ""]);
}

#[test]
fn a_dst_fold_follows_each_tasks_policy() {
    // In Berlin 03:00 becomes 02:00, at 01:00 UTC.
    let Some(mut night) = FakeClockNode::start("the night with an hour twice", "2037-10-25T00:29:55Z") else {
        return;
    };
    let [cron, first, second, both] = ["cron", "first", "second", "both"]
        .map(|fold| night.create_in_berlin("30 2 * * *", json!({ "fold": fold })));
    let wildcard = night.create_in_berlin("30 * * * *", json!({}));
    until("02:30 has fired", || {
        !night.fire_times(&both).is_empty() && !night.fire_times(&wildcard).is_empty()
    });
    night.restart_at("2037-10-25T01:29:56Z");
    until("02:30 has fired again", || {
        !night.fire_times(&second).is_empty() && night.fire_times(&both).len() == 2
    });
    until("the wildcard ran again", || night.fire_times(&wildcard).len() == 2);
    let times = [&cron, &first, &second, &both, &wildcard].map(|task| night.fire_times(task).join(" "));
    assert_eq!(times, ["00:30", "00:30", "01:30", "00:30 01:30", "00:30 01:30"]);
}

/// Ten thousand occurrences of each task pass while no node is up.
#[test]
fn thousands_of_missed_occurrences_are_one_event_with_a_range_and_a_count() {
    let begin = "2037-06-01T12:00:00Z";
    let Some(mut outage) = FakeClockNode::start("thousands of missed instants", begin) else { return };
    let create = |policy: &str| {
        let misfire = json!({ "policy": policy, "grace": "1s", "window": "5s" });
        let task = with(noop(policy, &every_second()), json!({ "misfire": misfire, "overlap": "allow" }));
        outage.api().create_id(&task)
    };
    let tasks = ["skip", "run_latest", "run_all"].map(create);
    tasks.iter().for_each(|task| until("it runs", || !outage.fire_times(task).is_empty()));
    outage.restart_at("2037-06-01T15:00:00Z");
    let again = Timestamp::parse("2037-06-01T15:00:00Z").expect("RFC 3339").0;
    for task in &tasks {
        let fired = || -> Vec<i64> {
            executions(&outage.api(), task).iter().map(|one| millis(&one["scheduled_at"])).collect()
        };
        until("it runs again", || fired().iter().any(|instant| *instant > again));
        let events = items(&outage.api().get(&format!("/api/scheduled-tasks/{task}/events?limit=1000")));
        let missed: Vec<&Value> =
            events.iter().filter(|event| event["type"] == "TaskMissed").map(|event| &event["data"]).collect();
        // One more occurrence can leave the misfire window while the range is being committed.
        let counts: Vec<i64> = missed.iter().map(|it| it["count"].as_i64().expect("a count")).collect();
        assert!(matches!(counts[..], [count] | [count, 1] if count > 10_000), "{missed:?}");
        let first = millis(&missed[0]["first"]);
        let last = millis(&missed[missed.len() - 1]["last"]);
        assert!(counts.iter().sum::<i64>() == (last - first) / 1_000 + 1, "{missed:?}");
        // The occurrences just before and after the range ran, and none within it did.
        let fired = fired();
        let has_fired = |instant: i64| fired.contains(&instant);
        assert!(
            has_fired(first - 1_000)
                && has_fired(last + 1_000)
                && !(first..=last).step_by(1_000).any(has_fired)
        );
    }
}
