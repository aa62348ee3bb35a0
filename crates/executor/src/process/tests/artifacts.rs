//! Tests of the files that programs keep, and of those that steps get.

use bytes::Bytes;
use escapement_actors::ports::ArtifactWriter;
use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::artifact::Artifact;
use escapement_domain::messages::record::Hash;
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;

use super::*;
use crate::FileRules;
use crate::ProcessUsers;
use crate::mask::{Mask, SecretSearch};

/// An id with the UUID version of steps.
const STEP: ExecutionId = ExecutionId(8 << 76);

/// Stores artifacts in memory, and offers each step the same inputs.
#[derive(Clone, Default)]
pub(super) struct MemoryExchange {
    pub(super) inputs: Vec<(&'static str, Result<&'static str, &'static str>)>,
    pub(super) stored: Arc<Mutex<Vec<u8>>>,
    is_full: bool,
}

impl ArtifactExchange for MemoryExchange {
    fn inputs<'a>(&'a self, _: &'a AttemptOrder) -> BoxFuture<'a, Result<Vec<InputArtifact>, String>> {
        let inputs = self.inputs.iter().map(|(path, content)| InputArtifact {
            path: (*path).into(),
            executable: path.contains("/bin/"),
            link: None,
            is_optional: path.starts_with("optional/"),
            content: stream::iter([content.map(Bytes::from).map_err(String::from)]).boxed(),
        });
        Box::pin(std::future::ready(Ok(inputs.collect())))
    }

    fn create(&self, _: &AttemptOrder) -> Result<Box<dyn ArtifactWriter>, String> {
        Ok(Box::new(self.clone()))
    }
}

impl ArtifactWriter for MemoryExchange {
    fn write(&mut self, bytes: Vec<u8>) -> BoxFuture<'_, io::Result<()>> {
        self.stored.lock().extend(bytes);
        Box::pin(async { Ok(()) })
    }

    fn take_back(&mut self, bytes: u64) -> BoxFuture<'_, io::Result<()>> {
        let mut stored = self.stored.lock();
        let kept = stored.len() - usize::try_from(bytes).expect("a small file");
        stored.truncate(kept);
        Box::pin(async { Ok(()) })
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move { if self.is_full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) } })
    }
}

/// One attempt of a step, on a node that keeps a mebibyte of artifacts.
pub(super) struct Scenario {
    root: TempDir,
    pub(super) exchange: MemoryExchange,
    users: ProcessUsers,
    policy: ProcessPolicy,
    pub(super) files: FileRules,
    timeout: Span,
    pub(super) output: Arc<Captured>,
}

impl Scenario {
    pub(super) fn new() -> Self {
        let root = tempfile::tempdir().expect("temporary directory");
        std::fs::set_permissions(&root, std::fs::Permissions::from_mode(0o755)).expect("set");
        let (exchange, users) = Default::default();
        Self {
            root,
            exchange,
            users,
            policy: ProcessPolicy::Any,
            files: FileRules::default(),
            timeout: Span::minutes(1),
            output: Captured::new(),
        }
    }

    /// Runs programs as another user if the tests run as root.
    pub(super) fn unprivileged() -> Self {
        let others = rustix::process::geteuid().is_root().then(|| "54321:54321".parse().expect("a user"));
        Self { users: ProcessUsers { others, ..ProcessUsers::default() }, ..Self::new() }
    }

    pub(super) async fn run(&self, action: ProcessAction) -> Finished {
        let rules = ProcessRules {
            users: self.users.clone(),
            artifact_bytes: 1 << 20,
            files: self.files.clone(),
            ..rules(self.policy.clone())
        };
        let launcher = LauncherCommand { arguments: AS_LAUNCHER.map(Into::into).into() };
        let work = self.root.path().join("work");
        let executor = ProcessExecutor::new(rules, work.clone(), launcher, clock()).expect("an executor");
        executor.use_exchange(Arc::new(self.exchange.clone()));
        let order = AttemptOrder { execution: STEP, timeout: self.timeout, ..order(Action::Process(action)) };
        let search = SecretSearch::new(&order.tenant, &order.action, &[("pw".into(), "hunter22".into())]);
        let secrets =
            SecretUse { mask: Mask::of(["hunter22"]), search, is_present: true, ..SecretUse::default() };
        let finished =
            executor.run_masked(order, secrets, self.output.clone(), CancellationToken::new()).await;
        assert_eq!(
            std::fs::read_dir(work).expect("readable").count(),
            0,
            "the attempt's directory is removed"
        );
        finished
    }

    #[track_caller]
    fn assert_reported(&self, text: &str) {
        let lines = self.output.of(OutputStream::System);
        assert!(lines.iter().any(|line| line.contains(text)), "`{text}` is not in {lines:#?}");
    }
}

fn keeping(patterns: &[&str], script: &str) -> ProcessAction {
    ProcessAction { artifacts: patterns.iter().map(ToString::to_string).collect(), ..shell(script) }
}

fn paths(finished: &Finished) -> Vec<&str> {
    finished.artifacts.iter().map(|artifact| &*artifact.path).collect()
}

#[track_caller]
pub(super) fn error_of(finished: &Finished) -> &str {
    let AttemptEnd::Failed(failure) = &finished.end else { panic!("it did not fail: {finished:?}") };
    &failure.error
}

#[tokio::test]
async fn matching_files_are_kept_once_with_their_digests() {
    let scenario = Scenario::unprivileged();
    let script = "mkdir -p dist/lib; printf app > dist/app; chmod +x dist/app; : > dist/lib/empty
        head -c 600000 /dev/zero > dist/zeros; printf xml > report.xml; echo > other";
    let action = keeping(&["dist/*", "**/app", "*.xml", "*.png"], script);
    let finished = scenario.run(action).await;
    assert_eq!(finished.end, exit(0));
    let zeros = vec![0; 600_000];
    let of = |path, content: &[u8]| Artifact::new(path, content.len() as u64, Hash::of(content));
    let expected = [
        Artifact { executable: true, ..of("dist/app", b"app") },
        of("dist/lib/empty", b""),
        of("dist/zeros", &zeros),
        of("report.xml", b"xml"),
    ];
    assert_eq!(finished.artifacts, expected);
    assert!(*scenario.exchange.stored.lock() == [b"app", &zeros[..], b"xml"].concat());
    scenario.assert_reported("warning: `*.png` in artifacts matches no file");
}

#[tokio::test]
async fn a_path_without_wildcards_must_have_a_file() {
    for script in [":", "mkdir dump", "mkfifo dump"] {
        let finished = Scenario::new().run(keeping(&["dump", "log"], &format!("echo > log; {script}"))).await;
        assert!(error_of(&finished).contains("`dump` in artifacts has no file"), "{script}: {finished:?}");
        assert_eq!(paths(&finished), ["log"]);
    }
    let linked = Scenario::new().run(keeping(&["dump*", "log", "last"], "echo > log; ln -s log last")).await;
    assert_eq!(linked.end, exit(0));
}

#[tokio::test]
async fn a_missing_artifact_does_not_hide_the_failed_cases() {
    let script = "echo '<testsuite><testcase name=\"a\"><failure/></testcase></testsuite>' > r.xml; exit 1";
    let action = ProcessAction { junit: Some("r.xml".into()), ..keeping(&["coverage"], script) };
    let AttemptEnd::Failed(failure) = Scenario::new().run(action).await.end else { panic!("it succeeded") };
    assert_eq!(failure.failed_items.as_deref().map(str::trim_end), Some(r#"["a"]"#));
}

#[tokio::test]
async fn an_attempt_that_fails_or_times_out_keeps_its_files_and_its_error() {
    let failed =
        Scenario::new().run(keeping(&["log", "big"], "echo > log; truncate -s 2M big; exit 3")).await;
    assert_eq!((paths(&failed), &failed.end), (vec!["log"], &exit(3)));
    let scenario = Scenario { timeout: Span::seconds(1), ..Scenario::new() };
    let timed_out = scenario.run(keeping(&["log"], "echo > log; sleep 60")).await;
    assert_eq!((paths(&timed_out), &timed_out.end), (vec!["log"], &AttemptEnd::overran(scenario.timeout)));
}

#[tokio::test]
async fn links_and_special_files_are_reported_and_not_read() {
    let scenario = Scenario::new();
    let outside = scenario.root.path().join("outside");
    std::fs::create_dir(&outside).expect("made");
    std::fs::write(outside.join("key"), "private").expect("written");
    let script = format!(
        "mkdir out; ln -s {0}/key out/soft; ln -s {0} out/folder; ln -s {0} linked; mkfifo out/pipe
         ln {0}/key out/hard; printf own > original; ln original out/own",
        outside.display()
    );
    let finished = scenario.run(keeping(&["out", "linked/key"], &script)).await;
    assert_eq!(paths(&finished), ["out/own"]);
    assert_eq!(*scenario.exchange.stored.lock(), b"own");
    assert!(error_of(&finished).contains("`out/hard`: it has a hard link outside"), "{finished:?}");
    for link in ["out/soft", "out/folder"] {
        scenario.assert_reported(&format!("skipped `{link}`: a symbolic link is kept only if"));
    }
    scenario.assert_reported("skipped `linked`: symbolic links are not followed");
    scenario.assert_reported("skipped `out/pipe`: it is not a regular file");
}

#[tokio::test]
async fn replacing_the_working_directory_with_a_link_does_not_redirect_the_search() {
    let scenario = Scenario::new();
    std::fs::write(scenario.root.path().join("key"), "outside").expect("written");
    let script =
        format!("printf inside > key; cd ..; mv run moved; ln -s {} run", scenario.root.path().display());
    scenario.run(keeping(&["key"], &script)).await;
    assert_eq!(*scenario.exchange.stored.lock(), b"inside");
}

#[tokio::test]
async fn a_persistent_directory_yields_no_unreadable_file_and_no_old_report() {
    let scenario = Scenario::unprivileged();
    let directory = scenario.root.path().join("persistent");
    std::fs::create_dir(&directory).expect("made");
    std::fs::set_permissions(&directory, std::fs::Permissions::from_mode(0o755)).expect("set");
    for (name, mode) in [("closed", 0o040), ("open", 0o644), ("report.xml", 0o644)] {
        std::fs::write(directory.join(name), name).expect("written");
        std::fs::set_permissions(directory.join(name), std::fs::Permissions::from_mode(mode)).expect("set");
    }
    // File times are coarse, so wait until a new file is newer than the report.
    let modified =
        |name: &str| std::fs::metadata(directory.join(name)).and_then(|found| found.modified()).ok();
    while modified("clock") <= modified("report.xml").map(|at| at + Duration::from_millis(20)) {
        std::fs::write(directory.join("clock"), "x").expect("written");
    }
    let directory = Some(directory.display().to_string());
    let action =
        ProcessAction { directory, junit: Some("report.xml".into()), ..keeping(&["closed", "open"], ":") };
    let finished = scenario.run(action).await;
    assert_eq!(paths(&finished), ["open", crate::junit::RESULTS_PATH]);
    scenario.assert_reported("error: cannot keep `closed`: Permission denied");
    scenario.assert_reported("`report.xml`: the test report is older than this attempt");
}

/// A directory with `jwt.key`, `data/log` and `old`, of which the first two are private, on a host without a shell.
fn with_persistent_directory() -> (Scenario, std::path::PathBuf) {
    let mut scenario = Scenario::new();
    let directory = scenario.root.path().join("site");
    std::fs::create_dir_all(directory.join("data")).expect("created");
    for file in ["jwt.key", "data/log", "old"] {
        std::fs::write(directory.join(file), file).expect("written");
    }
    // File times advance in ticks of a few milliseconds.
    let changed_at = |file: &str| {
        std::fs::metadata(scenario.root.path().join(file)).and_then(|found| found.modified()).ok()
    };
    while changed_at("tick") <= changed_at("site/old") {
        std::fs::write(scenario.root.path().join("tick"), "").expect("written");
    }
    scenario.policy = ProcessPolicy::Listed(vec!["/usr/bin/touch".into()]);
    scenario.files.private = vec![directory.join("jwt.key"), directory.join("data")];
    (scenario, directory)
}

fn touching(directory: &std::path::Path, files: &[&str]) -> ProcessAction {
    let args = files.iter().map(ToString::to_string).collect();
    let directory = Some(directory.display().to_string());
    ProcessAction { args, directory, artifacts: vec!["**".into()], ..ProcessAction::new("/usr/bin/touch") }
}

#[tokio::test]
async fn a_persistent_directory_yields_only_what_the_attempt_wrote_unless_the_host_allows_more() {
    let (mut scenario, directory) = with_persistent_directory();
    assert_eq!(paths(&scenario.run(touching(&directory, &["new"])).await), ["new"]);
    scenario.assert_reported("skipped `old`: not written by this attempt");
    scenario.files.artifact_directories = vec![scenario.root.path().into()];
    assert_eq!(paths(&scenario.run(touching(&directory, &["new"])).await), ["new", "old"]);
    scenario.files.artifact_directories.clear();
    scenario.policy = ProcessPolicy::Listed(vec!["/usr/bin/touch".into(), "/bin/sh".into()]);
    assert_eq!(paths(&scenario.run(touching(&directory, &["new"])).await), ["new", "old"]);
}

#[tokio::test]
async fn the_hosts_own_files_are_never_kept() {
    let (mut scenario, directory) = with_persistent_directory();
    scenario.files.artifact_directories = vec![directory.clone()];
    std::fs::hard_link(directory.join("jwt.key"), directory.join("alias")).expect("linked");
    assert_eq!(paths(&scenario.run(touching(&directory, &["jwt.key", "data/log"])).await), ["old"]);
    std::os::unix::fs::symlink("data", directory.join("link")).expect("linked");
    let inside = scenario.run(touching(&directory.join("link"), &["log"])).await;
    assert!(paths(&inside).is_empty() && error_of(&inside).contains("the host's own keys"), "{inside:?}");
}

#[tokio::test]
async fn a_file_that_cannot_be_kept_fails_a_successful_program() {
    for (script, kept, error) in [
        (
            "truncate -s 600K a b; echo > c",
            2,
            "`b`: with its 614400 bytes, the attempt's artifacts exceed 1048576",
        ),
        ("touch $(seq 501)", 500, "too many files: an attempt keeps at most 500"),
        ("touch $(seq -f %0200g 400)", 231, "too many files"),
        ("touch a \"$(printf 'b\\nc')\"", 1, "`b\\nc`: a path must be UTF-8 without control characters"),
        ("echo > a-hunter22; echo > b", 1, "`a-***`: its name contains a secret"),
    ] {
        let finished = Scenario::new().run(keeping(&["*"], script)).await;
        assert!(error_of(&finished).contains(error), "{script}: {:?}", finished.end);
        assert_eq!(finished.artifacts.len(), kept, "{script}");
        assert!(escapement_domain::executions::artifact::fits(&finished.artifacts));
    }
}

#[tokio::test]
async fn a_file_with_a_secret_is_refused_and_the_others_are_kept() {
    // The secret crosses the border of the first chunk.
    let script = "printf one > a; truncate -s 262140 b; printf hunter22 >> b; printf two > c";
    let scenario = Scenario::new();
    let refused = scenario.run(keeping(&["a", "b", "c"], script)).await;
    let error = error_of(&refused);
    assert!(error.contains("`b`: it contains the secret `pw`"), "{error}");
    assert!(error.contains("`secrets_in_artifacts: [pw]`"), "{error}");
    assert_eq!(paths(&refused), ["a", "c"]);
    assert_eq!(*scenario.exchange.stored.lock(), b"onetwo");

    let mut declaring = keeping(&["a", "b", "c"], script);
    declaring.setup.change(|it| it.secrets_in_artifacts = vec!["pw".into()]);
    let kept = Scenario::new().run(declaring).await;
    assert_eq!((paths(&kept), &kept.end), (vec!["a", "b", "c"], &exit(0)));
}

#[tokio::test]
async fn nothing_is_listed_unless_it_was_stored() {
    let scenario = Scenario {
        exchange: MemoryExchange { is_full: true, ..MemoryExchange::default() },
        ..Scenario::new()
    };
    let finished = scenario.run(keeping(&["a"], "echo > a")).await;
    assert!(finished.artifacts.is_empty() && error_of(&finished).contains("cannot store the artifacts"));
}

#[tokio::test]
async fn a_steps_user_can_read_and_run_the_artifacts_of_earlier_steps() {
    let inputs = vec![("build/bin/tool", Ok("#!/bin/sh\ncat \"$1\"")), ("test/0/log", Ok("passed"))];
    let scenario = Scenario {
        exchange: MemoryExchange { inputs, ..MemoryExchange::default() },
        ..Scenario::unprivileged()
    };
    let script = "$ESCAPEMENT_ARTIFACTS/build/bin/tool $ESCAPEMENT_ARTIFACTS/test/0/log > copy";
    assert_eq!(scenario.run(keeping(&["copy"], script)).await.end, exit(0));
    assert_eq!(*scenario.exchange.stored.lock(), b"passed");
}

#[tokio::test]
async fn an_unavailable_artifact_fails_the_attempt_before_its_program_starts() {
    for (input, error) in [
        (("build/app", Err("it expired")), "the artifact `build/app` is unavailable: it expired"),
        (
            ("build/../../app", Ok("x")),
            "the artifact `build/../../app` is unavailable: its path is not valid",
        ),
    ] {
        let exchange = MemoryExchange { inputs: vec![input], ..MemoryExchange::default() };
        let scenario = Scenario { exchange, ..Scenario::new() };
        assert_eq!(error_of(&scenario.run(shell("echo started")).await), error);
        assert_eq!(scenario.output.of(OutputStream::Stdout), Vec::<String>::new());
    }
}

#[tokio::test]
async fn an_optional_artifact_that_is_unavailable_is_left_out_with_a_warning() {
    let inputs = vec![("optional/app", Err("it expired")), ("optional/log", Ok("passed"))];
    let exchange = MemoryExchange { inputs, ..MemoryExchange::default() };
    let scenario = Scenario { exchange, ..Scenario::new() };
    let script = "cd $ESCAPEMENT_ARTIFACTS/optional && [ ! -e app ] && [ -s log ]";
    assert_eq!(scenario.run(shell(script)).await.end, exit(0));
    scenario.assert_reported("warning: the artifact `optional/app` is unavailable and left out: it expired");
}
