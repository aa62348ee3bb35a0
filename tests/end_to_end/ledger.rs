//! The ledger's routes and commands, and that events give the same verdicts as a node.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_count, due_in, every_second, noop, script, with};
use crate::harness::development::Development;
use crate::harness::program::{escapement, run_cli};
use crate::harness::wait::{instant_in, until};
use crate::retention::{LargeTask, SHORT_RETENTION};

/// A name that is dangerous in a spreadsheet and on a page.
const HOSTILE: &str = "=<b>copy";

/// Creates a task that succeeds, one that fails, and a successor of the latter. Returns the id of the failed one.
fn create_tasks(api: &Api) -> String {
    let good = api.create_id(&with(noop("good", &due_in(0)), json!({ "labels": { "team": "qa" } })));
    let bad = api.create_id(&script("bad", &due_in(1_000), "exit 3"));
    api.create(&noop(HOSTILE, &json!({ "type": "after", "tasks": [bad] })));
    await_count(api, &good, "succeeded", 1);
    await_count(api, &bad, "failed", 1);
    bad
}

fn verdicts(page: &Value) -> Vec<String> {
    let line = |item: &Value| format!("{} {}", text(item, "task_name"), text(item, "verdict"));
    let mut lines: Vec<_> = items(page).iter().map(line).collect();
    lines.sort();
    lines
}

/// The arguments for a ledger that reaches from yesterday to tomorrow.
fn ledger<'a>(more: &[&'a str]) -> Vec<&'a str> {
    [&["ledger", "--from", "yesterday", "--to", "tomorrow"][..], more].concat()
}

fn without_time(mut page: Value) -> Value {
    page["as_of"].take();
    page
}

#[test]
fn a_failure_shows_in_every_command_until_it_is_resolved() {
    let development = Development::start();
    let api = development.api();
    let from = instant_in(-1_000);
    let bad = create_tasks(&api);
    let cli = |arguments: &[&str], code| run_cli(&api, arguments, None).expect(code);

    let page = cli(&ledger(&["-o", "json"]), 1).json();
    assert_eq!(verdicts(&page), ["=<b>copy missing", "bad failed", "good done"]);
    assert_eq!((&page["totals"]["due"], &page["totals"]["problems"]), (&json!(3), &json!(2)));
    assert_eq!(api.all("/api/ledger?limit=1"), items(&page));
    assert!(cli(&ledger(&[]), 1).out.contains("its predecessor `bad` did not succeed"));
    assert_eq!(verdicts(&cli(&ledger(&["--label", "team=qa", "-o", "json"]), 0).json()), ["good done"]);
    assert_eq!(verdicts(&api.get(&format!("/api/ledger?from={from}&verdict=failed"))), ["bad failed"]);
    for (query, status) in
        [("task=god", 404), ("label=", 400), ("from=2999-01-01", 400), ("format=csv&limit=1", 400)]
    {
        assert_eq!(api.send("GET", &format!("/api/ledger?{query}"), &[], None).status, status, "{query}");
    }

    assert!(cli(&["status"], 0).out.starts_with("2 problems need attention"));
    assert!(cli(&["task", "list"], 0).out.contains("unhealthy (missing)"));
    assert!(cli(&["task", "show", "bad"], 0).out.contains("unhealthy (failed)"));
    let fires = cli(&["audit", "fires", "--from", &from, "--to", &instant_in(0), "--task", &bad], 0).out;
    assert!(fires.contains("  bad   failed  ") && fires.contains("\nverdicts: 1 failed"), "{fires}");

    assert!(cli(&ledger(&["--csv"]), 1).out.contains("\"'=<b>copy\""));
    let html = cli(&ledger(&["--html"]), 1).out;
    assert!(html.contains("=&lt;b&gt;copy") && !html.contains("<b>"), "{html}");
    let checkpoint =
        html.split("<pre id=\"checkpoint\">").nth(1).and_then(|rest| rest.split("</pre>").next());
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, checkpoint.expect("a checkpoint")).expect("written");
    cli(&["audit", "verify", "--checkpoint", &file.path().display().to_string()], 0);

    let failed = items(&api.get("/api/ledger?task=bad")).remove(0);
    cli(&["resolve", "good", "--at", &text(&failed, "date"), "--reason", "nothing failed"], 1);
    cli(&["resolve", "bad", "--at", &text(&failed, "scheduled_at"), "--reason", "known"], 0);
    assert_eq!(api.get(&format!("/api/scheduled-tasks/{bad}"))["verdict"], Value::Null);
    cli(&["task", "delete", HOSTILE], 0);
    let resolved = cli(&["resolve", HOSTILE, "--at", &text(&failed, "date"), "--reason", "retired"], 0).out;
    assert!(resolved.starts_with(HOSTILE) && resolved.contains("retired"), "{resolved}");
    let page = cli(&ledger(&["-o", "json"]), 0).json();
    assert_eq!(verdicts(&page), ["=<b>copy resolved", "bad resolved", "good done"]);
    assert!(cli(&["status"], 0).out.starts_with("healthy"));
}

#[test]
fn a_range_of_dates_is_resolved_at_once() {
    let development = Development::start();
    let api = development.api();
    let fields = json!({ "overlap": "allow", "max_runs": 2, "retry": { "max_attempts": 1 } });
    await_count(&api, &api.create_id(&with(script("bad", &every_second(), "exit 3"), fields)), "failed", 2);
    // A busy machine may also have missed some.
    let problems =
        run_cli(&api, &ledger(&["-o", "json"]), None).expect(1).json()["totals"]["problems"].take();

    let resolve = ["resolve", "bad", "--from", "yesterday", "--to", "today", "--reason", "retired"];
    for count in [problems, json!(0)] {
        let output = run_cli(&api, &resolve, None).expect(0).out;
        assert!(output.starts_with(&format!("resolved {count} occurrences of bad")), "{output}");
    }
    run_cli(&api, &ledger(&[]), None).expect(0);
}

#[test]
fn the_events_give_the_same_ledger_as_the_node() {
    let mut development = Development::start();
    let api = development.api();
    create_tasks(&api);
    let online = without_time(run_cli(&api, &ledger(&["-o", "json"]), None).expect(1).json());
    assert_eq!(items(&online).len(), 3);
    let csv = run_cli(&api, &ledger(&["--csv"]), None).expect(1).out;
    let recomputed = run_cli(&api, &ledger(&["--recompute", "-o", "json"]), None).expect(1).json();
    assert_eq!(without_time(recomputed), online);
    let export = run_cli(&api, &["audit", "export", "--format", "jsonl", "--records"], None).expect(0).out;

    assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    let data = development.data().display().to_string();
    assert_eq!(without_time(escapement(&ledger(&["--data", &data, "-o", "json"])).expect(1).json()), online);
    assert_eq!(escapement(&ledger(&["--data", &data, "--csv"])).expect(1).out, csv);

    let file = tempfile::NamedTempFile::new().expect("a file");
    let path = file.path().display().to_string();
    std::fs::write(&file, &export).expect("written");
    assert_eq!(
        without_time(escapement(&ledger(&["--events", &path, "-o", "json"])).expect(1).json()),
        online
    );
    let edited = |from: &str, to: &str| {
        std::fs::write(&file, export.replacen(from, to, 1)).expect("written");
        escapement(&ledger(&["--events", &path])).expect(1).err
    };
    assert!(!edited("", "").contains("differs"));
    assert!(edited(r#""actor":""#, r#""actor":"not "#).contains("line 1 of"));
    for (from, to) in [(r#""data":{"#, r#""data":{"by":"ada","#), (r#""log_index":"#, r#""log_index":1"#)] {
        assert!(edited(from, to).contains("was not verified: line 1 differs"), "{to}");
    }
    assert!(edited(r#""tenant":"acme""#, r#""tenant":"globex""#).contains("line 2 of"));

    let mut lines: Vec<_> = export.lines().collect();
    lines.remove(1);
    std::fs::write(&file, lines.join("\n")).expect("written");
    let refused = escapement(&ledger(&["--events", &path])).expect(1);
    assert!(refused.out.is_empty() && refused.err.contains("event 2 "), "{refused:?}");
}

#[test]
fn the_rows_of_an_export_add_up_to_the_totals_of_a_frequent_task() {
    let development = Development::start();
    let api = development.api();
    api.create(&noop("beat", &json!({ "type": "cron", "expression": "* * * * *" })));
    let day = instant_in(2 * 86_400_000);

    let page = api.get(&format!("/api/ledger?from={day}&to={day}"));
    assert_eq!(page["tasks"][0]["days"][0]["counts"], json!({ "pending": 1_440 }));
    let csv = run_cli(&api, &["ledger", "--from", &day, "--to", &day, "--csv"], None).expect(0).out;
    let counts: Vec<u64> = csv.lines().filter_map(|row| row.split(',').nth(5)?.parse().ok()).collect();
    assert!(counts.len() < 100 && counts.iter().sum::<u64>() == 1_440, "{csv}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_ledger_is_computed_from_the_state_that_replaces_pruned_events() {
    let development = Development::start_as(|mut command| {
        command.envs(SHORT_RETENTION);
        command
    });
    let api = development.api();
    api.create(&noop("later", &json!({ "type": "once", "at": instant_in(3_600_000) })));
    let large = LargeTask::create(&api);
    until("the task's definition is pruned", || {
        large.change(&api);
        items(&api.get("/api/audit/chains")).iter().any(|chain| chain["let_go_seq"].as_u64() > Some(20))
    });

    let online = run_cli(&api, &ledger(&["-o", "json"]), None).expect(0).json();
    assert_eq!(verdicts(&online), ["later pending"]);
    let recomputed = run_cli(&api, &ledger(&["--recompute", "-o", "json"]), None).expect(1);
    assert!(recomputed.err.contains("were pruned"), "{recomputed:?}");
    assert_eq!(without_time(recomputed.json()), without_time(online));
}
