//! The read models and the event log, one claim per test.

mod archiving;
mod arrivals;
mod catching_up;
mod disk;
mod erasing;
mod files;
mod folding;
mod listing;
mod output;
mod parameters;
mod pruning;
mod pruning_races;
mod replaying;
mod rollups;
mod search;
mod tampering;
mod threads;
mod workflows;
mod world;

use std::sync::Arc;

use disk::FakeFiles;
use escapement_base::identifier::TenantId;
use world::{FakeStorage, World, local};

use super::*;
use crate::event_log::{EventLog, put_block};
use crate::output::{CapturedOutput, LineStream, OUTPUT_BYTES_MAX, OutputCapture, OutputLine};
use crate::persistence::{Failure, HashChainErrorKind};
use crate::ports::{Storage, Tree};

/// Folds everything that the world's machine publishes during `act`, and returns the fully written storage.
pub(super) fn folded(act: impl FnOnce(&mut World)) -> (World, Arc<FakeStorage>) {
    let storage = Arc::new(FakeStorage::default());
    let world = local(async {
        let mut world = World::default();
        let projections =
            Projections::start(world.replica.clone(), storage.clone(), storage.files()).expect("empty");
        act(&mut world);
        projections.stop().await.expect("written");
        world
    });
    (world, storage)
}

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// Dumps the read models and the event log.
fn everything(storage: &FakeStorage) -> Vec<(&'static str, Pairs)> {
    let trees = Tree::ALL.iter().map(|tree| (tree.name(), dump(storage, *tree).expect("memory")));
    let rows = as_rows(&storage.files());
    trees.chain([("segments", dump(&*rows, Tree::EventBlocks).expect("memory"))]).collect()
}

/// Copies an event log's blocks into rows, the layout of the first release and of blocks fetched for
/// inspection.
fn as_rows(files: &Arc<FakeFiles>) -> Arc<FakeStorage> {
    let log = EventLog::open(files.clone()).expect("intact");
    let rows = FakeStorage::default();
    for tenant in log.heads().into_keys() {
        let blocks = log.stored_blocks(tenant, 0, usize::MAX).expect("intact").into_iter();
        rows.write(blocks.map(|(first, block)| put_block(tenant, first, block)).collect()).expect("memory");
    }
    Arc::new(rows)
}

#[track_caller]
fn assert_same(one: &FakeStorage, other: &FakeStorage) {
    for ((tree, one), (_, other)) in everything(one).into_iter().zip(everything(other)) {
        assert_eq!(one.len(), other.len(), "{tree} has as many rows");
        for ((key, value), (other_key, other_value)) in one.into_iter().zip(other) {
            assert_eq!(key, other_key, "{tree}");
            assert_eq!(value, other_value, "{tree} {key:?}");
        }
    }
}

/// The first tenant that is not the cluster.
const ACME: TenantId = TenantId(1);
