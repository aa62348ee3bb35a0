//! How a host starts a built-in step. This test binary stands in for the step.

use std::io::Write as _;

use escapement_base::codec::Since;
use escapement_domain::tasks::script::{InterpreterSource, Script};
use tokio::signal::unix::{SignalKind, signal};

use super::*;
use crate::RUN_STEP;
use crate::file_rules::Sandbox;

/// Not a test. As a step, it lists which of `INPUT_PATHS` it can read, or exits with `INPUT_CODE` after a SIGTERM.
#[tokio::test]
async fn this_binary_as_step() {
    if !std::env::args().any(|argument| argument == RUN_STEP) {
        return;
    }
    let mut terminate = signal(SignalKind::terminate()).unwrap();
    for path in std::env::var("INPUT_PATHS").unwrap_or_default().split_whitespace() {
        writeln!(io::stderr(), "{}", std::fs::File::open(path).is_ok()).unwrap();
    }
    if let Ok(code) = std::env::var("INPUT_CODE") {
        writeln!(io::stderr(), "ready").unwrap();
        terminate.recv().await;
        std::process::exit(code.parse().unwrap());
    }
}

async fn run_step(rules: ProcessRules, input: (&str, &str)) -> (AttemptEnd, Vec<String>) {
    let mut action = ProcessAction::new(Script::BUILT_IN_PROGRAM);
    action.env.insert(input.0.into(), input.1.into());
    action.kill_grace = Some(Span::minutes(1));
    action.setup.change(|setup| {
        // The test harness takes the step's name for a filter.
        setup.script = Some(Script::new("this_binary_as_step", InterpreterSource::BuiltIn(Since)));
        setup.path = vec!["/opt/bin".into()];
    });

    let directory = tempfile::tempdir().unwrap();
    let launcher = LauncherCommand { arguments: AS_LAUNCHER.map(Into::into).into() };
    let executor = ProcessExecutor::new(rules, directory.path().join("work"), launcher, clock()).unwrap();
    let captured = Captured::new();
    let cancel = CancellationToken::new();
    let order = AttemptOrder { timeout: Span::minutes(1), ..order(Action::Process(action)) };

    let mut running = executor.run(order, captured.clone(), cancel.clone());
    loop {
        if let Ok(finished) = tokio::time::timeout(Duration::from_millis(10), &mut running).await {
            return (finished.end, captured.of(OutputStream::Stderr));
        }
        if captured.of(OutputStream::Stderr) == ["ready"] {
            cancel.cancel();
        }
    }
}

#[tokio::test]
async fn a_host_must_allow_bash_or_escapement() {
    for (listed, is_allowed) in [("/none/bash", true), ("/none/escapement", true), ("/bin/true", false)] {
        let (end, _) = run_step(rules(ProcessPolicy::Listed(vec![listed.into()])), ("A", "")).await;
        match end {
            AttemptEnd::Failed(failure) => assert!(!is_allowed && failure.class == FailureClass::NotAllowed),
            end => assert!(is_allowed && end == exit(0), "{listed}: {end:?}"),
        }
    }
}

#[tokio::test]
async fn an_empty_sandbox_lets_a_step_start_and_read_certificates_and_nothing_else() {
    let mut rules = rules(ProcessPolicy::Any);
    rules.files.sandbox = Some(Sandbox::default());
    if rules.files.check_enforceable().is_err() {
        return assert!(std::env::var_os("CI").is_none(), "Landlock is required in CI");
    }

    let (end, readable) = run_step(rules, ("INPUT_PATHS", "/etc/ssl/certs /etc/passwd /bin/sh")).await;
    assert_eq!(end, exit(0));
    assert_eq!(readable, [Path::new("/etc/ssl/certs").exists().to_string().as_str(), "false", "false"]);
}

#[tokio::test]
async fn a_step_that_completes_after_a_sigterm_has_succeeded() {
    assert_eq!(run_step(rules(ProcessPolicy::Any), ("INPUT_CODE", "0")).await.0, exit(0));
    assert_eq!(run_step(rules(ProcessPolicy::Any), ("INPUT_CODE", "1")).await.0, AttemptEnd::Cancelled);
}
