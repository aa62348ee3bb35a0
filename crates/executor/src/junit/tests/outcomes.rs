//! The outcome of an attempt with quarantined cases, without cases, or after an early stop.

use super::*;
use crate::junit::{Observed, Selection};

fn end_with(cases: &[&str], end: AttemptEnd, evidence: &Evidence) -> AttemptEnd {
    verdict::apply(
        &read(report(cases)),
        end,
        RetryItems::default(),
        &Expectations::default(),
        evidence,
        &mut drop,
    )
}

#[test]
fn a_quarantined_case_that_runs_and_fails_fails_the_attempt_and_the_error_names_the_remedy() {
    let expectations = Expectations { quarantined: vec!["c::q".into()], ..Expectations::default() };
    for end in [exited(1), SUCCEEDED] {
        for (cases, is_named) in [(["!c::q", "c::z"], true), (["c::q", "!c::z"], false)] {
            let error =
                failure_of(&report(&cases), end.clone(), None, &expectations).expect("a failure").error;
            assert_eq!(error.contains("tests quarantined --for"), is_named, "{error}");
        }
    }
}

#[test]
fn a_report_without_a_case_fails() {
    let failure = failure_of(&report(&[]), SUCCEEDED, None, &Expectations::default()).expect("a failure");
    assert_eq!(failure.error, "exit code 0, but the report has no test case");
    assert_eq!(end_with(&["-c::a"], SUCCEEDED, &Evidence::default()), SUCCEEDED);
}

#[test]
fn a_report_may_be_empty_if_the_cases_run_elsewhere_but_the_exit_code_stands() {
    let changes: [fn(&mut Evidence); 3] = [
        |it| it.observed.is_idle = true,
        |it| it.observed.selection = Some(Selection::OnlyQuarantined),
        |it| it.coverage.has_other_cases = true,
    ];
    for change in changes {
        let mut evidence = Evidence::default();
        change(&mut evidence);
        assert_eq!(end_with(&[], SUCCEEDED, &evidence), SUCCEEDED);
        assert_eq!(end_with(&[], exited(5), &evidence), exited(5));
    }
}

#[test]
fn the_retry_of_a_runner_that_has_stopped_early_repeats_all_cases() {
    for (command, line, expected) in [
        ("pytest", "!!! stopping after 1 failures !!!", "[]"),
        ("ls | xargs node_modules/.bin/mocha --bail --reporter xunit", "", "[]"),
        ("python -m xmlrunner discover \\\n  -f", "", "[]"),
        ("npm test", "> mocha -b test", "[]"),
        ("cut -f 1 names | xargs python -m xmlrunner -b", "", r#"["c::a"]"#),
        ("cargo nextest run --no-fail-fast", "", r#"["c::a"]"#),
        ("pytest", r#">       assert parse("--bail")"#, r#"["c::a"]"#),
    ] {
        let mut observed = Observed::default();
        observed.read_command(command);
        observed.read_line(line);

        let end = end_with(&["!c::a"], exited(1), &Evidence { observed, ..Evidence::default() });
        let AttemptEnd::Failed(failed) = end else { panic!("{command}") };
        assert_eq!(failed.failed_items, Some(mark_as_cases(expected)), "{command}");
    }
}

#[test]
fn the_retry_after_an_early_stop_must_not_select_its_cases() {
    let expectations =
        Expectations { earlier: read(report(&["c::a", "!c::b"])).cases, ..Expectations::default() };
    for (given, cases, fails) in [
        ("[]", &["c::b"][..], true),
        ("[]", &["c::a", "c::b"], false),
        ("[]", &["c::b", "c::z"], false),
        (r#"["c::b"]"#, &["c::b"], false),
    ] {
        let failure = failure_of(&report(cases), SUCCEEDED, Some(&mark_as_cases(given)), &expectations);
        assert_eq!(failure.is_some(), fails, "{given} {cases:?}");
    }
}
