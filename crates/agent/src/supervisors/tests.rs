//! Attempts whose supervisors have exited.

use escapement_actors::ports::{OutputChunk, OutputSink as _, OutputStream};
use escapement_base::timestamp::Timestamp;

use super::*;
use crate::journal::tests::attempt;

async fn open_ended(root: &Path) -> DiskSupervisors {
    let settings = HostSettings {
        slots: 1,
        http: false,
        programs: Default::default(),
        egress: Vec::new(),
        route: Default::default(),
    };
    let inputs: InputSource = Arc::new(|_| Box::pin(std::future::ready(Ok(Vec::new()))));
    let supervisors = DiskSupervisors::open(root, watch::channel(settings).1, inputs).unwrap();
    while supervisors.attempts()[0].end.is_none() {
        supervisors.changed().await;
    }
    supervisors
}

async fn reopen(root: &Path) -> LocalAttempt {
    open_ended(root).await.attempts().remove(0)
}

#[tokio::test(start_paused = true)]
async fn an_outcome_that_a_restore_erases_is_written_again_until_it_is_reported() {
    let root = tempfile::tempdir().unwrap();
    let files = Journal::open(root.path()).unwrap().files(attempt(1));
    files.create().and_then(|()| files.commit(None)).unwrap();
    let end = refused(attempt(1), &SpoolWriter::create(&files.output()).unwrap(), AttemptFailure::new("no"));
    files.write_end(&end).unwrap();

    let running = open_ended(root.path()).await;
    files.remove();
    tokio::time::sleep(2 * SOCKET_CHECK_INTERVAL).await;
    assert!(files.has_end());

    files.remove();
    drop(running);
    let restarted = open_ended(root.path()).await;
    let found = restarted.attempts().remove(0);
    assert_eq!((found.end, found.spooled.chunks), (Some(end), 1));

    restarted.forget(attempt(1));
    drop(restarted);
    assert!(!files.directory.exists());
}

#[test]
fn a_new_boot_id_proves_a_reboot_only_with_an_intact_record() {
    let root = tempfile::tempdir().unwrap();
    let files = Journal::open(root.path()).unwrap().files(attempt(1));
    files.create().unwrap();
    crate::reboot::expect(&files, Timestamp(1)).unwrap();
    let state = |boot: &str| Reboot::of(attempt(1), &files, None, boot);
    assert!(matches!(state(&boot_id().unwrap()), Some(Reboot::Awaited(_))));
    assert!(matches!(state("later"), Some(Reboot::Ended(AgentEnd::Finished(_), _))));

    for record in [b"damaged".to_vec(), crate::journal::with_checksum(b"elsewhere 1 1")] {
        std::fs::write(files.directory.join("reboot"), record).unwrap();
        assert!(matches!(state("later"), Some(Reboot::Ended(AgentEnd::Lost, _))));
    }
}

#[tokio::test]
async fn after_a_reboot_an_attempt_is_lost_unless_it_had_ended() {
    let root = tempfile::tempdir().unwrap();
    let files = Journal::open(root.path()).unwrap().files(attempt(1));
    files.create().unwrap();
    files.commit(Some(ProcessIdentity::of(std::process::id(), "an earlier boot").unwrap())).unwrap();
    let spool = SpoolWriter::create(&files.output()).unwrap();
    spool.write(OutputChunk { at: Timestamp(1), stream: OutputStream::Stdout, text: "line".into() });
    let lost = reopen(root.path()).await;
    assert_eq!((lost.end, lost.spooled.chunks), (Some(AgentEnd::Lost), 1));

    let end = refused(attempt(1), &spool, AttemptFailure::new("no"));
    files.write_end(&end).unwrap();
    let ended = reopen(root.path()).await;
    assert_eq!((ended.end, ended.spooled.chunks), (Some(end), 2));
}
