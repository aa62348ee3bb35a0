//! Calendars, manually changed occurrences, backfills, newer zone data and catch-up, from the client's
//! request to the fire.

use std::time::Duration;

use escapement_actors::intent::{Intent, SubmitError};
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::command::{Command, NewTask, OccurrenceOverride, Origin, Request};
use escapement_domain::messages::response::Accepted;
use escapement_domain::tasks::definition::{Definition, Misfire, MisfirePolicy, Overlap};
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::calendar::{Calendar, CalendarMode};

use crate::cluster::{TestCluster, at, every, noop};
use crate::stage::{BEGIN, play, until};

fn overlapping(seconds: u64) -> Definition {
    Definition { overlap: Overlap::Allow, ..noop(every(seconds)) }
}

async fn execute(cluster: &TestCluster, intent: Intent) -> Accepted {
    cluster.submit(1, intent).await.expect("node 1 leads").outcome.expect("it is allowed")
}

fn instants(cluster: &TestCluster) -> Vec<(Timestamp, Timestamp)> {
    let mut found: Vec<_> = cluster.open().iter().map(|open| (open.scheduled_at, open.fired_at)).collect();
    found.sort_unstable();
    found
}

#[test]
fn forbidden_occurrences_are_skipped_until_the_calendar_changes() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let always =
            |mode| Calendar { mode, days: vec!["01-01/12-31".parse().expect("days")], ..Calendar::default() };
        let put =
            |mode| Intent::Shared(Request::PutCalendar { name: "always".into(), calendar: always(mode) });
        execute(&cluster, put(CalendarMode::Exclude)).await;
        let task =
            cluster.create(7, Definition { calendars: vec!["always".into()], ..overlapping(10) }).await;
        until(|| cluster.task(task).is_some_and(|task| task.settled >= at(30))).await;
        assert!(cluster.open().is_empty());
        execute(&cluster, put(CalendarMode::Only)).await;
        until(|| !cluster.open().is_empty()).await;
        assert!(instants(&cluster)[0].0 <= at(50), "{:?}", instants(&cluster));
    });
}

#[test]
fn occurrences_are_skipped_and_moved_manually() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, overlapping(10)).await;
        for (instant, change) in [
            (20, OccurrenceOverride::Skip),
            (30, OccurrenceOverride::Move { to: at(5) }),
            (40, OccurrenceOverride::Move { to: at(55) }),
        ] {
            execute(
                &cluster,
                Intent::OfTask { task, request: Request::ChangeOccurrence { task, at: at(instant), change } },
            )
            .await;
        }
        until(|| cluster.task(task).is_some_and(|task| task.settled >= at(60))).await;
        let found: Vec<Timestamp> = instants(&cluster).into_iter().map(|(scheduled, _)| scheduled).collect();
        assert_eq!(found, [5, 10, 50, 55, 60].map(at));
        assert!(
            instants(&cluster).iter().all(|(scheduled, fired)| (0..=5).contains(&(fired.0 - scheduled.0)))
        );
        assert!(cluster.open().iter().any(|open| open.occurrence == Occurrence::Moved(at(30))));
    });
}

#[test]
fn a_time_without_an_occurrence_is_rejected_with_the_next_occurrence() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, overlapping(10)).await;
        let refused = cluster
            .submit(
                1,
                Intent::OfTask {
                    task,
                    request: Request::ChangeOccurrence { task, at: at(15), change: OccurrenceOverride::Skip },
                },
            )
            .await;
        let Err(SubmitError::Unschedulable { pointer, detail }) = refused else { panic!("{refused:?}") };
        assert_eq!(&*pointer, "/at");
        assert!(detail.contains(&at(20).to_string()), "{detail}");
    });
}

#[test]
fn a_backfill_needs_a_past_range_with_occurrences() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, Definition { overlap: Overlap::Skip, ..noop(every(3_600)) }).await;
        let backfill = |from: Timestamp, to: Timestamp| Intent::Backfill { task, from, to, concurrency: 3 };
        let hours = |hours: i64| Timestamp(BEGIN.0 - hours * 3_600_000);
        let Accepted::Backfill { total, .. } = execute(&cluster, backfill(hours(5), hours(1))).await else {
            panic!("a backfill begins");
        };
        assert_eq!(total, 5);
        let found: Vec<Timestamp> = instants(&cluster).into_iter().map(|(scheduled, _)| scheduled).collect();
        assert_eq!(found, [hours(5), hours(4), hours(3)]);
        for (from, to, pointer) in [
            (hours(1), hours(2), "/from"),
            (hours(1), hours(-1), "/to"),
            (hours(2).plus(Span(1)), hours(1).minus(Span(1)), "/from"),
            (Timestamp(0), hours(1), "/to"),
        ] {
            match cluster.submit(1, backfill(from, to)).await {
                Err(SubmitError::Unschedulable { pointer: found, .. }) => assert_eq!(&*found, pointer),
                other => panic!("{other:?}"),
            }
        }
    });
}

#[test]
fn a_leader_with_newer_zone_data_replans_every_task_even_after_an_older_leader() {
    play(async {
        let cluster = TestCluster::new(2, &[]);
        let version = || cluster.shared.replica.read(|state| state.zone_data().to_string());
        until(|| !version().is_empty()).await;
        // As if older zone data had given another time.
        let misplanned = |id| {
            let definition = crate::cluster::draft(id, overlapping(3_600)).definition;
            NewTask {
                task: TaskId(id),
                rules: Box::new(SchedulingRules::of(&definition)),
                definition: Sealed::definition(&definition),
                created_at: BEGIN,
                next: Some(at(5_400)),
                paused: false,
            }
        };
        let create = |id: u128| {
            let request = Request::CreateTasks(vec![misplanned(id)]);
            let command = Command { stamp: BEGIN.into(), origin: Origin::Client(cluster.client()), request };
            assert!(cluster.shared.apply(&command.encode()).outcome.is_ok());
        };
        (1..=600).for_each(create);
        let next = |id| cluster.task(TaskId(id)).and_then(|task| task.next);
        let older = version();
        cluster.lead(2, 2);
        until(|| version() != older).await;
        assert!((1..=600).all(|id| next(id) == Some(at(3_600))));
        create(601);
        cluster.lead(1, 3);
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(next(601), Some(at(5_400)), "an older version replans nothing");
        cluster.lead(2, 4);
        until(|| next(601) == Some(at(3_600))).await;
    });
}

#[test]
fn catch_up_after_an_outage_is_rate_limited() {
    play(async {
        let cluster = TestCluster::new(2, &[]);
        let misfire =
            Misfire { policy: MisfirePolicy::RunLatest, grace: Span::seconds(5), window: Span::hours(1) };
        for id in 1..=2_000 {
            cluster.create(id, Definition { misfire, ..overlapping(600) }).await;
        }
        cluster.nodes[&1].log.set_faults(|faults| faults.lost_proposals = usize::MAX);
        tokio::time::sleep(Duration::from_secs(650)).await;
        let back = cluster.nodes[&1].clock.clone();
        let begin = escapement_actors::ports::Clock::now(&*back);
        cluster.lead(2, 2);
        cluster.nodes[&1].log.set_faults(|faults| faults.lost_proposals = 0);
        until(|| cluster.open().len() == 2_000).await;
        let fired: Vec<i64> = instants(&cluster).iter().map(|(_, fired)| fired.0 - begin.0).collect();
        let within = |millis: i64| fired.iter().filter(|after| **after <= millis).count();
        assert!(within(500) <= 600, "{} in the first half second", within(500));
        let peak = (0..1_500).step_by(50).map(|from| within(from + 999) - within(from - 1)).max();
        assert!(peak <= Some(1_300), "{peak:?} in one second");
        assert!(within(2_500) == 2_000, "{} in two and a half", within(2_500));
    });
}
