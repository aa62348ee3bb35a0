//! A full disk: new work is rejected, running work finishes, and service resumes automatically.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use escapement_actors::intent::{Intent, Submission, SubmitError};
use escapement_actors::ports::{DiskMonitor, DiskUse, Space};
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Span;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::Accepted;
use escapement_domain::tasks::definition::{Definition, Misfire, MisfirePolicy};

use crate::cluster::{EndKind, TestCluster, at, every, noop, once, scripted};
use crate::stage::{play, until};

/// A disk that is empty or full.
#[derive(Debug, Default)]
pub(crate) struct FakeDisk(AtomicBool);

impl FakeDisk {
    pub(crate) fn set_full(&self, full: bool) {
        self.0.store(full, Ordering::Relaxed);
    }
}

impl DiskMonitor for FakeDisk {
    fn space(&self) -> io::Result<Space> {
        let size = 1 << 40;
        Ok(Space { size, free: if self.0.load(Ordering::Relaxed) { 0 } else { size } })
    }

    fn used(&self) -> DiskUse {
        DiskUse::default()
    }
}

#[test]
fn a_full_disk_rejects_new_work_and_lets_running_work_finish() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        let disk: &Arc<FakeDisk> = &cluster.nodes[&1].disk;
        *cluster.script.takes.lock() = Duration::from_secs(30);
        let running = cluster.create(7, scripted(once(10))).await;
        let misfire =
            Misfire { policy: MisfirePolicy::RunLatest, grace: Span::seconds(5), window: Span::hours(1) };
        let coming = cluster.create(8, Definition { misfire, ..scripted(every(60)) }).await;
        until(|| cluster.script.running() == 1).await;
        let draft = |id| crate::cluster::draft(id, noop(every(3_600)));
        let create =
            |id| Submission { client: cluster.client(), intent: Intent::CreateTask(Box::new(draft(id))) };
        let before = create(9);
        let router = &cluster.nodes[&1].router;
        let first = router.submit(before.clone()).await;

        disk.set_full(true);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(router.submit(create(10)).await, Err(SubmitError::NoRoom));
        assert_eq!(
            cluster
                .submit(1, Intent::OfTask { task: running, request: Request::RunTask { task: running } })
                .await,
            Err(SubmitError::NoRoom)
        );
        assert_eq!(router.submit(before).await, first, "a repeated command gets its original response");
        let paused = cluster
            .submit(
                1,
                Intent::OfTask {
                    task: TaskId(9),
                    request: Request::PauseTask {
                        task: TaskId(9),
                        terms: escapement_domain::tasks::state::PauseTerms::NONE,
                    },
                },
            )
            .await
            .expect("a pause adds no work");
        assert!(matches!(paused.outcome, Ok(Accepted::Task { .. })), "{paused:?}");
        tokio::time::sleep(Duration::from_secs(200)).await;
        assert_eq!(
            cluster.script.ends().iter().map(|(_, how)| *how).collect::<Vec<_>>(),
            [EndKind::Completed]
        );
        assert!(cluster.open().is_empty(), "three instants have passed");

        disk.set_full(false);
        until(|| cluster.open().len() == 1).await;
        let caught_up = &cluster.open()[0];
        assert!(
            caught_up.task == coming && (at(180)..at(181)).contains(&caught_up.scheduled_at),
            "{caught_up:?}"
        );
        assert!(router.submit(create(11)).await.is_ok());
    });
}
