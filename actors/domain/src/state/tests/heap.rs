//! The memory account is within a factor of two of the real heap, whichever collection a tenant fills.
//!
//! Each case adds items of one kind twice. Only the second batch is measured, so the first node of each map does not count. The heap is
//! the larger of two: that of the replica which applied the commands, and that of one restored from its snapshot.

mod settings;
mod work;

use std::collections::{BTreeMap, BTreeSet};

use escapement_allocations::{CountingAllocator, held_bytes};
use escapement_base::codec::Since;
use proptest::prelude::*;

use super::*;
use crate::hosts::{AgentRequest, JoinToken};
use crate::messages::record::Hash;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// The items in each batch, unless a case needs another number.
const ITEMS: usize = 32;

/// How large the parts are that a user chooses.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    name: usize,
    text: usize,
    list: usize,
}

/// One item of a case. Its texts differ from those of the others, so nothing is shared by chance.
#[derive(Clone, Copy)]
struct Item {
    number: usize,
    sizes: Sizes,
}

impl Item {
    /// A task of its own. `SHARED` and the next few are for all items.
    fn task(self) -> TaskId {
        TaskId(1_000 + self.number as u128)
    }

    fn name(self) -> String {
        format!("{:n<width$}", self.number, width = self.sizes.name)
    }

    fn names<T: From<String>, C: FromIterator<T>>(self, most: usize) -> C {
        (0..self.sizes.list.min(most)).map(|position| format!("{position}-{}", self.name()).into()).collect()
    }

    fn text(self) -> String {
        format!("{:t<width$}", self.number, width = self.sizes.text)
    }

    fn json(self) -> Sealed {
        Sealed::in_clear(format!(r#"{{"value":"{}"}}"#, self.text()).into_bytes())
    }

    fn digest(self) -> Hash {
        Hash::of(&self.number.to_be_bytes())
    }
}

const SHARED: TaskId = TaskId(1);

#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    items: usize,
    /// Whether responses stay in the window. Otherwise they would dilute the measurement.
    keeps_requests: bool,
    /// Creates what an item needs, for all items before any is added.
    prepare: fn(&mut World, Item),
    add: fn(&mut World, Item),
}

impl Case {
    fn new(name: &'static str, add: fn(&mut World, Item)) -> Self {
        Self { name, items: ITEMS, keeps_requests: false, prepare: |_, _| {}, add }
    }

    fn after(self, prepare: fn(&mut World, Item)) -> Self {
        Self { prepare, ..self }
    }

    fn of(self, items: usize) -> Self {
        Self { items, ..self }
    }
}

impl World {
    /// Applies a decoded copy of the command, as every replica does, so that the state shares nothing with the test.
    #[track_caller]
    fn submit_as(&mut self, subject: &str, request: Request) -> Accepted {
        let mut command = self.client_command("acme", request);
        if let Origin::Client(client) = &mut command.origin {
            client.subject = subject.into();
            client.correlation_id = format!("{:032}", self.commands).into();
        }
        let command = Command::decode(&command.encode()).expect("a command");
        let accepted = self.apply(&command).outcome.expect("accepted");
        if let Accepted::Tasks(created) = &accepted {
            assert!(created.iter().all(Result::is_ok), "{created:?}");
        }
        accepted
    }

    #[track_caller]
    fn submit(&mut self, request: Request) {
        self.submit_as("ann", request);
    }

    /// Creates the task, unless it exists.
    #[track_caller]
    fn define(&mut self, task: TaskId, definition: &Definition) {
        if self.replica.task(self.tenant(), task).is_none() {
            self.submit(Request::CreateTasks(vec![new_task(task.0, definition, None)]));
        }
    }

    fn add_agent(&mut self, name: &str) {
        let key = Hash::of(name.as_bytes());
        let join = AgentRequest::Join { id: "t".into(), name: name.into(), key, report: agents::report(1) };
        self.submit(Request::Agent(join, Since));
    }
}

fn join_token() -> JoinToken {
    let labels = Arc::new([("role".into(), "web".into())].into());
    JoinToken {
        names: [].into(),
        digest: Hash::of(b""),
        labels,
        expires_at: Timestamp(i64::MAX),
        uses: 1_000,
    }
}

struct Measurement {
    counted: u64,
    applied: isize,
    restored: isize,
    collections: BTreeMap<String, u64>,
}

/// `overhead` is what the test itself has allocated for earlier measurements.
fn measure(world: &mut World, case: Case, overhead: &mut isize) -> Measurement {
    if !case.keeps_requests {
        world.now += 1;
        world.replica.forget_before(Timestamp(world.now), Timestamp(world.now), Timestamp(world.now));
    }
    world.records = Vec::new();
    let applied = held_bytes();

    let copy = ClusterState::restore(&mut tenants::snapshot(&world.replica).as_slice()).expect("sound");
    let restored = held_bytes() - applied;
    let collections = world.replica.collections();
    assert_eq!(copy.collections(), collections, "{} after a restart", case.name);
    drop(copy);

    let counted = world.replica.memory_usage(Some(world.tenant())).total()
        + world.replica.memory_usage(Some(TenantId::CLUSTER)).total();
    let measurement = Measurement { counted, applied: applied - *overhead, restored, collections };
    *overhead += held_bytes() - applied;
    measurement
}

/// Runs a case. Returns a violation, if there is one, and notes which collections have grown.
fn run(case: Case, sizes: Sizes, is_filled: &mut BTreeMap<String, bool>) -> Option<String> {
    let mut world = World::new();
    world.submit(Request::Agent(AgentRequest::CreateToken { id: "t".into(), token: join_token() }, Since));
    (0..2 * case.items).for_each(|number| (case.prepare)(&mut world, Item { number, sizes }));

    let mut overhead = 0;
    let [before, after] = [0, case.items].map(|first| {
        (first..first + case.items).for_each(|number| (case.add)(&mut world, Item { number, sizes }));
        measure(&mut world, case, &mut overhead)
    });
    for (name, bytes) in after.collections {
        let has_grown = bytes > before.collections[&name];
        *is_filled.entry(name).or_default() |= has_grown;
    }

    let counted = after.counted.saturating_sub(before.counted) as usize / case.items;
    let applied = (after.applied - before.applied).max(0).cast_unsigned() / case.items;
    let restored = (after.restored - before.restored).max(0).cast_unsigned() / case.items;
    let heap = applied.max(restored);
    let report =
        format!("{}: {counted} bytes are counted for {applied}, or {restored} after a restart", case.name);
    println!("{report}");
    (heap == 0 || heap > 2 * counted || counted > 2 * heap).then_some(report)
}

fn check(sizes: Sizes) {
    let mut is_filled = BTreeMap::new();
    let cases = work::cases().into_iter().chain(settings::cases());
    let violations: Vec<String> = cases.filter_map(|case| run(case, sizes, &mut is_filled)).collect();
    assert!(violations.is_empty(), "{sizes:?}: {violations:#?}");

    let unfilled: BTreeSet<&String> = is_filled.keys().filter(|name| !is_filled[*name]).collect();
    assert!(unfilled.is_empty(), "no case fills {unfilled:?}");
}

#[test]
fn the_fixed_costs_are_within_a_factor_of_two_of_the_heap() {
    check(Sizes { name: 1, text: 1, list: 1 });
}

#[test]
fn the_longest_lists_of_hosts_are_within_a_factor_of_two_of_the_heap() {
    let sizes = Sizes { name: 1, text: 1, list: 10_000 };
    let cases = work::cases().into_iter().filter(|case| case.name.ends_with("name hosts"));
    let violations: Vec<_> = cases.map(|case| run(case.of(2), sizes, &mut BTreeMap::new())).collect();
    assert_eq!(violations, [None, None]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1, max_shrink_iters: 0, ..ProptestConfig::default() })]

    #[test]
    fn the_account_is_within_a_factor_of_two_of_the_heap(
        name in 1..56_usize, text in 1..4_000_usize, list in 1..100_usize,
    ) {
        check(Sizes { name, text, list });
    }
}
