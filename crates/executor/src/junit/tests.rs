//! Reports as the common runners write them, hostile reports, and their effect on an attempt.

mod identity;
mod outcomes;

use escapement_actors::ports::{AttemptEnd, AttemptFailure};
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::executions::test_history::mark_as_cases;

use super::CaseStatus::{Failed, Flaky, Passed, Skipped};
use super::collector::Collector;
use super::{AttemptResults, CaseStatus, Evidence, Expectations, ReportReader, RetryItems, verdict};
use crate::failure;
use crate::mask::Mask;

const SUCCEEDED: AttemptEnd = AttemptEnd::Succeeded { result: None };

fn read_masked(report: impl AsRef<[u8]>, secrets: &[&str], has_succeeded: bool) -> AttemptResults {
    let mut collector = Collector::new(Mask::of(secrets.iter().copied()));
    collector.read("report.xml", report.as_ref());
    collector.finish(has_succeeded)
}

fn read(report: impl AsRef<[u8]>) -> AttemptResults {
    read_masked(report, &[], false)
}

fn suite(cases: &str) -> String {
    format!("<testsuite>{cases}</testsuite>")
}

fn statuses(results: &AttemptResults) -> Vec<(&str, CaseStatus)> {
    assert_eq!(results.problems, [""; 0]);
    results.cases.iter().map(|case| (case.full_name(), case.status)).collect()
}

fn message(results: &AttemptResults, index: usize) -> &str {
    results.cases[index].message.as_deref().unwrap_or_default()
}

fn exited(code: i32) -> AttemptEnd {
    failure(FailureClass::ExitCode(code), format!("exit code {code}")).into()
}

fn apply(
    results: &AttemptResults,
    end: AttemptEnd,
    items: RetryItems<'_>,
    note: &mut dyn FnMut(String),
) -> AttemptEnd {
    verdict::apply(results, end, items, &Expectations::default(), &Evidence::default(), note)
}

/// A report with a case for each `CLASS::NAME` or `NAME`. A leading `!` makes it fail, and a `-` skips it.
fn report(cases: &[&str]) -> String {
    let case = |text: &&str| {
        let child = match &text[..1] {
            "!" => "<failure/>",
            "-" => "<skipped/>",
            _ => "",
        };
        format!("<testcase name='{}'>{child}</testcase>", text.trim_start_matches(['!', '-']))
    };
    suite(&cases.iter().map(case).collect::<String>())
}

/// How an attempt with this report fails, if it does.
fn failure_of(
    report: &str,
    end: AttemptEnd,
    given: Option<&str>,
    expectations: &Expectations,
) -> Option<AttemptFailure> {
    let mut collector = Collector::new(Mask::default());
    collector.read("report.xml", report.as_bytes());
    let items = RetryItems { given, ..RetryItems::default() };
    match verdict::apply(&collector.finish(false), end, items, expectations, &Evidence::default(), &mut drop)
    {
        AttemptEnd::Failed(failure) => Some(failure),
        _ => None,
    }
}

fn judge(report: &str, end: AttemptEnd, items: RetryItems<'_>) -> (AttemptFailure, Vec<String>) {
    let mut notes = Vec::new();
    match apply(&read(report), end, items, &mut |note| notes.push(note)) {
        AttemptEnd::Failed(failure) => {
            let failed_items = failure.failed_items.map(|list| list.trim_end().into());
            (AttemptFailure { failed_items, ..failure }, notes)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn pytest_reports_a_failed_teardown_as_a_second_case() {
    let results = read(
        r#"<?xml version="1.0" encoding="utf-8"?><testsuites><testsuite name="pytest" tests="9">
        <testcase classname="shop" name="pay[a&lt;b]" time="0.023"><failure message="timed out&#10;assert 0">&gt; assert 0</failure></testcase>
        <testcase classname="shop" name="pay[a&lt;b]" time="0.001"><error message="failed on teardown"/></testcase>
        <testcase classname="shop" name="later"><skipped type="pytest.skip" message="not yet">shop.py:5: not yet</skipped></testcase>
        <testcase classname="shop.Cart" name="add"><properties><property name="a" value="b"/></properties></testcase>
        <testcase classname="" name="broken_module"><error message="collection failure"/></testcase>
        </testsuite></testsuites>"#,
    );
    let expected = [
        ("broken_module", Failed),
        ("shop.Cart::add", Passed),
        ("shop::later", Skipped),
        ("shop::pay[a<b]", Failed),
    ];
    assert_eq!(statuses(&results), expected);
    assert_eq!(message(&results, 2), "not yet");
    assert_eq!(message(&results, 3), "timed out\nassert 0\n\n> assert 0");
    assert_eq!(results.cases[3].duration_ms, Some(23));
}

#[test]
fn nextest_and_surefire_report_their_own_retries() {
    let results = read(suite(
        r#"<testcase name="a" classname="s"><flakyFailure message="panicked">panicked: first
             <system-out>noise</system-out></flakyFailure><system-out>noise</system-out></testcase>
           <testcase name="b" classname="s" time="1,234.5"><flakyError message="refused">
             <stackTrace><![CDATA[IOException: refused]]></stackTrace></flakyError></testcase>
           <testcase name="c" classname="s" time="0,25"><failure message="one"/><rerunFailure message="two">x</rerunFailure></testcase>"#,
    ));
    assert_eq!(statuses(&results), [("s::a", Flaky), ("s::b", Flaky), ("s::c", Failed)]);
    let messages = [0, 1, 2].map(|index| message(&results, index));
    assert_eq!(messages, ["panicked: first", "IOException: refused", "one"]);
    let durations: Vec<_> = results.cases.iter().map(|case| case.duration_ms).collect();
    assert_eq!(durations, [None, Some(1_234_500), Some(250)]);
}

#[test]
fn only_a_runners_own_reruns_are_merged() {
    let go = suite(
        r#"<properties><property name="go.version" value="go1.24"/></properties>
           <testcase classname="a/b" name="TestPay/card"><failure message="Failed" type="">pay_test.go:9: no</failure></testcase>
           <testcase classname="a/b" name="TestPay/card"></testcase>"#,
    );
    let results = read_masked(go, &[], true);
    assert_eq!(statuses(&results), [("a/b::TestPay/card", Flaky)]);
    assert_eq!(message(&results, 0), "pay_test.go:9: no");
    let jest = suite(
        r#"<testcase classname="cart adds" name="cart adds"><failure>Error: x</failure></testcase>
           <testcase classname="cart adds" name="cart adds"/>"#,
    );
    assert_eq!(statuses(&read_masked(jest, &[], true)), [("cart adds", Failed), ("cart adds (2)", Passed)]);
    let gradle = "<testsuite name='a.B' hostname='h'><testcase classname='a.B' name='x'><failure/></testcase>\
        <testcase classname='a.B' name='x'/><testcase classname='a.B' name='y'/><testcase classname='a.B' name='y'/></testsuite>";
    let results = read_masked(gradle, &[], true);
    assert_eq!(statuses(&results), [("a.B::x", Flaky), ("a.B::y", Passed), ("a.B::y (2)", Passed)]);
    assert!(matches!(&results.warnings[..], [only] if only.contains("reruns")), "{results:?}");
}

#[test]
fn equal_names_in_different_suites_are_different_cases_with_one_retry_item() {
    let case = |suite, child| {
        format!(
            "<testsuite name='{suite}'><testcase classname='test' name='a'>{child}</testcase></testsuite>"
        )
    };
    let report = format!(
        "<testsuites>{}{}{}</testsuites>",
        case("in", ""),
        case("up", "<failure/>"),
        case("out", "<error/>")
    );
    assert_eq!(statuses(&read(&report)), [("in > a", Passed), ("out > a", Failed), ("up > a", Failed)]);
    let (ended, _) = judge(&report, SUCCEEDED, RetryItems::default());
    assert_eq!(ended.error, "exit code 0, but 2 of 3 test cases failed: out > a, up > a");
    assert_eq!(ended.failed_items.as_deref(), Some(r#"["test::a"]"#));
}

#[test]
fn cases_that_are_disabled_expected_to_fail_or_unnamed_do_not_fail_a_report() {
    let results = read(suite(
        "<testcase name='a' status='disabled'/><testcase name='b' status='notrun'><skipped message='absent'/></testcase>\
         <testcase name='c'><skipped type='todo'/><failure/></testcase><testcase name='d'><failure/><skipped type='todo'/></testcase>\
         <testcase classname=' ' name=' '/><testcase name='e' status='run'/>",
    ));
    let expected = [
        ("(unnamed)", Passed),
        ("a", Skipped),
        ("b", Skipped),
        ("c", Skipped),
        ("d", Skipped),
        ("e", Passed),
    ];
    assert_eq!(statuses(&results), expected);
    assert_eq!(message(&results, 2), "absent");
}

#[test]
fn a_declared_total_that_differs_is_reported_and_fails_nothing() {
    let nested = "<testsuite name='a' tests='1'><testsuite tests='2'><testcase name='x'/><testcase name='y'/></testsuite></testsuite>";
    assert_eq!(read(format!("<testsuites tests='2'>{nested}</testsuites>")).warnings, [""; 0]);
    let (results, mut notes) = (read(format!("<testsuites tests='3'>{nested}</testsuites>")), Vec::new());
    assert_eq!(apply(&results, SUCCEEDED, RetryItems::default(), &mut |note| notes.push(note)), SUCCEEDED);
    assert_eq!(notes[0], "junit: report.xml: the report declares 3 test cases, but lists 2");
    let hidden = read("<testsuite tests='1' errors='0' failures='1'><testcase name='x'/></testsuite>");
    assert_eq!(hidden.warnings, ["report.xml: the report declares a failure, but lists none"]);
}

#[test]
fn other_encodings_are_decoded() {
    let report = |label: &str| {
        format!(r#"<?xml version="1.0" encoding="{label}"?>{}"#, suite("<testcase name='größe'/>"))
    };
    let utf16 = |mark: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
        format!("{mark}{}", report("UTF-16")).encode_utf16().flat_map(bytes).collect()
    };
    for bytes in [
        encoding_rs::WINDOWS_1252.encode(&report("ISO-8859-1")).0.into_owned(),
        format!("\u{feff}{}", report("UTF-8")).into_bytes(),
        report("UTF-16").into_bytes(),
        utf16("\u{feff}", u16::to_le_bytes),
        utf16("\u{feff}", u16::to_be_bytes),
        utf16("", u16::to_le_bytes),
        utf16("", u16::to_be_bytes),
    ] {
        assert_eq!(statuses(&read(&bytes)), [("größe", Passed)], "{bytes:?}");
    }
    let invalid = read(
        b"<testsuite><testcase name='a\xff'><failure>\x1b[31m R&D &nbsp;</failure></testcase></testsuite>",
    );
    assert_eq!(statuses(&invalid), [("a\u{fffd}", Failed)]);
    assert_eq!(message(&invalid, 0), "\u{1b}[31m R&D &nbsp;");
}

#[test]
fn a_broken_report_is_a_problem_that_names_the_file() {
    let entities = r#"<!DOCTYPE x [<!ENTITY a "aaaa"><!ENTITY b "&a;&a;">]><testsuite><testcase name="&b;"/></testsuite>"#;
    for (report, expected) in [
        ("", "empty"),
        ("3 passed", "not XML"),
        ("<html/>", "not JUnit XML"),
        ("<testsuite><testcase name='a'></testsuite>", "invalid XML"),
        ("<?xml version='1.0' encoding='EBCDIC'?><testsuite/>", "`EBCDIC` is not supported"),
        (entities, "entities"),
        (&"<testsuite>".repeat(100), "nested"),
    ] {
        let results = read(report);
        assert!(results.cases.is_empty(), "{report}");
        let [problem] = &results.problems[..] else { panic!("{report}: {results:?}") };
        assert!(problem.starts_with("cannot read report.xml: ") && problem.contains(expected), "{problem}");
    }
    let truncated = read("<testsuite><testcase name='a'/>");
    assert_eq!((truncated.cases.len(), truncated.problems.len()), (1, 1));
}

#[test]
fn secrets_are_masked_before_anything_is_truncated() {
    let secret = "p&ss<word>-0123456789";
    let escaped = "p&amp;ss&lt;word&#62;-0123456789";
    let long = "x".repeat(1_990);
    let report = suite(&format!(
        r#"<testcase name="login[{escaped}]"><failure message="bad {escaped}"><![CDATA[{secret}]]></failure></testcase>
           <testcase name="z"><failure>{long}{escaped}{long}</failure></testcase>"#
    ));
    let results = read_masked(report, &[secret], false);
    assert_eq!(statuses(&results), [("login[***]", Failed), ("z", Failed)]);
    assert_eq!(message(&results, 0), "bad ***\n\n***");
    assert!(message(&results, 1).ends_with("x***xxxx…"), "{}", message(&results, 1));
}

#[test]
fn long_names_stay_distinct_and_messages_are_bounded() {
    let (name, text) = ("n".repeat(1_100), "t".repeat(2_500));
    let case = |index| format!("<testcase name='{name}{index}'><failure>{text}</failure></testcase>");
    let results = read(suite(&(0..600).map(case).collect::<String>()));
    assert_eq!(statuses(&results).len(), 600);
    assert!(results.cases.iter().all(|case| case.name.len() <= 1_000));
    assert_eq!((0..600).filter(|index| message(&results, *index).len() == 2_000).count(), 525);
    assert_eq!((0..600).filter(|index| (1..=400).contains(&message(&results, *index).len())).count(), 75);
}

#[test]
fn failed_cases_fail_the_attempt_and_feed_its_retry() {
    let report = suite("<testcase classname='c' name='a'><failure/></testcase><testcase name='b'/>");
    let (ended, notes) = judge(&report, exited(1), RetryItems::default());
    assert_eq!(ended.error, "exit code 1; 1 of 2 test cases failed: c::a");
    assert_eq!(
        (ended.class, ended.failed_items.as_deref()),
        (FailureClass::ExitCode(1), Some(r#"["c::a"]"#))
    );
    assert_eq!(notes, ["junit: 1 passed, 1 failed, 0 skipped"]);

    let (ended, _) = judge(&report, SUCCEEDED, RetryItems::default());
    assert_eq!(ended.error, "exit code 0, but 1 of 2 test cases failed: c::a");
    assert_eq!((ended.class, ended.failed_items.as_deref()), (FailureClass::Other, Some(r#"["c::a"]"#)));

    let own = RetryItems { given: None, are_named_by_engine: true, ..RetryItems::default() };
    assert_eq!(judge(&report, exited(1), own).0.failed_items, None);
}

#[test]
fn incomplete_results_never_narrow_a_retry() {
    let failed = "<testcase name='a'><failure/></testcase>";
    let items = |report: &str, end| judge(report, end, RetryItems::default()).0.failed_items;
    assert_eq!(items(&format!("<testsuite>{failed}"), exited(1)), None);
    assert_eq!(items(&suite(failed), failure(FailureClass::Signal(9), "killed").into()), None);
    let many: String =
        (0..2_000).map(|index| format!("<testcase name='case {index}'><error/></testcase>")).collect();
    let (ended, notes) = judge(&suite(&many), exited(1), RetryItems::default());
    assert_eq!(ended.failed_items.as_deref(), Some("[]"));
    assert!(notes[1].contains("repeats all cases"), "{notes:?}");
}

#[test]
fn a_case_that_was_not_repeated_stays_in_the_retry() {
    let report = suite("<testcase name='a'><failure/></testcase><testcase name='b'/>");
    let items = |given| {
        let given = RetryItems { given: Some(given), ..RetryItems::default() };
        judge(&report, exited(1), given).0.failed_items.unwrap_or_default()
    };
    assert_eq!(items(r#"["a","b","c"]"#), r#"["a","c"]"#);
    assert_eq!(items(r#"["another notation"]"#), r#"["a"]"#);
    let given = RetryItems { given: Some(r#"["a","m","skipped"]"#), ..RetryItems::default() };
    let report = suite(
        "<testcase name='a'/><testcase classname='m' name='x'/><testcase name='skipped'><skipped/></testcase>",
    );
    let (ended, _) = judge(&report, SUCCEEDED, given);
    assert_eq!(ended.error, "exit code 0, but failed test cases did not run again: skipped");
    assert_eq!(ended.failed_items.as_deref(), Some(r#"["skipped"]"#));
}

#[test]
fn a_retry_that_runs_no_case_fails_and_keeps_its_items() {
    let retry = |given| RetryItems { given, ..RetryItems::default() };
    for report in [suite(""), suite("<testcase name='a'><skipped/></testcase>")] {
        let (ended, _) = judge(&report, SUCCEEDED, retry(Some(r#"["a"]"#)));
        assert_eq!(ended.error, "exit code 0, but the retry ran no test case");
        assert!(ended.failed_items.is_none_or(|items| items == r#"["a"]"#));
    }
    for given in [None, Some("[]")] {
        let (ended, _) = judge(&suite(""), SUCCEEDED, retry(given));
        assert_eq!(ended.error, "exit code 0, but the report has no test case");
    }
    // A retry after a collection error, whose name no later report has.
    let report = read(suite("<testcase name='a'/>"));
    assert_eq!(apply(&report, SUCCEEDED, retry(Some(r#"["module"]"#)), &mut |_| {}), SUCCEEDED);
}

#[test]
fn a_retry_must_report_the_failed_cases_but_not_the_items_of_an_engine() {
    let (first, second) =
        (suite("<testcase name='b'><failure/></testcase>"), suite("<testcase name='m.Db'/>"));
    let retry = |given| {
        let items = RetryItems { given: Some(given), ..RetryItems::default() };
        apply(&read(&second), SUCCEEDED, items, &mut |_| {})
    };
    let AttemptEnd::Failed(failed) = apply(&read(first), exited(1), RetryItems::default(), &mut |_| {})
    else {
        panic!("it succeeded");
    };
    let cases = failed.failed_items.expect("items");
    assert!(
        matches!(retry(&cases), AttemptEnd::Failed(ended) if ended.error.ends_with("did not run again: b"))
    );
    let placeholders = mark_as_cases(r#"["m", "test::/srv/a.test.js", "Db::initializationError"]"#);
    assert_eq!([retry(r#"["b"]"#), retry(&placeholders)], [SUCCEEDED; 2]);
}

#[test]
fn a_failure_outside_any_case_is_a_failed_case_that_does_not_narrow_the_retry() {
    let report = "<testsuites><testsuite name='db'><error message='setup'>refused</error>\
        <testcase name='a'/></testsuite><failure/></testsuites>";
    let results = read(report);
    assert_eq!(statuses(&results), [("(suite)", Failed), ("db > a", Passed), ("db::(suite)", Failed)]);
    assert_eq!(message(&results, 2), "setup\n\nrefused");
    let (ended, _) = judge(report, SUCCEEDED, RetryItems::default());
    assert_eq!(ended.error, "exit code 0, but 2 of 3 test cases failed: (suite), db::(suite)");
    assert_eq!(ended.failed_items.as_deref(), Some("[]"));
}

#[tokio::test]
async fn reports_arrive_in_chunks_and_a_broken_one_does_not_hide_the_next() {
    let mut reader = ReportReader::new(String::new(), Mask::default());
    let broken = format!("<html>{}</html>", " ".repeat(20_000));
    for (path, report) in [
        ("a.xml", suite("<testcase name='é'/>")),
        ("b.xml", broken),
        ("c.xml", suite("<testcase name='c'/>")),
    ] {
        reader.begin(path).await;
        for chunk in report.as_bytes().chunks(7).chain([&[][..]]) {
            reader.write(chunk.to_vec().into()).await;
        }
    }
    let mut end = SUCCEEDED;
    let results: AttemptResults = serde_json::from_slice(
        &reader.finish(&mut end, RetryItems::default(), &Expectations::default(), None, drop).await,
    )
    .expect("JSON");
    assert_eq!(results.cases.iter().map(|case| &*case.name).collect::<Vec<_>>(), ["c", "é"]);
    assert!(
        matches!(end, AttemptEnd::Failed(ended) if ended.error.starts_with("exit code 0, but cannot read b.xml"))
    );
}
