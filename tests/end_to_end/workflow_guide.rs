//! Runs the two workflows of `docs/guides/workflows.md` as they are written, with scripts in place of `/srv`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{all_executions, await_status, event_log, manual, run, script, with};
use crate::harness::development::Development;
use crate::harness::metrics::await_metric;
use crate::harness::program::{repository, run_cli};
use crate::harness::target::Target;
use crate::harness::wait::{eventually, until};

/// A node, the programs of a workflow, and the target of its calls.
struct Guide {
    development: Development,
    api: Api,
    target: Target,
}

impl Guide {
    /// Installs the programs, and applies the YAML under a heading. Each program first records its call.
    fn apply(heading: &str, programs: &[(&str, &str)]) -> Self {
        let development = Development::start();
        let guide = Self { api: development.api(), development, target: Target::start() };
        let directory = guide.file("").display().to_string();
        for (name, body) in programs {
            let script = format!("#!/bin/sh\nD={directory}\necho {name} \"$@\" >> $D/calls\n{body}\n");
            fs::write(guide.file(name), script).expect("written");
            fs::set_permissions(guide.file(name), fs::Permissions::from_mode(0o755)).expect("executable");
        }
        let page = fs::read_to_string(repository().join("docs/guides/workflows.md")).expect("the page");
        let (_, section) = page.split_once(&format!("## {heading}\n")).expect("the heading");
        let (_, block) = section.split_once("```yaml\n").expect("a block");
        let yaml = block.split_once("```").expect("its end").0.replace("/srv/", &directory);
        let yaml = ["https://deploy.example/", "https://results.example/"]
            .iter()
            .fold(yaml, |yaml, url| yaml.replace(url, &guide.target.url("/call")));
        let cli = |arguments: &[&str], input| run_cli(&guide.api, arguments, input).expect(0).out;
        cli(&["apply", "-f", "-"], Some(&yaml));
        let exported = cli(&["export"], None);
        for again in [&yaml, &exported] {
            let report = cli(&["apply", "-f", "-"], Some(again));
            assert!(report.contains("1 task is unchanged"), "{report}");
        }
        guide
    }

    fn file(&self, name: &str) -> PathBuf {
        self.development.scratch_dir().join(name)
    }

    /// The calls of programs so far, in order.
    fn calls(&self) -> Vec<String> {
        fs::read_to_string(self.file("calls")).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    fn bodies(&self, path: &str) -> Vec<Value> {
        self.target
            .calls_to(path)
            .iter()
            .map(|call| serde_json::from_str(&call.body).expect("JSON"))
            .collect()
    }

    /// Pushes a commit and approves its release. Returns the run.
    fn release(&self, commit: &str, approver: &Api) -> String {
        let push = json!({ "name": "push", "payload": { "ref": "refs/heads/main", "after": commit } });
        let run =
            self.api.post("/api/events", &push).json()["executions"][0].as_str().expect("a run").to_owned();
        let approval = eventually("an approval is requested", || {
            let is_request =
                |event: &Value| event["type"] == "ApprovalRequested" && event.to_string().contains(&run);
            event_log(&self.api)
                .into_iter()
                .find(is_request)
                .map(|event| text(&event["data"], "execution_id"))
        });
        run_cli(approver, &["approve", &approval], None).expect(0);
        run
    }
}

#[test]
fn the_release_pipeline_deploys_what_it_built_and_rolls_back_a_failure() {
    let build =
        r#"mkdir dist; echo $1 > dist/app; echo "{\"image\": \"shop:$1\"}" > $ESCAPEMENT_RESULT_FILE"#;
    let test = "test -s $ESCAPEMENT_ARTIFACTS/build/dist/app";
    let programs = [("build", build), ("test", test), ("roll-back", ""), ("reset", "")];
    let guide = Guide::apply("A release pipeline", &programs);
    let approver = guide.development.user("approver", "operator");
    await_status(&guide.api, &guide.release("4f2a91c", &approver), "succeeded");
    assert_eq!(guide.bodies("/call"), [json!({ "image": "shop:4f2a91c" })]);
    let mut calls = guide.calls();
    calls[1..4].sort();
    assert_eq!(calls, ["build 4f2a91c", "test dev", "test prod", "test staging", "reset"]);

    guide.target.set_status("/call", 500);
    let failed = await_status(&guide.api, &guide.release("77e0b1d", &approver), "failed");
    assert!(text(&failed, "error").contains("`deploy`"), "{failed}");
    assert!(guide.calls().contains(&"roll-back".to_owned()));

    let shown = run_cli(&guide.api, &["task", "show", "release"], None).expect(0).out;
    let steps = shown.lines().filter_map(|line| line.strip_prefix("step")?.split_whitespace().next());
    assert_eq!(steps.collect::<Vec<_>>(), ["build", "test", "approve", "clean-up", "deploy", "roll-back"]);
}

fn campaign(run_suite: &str) -> (Guide, String) {
    let list = r#"echo '{"suites": ["cart", "search"]}' > $ESCAPEMENT_RESULT_FILE"#;
    let programs = [("prepare", ""), ("list-suites", list), ("run-suite", run_suite), ("reset", "")];
    let guide = Guide::apply("A nightly test campaign", &programs);
    let task = text(&items(&guide.api.get("/api/scheduled-tasks"))[0], "id");
    (guide, task)
}

#[test]
fn a_cancelled_campaign_holds_its_environment_until_it_has_cleaned_up() {
    let (guide, task) = campaign("exec sleep 600");
    let api = &guide.api;
    let campaign = run(api, &task);
    until("both suites run", || guide.calls().len() == 4);
    let other = script("other", &manual(), &format!("echo other >> {}", guide.file("calls").display()));
    let other = run(api, &api.create_id(&with(other, json!({ "resources": { "staging": 1 } }))));
    let explained = api.get(&format!("/api/scheduled-tasks/{task}/explain")).to_string();
    assert!(explained.contains("its steps run") && explained.contains("(step `test`)"), "{explained}");
    run_cli(api, &["execution", "cancel", &campaign], None).expect(0);
    await_status(api, &campaign, "cancelled");
    await_status(api, &other, "succeeded");
    assert_eq!(guide.calls()[4..], ["reset", "other"]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_failed_campaign_is_one_execution_and_one_incident() {
    let suite =
        r#"test -e $D/fixed || { echo "no browser"; exit 3; }; echo "\"$1\"" > $ESCAPEMENT_RESULT_FILE"#;
    let (guide, task) = campaign(suite);
    let api = &guide.api;
    let events = ["TaskFailed", "TaskRecovered", "TaskSkipped", "TaskCompleted"];
    let notification =
        json!({ "events": events, "channel": { "type": "webhook", "url": guide.target.url("/chat") } });
    api.send("PUT", "/api/notifications/qa", &[], Some(&notification.to_string())).expect(201);
    let campaign = run(api, &task);
    await_status(api, &campaign, "failed");
    let message = eventually("the failure is reported", || guide.bodies("/chat").pop());
    assert_eq!(message["type"], "TaskFailed");
    let subject = message["data"]["subjects"][0].to_string();
    assert!(
        ["step `test` failed", "no browser", &campaign].iter().all(|part| subject.contains(part)),
        "{subject}"
    );
    assert_eq!(api.get("/api/notifications/qa")["problems"][0]["failures"], 1);
    assert_eq!(all_executions(api).len(), 1);

    fs::write(guide.file("fixed"), "").expect("written");
    run_cli(api, &["run", "retry", &campaign, "--from", "prepare"], None).expect(0);
    await_status(api, &campaign, "succeeded");
    assert_eq!(guide.bodies("/call"), [json!({ "results": ["cart", "search"] })]);
    let mut types = eventually("the recovery is reported", || {
        let types: Vec<String> = guide.bodies("/chat").iter().map(|message| text(message, "type")).collect();
        Some(types).filter(|types| types.len() >= 3)
    });
    types.sort();
    assert_eq!(types, ["TaskCompleted", "TaskFailed", "TaskRecovered"]);
    await_metric(api, r#"escapement_executions_total{outcome="succeeded"} 1"#);
    await_metric(api, r#"escapement_executions_total{outcome="failed"} 1"#);

    run_cli(api, &["task", "run", "nightly", "--param", "publish=false", "--wait"], None).expect(0);
    assert_eq!(guide.bodies("/call").len(), 1);
}
