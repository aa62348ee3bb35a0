//! Reports: as text, as a page, and mailed by a task.

use serde_json::json;

use crate::harness::definitions::{await_status, manual, noop, run, script};
use crate::harness::development::Development;
use crate::harness::mail::MailServer;
use crate::harness::program::run_cli;
use crate::harness::wait::until;

#[test]
fn a_task_mails_a_report_and_keeps_it_as_output() {
    let mail = MailServer::start();
    let development = Development::start_as(|mut command| {
        command.env("ESCAPEMENT__EMAIL__SERVER", mail.url());
        command.env("ESCAPEMENT__EMAIL__FROM", "Escapement <escapement@example.com>");
        command
    });
    let api = development.api();
    let [healthy, failing] = [noop("<b>well", &manual()), script("ill", &manual(), "exit 3")];
    await_status(&api, &run(&api, &api.create_id(&healthy)), "succeeded");
    await_status(&api, &run(&api, &api.create_id(&failing)), "failed");
    let page = run_cli(&api, &["report", "--compliance", "--html"], None).expect(0).out;
    assert!(page.contains("50.0 % of 2 executions succeeded") && !page.contains("<b>well"), "{page}");
    assert!(
        page.contains("admin: TaskCreated (2)") && page.contains("events are intact and in order"),
        "{page}"
    );

    let table = run_cli(&api, &["report", "--csv"], None).expect(0).out;
    let lines: Vec<&str> = table.lines().collect();
    assert!(lines[0].starts_with("task_id,task,runs,") && lines.len() == 3, "{table}");
    assert!(lines[1].contains(r#","ill",1,0,1,0.000,"#), "tasks with the most failures come first: {table}");

    let judged = run_cli(&api, &["report", "--objective", "0.9"], None).expect(0).out;
    assert!(
        judged.contains("90.0 %") && judged.contains("- ill: 0.0 % of 1 execution succeeded"),
        "{judged}"
    );

    // This notification is used only for reports, and does not subscribe to the failing task.
    let office =
        json!({ "events": ["AlertRaised"], "channel": { "type": "email", "to": "office@example.com" } });
    api.send("PUT", "/api/notifications/office", &[], Some(&office.to_string())).expect(201);
    let weekly = json!({ "name": "weekly", "trigger": { "type": "cron", "expression": "0 8 * * 1" },
        "action": { "type": "builtin", "operation": "report", "parameters": { "period": "7d", "notification": "office" } } });
    let sent = run(&api, &api.create_id(&weekly));
    await_status(&api, &sent, "succeeded");
    until("it arrives", || !mail.mails().is_empty());
    let mail = mail.mails().remove(0);
    assert!(
        mail.contains("office@example.com")
            && mail.contains("executions succeeded")
            && mail.contains("report.html"),
        "{mail}"
    );
    assert!(
        run_cli(&api, &["execution", "logs", &sent], None)
            .expect(0)
            .out
            .contains("ill: 1 execution, 1 failed")
    );
}

#[test]
fn a_report_names_a_deleted_task_and_its_end_can_be_proved() {
    let development = Development::start();
    let api = development.api();
    let execution = run(&api, &api.create_id(&noop("gone", &manual())));
    await_status(&api, &execution, "succeeded");
    run_cli(&api, &["task", "delete", "gone"], None).expect(0);
    let report = run_cli(&api, &["report"], None).expect(0).out;
    assert!(report.contains("gone (deleted): 1 execution, 0 failed"), "{report}");
    let proof = run_cli(&api, &["audit", "prove", &execution], None).expect(0).out;
    let proven = run_cli(&api, &["audit", "verify", "--proof", "-"], Some(&proof)).expect(0).out;
    assert!(proven.contains("TaskCompleted") && proven.contains(&execution), "{proven}");
}

#[test]
fn a_report_counts_the_failures_that_retries_have_cured() {
    let development = Development::start();
    let api = development.api();
    let retry = json!({ "max_attempts": 2, "initial_delay": "10ms" });
    let task = json!({ "name": "flaky", "retry": retry, "script": "[ $ESCAPEMENT_ATTEMPT = 2 ]" });
    await_status(&api, &run(&api, &api.create_id(&task)), "succeeded");
    let step = json!({ "retry": retry, "script": task["script"] });
    let workflow = json!({ "name": "steps", "steps": { "a": step, "b": step } });
    await_status(&api, &run(&api, &api.create_id(&workflow)), "succeeded");

    let report = run_cli(&api, &["report"], None).expect(0).out;
    let cured = report.split_once("Cured by retries\n").expect(&report).1;
    for name in ["flaky", "steps"] {
        assert!(cured.contains(&format!("- {name}: 1 of 1 that failed at first")), "{report}");
    }
    let table = run_cli(&api, &["report", "--csv"], None).expect(0).out;
    let last_cells = Vec::from_iter(table.lines().filter_map(|line| line.rsplit(',').next()));
    assert_eq!(last_cells, ["cured_by_retries", "1", "1"]);
}
