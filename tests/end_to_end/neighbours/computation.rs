//! One tenant's slow schedules and scripts, beside another tenant's schedule and requests.

use serde_json::json;

use super::{MACHINE, assert_on_time};
use crate::harness::api::Api;
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_count, every_second, executions, noop, unique};
use crate::harness::wait::{instant_in, now_ms};

const LATE_MS_MAX: i64 = 250;
const DAY_MS: i64 = 86_400_000;
/// The occurrences of the quiet tenant during which the other one works.
const OCCURRENCES: usize = 6;

/// Repeats `work` as one tenant, while another one has a task of every second and sends requests.
fn assert_neighbour_on_time(cluster: &Cluster, work: impl Fn() + Sync) {
    let quiet = tenant(cluster, "quiet");
    let task = quiet.create_id(&noop("every second", &every_second()));
    await_count(&quiet, &task, "succeeded", 1);
    let occurrences = executions(&quiet, &task).len() + OCCURRENCES;

    // Its own scripts need the pool too.
    let plan = json!({ "name": "small", "interpreter": ["/bin/sh", "-e"], "script": "echo small" });
    let mut slowest_ms = 0;
    std::thread::scope(|threads| {
        let busy = threads.spawn(|| {
            while executions(&quiet, &task).len() < occurrences {
                work();
            }
        });
        while !busy.is_finished() {
            let began = now_ms();
            quiet.get(&format!("/api/scheduled-tasks/{task}"));
            quiet.post("/api/scheduled-tasks/by-name/small/plan", &plan).expect(200);
            slowest_ms = slowest_ms.max(now_ms() - began);
        }
    });

    println!("slowest pair of requests: {slowest_ms} ms");
    assert!(slowest_ms < LATE_MS_MAX);
    await_count(&quiet, &task, "succeeded", executions(&quiet, &task).len() + 1);
    assert_on_time(&quiet, &task, LATE_MS_MAX);
}

fn tenant(cluster: &Cluster, name: &str) -> Api {
    cluster.any().with_token(&cluster.mint("ada", name, &["admin"]))
}

#[test]
#[ignore = "long"]
fn a_tenant_stays_on_time_while_another_edits_the_calendar_of_tasks_with_the_largest_offset() {
    let _alone = MACHINE.lock();
    let cluster = Cluster::start(1);
    let busy = tenant(&cluster, "busy");
    // Each version closes another day within the offset, and so moves every occurrence.
    let save_calendar = |edit: i64| {
        let days = Vec::from_iter((0..=edit).map(|day| instant_in((-2 - 3 * day) * DAY_MS)[..10].to_owned()));
        let calendar = json!({ "mode": "exclude", "days": days }).to_string();
        let reply = busy.send("PUT", "/api/calendars/bank", &[], Some(&calendar));
        assert!(reply.status < 300, "{}", reply.json());
    };
    save_calendar(0);

    // Those of every second fire during the test.
    let expressions = ["* * * * *"; 20].into_iter().chain(["* * * * * *"; 4]);
    for expression in expressions {
        let business_days = json!({ "calendar": "bank", "roll": "next", "offset": 100 });
        let trigger = json!({ "type": "cron", "expression": expression, "business_days": business_days });
        busy.create(&noop(&unique("offset"), &trigger));
    }

    assert_neighbour_on_time(&cluster, || {
        (1..=32).for_each(&save_calendar);
        busy.get("/api/scheduled-tasks");
    });
}

#[test]
#[ignore = "long"]
fn a_tenant_stays_on_time_while_another_saves_scripts_that_are_slow_to_parse() {
    let _alone = MACHINE.lock();
    let cluster = Cluster::start(1);
    let busy = tenant(&cluster, "busy");
    let save = |repeated: &str| {
        let script = repeated.repeat(45_000 / repeated.len());
        let saved = busy
            .create(&json!({ "name": unique("slow"), "interpreter": ["/bin/sh", "-e"], "script": script }));
        assert!(saved["warnings"].to_string().contains("too complex to parse"), "{}", saved["warnings"]);
    };

    assert_neighbour_on_time(&cluster, || {
        std::thread::scope(|threads| {
            for repeated in ["a=(", "a=(", "cat <<a ", "a|"] {
                threads.spawn(move || save(repeated));
            }
        });
    });
}
