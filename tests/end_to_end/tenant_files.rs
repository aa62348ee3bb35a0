//! Export of one tenant to a file, its import, and the pause in which it starts.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use escapement_base::codec;
use escapement_base::timestamp::Timestamp;
use escapement_domain::tenants::shard::ShardStep;
use escapement_security::Vault;
use escapement_service::admin::shards::ExportReader;
use serde_json::{Value, json};

use crate::encryption::PLANTED;
use crate::harness::api::{Api, Reply, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{
    await_count, await_status, call, event_log, every_second, execution, executions, manual, noop, run, with,
};
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, queued};
use crate::harness::program::{CliOutput, escapement, run_cli};
use crate::harness::shards::Shards;
use crate::harness::target::Target;
use crate::harness::wait::{now_ms, until};
use crate::retention::{SHORT_RETENTION, prune_events};

fn path_in(directory: &Path, name: &str) -> String {
    directory.join(name).display().to_string()
}

fn tenant(api: &Api, arguments: &[&str]) -> CliOutput {
    run_cli(api, &[&["--output", "json", "tenant"], arguments].concat(), None)
}

#[track_caller]
fn assert_fails(api: &Api, arguments: &[&str], reason: &str) {
    let error = tenant(api, arguments).expect(1).err;
    assert!(error.contains(reason), "{reason}: {error}");
}

#[track_caller]
fn put(api: &Api, path: &str, body: &Value) {
    api.send("PUT", path, &[], Some(&body.to_string())).expect(201);
}

fn status_of(api: &Api, task: &str) -> String {
    text(&api.get(&format!("/api/scheduled-tasks/{task}")), "state")
}

fn contains_marker(file: &str) -> bool {
    String::from_utf8_lossy(&fs::read(file).expect("readable")).contains(PLANTED)
}

fn unencrypted() -> Settings {
    Settings { no_master_key: true, ..Settings::default() }
}

/// Exports the tenant `acme` with one task, deletes it, and returns the file.
fn export_and_delete(cluster: &Cluster) -> String {
    let api = cluster.any();
    api.create(&noop(PLANTED, &manual()));
    let file = path_in(cluster.scratch_dir(), "acme.tenant");
    tenant(&api, &["export", "acme", &file]).expect(0);
    tenant(&api, &["delete", "acme", "--yes"]).expect(0);
    file
}

#[test]
fn a_tenant_copied_between_development_nodes_is_paused_until_it_is_resumed() {
    let source = Development::start();
    let api = source.api();
    let target = Target::start();
    let beat = api.create_id(&noop(PLANTED, &every_second()));
    let idle = api.create_id(&noop("idle", &every_second()));
    api.post(&format!("/api/scheduled-tasks/{idle}/pause"), &json!({})).expect(200);
    let waiting = run(&api, &api.create_id(&queued("suite", "suites")));
    let once = with(queued("once", "suites"), json!({ "delivery": "at_most_once" }));
    let once = run(&api, &api.create_id(&once));
    let worker = json!({ "worker": "w", "wait": "0s", "max": 2 });
    assert_eq!(lease(&api, "suites", &worker).len(), 2);
    put(&api, "/api/secrets/token", &json!({ "value": "swordfish" }));
    let channel = json!({ "type": "webhook", "url": target.url("/ok") });
    put(&api, "/api/notifications/pager", &json!({ "events": ["TaskFailed"], "channel": channel }));
    let ended = text(&await_count(&api, &beat, "succeeded", 1)[0], "id");
    let hashes = |api: &Api| event_log(api).iter().map(|event| text(event, "hash")).collect::<Vec<_>>();
    run_cli(&api, &["agent", "token"], None).expect(0);
    let history = hashes(&api);
    let directory = tempfile::tempdir().expect("a directory");
    let [file, key] = ["acme.tenant", "master.key"].map(|name| path_in(directory.path(), name));
    assert_eq!(tenant(&api, &["export", "acme", &file]).expect(0).json()["tasks"], 4);
    assert_fails(&api, &["export", "acme", &file], "already");
    assert_eq!(fs::metadata(&file).expect("written").permissions().mode() & 0o777, 0o600);
    assert!(!contains_marker(&file));
    for chain in ["acme", "%24cluster"] {
        until("the export is audited", || {
            let events = api.all(&format!("/api/audit/events?tenant={chain}&limit=1000"));
            events.iter().any(|event| event["data"].to_string().contains("export of tenant acme"))
        });
    }
    fs::copy(source.data().join("master.key"), &key).expect("copied");
    drop(source);

    let mut staging = Development::start();
    let api = staging.api();
    assert_fails(&api, &["import", &file], "--master-key-file");
    let imported = tenant(&api, &["import", &file, "--master-key-file", &key, "--again"]).expect(0);
    for expected in ["cannot decrypt secret token", "cannot decrypt notification pager"] {
        assert!(imported.err.contains(expected), "{}", imported.err);
    }
    staging.restart();
    assert_eq!(hashes(&api)[..history.len()], history);
    assert_eq!(execution(&api, &ended)["status"], "succeeded");
    assert_eq!(status_of(&api, &beat), "paused");
    assert!(run_cli(&api, &["status"], None).expect(0).err.contains("tenant resume acme"));
    assert!(items(&api.get("/api/agent-tokens")).is_empty());
    assert_eq!(execution(&api, &once)["status"], "lost");
    assert!(lease(&api, "suites", &worker).is_empty());
    assert!(text(&execution(&api, &waiting), "waiting_for").contains("tenant resume"));

    let known = executions(&api, &beat).len();
    assert_eq!(tenant(&api, &["resume", "acme"]).expect(0).json()["was_paused"], true);
    assert_eq!(tenant(&api, &["resume", "acme"]).expect(0).json()["was_paused"], false);
    assert_eq!(lease(&api, "suites", &worker)[0]["id"], waiting);
    await_count(&api, &beat, "succeeded", known + 1);
    assert_eq!(status_of(&api, &idle), "paused");
    run_cli(&api, &["audit", "verify"], None).expect(0);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn one_tenant_is_restored_from_a_backup_while_the_others_keep_their_changes() {
    let cluster = Cluster::start_with(3, Settings::slow_elections());
    let api = cluster.api(cluster.follower());
    let theirs = api.with_token(&cluster.mint("bob", "globex", &["admin"]));
    let target = Target::start();
    put(&theirs, "/api/secrets/token", &json!({ "value": "swordfish" }));
    let mut task = call(PLANTED, &manual(), &target.url("/ok"));
    task["action"]["headers"] = json!({ "X-Key": "{{secrets.token}}" });
    let task = theirs.create_id(&task);
    let ended = run(&theirs, &task);
    await_status(&theirs, &ended, "succeeded");
    let keys = ["kept", "leaked"].map(|name| {
        let created = theirs.post("/api/api-keys", &json!({ "name": name, "roles": ["viewer"] })).expect(201);
        api.with_token(&text(&created, "token"))
    });
    let [backup, file, key] =
        ["one.backup", "globex.tenant", "master.key"].map(|name| path_in(cluster.scratch_dir(), name));
    run_cli(&api, &["backup", "create", &backup], None).expect(0);
    assert_eq!(theirs.send("DELETE", "/api/api-keys/leaked", &[], None).status, 204);
    theirs.create(&noop("mistake", &manual()));
    let ours = api.create_id(&noop("later", &manual()));

    assert_fails(&api, &["import", &backup], "--backup");
    assert_fails(&api, &["export", "globex", &file, "--backup", &backup], "--master-key-file");
    let export =
        |name| escapement(&["tenant", "export", name, &file, "--backup", &backup, "--master-key-file", &key]);
    assert!(export("initech").expect(1).err.contains("no such tenant"));
    export("globex").expect(0);
    assert!(!contains_marker(&file));
    let import = ["import", &file, "--master-key-file", &key];
    assert_fails(&api, &import, "escapement tenant delete globex");
    tenant(&api, &["delete", "globex", "--yes"]).expect(0);
    assert_eq!(tenant(&api, &import).expect(0).json()["undecryptable"], json!([]));
    tenant(&api, &["resume", "globex", "--keep-tasks-paused"]).expect(0);

    assert_eq!(items(&theirs.get("/api/scheduled-tasks/")).len(), 1);
    let statuses = || keys.each_ref().map(|key| key.send("GET", "/api/scheduled-tasks", &[], None).status);
    assert_eq!(statuses(), [401, 401]);
    run_cli(&theirs, &["token", "confirm", "--yes"], None).expect(0);
    assert_eq!(statuses(), [200, 401]);
    assert_eq!([status_of(&theirs, &task), status_of(&api, &ours)], ["paused", "active"]);
    await_status(&theirs, &run(&theirs, &task), "succeeded");
    assert_eq!(target.calls()[1].header("x-key"), "swordfish");
    run_cli(&api, &["audit", "verify"], None).expect(0);
    assert_eq!(execution(&theirs, &ended)["status"], "succeeded");
}

#[test]
fn an_unusable_file_is_refused_before_anything_is_sent() {
    let cluster = Cluster::start_with(1, unencrypted());
    let api = cluster.any();
    let file = export_and_delete(&cluster);
    assert!(contains_marker(&file), "the search finds the marker");
    let whole = fs::read(&file).expect("readable");
    let changed = |at: usize| [&whole[..at], &[whole[at] ^ 2], &whole[at + 1..]].concat();
    let arrivals = || {
        let events = api.all("/api/audit/events?tenant=%24cluster&limit=1000");
        events.iter().filter(|event| event["type"] == "TenantArrivalStarted").count()
    };
    let bad = path_in(cluster.scratch_dir(), "bad.tenant");
    for name in ["acme", "initech", "$cluster"] {
        assert_fails(&api, &["export", name, &bad], "no such tenant");
        assert_fails(&api, &["resume", name], "no such tenant");
    }
    assert!(!Path::new(&bad).exists());
    for (bytes, reason) in [
        (Vec::new(), "this is not an export"),
        (whole[..whole.len() - 1].to_vec(), "it is truncated"),
        (changed(whole.len() - 200), "it is damaged"),
        (whole.repeat(2), "it is damaged: it has trailing data"),
        (changed("ESCTENANT".len()), "it has format version 3"),
    ] {
        fs::write(&bad, bytes).expect("written");
        assert_fails(&api, &["import", &bad], &format!("bad.tenant: {reason}"));
    }
    assert_eq!(arrivals(), 0);
    tenant(&api, &["import", &file]).expect(0);
    assert_eq!(arrivals(), 1);
}

#[test]
fn an_export_has_no_data_of_a_deleted_namesake() {
    let cluster = Cluster::start_with(1, unencrypted());
    let api = cluster.any();
    assert!(contains_marker(&export_and_delete(&cluster)));
    let task = api.create_id(&noop("recreated", &manual()));
    let file = path_in(cluster.scratch_dir(), "recreated.tenant");
    tenant(&api, &["export", "acme", &file]).expect(0);
    assert!(!contains_marker(&file));
    tenant(&api, &["delete", "acme", "--yes"]).expect(0);
    tenant(&api, &["import", &file]).expect(0);
    assert_eq!(status_of(&api, &task), "paused");
    run_cli(&api, &["audit", "verify"], None).expect(0);
}

#[test]
fn an_import_repeats_no_job_and_no_timer_that_the_original_may_have_run() {
    let cluster = Cluster::start_with(1, unencrypted());
    let api = cluster.any();
    let job = run(&api, &api.create_id(&queued("suite", "suites")));
    let remind = api.create_id(&noop("remind", &json!({ "type": "timer" })));
    let timers = json!([{ "key": "a", "at": Timestamp(now_ms() + 3_000).to_string() }]);
    assert_eq!(api.post(&format!("/api/scheduled-tasks/{remind}/timers/bulk"), &timers).json()["created"], 1);
    let file = path_in(cluster.scratch_dir(), "acme.tenant");
    tenant(&api, &["export", "acme", &file]).expect(0);
    await_count(&api, &remind, "succeeded", 1);
    tenant(&api, &["delete", "acme", "--yes"]).expect(0);

    let imported = tenant(&api, &["import", &file]).expect(0);
    for expected in ["remind: timers skipped: 1", "suite: executions lost: 1"] {
        assert!(imported.err.contains(expected), "{}", imported.err);
    }
    tenant(&api, &["resume", "acme"]).expect(0);
    await_status(&api, &job, "lost");
    await_count(&api, &remind, "skipped", 1);
    run_cli(&api, &["audit", "verify"], None).expect(0);
}

fn steps_of(file: &str) -> Vec<ShardStep> {
    let (_, mut reader) =
        ExportReader::open(fs::File::open(file).expect("readable"), &Vault::default()).expect("an export");
    let steps = std::iter::from_fn(|| reader.next_step().expect("intact"));
    steps.map(|bytes| codec::decode::<_, 1_000_000>("step", &bytes).expect("a step")).collect()
}

fn send(api: &Api, epoch: Option<u64>, step: &ShardStep) -> Reply {
    api.post(
        "/api/tenants/acme/import",
        &json!({ "epoch": epoch, "step": STANDARD.encode(codec::encode(step)) }),
    )
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_interrupted_import_is_discarded_or_replaced_by_the_next() {
    let mut cluster = Cluster::start_with(1, unencrypted());
    let api = cluster.any();
    let file = export_and_delete(&cluster);
    let steps = steps_of(&file);
    let [prepare, copy, ShardStep::Announce(manifest), stage, take_over] = &steps[..] else {
        panic!("{steps:?}")
    };
    send(&api, None, copy).expect(422);
    send(&api, Some(1), copy).expect(409);
    let aborted = send(&api, None, prepare).expect(200)["epoch"].as_u64();
    send(&api, aborted, &ShardStep::Finish).expect(422);
    send(&api, aborted, take_over).expect(409);
    tenant(&api, &["move", "acme", "--abort"]).expect(0);
    assert!(text(&send(&api, aborted, copy).expect(409), "detail").contains("aborted"));

    let epoch = send(&api, None, prepare).expect(200)["epoch"].as_u64();
    // As if the exporting cluster's clock were ahead.
    let mut manifest = *manifest;
    manifest.logged = Timestamp(now_ms() + 1_000);
    for step in [copy, copy, &ShardStep::Announce(manifest), stage, stage] {
        assert_eq!(send(&api, epoch, step).expect(200)["complete"], false);
    }
    assert_fails(&api, &["resume", "acme"], "has not ended");
    assert_eq!(api.send("GET", "/api/scheduled-tasks", &[], None).expect(503)["code"], "tenant_moving");
    cluster.kill(1);
    cluster.restart(1);
    cluster.await_ready();
    tenant(&api, &["import", &file]).expect(0);
    assert!(text(&send(&api, epoch, take_over).expect(409), "detail").contains("replaced"));
    assert_eq!(items(&api.get("/api/scheduled-tasks/"))[0]["name"], PLANTED);
    run_cli(&api, &["audit", "verify"], None).expect(0);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_pruned_history_is_imported_and_exported_again() {
    let directory = tempfile::tempdir().expect("a directory");
    let [first, second, third, backup] =
        ["1", "2", "3", "backup"].map(|name| path_in(directory.path(), name));
    let source = Cluster::start_with(1, Settings { variables: SHORT_RETENTION.to_vec(), ..unencrypted() });
    let api = source.any();
    run(&api, &api.create_id(&queued("old", "suites")));
    prune_events(&api);
    tenant(&api, &["export", "acme", &first]).expect(0);
    drop(source);

    let staging = Cluster::start_with(1, unencrypted());
    let api = staging.any();
    tenant(&api, &["import", &first]).expect(0);
    assert_eq!(items(&api.get("/api/tenants"))[0]["load"]["open_executions"], 0);
    run_cli(&api, &["audit", "verify"], None).expect(0);
    tenant(&api, &["export", "acme", &second]).expect(0);
    run_cli(&api, &["backup", "create", &backup], None).expect(0);
    tenant(&api, &["export", "acme", &third, "--backup", &backup]).expect(0);
    let prepare = steps_of(&first).remove(0);
    assert!(matches!(prepare, ShardStep::Prepare { begin, .. } if begin.sequence > 0));
    assert_eq!([&steps_of(&second)[0], &steps_of(&third)[0]], [&prepare; 2]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_import_claims_the_name_on_all_shards() {
    let directory = tempfile::tempdir().expect("a directory");
    let [file, again] = ["acme.tenant", "again.tenant"].map(|name| path_in(directory.path(), name));
    let source = Cluster::start_with(1, unencrypted());
    fs::copy(export_and_delete(&source), &file).expect("copied");
    drop(source);

    let shards = Shards::start_with(1, unencrypted(), "");
    let [east, west] = [shards.east.any(), shards.west.any()];
    tenant(&west, &["import", &file]).expect(0);
    assert_eq!(items(&east.get("/api/scheduled-tasks/"))[0]["name"], PLANTED);
    assert_fails(&east, &["import", &file], "already has a tenant");
    assert_eq!(tenant(&east, &["resume", "acme"]).expect(0).json()["was_paused"], true);

    let theirs = west.with_token(&shards.east.mint("bob", "globex", &["admin"]));
    theirs.create(&noop("theirs", &manual()));
    theirs.send("GET", "/api/tenants/globex/export", &[], None).expect(403);
    assert_eq!(tenant(&west, &["export", "globex", &again]).expect(0).json()["cluster"], "east");
    tenant(&west, &["delete", "globex", "--yes"]).expect(0);
    tenant(&west, &["import", &again]).expect(0);
    assert_eq!(items(&west.get("/api/tenants?name=globex"))[0]["shard"], "east");
    assert_eq!(items(&theirs.get("/api/scheduled-tasks/"))[0]["name"], "theirs");
}
