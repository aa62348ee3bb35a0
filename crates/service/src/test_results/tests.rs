//! Merging attempts, and ranking cases.

use std::sync::Arc;

use escapement_domain::identifier::ExecutionId;
use escapement_domain::timestamp::Timestamp;
use escapement_executor::junit::CaseResult;

use super::CaseStatus::{self, Failed, Flaky, Passed, Skipped};
use super::flakiness::Ranking;
use super::merging::Merger;
use super::{CaseSource, MergedCase};

/// Merges the attempts of one execution. Each message is the number of its attempt.
fn merged(execution: u128, attempts: &[&[(&str, CaseStatus)]]) -> Vec<MergedCase> {
    let execution = ExecutionId(execution);
    let source = Arc::new(CaseSource { execution, scheduled_at: Timestamp(0), step: None, matrix: None });
    let mut merger = Merger::default();
    for (number, cases) in (1..).zip(attempts) {
        let result = |&(name, status): &(&str, CaseStatus)| CaseResult {
            name: name.into(),
            status,
            duration_ms: Some(number),
            message: (status != Passed).then(|| number.to_string()),
        };
        merger.add(&source, cases.iter().map(result).collect());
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
fn cases_are_ranked_by_how_often_they_were_flaky() {
    let mut ranking = Ranking::default();
    ranking
        .add(merged(3, &[&[("once", Failed), ("twice", Failed), ("broken", Failed)], &[("twice", Passed)]]));
    ranking.add(merged(2, &[&[("once", Flaky), ("twice", Flaky), ("stable", Passed)]]));
    ranking.add(merged(1, &[&[("once", Skipped), ("twice", Passed)]]));
    let ranked = ranking.finish();
    let rows: Vec<_> = ranked
        .iter()
        .map(|case| (&*case.name, case.flaky, case.failed, case.results, case.last.execution.0))
        .collect();
    assert_eq!(rows, [("twice", 2, 0, 3, 3), ("once", 1, 1, 2, 2)]);
}
