//! The trend over several nights: shards, retries, commits, exclusions and causes.

use escapement_domain::executions::test_exemption::Exemptions;

use super::super::history::RunDetails;
use super::super::remarks::annotate;
use super::super::service::runs_of;
use super::super::summaries::News;
use super::super::trend::Window;
use super::*;
use crate::context::read_models::ExecutionQuery;

/// Records a run with the commit `cRUN`. Each item has its axes and one letter for each case, a capital if it fails.
/// An item without cases has crashed, and `_` is a skipped case.
fn night(history: &mut History, run: u8, items: &[(&str, &str)]) {
    let id = ExecutionId(run.into());
    let scheduled_at = Timestamp(run.into());
    let mut tests = ExecutionTests::default();
    for (position, (axes, letters)) in (0..).zip(items) {
        let matrix = (!axes.is_empty()).then(|| format!("{{{axes}}}").into());
        let execution = ExecutionId(id.0 * 100 + position);
        let source = Arc::new(CaseSource { execution, scheduled_at, step: Some("test".into()), matrix });
        for letter in letters.chars() {
            let status = match letter {
                'A'..='Z' => Failed,
                '_' => Skipped,
                _ => Passed,
            };
            let case = merged(1, &[&[(&letter.to_lowercase().to_string(), status)]]).remove(0);
            tests.cases.push(MergedCase { source: source.clone(), ..case });
        }
        tests.gaps.extend(letters.is_empty().then(|| "crashed".into()));
    }
    tests.sort();

    let summary = RunSummary {
        id,
        number: Some(run.into()),
        title: None,
        scheduled_at,
        status: Status::Failed,
        duration: None,
        counts: [tests.counts().passed, tests.counts().failed, 0, 0],
        problems: Vec::new(),
        gaps: tests.gaps,
        attempts: history.runs.iter().rfind(|it| it.id == id).map_or(1, |it| it.attempts + 1),
        details: RunDetails { commit: Some(format!("c{run}")), joins_shards: true, ..RunDetails::default() },
    };
    history.apply(
        RunRecord::decompress(&history.next_record(summary, &tests.cases).compress()).expect("readable"),
    );
}

fn window(nights: &[(u8, &[(&str, &str)])]) -> Window {
    let mut history = History::default();
    for (run, items) in nights {
        night(&mut history, *run, items);
    }
    history.follow_moves();

    let now = Timestamp(0);
    let exemptions = Exemptions::default();
    let mut runs = runs_of(&history, &[], ExecutionQuery::newest(30), now);
    annotate(&mut runs, &history, &exemptions);
    let extra = [].into();
    Window { history, runs, problems: Vec::new(), is_cut: false, exemptions, extra, is_on_demand: true, now }
}

/// Runs without a matrix, separated by spaces.
fn plain(nights: &str) -> Window {
    let items: Vec<_> = nights.split(' ').map(|letters| [("", letters)]).collect();
    window(&(1..).zip(items.iter().map(|it| &it[..])).collect::<Vec<_>>())
}

fn latest_news(window: &Window) -> News {
    News::of(window, window.runs.last().expect("a run").0.id)
}

#[test]
fn an_extra_run_of_a_scheduled_task_does_not_count() {
    let window = Window { extra: [ExecutionId(2)].into(), is_on_demand: false, ..plain("ab Ab ab") };
    assert!(window.trend().cases.is_empty());
}

#[test]
fn an_extra_run_fixes_only_the_cases_that_fail_in_extra_runs() {
    use super::super::trend::CaseGroup::{Fixed, NewlyFailing};

    for (nights, extra, expected) in [
        ("ab Ab ab", vec![3], NewlyFailing),
        ("ab Ab b", vec![3], NewlyFailing),
        ("ab Ab Ab ab", vec![3, 4], NewlyFailing),
        ("ab Ab ab ab", vec![3], Fixed),
        ("ab Ab ab", vec![2, 3], Fixed),
    ] {
        let extra = extra.into_iter().map(ExecutionId).collect();
        let trend = Window { extra, ..plain(nights) }.trend();
        assert_eq!(Vec::from_iter(trend.cases.iter().map(|case| case.group)), [expected], "{nights}");
    }
}

const ONE: &str = r#""shard":"1/2""#;
const TWO: &str = r#""shard":"2/2""#;

#[test]
fn a_case_keeps_its_history_in_another_shard_and_while_its_shard_has_crashed() {
    let window = window(&[
        (1, &[("", "abc")]),
        (2, &[(ONE, "Ab"), (TWO, "ac")]),
        (3, &[(ONE, "bd"), (TWO, "Ac")]),
        (4, &[(ONE, "bd"), (TWO, "")]),
    ]);
    let [case] = &window.trend().cases[..] else { panic!("one case has failed") };
    assert_eq!((&case.results, case.since), (&results(".FF-"), 1));
    assert_eq!(case.commits, Some(["c1", "c2"].map(String::from)));

    let source = &case.failure.0.source;
    assert_eq!((&*source.label(), source.execution.0), ("test (shard=2/2)", 301));
    assert_eq!(window.history.cases.len(), 4);
}

#[test]
fn a_case_is_followed_through_a_matrix_that_divides_the_suite_but_not_into_another_environment() {
    let [one, two] = [r#""group":1"#, r#""group":2"#];
    let moved = window(&[
        (1, &[(one, "ab"), (two, "c")]),
        (2, &[(one, "b"), (two, "Ac")]),
        (3, &[(one, "Ab"), (two, "c")]),
        (4, &[(ONE, "b"), (TWO, "ac")]),
    ]);
    let [case] = &moved.trend().cases[..] else { panic!("one case has failed") };
    assert_eq!((&case.results, case.failure.0.source.execution.0), (&results(".FF."), 300));

    let other = window(&[(1, &[(r#""env":"dev""#, "a")]), (2, &[(r#""env":"prod""#, "A")])]);
    assert_eq!(other.trend().cases[0].results, results("-F"));
}

#[test]
fn the_first_result_stays_beside_that_of_a_manual_retry() {
    let window = window(&[(1, &[("", "ab")]), (2, &[("", "AB")]), (2, &[("", "Ab")])]);
    let trend = window.trend();
    assert_eq!(trend.runs[1].notes(), ["before the manual retry: 0 passed, 2 failed, 0 skipped"]);
    assert_eq!((trend.cases[1].group, &trend.cases[1].retried[..]), (CaseGroup::Fixed, &[1][..]));

    let news = News::of(&window, ExecutionId(2));
    assert_eq!(news.text, "newly failing: a in test (last good commit c1, first bad commit c2)");
    assert!(news.is_worse && !news.is_round_worse);
}

#[test]
fn an_excluded_run_makes_no_case_flaky() {
    let mut window =
        window(&[(1, &[("", "Ab")]), (2, &[("", "ab")]), (3, &[("", "AB")]), (4, &[("", "ab")])]);
    assert_eq!(window.trend().cases[0].group, CaseGroup::Flaky);

    window.runs[2].0.exclusion = Some("outage".into());
    let [case] = &window.trend().cases[..] else { panic!("one case is left") };
    assert_eq!((case.group, case.flaky_runs(), &case.results), (CaseGroup::Fixed, 0, &results("F.F.")));
}

#[test]
fn a_run_with_less_than_four_fifths_of_the_usual_cases_says_so() {
    let window = window(&[(1, &[("", "abcde")]), (2, &[("", "abcd")]), (3, &[("", "abc")])]);
    let usual: Vec<_> = window.runs.iter().map(|(run, _)| run.usual_cases).collect();
    assert_eq!(usual, [None, None, Some(5)]);
}

#[test]
fn failures_are_grouped_by_their_message_without_its_values() {
    let mut cases =
        merged(1, &[&[("a", Failed), ("b", Flaky), ("c", Failed), ("d", Failed), ("e", Skipped)]]);
    let go = "=== RUN   TestC\n    c_test.go:7: port 3 is closed\n--- FAIL: TestC (0.00s)";
    for (case, message) in
        cases.iter_mut().zip(["port 1 is closed\n\nin a", "port 2 is closed", go, "assert"])
    {
        case.message = Some(message.into());
    }

    let tests = ExecutionTests { cases, ..ExecutionTests::default() };
    let causes = tests.causes();
    let found: Vec<_> = causes.iter().map(|it| (&*it.pattern, it.failed, it.flaky)).collect();
    assert_eq!(found, [("port <*> is closed", 2, 1), ("assert", 1, 0)]);
    assert_eq!(tests.cases[2].cause(), Some(causes[0].cause));
}

#[test]
fn a_case_that_fails_again_is_news_with_its_commits_and_a_fix_is_not() {
    for (nights, is_worse, start) in [
        ("ab AB Ab AB", true, "b in test (last good commit c3, first bad commit c4), a"),
        ("AB Ab AB Ab AB", true, "b in test (flaky before) (last good commit c4, first bad commit c5), a"),
        ("ab AB Ab", false, "a in test (since #2)"),
    ] {
        let news = latest_news(&plain(nights));
        assert_eq!((news.is_worse, news.has_complete_failures), (is_worse, true), "{nights}");
        assert!(news.text.starts_with(&format!("newly failing: {start}")), "{}", news.text);
    }
}

#[test]
fn a_failure_is_news_after_a_quarantine_or_a_cancelled_run() {
    let mut window = plain("AB AB");
    assert!(!latest_news(&window).is_worse);
    window.runs[0].0.quarantined = vec!["b".into()];
    assert!(latest_news(&window).is_worse);
    window.runs[1].0.quarantined = vec!["b".into()];
    assert!(!latest_news(&window).is_worse);
    window.runs[0].0.status = Status::Cancelled;
    assert!(latest_news(&window).is_worse);
}

#[test]
fn a_run_that_leaves_out_the_suite_shows_no_recovery() {
    for (nights, expected) in [
        ("Ab _", true),
        ("Abc b", true),
        ("Abc a", false),
        ("Abcde bcde", false),
        ("_ _", false),
        ("Abc b b b b b b", true),
        ("Abc B b", true),
        ("Abc abc b", false),
        ("Ab ab _", false),
        ("Ab _ _", true),
    ] {
        let mut window = plain(nights);
        for (run, _) in &mut window.runs {
            if run.counts.is_some_and(|it| it.failed == 0) {
                run.status = Status::Succeeded;
            }
        }
        assert_eq!(latest_news(&window).is_inconclusive, expected, "{nights}");
    }
}

#[test]
fn failures_in_quarantine_are_counted_in_each_item() {
    let mut window = window(&[(1, &[(r#""os":1"#, "AB"), (r#""os":2"#, "Ab"), (r#""os":3"#, "ab")])]);
    window.history.runs[0].details.quarantined = vec!["a".into()];
    annotate(&mut window.runs, &window.history, &window.exemptions);
    assert_eq!(window.runs[0].0.quarantined_failures, 2);
}

#[test]
fn the_number_of_cases_is_not_compared_across_the_upgrade() {
    let mut window = plain("abcd ab");
    window.history.runs[0].details = RunDetails::default();
    annotate(&mut window.runs, &window.history, &window.exemptions);
    assert_eq!(window.runs[1].0.usual_cases, None);
}
