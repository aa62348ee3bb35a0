//! Any modification of the stored log is reported at the first wrong record.

use escapement_domain::messages::record::ChainHead;

use super::*;
use crate::event_log::block::{BlockReader, begin, put};
use crate::persistence::keys;

/// A log of many blocks, each in a row, where they can be changed.
fn long_log() -> (World, Arc<FakeStorage>) {
    let (world, storage) = folded(|world| {
        world.join(8);
        world.create("acme", 1, &world::definition());
        for _ in 0..700 {
            world.fire(ACME, 1, 3);
            world.complete_all();
        }
    });
    (world, as_rows(&storage.files()))
}

fn opened(rows: &Arc<FakeStorage>) -> EventLog {
    EventLog::at_rest(rows.clone(), rows.files()).expect("the ends are intact")
}

/// Tampers with the blocks of the first tenant and verifies.
#[track_caller]
fn check(tamper: impl FnOnce(&mut Vec<(Vec<u8>, Vec<u8>)>), expected: (u64, HashChainErrorKind)) {
    let (world, storage) = long_log();
    let head = world.head(ACME);
    storage.tamper(Tree::EventBlocks, |pairs| {
        let from = keys::scope(ACME);
        let to = keys::end_of(keys::scope(ACME));
        let mut blocks: Vec<_> =
            pairs.range(from..to).map(|(key, block)| (key.clone(), block.clone())).collect();
        pairs.retain(|key, _| blocks.iter().all(|(other, _)| key != other));
        assert!(blocks.len() > 3, "several blocks: {}", blocks.len());
        tamper(&mut blocks);
        pairs.extend(blocks);
    });
    let log = opened(&storage);
    let error = log.verify(ACME, Some(head)).expect_err("tampered");
    assert_eq!((error.sequence, error.kind), expected);
}

fn first_of(block: &(Vec<u8>, Vec<u8>)) -> u64 {
    keys::first_of_block(&block.0).expect("a block").1
}

/// Rewrites a block with its records modified by `change`, keeping the old hashes.
fn rewrite(
    block: &mut (Vec<u8>, Vec<u8>),
    change: impl Fn(&mut Vec<escapement_domain::messages::record::Record>),
) {
    let walk = BlockReader::new(ACME, first_of(block), &block.1).expect("a block");
    let mut bytes = begin(walk.previous());
    let mut records: Vec<_> = walk.map(|record| record.expect("intact")).collect();
    change(&mut records);
    records.iter().for_each(|record| put(record, &mut bytes));
    block.1 = bytes;
}

#[test]
fn an_intact_log_verifies_to_the_head_of_the_state() {
    let (world, storage) = long_log();
    let log = opened(&storage);
    assert_eq!(log.verify(ACME, Some(world.head(ACME))), Ok(world.head(ACME)));
    assert_eq!(
        log.verify(TenantId::CLUSTER, Some(world.head(TenantId::CLUSTER))),
        Ok(log.head(TenantId::CLUSTER))
    );
}

#[test]
fn a_changed_body_is_named() {
    let change = |blocks: &mut Vec<(Vec<u8>, Vec<u8>)>| {
        rewrite(&mut blocks[1], |records| {
            let mut body = records[5].body.to_vec();
            *body.last_mut().expect("a body") ^= 1;
            records[5].body = body.into();
        });
    };
    let (_, storage) = long_log();
    let first = second_block(&storage);
    check(change, (first + 5, HashChainErrorKind::Changed));
}

#[test]
fn a_changed_header_is_named() {
    let change =
        |blocks: &mut Vec<(Vec<u8>, Vec<u8>)>| rewrite(&mut blocks[1], |records| records[7].header.at.0 += 1);
    let (_, storage) = long_log();
    check(change, (second_block(&storage) + 7, HashChainErrorKind::Changed));
}

#[test]
fn a_changed_hash_is_named() {
    let change =
        |blocks: &mut Vec<(Vec<u8>, Vec<u8>)>| rewrite(&mut blocks[1], |records| records[2].hash.0[0] ^= 1);
    let (_, storage) = long_log();
    check(change, (second_block(&storage) + 2, HashChainErrorKind::Changed));
}

#[test]
fn a_record_that_was_cut_out_is_named() {
    let change =
        |blocks: &mut Vec<(Vec<u8>, Vec<u8>)>| rewrite(&mut blocks[1], |records| drop(records.remove(9)));
    let (_, storage) = long_log();
    let missing = second_block(&storage) + 9;
    check(change, (missing, HashChainErrorKind::OutOfOrder { found: missing + 1 }));
}

#[test]
fn a_removed_block_is_named() {
    let (_, storage) = long_log();
    check(|blocks| drop(blocks.remove(1)), (second_block(&storage), HashChainErrorKind::Missing));
}

#[test]
fn swapped_blocks_are_named() {
    let swap = |blocks: &mut Vec<(Vec<u8>, Vec<u8>)>| {
        let first = blocks[0].1.clone();
        blocks[0].1 = std::mem::replace(&mut blocks[1].1, first);
    };
    let (_, storage) = long_log();
    check(swap, (1, HashChainErrorKind::OutOfOrder { found: second_block(&storage) }));
}

#[test]
fn a_removed_end_is_named() {
    let (world, storage) = long_log();
    let log = opened(&storage);
    let blocks = dump(&*storage, Tree::EventBlocks).expect("memory");
    let last =
        blocks.iter().filter_map(|(key, _)| keys::first_of_block(key)).rfind(|(tenant, _)| *tenant == ACME);
    let (_, first) = last.expect("blocks");
    drop(log);
    check(|blocks| drop(blocks.pop()), (first, HashChainErrorKind::Missing));
    assert!(world.head(ACME).sequence >= first);
}

#[test]
fn a_rewritten_history_is_detected_against_the_state() {
    let (world, storage) = long_log();
    let log = opened(&storage);
    let expected = ChainHead { hash: escapement_domain::messages::record::Hash([7; 32]), ..world.head(ACME) };
    let error = log.verify(ACME, Some(expected)).expect_err("another history");
    assert!(matches!(error.kind, HashChainErrorKind::OtherHistory { .. }), "{error}");
}

#[test]
fn a_read_never_returns_a_modified_record() {
    let (_, storage) = long_log();
    let first = second_block(&storage);
    storage.tamper(Tree::EventBlocks, |pairs| {
        let block = pairs.get_mut(&keys::block(ACME, first)).expect("there");
        let at = block.len() - 40;
        block[at] ^= 1;
    });
    let log = opened(&storage);
    let mut records = log.walk_from(ACME, first);
    assert!(records.any(|record| record.is_err()), "the walk stops at it");
}

fn second_block(storage: &FakeStorage) -> u64 {
    let blocks = dump(storage, Tree::EventBlocks).expect("memory");
    let mut firsts =
        blocks.iter().filter_map(|(key, _)| keys::first_of_block(key)).filter(|(tenant, _)| *tenant == ACME);
    firsts.nth(1).expect("several blocks").1
}
