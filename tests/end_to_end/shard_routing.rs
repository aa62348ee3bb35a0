//! One address for all shards: linking, the directory, and requests that are forwarded or race a move.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use serde_json::{Value, json};

use crate::harness::agent::{Agent, CountingJob, join_token};
use crate::harness::api::{Api, Reply, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{
    await_status, call, executions, manual, noop, once_in, run, script, unique, with,
};
use crate::harness::external_worker::{lease, path, queued, reports, succeed};
use crate::harness::shards::{EAST, Shards, WEST, await_phase, move_tenant, start_move};
use crate::harness::target::Target;
use crate::harness::wait::{WAIT_TIMEOUT, eventually, until};

const TASKS: &str = "/api/scheduled-tasks";

fn put(api: &Api, path: &str, body: &Value) -> Reply {
    api.send("PUT", path, &[], Some(&body.to_string()))
}

fn status_of(api: &Api, path: &str) -> u16 {
    api.send("GET", path, &[], None).status
}

/// The tenants that are active on a shard, sorted.
fn tenants_on(cluster: &Cluster) -> Vec<String> {
    items(&cluster.any().get("/api/quotas")).iter().map(|quota| text(quota, "tenant")).collect()
}

fn as_tenant(cluster: &Cluster, tenant: &str) -> Api {
    cluster.any().with_token(&cluster.mint("bob", tenant, &["admin", "cluster-admin"]))
}

/// The path of a URL that was handed out, which must have the address that the client used.
#[track_caller]
fn path_in(api: &Api, response: &Value) -> String {
    text(response, "url")
        .strip_prefix(&format!("http://{}", api.address))
        .expect("the same address")
        .to_owned()
}

#[test]
fn every_kind_of_credential_reaches_its_tenant_through_the_other_shard() {
    let shards = Shards::start_with(1, Settings::default(), "assign_to = [\"west\"]");
    let api = shards.east.any();
    let anonymous = api.anonymous();
    let monitor = api.create_id(&with(queued("backup", "pings"), json!({ "queue_timeout": "1h" })));
    assert_eq!((tenants_on(&shards.east), tenants_on(&shards.west)), (vec![], vec!["acme".to_owned()]));

    let key = api.post("/api/api-keys", &json!({ "name": "ci", "roles": ["admin", "cluster-admin"] }));
    let key = text(&key.expect(201), "token");
    assert_eq!(items(&api.with_token(&key).get(TASKS)).len(), 1);
    assert_eq!(status_of(&api.with_token(&format!("{key}x")), TASKS), 401);
    assert_eq!(status_of(&as_tenant(&shards.east, "$copy:1:acme"), TASKS), 401);

    let ping = path_in(&api, &api.get(&format!("{TASKS}/{monitor}/ping")));
    let output = "x".repeat(2_000_000) + "the end";
    assert_eq!(anonymous.send("POST", &ping, &[], Some(&output)).status, 200);
    assert!(text(&executions(&api, &monitor)[0], "result").ends_with("the end"));
    assert_eq!(status_of(&anonymous, &format!("{ping}x")), 404);
    assert_eq!(api.send("POST", TASKS, &[], Some(&output[..1_048_577])).status, 413);

    let hook = json!({ "verify": "gitlab", "secret": "a secret for tests", "event": "push" });
    let hook = path_in(&api, &put(&api, "/api/hooks/ci", &hook).expect(201));
    anonymous.send("POST", &hook, &[("X-Gitlab-Token", "a secret for tests")], Some("{}")).expect(202);
    anonymous.send("POST", &hook, &[("X-Gitlab-Token", "wrong")], Some("{}")).expect(401);

    let origin = format!("http://{}", api.address);
    let form = [("Content-Type", "application/x-www-form-urlencoded"), ("Origin", &origin)];
    let signed_in = anonymous.send("POST", "/sign-in", &form, Some(&format!("token={key}")));
    let cookie = signed_in.header("set-cookie").and_then(|it| it.split(';').next()).expect("a session");
    assert!(anonymous.send("GET", "/tasks", &[("Cookie", cookie)], None).body.contains("backup"));
    assert!(
        api.send("GET", "/api/events/stream?after=0&follow=false", &[], None).body.contains("TaskCreated")
    );

    // Cluster routes stay on the east, but the west decides whether a credential is valid.
    let admins = [api.with_token(&key), as_tenant(&shards.east, "acme")];
    for admin in &admins {
        assert_eq!(admin.get("/api/cluster/status")["nodes"][0]["api"], api.address.to_string());
        assert!(admin.post("/api/cluster/nodes/1/undrain", &Value::Null).status < 300);
    }
    api.send("DELETE", "/api/api-keys/ci", &[], None).expect(204);
    api.post("/api/disabled-users", &json!({ "subject": "bob" })).expect(204);
    for admin in &admins {
        assert_eq!([status_of(admin, "/api/cluster/status"), status_of(admin, TASKS)], [401, 401]);
    }
    anonymous.post("/shard-link", &Value::Null).expect(401);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn only_the_directory_assigns_tenants_and_known_ones_outlive_it() {
    let mut shards = Shards::start(1);
    let west = shards.west.any();
    thread::scope(|scope| {
        for api in [shards.east.any(), west.clone()] {
            scope.spawn(move || api.create(&noop(&unique("first"), &manual())));
        }
    });
    put(&west, "/api/quotas/globex", &json!({ "tasks": 5 })).expect(200);
    assert_eq!(tenants_on(&shards.east), ["acme", "globex"]);
    assert!(tenants_on(&shards.west).is_empty());

    move_tenant(&west, "acme", WEST);
    shards.east.kill(1);
    assert_eq!(items(&west.get(TASKS)).len(), 2);
    let newcomer = as_tenant(&shards.west, "initech");
    let refused = newcomer.post(TASKS, &noop("new", &manual()));
    assert_eq!(refused.expect(503)["code"], "shard_unavailable");
    assert!(refused.header("retry-after").is_some());
    assert_eq!(status_of(&newcomer, "/api/cluster/status"), 200);
    assert_eq!(status_of(&west.with_token("esc_0000000000000000_maybe-of-the-east"), TASKS), 503);
    assert_eq!(tenants_on(&shards.west), ["acme"]);
}

#[track_caller]
fn await_refusal(shards: &Shards, reason: &str) {
    let api = shards.east.any();
    until(reason, || api.get("/api/tenants")["shards"].to_string().contains(reason));
    until("the reason is logged", || shards.east.node(1).printed().contains(reason));
    let refused = put(&api, "/api/tenants/acme/move", &json!({ "to": WEST })).expect(409);
    assert!(text(&refused, "detail").contains(reason), "{refused}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn clusters_are_linked_only_once_their_directories_keys_and_names_fit() {
    let mut shards = Shards::prepare(1, Settings::default());
    shards.launch();
    let (east, west, globex) = (shards.east.any(), shards.west.any(), as_tenant(&shards.east, "globex"));
    let kept = east.create_id(&noop("east", &manual()));
    west.create(&noop("west", &manual()));
    let older = as_tenant(&shards.west, "globex").create_id(&noop("older", &manual()));
    shards.link("");
    shards.east.kill(1);
    let file = |name: &str| shards.west.scratch_dir().join(name);
    for (file, right, wrong, reason) in [
        (file("cluster.toml"), "directory = \"east\"", "directory = \"west\"", "the directories differ"),
        (file("jwt.key"), "secret", "different secret", "the signing keys differ"),
        (file("link.key"), "", "", "tenant names clash: both shards have acme;"),
    ] {
        shards.west.kill(1);
        let original = fs::read_to_string(&file).expect("readable");
        fs::write(&file, original.replace(right, wrong)).expect("written");
        shards.launch();
        await_refusal(&shards, reason);
        assert_eq!(status_of(&globex, TASKS), 503);
        fs::write(&file, original).expect("written");
    }
    west.send("DELETE", "/api/tenants/acme", &[], None).expect(204);
    shards.await_linked();
    globex.get(&format!("{TASKS}/{older}"));
    run(&west, &kept);
    assert_eq!(tenants_on(&shards.west), ["globex"]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn attempts_of_workers_agents_and_targets_span_a_move() {
    let shards = Shards::start(1);
    let (api, west) = (shards.east.any(), shards.west.any());
    let _agent = Agent::join(&shards.west, "web-1", &join_token(&api));
    let job = CountingJob::new();
    let hosts = json!({ "hosts": { "match": { "role": "web" } } });
    let on_agent = run(&api, &api.create_id(&with(script("count", &manual(), &job.script("0.1", 1)), hosts)));
    job.await_progress();
    let suite = api.create_id(&queued("suite", "tests"));
    run(&api, &suite);
    let request = json!({ "worker": "runner", "lease": "1m", "wait": "25s" });
    let leased = lease(&api, "tests", &request).remove(0);
    let target = Target::start();
    let mut later = call("later", &manual(), &target.url("/status/202"));
    later["action"]["completion"] = json!("callback");
    let on_node = json!({ "id": run(&api, &api.create_id(&later)) });
    let called = eventually("the target is called", || target.calls().pop());

    thread::scope(|scope| {
        let stream = scope.spawn(|| api.send("GET", "/api/events/stream?after=0", &[], None));
        let poll =
            scope.spawn(|| lease(&api, "tests", &with(request.clone(), json!({ "worker": "poller" }))));
        until("the worker waits", || api.get("/api/workers").to_string().contains("poller"));
        start_move(&api, "acme", WEST);
        await_phase(&api, "acme", "draining");
        assert!(stream.join().expect("the stream ends").body.contains("TaskCreated"));
        let next = run(&api, &suite);
        assert_eq!(poll.join().expect("the poll continues")[0]["id"], next);
    });
    for (report, body) in reports(&json!(called.header("Escapement-Lease-Token"))) {
        for shard in [&api, &west] {
            shard.anonymous().post(&path(&on_node, report), &body).expect(200);
        }
    }
    await_phase(&api, "acme", "completed");
    api.post(&path(&leased, "heartbeat"), &json!({ "lease_token": leased["lease_token"] })).expect(200);
    job.await_progress();
    move_tenant(&api, "acme", EAST);
    assert_eq!(succeed(&west, &leased)["status"], "succeeded");
    job.release();
    job.assert_ran_once(&west, &await_status(&west, &on_agent, "succeeded"));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn requests_that_race_moves_succeed_exactly_once() {
    let mut shards = Shards::start_with(
        3,
        Settings { raft: "election = [\"1s\", \"2s\"]\n".into(), ..Settings::default() },
        "",
    );
    let api = shards.east.api(shards.east.follower());
    let key =
        text(&api.post("/api/api-keys", &json!({ "name": "ci", "roles": ["admin"] })).expect(201), "token");
    // One of the west's URLs leads nowhere.
    shards.west.kill(shards.west.follower());
    let is_done = AtomicBool::new(false);
    let work = |api: Api, queue: &str| {
        let task = api.create_id(&queued(queue, queue));
        let (began, mut runs) = (std::time::Instant::now(), 0);
        while !is_done.load(Ordering::Relaxed) && began.elapsed() < WAIT_TIMEOUT {
            let id = run(&api, &task);
            let leased = lease(&api, queue, &json!({ "worker": queue }));
            assert_eq!(leased.first().map(|execution| text(execution, "id")), Some(id));
            succeed(&api, &leased[0]);
            runs += 1;
        }
        assert_eq!(api.all(&format!("/api/executions?task_id={task}&limit=1000")).len(), runs);
    };
    let (with_key, west) = (api.with_token(&key), shards.west.any());
    thread::scope(|scope| {
        scope.spawn(|| work(with_key, "one"));
        scope.spawn(|| work(west, "two"));
        for to in [WEST, EAST, WEST, EAST] {
            move_tenant(&api, "acme", to);
        }
        is_done.store(true, Ordering::Relaxed);
    });
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_source_that_returns_with_data_from_before_the_move_stops_its_copy_and_forwards() {
    let mut shards = Shards::start(1);
    let names = |cluster: &Cluster| cluster.any().send("GET", TASKS, &[], None).json().to_string();
    let create = |cluster: &Cluster, name: &str| {
        let action = json!({ "type": "builtin", "operation": "noop" });
        let task = json!({ "name": name, "trigger": { "type": "manual" }, "action": action });
        cluster.any().send("POST", TASKS, &[], Some(&task.to_string())).expect(201);
    };
    create(&shards.east, "before-the-move");
    let receiver = Target::start();
    let rule = json!({ "channel": { "type": "webhook", "url": receiver.url("/chat") } });
    put(&shards.east.any(), "/api/notifications/team", &rule).expect(201);
    shards.east.any().create(&call("once", &once_in(8_000), &receiver.url("/once")));
    let (data, saved) = (shards.east.data(1), shards.east.scratch_dir().join("saved"));
    shards.east.terminate(1);
    assert!(std::process::Command::new("cp").arg("-a").args([&data, &saved]).status().unwrap().success());
    shards.launch();
    shards.await_linked();
    move_tenant(&shards.east.any(), "acme", WEST);
    create(&shards.west, "after-the-move");
    until("the tenant's task has succeeded", || {
        shards.west.any().get("/api/executions?status=succeeded")["items"][0].is_object()
    });

    shards.east.terminate(1);
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&saved, &data).unwrap();
    shards.west.terminate(1);
    shards.link("wait_at_start = true");
    shards.east.restart(1);
    until("the silent shard is reported", || {
        receiver.calls().iter().any(|call| call.body.contains("ShardUnconfirmed"))
    });
    assert_eq!(receiver.calls_to("/once").len(), 1, "the outdated copy has fired");
    shards.launch();
    until("east forwards to west", || names(&shards.east).contains("after-the-move"));
    assert_eq!(receiver.calls_to("/once").len(), 1);
}
