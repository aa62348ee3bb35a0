//! Jobs that are handed back, lost twice, or still running after their timeout.

use super::leases::{complete, end, lease, queued, world_with};
use super::*;
use crate::executions::waits::Wait;

fn with_jobs(definition: &Definition, count: usize) -> (World, TaskId) {
    in_format(escapement_base::codec::VERSION, || world_with(definition, count))
}

fn take(world: &mut World, worker: &str, most: u32) -> Vec<(ExecutionId, u64)> {
    world.replica = restored(&world.replica);
    lease(world, "suites", worker, most)
}

fn succeed(world: &mut World, job: (ExecutionId, u64)) {
    complete(world, job, AttemptOutcome::Succeeded(None)).expect("completed");
}

fn pass(world: &mut World, span: Span) {
    world.now += span.0.cast_signed();
    let waits = world.open().iter().map(|open| (open.id, Wait::Retry { attempts: open.attempts })).collect();
    world.scheduler(Request::WaitsOver(waits)).expect("accepted");
}

fn lose_twice(world: &mut World) -> ExecutionId {
    [(); 2].map(|()| {
        let job = take(world, "crashing", 1)[0];
        end(world, job, false);
        job.0
    })[1]
}

#[test]
fn only_the_job_that_crashes_its_workers_is_lost() {
    let (mut world, _) = with_jobs(&queued(), 12);
    let mut poison = None;
    while !world.open().is_empty() {
        let jobs = [take(&mut world, "w", 2), take(&mut world, "w", 2)].concat();
        let poison = *poison.get_or_insert(jobs[0].0);
        let crashes = jobs.iter().any(|job| job.0 == poison);
        for job in jobs {
            if crashes { end(&mut world, job, false) } else { succeed(&mut world, job) }
        }
    }
    assert_eq!(world.count(|event| event.name() == "TaskCompleted"), 11);
}

#[test]
fn a_job_that_runs_alone_stalls_its_queue_briefly_and_gets_the_first_idle_worker() {
    let (mut world, _) = with_jobs(&queued(), 5);
    let long = take(&mut world, "w", 1)[0];
    let suspect = lose_twice(&mut world);
    assert_eq!(take(&mut world, "w", 1), []);

    pass(&mut world, Span::seconds(10));
    let other = take(&mut world, "w", 1)[0];
    assert_ne!(other.0, suspect);

    succeed(&mut world, long);
    succeed(&mut world, other);
    assert!(matches!(take(&mut world, "w", 5)[..], [(id, _)] if id == suspect));
    assert_eq!((take(&mut world, "w", 5).len(), take(&mut world, "other", 5).len()), (0, 2));
}

#[test]
fn without_an_idle_worker_a_job_finally_runs_beside_those_that_survive_a_loss() {
    for (delivery, leased) in [(Delivery::AtLeastOnce, 1), (Delivery::AtMostOnce, 0)] {
        let (mut world, _) = with_jobs(&Definition { delivery, ..queued() }, 1);
        take(&mut world, "w", 1);
        let task = world.create(2, &queued(), None);
        world.client(Request::RunTask { task }).expect("run");
        lose_twice(&mut world);
        for _ in 0..10 {
            assert_eq!(take(&mut world, "w", 1), []);
            pass(&mut world, Span::minutes(1));
        }
        assert_eq!(take(&mut world, "w", 1).len(), leased);
    }
}

#[test]
fn overlapping_jobs_that_run_at_most_once_do_not_starve_a_job_that_runs_alone() {
    let (mut world, fragile) = with_jobs(&Definition { delivery: Delivery::AtMostOnce, ..queued() }, 1);
    let mut held = take(&mut world, "w", 1)[0];
    let task = world.create(2, &queued(), None);
    world.client(Request::RunTask { task }).expect("run");
    let suspect = lose_twice(&mut world);

    for _ in 0..11 {
        pass(&mut world, Span::minutes(1));
        world.client(Request::RunTask { task: fragile }).expect("run");
        let next = take(&mut world, "w", 1).pop();
        assert!(next.is_none_or(|job| job.0 != suspect));
        succeed(&mut world, held);
        held = next.unwrap_or_else(|| take(&mut world, "w", 1)[0]);
    }
    assert_eq!(held.0, suspect);
}

#[test]
fn a_job_that_was_handed_back_goes_first_to_each_worker_that_has_not_tried_it() {
    let (mut world, task) = with_jobs(&queued(), 10);
    let mut ids = Vec::new();
    for worker in ["a", "b", "c", "d", "e", "f"] {
        let job = take(&mut world, worker, 1)[0];
        complete(&mut world, job, AttemptOutcome::NotStarted).expect("returned");
        assert_ne!(take(&mut world, "a", 1)[0].0, job.0);
        ids.push(job.0);
    }
    assert_eq!(ids, [ids[0]; 6]);
    assert!(!world.replica.has_declined_jobs(world.tenant(), task));
}

#[test]
fn repeated_hand_backs_are_reported_once_and_until_the_last_such_job_has_ended() {
    let (mut world, task) = with_jobs(&queued(), 2);
    for round in 1..=6 {
        for job in take(&mut world, "old", 2) {
            complete(&mut world, job, AttemptOutcome::NotStarted).expect("returned");
        }
        assert_eq!(world.count(|event| event.name() == "TaskDeclined"), usize::from(round >= 5));
        pass(&mut world, Span::minutes(1));
    }
    for job in take(&mut world, "new", 2) {
        assert!(world.replica.has_declined_jobs(world.tenant(), task));
        succeed(&mut world, job);
    }
    assert!(!world.replica.has_declined_jobs(world.tenant(), task));
    assert_eq!(world.replica.memory_usage(None).executions, 0);
}

#[test]
fn a_prefetched_job_that_is_returned_later_opens_no_incident() {
    let (mut world, task) = with_jobs(&queued(), 1);
    for _ in 0..6 {
        let job = take(&mut world, "busy", 1)[0];
        pass(&mut world, Span(500));
        complete(&mut world, job, AttemptOutcome::NotStarted).expect("returned");
        pass(&mut world, Span::minutes(1));
    }
    assert!(!world.replica.has_declined_jobs(world.tenant(), task));
}

#[test]
fn a_retry_waits_until_the_timed_out_attempt_has_stopped_or_its_lease_has_ended() {
    for has_stopped in [true, false] {
        let retry = Retry { max_attempts: 2, ..Retry::DEFAULT };
        let (mut world, task) = with_jobs(&Definition { retry, ..queued() }, 1);
        let job = take(&mut world, "w", 1)[0];
        for _ in 0..2 {
            end(&mut world, job, true);
            pass(&mut world, Span::seconds(5));
            assert_eq!(take(&mut world, "other", 1), []);
        }

        if has_stopped {
            assert_eq!(
                complete(&mut world, job, AttemptOutcome::Succeeded(None)),
                Err(Rejection::StaleLease)
            );
        } else {
            end(&mut world, job, false);
        }
        assert_eq!((world.only_open().failures, world.only_open().losses), (1, 0));

        pass(&mut world, Span::seconds(5));
        let last = take(&mut world, "other", 1)[0];
        end(&mut world, last, true);
        assert_eq!(status_of_last(&world, task), Some(Status::TimedOut));
    }
}
