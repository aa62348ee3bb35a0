//! Whatever the state holds is written in bounded parts, and can be read.

use escapement_base::codec::{Since, VERSION};
use proptest::prelude::*;

use super::tenants::{calendar, send, snapshot};
use super::*;
use crate::messages::record::ChainHead;
use crate::monitoring::alert::AlertRequest;
use crate::monitoring::notification::NotificationRequest;
use crate::placement::ConcurrencyLimit;
use crate::state::snapshot_parts::{CONTINUES, PartWriter};
use crate::tenants::quota::{Quota, QuotaRequest};
use crate::tenants::security::SecurityRequest;
use crate::tenants::shard::StateReader;
use crate::timers::{DueTime, NewTimer, TimerRequest};

/// Writes parts of at most `part_bytes`, and checks that they are.
pub(super) fn in_parts(replica: &ClusterState, part_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    replica.freeze().write_parts(&mut PartWriter::new(&mut bytes, VERSION, part_bytes)).expect("memory");

    // A frozen tenant is written in its own format.
    let mut rest = if replica.shards.is_empty() { &bytes[..] } else { &[] };
    while let Some((prefix, after)) = rest.split_first_chunk() {
        let length = (u64::from_be_bytes(*prefix) & !CONTINUES) as usize;
        assert!(length <= part_bytes, "a part has {length} bytes");
        rest = &after[length..];
    }
    bytes
}

/// Adds an item to each collection that a single request fills. `restored` covers the others, in the tests of their features.
fn grow(world: &mut World, number: u128, padding: usize) {
    let name = || Arc::<str>::from(format!("{number}-{}", "n".repeat(padding)));
    let text = || Sealed::in_clear(name().as_bytes().into());
    let task = TaskId(number);
    let new = new_task(
        number,
        &Definition::new(&*name(), Trigger::Timer { since: Since }, definition().action),
        None,
    );
    let timer = NewTimer { key: name(), due: DueTime::In(Span(1)), max_delay: None, parameters: None };
    for request in [
        Request::CreateTasks(vec![new.clone()]),
        Request::StageTasks { bulk: CommandId(number), part: 0, tasks: vec![new] },
        Request::RunTask { task },
        Request::Timer(TimerRequest::Set { task, timers: vec![timer] }, Since),
        Request::Backfill { task, instants: (1..9).map(Timestamp).collect(), concurrency: 1 },
        Request::PutCalendar { name: name(), calendar: calendar() },
        Request::PutGate { gate: ConcurrencyLimit::Pool(name()), capacity: 1 },
        Request::SetBreaker { target: name(), open: true },
        Request::DrainNode { node: NodeId(number as u64), drained: true },
        Request::Quota(QuotaRequest {
            tenant: name(),
            quota: Quota { tasks: Some(1), ..Quota::default() },
            since: Since,
        }),
        Request::Security(SecurityRequest::PutSecret { name: name(), value: text(), since: Since }),
        Request::Notification(NotificationRequest::Put {
            name: name(),
            rule: text(),
            channel: text(),
            since: Since,
        }),
        Request::Alert(AlertRequest::Put { name: name(), rule: name(), since: Since }),
    ] {
        send(world, "acme", request);
    }
    world.join((NodeId(100 + number as u64), Incarnation(number)), 1);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, ..ProptestConfig::default() })]

    #[test]
    fn collections_beyond_the_size_of_a_part_are_read_back(
        part_bytes in 1..16_usize, items in 16..24_u128, upgrade_at in 0..16_u128, padding in 0..100_usize,
    ) {
        let mut world = World::at(VERSION - 1);
        for number in 0..items {
            world.adopt(VERSION - u8::from(number < upgrade_at));
            grow(&mut world, number, padding);
        }

        let bytes = in_parts(&world.replica, part_bytes);
        let read = ClusterState::restore(&mut &bytes[..]).expect("readable");
        prop_assert_eq!(read.state_hash(), world.replica.state_hash());
        prop_assert_eq!(read.executions(), world.replica.executions());
        prop_assert_eq!(read.memory_usage(None), world.replica.memory_usage(None));
        prop_assert!(ClusterState::restore(&mut &bytes[..bytes.len() * padding / 100]).is_err());

        let (manifest, parts) = restored(&read.extract(world.tenant())).to_parts(ChainHead::default());
        let moved = ClusterState::restore(&mut StateReader::new(&parts)).expect("readable");
        prop_assert_eq!(moved.state_hash(), manifest.digest);
    }
}

#[test]
fn jobs_do_not_repeat_the_definition_of_any_version_of_their_task() {
    let with_payload = |letter: &str| {
        let action = Action::Queue { queue: letter.into(), payload: Some(letter.repeat(20_000)) };
        Definition { action, ..definition() }
    };
    let mut world = World::new();
    let task = world.create(1, &definition(), None);
    for letter in ["a", "b", "c"] {
        let NewTask { rules, definition, next, .. } = new_task(1, &with_payload(letter), None);
        world.client(task_update(task, rules, definition, next)).expect("updated");
        (0..50).for_each(|_| drop(world.client(Request::RunTask { task }).expect("queued")));
    }

    let bytes = snapshot(&world.replica).len();
    assert!(bytes < 3 * 20_000 + 150 * 200, "{bytes} bytes");
    assert!(restored(&world.replica).executions() == world.replica.executions());
}
