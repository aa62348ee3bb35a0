//! Scripts under real interpreters.

use escapement_domain::replica::chains::AttemptValues;
use escapement_domain::task::script::{InterpreterSource, Script};

use super::*;

async fn run_script(text: &str) -> (AttemptEnd, Vec<String>) {
    let mut action = Action::Process(ProcessAction::new("bash"));
    action
        .change_extension(|extension| extension.script = Some(Script::new(text, InterpreterSource::Default)));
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
async fn a_script_gets_values_as_variables_and_returns_lines() {
    let text = r#"[ "$PARAM_A_B" = $'x; $y\n' ]
                  echo "n=$MATRIX_N" >> "$ESCAPEMENT_RESULT_FILE"
                  echo "none=${PARAM_NONE?}" >> "$ESCAPEMENT_RESULT_FILE""#;
    let result = Some(r#"{"n":[7],"none":""}"#.into());
    assert_eq!(run_script(text).await.0, AttemptEnd::Succeeded { result });

    let (end, _) = run_script(r#"echo done > "$ESCAPEMENT_RESULT_FILE""#).await;
    assert!(matches!(&end, AttemptEnd::Failed(failure) if failure.error.contains("result")), "{end:?}");
}
