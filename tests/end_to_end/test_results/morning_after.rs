//! What a run, the trend, a notification and a report say after a night.

use super::*;

fn assert_prints(api: &Api, command: &str, expected: &str) {
    let out = run_cli(api, &command.split(' ').collect::<Vec<_>>(), None).expect(0).out;
    assert!(out.contains(expected), "{command}: {out}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_newly_failing_case_is_notified_during_an_incident_and_a_retry_keeps_the_first_result() {
    let development = Development::start();
    let api = development.api();
    let target = Target::start();
    let notification = json!({ "channel": { "type": "webhook", "url": target.url("/hook") } });
    api.send("PUT", "/api/notifications/qa", &[], Some(&notification.to_string())).expect(201);
    let steps = json!({ "test": { "action": queued("nightly", "suites")["action"] } });
    let id = api.create_id(&task("nightly", 2, json!({ "steps": steps })));
    // The names differ only in a number, so all errors have one cause.
    let attempt = |failing| {
        let report = report(failing).replace("'a'", "'t1'").replace("'b'", "'t2'");
        deliver(&api, &leased(&api), &[("junit", "r.xml", &report)]).expect(200);
    };
    let night = |failing| {
        let execution = run(&api, &id);
        attempt(failing);
        attempt(failing);
        execution
    };

    night("a");
    until("the incident is notified", || !target.calls().is_empty());
    night("a");
    night("b");
    let message = eventually("the new case is notified", || target.calls().get(1).cloned()).body;
    assert!(message.contains("TaskErrorChanged") && message.contains("newly failing: shop::t2"), "{message}");

    let last = night("bc");
    api.post(&format!("/api/runs/{last}/retry"), &json!({}));
    attempt("c");
    attempt("");
    let records = || event_log(&api).iter().filter(|it| it["type"] == "TestResultsRecorded").count();
    until("both rounds are recorded", || records() == 5);
    assert_prints(&api, "tests trend nightly", "..Fr");
    assert_prints(&api, "run show nightly", "before the manual retry: 1 passed, 2 failed");
    assert_prints(&api, "report --csv", ",5,9,3,1,0");

    let summary = api.get(&format!("/api/executions/{last}/tests/summary?causes=true"));
    let cause = text(&summary["causes"][0], "cause");
    assert_eq!(items(&tests(&api, &last, &format!("cause={cause}"))).len(), 1);
    assert_prints(&api, "tests causes nightly", &cause);

    assert_prints(&api, &format!("tests exclude {last} --reason outage"), "");
    assert_prints(&api, "tests flaky nightly", "flaky cases: 0;");
    assert!(page(&api, &format!("/executions/{last}")).contains("excluded from flakiness: outage"));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_success_without_the_failed_case_leaves_the_problem_although_nothing_is_notified() {
    let development = Development::start();
    let api = development.api();
    let id = api.create_id(&queued("nightly", "suites"));
    let problems = || items(&api.get("/api/problems")).to_vec();

    run_nights(&api, &id, &["", "", "a"]);
    let short = run(&api, &id);
    let one_case = "<testsuite><testcase classname='shop' name='b'/></testsuite>";
    deliver(&api, &leased(&api), &[("junit", "r.xml", one_case)]).expect(200);
    await_status(&api, &short, "succeeded");
    let problem = eventually("the failure is listed", || problems().first().cloned());
    assert!(text(&problem, "cause").contains("has not done the work that failed"), "{problem}");

    run_nights(&api, &id, &[""]);
    until("the failure has ended", || problems().is_empty());
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_end_of_a_quarantine_is_suggested_after_ten_passes() {
    let development = Development::start();
    let api = development.api();
    let id = api.create_id(&queued("nightly", "suites"));
    let night = |failing| {
        let execution = run(&api, &id);
        deliver(&api, &leased(&api), &[("junit", "r.xml", &report(failing))]).expect(200);
        api.get(&format!("/api/executions/{execution}/tests/summary"))
    };

    night("a");
    let quarantine = ["tests", "quarantine", "nightly", "shop::a", "--until", "in 7d", "--reason", "race"];
    run_cli(&api, &quarantine, None).expect(0);
    assert_eq!(night("a")["run"]["quarantined"], json!(["shop::a"]));
    assert_prints(&api, "tests list nightly", "shop::a (quarantined)");
    assert_prints(&api, "tests export nightly", r#"<property name="quarantined""#);

    let failed = night("ab")["run"].clone();
    let shown = page(&api, &format!("/tasks/{id}/tests"));
    assert!(shown.contains("2 test cases are newly failing, 1 of them in quarantine"), "{shown}");
    assert!(shown.contains("Retry 2 failed cases<"), "{shown}");
    let shown = page(&api, &format!("/executions/{}", text(&failed, "execution_id")));
    assert!(shown.contains(r#"/tests">1 passed, 2 failed"#), "{shown}");

    for passes in 1..=10 {
        assert_eq!(night("")["quarantined"][0]["is_stable"], passes == 10);
    }
    for command in
        ["run show nightly", "tests trend nightly --executions 1", "tests quarantined nightly", "report"]
    {
        assert_prints(&api, command, "consider ");
    }
    assert!(page(&api, &format!("/tasks/{id}/tests")).contains("consider ending the quarantine"));
}
