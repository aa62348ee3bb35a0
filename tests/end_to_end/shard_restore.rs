//! Restoring a shard from a backup that is older than a move.

use std::fs;

use crate::harness::api::items;
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{manual, noop};
use crate::harness::program::{CliOutput, escapement, run_cli};
use crate::harness::shards::{EAST, Shards, WEST, move_tenant};
use crate::harness::wait::until;

fn path_in(cluster: &Cluster, name: &str) -> String {
    cluster.scratch_dir().join(name).display().to_string()
}

fn back_up(cluster: &Cluster) {
    run_cli(&cluster.any(), &["backup", "create", &path_in(cluster, "backup")], None).expect(0);
}

fn lose(cluster: &mut Cluster) {
    cluster.kill(1);
    fs::remove_dir_all(cluster.data(1)).expect("removed");
}

fn restore(cluster: &Cluster, options: &[&str]) -> CliOutput {
    let (backup, config) = (path_in(cluster, "backup"), cluster.configuration().display().to_string());
    let command = ["--output", "json", "backup", "restore", &backup, "--config", &config, "--node", "1"];
    escapement(&[&command, options].concat())
}

/// Two shards, of which the east has the tenant `globex` with one task.
fn shards() -> Shards {
    let shards = Shards::start(1);
    shards
        .east
        .any()
        .with_token(&shards.east.mint("bob", "globex", &["admin"]))
        .create(&noop("one", &manual()));
    shards
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_restored_source_never_has_a_tenant_that_has_moved_unless_its_shard_is_skipped() {
    let mut shards = shards();
    let east = shards.east.any();
    let theirs = east.with_token(&shards.east.mint("bob", "globex", &["admin"]));
    back_up(&shards.east);
    move_tenant(&east, "globex", WEST);
    theirs.create(&noop("two", &manual()));

    lose(&mut shards.east);
    let restored = restore(&shards.east, &[]).expect(0);
    assert!(restored.err.contains("globex has moved to west"), "{}", restored.err);
    assert_eq!(restored.json()["tasks"], 0);
    shards.west.kill(1);
    shards.east.launch_stopped();
    shards.east.await_ready();
    theirs.send("GET", "/api/scheduled-tasks", &[], None).expect(503);

    assert_eq!(shards.east.terminate(1), Some(0));
    for verb in ["verify", "replay"] {
        escapement(&["audit", verb, "--data", &shards.east.data(1).display().to_string()]).expect(0);
    }
    fs::remove_dir_all(shards.east.data(1)).expect("removed");
    assert!(restore(&shards.east, &[]).expect(1).err.contains("--skip-shard west"));
    assert!(restore(&shards.east, &["--skip-shard", "north"]).expect(1).err.contains("`north`"));
    assert_eq!(restore(&shards.east, &["--skip-shard", WEST]).expect(0).json()["tasks"], 1);
    shards.launch();
    until("the link check stops the outdated copy", || {
        theirs.send("GET", "/api/scheduled-tasks/by-name/two", &[], None).status == 200
    });
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_tenant_that_returned_after_the_backup_is_reported_and_can_be_imported() {
    let mut shards = shards();
    let east = shards.east.any();
    let [file, key] = ["globex.tenant", "master.key"].map(|name| path_in(&shards.east, name));
    move_tenant(&east, "globex", WEST);
    back_up(&shards.east);
    run_cli(&east, &["tenant", "export", "globex", &file], None).expect(0);
    move_tenant(&east, "globex", EAST);

    lose(&mut shards.east);
    assert!(restore(&shards.east, &[]).expect(0).err.contains("globex moved here after the backup"));
    shards.launch();
    shards.await_linked();
    run_cli(&east, &["tenant", "import", &file, "--master-key-file", &key], None).expect(0);
    move_tenant(&east, "globex", WEST);
    assert_eq!(items(&east.get("/api/tenants?name=globex"))[0]["load"]["tasks"], 1);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_restored_shard_can_move_a_tenant_whose_moves_it_has_forgotten() {
    let mut shards = shards();
    let east = shards.east.any();
    back_up(&shards.east);
    move_tenant(&east, "globex", WEST);
    move_tenant(&east, "globex", EAST);

    lose(&mut shards.east);
    assert_eq!(restore(&shards.east, &[]).expect(0).json()["tasks"], 1);
    shards.launch();
    shards.await_linked();
    move_tenant(&east, "globex", WEST);
}
