//! Prints the test results of a task's latest runs.

use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::response::ApiResponse;
use escapement_client::screen::{Screen, or_dash, short_time};
use escapement_client::table::{Narrow, Table};
use escapement_client::zone::Zone;
use escapement_domain::timestamp::Span;
use escapement_responses::test_results::TestCounts;
use escapement_responses::test_trend::{TestCaseTrend, TestGroupCounts, TestRun, TestTrend};
use escapement_service::test_results::CaseCounts;

use super::{first_line, step, with_more};

pub(super) fn print(response: &ApiResponse, screen: &mut Screen<'_>) -> Result<(), Failure> {
    let trend: TestTrend = response.parse()?;
    let TestGroupCounts { newly_failing, still_failing, flaky, fixed, others, .. } = trend.groups;
    let summary = if trend.runs.iter().all(|run| run.counts.is_none()) {
        "no test results: they appear after an attempt that delivers a JUnit report".into()
    } else {
        let key = if trend.items.is_empty() {
            ""
        } else {
            "\nresults, from the oldest: . passed, F failed, ~ passed on a retry, s skipped, - none"
        };
        format!(
            "{newly_failing} newly failing, {still_failing} still failing, {flaky} flaky, {fixed} fixed, {others} other{key}"
        )
    };
    if screen.output != Output::Json && !screen.style.omits_headers && !trend.runs.is_empty() {
        screen.formatted(&format!("{}\n", runs_table(&trend.runs, screen.zone)))?;
    }
    let notes = with_more(&trend.problems, trend.next_cursor.as_deref());
    super::print(screen, response, &cases_table(&trend), &summary, &notes)
}

fn number(run: &TestRun) -> String {
    or_dash(&run.number.map(|number| format!("#{number}")))
}

fn runs_table(runs: &[TestRun], zone: Zone) -> Table {
    let scheduled = format!("SCHEDULED ({})", zone.name());
    let headers =
        ["RUN", &scheduled, "STATUS", ">PASS RATE", ">PASSED", ">FAILED", ">FLAKY", ">SKIPPED", ">DURATION"];
    let mut table = Table::new(headers).narrowing(&[Narrow::NoYear("SCHEDULED"), Narrow::Hide("SKIPPED")]);
    for run in runs {
        let counts = run.counts.as_ref().map(|&TestCounts { passed, failed, skipped, flaky, .. }| {
            CaseCounts { passed, failed, skipped, flaky }
        });
        let count = |of: fn(CaseCounts) -> usize| or_dash(&counts.map(of));
        table.row([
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
        ]);
    }
    table
}

fn marks(case: &TestCaseTrend) -> String {
    let mark = |status: Option<&str>| match status {
        Some("passed") => '.',
        Some("failed") => 'F',
        Some("flaky") => '~',
        Some(_) => 's',
        None => '-',
    };
    case.results.iter().map(|status| mark(status.as_ref().map(|it| it.as_str()))).collect()
}

fn cases_table(trend: &TestTrend) -> Table {
    let has_steps = trend.items.iter().any(|case| case.last_failure.step.is_some());
    let headers = ["GROUP", "CASE", "SINCE", "RESULTS"].into_iter().chain(has_steps.then_some("STEP"));
    let mut table = Table::new(headers.chain(["MESSAGE"]))
        .narrowing(&[Narrow::Below("MESSAGE"), Narrow::Below("RESULTS")]);
    for case in &trend.items {
        let failure = &case.last_failure;
        let since = trend.runs.get(case.since).map(number).unwrap_or_default();
        let cells = [case.group.as_str().replace('_', " "), failure.full_name.clone(), since, marks(case)];
        let step = has_steps.then(|| step(failure.step.as_deref(), failure.matrix.as_ref()));
        table.row(cells.into_iter().chain(step).chain([first_line(failure.message.as_deref())]));
    }
    table
}
