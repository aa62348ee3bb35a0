//! Tests with real programs and guardians. This test binary acts as `escapement launch-process`.

mod artifacts;
mod built_in_steps;
mod commits;
mod containers;
mod eviction;
mod fork_server;
mod leftovers;
mod renames;
mod reuse;
mod scripts;
mod splitting;

use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

use escapement_actors::ports::{AttemptFailure, OutputStream};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::usage::Usage;
use escapement_domain::tasks::action::{ProcessAction, ProcessLimits};
use rustix::process::{Pid, Signal};
use tempfile::TempDir;
use tokio::process::Command;

use super::super::fixtures::{Lines as Captured, as_unprivileged_user, clock, order};
use super::super::launcher::tests::AS_LAUNCHER;
use super::super::rules::ProcessPolicy;
use super::*;

/// Passes its directory to the second test process, the node that is killed.
const VICTIM_VARIABLE: &str = "ESCAPEMENT_TEST_VICTIM";
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

fn shell(script: &str) -> ProcessAction {
    ProcessAction { args: vec!["-c".into(), script.into()], ..ProcessAction::new("/bin/sh") }
}

fn rules(policy: ProcessPolicy) -> ProcessRules {
    ProcessRules { policy, output_bytes: 10_000, ..ProcessRules::default() }
}

fn executor(work: &Path, policy: ProcessPolicy) -> ProcessExecutor {
    let launcher = LauncherCommand { arguments: AS_LAUNCHER.map(Into::into).into() };
    ProcessExecutor::new(rules(policy), work.join("work"), launcher, clock()).expect("work directory")
}

struct ProgramRun {
    end: AttemptEnd,
    usage: Option<Usage>,
    captured: Arc<Captured>,
    directory: TempDir,
}

impl ProgramRun {
    fn stdout(&self) -> Vec<String> {
        self.captured.of(OutputStream::Stdout)
    }
}

async fn run_for(action: ProcessAction, timeout: Span, cancel: CancellationToken) -> ProgramRun {
    let directory = tempfile::tempdir().expect("temporary directory");
    let captured = Captured::new();
    let order = AttemptOrder { timeout, ..order(Action::Process(action)) };
    let end = executor(directory.path(), ProcessPolicy::Any).run(order, captured.clone(), cancel).await;
    ProgramRun { end: end.end, usage: end.usage, captured, directory }
}

async fn run(action: ProcessAction) -> ProgramRun {
    run_for(action, Span::minutes(1), CancellationToken::new()).await
}

fn exit(code: i32) -> AttemptEnd {
    let result = Some(format!(r#"{{"exit_code":{code}}}"#));
    if code == 0 {
        return AttemptEnd::Succeeded { result };
    }
    let failure = failure(FailureClass::ExitCode(code), format!("exit code {code}"));
    AttemptEnd::Failed(AttemptFailure { result, ..failure })
}

fn is_alive(pid: &str) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // A zombie is dead; it has only not been reaped yet.
    stat.rsplit_once(')').is_some_and(|(_, rest)| !rest.trim_start().starts_with('Z'))
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(tokio::time::timeout(WAIT_TIMEOUT, wait).await.is_ok(), "never: {what}");
}

fn pids_in(file: &Path) -> Vec<String> {
    std::fs::read_to_string(file).unwrap_or_default().lines().map(str::to_owned).collect()
}

/// A script that starts children and grandchildren, inside and outside its process group, and records their
/// ids.
fn family(pids: &Path) -> String {
    let pids = pids.display();
    format!(
        "trap '' TERM; echo $$ >> {pids}
         (trap '' TERM; sleep 1000 & echo $! >> {pids}; wait) &
         setsid sh -c 'echo $$ >> {pids}; trap \"\" TERM; (sleep 1000 & echo $! >> {pids}; wait) & sleep 1000' &
         while true; do sleep 1000; done"
    )
}

const FAMILY_SIZE: usize = 4;

#[test]
fn stale_working_directories_do_not_prevent_startup() {
    let directory = tempfile::tempdir().expect("temporary directory");
    as_unprivileged_user(directory.path(), || {
        let work = directory.path().join("work");
        let set = |path: &Path, mode| {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("its owner's");
        };
        let leave = || {
            std::fs::create_dir_all(work.join("left/closed/inside")).expect("made");
            set(&work.join("left/closed"), 0);
        };
        leave();
        executor(directory.path(), ProcessPolicy::Any);
        assert_eq!(std::fs::read_dir(&work).expect("work").count(), 0);
        leave();
        set(&work, 0o500);
        executor(directory.path(), ProcessPolicy::Any);
        assert_eq!(std::fs::read_dir(&work).expect("work").count(), 1, "a file that cannot be removed stays");
        set(&work, 0o700);
    });
}

#[tokio::test]
async fn the_exit_code_decides_the_outcome() {
    assert_eq!(run(shell("exit 0")).await.end, exit(0));
    assert_eq!(run(shell("exit 3")).await.end, exit(3));
    assert_eq!(run(shell("exit 127")).await.end, exit(127));
    let killed = AttemptFailure {
        result: Some(r#"{"signal":9}"#.into()),
        ..failure(FailureClass::Signal(9), "killed by signal 9 (out of memory?)")
    };
    assert_eq!(run(shell("kill -9 $$")).await.end, killed.into());
}

#[tokio::test]
async fn a_chosen_directory_is_entered_and_never_removed() {
    let home = tempfile::tempdir().expect("a directory");
    let path = home.path().join("data");
    let text = |path: &std::path::Path| path.display().to_string();
    let env = [("HOME".to_owned(), text(home.path()))].into();
    let action = ProcessAction { directory: Some("~/data".into()), env, ..shell("echo x >> kept") };
    let error = format!(
        "cannot start /bin/sh: cannot enter the directory {}: No such file or directory (os error 2)",
        text(&path)
    );
    assert_eq!(run(action.clone()).await.end, failed(error));
    std::fs::create_dir(&path).expect("created");
    run(action.clone()).await;
    run(ProcessAction { directory: Some(text(&path)), ..action }).await;
    assert_eq!(std::fs::read_to_string(path.join("kept")).expect("kept"), "x\nx\n");
}

#[tokio::test]
async fn a_start_failure_reports_the_reason() {
    let missing = ProcessAction { program: "/nowhere/tool".into(), ..shell("") };
    let error = "cannot start /nowhere/tool: No such file or directory (os error 2)";
    assert_eq!(run(missing).await.end, failed(error));
    let not_a_program = ProcessAction { program: "/etc/passwd".into(), ..shell("") };
    let AttemptEnd::Failed(AttemptFailure { error, .. }) = run(not_a_program).await.end else {
        panic!("started")
    };
    assert!(error.starts_with("cannot start /etc/passwd: "), "{error}");
}

#[tokio::test]
async fn an_unlisted_program_does_not_run() {
    let directory = tempfile::tempdir().expect("temporary directory");
    for (policy, expected) in [
        (
            ProcessPolicy::Listed(vec![]),
            "programs do not run on this node: its `execution.process_allow` is empty",
        ),
        (
            ProcessPolicy::Listed(vec!["/bin/sh2".into()]),
            "`execution.process_allow` of this node does not list /bin/sh",
        ),
    ] {
        let order = order(Action::Process(shell("exit 0")));
        let end = executor(directory.path(), policy)
            .run(order, Captured::new(), CancellationToken::new())
            .await
            .end;
        assert_eq!(end, failure(FailureClass::NotAllowed, expected).into());
    }
    let listed = ProcessPolicy::Listed(vec!["/bin/sh".into()]);
    let order = order(Action::Process(shell("exit 0")));
    let end =
        executor(directory.path(), listed).run(order, Captured::new(), CancellationToken::new()).await.end;
    assert_eq!(end, exit(0));
}

#[tokio::test]
async fn a_program_gets_a_clean_environment() {
    let mut action = shell("env; echo files: $(ls -A); pwd; cat; echo error >&2");
    action.env = [("MINE", "1"), ("ESCAPEMENT_ATTEMPT", "forged")]
        .map(|(name, value)| (name.into(), value.into()))
        .into();
    action.stdin = Some("line of input\n".into());
    let ran = run(action).await;
    assert_eq!(ran.end, exit(0));
    let lines = ran.stdout();
    let variables: Vec<_> =
        lines.iter().filter_map(|line| line.split_once('=')).map(|(name, _)| name).collect();
    let mut expected = vec![
        "ESCAPEMENT_ATTEMPT",
        "ESCAPEMENT_EXECUTION_ID",
        "ESCAPEMENT_FAILED_ITEMS_FILE",
        "ESCAPEMENT_FENCING_TOKEN",
        "ESCAPEMENT_IDEMPOTENCY_KEY",
        "ESCAPEMENT_OWNER",
        "ESCAPEMENT_REQUESTED_BY",
        "ESCAPEMENT_RESULT_FILE",
        "ESCAPEMENT_SCHEDULED_AT",
        "ESCAPEMENT_TASK_ID",
        "ESCAPEMENT_TRACEPARENT",
        "HOME",
        "LOGNAME",
        "MINE",
        "PATH",
        "SHELL",
        "USER",
    ];
    // Set by the shell itself.
    let mut found: Vec<_> =
        variables.into_iter().filter(|name| !["PWD", "SHLVL", "_", "OLDPWD"].contains(name)).collect();
    expected.sort_unstable();
    found.sort_unstable();
    assert_eq!(found, expected);
    for line in ["ESCAPEMENT_ATTEMPT=2", "ESCAPEMENT_FENCING_TOKEN=77", "files:", "line of input"] {
        assert!(lines.iter().any(|found| found == line), "no `{line}` in {lines:?}");
    }
    assert!(ran.captured.of(OutputStream::Stderr).contains(&"error".to_owned()));
    let work = ran.directory.path().join("work");
    assert!(lines.iter().any(|line| line.starts_with(&*work.to_string_lossy())), "{lines:?}");
    assert_eq!(std::fs::read_dir(work).expect("work").count(), 0, "the working directory is gone");
}

#[tokio::test]
async fn user_variables_are_set_as_in_cron() {
    let ran = run(shell("set -u; cd \"$HOME\" && echo \"$PWD $USER $LOGNAME $SHELL\"")).await;
    let own = nix::unistd::User::from_uid(nix::unistd::Uid::effective()).expect("users").expect("a name");
    let home = own.dir.display();
    let name = own.name;
    assert_eq!((ran.end.clone(), ran.stdout()), (exit(0), vec![format!("{home} {name} {name} /bin/sh")]));
    let mut action = shell("echo $HOME $SHELL");
    action.env =
        [("HOME", "/mine"), ("SHELL", "/bin/zsh")].map(|(name, value)| (name.into(), value.into())).into();
    assert_eq!(run(action).await.stdout(), ["/mine /bin/zsh"], "the task's variables take precedence");
}

#[tokio::test]
async fn a_program_reports_failed_items_and_receives_retry_items() {
    let script = r#"printf '%s\n' "$ESCAPEMENT_RETRY_ITEMS" b > "$ESCAPEMENT_FAILED_ITEMS_FILE"; exit "#;
    let named = |code: u8, items: &str| {
        let action = Action::Process(shell(&format!("{script}{code}")));
        let order = AttemptOrder { retry_items: Some(items.into()), ..order(action) };
        async move {
            let directory = tempfile::tempdir().expect("temporary directory");
            let captured = Captured::new();
            let executor = executor(directory.path(), ProcessPolicy::Any);
            let end = executor.run(order, captured.clone(), CancellationToken::new()).await.end;
            (end, captured.of(OutputStream::System))
        }
    };
    let AttemptEnd::Failed(failure) = named(3, "a").await.0 else { panic!("it failed") };
    assert_eq!(failure.failed_items.as_deref(), Some(r#"["a","b"]"#));
    let (end, system_lines) = named(3, r#"["a"#).await;
    assert!(matches!(end, AttemptEnd::Failed(AttemptFailure { failed_items: None, .. })), "{end:?}");
    assert!(system_lines.iter().any(|line| line.contains("invalid JSON list")), "{system_lines:?}");
    assert_eq!(named(0, "a").await.0, exit(0), "a success has no failed items");
}

#[tokio::test]
async fn a_program_reports_its_result() {
    let run_script = async |script: &str| {
        let directory = tempfile::tempdir().expect("temporary directory");
        let captured = Captured::new();
        let executor = executor(directory.path(), ProcessPolicy::Any);
        let order = order(Action::Process(shell(script)));
        let end = executor.run(order, captured.clone(), CancellationToken::new()).await.end;
        (end, captured.of(OutputStream::System))
    };
    let (end, _) = run_script(r#"echo '{ "passed": 2 }' > "$ESCAPEMENT_RESULT_FILE""#).await;
    assert_eq!(end, AttemptEnd::Succeeded { result: Some(r#"{"passed":2}"#.into()) });
    let (end, _) = run_script(r#"echo 7 > "$ESCAPEMENT_RESULT_FILE"; exit 3"#).await;
    let AttemptEnd::Failed(failure) = end else { panic!("{end:?}") };
    assert_eq!((failure.class, failure.result.as_deref()), (FailureClass::ExitCode(3), Some("7")));
    let (end, system_lines) = run_script(r#"echo '{ "passed": ' > "$ESCAPEMENT_RESULT_FILE""#).await;
    assert_eq!(end, exit(0));
    assert!(
        system_lines.iter().any(|line| line.contains("result not stored: invalid JSON")),
        "{system_lines:?}"
    );
}

#[tokio::test]
async fn a_program_inherits_no_descriptor_of_the_node() {
    let given = std::fs::File::open("/dev/null").expect("a descriptor");
    // Simulates a descriptor that the node inherited.
    rustix::io::fcntl_setfd(&given, rustix::io::FdFlags::empty()).expect("set");
    let list = ProcessAction { program: "/bin/ls".into(), args: vec!["/proc/self/fd".into()], ..shell("") };
    assert_eq!(run(list).await.stdout(), ["0", "1", "2", "3"], "the standard three, and the list's own");
}

#[tokio::test]
async fn excess_output_keeps_head_and_tail_and_does_not_block() {
    let ran = run(shell("seq 1 200000; echo ERROR: no space left; exit 3")).await;
    assert_eq!(ran.end, exit(3));
    let lines = ran.stdout();
    assert!(lines.len() < 1_000 && lines[0] == "1", "{} lines", lines.len());
    assert_eq!(lines[lines.len() - 2..], ["200000", "ERROR: no space left"]);
    let system_lines = ran.captured.of(OutputStream::System);
    assert!(system_lines.len() == 3 && system_lines[0].contains("exceeds 10000 bytes"), "{system_lines:?}");
    assert!(
        system_lines[1].ends_with("bytes) omitted") && system_lines[2] == "exit code 3",
        "{system_lines:?}"
    );
}

#[tokio::test]
async fn resource_limits_are_enforced() {
    let mut action = shell("ulimit -n; ulimit -c; ulimit -v");
    action.limits = ProcessLimits { memory: Some(1 << 30), open_files: Some(17), ..ProcessLimits::default() };
    // Runtimes such as Node.js reserve far more address space than they use.
    assert_eq!(run(action).await.stdout(), ["17", "0", "unlimited"]);

    let mut busy = shell("while true; do :; done");
    busy.limits.cpu_time = Some(Span(500));
    let AttemptEnd::Failed(AttemptFailure { error, .. }) = run(busy).await.end else {
        panic!("it should have been stopped")
    };
    assert!(error.contains("CPU time limit exceeded"), "{error}");
}

/// Each process is within the limit, but together they exceed it.
#[tokio::test]
async fn the_memory_limit_covers_the_whole_process_tree() {
    let with_70_mib = |script: &str| {
        let mut action = shell(script);
        action.limits.memory = Some(70 << 20);
        run(action)
    };
    let hold = "(head -c 40000000 /dev/zero; sleep 30) | tail -c 40000000 >/dev/null";
    let AttemptEnd::Failed(failure) = with_70_mib(&format!("{hold} & {hold}")).await.end else {
        panic!("it should have been killed")
    };
    assert_eq!(failure.error, "killed: it used more than 70 MiB of memory (limits.memory)");
    assert_eq!(failure.class, FailureClass::Signal(9));
    // Pages shared after a fork count once.
    let copies =
        "v=$(head -c 30000000 /dev/zero | tr '\\0' x); for i in 1 2 3; do (sleep 0.5; :) & done; wait";
    assert_eq!(with_70_mib(copies).await.end, exit(0));
}

#[tokio::test]
async fn resource_usage_is_reported() {
    let busy = "i=0; while [ $i -lt 300000 ]; do i=$((i+1)); done";
    let memory_hog = "head -c 60000000 /dev/zero | tail -c 1 | wc -c";
    let used = run(shell(&format!("{busy}; {memory_hog}"))).await.usage.expect("it was counted");
    assert!(used.cpu_ms >= 20, "{used:?}");
    let more = run(shell("v=$(head -c 80000000 /dev/zero | tr '\\0' 'x'); echo ${#v}")).await.usage;
    let more = more.expect("it was counted");
    assert!(more.peak_memory_bytes > 70_000_000, "{more:?}");
    let idle = run(shell("sleep 0.3")).await.usage.expect("it was counted");
    assert!(idle.cpu_ms < 300 && idle.peak_memory_bytes < more.peak_memory_bytes, "{idle:?}");
}

/// A clock that advances, unlike that of the other tests.
struct Ticking(tokio::time::Instant);

impl Clock for Ticking {
    fn now(&self) -> Timestamp {
        Timestamp(0)
    }

    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }
}

#[tokio::test]
async fn a_task_can_override_the_output_limit() {
    let wrote = async |output| {
        let mut action = shell("seq 1000 1999");
        action.limits.output = output;
        run(action).await.stdout().len()
    };
    assert_eq!(wrote(None).await, 500, "a line counts as 20 of 10000 bytes");
    assert_eq!(wrote(Some(100_000)).await, 1_000);
    assert!(wrote(Some(5_000)).await < 250);
}

/// Waiting for a start permit counts toward the timeout.
#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the clock of the test has to begin")]
async fn a_delayed_start_counts_toward_the_timeout() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let launcher = LauncherCommand { arguments: AS_LAUNCHER.map(Into::into).into() };
    let clock = Arc::new(Ticking(tokio::time::Instant::now()));
    let work = directory.path().join("work");
    let executor = ProcessExecutor::new(rules(ProcessPolicy::Any), work, launcher, clock.clone());
    let executor = executor.expect("work directory");
    let places = executor.0.starting.available_permits();
    let all = u32::try_from(places).expect("few");
    let taken =
        executor.0.starting.clone().acquire_many_owned(all).await.expect("no other program is starting");
    let timeout = Span::seconds(4);
    let waits = Duration::from_secs(3);
    let order = AttemptOrder { timeout, ..order(Action::Process(shell("sleep 60"))) };
    let begun = clock.monotonic();
    let running = tokio::spawn(executor.run(order, Captured::new(), CancellationToken::new()));
    tokio::time::sleep(waits).await;
    drop(taken);
    assert_eq!(running.await.expect("no panic").end, AttemptEnd::overran(timeout));
    let took = clock.monotonic() - begun;
    assert!(took < waits + Duration::from(timeout), "{took:?}");
}

#[tokio::test]
async fn a_cancelled_program_may_exit_gracefully() {
    let cancel = CancellationToken::new();
    let script = "trap 'echo ending; exit 0' TERM; echo ready; while true; do sleep 0.01; done";
    let directory = tempfile::tempdir().expect("temporary directory");
    let captured = Captured::new();
    let order = order(Action::Process(shell(script)));
    let running = executor(directory.path(), ProcessPolicy::Any).run(order, captured.clone(), cancel.clone());
    let running = tokio::spawn(running);
    until("ready", || captured.of(OutputStream::Stdout).contains(&"ready".into())).await;
    cancel.cancel();
    assert_eq!(running.await.expect("no panic").end, AttemptEnd::Cancelled);
    assert!(captured.of(OutputStream::Stdout).contains(&"ending".into()));
}

#[tokio::test]
async fn a_timeout_kills_the_process_tree() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let pids = directory.path().join("pids");
    let ran = run_for(shell(&family(&pids)), Span::seconds(3), CancellationToken::new()).await;
    assert_eq!(ran.end, AttemptEnd::overran(Span::seconds(3)));
    let family = pids_in(&pids);
    assert!((1..=FAMILY_SIZE).contains(&family.len()), "a busy machine may not have started all of it");
    assert!(
        !family.iter().any(|pid| is_alive(pid)),
        "when the attempt has ended, so has all that it started"
    );
}

#[tokio::test]
async fn dropping_the_future_kills_the_process_tree() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let pids = directory.path().join("pids");
    let order = order(Action::Process(shell(&family(&pids))));
    let executor = executor(directory.path(), ProcessPolicy::Any);
    let running = tokio::spawn(executor.run(order, Captured::new(), CancellationToken::new()));
    until("the family is there", || pids_in(&pids).len() == FAMILY_SIZE).await;
    assert!(pids_in(&pids).iter().all(|pid| is_alive(pid)));
    running.abort();
    until("the family is gone", || !pids_in(&pids).iter().any(|pid| is_alive(pid))).await;
    let work = directory.path().join("work");
    until("its directory is gone", || std::fs::read_dir(&work).expect("work").count() == 0).await;
}

/// Not a test: the node that the next test kills. Does nothing in a normal test run.
#[tokio::test]
async fn node_that_is_killed() {
    let Some(directory) = std::env::var_os(VICTIM_VARIABLE).map(PathBuf::from) else { return };
    let order = order(Action::Process(shell(&family(&directory.join("pids")))));
    executor(&directory, ProcessPolicy::Any).run(order, Captured::new(), CancellationToken::new()).await;
}

#[tokio::test]
async fn killing_the_node_kills_the_process_tree() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let pids = directory.path().join("pids");
    let mut node = Command::new("/proc/self/exe")
        .args(["process::tests::node_that_is_killed", "--exact", "--nocapture"])
        .env(VICTIM_VARIABLE, directory.path())
        .stdout(Stdio::null())
        .spawn()
        .expect("a second node");
    until("the family is there", || pids_in(&pids).len() == FAMILY_SIZE).await;
    assert!(pids_in(&pids).iter().all(|pid| is_alive(pid)));
    node.kill().await.expect("SIGKILL");
    until("the family is gone", || !pids_in(&pids).iter().any(|pid| is_alive(pid))).await;
    let work = directory.path().join("work");
    until("its directory is gone", || std::fs::read_dir(&work).expect("work").count() == 0).await;
}

#[tokio::test]
async fn killing_the_guardian_kills_the_process_group() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let pids = directory.path().join("pids");
    let script =
        format!("echo $PPID >> {0}; echo $$ >> {0}; sleep 1000 & echo $! >> {0}; wait", pids.display());
    let order = order(Action::Process(shell(&script)));
    let executor = executor(directory.path(), ProcessPolicy::Any);
    let running = tokio::spawn(executor.run(order, Captured::new(), CancellationToken::new()));
    until("the program is there", || pids_in(&pids).len() == 3).await;
    let guardian = pids_in(&pids)[0].parse().ok().and_then(Pid::from_raw).expect("a process id");
    rustix::process::kill_process(guardian, Signal::KILL).expect("SIGKILL");
    let AttemptEnd::Failed(AttemptFailure { error, .. }) = running.await.expect("no panic").end else {
        panic!("it did not succeed")
    };
    assert_eq!(error, "the program's guardian process exited unexpectedly; the program was killed");
    until("the group is gone", || !pids_in(&pids).iter().any(|pid| is_alive(pid))).await;
}

/// The kernel cuts this name off inside a character.
const LONG_NAME: &str = "ääääääää";

#[tokio::test]
async fn a_name_that_is_not_utf_8_hides_no_process() {
    let hungry = format!("cp /usr/bin/tail {LONG_NAME}; exec ./{LONG_NAME} /dev/zero");
    let limits = ProcessLimits {
        memory: Some(32 << 20),
        cpu_time: Some(Span::seconds(2)),
        ..ProcessLimits::default()
    };
    let (end, _) = run_to_end(ProcessAction { limits, ..shell(&hungry) }, Span::minutes(1)).await;
    assert!(
        matches!(&end, AttemptEnd::Failed(failure) if failure.error.contains("limits.memory")),
        "{end:?}"
    );

    let escaping = format!("cp /bin/sleep {LONG_NAME}; setsid ./{LONG_NAME} 100 & echo $!; exec sleep 100");
    let (_, output) = run_to_end(shell(&escaping), Span::seconds(1)).await;
    assert!(!is_alive(&output.of(OutputStream::Stdout)[0]));
}

async fn run_to_end(action: ProcessAction, timeout: Span) -> (AttemptEnd, Arc<Captured>) {
    let (directory, output) = (tempfile::tempdir().expect("temporary directory"), Captured::new());
    let order = AttemptOrder { timeout, ..order(Action::Process(action)) };
    let finished = executor(directory.path(), ProcessPolicy::Any)
        .run(order, output.clone(), CancellationToken::new())
        .await;
    (finished.end, output)
}

#[tokio::test]
async fn kill_grace_lets_a_clean_up_finish() {
    let script = "trap 'sleep 3; echo cleaned; exit' TERM; sleep 100 & wait";
    let action = ProcessAction { kill_grace: Some(Span::minutes(1)), ..shell(script) };
    let (end, output) = run_to_end(action, Span::seconds(1)).await;
    assert_eq!(
        (end, output.of(OutputStream::Stdout)),
        (AttemptEnd::overran(Span::seconds(1)), vec!["cleaned".to_owned()])
    );
}
