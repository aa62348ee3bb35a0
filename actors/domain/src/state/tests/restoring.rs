//! Reconciling a state restored from a backup.

use super::*;
use crate::tasks::definition::MisfirePolicy;
use crate::tasks::state::Phase;

impl World {
    /// Continues from a backup now, with or without catch-up.
    fn resume_from_backup(&mut self, catch_up: bool) {
        let stamp = Timestamp(self.now).into();
        self.index += 1;
        self.records.extend(self.replica.revoke_open_work(self.index, stamp, !catch_up));
        if !catch_up {
            self.index += 1;
            let missed = self.replica.mark_missed(self.index, stamp, 0..self.replica.tasks().slots());
            self.records.extend(missed.expect("every task can be planned"));
        }
        let mut folded = ClusterState::default();
        self.records.iter().for_each(|record| folded.evolve(record));
        assert_eq!(folded.state_hash(), self.replica.state_hash(), "the state is a fold over its records");
    }

    fn missed(&self) -> u32 {
        let missed = |record: &Record| match record.event {
            Event::TaskMissed { count, .. } => count,
            _ => 0,
        };
        self.records.iter().map(missed).sum()
    }

    fn scheduled(&self) -> usize {
        self.count(|event| matches!(event, Event::TaskScheduled { .. }))
    }
}

#[test]
fn instants_due_since_the_backup_are_missed_under_any_policy() {
    for policy in [MisfirePolicy::Skip, MisfirePolicy::RunLatest, MisfirePolicy::RunAll] {
        let misfire = Misfire { policy, ..definition().misfire };
        for jitter in [Span::ZERO, Span::minutes(5)] {
            let mut world = World::new();
            let task = world.create(1, &Definition { misfire, jitter, ..definition() }, Some(1_001_000));
            world.now += 10_500;
            world.resume_from_backup(false);
            assert_eq!((world.missed(), world.scheduled()), (10, 0), "{policy:?}");
            assert_eq!(world.task(task).next, Some(Timestamp(1_011_000)));
        }
    }
}

#[test]
fn an_instant_due_exactly_at_the_restore_is_not_missed() {
    let mut world = World::new();
    let task = world.create(1, &definition(), Some(1_001_000));
    world.now += 3_000;
    world.resume_from_backup(false);
    assert_eq!((world.missed(), world.task(task).next), (2, Some(Timestamp(1_003_000))));
}

#[test]
fn catch_up_is_left_to_the_scheduler() {
    let mut world = World::new();
    let task = world.create(1, &definition(), Some(1_001_000));
    world.now += 10_500;
    world.resume_from_backup(true);
    assert_eq!((world.missed(), world.task(task).next), (0, Some(Timestamp(1_001_000))));
}

#[test]
fn a_single_instant_that_fell_due_finishes_its_task() {
    let mut world = World::new();
    let trigger =
        Trigger::Once { at: Timestamp(1_001_000), if_past: escapement_schedule::trigger::IfPast::Run };
    let once = world.create(1, &Definition { trigger, ..definition() }, Some(1_001_000));
    world.now += 2_000;
    world.resume_from_backup(false);
    assert_eq!((world.missed(), world.scheduled(), world.task(once).phase()), (1, 0, Phase::Finished));
}

/// One execution runs at backup time and two wait. The original cluster continued with all of them.
#[test]
fn open_executions_continue_or_are_lost_by_their_delivery_guarantee() {
    for (delivery, open) in [(Delivery::AtLeastOnce, 3), (Delivery::AtMostOnce, 0)] {
        let mut world = World::with_worker(1);
        let task = world.create(1, &Definition { delivery, ..definition() }, Some(1_001_000));
        for instant in 1..=3 {
            world.now += 1_000;
            world.fire(task, 1_000_000 + instant * 1_000, Some(1_001_000 + instant * 1_000));
        }
        assert_eq!(world.open().iter().filter(|open| open.status() == Status::Running).count(), 1);
        world.resume_from_backup(false);
        let waiting = world.open().iter().filter(|open| open.status() == Status::Queued).count();
        let lost = world.count(|event| matches!(event, Event::TaskLost { .. }));
        assert_eq!((world.open().len(), waiting, lost), (open, open, 3 - open), "{delivery:?}");
        assert!(world.replica.workers().is_empty());
        world.join((NodeId(1), Incarnation(12)), 8);
        assert_eq!(world.open().iter().filter(|open| open.status() == Status::Running).count(), open);
    }
}

#[test]
fn the_rest_of_a_backfill_is_not_run_again() {
    for (catch_up, left) in [(false, 0), (true, 3)] {
        let mut world = World::with_worker(8);
        let task = world.create(1, &definition(), None);
        world.now += 60_000;
        let instants = (1..=4).map(|second| Timestamp(1_000_000 + second * 1_000)).collect();
        world.client(Request::Backfill { task, instants, concurrency: 1 }).expect("started");
        world.resume_from_backup(catch_up);
        let found: usize = world.replica.backfills_of(task).map(|(_, backfill)| backfill.left.len()).sum();
        assert_eq!(found, left);
    }
}
