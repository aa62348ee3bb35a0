//! Test results: `junit` reports from the program to the API, the CLI, the dashboard and reports.
//!
//! `tests/test_runner` does the same with real runners.

mod morning_after;

use serde_json::{Value, json};

use crate::harness::api::{Api, Reply, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, call, event_log, manual, run, with};
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, path, queued};
use crate::harness::program::run_cli;
use crate::harness::shards::{Shards, WEST, move_tenant};
use crate::harness::target::Target;
use crate::harness::wait::{eventually, until};
use crate::test_quarantine::{quarantine, quarantined};

/// A test runner with the cases `shop::t1` to `shop::t7`. It runs the retry items, or else all cases, and the
/// case `$FAILING` fails unless it is being retried. The exit code is always 0.
const RUNNER: &str = r#"
{ echo '<testsuite>'
  for n in 1 2 3 4 5 6 7; do
    case "${ESCAPEMENT_RETRY_ITEMS-shop::t$n}" in *"shop::t$n"*) ;; *) continue;; esac
    echo "<testcase classname='shop' name='t$n' time='0.25'>"
    if [ "t$n$ESCAPEMENT_RETRY_ITEMS" = "$FAILING" ]; then echo "<failure message='&lt;b>refused $PW'/>"; fi
    echo '</testcase>'
  done
  echo '</testsuite>'; } > report.xml"#;

fn action(script: &str, env: &Value) -> Value {
    json!({ "type": "process", "program": "/bin/sh", "args": ["-c", script, "sh"], "env": env, "junit": "report.xml" })
}

fn task(name: &str, attempts: u32, fields: Value) -> Value {
    let retry = json!({ "max_attempts": attempts, "initial_delay": "10ms", "jitter": 0 });
    with(json!({ "name": name, "trigger": manual(), "retry": retry }), fields)
}

fn tests(api: &Api, execution: &str, query: &str) -> Value {
    api.get(&format!("/api/executions/{execution}/tests?{query}"))
}

fn page(api: &Api, path: &str) -> String {
    let cookie = format!("escapement={}", api.token.as_deref().expect("a token"));
    let reply = api.anonymous().send("GET", path, &[("Cookie", &cookie)], None);
    assert_eq!(reply.status, 200, "{path}: {}", reply.body);
    reply.body
}

#[test]
fn a_retry_runs_the_failed_case_and_all_seven_cases_remain() {
    let development = Development::start();
    let api = development.api();
    api.send("PUT", "/api/secrets/pw", &[], Some(r#"{"value": "made-up-password"}"#)).expect(201);
    let env = json!({ "FAILING": "t3", "PW": "{{secrets.pw}}" });
    let id = api.create_id(&task("nightly", 2, json!({ "action": action(RUNNER, &env) })));
    let executions = [(); 2].map(|()| {
        let execution = run(&api, &id);
        let ended = await_status(&api, &execution, "succeeded");
        assert_eq!(ended["attempts"][0]["error"], "exit code 0, but 1 of 7 test cases failed: shop::t3");
        execution
    });

    let found = tests(&api, &executions[1], "limit=2");
    assert_eq!(found["counts"], json!({ "total": 7, "passed": 7, "failed": 0, "skipped": 0, "flaky": 1 }));
    let fields = ["name", "status", "attempts", "duration_ms", "message"];
    let rows: Vec<Value> = items(&found).iter().map(|case| json!(fields.map(|field| &case[field]))).collect();
    assert_eq!(
        rows,
        [json!(["shop::t3", "flaky", 2, 250, "<b>refused ***"]), json!(["shop::t1", "passed", 1, 250, null])]
    );
    assert_eq!(api.all(&format!("/api/executions/{}/tests?status=passed&limit=4", executions[1])).len(), 6);
    let report = api.send(
        "GET",
        &format!("/api/executions/{}/artifacts/content?path=report.xml&attempt=1", executions[1]),
        &[],
        None,
    );
    assert!(report.body.contains("refused ***"), "{}", report.body);

    let history = api.get(&format!("/api/scheduled-tasks/{id}/tests/history?case=shop::t3"));
    let listed: Vec<String> = items(&history).iter().rev().map(|case| text(case, "execution_id")).collect();
    assert_eq!(listed, executions);
    api.send("GET", &format!("/api/scheduled-tasks/{id}/tests/history"), &[], None).expect(400);
    let flaky = api.get(&format!("/api/scheduled-tasks/{id}/tests/flaky?executions=1"));
    assert_eq!((&flaky["total"], &flaky["items"][0]["flaky"]), (&json!(1), &json!(1)), "{flaky}");

    for (arguments, expected) in [
        (&["tests", "list", "nightly"][..], "7 passed (1 flaky), 0 failed, 0 skipped"),
        (&["tests", "flaky", "nightly"], "shop::t3"),
        (&["tests", "history", "nightly", "shop::t3"], &executions[0]),
        (&["report"], "nightly: shop::t3: flaky in 2 of 2 results"),
    ] {
        let out = run_cli(&api, arguments, None).expect(0).out;
        assert!(out.contains(expected), "{arguments:?}: {out}");
    }
    let (of_execution, of_task) =
        (format!("/executions/{}/tests", executions[1]), format!("/tasks/{id}/tests"));
    for path in [&of_execution, &of_task] {
        assert!(page(&api, path.trim_end_matches("/tests")).contains(path), "no link to {path}");
        let shown = page(&api, path);
        assert!(
            shown.contains("shop::t3") && shown.contains("refused ***") && !shown.contains("<b>refused"),
            "{shown}"
        );
    }
    assert!(page(&api, &format!("{of_task}?case=shop::t3")).contains("2 passed (2 flaky)"));
}

#[test]
fn a_missing_stale_or_broken_report_fails_the_attempt() {
    let development = Development::start();
    let api = development.api();
    let directory = development.scratch_dir().join("checkout");
    std::fs::create_dir(&directory).expect("created");
    std::fs::write(directory.join("report.xml"), "<testsuite><testcase name='old'/></testsuite>")
        .expect("written");
    let missing = "this attempt wrote no test report that matches `report.xml`";
    for (name, action, expected) in [
        ("missing", action("true", &json!({})), missing),
        ("broken", action("echo '<testsuite>' > report.xml", &json!({})), "cannot read report.xml"),
        ("stale", with(action("true", &json!({})), json!({ "directory": directory })), missing),
    ] {
        let execution = run(&api, &api.create_id(&task(name, 1, json!({ "action": action }))));
        let ended = await_status(&api, &execution, "failed");
        assert!(text(&ended, "error").contains(expected), "{ended}");
        let found = tests(&api, &execution, "");
        assert!(
            found["counts"]["total"] == 0 && found["problems"][0].to_string().contains(expected),
            "{found}"
        );
    }
}

#[test]
fn the_failed_items_of_a_program_replace_its_failed_cases() {
    let development = Development::start();
    let api = development.api();
    for (name, written, expected) in [("own", "mine", json!(["mine"])), ("none", "[]", Value::Null)] {
        let script = format!("{RUNNER}; echo '{written}' > $ESCAPEMENT_FAILED_ITEMS_FILE; exit 1");
        let action = action(&script, &json!({ "FAILING": "t1" }));
        let execution = run(&api, &api.create_id(&task(name, 1, json!({ "action": action }))));
        assert_eq!(await_status(&api, &execution, "failed")["retry_items"], expected);
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn every_node_merges_the_steps_and_retries_of_a_run() {
    let cluster = Cluster::start_with(3, Settings::slow_elections());
    let api = cluster.any();
    let marker = cluster.scratch_dir().join("fixed");
    let script = format!("[ -e {} ] && FAILING=none; {RUNNER}", marker.display());
    let steps = json!({
        "unit": { "action": action(RUNNER, &json!({ "FAILING": "none" })) },
        "suite": { "matrix": { "failing": ["none", "t2"] },
                   "action": action(&script, &json!({ "FAILING": "{{matrix.failing}}" })) },
    });
    let id = run(&api, &api.create_id(&task("campaign", 1, json!({ "steps": steps }))));
    await_status(&api, &id, "failed");
    let found = tests(&api, &id, "status=failed");
    assert_eq!((&found["counts"]["total"], &found["counts"]["failed"]), (&json!(21), &json!(1)), "{found}");
    let case = &found["items"][0];
    assert_eq!((&case["step"], &case["matrix"]), (&json!("suite"), &json!({ "failing": "t2" })));

    std::fs::write(marker, "").expect("written");
    run_cli(&api, &["run", "retry", "campaign", "--failed-cases", "--wait"], None).expect(0);
    let cases = api.all(&format!("/api/executions/{id}/tests?limit=100"));
    let repeated: Vec<_> =
        cases.iter().filter(|case| case["attempts"] != 1).map(|case| text(case, "name")).collect();
    assert_eq!(repeated, ["shop::t2"]);
    let report = run_cli(&api, &["tests", "export", "campaign"], None).expect(0).out;
    assert!(report.contains(r#"<testsuite name="suite (failing=t2)" tests="7" failures="0""#), "{report}");
    for node in cluster.running() {
        let found = tests(&cluster.api(node), &id, "");
        assert_eq!(
            found["counts"],
            json!({ "total": 21, "passed": 21, "failed": 0, "skipped": 0, "flaky": 0 })
        );
        assert_eq!(found["problems"], json!([]));
    }
}

/// A report of the cases `a` to `c`, of which those in `failing` fail.
pub(crate) fn report(failing: &str) -> String {
    let case = |name| {
        let failure =
            if failing.contains(name) { "<failure message='refused made-up-password'/>" } else { "" };
        format!("<testcase classname='shop' name='{name}' time='1'>{failure}</testcase>")
    };
    format!("<testsuite>{}</testsuite>", ["a", "b", "c"].map(case).concat())
}

/// Reports a success with files, each as the name of its part, its path and its content.
pub(crate) fn deliver(api: &Api, execution: &Value, files: &[(&str, &str, &str)]) -> Reply {
    let completion = json!({ "lease_token": execution["lease_token"], "outcome": "succeeded" });
    let mut form =
        format!("--x\r\nContent-Disposition: form-data; name=\"completion\"\r\n\r\n{completion}\r\n");
    for (part, name, content) in files {
        form += &format!(
            "--x\r\nContent-Disposition: form-data; name=\"{part}\"; filename=\"{name}\"\r\n\r\n{content}\r\n"
        );
    }
    let headers = [("Content-Type", "multipart/form-data; boundary=x")];
    api.send("POST", &path(execution, "complete-with-files"), &headers, Some(&(form + "--x--\r\n")))
}

pub(crate) fn leased(api: &Api) -> Value {
    lease(api, "suites", &json!({ "worker": "w", "wait": "20s" })).remove(0)
}

fn download(api: &Api, id: &str, query: &str) -> String {
    api.send("GET", &format!("/api/executions/{id}/artifacts/content?{query}"), &[], None).body
}

/// Runs a queued task once for each set of failing cases, and waits until the history has them all.
fn run_nights(api: &Api, task: &str, nights: &[&str]) {
    for failing in nights {
        let id = run(api, task);
        deliver(api, &leased(api), &[("junit", "r.xml", &report(failing))]).expect(200);
        let is_record =
            |event: &Value| event["type"] == "TestResultsRecorded" && event["data"]["execution"] == *id;
        until("the run is recorded", || event_log(api).iter().any(is_record));
    }
}

fn groups(api: &Api, task: &str) -> Vec<String> {
    let trend = api.get(&format!("/api/scheduled-tasks/{task}/tests/trend"));
    assert_eq!(trend["problems"], json!([]));
    items(&trend)
        .iter()
        .map(|case| format!("{} {}", text(case, "group"), text(&case["last_failure"], "name")))
        .collect()
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_worker_delivers_files_to_any_node_and_its_retry_gets_the_failed_cases() {
    let cluster = Cluster::start_with(3, Settings::slow_elections());
    let (first, second) = (cluster.api(1), cluster.api(2));
    let id = run(&first, &first.create_id(&task("suite", 3, queued("suite", "suites"))));
    let job = leased(&first);
    let line = json!({ "lease_token": job["lease_token"], "from": 0, "lines": [{ "stream": "stdout", "text": "on 1" }] });
    first.post(&path(&job, "output"), &line).expect(200);
    for refused in [
        [("artifact", "a", ""), ("artifact", "a/b", "")],
        [("junit", "../a", ""); 2],
        [("other", "a", ""); 2],
    ] {
        deliver(&second, &job, &refused).expect(422);
    }
    deliver(&second.anonymous(), &job, &[]).expect(401);
    let ended =
        deliver(&second, &job, &[("artifact", "shots/b.png", "pixels"), ("junit", "r.xml", &report("b"))]);
    assert_eq!(ended.expect(200)["error"], "reported as succeeded, but 1 of 3 test cases failed: shop::b");
    deliver(&second, &job, &[("artifact", "shots/b.png", "late")]).expect(409);
    let job = leased(&first);
    let success = json!({ "lease_token": job["lease_token"], "outcome": "succeeded" });
    let ended = first.post(&path(&job, "complete"), &success).expect(200);
    assert!(text(&ended, "error").contains("had no test report"), "{ended}");
    let job = leased(&first);
    assert_eq!(job["retry_items"], json!(["shop::b"]));
    deliver(&first, &job, &[("junit", "r.xml", &report(""))]).expect(200);
    let third = cluster.api(3);
    assert_eq!(tests(&third, &id, "")["counts"]["flaky"], 1);
    assert_eq!(download(&third, &id, "path=shots/b.png"), "pixels");
    assert_eq!(third.all(&format!("/api/executions/{id}/logs?attempt=1"))[0]["text"], "on 1");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_target_delivers_its_report_as_its_response_or_with_its_callback() {
    let (cluster, target) = (Cluster::start_with(2, Settings::slow_elections()), Target::start());
    let api = cluster.any();
    let mut direct = task("direct", 2, call("direct", &manual(), &target.url("/report")));
    direct["action"]["junit"] = json!(true);
    let id = run(&api, &api.create_id(&direct));
    await_status(&api, &id, "succeeded");
    assert_eq!(target.calls()[1].body, r#"{"from":"direct","retry_items":["a"]}"#);
    assert_eq!(tests(&api, &id, "")["counts"]["flaky"], 1);

    api.send("PUT", "/api/secrets/pw", &[], Some(r#"{"value": "made-up-password"}"#)).expect(201);
    let action = json!({ "type": "http", "url": target.url("/status/202"), "completion": "callback", "junit": true,
                         "headers": { "Authorization": "{{secrets.pw}}" } });
    let id = run(&api, &api.create_id(&task("later", 3, json!({ "action": action }))));
    let attempt = |number: usize| {
        let call = eventually("the target is called", || target.calls_to("/status/202").get(number).cloned());
        json!({ "id": id, "lease_token": call.header("Escapement-Lease-Token") })
    };
    for number in [0, 1] {
        // A repeated callback gets the same response.
        for node in [1 + number, 2 - number] {
            let files = [("junit", "r.xml", &*report("c"))];
            deliver(&cluster.api(node as u64).anonymous(), &attempt(number), &files).expect(200);
        }
        assert!(download(&api, &id, &format!("path=r.xml&attempt={}", number + 1)).contains("refused ***"));
    }
    let ended = deliver(&api.anonymous(), &attempt(2), &[]).expect(200);
    assert_eq!(ended["error"], "reported as succeeded, but the callback had no test report");
    assert_eq!(target.calls_to("/status/202")[2].body, r#"{"retry_items":["shop::c"]}"#);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_history_outlasts_the_node_with_the_files_and_a_restore() {
    let (mut cluster, target) = (Cluster::start(3), Target::start());
    let (lost, api) = (cluster.leader(), cluster.api(cluster.leader()));
    let id = api.create_id(&queued("nightly", "suites"));
    run_nights(&api, &id, &["ac", "", "", "a", ""]);
    let notification = json!({ "channel": { "type": "webhook", "url": target.url("/hook") } });
    api.send("PUT", "/api/notifications/qa", &[], Some(&notification.to_string())).expect(201);
    run_nights(&api, &id, &["ab"]);
    let message = eventually("the failure is notified", || target.calls().pop()).body;
    assert!(
        message.contains("newly failing: shop::b, shop::a (flaky before); reported as succeeded"),
        "{message}"
    );

    cluster.kill(lost);
    let api = cluster.api(cluster.leader());
    let expected = ["newly_failing shop::b", "flaky shop::a", "fixed shop::c"];
    assert_eq!(groups(&api, &id), expected);
    for (arguments, expected) in [
        (&["tests", "list", "nightly"][..], "1 passed, 2 failed, 0 skipped"),
        (&["tests", "flaky", "nightly"], "flaky cases: 1;"),
        (&["tests", "history", "nightly", "shop.c"], "case: shop::c; results: 6"),
        (&["tests", "trend", "nightly"], "F..F.F"),
        (&["report"], "nightly: still fails: shop::b"),
    ] {
        let out = run_cli(&api, arguments, None).expect(0).out;
        assert!(out.contains(expected), "{arguments:?}: {out}");
    }
    let shown = page(&api, &format!("/tasks/{id}/tests"));
    assert!(
        shown.contains("1 test case is newly failing") && shown.contains("Retry 2 failed cases"),
        "{shown}"
    );

    quarantine(&api, "shop::c");
    let backup = cluster.scratch_dir().join("backup").display().to_string();
    crate::backups::backup(&api, &backup).expect(0);
    cluster.running().into_iter().for_each(|node| cluster.kill(node));
    crate::backups::restore(&mut cluster, &backup, &[]);
    let api = cluster.api(1);
    assert_eq!(groups(&api, &id), expected);
    assert_eq!(quarantined(&api, &id), ["shop::c"]);

    // The backup has no files, so the history stands in for the first attempt.
    run_cli(&api, &["run", "retry", "nightly", "--failed-cases"], None).expect(0);
    let job = leased(&api);
    let report =
        "<testsuite><testcase classname='shop' name='a'/><testcase classname='shop' name='b'/></testsuite>";
    deliver(&api, &job, &[("junit", "r.xml", report)]).expect(200);
    let found = tests(&api, &text(&job, "id"), "");
    assert_eq!(
        (&found["counts"]["passed"], &found["counts"]["flaky"], &found["problems"]),
        (&json!(3), &json!(0), &json!([]))
    );
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_results_of_an_open_run_outlast_the_node_with_the_files() {
    let variables = vec![("ESCAPEMENT_LOG", "info,escapement_service::runs::test_results=debug")];
    let mut cluster = Cluster::start_with(3, Settings { variables, ..Settings::default() });
    let (lost, api) = (cluster.leader(), cluster.api(cluster.leader()));
    let task = api.create_id(&task("nightly", 2, queued("nightly", "suites")));
    run(&api, &task);
    deliver(&api, &leased(&api), &[("junit", "r.xml", &report("b"))]).expect(200);
    for node in cluster.running().into_iter().filter(|node| *node != lost) {
        until("the results are copied", || cluster.node(node).printed().contains("copied test results"));
    }
    cluster.kill(lost);
    let api = cluster.api(cluster.leader());
    let report = "<testsuite><testcase classname='shop' name='b'/></testsuite>";
    deliver(&api, &leased(&api), &[("junit", "r.xml", report)]).expect(200);
    until("the run is recorded", || event_log(&api).iter().any(|it| it["type"] == "TestResultsRecorded"));
    assert_eq!(groups(&api, &task), ["flaky shop::b"]);
    let out = run_cli(&api, &["tests", "list", "nightly"], None).expect(0).out;
    assert!(out.contains("3 passed (1 flaky)"), "{out}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_history_moves_with_its_tenant_and_continues_there() {
    let (shards, target) = (Shards::start(1), Target::start());
    let api = |cluster: &Cluster| cluster.any().with_token(&cluster.mint("gil", "acme", &["admin"]));
    let (east, west) = (api(&shards.east), api(&shards.west));
    let id = east.create_id(&queued("nightly", "suites"));
    run_nights(&east, &id, &["a", "ab"]);
    quarantine(&east, "shop::c");
    move_tenant(&shards.east.any(), "acme", WEST);
    assert_eq!(quarantined(&west, &id), ["shop::c"]);
    run_nights(&east, &id, &["b"]);
    assert_eq!(groups(&west, &id), ["newly_failing shop::b", "fixed shop::a"]);

    // The other shard finds the tenant from the start of the form.
    let action = json!({ "type": "http", "url": target.url("/status/202"), "completion": "callback" });
    let id = run(&west, &west.create_id(&task("later", 1, json!({ "action": action }))));
    let call = eventually("the target is called", || target.calls().pop());
    let (job, large) =
        (json!({ "id": id, "lease_token": call.header("Escapement-Lease-Token") }), "x".repeat(3 << 20));
    deliver(&east.anonymous(), &job, &[("artifact", "large", &large)]).expect(200);
    assert!(download(&west, &id, "path=large") == large);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn failed_cases_are_repeated_after_an_earlier_step_unless_that_changes_the_matrix() {
    let development = Development::start();
    let (api, directory) = (development.api(), development.scratch_dir());
    let write = |name: &str, text: &str| std::fs::write(directory.join(name), text).expect("written");
    let prepare = format!("cat {}/suites > $ESCAPEMENT_RESULT_FILE", directory.display());
    let script = format!(". {}/state; {RUNNER}", directory.display());
    let steps = json!({
        "prepare": { "action": { "type": "process", "shell": prepare } },
        "suite": { "needs": ["prepare"], "matrix": { "failing": "{{steps.prepare.result}}" },
                   "action": action(&script, &json!({ "FAILING": "{{matrix.failing}}" })) },
    });
    let task = api.create_id(&task("campaign", 1, json!({ "steps": steps })));
    let retry = ["run", "retry", "campaign", "--from", "prepare", "--failed-cases", "--wait"];
    let attempts = |id: &str| {
        let cases = api.all(&format!("/api/executions/{id}/tests?limit=100"));
        (cases.len(), cases.iter().filter_map(|case| case["attempts"].as_u64()).sum::<u64>())
    };
    for (suites, expected) in [(r#"["none", "t2"]"#, (14, 15)), (r#"["other", "none"]"#, (14, 14))] {
        write("suites", r#"["none", "t2"]"#);
        write("state", "");
        let id = run(&api, &task);
        await_status(&api, &id, "failed");
        // A crash does not forget the failed cases, and the run does not look complete.
        write("state", "exit 2");
        run_cli(&api, &retry, None).expect(1);
        let trend = api.get(&format!("/api/scheduled-tasks/{task}/tests/trend?executions=1"));
        assert_eq!(trend["runs"][0]["is_incomplete"], true, "{trend}");
        write("state", "");
        write("suites", suites);
        run_cli(&api, &retry, None).expect(0);
        assert_eq!((attempts(&id), &tests(&api, &id, "")["problems"]), (expected, &json!([])));
    }
}
