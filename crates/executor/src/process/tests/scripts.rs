//! Scripts under real interpreters.

use escapement_domain::dependencies::rules::chains::AttemptValues;
use escapement_domain::tasks::script::{InterpreterSource, Script};

use super::artifacts::Scenario;
use super::*;

async fn run_script(text: &str) -> (AttemptEnd, Vec<String>) {
    run_with(&[], text).await
}

/// `options` are those that the definition has for Bash.
async fn run_with(options: &[&str], text: &str) -> (AttemptEnd, Vec<String>) {
    let args = options.iter().map(|option| (*option).to_owned()).collect();
    let mut action = Action::Process(ProcessAction { args, ..ProcessAction::new("bash") });
    action.change_setup(|setup| setup.script = Some(Script::new(text, InterpreterSource::Default)));
    run_action(action).await
}

async fn run_action(action: Action) -> (AttemptEnd, Vec<String>) {
    let document = r#"{"parameters":{"a-b":"x; $y\n","none":null},"matrix":{"n":[7]}}"#.into();
    let values = Some(Arc::new(AttemptValues { document, parameters: [].into() }));
    let directory = tempfile::tempdir().unwrap();
    let captured = Captured::new();
    let order = AttemptOrder { values, ..order(action) };
    let finished = executor(directory.path(), ProcessPolicy::Any)
        .run(order, captured.clone(), CancellationToken::new())
        .await;
    (finished.end, captured.of(OutputStream::Stdout))
}

#[tokio::test]
async fn a_script_stops_at_its_first_failure_and_names_the_line() {
    for (text, error) in [
        ("# a comment\nfalse | cat\necho on", "exit code 1 in line 2 of the script"),
        ("f() {\n  (exit 3)\n}\nf\necho on", "exit code 3 in line 2 of the script"),
        ("x=$(false; true)\nset +e\nfalse\nexit 4", "exit code 4"),
    ] {
        let (end, stdout) = run_script(text).await;
        assert!(matches!(&end, AttemptEnd::Failed(failure) if failure.error == error), "{text}: {end:?}");
        assert_eq!(stdout, [""; 0], "{text}");
    }
}

#[tokio::test]
async fn an_unset_variable_and_a_failure_in_a_substitution_stop_a_script_unless_it_was_stored_earlier() {
    for text in ["echo \"/srv/$CUSTOMER\"", "name=$(false; echo a)\necho \"$name\""] {
        let (end, stdout) = run_with(&Script::DEFAULT_INTERPRETER[1..], text).await;
        assert!(matches!(end, AttemptEnd::Failed(_)) && stdout.is_empty(), "{text}: {end:?}");
        let result = Some(r#"{"exit_code":0}"#.into());
        assert_eq!(run_script(text).await.0, AttemptEnd::Succeeded { result }, "{text}");
    }
}

#[tokio::test]
async fn a_script_gets_values_as_variables_and_returns_lines() {
    let text = r#"[ "$PARAM_A_B" = $'x; $y\n' ]
                  echo "n=$MATRIX_N" >> "$ESCAPEMENT_RESULT_FILE"
                  echo "none=${PARAM_NONE?}" >> "$ESCAPEMENT_RESULT_FILE""#;
    let result = Some(r#"{"n":[7],"none":""}"#.into());
    assert_eq!(run_script(text).await.0, AttemptEnd::Succeeded { result });

    let (end, _) = run_script(r#"echo done > "$ESCAPEMENT_RESULT_FILE""#).await;
    assert!(matches!(&end, AttemptEnd::Failed(failure) if failure.error.contains("result")), "{end:?}");
}

#[tokio::test]
async fn the_hosts_path_leads_to_the_interpreter_and_the_tasks_own_replaces_it() {
    let tools = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("/bin/sh", tools.path().join("sh")).unwrap();
    let tools = tools.path().to_str().unwrap();

    for (own_path, expected) in [
        (None, [format!("{tools}:/bin:/usr/local/bin:/usr/bin"), format!("{tools}/sh")]),
        (Some("/bin:/usr/bin"), ["/bin:/usr/bin".into(), "/bin/sh".into()]),
    ] {
        let text = r"echo $PATH; tr '\0' '\n' < /proc/$$/cmdline | head -n 1";
        let mut action = Action::Process(ProcessAction::new("sh"));
        action.change_setup(|setup| setup.script = Some(Script::new(text, InterpreterSource::Field)));
        let Action::Process(mut action) = action else { unreachable!() };
        action.env.extend(own_path.map(|path| ("PATH".into(), path.into())));

        let mut scenario = Scenario::new();
        scenario.files.path = vec![tools.into(), "/bin".into()];
        scenario.run(action).await;
        assert_eq!(scenario.output.of(OutputStream::Stdout), expected);
    }
}

#[test]
fn an_unusable_directory_of_the_path_gets_a_warning() {
    for (directory, problem) in [("/nowhere", "No such"), ("/bin/sh", "not a directory"), ("/bin", "`read`")]
    {
        let sandbox = Some(crate::Sandbox::default());
        let files = crate::FileRules { path: vec![directory.into()], sandbox, ..Default::default() };
        assert!(files.warnings().last().is_some_and(|warning| warning.contains(problem)), "{directory}");
    }
}

#[tokio::test]
async fn a_script_has_a_private_directory_and_the_path_of_a_development_node() {
    let (_, stdout) = run_script(r#"stat -c %a "$ESCAPEMENT_TEMP_DIR"; echo "$PATH""#).await;
    assert_eq!(stdout[0], "700");
    let inherited = std::env::var("PATH").unwrap();
    assert!(inherited.split(':').all(|path| !path.starts_with('/') || stdout[1].contains(path)));
}

async fn run_for_stdout(text: &str) -> (AttemptEnd, Vec<String>) {
    let mut action = Action::Process(ProcessAction::new("bash"));
    action.change_setup(|setup| {
        setup.script = Some(Script::new(text, InterpreterSource::Default));
        setup.has_stdout_result = true;
    });
    run_action(action).await
}

#[tokio::test]
async fn standard_output_can_be_the_result() {
    for (text, result) in [
        ("echo 1234567; echo warning >&2", r#""1234567""#),
        ("echo null", r#""null""#),
        (r#"echo '"q"'"#, r#""\"q\"""#),
        ("echo 1.10", r#""1.10""#),
        (r"printf ' a=1\n\nb\n\n'", r#"" a=1\n\nb""#),
        (r#"printf ' {\n "a": [1, 2]\n}\n'"#, r#"{"a":[1,2]}"#),
        ("echo '[info] done'", r#""[info] done""#),
        (r#"echo 7 > "$ESCAPEMENT_RESULT_FILE""#, r#""""#),
    ] {
        assert_eq!(
            run_for_stdout(text).await.0,
            AttemptEnd::Succeeded { result: Some(result.into()) },
            "{text}"
        );
    }
    assert_eq!(run_for_stdout("echo 7").await.1, ["7"]);
}

#[tokio::test]
async fn output_that_cannot_be_the_result_fails_the_attempt() {
    for (text, error) in [
        ("printf %020000d 7", "the limit is"),
        ("printf %0900000d 7", "the limit is"),
        (r"printf '\xff'", "not UTF-8"),
        ("echo 7; exit 3", "exit code 3"),
    ] {
        let (end, _) = run_for_stdout(text).await;
        let AttemptEnd::Failed(failure) = &end else { panic!("{text}: {end:?}") };
        assert!(failure.error.contains(error) && failure.result.as_deref() != Some("7"), "{text}: {end:?}");
    }
}

#[tokio::test]
async fn python_imports_from_its_directory() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("helper.py"), "ANSWER = 42\n").unwrap();
    let directory = Some(folder.path().display().to_string());
    let mut action = Action::Process(ProcessAction { directory, ..ProcessAction::new("python3") });
    let script = Script::new("import helper\nprint(helper.ANSWER)", InterpreterSource::Field);
    action.change_setup(|setup| setup.script = Some(script));
    assert_eq!(run_action(action).await.1, ["42"]);
}
