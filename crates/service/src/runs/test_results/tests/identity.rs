//! A case keeps its identity between attempts, and across the correction of its name.

use super::*;

/// Cases with the name `c::x`, under these full names.
fn namesakes(attempts: &[&[(&str, CaseStatus)]]) -> Vec<MergedCase> {
    let source = merged(1, attempts).remove(0).source;
    let mut merger = Merger::default();
    for cases in attempts {
        let result = |&(full_name, status): &(&str, CaseStatus)| CaseResult {
            name: "c::x".into(),
            full_name: Some(full_name.into()),
            status,
            duration_ms: None,
            message: None,
        };
        merger.add(&source, 0, cases.iter().map(result).collect());
    }
    merger.finish().collect()
}

fn statuses(cases: &[MergedCase]) -> Vec<CaseStatus> {
    cases.iter().map(|case| case.status).collect()
}

/// Records these runs under the given full names, and checks the history that a reader gets.
fn assert_continued(runs: &[&[(&str, CaseStatus)]], expected: &[(&str, &str)]) {
    let mut history = History::default();
    for (day, cases) in (0..).zip(runs) {
        let cases = merged(1, &[cases]).into_iter().map(|case| MergedCase { name: "c::x".into(), ..case });
        let cases: Vec<_> = cases.collect();
        let failed = cases.iter().filter(|case| case.status == Failed).count();
        let counts = [cases.len() - failed, failed, 0, 0];
        record(&mut history, day, cases);
        history.runs.last_mut().expect("a run").counts = counts;
    }
    history.projects = vec!["tv".into(), "watch".into(), "phone".into()];
    history.continue_renamed();

    for (record, run) in history.runs.iter().enumerate() {
        let counts: super::super::CaseCounts =
            history.cases.iter().filter_map(|case| Some(case.outcome(record)?.status)).collect();
        assert_eq!(run.counts(), counts);
    }
    assert_eq!(history.cases.len(), expected.len());
    for (name, marks) in expected {
        let case = history.cases.iter().find(|case| *case.full_name == **name).expect(name);
        let found: Vec<_> = (0..runs.len()).map(|record| Some(case.outcome(record)?.status)).collect();
        assert_eq!(found, results(marks), "{name}");
    }
}

#[test]
fn a_hook_is_flaky_once_its_cases_have_run() {
    let first = [("setUpClass (m.A)", Failed), ("setUpClass (m.B)", Failed)];
    assert_eq!(statuses(&merged(1, &[&first, &[("m.A::x", Passed)]])), [Passed, Flaky, Failed]);
}

#[test]
fn a_retry_of_one_namesake_is_credited_to_the_one_that_failed() {
    let first = [("c::x", Passed), ("c::x (2)", Failed), ("c::x (3)", Passed)];
    assert_eq!(statuses(&namesakes(&[&first, &[("c::x", Passed)]])), [Passed, Flaky, Passed]);
    assert_eq!(statuses(&namesakes(&[&first, &first])), [Passed, Failed, Passed]);
}

#[test]
fn cases_that_were_recorded_with_their_time_are_one_case() {
    let first = [("c-20251104231500 > c::x", Failed), ("c-20251104231512 > c::x", Passed)];
    let second = [("c-20251105231500 > c::x", Failed)];
    assert_continued(&[&first, &second], &[("c::x", "~F")]);
    assert_continued(&[&first, &second, &[("c::x", Failed)], &[("c::x", Failed)]], &[("c::x", "~FFF")]);
    assert_eq!(statuses(&namesakes(&[&second, &[("c::x", Passed)]])), [Flaky]);
}

#[test]
fn numbered_cases_continue_in_the_order_of_their_projects() {
    let old = [("c::x", Passed), ("c::x (2)", Failed)];
    let new = [("[phone] > c::x", Passed), ("[tv] > c::x", Failed)];
    assert_continued(&[&old, &old, &new], &[("[phone] > c::x", "FF."), ("[tv] > c::x", "..F")]);
    assert_continued(&[&old, &new[..1]], &[("c::x", ".-"), ("c::x (2)", "F-"), ("[phone] > c::x", "-.")]);
}
