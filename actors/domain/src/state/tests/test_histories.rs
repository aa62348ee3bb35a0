//! Which runs wait to be recorded, and the order of the parts of records.

use escapement_base::codec::Since;

use super::leases::{lease, queued};
use super::*;
use crate::executions::artifact::Artifact;
use crate::executions::test_history::{PART_BYTES_MAX, RESULTS_PATH, TestHistoryHead, TestRecordPart};
use crate::messages::record::Hash;

const TASK: TaskId = TaskId(1);

impl World {
    fn with_tests() -> Self {
        let mut world = Self::with_worker(1);
        world.create(1, &queued(), None);
        world
    }

    fn run_keeping(&mut self, path: &str) -> ExecutionId {
        self.client(Request::RunTask { task: TASK }).expect("started");
        let (run, token) = lease(self, "suites", "w", 1)[0];
        let artifacts = vec![Artifact { junit: true, ..Artifact::new(path, 2, Hash::of(b"{}")) }];
        let delivery = Box::new((run, token, AttemptOutcome::Succeeded(None), artifacts));
        self.client(Request::CompleteWithArtifacts(delivery, Since)).expect("completed");
        run
    }

    fn test_history(&self) -> TestHistoryHead {
        let replica = restored(&self.replica);
        replica
            .task(self.tenant(), TASK)
            .expect("a task")
            .activity
            .tests
            .as_deref()
            .cloned()
            .unwrap_or_default()
    }

    fn record_part(&mut self, part: &TestRecordPart) -> Result<Accepted, Rejection> {
        self.client(Request::RecordTests(Box::new(part.clone()), Since))
    }
}

#[test]
fn a_run_with_results_waits_until_the_last_part_of_its_record() {
    let mut world = World::with_tests();
    world.run_keeping("other.xml");
    let run = world.run_keeping(RESULTS_PATH);
    let parts = TestRecordPart::split(&world.test_history(), TASK, run, true, &vec![0; PART_BYTES_MAX + 1]);
    for part in &parts {
        assert_eq!(Vec::from_iter(world.test_history().unrecorded.into_keys()), [run]);
        world.record_part(part).expect("recorded");
    }
    let head = world.test_history();
    assert_eq!((head.parts, head.unrecorded.len()), (2, 0));
    assert_eq!(world.record_part(&parts[1]), Err(Rejection::Outdated));
}

#[test]
fn the_parts_of_two_leaders_are_never_mixed() {
    let mut world = World::with_tests();
    let run = world.run_keeping(RESULTS_PATH);
    let content = vec![0; PART_BYTES_MAX + 1];
    let old = TestRecordPart::split(&world.test_history(), TASK, run, true, &content);
    world.record_part(&old[0]).expect("recorded");
    let new = TestRecordPart::split(&world.test_history(), TASK, run, true, &content);
    world.record_part(&new[0]).expect("recorded");
    assert_eq!(world.record_part(&old[1]), Err(Rejection::Outdated));
    world.record_part(&new[1]).expect("recorded");
    assert!(world.test_history().unrecorded.is_empty());
}
