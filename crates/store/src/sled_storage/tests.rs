//! Tests of the guarantees expected from sled, on real directories.

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::executor::block_on;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::super::{conformance, decode_plain_record, encode_plain_record};
use super::*;

fn small() -> StorageOptions {
    StorageOptions { cache_bytes: 8 * 1024 * 1024, ..StorageOptions::default() }
}

fn open(path: &Path) -> SledStorage {
    SledStorage::open(path, &small()).expect("opens")
}

fn put(tree: Tree, key: &[u8], value: &[u8]) -> Write {
    Write { tree, key: key.to_vec(), value: Some(value.to_vec()) }
}

#[test]
fn sled_conforms() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let count = std::cell::Cell::new(0);
    conformance(|| {
        count.set(count.get() + 1);
        Arc::new(open(&directory.path().join(count.get().to_string())))
    });
}

#[test]
fn synced_writes_survive_reopening() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let storage = open(directory.path());
    storage
        .write(vec![put(Tree::Executions, b"a", b"1"), put(Tree::Checkpoints, b"a", b"2")])
        .expect("write");
    block_on(storage.sync()).expect("sync");
    drop(storage);
    let storage = open(directory.path());
    assert_eq!(storage.get(Tree::Executions, b"a").expect("get"), Some(b"1".to_vec()));
    assert_eq!(storage.get(Tree::Checkpoints, b"a").expect("get"), Some(b"2".to_vec()));
}

#[test]
fn the_storage_opens_after_an_interrupted_start() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let storage = open(directory.path());
    storage.write(vec![put(Tree::Executions, b"a", b"1")]).expect("write");
    block_on(storage.sync()).expect("sync");
    drop(storage);
    drop(open(directory.path()));
    let names =
        || fs::read_dir(directory.path()).expect("directory").map(|entry| entry.expect("entry").path());
    let snapshot = names().find(|path| path.to_string_lossy().contains("snap.")).expect("a snapshot");
    let whole = fs::read(snapshot).expect("read");
    let unfinished = directory.path().join("snap.00000000000FFFFF.generating");
    for written in [0, 13, whole.len() / 2, whole.len()] {
        fs::write(&unfinished, &whole[..written]).expect("write");
        let storage = open(directory.path());
        assert_eq!(storage.get(Tree::Executions, b"a").expect("get"), Some(b"1".to_vec()));
        assert!(!unfinished.exists());
    }
}

#[test]
fn a_flipped_byte_is_detected_and_reported() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let storage = open(directory.path());
    storage
        .write(vec![put(Tree::TaskStreams, b"a", b"1"), put(Tree::TaskStreams, b"b", &[2; 5_000])])
        .expect("write");
    storage.disk.database.merge().expect("merged");
    let file = directory.path().join("leaves.1");
    let mut leaves = fs::read(&file).expect("read");
    *leaves.last_mut().expect("two leaves") ^= 1;
    fs::write(&file, leaves).expect("write");
    let expected = "record in tree `task-streams` under key 0x62 does not match its checksum: the disk \
                    returned different data than was written";
    assert_eq!(storage.get(Tree::TaskStreams, b"b").expect_err("flipped").to_string(), expected);
    let scanned = storage.scan(Tree::TaskStreams, b"", b"z", 10, false).expect_err("flipped");
    assert_eq!(scanned.to_string(), expected, "a scan skips nothing");
    assert_eq!(storage.get(Tree::TaskStreams, b"a").expect("intact"), Some(b"1".to_vec()));
    assert_eq!(storage.damage(), None, "it was not declared rebuildable");
    storage.declare_derived().expect("declared");
    storage.get(Tree::TaskStreams, b"b").expect_err("flipped");
    assert_eq!(block_on(storage.damaged()), expected);
    fs::remove_file(file).expect("removed");
    // Unlike a repeated `get`, a scan reads the intact leaf again.
    assert!(is_damage(&storage.scan(Tree::TaskStreams, b"a", b"b", 1, false).expect_err("missing")));
}

#[test]
fn a_damaged_storage_is_quarantined_if_it_is_rebuildable() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let path = directory.path().join("store");
    let aside = directory.path().join("quarantine");
    let damage = |mark: &[u8]| {
        let storage = open(&path);
        storage.write(vec![put(Tree::Executions, b"a", mark)]).expect("write");
        block_on(storage.sync()).expect("sync");
        drop(storage);
        drop(open(&path));
        let entries = fs::read_dir(&path).expect("directory").map(|entry| entry.expect("entry").path());
        let snapshots = entries.filter(|path| path.to_string_lossy().contains("snap."));
        snapshots.for_each(|snapshot| fs::write(snapshot, [7; 100]).expect("write"));
        fs::write(path.join("mark"), mark).expect("write");
    };
    damage(b"0");
    SledStorage::open_or_renew(&path, &small()).expect_err("its content may be nowhere else");
    fs::remove_dir_all(&path).expect("removed");
    for mark in [b"1", b"2"] {
        open(&path).declare_derived().expect("declared");
        damage(mark);
        let storage = SledStorage::open_or_renew(&path, &small()).expect("recreated");
        assert_eq!(storage.get(Tree::Executions, b"a").expect("get"), None);
    }
    for mark in ["1", "2"] {
        assert_eq!(fs::read_to_string(aside.join(format!("store.{mark}/mark"))).expect("kept"), mark);
    }
}

#[test]
fn after_a_failed_sync_nothing_is_written_any_more() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let failing = Arc::new(AtomicBool::new(false));
    let fails = Arc::clone(&failing);
    let storage =
        SledStorage::open_with(directory.path(), &small(), |mut step| {
            Box::new(move || {
                if fails.load(Ordering::SeqCst) { Err(io::Error::other("no space left")) } else { step() }
            })
        })
        .expect("opens");
    storage.write(vec![put(Tree::Executions, b"a", b"1")]).expect("write");
    block_on(storage.sync()).expect("sync");

    failing.store(true, Ordering::SeqCst);
    assert_eq!(block_on(storage.sync()).expect_err("fails").to_string(), "sync failed: no space left");
    failing.store(false, Ordering::SeqCst);

    let closed = "this storage failed before and is closed: sync failed: no space left";
    assert_eq!(storage.write(vec![]).expect_err("closed").to_string(), closed);
    assert_eq!(storage.clear(Tree::Output).expect_err("closed").to_string(), closed);
    assert_eq!(block_on(storage.sync()).expect_err("closed").to_string(), closed);
}

#[test]
fn a_locked_storage_cannot_be_opened_twice() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let _first = open(directory.path());
    let error = SledStorage::open(directory.path(), &small()).expect_err("held");
    assert!(matches!(error, OpenError::Held { .. }), "{error:?}");
}

#[test]
fn a_lock_that_briefly_outlives_its_storage_does_not_prevent_opening() {
    let directory = tempfile::tempdir().expect("temporary directory");
    drop(open(directory.path()));
    let inherited = fs::File::open(directory.path().join("db")).expect("sled's file");
    inherited.lock().expect("free");

    std::thread::scope(|scope| {
        scope.spawn(|| {
            std::thread::sleep(std::time::Duration::from_millis(100));
            inherited.unlock().expect("unlocked");
        });
        open(directory.path());
    });
}

/// Simulates retention, which keeps some rows of every file. The second storage begins as one of 0.3.0.
#[test]
fn removed_rows_free_their_disk_space_without_further_writes() {
    const TREE: Tree = Tree::Executions;
    let mut random = StdRng::seed_from_u64(1);
    let mut rows: Vec<_> = (0..6_000_u32).map(|n| (n.to_be_bytes().to_vec(), vec![0; 1_000])).collect();
    rows.iter_mut().for_each(|(_, value)| random.fill(&mut value[..]));
    let (kept, pruned): (Vec<_>, Vec<_>) = rows.iter().cloned().partition(|(key, _)| key[3] % 64 < 20);

    for is_released in [false, true] {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path().join("store");
        if is_released {
            sled::Config::new().path(&path).segment_size(2 << 20).open().expect("created");
        }
        let storage = open(&path);
        storage.declare_derived().expect("declared");
        let database = &storage.disk.database;
        database.write(rows.iter().map(|(key, value)| put(TREE, key, value)).collect()).expect("write");
        database.merge().expect("merged");
        assert_eq!(path.join("leaves.1").exists(), !is_released);

        let removals = pruned.iter().map(|(key, _)| Write { tree: TREE, key: key.clone(), value: None });
        storage.write(removals.collect()).expect("removed");
        let has_kept_rows = |storage: &SledStorage| {
            storage.scan(TREE, &[], &[0xff], usize::MAX, false).expect("scan") == kept
        };
        #[expect(clippy::disallowed_methods, reason = "a timeout for a real thread")]
        let began = std::time::Instant::now();
        while storage.bytes_on_disk().expect("size") > 3_000_000 {
            assert!(has_kept_rows(&storage), "rows are readable while they move");
            assert!(began.elapsed().as_secs() < 20, "{:?} bytes", storage.bytes_on_disk());
        }

        storage.write(vec![put(Tree::Output, b"merged", b"1")]).expect("write");
        database.merge().expect("merged");
        storage.write(vec![put(Tree::Output, b"in the journal", b"2")]).expect("write");
        drop(storage);
        let unfinished = directory.path().join("store.compacting");
        fs::create_dir(&unfinished).expect("none was left");
        let storage = open(&path);
        assert!(has_kept_rows(&storage) && is_derived(&path) && !unfinished.exists());
        assert_eq!(storage.scan(Tree::Output, b"", b"z", 9, false).expect("scan").len(), 2);
    }
}

/// Rows may be in the active memtable, the frozen one or the leaves, and the storage is reopened between
/// rounds.
#[test]
fn reads_match_a_map_wherever_rows_are_stored() {
    const TREE: Tree = Tree::Executions;
    let directory = tempfile::tempdir().expect("temporary directory");
    let mut random = StdRng::seed_from_u64(1);
    let mut map = BTreeMap::new();
    let key = |random: &mut StdRng| random.random_range(0..2_000).to_string().into_bytes();
    for round in 0..12 {
        let storage = open(directory.path());
        std::thread::scope(|threads| {
            for step in 0..30 {
                let mut batch = Vec::new();
                for _ in 0..random.random_range(0..60) {
                    let value = random.random_bool(0.6).then(|| vec![step; random.random_range(0..300)]);
                    let key = key(&mut random);
                    map.insert(key.clone(), value.clone());
                    batch.push(Write { tree: TREE, key, value });
                }
                storage.write(batch).expect("write");
                if random.random_bool(0.1) {
                    let database = &storage.disk.database;
                    threads.spawn(|| database.merge().and_then(|()| database.reclaim()).expect("merged"));
                }
                let mut ends = [key(&mut random), key(&mut random)];
                ends.sort();
                let [from, to] = ends;
                let limit = random.random_range(0..200);
                let reverse = random.random();
                let rows = map.range(from.clone()..to.clone());
                let mut rows: Vec<_> =
                    rows.filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
                if reverse {
                    rows.reverse();
                }
                rows.truncate(limit);
                assert_eq!(
                    storage.scan(TREE, &from, &to, limit, reverse).expect("scan"),
                    rows,
                    "round {round}"
                );
                assert_eq!(storage.get(TREE, &from).expect("get"), map.get(&from).cloned().flatten());
            }
        });
    }
}

/// Batches are long enough for a filter, and reads between the merges fill the cache of leaves.
#[test]
fn single_rows_are_current_across_merges_and_a_clear() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let storage = open(directory.path());
    let mut random = StdRng::seed_from_u64(1);
    let mut expected = BTreeMap::new();
    for round in 0..9_u8 {
        let mut batch = Vec::new();
        for _ in 0..400 {
            let key = random.random_range(0..1_500_u32).to_be_bytes().to_vec();
            let value = random.random_bool(0.8).then(|| vec![round; 50]);
            expected.insert(key.clone(), value.clone());
            batch.push(Write { tree: Tree::Summaries, key, value });
        }
        storage.write(batch).expect("write");
        if round % 2 == 1 {
            storage.disk.database.merge().expect("merged");
        } else if round == 6 {
            storage.clear(Tree::Summaries).expect("cleared");
            expected.clear();
        }

        for key in (0..1_600_u32).map(|number| number.to_be_bytes().to_vec()) {
            let found = storage.get(Tree::Summaries, &key).expect("get");
            assert_eq!(found, expected.get(&key).cloned().flatten(), "round {round}, {key:?}");
            assert_eq!(storage.get(Tree::Executions, &key).expect("get"), None);
        }
    }
}

#[test]
fn an_interrupted_merge_is_redone_from_the_journal() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let trees = [Tree::Executions, Tree::Checkpoints];
    let storage = open(directory.path());
    storage.write(trees.map(|tree| put(tree, b"a", b"1")).into()).expect("write");
    let database = &storage.disk.database;
    database.leaves(Tree::Checkpoints).tree.insert(b"a", b"in the way").expect("insert");
    database.merge().expect_err("it stops at the second tree");
    assert!(database.leaves(Tree::Executions).get(b"a").expect("get").is_some());
    database.leaves(Tree::Checkpoints).tree.remove(b"a").expect("remove");
    drop(storage);
    let storage = open(directory.path());
    storage.disk.database.merge().expect("merged");
    for tree in trees {
        assert_eq!(storage.disk.database.leaves(tree).get(b"a").expect("get"), Some(b"1".to_vec()));
    }
    assert!(!directory.path().join("journal.1").exists());
}

#[test]
fn a_release_without_a_journal_cannot_read_a_storage_that_was_written_to() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let storage = open(directory.path());
    let tree = storage.disk.database.leaves(Tree::Checkpoints).tree;
    tree.insert(b"", encode_plain_record(Tree::Checkpoints, b"", &[3])).expect("insert");
    storage.write(vec![put(Tree::Output, b"a", b"1")]).expect("write");
    decode_plain_record(Tree::Checkpoints, b"", &tree.get(b"").expect("get").expect("it exists"))
        .expect_err("a leaf");
    assert_eq!(storage.get(Tree::Checkpoints, b"").expect("get"), Some(vec![3]));
}
