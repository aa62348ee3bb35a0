//! Merging attempts, and the history of cases.

mod identity;

mod nights;

use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::artifact::Artifact;
use escapement_domain::executions::state::Status;
use escapement_domain::executions::test_history::RESULTS_PATH;
use escapement_domain::messages::command::{AttemptOutcome, Programs};
use escapement_domain::messages::record::Hash;
use escapement_executor::junit::CaseResult;
use escapement_formats::json;
use escapement_security::Role;
use futures::FutureExt as _;

use super::CaseStatus::{self, Failed, Flaky, Passed, Skipped};
use super::history::{History, RunRecord, RunSummary};
use super::merging::Merger;
use super::search::best_matches;
use super::trend::{flaky_runs, group_of};
use super::{CaseGroup, CaseSource, ExecutionTests, MergedCase};
use crate::testing::{TestNode, caller};
use crate::{Caller, Consistency, LargeRead};

/// Merges the attempts of one execution. Each message is the number of its attempt.
fn merged(execution: u128, attempts: &[&[(&str, CaseStatus)]]) -> Vec<MergedCase> {
    merged_with_retry(execution, attempts, u64::MAX)
}

/// A manual retry follows the attempt `last`.
fn merged_with_retry(execution: u128, attempts: &[&[(&str, CaseStatus)]], last: u64) -> Vec<MergedCase> {
    let execution = ExecutionId(execution);
    let source = Arc::new(CaseSource { execution, scheduled_at: Timestamp(0), step: None, matrix: None });
    let mut merger = Merger::default();
    for (number, cases) in (1..).zip(attempts) {
        let result = |&(name, status): &(&str, CaseStatus)| CaseResult {
            name: name.into(),
            full_name: None,
            status,
            duration_ms: Some(number),
            message: (status != Passed).then(|| number.to_string()),
        };
        merger.add(&source, usize::from(number > last), cases.iter().map(result).collect());
    }
    merger.finish().collect()
}

#[test]
fn a_case_keeps_its_result_until_it_runs_again() {
    for (history, status, attempts, message) in [
        (&[Failed, Passed][..], Flaky, 2, Some("1")),
        (&[Failed, Failed, Passed, Passed], Flaky, 4, Some("2")),
        (&[Passed, Failed], Failed, 2, Some("2")),
        (&[Flaky, Passed], Flaky, 2, Some("1")),
        (&[Failed, Skipped], Failed, 1, Some("1")),
        (&[Passed, Skipped], Passed, 1, None),
        (&[Skipped, Passed], Passed, 1, None),
        (&[Skipped], Skipped, 0, Some("1")),
    ] {
        let cases: Vec<[(&str, CaseStatus); 1]> = history.iter().map(|status| [("a", *status)]).collect();
        let case = merged(1, &cases.iter().map(|cases| &cases[..]).collect::<Vec<_>>()).remove(0);
        assert_eq!(
            (case.status, case.attempts, case.message.as_deref()),
            (status, attempts, message),
            "{history:?}"
        );
    }
}

#[test]
fn a_case_that_passes_after_a_manual_retry_is_not_flaky() {
    let first = [("fixed", Failed), ("flaky", Failed), ("left", Failed)];
    let cases =
        merged_with_retry(1, &[&first, &[("fixed", Passed), ("flaky", Failed)], &[("flaky", Passed)]], 1);
    let cases: Vec<_> = cases.iter().map(|case| (case.status, case.message.as_deref())).collect();
    assert_eq!(cases, [(Passed, None), (Flaky, Some("2")), (Failed, Some("1"))]);
}

fn results(marks: &str) -> Vec<Option<CaseStatus>> {
    marks.chars().map(|mark| "F~.s".find(mark).map(|at| CaseStatus::ALL[at])).collect()
}

#[test]
fn cases_are_grouped_by_their_latest_results() {
    use CaseGroup::{Fixed, NewlyFailing, StillFailing};
    for (marks, expected) in [
        ("....", None),
        ("...F", Some((NewlyFailing, 3))),
        (".~.F-F", Some((NewlyFailing, 3))),
        (".FFFFFFFF", Some((StillFailing, 1))),
        (".FF..", Some((Fixed, 3))),
        ("F..F.", Some((CaseGroup::Flaky, 3))),
        (".F.F", Some((NewlyFailing, 3))),
        (".F.F.F", Some((CaseGroup::Flaky, 5))),
        (".F.FFF", Some((NewlyFailing, 3))),
        (".~..", Some((CaseGroup::Flaky, 1))),
        (".F............F.", Some((Fixed, 15))),
        ("..Fs", None),
        ("F-------", None),
    ] {
        assert_eq!(group_of(&results(marks)), expected, "{marks}");
    }
    assert_eq!(flaky_runs(&results("F..F.~")), [0, 3, 5].into());
    assert!(flaky_runs(&results(".F.F")).is_empty());
}

/// Records a run as the leader does, and returns the stored bytes.
fn record(history: &mut History, day: i64, mut cases: Vec<MergedCase>) -> (bool, usize) {
    cases.sort_by_key(|case| case.status);
    let (id, scheduled_at) = (ExecutionId(day.unsigned_abs().into()), Timestamp(day * 86_400_000));
    let (number, title, duration, counts, problems, gaps, attempts, details) = Default::default();
    let summary = RunSummary {
        id,
        number,
        title,
        scheduled_at,
        status: Status::Failed,
        duration,
        counts,
        problems,
        gaps,
        attempts,
        details,
    };
    let stored = history.next_record(summary, &cases).compress();
    let record = RunRecord::decompress(&stored).expect("readable");
    let is_base = record.is_base;
    history.apply(record);
    (is_base, stored.len())
}

#[test]
fn the_history_returns_each_runs_outcomes_and_stores_only_changes() {
    let names: Vec<String> =
        (0..2_000).map(|number| format!("suite::case_{}", number * 7_919 % 10_007)).collect();
    let status = |day: usize, case: usize| match (case * 31 + day * 17) % 500 {
        0 => None,
        1 => Some(Failed),
        2 => Some(Skipped),
        _ => (case < 1_900 + day).then_some(Passed),
    };
    let (mut history, mut stored) = (History::default(), Vec::new());
    for day in 0..40_u8 {
        let cases =
            names.iter().enumerate().filter_map(|(at, name)| Some((&**name, status(day.into(), at)?)));
        stored.push(record(&mut history, day.into(), merged(1, &[&cases.collect::<Vec<_>>()])));
    }
    for (at, name) in names.iter().enumerate() {
        let case = history.cases.iter().find(|case| *case.full_name == **name);
        for day in 0..40 {
            assert_eq!(
                case.and_then(|case| history.result(case, day)).map(|it| it.status),
                status(day, at),
                "{name} {day}"
            );
        }
    }
    let bases: Vec<usize> = (0..40).filter(|day| stored[*day].0).collect();
    assert_eq!(bases, [0, 30]);
    assert!(stored.iter().all(|(is_base, bytes)| *is_base || bytes * 15 < stored[0].1), "{stored:?}");
}

#[test]
fn a_duration_is_stored_again_only_if_it_has_clearly_changed() {
    let mut history = History::default();
    for (day, millis) in (0..).zip([900, 1_100, 2_000]) {
        let case = MergedCase { duration_ms: Some(millis), ..merged(1, &[&[("a", Passed)]]).remove(0) };
        record(&mut history, day, vec![case]);
    }
    let stored = [0, 1, 2].map(|run| history.result(&history.cases[0], run).and_then(|it| it.duration_ms));
    assert_eq!(stored, [900, 900, 2_000].map(Some));
}

#[test]
fn a_case_is_found_by_a_part_of_its_name_and_by_the_id_of_its_runner() {
    let pytest = "tests.test_shop.Cart::test_pay[card]";
    let names = [
        pytest,
        "tests.test_shop::test_pay",
        "tests.test_shop::test_pay_later",
        "com.x.CartTest::adds",
        "login > works",
    ];
    for (query, expected) in [
        ("tests/test_shop.py::Cart::test_pay[card]", &[0][..]),
        ("tests/test_shop.py::test_pay", &[1]),
        ("tests.test_shop::test_pay", &[1]),
        ("PAY", &[0, 1, 2]),
        ("CartTest#adds", &[3]),
        ("adds(com.x.CartTest)", &[3]),
        ("login › works", &[4]),
        ("absent", &[]),
    ] {
        let found = best_matches(query, names.into_iter().map(|name| (name, name)));
        assert_eq!(found, expected.iter().map(|at| names[*at]).collect(), "{query}");
    }
}

#[test]
fn an_export_keeps_any_text_inside_its_element() {
    let mut cases = merged(1, &[&[("a::b[x::y]", Failed), ("c", Flaky)]]);
    (cases[0].message, cases[1].full_name) = (Some("<\u{1b}&\n\"".into()), "login > c".into());
    let xml = ExecutionTests { cases, problems: vec!["-->".into()], gaps: vec!["no report".into()] }
        .to_junit("nightly", &[]);
    for expected in [
        "<testsuites tests=\"3\" failures=\"1\" errors=\"1\"",
        "<error message=\"no report\"/>",
        "<testsuite name=\"login\" tests=\"1\" failures=\"0\"",
        "classname=\"a\" name=\"b[x::y]\" time=\"0.001\"><failure message=\"&#60;\u{fffd}&#38;\">",
        "<flakyFailure ",
    ] {
        assert!(xml.contains(expected), "{expected} in {xml}");
    }
    assert_eq!(xml.matches("-->").count(), 1);
}

#[test]
fn an_export_marks_the_failures_in_quarantine() {
    let tests =
        ExecutionTests { cases: merged(1, &[&[("a", Failed), ("b", Failed)]]), ..ExecutionTests::default() };
    let xml = tests.to_junit("nightly", &tests.cases[1..]);
    assert!(xml.contains(r#"name="a" time="0.001"><failure"#), "{xml}");
    assert!(xml.contains(r#"name="b" time="0.001"><properties><property name="quarantined""#), "{xml}");
}

/// A node on which a run has just ended with results. The read models get that end only when the test yields.
async fn node_with_lagging_read_models() -> (TestNode, Caller, TaskId) {
    let node = TestNode::newest();
    node.worker(Programs::Any);
    let (ada, tasks) = (caller("ada", "acme", &[Role::Admin]), node.service.task_service());
    let text =
        br#"{"name":"job","trigger":{"type":"manual"},"action":{"type":"builtin","operation":"noop"}}"#;
    let checked = tasks.check_new(&ada, json::parse(text).expect("JSON"), "").expect("valid");
    let task = tasks.create_task(&ada, checked).await.expect("created").id;
    let run = tasks.start_job(&ada, task, None).await.expect("started").first.id;
    let mut results = Artifact::new(RESULTS_PATH, 2, Hash::of(b"{}"));
    results.junit = true;
    node.end_with_artifacts(run, AttemptOutcome::Succeeded(None), vec![results]);
    assert!(node.projections.folded() < node.replica.applied());
    (node, ada, task)
}

#[actix_web::test]
async fn a_run_is_recorded_with_its_results_although_the_read_models_lag() {
    let (node, ada, task) = node_with_lagging_read_models().await;
    let (tests, tenant) =
        (node.service.test_result_service(), node.service.tenant_number("acme").expect("known"));
    assert!(tests.record_ended_runs(tenant, task).await);
    assert!(tests.head(tenant, task).unrecorded.is_empty());
    let runs = tests.trend(&ada, task, 1).await.expect("a trend").runs;
    assert!(matches!(&runs[..], [run] if run.counts.is_some()), "{runs:?}");
}

#[actix_web::test]
async fn a_local_read_has_the_results_that_the_state_has() {
    let (node, ada, task) = node_with_lagging_read_models().await;
    let ada = Caller { consistency: Consistency::Local, ..ada };
    let runs = node.service.test_result_service().trend(&ada, task, 1).await.expect("a trend").runs;
    assert!(matches!(&runs[..], [run] if run.counts.is_some()), "{runs:?}");
}

#[actix_web::test]
async fn a_trend_loads_nothing_before_its_turn() {
    let (node, ada, task) = node_with_lagging_read_models().await;
    let service = &node.service.with_threads();
    node.projections.wait_folded(node.replica.applied()).await.expect("folded");
    let turns: Vec<_> =
        std::iter::from_fn(|| service.take_turn(&ada, LargeRead::Tests).now_or_never()).collect();
    assert!(service.take_turn(&caller("bob", "globex", &[]), LargeRead::Tests).now_or_never().is_some());

    let local = Caller { consistency: Consistency::Local, ..ada.clone() };
    let mut trend = Box::pin(service.test_result_service().trend(&local, task, 2));
    assert!((&mut trend).now_or_never().is_none());
    node.succeed(service.task_service().start_job(&ada, task, None).await.expect("started").first.id);

    drop(turns);
    assert_eq!(trend.await.expect("a trend").runs.len(), 2, "it has the run that ended while it waited");
}
