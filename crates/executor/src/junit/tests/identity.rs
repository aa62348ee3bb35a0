//! A case keeps its identity between attempts, and a hook is distinguished from a case.

use super::super::projects_of;
use super::*;

/// Whether a retry that exits with 0 succeeds after the first report.
fn is_settled(first: &str, second: &str) -> bool {
    let items = failure_of(first, exited(1), None, &Expectations::default()).expect("a failure").failed_items;
    let expectations = Expectations { earlier: read(first).cases, ..Expectations::default() };
    failure_of(second, SUCCEEDED, items.as_deref(), &expectations).is_none()
}

#[test]
fn a_failed_hook_is_settled_only_by_a_retry_that_runs_its_cases() {
    for hook in [
        r#"!m.Ferry::"before each" hook: lower the ramp for "sails""#,
        r#"!"after all" hook in "Ferry"::Ferry "after all" hook in "Ferry""#,
        r#"!m.Ferry::"before all" hook for "a skipped test""#,
        "!setUpClass (m.Ferry)",
        "!m.Ferry::initializationError",
        "!m.Ferry",
        "!m.Ferry::sails (knots=3)",
        "!m.Ferry::a hook of an unknown runner",
    ] {
        let first = report(&["Bus::stops", hook]);
        assert!(is_settled(&first, &report(&["Bus::stops", "m.Ferry::sails"])), "{hook}");
        for second in
            [&[][..], &["Bus::stops"], &["Bus::stops", "-m.Ferry::sails"], &["Bus::stops", "Bus::new"]]
        {
            assert!(!is_settled(&first, &report(second)), "{hook}: {second:?}");
        }
    }
}

#[test]
fn failures_that_are_too_many_to_name_must_still_run_again() {
    let names: Vec<String> = (0..300).map(|index| format!("!c::{index:070}")).collect();
    let from = |start: usize| report(&names.iter().map(|name| &name[start..]).collect::<Vec<_>>());

    assert!(is_settled(&from(0), &from(1)));
    assert!(!is_settled(&from(0), &report(&[])));
    assert!(!is_settled(&from(0), &report(&["c::other"])));
}

#[test]
fn a_test_is_not_taken_for_a_hook() {
    for (first, second) in [
        (&["c::a", "!c::loads app.js"][..], &["c::a"][..]),
        (&["c::a", "!c::b"], &["c::d", "c::e"]),
        (&["c::a", "!c::b"], &["c::a", "-c::b", "c::d"]),
        (&["!c::b"], &["c::d"]),
        (&["c::a", "!c::b"], &["c::a", "c::d"]),
        (&["c::a", "!c::a (2)"], &["c::a"]),
        (&["!setUpClass (c)", "!d::b"], &["c::a"]),
    ] {
        assert!(!is_settled(&report(first), &report(second)), "{first:?}, {second:?}");
    }
}

#[test]
fn a_playwright_case_is_named_after_its_project_but_no_case_after_its_host() {
    let file = |attributes: &str, child: &str| {
        format!(
            "<testsuite name='a.ts' {attributes}><testcase classname='a.ts' name='x'>{child}</testcase></testsuite>"
        )
    };
    let all = |files: &[String]| format!("<testsuites>{}</testsuites>", files.concat());
    let first = all(&[file("hostname='tv' time='1' errors='0'", ""), file("hostname='phone'", "<failure/>")]);
    assert_eq!(statuses(&read(&first)), [("[phone] > a.ts::x", Failed), ("[tv] > a.ts::x", Passed)]);
    assert!(is_settled(&first, &all(&[file("hostname='phone'", "")])));
    assert!(!is_settled(&first, &all(&[file("hostname='tv'", "")])));

    let stored = read(&first).stored(vec!["tv".into(), "phone".into()], &[]);
    assert_eq!(projects_of(&stored), ["tv", "phone"]);
    assert_eq!(serde_json::from_slice::<AttemptResults>(&stored).expect("JSON"), read(&first));

    let vitest = all(&[file("hostname='ci-7' errors='0' time='1'", "")]);
    assert_eq!(statuses(&read(vitest)), [("a.ts::x", Passed)]);
}

#[test]
fn the_time_of_a_run_is_no_part_of_a_name() {
    for (suite, class, expected) in [
        ("m.C-20251104231500", "m.C", "m.C::x"),
        ("nightly 2025-11-04T23:15:00.5Z", "m.C", "nightly > m.C::x"),
        ("m.C_1762298100123", "m.C", "m.C::x"),
        ("api-2025-11-04", "m.C", "api-2025-11-04 > m.C::x"),
        ("parses 2025-11-04 23:15:00", "test", "parses 2025-11-04 23:15:00 > x"),
    ] {
        let results =
            read(format!("<testsuite name='{suite}'><testcase classname='{class}' name='x'/></testsuite>"));
        assert_eq!(statuses(&results), [(expected, Passed)]);
    }
}

#[test]
fn the_last_entry_of_a_pytest_rerun_decides() {
    let pytest = |tests: usize, cases| {
        let report =
            report(cases).replace("<testsuite>", &format!("<testsuite name='pytest' tests='{tests}'>"));
        read_masked(report, &[], true)
    };
    assert_eq!(statuses(&pytest(2, &["a", "a", "a", "b", "!b"])), [("a", Flaky), ("b", Failed)]);
    assert_eq!(statuses(&pytest(2, &["a", "a"])), [("a", Passed)]);
}

#[test]
fn a_jest_todo_is_skipped_and_a_wrong_guess_does_not_fail_a_retry() {
    let jest = |time: &str| {
        format!(
            "<testsuites name='jest tests' tests='1'><testsuite tests='1'><testcase name='a' time='0'/>\
             <testcase name='b' time='{time}'/></testsuite></testsuites>"
        )
    };
    let results = read(jest("0.002"));
    assert_eq!(statuses(&results), [("a", Skipped), ("b", Passed)]);
    assert_eq!(results.warnings, [""; 0]);
    assert!(message(&read(jest("0")), 1).contains("may be a instead"));
    assert!(is_settled(&report(&["-a", "!b"]), &jest("0")));
}

#[test]
fn a_retry_without_items_must_repeat_the_failed_cases() {
    let expectations = Expectations { earlier: read(report(&["a", "!b"])).cases, ..Expectations::default() };
    assert!(failure_of(&report(&["a", "-b"]), SUCCEEDED, None, &expectations).is_some());
    assert_eq!(failure_of(&report(&["a", "b"]), SUCCEEDED, None, &expectations), None);
}

#[test]
fn a_case_may_skip_itself_only_after_a_failure_of_its_setup() {
    let in_setup = |cases| report(cases).replace("<failure/>", "<error>line 3, in setUp\nOSError</error>");
    let skipped = report(&["-b"]).replace("<skipped/>", "<skipped message='Windows only'/>");
    assert!(is_settled(&in_setup(&["a", "!b"]), &skipped));
    assert!(!is_settled(&in_setup(&["a", "!b"]), &report(&["a", "-b"])));
    assert!(!is_settled(&in_setup(&["!b"]), &skipped));
    assert!(!is_settled(&report(&["a", "!b"]), &skipped));
}

#[test]
fn an_interruption_is_no_case_and_a_bare_assert_is_its_own_message() {
    let results = read(
        "<testsuite name='pytest' tests='2'><testcase name='a'><failure message='assert 0'>> def a(): assert 0</failure></testcase>\
         <testcase name='b'><failure>Traceback (most recent call last):\n  assert paid\nAssertionError</failure></testcase>\
         <testcase time='0'/></testsuite>",
    );
    assert_eq!(statuses(&results), [("a", Failed), ("b", Failed)]);
    assert_eq!(results.warnings, [""; 0]);
    assert!(message(&results, 0).starts_with("assert 0\n"));
    assert!(message(&results, 1).starts_with("AssertionError: assert paid\n"));
}
