//! Containers, with real guardians: against a mock engine, and against Podman in a directory of its own.

use escapement_domain::tasks::action::{ContainerAction, Mount, Pull};
use escapement_domain::tasks::script::{InterpreterSource, Script};
use serde_json::{Value, json};

use super::*;
use crate::ContainerRules;
use crate::mask::Mask;

const IMAGE: &str = "localhost/test:1";
/// Like a real engine's, its containers are outside the client's process group and survive the client. A
/// container runs the last argument as a script.
const MOCK_ENGINE: &str = r#"#!/bin/sh
here=$(dirname "$(realpath "$0")")
for last; do case $last in --name=*) name=${last#--name=} ;; --cidfile=*) id_file=${last#*=} ;; esac; done
[ -e "$here/down" ] && exit 125
case $1 in
run)
    echo "$@" > "$here/arguments"; env > "$here/environment"; cat > "$here/variables"
    setsid sh -c "$last" &
    container=$!
    trap 'kill -TERM $container' TERM
    echo $container > "$id_file"; echo $container > "$here/containers/$name"
    wait $container || wait $container ;;
rm) kill -KILL "-$(cat "$here/containers/$last")"; rm "$here/containers/$last" ;;
ps) ls "$here/containers" ;;
esac
"#;
/// Podman with all its state next to the script, and with limits that an unprivileged sandbox can grant.
/// runc, because crun refuses machines with a hybrid cgroup layout.
const PODMAN: &str = r#"#!/bin/sh
here=$(dirname "$(realpath "$0")")
export CONTAINERS_CONF="$here/containers.conf"
exec podman --root "$here/root" --runroot "$here/run" --tmpdir "$here/tmp" --storage-driver vfs \
    --cgroup-manager cgroupfs --events-backend none --runtime runc "$@"
"#;
const PODMAN_CONFIGURATION: &str =
    "[containers]\nnetns = \"none\"\ndefault_ulimits = [\"nofile=1024:1024\", \"nproc=4096:4096\"]\n";
const IMPORT_IMAGE: &str = "mkdir -p image/bin && cp \"$(command -v busybox)\" image/bin/ && \
    ln -s busybox image/bin/sh && tar -C image -cf image.tar . && ./podman import image.tar localhost/test:1";
/// Creates the container instead of running it, which needs no OCI runtime, and saves Podman's view of it.
const PODMAN_WITHOUT_START: &str = r#"#!/bin/sh
here=$(dirname "$(realpath "$0")")
[ "$1" = run ] || exec "$here/podman" "$@"
shift
id=$("$here/podman" create "$@") && "$here/podman" inspect "$id" > "$here/inspected"
"#;

fn write_script(path: &Path, text: &str) {
    // Written by a child, because a descriptor of this process would make a concurrent `exec` fail.
    let script = "printf %s \"$1\" > \"$0\" && chmod +x \"$0\"";
    assert!(
        std::process::Command::new("sh").args(["-c", script]).arg(path).arg(text).status().unwrap().success()
    );
}

fn mock_host() -> TempDir {
    let host = tempfile::tempdir().unwrap();
    std::fs::create_dir(host.path().join("containers")).unwrap();
    write_script(&host.path().join("engine"), MOCK_ENGINE);
    host
}

fn run_in(host: &Path, script: &str) -> std::process::Output {
    std::process::Command::new("sh").args(["-c", script]).current_dir(host).output().unwrap()
}

/// Returns `None`, and says why, unless this is root on a machine with Podman and `BusyBox`.
fn podman_host(engine: &str) -> Option<TempDir> {
    let host = tempfile::tempdir().unwrap();
    if !run_in(host.path(), "[ $(id -u) = 0 ] && command -v podman && command -v busybox").status.success() {
        eprintln!("skipped: needs root, podman and busybox-static");
        return None;
    }
    std::fs::write(host.path().join("containers.conf"), PODMAN_CONFIGURATION).unwrap();
    write_script(&host.path().join("podman"), PODMAN);
    write_script(&host.path().join("engine"), engine);
    let imported = run_in(host.path(), IMPORT_IMAGE);
    assert!(imported.status.success(), "{imported:?}");
    Some(host)
}

fn container_rules(host: &Path) -> ContainerRules {
    let images = vec!["localhost/*".into()];
    ContainerRules { engine: Some(host.join("engine")), images, mounts: vec![host.join("shared")] }
}

fn container(script: &str) -> ContainerAction {
    let command = ["/bin/sh", "-c", script].map(Into::into).into();
    ContainerAction { image: IMAGE.into(), command, pull: Pull::Never, ..ContainerAction::default() }
}

/// Starts an attempt in which `hunter2` is a secret.
fn start(
    host: &Path,
    action: ContainerAction,
    timeout: Span,
    cancel: CancellationToken,
) -> (tokio::task::JoinHandle<Finished>, Arc<Captured>) {
    let launcher = LauncherCommand { arguments: AS_LAUNCHER.map(Into::into).into() };
    let mut rules = ProcessRules { containers: container_rules(host), ..ProcessRules::default() };
    rules.files.workspaces = Some(host.join("workspaces"));
    let executor = ProcessExecutor::new(rules, host.join("work"), launcher, clock()).unwrap();
    executor.use_exchange(Arc::new(super::artifacts::MemoryExchange::default()));
    let mut order =
        AttemptOrder { timeout, ..order(Action::Container(action, escapement_base::codec::Since)) };
    // The file of a token is named after its attempt, so the cleanup of a parallel test would remove it.
    order.fencing_token += u64::from(order.action.workspace().is_some());
    let secrets = SecretUse { mask: Mask::of(["hunter2"]), is_present: true, ..SecretUse::default() };
    let captured = Captured::new();
    (tokio::spawn(executor.run_masked(order, secrets, captured.clone(), cancel)), captured)
}

async fn finish(host: &Path, action: ContainerAction) -> (AttemptEnd, Arc<Captured>) {
    let (running, captured) = start(host, action, Span::minutes(1), CancellationToken::new());
    (running.await.unwrap().end, captured)
}

/// The process ids of the mock's containers.
fn containers(host: &Path) -> Vec<String> {
    let files = std::fs::read_dir(host.join("containers")).unwrap();
    files.flat_map(|file| pids_in(&file.unwrap().path())).collect()
}

async fn started_container(host: &Path) -> String {
    until("the container runs", || containers(host).len() == 1).await;
    containers(host).remove(0)
}

async fn until_removed(host: &Path, pid: &str) {
    until("the container is gone", || !is_alive(pid) && containers(host).is_empty()).await;
}

#[tokio::test]
async fn git_in_a_container_gets_a_token_that_the_engine_never_sees() {
    let host = mock_host();
    // The mock mounts nothing, so the script reads the source of the volume.
    let mut action = container(&format!(
        r#"export ESCAPEMENT_GIT_TOKEN_FILE=$(grep -o '/[^:=]*/token' {}/arguments | head -1)
        echo "$ESCAPEMENT_GIT_TOKEN_FILE"; sh -c "${{GIT_CONFIG_VALUE_2#!}} get""#,
        host.path().display()
    ));
    // Without a commit, a `finally` step checks nothing out.
    let run = json!({
        "id": (1, order(Action::Container(action.clone(), escapement_base::codec::Since)).execution),
        "is_finally": true, "is_successful": false, "step": 1, "succeeded": [], "remedy": "",
    });
    action.setup.change(|setup| {
        let workspace = setup.workspace.get_or_insert_default();
        workspace.git = Some("https://git.example/a".into());
        workspace.token = Some("hunter2".into());
        workspace.run = serde_json::from_value(run).unwrap();
    });

    let lines = finish(host.path(), action).await.1.of(OutputStream::Stdout);
    assert_eq!(lines[1], "password=***");
    assert!(!Path::new(&lines[0]).exists());
    assert_eq!(run_in(host.path(), "grep -r hunter2 .").status.code(), Some(1));
}

#[tokio::test]
async fn variables_reach_neither_the_engines_arguments_nor_its_environment() {
    let host = mock_host();
    let env = [("TOKEN".into(), "hunter2".into()), ("DOCKER_CONFIG".into(), "/task".into())].into();
    let script = format!("cat {}/variables", host.path().display());
    let (end, captured) = finish(host.path(), ContainerAction { env, ..container(&script) }).await;
    assert_eq!(end, exit(0));
    assert!(captured.of(OutputStream::Stdout).contains(&"TOKEN=***".to_owned()));
    for file in ["arguments", "environment"] {
        let text = std::fs::read_to_string(host.path().join(file)).unwrap();
        assert!(!text.contains("hunter2") && !text.contains("DOCKER_CONFIG"), "{text}");
    }
    assert!(containers(host.path()).is_empty());
}

#[tokio::test]
async fn the_engine_is_not_called_for_an_action_that_the_host_does_not_allow() {
    let host = mock_host();
    let source = host.path().display().to_string();
    let mounts = vec![Mount { source, target: "/data".into(), read_only: true }];
    let env = [("KEY".into(), "a\nB=b".into())].into();
    for (action, expected) in [
        (ContainerAction { image: "other/test:1".into(), ..container("true") }, "container_images"),
        (ContainerAction { mounts, ..container("true") }, "container_mounts"),
        (ContainerAction { env, ..container("true") }, "line break"),
    ] {
        let (AttemptEnd::Failed(failure), _) = finish(host.path(), action).await else {
            panic!("{expected}")
        };
        assert!(failure.class == FailureClass::NotAllowed && failure.error.contains(expected), "{failure:?}");
    }
    assert!(!host.path().join("arguments").exists());
}

#[tokio::test]
async fn a_cancel_stops_the_container() {
    let (host, cancel) = (mock_host(), CancellationToken::new());
    let (running, _) = start(host.path(), container("exec sleep 100"), Span::minutes(1), cancel.clone());
    let pid = started_container(host.path()).await;
    cancel.cancel();
    assert_eq!(running.await.unwrap().end, AttemptEnd::Cancelled);
    until_removed(host.path(), &pid).await;
}

#[tokio::test]
async fn a_timeout_removes_a_container_that_ignores_sigterm() {
    let (host, timeout) = (mock_host(), Span::seconds(3));
    let action = container("trap '' TERM; exec sleep 100");
    let (running, _) = start(host.path(), action, timeout, CancellationToken::new());
    let pid = started_container(host.path()).await;
    assert_eq!(running.await.unwrap().end, AttemptEnd::overran(timeout));
    until_removed(host.path(), &pid).await;
}

#[tokio::test]
async fn an_attempt_whose_engine_is_unreachable_ends_only_once_its_container_is_removed() {
    let (host, cancel) = (mock_host(), CancellationToken::new());
    let down = host.path().join("down");
    std::fs::write(&down, "").unwrap();
    assert!(
        matches!(finish(host.path(), container("true")).await.0, AttemptEnd::Failed(_)),
        "none was created"
    );
    std::fs::remove_file(&down).unwrap();
    let action =
        ContainerAction { kill_grace: Some(Span::ZERO), ..container("trap '' TERM; exec sleep 100") };
    let (running, output) = start(host.path(), action, Span::minutes(1), cancel.clone());
    let pid = started_container(host.path()).await;
    std::fs::write(&down, "").unwrap();
    cancel.cancel();
    until("the removal fails", || {
        output.of(OutputStream::System).iter().any(|line| line.contains("may still run"))
    })
    .await;
    // Beyond the time after which the guardian is killed.
    tokio::time::sleep(Duration::from_millis(5_500)).await;
    assert!(!running.is_finished());
    std::fs::remove_file(&down).unwrap();
    assert_eq!(running.await.unwrap().end, AttemptEnd::Cancelled);
    assert!(containers(host.path()).is_empty());
    until_removed(host.path(), &pid).await;
}

/// Not a test: the node that the next test kills. Does nothing in a normal test run.
#[tokio::test]
async fn node_with_a_container() {
    let Some(host) = std::env::var_os(VICTIM_VARIABLE).map(PathBuf::from) else { return };
    finish(&host, container("exec sleep 100")).await;
}

#[tokio::test]
async fn killing_the_node_removes_the_container() {
    let host = mock_host();
    let mut node = Command::new("/proc/self/exe")
        .args(["process::tests::containers::node_with_a_container", "--exact", "--nocapture"])
        .env(VICTIM_VARIABLE, host.path())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let pid = started_container(host.path()).await;
    node.kill().await.unwrap();
    until_removed(host.path(), &pid).await;
}

#[tokio::test]
async fn a_sweep_removes_only_containers_whose_owner_has_exited() {
    let (host, cancel) = (mock_host(), CancellationToken::new());
    let (running, _) = start(host.path(), container("exec sleep 100"), Span::minutes(1), cancel.clone());
    let pid = started_container(host.path()).await;
    let before_reboot = host.path().join("containers/escapement-z.earlier.1.1.1");
    std::fs::write(&before_reboot, "none").unwrap();
    container_rules(host.path()).sweep();
    until("the leftover is gone", || !before_reboot.exists()).await;
    assert!(is_alive(&pid) && containers(host.path()).len() == 1);
    cancel.cancel();
    running.await.unwrap();
}

#[tokio::test]
async fn podman_understands_the_options_and_removes_the_container() {
    let Some(host) = podman_host(PODMAN_WITHOUT_START) else { return };
    let shared = host.path().join("shared");
    std::fs::create_dir(&shared).unwrap();
    let mut action = ContainerAction {
        entrypoint: vec!["/bin/busybox".into(), "env".into()],
        env: [("TOKEN".into(), " a=\"b\" #c".into())].into(),
        mounts: vec![Mount { source: shared.display().to_string(), target: "/data".into(), read_only: true }],
        limits: ProcessLimits { memory: Some(64 << 20), open_files: Some(99), ..ProcessLimits::default() },
        ..container("true")
    };
    action.setup.change(|it| it.millicpus = Some(512_500));
    let (end, captured) = finish(host.path(), action).await;
    assert_eq!(end, exit(0), "{:?}", captured.of(OutputStream::Stderr));
    let found: Value =
        serde_json::from_slice(&std::fs::read(host.path().join("inspected")).unwrap()).unwrap();
    let found = &found[0];
    assert_eq!(found["Path"], "/bin/busybox");
    assert_eq!(found["HostConfig"]["CpuQuota"], 51_250_000);
    assert_eq!(found["Args"], json!(["env", "/bin/sh", "-c", "true"]));
    for variable in ["TOKEN= a=\"b\" #c", "ESCAPEMENT_RESULT_FILE=/run/escapement/result"] {
        assert!(found["Config"]["Env"].as_array().unwrap().contains(&json!(variable)), "{found}");
    }
    let is_shared = |mount: &Value| mount["Destination"] == "/data" && mount["RW"] == false;
    assert!(found["Mounts"].as_array().unwrap().iter().any(is_shared), "{found}");
    assert!(run_in(host.path(), "./podman ps --all --quiet").stdout.is_empty());
}

#[tokio::test]
async fn podman_runs_a_container_and_stops_it_at_its_timeout() {
    let Some(host) = podman_host(PODMAN) else { return };
    let probe = run_in(host.path(), "./podman run --rm --pull=never localhost/test:1 /bin/sh -c true");
    if !probe.status.success() {
        eprintln!("skipped: Podman cannot start containers here: {}", String::from_utf8_lossy(&probe.stderr));
        return;
    }
    let env = [("TOKEN".into(), "hunter2".into())].into();
    let action = ContainerAction { env, ..container("echo $TOKEN; echo 7 > $ESCAPEMENT_RESULT_FILE") };
    let (end, captured) = finish(host.path(), action).await;
    assert_eq!(end, AttemptEnd::Succeeded { result: Some("7".into()) });
    assert!(captured.of(OutputStream::Stdout).contains(&"***".to_owned()));
    let text = "echo n=1 > $ESCAPEMENT_RESULT_FILE\nfalse | true\necho n=2 > $ESCAPEMENT_RESULT_FILE";
    let mut scripted = ContainerAction { command: Vec::new(), ..container("") };
    scripted.setup.change(|it| it.script = Some(Script::new(text, InterpreterSource::Default)));
    let (end, _) = finish(host.path(), scripted).await;
    assert!(matches!(&end, AttemptEnd::Failed(it) if it.result.as_deref() == Some(r#"{"n":1}"#)), "{end:?}");
    let shard = ContainerAction {
        env: super::splitting::second_of_two(),
        ..container("seq 4 | escapement tests split")
    };
    assert_eq!(finish(host.path(), shard).await.1.of(OutputStream::Stdout), ["2", "4"]);
    let keeping = ContainerAction {
        artifacts: vec!["*.txt".into()],
        ..container("echo kept > $ESCAPEMENT_OUTPUT_DIR/a.txt")
    };
    let kept =
        start(host.path(), keeping, Span::minutes(1), CancellationToken::new()).0.await.unwrap().artifacts;
    assert_eq!(Vec::from_iter(kept.iter().map(|file| (&*file.path, file.bytes))), [("a.txt", 5)]);
    let report = "echo '<testsuite><testcase name=\"a\"><failure/></testcase></testsuite>' > $ESCAPEMENT_OUTPUT_DIR/r.xml";
    let (end, _) =
        finish(host.path(), ContainerAction { junit: Some("*.xml".into()), ..container(report) }).await;
    assert!(
        matches!(&end, AttemptEnd::Failed(it) if it.failed_items.as_deref().map(str::trim_end) == Some(r#"["a"]"#)),
        "{end:?}"
    );
    let timeout = Span::seconds(3);
    let (running, _) = start(host.path(), container("busybox sleep 100"), timeout, CancellationToken::new());
    assert_eq!(running.await.unwrap().end, AttemptEnd::overran(timeout));
    assert!(run_in(host.path(), "./podman ps --all --quiet").stdout.is_empty());
}
