//! Programs whose files are taken away for lack of disk space.

use super::renames::run_action;
use super::*;

/// Runs a program that would succeed once its file is gone, and evicts the only entry of `parent`.
async fn evict_running(host: &Path, parent: &str) {
    let [file, pid] = ["file", "pid"].map(|name| host.join(name).display().to_string());
    let directory = if parent == "work" { "$(dirname $ESCAPEMENT_RESULT_FILE)" } else { "." };
    let script = format!(
        "trap '' TERM; touch {directory}/big; echo $$ > {file}; mv {file} {pid}; while test -e {directory}/big; do sleep 0.01; done"
    );
    let parent = host.join(parent);
    let evictor = std::thread::Builder::new().spawn(move || {
        let mut polls = 0..WAIT_TIMEOUT.as_millis();
        while !Path::new(&pid).exists() {
            polls.next().expect("the program starts");
            std::thread::sleep(Duration::from_millis(1));
        }
        let directory = std::fs::read_dir(parent).unwrap().next().unwrap().unwrap().path();
        assert!(evict(&[&directory])[0].is_ok());

        let process = format!("/proc/{}", std::fs::read_to_string(pid).unwrap().trim());
        assert!(!Path::new(&process).exists(), "the program could keep the space");
        assert_eq!(std::fs::read_dir(directory).into_iter().flatten().count(), 0);
    });

    let end = run_action(host, 1, Action::Process(shell(&script))).await;
    evictor.unwrap().join().unwrap();
    assert_failed(&end, "killed: its files were removed for lack of disk space");
}

#[track_caller]
fn assert_failed(end: &AttemptEnd, start: &str) {
    assert!(matches!(end, AttemptEnd::Failed(failure) if failure.error.starts_with(start)), "{end:?}");
}

#[tokio::test]
async fn an_evicted_workspace_kills_its_step_and_fails_the_next() {
    let host = tempfile::tempdir().unwrap();
    evict_running(host.path(), "workspaces").await;

    let end = run_action(host.path(), 2, Action::Process(shell("true"))).await;
    assert_failed(&end, "the workspace is lost: it was removed for lack of disk space");
}

#[tokio::test]
async fn an_evicted_working_directory_kills_only_its_attempt() {
    let host = tempfile::tempdir().unwrap();
    evict_running(host.path(), "work").await;

    assert_eq!(run_action(host.path(), 1, Action::Process(shell("true"))).await, exit(0));
}
