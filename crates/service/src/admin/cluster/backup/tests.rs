//! Tests of backup contents and of damage detection.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;

use escapement_audit::backup::format::{SectionKind, Writer};
use escapement_audit::backup::*;
use escapement_base::identifier::TenantId;
use escapement_domain::messages::command::Programs;
use escapement_domain::state::CLUSTER_TENANT;
use escapement_formats::json;
use escapement_history::event_log::{EventLog, NewSnapshot, SnapshotChain, SnapshotHeader};
use escapement_security::testing::{Counting, vault};
use escapement_security::{DataKeys, Role, Vault};

use crate::testing::{TestNode, caller};

/// A node on which `runs` executions of one task have ended.
async fn node(runs: usize) -> TestNode {
    // In the oldest format, a backup is encrypted only on request.
    let node = TestNode::start();
    node.worker(Programs::Any);
    let ada = caller("ada", "acme", &[Role::Editor]);
    let text = r#"{"name":"n","trigger":{"type":"manual"},"action":{"type":"builtin","operation":"noop"}}"#;
    let checked = node
        .service
        .task_service()
        .check_new(&ada, json::parse(text.as_bytes()).expect("JSON"), "")
        .expect("intact");
    let task = node.service.task_service().create_task(&ada, checked).await.expect("created");
    for _ in 0..runs {
        let run = node.service.task_service().start_job(&ada, task.id, None).await.expect("started").first;
        node.succeed(run.id);
    }
    node
}

async fn contents(node: &TestNode) -> Contents {
    let root = caller("root", "acme", &[Role::ClusterAdmin]);
    node.service.cluster_service().backup(&root, false).await.expect("frozen")
}

async fn written(node: &TestNode) -> Vec<u8> {
    let mut bytes = Vec::new();
    contents(node).await.write_to(&mut bytes).expect("memory");
    bytes
}

/// Opens a backup with these bytes.
fn open(bytes: &[u8]) -> Result<Backup, BackupError> {
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    file.write_all(bytes).expect("written");
    Backup::open(file.path())
}

#[actix_web::test]
async fn a_backup_holds_the_state_and_its_events() {
    let node = node(30).await;
    let contents = contents(&node).await;
    // Changes after the freeze are excluded, even if they precede the first write.
    let ada = caller("ada", "acme", &[Role::Editor]);
    let (index, hash) = node.replica.read(|state| (node.replica.applied(), state.state_hash()));
    let task = node.replica.read(|state| state.tasks().iter().next().map(|task| task.id)).expect("a task");
    node.service.task_service().start_job(&ada, task, None).await.expect("started");
    let mut bytes = Vec::new();
    contents.write_to(&mut bytes).expect("memory");

    let backup = open(&bytes).expect("whole");
    let manifest = backup.manifest();
    assert_eq!((manifest.cluster.as_str(), manifest.log_index), ("test", index));
    assert_eq!(backup.state().expect("intact").state_hash(), hash);
    let verified = backup.verify(&mut |_, _| {}).expect("intact");
    let tenants: Vec<&str> = verified.chains.iter().map(|chain| chain.tenant.as_str()).collect();
    assert_eq!((tenants, verified.tasks), (vec![CLUSTER_TENANT, "acme"], 1));
    assert_eq!(backup.records(TenantId(1)).count() as u64, verified.chains[1].head.sequence);
}

#[actix_web::test]
async fn a_modified_or_truncated_backup_is_rejected() {
    let whole = written(&node(1).await).await;
    for at in (0..whole.len()).step_by(97) {
        let mut changed = whole.clone();
        changed[at] ^= 4;
        assert!(open(&changed).is_err(), "byte {at}");
        assert!(open(&whole[..at]).is_err(), "cut at {at}");
    }
    let behind = [whole.as_slice(), b"x"].concat();
    assert!(matches!(open(&behind), Err(BackupError::Disordered(_))));
}

#[actix_web::test]
async fn an_encrypted_backup_opens_only_with_its_master_key() {
    let node = node(3).await;
    let contents = contents(&node).await.under(DataKeys::fresh(&vault("a"), &Counting::default()));
    let mut bytes = Vec::new();
    contents.write_to(&mut bytes).expect("memory");
    assert!(!bytes.windows(4).any(|some| some == b"acme"), "not even the names of tenants");
    let locked = || open(&bytes).expect("every checksum fits");
    assert!(locked().is_locked() && locked().manifest().cluster == "test");
    for (keys, expected) in
        [(Vault::default(), "there is no master key"), (vault("b"), "a different key is configured")]
    {
        let refused = locked().unlocked(&keys).expect_err("closed").to_string();
        assert!(refused.starts_with("it is encrypted") && refused.contains(expected), "{refused}");
    }
    let backup = locked().unlocked(&vault("ba")).expect("the key is among them");
    assert_eq!(backup.verify(&mut |_, _| {}).expect("intact").tasks, 1);
    assert!(backup.records(TenantId(1)).all(|record| record.is_ok()));
}

/// Checksums alone do not show that the events belong to this state.
#[actix_web::test]
async fn events_that_do_not_lead_to_the_state_are_reported() {
    let one = written(&node(2).await).await;
    let other = written(&node(3).await).await;
    let one = open(&one).expect("whole");
    let other = open(&other).expect("whole");
    let mut bytes = Vec::new();
    let mut writer = Writer::begin(&mut bytes).expect("memory");
    writer
        .section(SectionKind::Manifest, &[one.manifest().to_json().to_string().as_bytes()])
        .expect("memory");
    let mut state = Vec::new();
    one.state().expect("intact").freeze().write_to(&mut state).expect("memory");
    writer.section(SectionKind::State, &[&state]).expect("memory");
    for tenant in other.tenants() {
        let blocks = other.blocks_after(tenant, 0, u64::MAX, usize::MAX).expect("intact");
        writer
            .section(SectionKind::Events, &[&tenant.0.to_be_bytes(), &1_u64.to_be_bytes(), &blocks[0]])
            .expect("memory");
    }
    writer.section(SectionKind::End, &[]).expect("memory");
    let error = open(&bytes).expect("every checksum fits").verify(&mut |_, _| {}).expect_err("two histories");
    assert!(error.to_string().contains(": its hash is "), "{error}");
}

#[actix_web::test]
async fn a_backup_requires_the_cluster_admin_role() {
    let node = TestNode::newest();
    let admin = caller("ada", "acme", &[Role::Admin]);
    let refused = node.service.cluster_service().backup(&admin, false).await.expect_err("of one tenant only");
    assert!(refused.to_string().contains("cluster-admin"), "{refused}");
}

#[test]
fn a_file_appears_only_when_complete_and_replaces_no_other() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("a");
    let names = || fs::read_dir(directory.path()).expect("it exists").count();
    let mut file = NewFile::begin(&path).expect("begun");
    file.write_all(b"x").expect("written");
    assert!(!path.exists());
    drop(file);
    assert_eq!(names(), 0, "nothing is left of one that was not finished");
    let mut file = NewFile::begin(&path).expect("begun");
    file.write_all(b"y").expect("written");
    file.publish().expect("published");
    assert_eq!(fs::read(&path).expect("it exists"), b"y");
    assert_eq!((fs::metadata(&path).expect("it exists").permissions().mode() & 0o777, names()), (0o600, 1));
    let refused = NewFile::begin(&path).expect_err("there is one");
    assert_eq!(refused.kind(), std::io::ErrorKind::AlreadyExists);
}

#[actix_web::test]
async fn a_scheduled_backup_that_fails_its_verification_replaces_no_other() {
    let node = node(1).await;
    let directory = tempfile::tempdir().expect("a directory");
    let parameters = serde_json::json!({ "directory": directory.path(), "keep": 1 });
    let rotation: Rotation = serde_json::from_value(parameters).expect("valid");
    let key = || DataKeys::fresh(&vault("a"), &Counting::default());
    let intact = rotation.take(contents(&node).await.under(key()), &Default::default()).expect("verified");

    node.advance(1_000);
    let read = super::events_of(crate::ReadModels::new(node.projections.clone()));
    let modified: Events = Box::new(move |tenant, after| {
        let mut records = read(tenant, after)?;
        records[0].header.actor = "mallory".into();
        Ok(records)
    });
    let hold = node.projections.log().hold();
    let broken = Contents::freeze("test", node.service.now(), &node.replica, modified, hold).under(key());
    rotation.take(broken, &Default::default()).expect_err("a hash does not match");

    let left: Vec<_> =
        fs::read_dir(directory.path()).expect("it exists").flatten().map(|it| it.path()).collect();
    assert_eq!(left, [std::path::Path::new(intact["file"].as_str().expect("a path"))]);
}

#[actix_web::test]
async fn an_unreadable_compaction_snapshot_fails_the_verification_and_an_encrypted_backup() {
    let node = node(0).await;
    let directory = tempfile::tempdir().expect("a directory");
    let files = std::sync::Arc::new(escapement_store::DiskFiles::below(directory.path()));
    let head = node.replica.read(|state| state.tenants()[0].head);
    let mut header = SnapshotHeader::default();
    header.chains.push(SnapshotChain { tenant: CLUSTER_TENANT.into(), begin: head, head });
    let header = escapement_base::codec::encode(&header);
    let mut base = NewSnapshot::begin(files.clone());
    base.put(&[&(header.len() as u64).to_be_bytes()[..], &header, b"no state"].concat()).expect("written");
    base.publish().expect("its header is valid");
    let log = EventLog::open(files).expect("opens");
    node.projections.wait_folded(node.replica.applied()).await.expect("folded");
    let contents = || {
        let events = super::events_of(crate::ReadModels::new(node.projections.clone()));
        Contents::freeze("test", node.service.now(), &node.replica, events, log.hold())
    };

    let mut bytes = Vec::new();
    contents().write_to(&mut bytes).expect("its receiver verifies it");
    assert!(open(&bytes).expect("every checksum fits").verify(&mut |_, _| {}).is_err());
    let encrypted = contents().under(DataKeys::fresh(&vault("a"), &Counting::default()));
    assert!(encrypted.write_to(&mut Vec::new()).is_err());
}
