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
fn a_retry_keeps_the_number_of_its_run_and_an_older_form_gets_only_variables() {
    let development = Development::start();
    let api = development.api();
    let line = r#"echo "[$ESCAPEMENT_RUN_NUMBER, \"$ESCAPEMENT_RUN_URL\", \"{{run.id}}\"]" > "$ESCAPEMENT_RESULT_FILE"; test $ESCAPEMENT_ATTEMPT = 2"#;
    let task = api.create_id(&json!({ "name": "old", "action": { "type": "process", "shell": line } }));
    let first = run(&api, &task);
    await_status(&api, &first, "failed");
    await_status(&api, &run(&api, &task), "failed");

    run_cli(&api, &["execution", "retry", &first], None).expect(0);
    let retried = await_status(&api, &first, "succeeded");
    assert_eq!((&retried["result"][0], &retried["result"][2]), (&json!(1), &json!("{{run.id}}")));
    let url = retried["result"][1].as_str().expect("a URL");
    assert!(
        url.starts_with("http://") && url.ends_with(&format!("/executions/{}", text(&retried, "id"))),
        "{url}"
    );
}
