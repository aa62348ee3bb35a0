//! Scripts and the values of runs, on a node.

use serde_json::json;

use crate::harness::api::text;
use crate::harness::definitions::{await_count, await_status, run};
use crate::harness::development::Development;
use crate::harness::program::run_cli;

#[test]
fn a_backfill_has_the_dates_of_its_zone_in_steps_and_calls() {
    let development = Development::start();
    let api = development.api();
    let report = r#"echo "seen=$ESCAPEMENT_RUN_DATE $ESCAPEMENT_RUN_WEEKDAY $ESCAPEMENT_RUN_NUMBER ${DAY-}" >> "$ESCAPEMENT_RESULT_FILE""#;
    let called = api.create_id(&json!({ "name": "called", "script": report }));
    let task = api.create_id(&json!({
        "name": "load",
        "trigger": { "type": "cron", "expression": "30 0 1 3 *", "timezone": "Europe/Berlin" },
        "env": { "DAY": "{{run.previous_date}}" },
        "steps": {
            "own": { "script": report },
            "check": {
                "needs": "own",
                "env": { "SEEN": "{{steps.own.result.seen}}" },
                "script": "#!/usr/bin/env sh\ntest \"$SEEN\" = '2024-03-01 Fri 1 2024-02-29'",
            },
            "call": { "call": { "task": "called" } },
        },
    }));

    let backfill =
        ["task", "backfill", "load", "--from", "2024-02-01T00:00:00Z", "--to", "2024-04-01T00:00:00Z"];
    run_cli(&api, &backfill, None).expect(0);
    await_count(&api, &task, "succeeded", 1);
    assert_eq!(
        await_count(&api, &called, "succeeded", 1)[0]["result"],
        json!({ "seen": "2024-03-01 Fri 1 " })
    );
}

#[test]
fn a_retry_keeps_the_number_of_its_run_and_a_shell_line_gets_variables_and_references() {
    let development = Development::start();
    let api = development.api();
    let line = r#"set -e; echo "[$ESCAPEMENT_RUN_NUMBER, \"$ESCAPEMENT_RUN_URL\", \"{{run.id}}\"]" > "$ESCAPEMENT_RESULT_FILE"; test $ESCAPEMENT_ATTEMPT = 2"#;
    let task = api.create_id(&json!({ "name": "old", "action": { "type": "process", "shell": line } }));
    let first = run(&api, &task);
    await_status(&api, &first, "failed");
    await_status(&api, &run(&api, &task), "failed");

    run_cli(&api, &["execution", "retry", &first], None).expect(0);
    let retried = await_status(&api, &first, "succeeded");
    assert_eq!((&retried["result"][0], &retried["result"][2]), (&json!(1), &json!(first)));
    let url = retried["result"][1].as_str().expect("a URL");
    assert!(
        url.starts_with("http://") && url.ends_with(&format!("/executions/{}", text(&retried, "id"))),
        "{url}"
    );
}

#[test]
fn a_business_date_reaches_titles_calls_and_the_tasks_after_its_run() {
    let development = Development::start();
    let api = development.api();
    let jobs = r#"
calendars: [{name: bank, days: [Sat, Sun]}]
tasks:
- name: called
  script: &report echo "seen=$ESCAPEMENT_RUN_BUSINESS_DATE $ESCAPEMENT_RUN_PREVIOUS_BUSINESS_DATE $ESCAPEMENT_RUN_TIMEZONE" > "$ESCAPEMENT_RESULT_FILE"
- name: load
  trigger: {type: cron, expression: "0 3 2 4 *", timezone: Asia/Tokyo, day_starts_at: "07:00", business_days: {calendar: bank, roll: skip}}
  title: "{{run.business_date}} {{run.date}}"
  steps: {call: {call: called}}
- {name: send, trigger: {type: after, tasks: [load], timezone: America/Denver}, script: *report}
"#;
    run_cli(&api, &["apply", "-f", "-"], Some(jobs)).expect(0);
    run_cli(&api, &["task", "backfill", "load", "--from", "2024-03-01", "--to", "2024-05-01"], None)
        .expect(0);

    let run_of = |name: &str| {
        let task = run_cli(&api, &["task", "show", name, "-o", "json"], None).json();
        await_count(&api, &text(&task, "id"), "succeeded", 1).remove(0)
    };
    assert_eq!(run_of("load")["title"], "2024-04-01 2024-04-02");
    assert_eq!(run_of("called")["result"]["seen"], "2024-04-01 2024-03-29 Asia/Tokyo");
    assert_eq!(run_of("send")["result"]["seen"], "2024-04-01 2024-03-29 America/Denver");
}
