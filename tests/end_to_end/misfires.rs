//! Misfires: what happens to occurrences that could not fire on time after an outage or a pause, also in
//! large numbers.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_count, await_successes, executions, noop, with};
use crate::harness::development::Development;
use crate::harness::wait::{instant_in, millis, now_ms, until};

/// A trigger that fires on every whole second.
fn beat() -> Value {
    json!({ "type": "interval", "every": "1s", "anchor": "2026-01-01T00:00:00Z" })
}

/// Creates a task that fires every second, with this misfire policy.
fn task(api: &Api, policy: &str, window: &str) -> String {
    let misfire = json!({ "policy": policy, "grace": "500ms", "window": window });
    api.create_id(&with(noop(policy, &beat()), json!({ "misfire": misfire, "overlap": "allow" })))
}

/// The scheduled times of the occurrences that fired, in order.
#[track_caller]
fn fired(api: &Api, task: &str) -> Vec<i64> {
    let mut fired: Vec<i64> =
        executions(api, task).iter().map(|execution| millis(&execution["scheduled_at"])).collect();
    fired.sort_unstable();
    fired
}

/// The ranges of missed occurrences, as (first, last, count).
#[track_caller]
fn missed(api: &Api, task: &str) -> Vec<(i64, i64, u64)> {
    let events = items(&api.get(&format!("/api/scheduled-tasks/{task}/events?limit=1000")));
    let missed = events.iter().filter(|event| event["type"] == "TaskMissed").map(|event| &event["data"]);
    missed
        .map(|data| {
            let count = data["count"].as_u64().expect("a count");
            (millis(&data["first"]), millis(&data["last"]), count)
        })
        .collect()
}

/// Asserts that every occurrence from the task's first fire to `until` was either fired or missed, exactly
/// once.
#[track_caller]
fn assert_no_gaps(api: &Api, task: &str, until: i64) {
    let mut instants = fired(api, task);
    let first = instants[0];
    for (from, to, count) in missed(api, task) {
        assert_eq!(
            i64::try_from(count).expect("a small number"),
            (to - from) / 1_000 + 1,
            "one occurrence per second"
        );
        instants.extend((from..=to).step_by(1_000));
    }
    instants.sort_unstable();
    instants.retain(|instant| *instant <= until);
    let expected: Vec<i64> = (first..=until).step_by(1_000).collect();
    assert_eq!(instants, expected);
}

/// Waits until a task has fired an occurrence later than `instant`.
#[track_caller]
fn await_fire_after(api: &Api, task: &str, instant: i64) {
    until("it fires again", || fired(api, task).last().is_some_and(|last| *last > instant));
}

#[test]
fn a_pause_is_caught_up_by_policy_when_it_ends() {
    let development = Development::start();
    let api = development.api();
    let tasks = [("skip", "1h"), ("run_latest", "1h"), ("run_all", "1h"), ("run_all", "2s")]
        .map(|(policy, window)| task(&api, policy, window));
    let all = |what: &str| {
        for task in &tasks {
            api.post(&format!("/api/scheduled-tasks/{task}/{what}"), &Value::Null).expect(200);
        }
    };
    tasks.iter().for_each(|task| drop(await_count(&api, task, "succeeded", 1)));
    all("pause");
    let begin = now_ms();
    until("occurrences have passed during the pause", || now_ms() >= begin + 5_000);
    let before = tasks.clone().map(|task| fired(&api, &task));
    assert!(before.iter().flatten().all(|instant| *instant <= begin), "nothing fires in a pause");
    // Every occurrence older than this is past its grace period.
    let end = now_ms() - 500;
    all("resume");
    for task in &tasks {
        await_fire_after(&api, task, end + 1_000);
        assert_no_gaps(&api, task, end);
    }
    let within = |task: &str| fired(&api, task).iter().filter(|at| (begin..end).contains(*at)).count();
    let [skip, latest, all, few] = tasks.each_ref().map(|task| (within(task), missed(&api, task)));
    assert_eq!((skip.0, skip.1.len()), (0, 1), "one event for all of them: {skip:?}");
    assert!(skip.1[0].2 >= 4, "{skip:?}");
    assert!(latest.1.len() == 1 && latest.1[0].2 >= 3, "all but the latest, as one event: {latest:?}");
    assert!(all.0 >= 3 && all.1.is_empty(), "none is missed: {all:?}");
    assert!(few.1.len() == 1 && few.0 <= 2, "occurrences outside the window are missed: {few:?}");
}

#[test]
fn an_outage_is_one_event_with_its_range_and_catch_up_is_marked() {
    let mut development = Development::start();
    let api = development.api();
    let [skip, latest, all] = ["skip", "run_latest", "run_all"].map(|policy| task(&api, policy, "1h"));
    let tasks = [&skip, &latest, &all];
    tasks.iter().for_each(|task| drop(await_count(&api, task, "succeeded", 1)));
    development.node.kill();
    let begin = now_ms();
    until("occurrences have passed during the outage", || now_ms() >= begin + 4_500);
    development.restart();
    let api = development.api();
    let end = now_ms();
    for task in tasks {
        await_fire_after(&api, task, end);
        assert_no_gaps(&api, task, end);
    }
    for task in [&skip, &latest] {
        let missed = missed(&api, task);
        assert!(missed.len() == 1 && missed[0].2 >= 3, "{missed:?}");
        // Each missed occurrence can be explained.
        let first = escapement_domain::timestamp::Timestamp(missed[0].0);
        let response = api.get(&format!("/api/scheduled-tasks/{task}/explain?at={first}"));
        let instant = &response["instant"];
        assert_eq!(
            (&instant["status"], &instant["reason"]),
            (&json!("missed"), &json!("passed_over")),
            "{response}"
        );
    }
    assert!(missed(&api, &all).is_empty(), "caught-up occurrences are not missed");
    let late = |one: &Value| one["lateness_ms"].as_u64().is_some_and(|late| late > 1_000);
    let late = executions(&api, &all).into_iter().find(late).expect("one of the first in the outage");
    let response = api.get(&format!("/api/scheduled-tasks/{all}/explain?at={}", text(&late, "scheduled_at")));
    let instant = &response["instant"];
    assert_eq!((&instant["status"], &instant["reason"]), (&json!("late"), &json!("made_good")), "{response}");
    assert_eq!(instant["execution_id"], late["id"], "{response}");
}

/// Catch-up is rate-limited to a thousand fires per second.
#[test]
fn catch_up_of_many_tasks_is_rate_limited() {
    const HERD: usize = 2_500;
    let mut development = Development::start();
    let api = development.api();
    let at = now_ms() / 1_000 * 1_000 + 20_000;
    let once = json!({ "type": "once", "at": escapement_domain::timestamp::Timestamp(at).to_string() });
    let misfire = json!({ "misfire": { "policy": "run_latest", "grace": "1s", "window": "1h" } });
    let herd: Vec<Value> =
        (0..HERD).map(|number| with(noop(&format!("{number}"), &once), misfire.clone())).collect();
    assert_eq!(api.post("/api/scheduled-tasks/bulk", &json!(herd)).expect(200)["created"], json!(HERD));
    assert!(now_ms() < at, "all tasks are created before they are due");
    development.node.kill();
    until("its scheduled time and grace period have passed", || now_ms() > at + 1_500);
    development.restart();
    let api = development.api();
    await_successes(&api, HERD);
    let mut fired: Vec<i64> = crate::harness::definitions::all_executions(&api)
        .iter()
        .map(|execution| millis(&execution["fired_at"]))
        .collect();
    fired.sort_unstable();
    assert_eq!(fired.len(), HERD, "each once");
    let most =
        fired.iter().map(|from| fired.iter().filter(|at| (*from..from + 1_000).contains(*at)).count()).max();
    assert!(most <= Some(1_300), "{most:?} in one second");
}

/// Jitter depends only on the task and the occurrence, not on the leader or on when the node started.
#[test]
fn jitter_is_determined_by_the_task_and_the_occurrence() {
    let mut development = Development::start();
    let jitter = escapement_domain::timestamp::Span::seconds(2);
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
            let instant = escapement_domain::timestamp::Timestamp(millis(&execution["scheduled_at"]));
            let chosen =
                escapement_domain::schedule::jitter_of(task.parse().expect("an id"), instant, jitter);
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

#[test]
fn start_end_and_max_runs_bound_the_occurrences() {
    let development = Development::start();
    let api = development.api();
    let second = now_ms() / 1_000 * 1_000;
    let start = second + 2_000;
    let end = second + 4_000;
    let at = |ms: i64| escapement_domain::timestamp::Timestamp(ms).to_string();
    let window = json!({ "start_at": at(start), "end_at": at(end), "overlap": "allow" });
    let bounded = api.create_id(&with(noop("bounded", &beat()), window));
    let thrice = api.create_id(&with(noop("thrice", &beat()), json!({ "max_runs": 3, "overlap": "allow" })));
    for task in [&bounded, &thrice] {
        until("it is finished", || api.get(&format!("/api/scheduled-tasks/{task}"))["state"] == "finished");
    }
    // Both bounds are inclusive.
    assert_eq!(fired(&api, &bounded), [start, start + 1_000, end]);
    await_count(&api, &thrice, "succeeded", 3);
    let fire_times = fired(&api, &thrice);
    assert!(fire_times.len() == 3 && fire_times[2] - fire_times[0] == 2_000, "{fire_times:?}");
    let response = api.get(&format!("/api/scheduled-tasks/{thrice}/next"));
    assert_eq!(response["fires"], json!([]));
}

/// With jitter far longer than the grace period, nearly every fire comes after the grace period, yet none is
/// missed.
#[test]
fn jitter_does_not_count_as_lateness() {
    let development = Development::start();
    let api = development.api();
    let tasks = ["skip", "run_latest", "run_all"].map(|policy| {
        let misfire = json!({ "policy": policy, "grace": "1s", "window": "1m" });
        let every = json!({ "type": "interval", "every": "2s", "anchor": "2026-01-01T00:00:00Z" });
        let fields = json!({ "misfire": misfire, "jitter": "6s", "overlap": "allow" });
        api.create_id(&with(noop(policy, &every), fields))
    });
    for task in &tasks {
        await_count(&api, task, "succeeded", 8);
        assert_eq!(missed(&api, task), [], "there was no outage");
        let late = |execution: &Value| millis(&execution["started_at"]) - millis(&execution["scheduled_at"]);
        let late: Vec<i64> = executions(&api, task).iter().map(late).collect();
        assert!(late.iter().any(|late| *late > 1_000), "{late:?}");
    }
}
