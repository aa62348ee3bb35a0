//! Tenant deletion: the tenant's data is erased everywhere, its hash chain still verifies, and other tenants
//! are unaffected.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::encryption::{PLANTED, plant};
use crate::harness::api::{Api, items};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{
    await_pid_and_token, await_status, event_log, manual, noop, reporting_script, run, script, with,
};
use crate::harness::development::Development;
use crate::harness::program::{escapement, is_process_alive, run_cli};
use crate::harness::target::Target;
use crate::harness::wait::until;
use crate::retention::{LargeTask, SHORT_RETENTION, finished_segments};
use crate::secrets::files_with;

/// A marker in another tenant's data.
const OTHER: &str = "rhinoceros";

fn chain(api: &Api) -> Value {
    let verified = run_cli(api, &["--output", "json", "audit", "verify"], None).expect(0).json();
    let tenants = verified["tenants"].as_array().expect("a list").clone();
    tenants.into_iter().find(|chain| chain["tenant"] == "globex").expect("it has a chain")
}

/// Waits until a node has erased what it can while running, restarts it, and asserts that nothing is left.
#[track_caller]
fn check_gone(cluster: &mut Cluster, id: u64) {
    let data = cluster.data(id);
    until(&format!("node {id} removes what there was"), || {
        let folders = ["events", "output"].map(|folder| data.join(folder));
        let is_clean =
            folders.iter().filter(|folder| folder.exists()).all(|f| files_with(f, PLANTED).is_empty());
        data.join("remains").exists() && is_clean && erased(&cluster.api(id))
    });
    assert_eq!(cluster.terminate(id), Some(0));
    cluster.restart(id);
    cluster.await_ready();
    assert_eq!(files_with(&data, PLANTED), [""; 0], "node {id}");
    assert!(!data.join("remains").exists());
}

/// Whether a node returns the tenant's events as erased.
fn erased(api: &Api) -> bool {
    let events = api.get("/api/audit/events?tenant=globex&limit=1&consistency=local");
    items(&events).first().is_some_and(|first| first["type"] == "Erased")
}

/// Deletes a tenant that has data of every kind and a running execution.
fn delete_from(cluster: &Cluster, target: &Target) -> (Api, Vec<String>, Value) {
    let api = cluster.any();
    let theirs = api.with_token(&cluster.mint("bob", "globex", &["admin"]));
    plant(&theirs, target);
    let ours = plant_other(&api);
    let runs = cluster.scratch_dir().join("runs");
    fs::create_dir(&runs).expect("made");
    let program = script("long", &manual(), &reporting_script(&runs, "sleep 600"));
    let running = run(&theirs, &theirs.create_id(&program));
    await_status(&theirs, &running, "running");
    let (pid, _) = await_pid_and_token(&runs, 1);
    let before = chain(&api);

    let refused = theirs.send("DELETE", "/api/tenants/globex", &[], None);
    assert_eq!(refused.status, 403, "{}", refused.body);
    let unconfirmed = run_cli(&api, &["tenant", "delete", "globex"], None).expect(1);
    assert!(
        unconfirmed.err.contains(", unfinished executions: 1") && unconfirmed.err.contains("--yes"),
        "{}",
        unconfirmed.err
    );
    run_cli(&api, &["tenant", "delete", "globex", "--yes"], None).expect(0);
    run_cli(&api, &["tenant", "delete", "globex", "--yes"], None).expect(1);
    until("the running program is killed", || !is_process_alive(pid));
    assert!(items(&theirs.get("/api/scheduled-tasks/")).is_empty());
    assert!(items(&api.get("/api/quotas")).iter().all(|quota| quota["tenant"] != "globex"));
    let audited = items(&api.get("/api/audit/events?tenant=%24cluster&limit=1000"));
    let audited = audited.iter().find(|event| event["type"] == "TenantDeleted").expect("an event");
    assert_eq!((&audited["actor"], &audited["data"]["tenant"]), (&json!("ann"), &json!("globex")));
    (theirs, ours, before)
}

fn plant_other(api: &Api) -> Vec<String> {
    let task = api.create_id(&with(noop(OTHER, &manual()), json!({ "description": OTHER })));
    vec![task.clone(), run(api, &task)]
}

/// Asserts that the other tenant is intact, that the deleted tenant's hash chain verifies, and that its name
/// can be used again.
#[track_caller]
fn check_the_rest(cluster: &Cluster, theirs: &Api, ours: &[String], before: &Value) {
    let api = cluster.any();
    assert_eq!(api.get(&format!("/api/scheduled-tasks/{}", ours[0]))["description"], OTHER);
    await_status(&api, &ours[1], "succeeded");
    let now = chain(&api);
    assert!(now["erased"].as_u64() >= before["events"].as_u64(), "{now}");
    let replayed = run_cli(&api, &["--output", "json", "audit", "replay"], None).expect(0).json();
    assert_eq!(replayed["state_hash"], Value::Null, "the erased state has no hash");
    let task = theirs.create_id(&noop("recreated", &manual()));
    await_status(theirs, &run(theirs, &task), "succeeded");
    let first = event_log(theirs).into_iter().find(|event| event["type"] == "TaskCreated").expect("told");
    assert!(first["seq"].as_u64() > now["events"].as_u64().map(|events| events - 1), "{first}");
}

/// Copies the files of a directory that has no subdirectories.
fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).expect("made");
    for entry in fs::read_dir(from).expect("a directory").map(|entry| entry.expect("an entry")) {
        // A file that vanished meanwhile was renamed, and is copied under its new name.
        let _ = fs::copy(entry.path(), to.join(entry.file_name()));
    }
}

fn deleted_from_one(settings: Settings) {
    let is_encrypted = !settings.no_master_key;
    let mut cluster = Cluster::start_with(1, settings);
    let target = Target::start();
    let theirs = cluster.any().with_token(&cluster.mint("bob", "globex", &["admin"]));
    theirs.create(&noop(PLANTED, &manual()));
    run_cli(&cluster.any(), &["audit", "verify"], None).expect(0);
    let events = cluster.data(1).join("events");
    let old = cluster.scratch_dir().join("old");
    copy(&events, &old);
    let (theirs, ours, before) = delete_from(&cluster, &target);
    check_gone(&mut cluster, 1);
    check_the_rest(&cluster, &theirs, &ours, &before);
    let backup = cluster.scratch_dir().join("one.backup").display().to_string();
    run_cli(&cluster.any(), &["backup", "create", &backup], None).expect(0);
    cluster.kill(1);
    let data = cluster.data(1).display().to_string();
    let verified = escapement(&["audit", "verify", "--data", &data]).expect(0).out;
    assert!(verified.contains("events of deleted tenants were erased"), "{verified}");
    let restored = cluster.scratch_dir().join("restored").display().to_string();
    let key = cluster.scratch_dir().join("master.key");
    let key = key.display().to_string();
    escapement(&["backup", "restore", &backup, "--data", &restored, "--master-key-file", &key]).expect(0);
    escapement(&["audit", "verify", "--data", &restored, "--master-key-file", &key]).expect(0);
    if is_encrypted {
        fs::rename(&events, cluster.scratch_dir().join("new")).expect("moved");
        fs::rename(&old, &events).expect("moved");
        let closed = escapement(&["audit", "export", "--format", "jsonl", "--data", &data]).expect(1);
        assert!(
            closed.err.contains("which is not here"),
            "a copy can no longer be decrypted: {}",
            closed.err
        );
    }
}

/// A single-node cluster that has archived a tenant's events, and the node's archive directory.
fn archived(archive: &Path, no_master_key: bool) -> (Cluster, PathBuf) {
    let place: &'static str = archive.display().to_string().leak();
    let variables = SHORT_RETENTION.into_iter().chain([("ESCAPEMENT__STORAGE__ARCHIVE", place)]).collect();
    let cluster = Cluster::start_with(1, Settings { no_master_key, variables, ..Settings::default() });
    let theirs = cluster.any().with_token(&cluster.mint("bob", "globex", &["admin"]));
    LargeTask::create(&theirs);
    let archived = archive.join("node-1");
    until("old events are archived", || finished_segments(&archived) > 0);
    (cluster, archived)
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_deleted_tenants_data_is_erased_from_the_archive() {
    let place = tempfile::tempdir().expect("a directory");
    let (cluster, archived) = archived(place.path(), true);
    assert!(!files_with(&archived, PLANTED).is_empty(), "the search finds the marker");
    let before = chain(&cluster.any());
    run_cli(&cluster.any(), &["tenant", "delete", "globex", "--yes"], None).expect(0);
    until("the tenant is erased from the archive", || files_with(&archived, PLANTED).is_empty());
    until("the tenant is erased from the node", || {
        files_with(&cluster.data(1).join("events"), PLANTED).is_empty()
    });
    assert!(finished_segments(&archived) > 0, "the segments that prove the hash chain remain");
    assert!(chain(&cluster.any())["erased"].as_u64() >= before["events"].as_u64());
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_archive_keeps_no_copy_of_destroyed_keys() {
    let place = tempfile::tempdir().expect("a directory");
    let (mut cluster, archived) = archived(place.path(), false);
    let keys = |place: &Path| fs::read_to_string(place.join("data.key")).expect("readable");
    // The cluster's own events also have a key.
    let theirs: Vec<String> =
        keys(&archived).lines().filter(|key| key.contains("tenant=")).map(str::to_owned).collect();
    assert!(theirs.len() > 1, "{theirs:?}");
    run_cli(&cluster.any(), &["tenant", "delete", "globex", "--yes"], None).expect(0);
    until("the keys are destroyed", || {
        let kept = keys(&archived);
        let own = keys(&cluster.data(1));
        kept == own && !kept.contains("retired") && theirs.iter().any(|key| !kept.contains(key))
    });
    cluster.kill(1);
    let data = cluster.data(1).display().to_string();
    let archived = archived.display().to_string();
    let verified = escapement(&["audit", "verify", "--data", &data, "--archive", &archived]).expect(0).out;
    assert!(verified.contains("events of deleted tenants were erased"), "{verified}");
}

#[test]
fn a_tenant_that_deletes_itself_starts_again_empty() {
    let development = Development::start();
    let api = development.api();
    api.create(&noop("first", &manual()));
    until("the newest format is adopted", || {
        run_cli(&api, &["tenant", "delete", "acme", "--yes"], None).code == 0
    });
    assert!(items(&api.get("/api/quotas")).is_empty(), "there is none");
    api.create(&noop("second", &manual()));
    let left = items(&api.get("/api/scheduled-tasks/"));
    assert_eq!(left.iter().map(|task| &task["name"]).collect::<Vec<_>>(), ["second"]);
}

#[test]
fn a_deleted_tenants_data_is_erased_from_a_node() {
    deleted_from_one(Settings::default());
}

#[test]
#[ignore = "long"]
fn a_deleted_tenants_data_is_erased_from_a_node_without_a_master_key() {
    deleted_from_one(Settings { no_master_key: true, ..Settings::default() });
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_node_that_was_away_removes_a_deleted_tenant_when_it_is_back() {
    let settings = Settings { no_master_key: true, ..Settings::default() };
    let mut cluster = Cluster::start_with(3, settings);
    let target = Target::start();
    let before = cluster.any().with_token(&cluster.mint("bob", "globex", &["admin"]));
    before.create(&noop(PLANTED, &manual()));
    cluster.await_caught_up(3);
    cluster.kill(3);
    assert!(!files_with(&cluster.data(3), PLANTED).is_empty(), "the search finds the marker");
    let (theirs, ours, before) = delete_from(&cluster, &target);
    cluster.restart(3);
    cluster.await_ready();
    (1..=3).for_each(|id| check_gone(&mut cluster, id));
    check_the_rest(&cluster, &theirs, &ours, &before);
}
