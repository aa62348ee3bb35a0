//! Real agents: joining, choosing hosts, and jobs that outlive their agent or node.

use std::fs;
use std::time::Duration;

use escapement_base::codec;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::hosts::AgentReport;
use escapement_domain::hosts::protocol::{
    AttemptReport, Chunk, LoanAssignment, LoanReport, MESSAGE_BYTES_MAX, Stream, SyncRequest, SyncResponse,
};
use escapement_domain::messages::command::{Programs, WorkerCapabilities};
use escapement_domain::messages::record::Hash;
use escapement_security::agent_credentials::AgentKey;
use serde_json::{Value, json};

use crate::harness::agent::{Agent, CountingJob, join_token, listed_agent, output_lines};
use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{
    await_status, cancel, due_in, execution, executions, manual, run, script, with,
};
use crate::harness::program::{is_process_alive, run_cli};
use crate::harness::wait::{eventually, instant_in, millis, now_ms, until};

const PASSWORD: &str = "made-up-password-43";

/// One node and the agents `web-1` to `web-COUNT`.
#[track_caller]
pub(crate) fn fleet(count: u32) -> (Cluster, Api, Vec<Agent>) {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let token = join_token(&api);
    let agents = (1..=count).map(|number| Agent::join(&cluster, &format!("web-{number}"), &token)).collect();
    (cluster, api, agents)
}

/// A manual task that runs a script once, on one web server.
pub(crate) fn on_web(name: &str, line: &str) -> Value {
    let fields = json!({ "hosts": { "match": { "role": "web" } }, "retry": { "max_attempts": 1 } });
    with(script(name, &manual(), line), fields)
}

/// Starts a job on a web server, and returns its execution once its first output is stored.
#[track_caller]
pub(crate) fn start_counting(api: &Api, job: &CountingJob) -> String {
    let id = run(api, &api.create_id(&on_web("count", &job.script("0.1", 1))));
    until("output arrives while the job runs", || output_lines(api, &id).is_some_and(|it| !it.is_empty()));
    id
}

/// `HOST STATUS` for each host in one round of a run, sorted.
#[track_caller]
fn outcomes(api: &Api, run: &str, round: u32) -> Vec<String> {
    let rows = items(&api.get(&format!("/api/executions?run_id={run}")));
    let rows = rows.iter().filter(|row| row["round"] == round);
    let mut outcomes: Vec<String> =
        rows.filter_map(|row| Some(format!("{} {}", row["host"].as_str()?, text(row, "status")))).collect();
    outcomes.sort();
    outcomes
}

#[test]
fn an_agent_returns_output_and_artifacts_and_keeps_no_secret_on_disk() {
    let (_cluster, api, agents) = fleet(1);
    assert_eq!(listed_agent(&api, "web-1").expect("listed")["labels"], json!({ "role": "web" }));
    assert!(run_cli(&api, &["agent", "list"], None).expect(0).out.contains("web-1"));
    let secret = json!({ "value": PASSWORD }).to_string();
    assert!(api.send("PUT", "/api/secrets/pw", &[], Some(&secret)).status < 300);

    let job = CountingJob::new();
    let mut task =
        on_web("keeps", &format!("echo \"pw=$PW\"; echo ${{#PW}} > length; {}", job.script("0.1", 1)));
    task["action"]["env"] = json!({ "PW": "{{secrets.pw}}" });
    task["action"]["artifacts"] = json!(["length"]);
    let id = run(&api, &api.create_id(&task));
    let first = eventually("output arrives", || output_lines(&api, &id)?.into_iter().next());
    assert_eq!(first, "pw=***");
    // The journal and the spool exist only while the attempt is open.
    let leaks = agents[0].files_containing(PASSWORD);
    assert!(leaks.is_empty(), "{leaks:?}");

    job.release();
    let ended = await_status(&api, &id, "succeeded");
    assert!(ended["attempts"][0]["host"] == "web-1", "{ended}");
    let artifact = api.send("GET", &format!("/api/executions/{id}/artifacts/content?path=length"), &[], None);
    assert_eq!((artifact.status, artifact.body), (200, format!("{}\n", PASSWORD.len())));
}

#[test]
fn an_artifact_with_a_secret_is_refused_on_an_agent_unless_the_task_declares_it() {
    let (_cluster, api, _agents) = fleet(1);
    api.send("PUT", "/api/secrets/pw", &[], Some(&json!({ "value": PASSWORD }).to_string())).expect(201);
    let script = "printf one > a; printf %300000s \"$PW\" > b; printf %s \"$PIN\" > c; printf two > d";
    let start = |name: &str, declared: Value| {
        let mut task = on_web(name, script);
        task["parameters"] = json!({ "pin": { "type": "string", "secret": true } });
        task["action"]["env"] = json!({ "PW": "{{secrets.pw}}", "PIN": "{{parameters.pin}}" });
        task["action"]["artifacts"] = json!(["a", "b", "c", "d"]);
        task["action"]["secrets_in_artifacts"] = declared;
        let path = format!("/api/scheduled-tasks/{}/run", api.create_id(&task));
        text(&api.post(&path, &json!({ "parameters": { "pin": "made-up-pin" } })).expect(202), "id")
    };
    let download = |id: &str, path: &str| {
        api.send("GET", &format!("/api/executions/{id}/artifacts/content?path={path}"), &[], None)
    };

    let id = start("leaks", json!([]));
    let error = text(&await_status(&api, &id, "failed"), "error");
    assert!(error.contains("`b`: it contains the secret `pw`"), "{error}");
    assert_eq!(["a", "b", "c", "d"].map(|path| download(&id, path).status), [200, 404, 404, 200]);
    assert_eq!(download(&id, "d").body, "two");

    let id = start("declares", json!(["pw", "parameters.pin"]));
    await_status(&api, &id, "succeeded");
    assert_eq!(download(&id, "c").body, "made-up-pin");
}

#[test]
fn agents_that_are_drained_by_label_take_work_again_when_the_drain_ends() {
    let (_cluster, api, _agents) = fleet(1);
    let cli = |line: &str| run_cli(&api, &Vec::from_iter(line.split(' ')), None).expect(0).out;
    run_cli(&api, &["agent", "drain", "role=db"], None).expect(1);
    run_cli(&api, &["agent", "drain", "web-1", "typo"], None).expect(1);
    assert!(!cli("agent list").contains("drained"));
    cli(&format!("agent drain role=web --until {} --reason cabling", instant_in(3_600_000)));
    let id = run(&api, &api.create_id(&on_web("patch", "true")));
    let shown = cli("agent show web-1");
    assert!(["drained until", "cabling", "patch"].iter().all(|part| shown.contains(part)), "{shown}");

    // On a slow machine the end may have passed before the request arrives.
    until("the drain is shortened", || {
        let terms = json!({ "until": instant_in(500) }).to_string();
        api.send("POST", "/api/agents/web-1/drain", &[], Some(&terms)).status == 200
    });
    await_status(&api, &id, "succeeded");
    assert!(cli("agent show web-1").contains(&id));
    assert!(cli("execution list --host web-1").contains(&id));
    assert!(!cli("task list --host db-1").contains("patch"));
}

#[test]
fn a_host_refuses_a_program_that_only_the_nodes_allow() {
    let (_cluster, api, _agents) = fleet(1);
    let fields = json!({
        "action": { "type": "process", "program": "/bin/echo" },
        "hosts": { "names": ["web-1"] },
    });
    let id = run(&api, &api.create_id(&with(on_web("refused", ""), fields)));
    let error = text(&await_status(&api, &id, "failed"), "error");
    assert!(error.contains("/bin/echo") && error.contains("allow"), "{error}");
}

#[test]
fn a_rollout_stops_at_its_failure_limit_and_a_retry_spares_the_hosts_that_succeeded() {
    let (cluster, api, _agents) = fleet(3);
    let (from, starts) = (instant_in(-1_000), cluster.scratch_dir().join("starts"));
    // Hosts start in the order of their names, and only the second start fails.
    let line = format!("echo >> {0}; [ $(wc -l < {0}) -ne 2 ]", starts.display());
    let hosts = json!({ "match": { "role": "web" }, "run": "each", "batch": [1], "stop_after_failures": 1 });
    let task =
        api.create_id(&with(on_web("patch", &line), json!({ "trigger": due_in(500), "hosts": hosts })));
    let id = eventually("the task fires", || executions(&api, &task).first().map(|run| text(run, "id")));
    await_status(&api, &id, "failed");
    assert_eq!(outcomes(&api, &id, 1), ["web-1 succeeded", "web-2 failed", "web-3 skipped"]);

    let arguments = ["audit", "fires", "--from", &from, "--to", &instant_in(0), "--task", &task];
    let report = run_cli(&api, &arguments, None);
    assert!(
        ["ran on 2 of 3 hosts", "web-2", "web-3"].iter().all(|part| report.out.contains(part)),
        "{report:?}"
    );

    run_cli(&api, &["run", "retry", &id], None).expect(0);
    until("the retry succeeds", || execution(&api, &id)["status"] == "succeeded");
    assert_eq!(outcomes(&api, &id, 2), ["web-2 succeeded", "web-3 succeeded"]);
    assert_eq!(fs::read_to_string(starts).expect("written").lines().count(), 4);
}

#[test]
fn exec_prints_the_output_of_each_host() {
    let (_cluster, api, _agents) = fleet(2);
    let exec =
        |line: &str| run_cli(&api, &["exec", "--on-each", "role=web", "--", "/bin/sh", "-c", line], None);
    let shown = exec("echo up-$((6 * 7))").expect(0).out;
    assert_eq!(shown.matches("up-42").count(), 2, "{shown}");
    assert!(shown.contains("web-1") && shown.contains("web-2"), "{shown}");
    assert_ne!(exec("exit 3").code, 0);
}

#[test]
fn a_killed_agent_reattaches_to_its_job() {
    let (cluster, api, mut agents) = fleet(1);
    let job = CountingJob::new();
    let id = start_counting(&api, &job);
    agents[0].process.kill();
    job.await_progress();
    let printed = job.printed().len();
    agents[0].restart_as(&cluster, |command| command);
    until("the upload continues", || output_lines(&api, &id).is_some_and(|lines| lines.len() > printed));

    // This time the job ends while no agent runs.
    agents[0].process.kill();
    job.release();
    until("the job ends", || !is_process_alive(job.starts()[0]));
    agents[0].restart_as(&cluster, |command| command);
    job.assert_ran_once(&api, &await_status(&api, &id, "succeeded"));
}

#[test]
fn cancelling_stops_the_job_on_its_host() {
    let (_cluster, api, _agents) = fleet(1);
    let job = CountingJob::new();
    cancel(&api, &start_counting(&api, &job));
    until("the job is gone", || !is_process_alive(job.starts()[0]));
}

#[test]
fn a_revoked_agent_exits_and_cannot_return_with_its_key() {
    let (cluster, api, mut agents) = fleet(1);
    assert!(api.send("DELETE", "/api/agents/web-1", &[], None).status < 300);
    assert_ne!(agents[0].process.await_exit(Duration::from_secs(40)), Some(0));
    agents[0].restart_as(&cluster, |command| command);
    assert_ne!(agents[0].process.await_exit(Duration::from_secs(40)), Some(0));
    assert_eq!(listed_agent(&api, "web-1"), None);
}

#[test]
fn a_node_that_starts_without_its_data_revokes_no_agent() {
    let (mut cluster, api, mut agents) = fleet(1);
    let job = CountingJob::new();
    let task =
        with(script("backup", &manual(), &job.script("0.1", 1)), json!({ "hosts": { "names": ["web-1"] } }));
    let id = run(&api, &api.create_id(&task));
    job.await_progress();
    let (data, aside) = (cluster.data(1), cluster.scratch_dir().join("unmounted"));
    cluster.kill(1);
    fs::rename(&data, &aside).expect("moved");
    cluster.restart(1);
    cluster.await_ready();
    // The agent reports only the first of a series of failures.
    agents[0].process.kill();
    agents[0].restart_as(&cluster, |command| command);
    until("the agent is refused", || agents[0].process.printed().contains("has never had this agent"));
    cluster.kill(1);
    fs::remove_dir_all(&data).and_then(|()| fs::rename(&aside, &data)).expect("moved");
    cluster.restart(1);
    cluster.await_ready();
    job.release();
    job.assert_ran_once(&api, &await_status(&api, &id, "succeeded"));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_flipped_bit_in_the_journal_neither_repeats_an_attempt_nor_goes_unnoticed() {
    let (cluster, api, mut agents) = fleet(1);
    let job = CountingJob::new();
    let task =
        with(script("backup", &manual(), &job.script("0.1", 1)), json!({ "hosts": { "names": ["web-1"] } }));
    let id = run(&api, &api.create_id(&task));
    job.await_progress();
    agents[0].process.kill();
    let attempt =
        fs::read_dir(agents[0].data().join("attempts")).expect("readable").flatten().next().expect("one");
    let mut entry = fs::read(attempt.path().join("entry")).expect("readable");
    let digit = entry.iter().position(u8::is_ascii_digit).expect("of the boot id");
    entry[digit] ^= 1;
    fs::write(attempt.path().join("entry"), entry).expect("written");
    agents[0].restart_as(&cluster, |command| command);
    let before = job.printed().len();
    until("the agent has reattached", || {
        output_lines(&api, &id).is_some_and(|lines| lines.len() > before + 5)
    });
    job.release();
    job.assert_ran_once(&api, &await_status(&api, &id, "succeeded"));
    assert!(
        api.get(&format!("/api/executions/{id}/logs?limit=1000"))
            .to_string()
            .contains("journal of this attempt was damaged")
    );
}

/// Joins as `web-1`, and returns a function that sends one heartbeat with the host's time, attempts and loans.
fn scripted_agent(api: &Api) -> impl Fn(Timestamp, Vec<AttemptReport>, Vec<LoanReport>) -> SyncResponse {
    let key = AgentKey { tenant: "acme".into(), name: "web-1".into(), secret: "k".repeat(43) };
    let join = json!({ "token": join_token(api), "name": "web-1", "key_digest": key.digest().to_string() });
    api.anonymous().post("/api/agent/join", &join).expect(200);
    escapement_security::install_tls_provider();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().expect("a client");
    move |sent_at, attempts, loans| {
        let offers =
            WorkerCapabilities { http: false, builtin: false, programs: Programs::Any, images: Vec::new() };
        let report = AgentReport { slots: 1, offers, facts: Default::default() };
        let request = SyncRequest::new(report, attempts, Span::ZERO, loans, sent_at);
        let post = client.post(format!("http://{}/api/agent/sync", api.address)).bearer_auth(key.expose());
        let post = post.header("Content-Type", "application/octet-stream").body(codec::encode(&request));
        let body = runtime.block_on(async { post.send().await?.bytes().await }).expect("a response");
        codec::decode::<_, MESSAGE_BYTES_MAX>("a response", &body).expect("valid")
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_loan_is_extended_only_after_its_host_has_confirmed_its_end() {
    let (_cluster, api, _) = fleet(0);
    // The adoption recalls every loan, and this agent returns none.
    until("the new cluster has adopted its zone data", || {
        api.all("/api/audit/events?tenant=$cluster").iter().any(|it| it["type"] == "ZoneDataAdopted")
    });
    let agent = scripted_agent(&api);
    let sync = |loans| {
        let loans = agent(Timestamp(now_ms()), Vec::new(), loans).loans;
        assert!(loans.iter().all(|it| it.recalled_at.is_none()), "a loan was recalled");
        loans
    };
    for name in ["first", "second"] {
        let task = script(name, &json!({ "type": "interval", "every": "1s" }), "true");
        api.create_id(&with(task, json!({ "hosts": { "names": ["web-1"] }, "offline": "1m" })));
    }
    let lent = eventually("both tasks are lent", || Some(sync(Vec::new())).filter(|it| it.len() == 2));
    let report = |loan: &LoanAssignment| LoanReport {
        task: loan.task,
        loan: loan.loan,
        until: loan.until,
        is_recalled: false,
        outcomes: Vec::new(),
        returned: None,
    };

    // The host confirms only the first loan. After two extensions, the other one is due for an extension too.
    let mut loans = lent.clone();
    for _ in 0..2 {
        loans = eventually("the confirmed loan is extended", || {
            Some(sync(vec![report(&loans[0])])).filter(|it| it[0].until > loans[0].until)
        });
    }
    assert_eq!(loans[1].until, lent[1].until);

    until("the other loan is extended once it is confirmed", || {
        sync(loans.iter().map(report).collect())[1].until > lent[1].until
    });
}

#[test]
fn output_gets_no_time_that_the_cluster_knows_to_be_wrong() {
    let (_cluster, api, _) = fleet(0);
    let agent = scripted_agent(&api);
    let sync = |attempts| agent(Timestamp(0), attempts, Vec::new());
    sync(Vec::new());
    let began = now_ms();
    let task = with(script("job", &manual(), "true"), json!({ "hosts": { "names": ["web-1"] } }));
    let execution = run(&api, &api.create_id(&task));
    let id = eventually("it is granted", || Some(sync(Vec::new()).attempts.pop()?.id));
    let output = [-30, 365].map(|days| Chunk {
        at: Timestamp(began + days * 86_400_000),
        stream: Stream::Stdout,
        text: "line".into(),
    });
    sync(vec![AttemptReport {
        id,
        is_stopping: false,
        from: Default::default(),
        output: output.into(),
        artifacts: Vec::new(),
        end: None,
    }]);
    let lines = eventually("the output is stored", || {
        Some(items(&api.get(&format!("/api/executions/{execution}/logs")))).filter(|lines| lines.len() == 2)
    });
    assert!(lines.iter().all(|line| (began..=now_ms()).contains(&millis(&line["at"]))), "{lines:?}");
}

#[test]
fn an_agent_key_and_a_join_token_open_no_other_route() {
    let (_cluster, api, _) = fleet(0);
    let token = join_token(&api);
    let key = AgentKey { tenant: "acme".into(), name: "web-1".into(), secret: "k".repeat(43) };
    let join = |digest: Hash| {
        let body = json!({ "token": token, "name": "web-1", "key_digest": digest.to_string() });
        api.anonymous().post("/api/agent/join", &body)
    };
    assert_eq!(join(key.digest()).expect(200)["name"], "web-1");
    assert_eq!(join(Hash::of(b"another key")).status, 409, "the name is taken");
    for credential in [key.expose(), token.clone()] {
        for path in ["/api/scheduled-tasks/", "/api/agents", "/api/secrets"] {
            assert_eq!(api.with_token(&credential).send("GET", path, &[], None).status, 401, "{path}");
        }
    }
}

#[test]
fn a_job_with_lost_after_outlives_restarts_of_its_node() {
    let (mut cluster, api, _) = fleet(0);
    let job = CountingJob::new();
    let task = with(script("backup", &manual(), &job.script("0.1", 1)), json!({ "lost_after": "5m" }));
    let id = run(&api, &api.create_id(&task));
    job.await_progress();
    assert_eq!(cluster.terminate(1), Some(0));
    job.await_progress();
    cluster.restart(1);
    cluster.await_ready();
    cluster.kill(1);
    job.await_progress();
    cluster.restart(1);
    cluster.await_ready();
    job.release();
    job.assert_ran_once(&api, &await_status(&api, &id, "succeeded"));
}

#[test]
fn a_link_between_artifacts_reaches_a_later_step_and_a_download() {
    let (cluster, api, _agents) = fleet(1);
    let build = "set -e; mkdir lib; echo code > lib/a.so.1; ln -s a.so.1 lib/a.so; ln -s /etc lib/outside";
    let steps = json!({
        "build": { "action": { "type": "process", "shell": build, "artifacts": ["lib"] } },
        "use": { "needs": ["build"], "action": { "type": "process", "shell": "cd $ESCAPEMENT_ARTIFACTS/build/lib && [ -L a.so ] && grep code a.so" } },
    });
    let task =
        json!({ "name": "link", "trigger": manual(), "steps": steps, "hosts": { "names": ["web-1"] } });
    let id = run(&api, &api.create_id(&task));
    await_status(&api, &id, "succeeded");
    let to = cluster.scratch_dir().join("download");
    run_cli(&api, &["artifact", "download", &id, "--to", &to.display().to_string()], None).expect(0);
    assert_eq!(fs::read_link(to.join("build/lib/a.so")).unwrap().to_str(), Some("a.so.1"));
    assert_eq!(fs::read_dir(to.join("build/lib")).unwrap().count(), 2);
}
