//! Artifacts on real nodes: passing them between steps, downloads, the archive, and their removal.

use std::fs;
use std::path::{Path, PathBuf};

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::{Span, Timestamp};
use serde_json::{Value, json};

use crate::harness::api::{Api, Reply, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, manual, run, worker_of};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::wait::{eventually, until};

fn keeping(patterns: &[&str], script: &str) -> Value {
    json!({ "type": "process", "shell": format!("set +e; {script}"), "artifacts": patterns })
}

/// Runs a task that keeps `file`, and returns the ids of the task and of its execution.
fn keep_file(api: &Api, name: &str) -> (String, String) {
    let action = keeping(&["file"], "printf 'confidential content' > file");
    let task = api.create_id(&json!({ "name": name, "trigger": manual(), "action": action }));
    let id = run(api, &task);
    await_status(api, &id, "succeeded");
    (task, id)
}

fn download(api: &Api, id: &str, query: &str) -> Reply {
    api.send("GET", &format!("/api/executions/{id}/artifacts/content?{query}"), &[], None)
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder.join("artifacts")).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

fn step(api: &Api, run: &str, name: &str) -> Option<Value> {
    let executions = items(&api.get(&format!("/api/executions?run_id={run}")));
    executions.into_iter().find(|execution| execution["step"] == name)
}

/// Waits until another node than `first` has the index of an execution's artifacts, which is written last.
fn await_second_copy(cluster: &Cluster, first: u64, execution: &str) -> u64 {
    let id = format!("{:x}", execution.parse::<ExecutionId>().expect("an id").0);
    let is_index = |file: &PathBuf| file.to_string_lossy().contains(&id) && file.extension().is_some();
    let has_copy = |node: &u64| *node != first && files(&cluster.data(*node)).iter().any(is_index);
    eventually("there is a second copy", || cluster.running().into_iter().find(has_copy))
}

/// Starts a run whose step `build` ends once its node is drained, so that later steps run on other nodes.
/// Returns the run and that node.
fn run_with_build_elsewhere(cluster: &Cluster, build: &str, mut steps: Value) -> (String, u64) {
    let api = cluster.any();
    let go = cluster.scratch_dir().join("go");
    let script = format!("{build}; while [ ! -e {} ]; do sleep 0.02; done", go.display());
    steps["build"] = json!({ "action": keeping(&["dist"], &script) });
    // A later step can be placed on a node that the test kills.
    let task = json!({ "name": "release", "trigger": manual(), "delivery": "at_least_once", "steps": steps });
    let id = run(&api, &api.create_id(&task));
    let node = eventually("the build runs", || worker_of(&step(&api, &id, "build")?));
    let drained = api.post(&format!("/api/cluster/nodes/{node}/drain"), &Value::Null);
    assert!(drained.status < 300, "{}", drained.body);
    fs::write(go, "").expect("written");
    (id, node)
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn steps_on_other_nodes_get_the_artifacts_of_their_ancestors() {
    let cluster = Cluster::start_steady();
    let build = "mkdir dist; seq 200000 > dist/numbers; printf '#!/bin/sh\\ntail -n 1 $1' > dist/last; chmod +x dist/last";
    let test = "cd $ESCAPEMENT_ARTIFACTS/build/dist; echo $NAME $(./last numbers) > $OLDPWD/log";
    let mut test = keeping(&["log"], test);
    test["env"] = json!({ "NAME": "{{matrix.env}}" });
    let summary = "(cd $ESCAPEMENT_ARTIFACTS; ls; cat test/0/log test/1/log) > summary";
    let steps = json!({
        "unrelated": { "action": keeping(&["x"], "echo > x") },
        "test": { "needs": ["build"], "matrix": { "env": ["dev", "prod"] }, "action": test },
        "sum": { "needs": ["test"], "action": keeping(&["summary"], summary) },
    });
    let (id, builder) = run_with_build_elsewhere(&cluster, build, steps);
    await_status(&cluster.any(), &id, "succeeded");
    assert_ne!(step(&cluster.any(), &id, "test").as_ref().and_then(worker_of), Some(builder));

    let numbers = (1..=200_000).map(|number| number.to_string() + "\n").collect::<String>();
    for node in cluster.running() {
        let api = cluster.api(node);
        assert_eq!(api.all(&format!("/api/executions/{id}/artifacts?limit=2")).len(), 6);
        let to = cluster.scratch_dir().join(format!("download-{node}"));
        let arguments = ["artifact", "download", &id, "--to", to.to_str().expect("UTF-8")];
        run_cli(&api, &arguments, None).expect(0);
        let read = |path: &str| fs::read_to_string(to.join(path)).expect(path);
        assert_eq!(read("sum/summary"), "build\ntest\ndev 200000\nprod 200000\n");
        assert_eq!(read("test/1/log"), "prod 200000\n");
        assert!(read("build/dist/numbers") == numbers);
        assert!(run_cli(&api, &arguments, None).expect(1).err.contains("already exists"));
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_step_waits_for_a_node_that_has_its_input() {
    let mut cluster = Cluster::start_with(5, Settings::slow_elections());
    let down = cluster.scratch_dir().join("down");
    let wait = format!("while [ ! -e {} ]; do sleep 0.02; done", down.display());
    let deploy = keeping(&[], "test -s $ESCAPEMENT_ARTIFACTS/build/dist");
    let steps = json!({
        "wait": { "needs": ["build"], "action": keeping(&[], &wait) },
        "deploy": { "needs": ["wait"], "action": deploy, "retry": { "max_attempts": 1 } },
    });
    let (id, builder) = run_with_build_elsewhere(&cluster, "echo app > dist", steps);
    let build = text(&step(&cluster.any(), &id, "build").expect("a step"), "id");
    let spare = await_second_copy(&cluster, builder, &build);
    let other = cluster.running().into_iter().find(|node| ![builder, spare].contains(node)).expect("a node");
    let api = cluster.api(other);

    cluster.make_leader(other);
    cluster.kill(builder);
    cluster.kill(spare);
    until("the download says that they are down", || {
        download(&api, &build, "path=dist").json()["code"] == "unreachable"
    });
    fs::write(down, "").expect("written");
    until("a read has failed", || {
        cluster
            .running()
            .into_iter()
            .any(|node| cluster.node(node).printed().contains("earlier steps; will retry"))
    });
    cluster.restart(spare);
    await_status(&api, &id, "succeeded");
}

#[test]
fn a_damaged_artifact_fails_the_step_that_needs_it() {
    let cluster = Cluster::start_with(1, Settings { no_master_key: true, ..Settings::default() });
    let api = cluster.any();
    let damage = format!("sed -i s/intact/broken/ {}/artifacts/*-0", cluster.data(1).display());
    let steps = json!({
        "build": { "action": keeping(&["app"], "echo intact > app") },
        "damage": { "needs": ["build"], "action": keeping(&[], &damage) },
        "deploy": { "needs": ["damage"], "action": keeping(&[], "true") },
    });
    let id = run(&api, &api.create_id(&json!({ "name": "release", "trigger": manual(), "steps": steps })));
    await_status(&api, &id, "failed");
    let error = text(&step(&api, &id, "deploy").expect("a step"), "error");
    assert!(
        error.starts_with("the artifact `build/app` is unavailable: its copy on node 1 cannot be read"),
        "{error}"
    );
}

#[test]
fn each_attempt_keeps_its_files_and_a_browser_never_renders_them() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let script = "echo \"<script>$ESCAPEMENT_ATTEMPT</script>\" > '<b>é.html'; [ $ESCAPEMENT_ATTEMPT = 2 ]";
    let retry = json!({ "max_attempts": 2, "initial_delay": "10ms" });
    let task = json!({ "name": "report", "trigger": manual(), "retry": retry, "action": keeping(&["*.html"], script) });
    let id = run(&api, &api.create_id(&task));
    await_status(&api, &id, "succeeded");
    let listed = items(&api.get(&format!("/api/executions/{id}/artifacts")));
    assert_eq!(listed.iter().map(|one| one["latest"].clone()).collect::<Vec<_>>(), [false, true]);
    let path = "path=%3Cb%3E%C3%A9%2Ehtml";
    assert_eq!(download(&api, &id, &format!("{path}&attempt=1")).body, "<script>1</script>\n");

    let viewer = cluster.mint("vi", "acme", &["viewer"]);
    let cookie = format!("escapement={viewer}");
    let open = |path: &str| api.anonymous().send("GET", path, &[("Cookie", &cookie)], None);
    let page = open(&format!("/executions/{id}/artifacts")).body;
    assert!(page.contains(path) && !page.contains("<b>é"), "{page}");
    let of_dashboard = open(&format!("/executions/{id}/artifacts/content?{path}"));
    for reply in [of_dashboard, download(&api.with_token(&viewer), &id, path)] {
        assert_eq!(reply.body, "<script>2</script>\n");
        assert_eq!(reply.header("content-type"), Some("application/octet-stream"));
        assert_eq!(reply.header("x-content-type-options"), Some("nosniff"));
        assert_eq!(reply.header("content-security-policy"), Some("sandbox; default-src 'none'"));
        assert!(reply.header("content-disposition").is_some_and(|value| value.starts_with("attachment;")));
    }
    let stranger = api.with_token(&cluster.mint("eve", "globex", &["admin"]));
    assert_eq!(download(&stranger, &id, path).status, 404);
    assert_eq!(download(&api, &id, "path=../data.key").status, 404);

    let escaping = json!({ "name": "bad", "trigger": manual(), "action": keeping(&["../data.key"], "true") });
    let refused = api.post("/api/scheduled-tasks", &escaping).expect(422);
    assert_eq!(refused["errors"][0]["pointer"], "/action/artifacts/0");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn archived_artifacts_are_encrypted_outlive_their_node_and_are_erased_with_their_tenant() {
    let variables = vec![("ESCAPEMENT__STORAGE__ARCHIVE", ".")];
    let mut cluster = Cluster::start_with(3, Settings { variables, ..Settings::default() });
    let token = cluster.mint("gil", "globex", &["admin"]);
    let (_, id) = keep_file(&cluster.any().with_token(&token), "theirs");
    let node = worker_of(&await_status(&cluster.any().with_token(&token), &id, "succeeded")).expect("a node");
    let archive = cluster.scratch_dir().join(format!("node-{node}"));
    until("only the index is on the node", || files(&cluster.data(node)).len() == 1);
    for file in files(&archive) {
        assert!(!String::from_utf8_lossy(&fs::read(file).expect("readable")).contains("confidential"));
    }

    cluster.kill(node);
    let api = cluster.api(cluster.leader());
    assert_eq!(download(&api.with_token(&token), &id, "path=file").body, "confidential content");
    run_cli(&api, &["tenant", "delete", "globex", "--yes"], None).expect(0);
    cluster.restart(node);
    until("the node has erased the artifacts", || files(&cluster.data(node)).is_empty());
    until("only the keys are in the archive", || files(&archive) == [archive.join("artifacts/data.key")]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn artifacts_expire_unless_a_legal_hold_covers_their_task() {
    let variables = vec![("ESCAPEMENT__EXECUTION__KEEP_ARTIFACTS", "1s")];
    let cluster = Cluster::start_with(1, Settings { variables, ..Settings::default() });
    let api = cluster.any();
    let (task, _) = keep_file(&api, "held");
    let hold = json!({ "task_id": task, "reason": "audit" }).to_string();
    api.send("PUT", "/api/legal-holds/audit", &[], Some(&hold)).expect(201);
    let held = run(&api, &task);
    await_status(&api, &held, "succeeded");
    let (_, free) = keep_file(&api, "free");
    let gone = eventually("it has expired", || {
        Some(download(&api, &free, "path=file")).filter(|reply| reply.status == 404)
    });
    assert!(gone.body.contains("execution.keep_artifacts"), "{}", gone.body);
    assert_eq!(items(&api.get(&format!("/api/executions/{free}/artifacts"))).len(), 1);
    assert_eq!(download(&api, &held, "path=file").body, "confidential content");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn artifacts_follow_the_periods_of_their_task_even_after_its_deletion() {
    let variables = vec![("ESCAPEMENT__EXECUTION__KEEP_ARTIFACTS", "1s")];
    let cluster = Cluster::start_with(1, Settings { variables, ..Settings::default() });
    let api = cluster.any();
    let keep = |mut task: Value| {
        task["action"] = keeping(&["file"], "echo > file");
        let task = api.create_id(&task);
        (task.clone(), await_status(&api, &run(&api, &task), "succeeded"))
    };
    let (deleted, long) = keep(json!({ "name": "long", "keep_executions": "90d" }));
    let (_, own) = keep(json!({ "name": "own", "keep_artifacts": "40d" }));
    api.send("DELETE", &format!("/api/scheduled-tasks/{deleted}"), &[], None).expect(204);
    let (_, short) = keep(json!({ "name": "short", "keep_executions": "90d", "keep_artifacts": "2s" }));

    until("it has expired", || download(&api, &text(&short, "id"), "path=file").status == 404);
    for (execution, days) in [(long, 90), (own, 40)] {
        let id = text(&execution, "id");
        assert_eq!(download(&api, &id, "path=file").status, 200);
        let listed = &items(&api.get(&format!("/api/executions/{id}/artifacts")))[0];
        let time = |of: &Value, field| Timestamp::parse(&text(of, field)).expect("a time");
        assert_eq!(
            time(listed, "expires_at").since(time(&execution["attempts"][0], "finished_at")),
            Span::seconds(days * 86_400)
        );
        assert!(run_cli(&api, &["artifact", "list", &id], None).expect(0).out.contains("EXPIRES"));
    }

    let longer = json!({
        "name": "a", "action": keeping(&["file"], "echo > file"), "keep_executions": "1d", "keep_artifacts": "2d",
    });
    assert_eq!(
        api.post("/api/scheduled-tasks/", &longer).expect(422)["errors"][0]["pointer"],
        "/keep_artifacts"
    );
}

#[test]
fn a_download_does_not_write_through_a_link_and_the_nodes_key_is_not_an_artifact() {
    let development = Development::start();
    let (api, scratch) = (development.api(), development.scratch_dir());
    let action = keeping(&["dist"], "mkdir dist; echo > dist/file");
    let id = run(&api, &api.create_id(&json!({ "name": "a", "trigger": manual(), "action": action })));
    await_status(&api, &id, "succeeded");
    ["to", "elsewhere"].into_iter().try_for_each(|name| fs::create_dir(scratch.join(name))).expect("created");
    std::os::unix::fs::symlink("../elsewhere", scratch.join("to/dist")).expect("linked");
    let to = scratch.join("to").display().to_string();
    let refused = run_cli(&api, &["artifact", "download", &id, "--force", "--to", &to], None).expect(1);
    assert!(refused.err.contains("symbolic link") && !scratch.join("elsewhere/file").exists(), "{refused:?}");

    let action = json!({ "type": "process", "program": "/usr/bin/true", "directory": development.data(), "artifacts": ["jwt.key"] });
    let id = run(&api, &api.create_id(&json!({ "name": "b", "trigger": manual(), "action": action })));
    await_status(&api, &id, "failed");
    assert_eq!(download(&api, &id, "path=jwt.key").status, 404);
}
