//! Tests of stored artifacts, on real files.

use escapement_actors::ports::{ARTIFACT_CHUNK_BYTES, UnlimitedDisk};
use escapement_history::ports::Cipher as _;
use escapement_security::testing::{Counting, vault};

use super::*;
use crate::keys_of_node;

const KEY: ArtifactKey =
    ArtifactKey { tenant: TenantId(3), task: TaskId(7), execution: ExecutionId(9), token: 12 };
const NOW: Timestamp = Timestamp(1_000);

struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> Timestamp {
        NOW
    }

    fn monotonic(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }
}

fn options(root: &Path, node: u64) -> ArtifactStoreOptions {
    let data = root.join(node.to_string());
    fs::create_dir_all(&data).expect("a directory");
    let keys = keys_of_node(&data, (&vault("a"), None), Arc::new(Counting::default())).expect("keys");
    ArtifactStoreOptions {
        node: NodeId(node),
        data,
        keys,
        vault: vault("a"),
        archive: None,
        disk_space: DiskSpaceWatch::new(Arc::new(UnlimitedDisk), Arc::new(FixedClock), None),
        clock: Arc::new(FixedClock),
    }
}

async fn store(artifacts: &DiskArtifacts, key: ArtifactKey, content: &[u8]) {
    let mut writer = artifacts.create(key);
    for part in content.chunks(100_000) {
        writer.write(part.to_vec()).await.expect("written");
    }
    writer.finish().await.expect("finished");
}

async fn read(artifacts: &DiskArtifacts, offset: u64, bytes: u32) -> Result<Vec<u8>, ArtifactReadError> {
    artifacts.read(ArtifactRange { node: NodeId(1), key: KEY, offset, bytes }).await
}

fn files(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder.join(FOLDER))
        .expect("a folder")
        .map(|entry| entry.expect("an entry").path())
        .collect()
}

#[tokio::test]
async fn any_range_is_readable_across_frames_and_segments() {
    let root = tempfile::tempdir().expect("a directory");
    let artifacts = DiskArtifacts::open(options(root.path(), 1)).expect("opened");
    let chunk = ARTIFACT_CHUNK_BYTES as usize;
    let mut content = (0..=250).collect::<Vec<u8>>().repeat(chunk / 7);
    content.truncate(33 * chunk + 5);
    store(&artifacts, KEY, &content).await;
    for offset in [0, chunk - 5, chunk, 32 * chunk + 1, 33 * chunk] {
        assert_eq!(read(&artifacts, offset as u64, 5).await.as_deref(), Ok(&content[offset..offset + 5]));
    }
    assert!(matches!(read(&artifacts, 33 * chunk as u64, 6).await, Err(ArtifactReadError::Failed(_))));
}

#[tokio::test]
async fn bytes_that_are_taken_back_leave_the_disk_and_later_ones_take_their_place() {
    let chunk = ARTIFACT_CHUNK_BYTES as usize;
    for (kept, refused) in [(0, chunk), (5, 3), (chunk, chunk), (chunk + 5, 32 * chunk)] {
        let root = tempfile::tempdir().expect("a directory");
        let artifacts = DiskArtifacts::open(options(root.path(), 1)).expect("opened");
        let mut writer = artifacts.create(KEY);
        writer.write([vec![1; kept], vec![2; refused]].concat()).await.expect("written");
        writer.take_back(refused as u64).await.expect("taken back");
        writer.write(vec![3; 2]).await.expect("written");
        writer.finish().await.expect("finished");

        assert_eq!(read(&artifacts, kept as u64, 2).await, Ok(vec![3; 2]));
        if kept > 0 {
            assert_eq!(read(&artifacts, kept as u64 - 1, 1).await, Ok(vec![1]));
        }
        let sizes = files(&root.path().join("1")).into_iter().map(|it| it.metadata().expect("a file").len());
        assert!(sizes.sum::<u64>() < kept as u64 + 200, "{kept} and {refused}");
    }
}

#[tokio::test]
async fn content_is_encrypted_with_the_tenants_key_and_damage_is_detected() {
    let root = tempfile::tempdir().expect("a directory");
    let options = options(root.path(), 1);
    let keys = options.keys.clone().expect("keys");
    let artifacts = DiskArtifacts::open(options).expect("opened");
    store(&artifacts, KEY, b"confidential").await;
    let segment = artifacts.0.path(&segment_file(KEY, 0));
    let intact = fs::read(&segment).expect("readable");
    assert!(!String::from_utf8_lossy(&intact).contains("confidential"));

    let mut damaged = intact.clone();
    damaged[12] ^= 1;
    fs::write(&segment, damaged).expect("written");
    assert!(read(&artifacts, 0, 12).await.expect_err("damaged").to_string().contains("checksum"));

    fs::write(&segment, intact).expect("written");
    assert_eq!(read(&artifacts, 0, 12).await.as_deref(), Ok(&b"confidential"[..]));
    keys.retire(Some(KEY.tenant)).expect("retired");
    keys.destroy_retired(Some(KEY.tenant)).expect("destroyed");
    assert!(read(&artifacts, 0, 12).await.expect_err("no key").to_string().contains("data key"));
}

#[tokio::test]
async fn artifacts_from_before_the_master_key_can_be_encrypted() {
    let root = tempfile::tempdir().expect("a directory");
    let plain =
        DiskArtifacts::open(ArtifactStoreOptions { keys: None, ..options(root.path(), 1) }).expect("opened");
    store(&plain, KEY, &b"personal".repeat(40_000)).await;
    let segment = plain.0.path(&segment_file(KEY, 0));
    let is_readable = || String::from_utf8_lossy(&fs::read(&segment).expect("readable")).contains("personal");
    assert!(is_readable());
    let options = options(root.path(), 1);
    encrypt_artifacts(&options.data, options.keys.as_ref().expect("keys")).expect("encrypted");
    assert!(!is_readable());
    let encrypted = DiskArtifacts::open(options).expect("opened");
    assert_eq!(read(&encrypted, 319_992, 8).await.as_deref(), Ok(&b"personal"[..]));
}

#[tokio::test]
async fn unfinished_artifacts_leave_no_files() {
    let root = tempfile::tempdir().expect("a directory");
    let artifacts = DiskArtifacts::open(options(root.path(), 1)).expect("opened");
    store(&artifacts, KEY, b"kept").await;
    let other = ArtifactKey { token: 1, ..KEY };
    let mut writer = artifacts.create(other);
    writer.write(vec![0; 300_000]).await.expect("written");
    assert_eq!(files(&root.path().join("1")).len(), 3);
    drop(writer);
    assert_eq!(files(&root.path().join("1")).len(), 2);

    fs::write(artifacts.0.path(&segment_file(other, 0)), "left by a crash").expect("written");
    let reopened = DiskArtifacts::open(options(root.path(), 1)).expect("opened");
    assert_eq!(files(&root.path().join("1")).len(), 2);
    assert_eq!(read(&reopened, 0, 4).await.as_deref(), Ok(&b"kept"[..]));
}

#[tokio::test]
async fn the_disks_reserve_is_not_used() {
    let root = tempfile::tempdir().expect("a directory");
    let disk_space = DiskSpaceWatch::new(Arc::new(NearlyFullDisk), Arc::new(FixedClock), Some(1_000));
    let artifacts = DiskArtifacts::open(ArtifactStoreOptions { disk_space, ..options(root.path(), 1) });
    let mut writer = artifacts.expect("opened").create(KEY);
    writer.write(vec![1]).await.expect("buffered");
    assert_eq!(writer.finish().await.expect_err("full").kind(), io::ErrorKind::StorageFull);
}

struct NearlyFullDisk;

impl escapement_actors::ports::DiskMonitor for NearlyFullDisk {
    fn space(&self) -> io::Result<escapement_actors::ports::Space> {
        Ok(escapement_actors::ports::Space { size: 1 << 30, free: 999 })
    }

    fn used(&self) -> escapement_actors::ports::DiskUse {
        UnlimitedDisk.used()
    }
}

#[tokio::test]
async fn archived_artifacts_are_readable_on_every_node_until_they_are_pruned() {
    let root = tempfile::tempdir().expect("a directory");
    let archive = root.path().join("archive");
    let open = |node| {
        let archive = Some(ArchiveLocation::Directory(archive.clone()));
        DiskArtifacts::open(ArtifactStoreOptions { archive, ..options(root.path(), node) }).expect("opened")
    };
    let (own, other) = (open(1), open(2));
    store(&own, KEY, b"build").await;
    own.move_to_archive().await.expect_err("the archive is not mounted");
    assert_eq!(read(&own, 0, 5).await.as_deref(), Ok(&b"build"[..]));
    assert_eq!(read(&other, 0, 5).await, Err(ArtifactReadError::Gone(NodeId(1))));

    fs::create_dir(&archive).expect("mounted");
    let own = open(1);
    own.move_to_archive().await.expect("moved after a restart");
    assert_eq!(files(&root.path().join("1")).len(), 1, "only the index stays");
    for artifacts in [&own, &other] {
        assert_eq!(read(artifacts, 1, 4).await.as_deref(), Ok(&b"uild"[..]));
    }

    assert_eq!(own.prune(|_, stored_at| stored_at < NOW).await.expect("pruned"), 0);
    assert_eq!(own.prune(|key, stored_at| key == KEY && stored_at == NOW).await.expect("pruned"), 1);
    assert_eq!(files(&root.path().join("1")), Vec::<PathBuf>::new());
    assert_eq!(files(&archive.join("node-1")), [archive.join("node-1").join(ARCHIVED_KEYS)]);
    assert_eq!(read(&own, 0, 5).await, Err(ArtifactReadError::Gone(NodeId(1))));
}

#[tokio::test]
async fn an_upload_is_counted_under_its_final_key_and_an_unfinished_one_leaves_nothing() {
    let root = tempfile::tempdir().expect("a directory");
    let open = || DiskArtifacts::open(options(root.path(), 1)).expect("opened");
    let key_of = |bytes: usize| ArtifactKey { token: (1 << 63) | bytes as u64, ..KEY };
    let chunk = ARTIFACT_CHUNK_BYTES as usize;
    let mut content = (0..=250).collect::<Vec<u8>>().repeat(chunk / 7);
    content.truncate(33 * chunk + 5);
    let key = key_of(content.len());

    let artifacts = open();
    let mut writer = artifacts.create(key_of(64 << 20));
    writer.write(content.clone()).await.expect("written");
    assert_eq!(artifacts.uploads(KEY.tenant).await.expect("listed"), []);
    writer.finish_as(key).await.expect("finished");
    assert_eq!(artifacts.uploads(KEY.tenant).await.expect("listed"), [key]);
    for offset in [0, 32 * chunk + 1, 33 * chunk] {
        let range = ArtifactRange { node: NodeId(1), key, offset: offset as u64, bytes: 5 };
        assert_eq!(artifacts.read(range).await.as_deref(), Ok(&content[offset..offset + 5]));
    }

    // As after a crash.
    let mut unfinished = artifacts.create(key_of(64 << 20));
    unfinished.write(vec![0; chunk]).await.expect("written");
    std::mem::forget(unfinished);
    let artifacts = open();
    assert_eq!(files(&root.path().join("1")).len(), 3, "two segments and their index");
    assert_eq!(artifacts.uploads(KEY.tenant).await.expect("listed"), [key]);

    artifacts.prune(|_, _| true).await.expect("pruned");
    assert_eq!(artifacts.uploads(KEY.tenant).await.expect("listed"), []);
}
