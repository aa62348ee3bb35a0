//! Programs whose host's data directory is renamed while they run.

use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::json;

use super::*;

/// Runs a step in the shared workspace of a host, which the first step creates.
async fn run_step(host: &Path, script: &str) -> AttemptEnd {
    run_action(host, 1, Action::Process(shell(script))).await
}

pub(super) async fn run_action(host: &Path, step: usize, action: Action) -> AttemptEnd {
    // The names of attempts, and so their links, must differ between concurrent tests, also in other processes.
    static TOKEN: AtomicU64 = AtomicU64::new(1_000);

    let mut order = order(action);
    order.fencing_token = (u64::from(std::process::id()) << 16) + TOKEN.fetch_add(1, Ordering::Relaxed);
    let directory = host.join(format!("workspaces/{}.1.1", order.execution));
    if !directory.exists() {
        workspace_directory::create(&directory, None).unwrap();
    }
    let run = json!({
        "id": (1, order.execution), "prepared": json!({ "directory": directory.join("files") }).to_string(),
        "is_finally": false, "is_successful": true, "step": step, "succeeded": [], "remedy": "",
    });
    order.action.change_setup(|setup| {
        let workspace = setup.workspace.get_or_insert_default();
        workspace.is_shared = true;
        workspace.run = serde_json::from_value(run).unwrap();
    });
    order.timeout = Span::minutes(1);

    let launcher = LauncherCommand { arguments: AS_LAUNCHER.map(Into::into).into() };
    let mut rules = rules(ProcessPolicy::Any);
    rules.files.workspaces = Some(host.join("workspaces"));
    let executor = ProcessExecutor::new(rules, host.join("work"), launcher, clock()).unwrap();
    executor.run(order, Captured::new(), CancellationToken::new()).await.end
}

#[tokio::test]
async fn a_workspace_keeps_its_path_and_a_failure_names_the_move() {
    let root = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| root.path().join(name));
    let rename = |from: &Path, to: &Path| format!("mv {} {}", from.display(), to.display());

    let first = format!(
        "set -e; {}; until test -d $PWD; do sleep 0.01; done
         echo $PWD > $ESCAPEMENT_WORKSPACE/path; until echo 7 > $ESCAPEMENT_RESULT_FILE; do sleep 0.01; done",
        rename(&old, &new)
    );
    assert_eq!(run_step(&old, &first).await, AttemptEnd::Succeeded { result: Some("7".into()) });
    assert_eq!(run_step(&new, "test $(cat path) = $ESCAPEMENT_WORKSPACE").await, exit(0));

    let end = run_step(&new, &format!("real=$(pwd -P); {}; cd $real", rename(&new, &old))).await;
    assert!(matches!(&end, AttemptEnd::Failed(failure) if failure.error.contains("was moved")), "{end:?}");
}
