//! Prints the test results of a task's latest runs.

use escapement_base::timestamp::Span;
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::response::ApiResponse;
use escapement_client::screen::{Screen, or_dash, short_time};
use escapement_client::table::{Narrow, Table};
use escapement_client::zone::Zone;
use escapement_responses::test_results::TestCounts;
use escapement_responses::test_trend::{TestCaseTrend, TestGroupCounts, TestRun, TestTrend};
use escapement_service::runs::test_results::{CaseCounts, short_commit};

use super::{first_line, quarantine_mark, step, with_more};

/// Follows the reason for a quarantine.
pub(super) const STABLE_ADVICE: &str = "; stable again: consider `escapement tests unquarantine`";

pub(super) fn print(response: &ApiResponse, screen: &mut Screen<'_>) -> Result<(), Failure> {
    let trend: TestTrend = response.parse()?;
    let TestGroupCounts { newly_failing, still_failing, flaky, fixed, others, .. } = trend.groups;
    let has_exclusions = trend.runs.iter().any(|run| run.exclusion.is_some()) && !trend.items.is_empty();
    let excluded = if has_exclusions { ", x failed in an excluded run" } else { "" };
    let summary = if trend.runs.iter().all(|run| run.counts.is_none()) {
        "no test results: they appear after an attempt that delivers a JUnit report".into()
    } else {
        let key = if trend.items.is_empty() {
            ""
        } else {
            "\nresults, from the oldest: . passed, F failed, ~ passed on a retry, r on a manual retry, s skipped, - none"
        };
        format!(
            "{newly_failing} newly failing, {still_failing} still failing, {flaky} flaky, {fixed} fixed, {others} other{key}{excluded}"
        )
    };
    if screen.output != Output::Json && !screen.style.omits_headers && !trend.runs.is_empty() {
        screen.formatted(&format!("{}\n", runs_table(&trend.runs, screen.zone)))?;
        if !trend.quarantined.is_empty() {
            screen.formatted(&format!("{}\n", quarantine_table(&trend, screen.zone)))?;
        }
    }
    let notes = with_more(&trend.problems, trend.next_cursor.as_deref());
    super::print(screen, response, &cases_table(&trend), &summary, &notes)
}

fn number(run: &TestRun) -> String {
    or_dash(&run.number.map(|number| format!("#{number}")))
}

fn quarantine_table(trend: &TestTrend, zone: Zone) -> Table {
    let until = format!("UNTIL ({})", zone.name());
    let mut table = Table::new(["QUARANTINED", &until, ">PASSES IN A ROW", "REASON"])
        .narrowing(&[Narrow::Below("REASON")]);
    for case in &trend.quarantined {
        let advice = if case.is_stable { STABLE_ADVICE } else { "" };
        let reason = format!("{}{advice}", case.reason);
        table.row([
            case.full_name.clone(),
            short_time(&case.until, zone),
            case.passed_runs.to_string(),
            reason,
        ]);
    }
    table
}

fn note(run: &TestRun) -> String {
    let mut notes = Vec::new();
    notes.extend(run.usual_cases.map(|usual| format!("far fewer cases than the usual {usual}")));
    notes.extend(
        run.first_counts
            .as_ref()
            .map(|it| format!("{} passed and {} failed before a manual retry", it.passed, it.failed)),
    );
    notes.extend(
        (!run.quarantined.is_empty()).then(|| format!("{} failed in quarantine", run.quarantined.len())),
    );
    notes.extend(run.exclusion.as_ref().map(|reason| format!("excluded from flakiness: {reason}")));
    notes.join("; ")
}

/// The last good and the first bad commit, as a range for `git log`.
fn commits(case: &TestCaseTrend) -> Option<String> {
    let good = short_commit(case.last_good_commit.as_ref()?);
    let bad = short_commit(case.first_bad_commit.as_ref()?);
    Some(if good == bad { format!("both {bad}") } else { format!("{good}..{bad}") })
}

fn runs_table(runs: &[TestRun], zone: Zone) -> Table {
    let scheduled = format!("SCHEDULED ({})", zone.name());
    let headers =
        ["RUN", &scheduled, "STATUS", ">PASS RATE", ">PASSED", ">FAILED", ">FLAKY", ">SKIPPED", ">DURATION"];
    let has_notes = runs.iter().any(|run| !note(run).is_empty());
    let narrowing: &[Narrow] = &[Narrow::Below("NOTE"), Narrow::NoYear("SCHEDULED"), Narrow::Hide("SKIPPED")];
    let mut table = Table::new(headers.into_iter().chain(has_notes.then_some("NOTE")))
        .narrowing(&narrowing[usize::from(!has_notes)..]);
    for run in runs {
        let counts = run.counts.as_ref().map(|&TestCounts { passed, failed, skipped, flaky, .. }| {
            CaseCounts { passed, failed, skipped, flaky }
        });
        let count = |of: fn(CaseCounts) -> usize| or_dash(&counts.map(of));
        let cells = [
            number(run),
            short_time(&run.scheduled_at, zone),
            run.status.clone(),
            format!(
                "{}{}",
                if run.is_incomplete { "incomplete, " } else { "" },
                or_dash(&counts.and_then(CaseCounts::pass_rate))
            ),
            count(|it| it.passed),
            count(|it| it.failed),
            count(|it| it.flaky),
            count(|it| it.skipped),
            or_dash(&run.duration_ms.map(Span)),
        ];
        table.row(cells.into_iter().chain(has_notes.then(|| note(run))));
    }
    table
}

fn status_symbols(case: &TestCaseTrend, runs: &[TestRun]) -> String {
    let is_excluded = |run: usize| runs.get(run).is_some_and(|it| it.exclusion.is_some());
    let mark = |run: usize, status: Option<&str>| match status {
        _ if case.retried.contains(&run) => {
            if is_excluded(run) {
                'x'
            } else {
                'r'
            }
        }
        Some("failed" | "flaky") if is_excluded(run) => 'x',
        Some("passed") => '.',
        Some("failed") => 'F',
        Some("flaky") => '~',
        Some(_) => 's',
        None => '-',
    };
    case.results
        .iter()
        .enumerate()
        .map(|(run, status)| mark(run, status.as_ref().map(|it| it.as_str())))
        .collect()
}

fn cases_table(trend: &TestTrend) -> Table {
    let has_steps = trend.items.iter().any(|case| case.last_failure.step.is_some());
    let headers = ["GROUP", "CASE", "SINCE", "RESULTS"].into_iter().chain(has_steps.then_some("STEP"));
    let has_commits = trend.items.iter().any(|case| case.first_bad_commit.is_some());
    let mut table = Table::new(headers.chain(has_commits.then_some("GOOD..BAD")).chain(["MESSAGE"]))
        .narrowing(&[Narrow::Below("MESSAGE"), Narrow::Below("RESULTS")]);
    for case in &trend.items {
        let failure = &case.last_failure;
        let since = trend.runs.get(case.since).map(number).unwrap_or_default();
        let is_quarantined = trend.quarantined.iter().any(|it| it.full_name == failure.full_name);
        let name = failure.full_name.clone() + quarantine_mark(is_quarantined);
        let commits = has_commits.then(|| or_dash(&commits(case)));
        let cells = [case.group.as_str().replace('_', " "), name, since, status_symbols(case, &trend.runs)];
        let step = has_steps.then(|| step(failure.step.as_deref(), failure.matrix.as_ref()));
        table.row(
            cells.into_iter().chain(step).chain(commits).chain([first_line(failure.message.as_deref())]),
        );
    }
    table
}
