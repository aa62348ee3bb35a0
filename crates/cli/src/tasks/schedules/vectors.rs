//! `schedule check`: checks cron expressions and rules against expected fire times, one JSON object per line.
//!
//! Invariant: every non-blank line counts once, as passed or failed. An unparsable line fails.

use std::fs;
use std::path::Path;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_client::table::visible;
use escapement_formats::text::{decode_lossy, trim_bom};
use escapement_schedule::Schedule;
use escapement_schedule::trigger::{Dst, Syntax, Trigger};
use serde::Deserialize;
use serde_json::json;

/// One test vector. Unknown fields are ignored.
#[derive(Debug, Deserialize)]
struct Vector {
    expr: Option<String>,
    rrule: Option<String>,
    start: Option<String>,
    tz: Option<String>,
    from: String,
    next: Vec<String>,
}

/// The result of a check.
#[derive(Debug, Default, PartialEq, Eq)]
struct Tally {
    passed: usize,
    failed: usize,
}

/// Checks a file, prints the differences, and fails if there are any.
pub(crate) fn check(file: &Path, screen: &mut Screen<'_>) -> Result<(), Failure> {
    let bytes = fs::read(file).map_err(|error| Failure::file("read", file, &error))?;
    let text = decode_lossy(&bytes);
    // JSON output has a verdict for each line, whatever the file contains.
    if screen.output == Output::Table && is_something_else(&text) {
        let cause = format!("{} holds no test vectors, which are JSON objects, one a line", file.display());
        let advice = format!("if it is a crontab, `escapement import crontab {}` checks it", file.display());
        return Err(Failure::stopped(cause).advise(advice));
    }
    let tally = check_lines(&text, screen)?;
    match screen.output {
        Output::Json => {
            screen.line(&json!({ "passed": tally.passed, "failed": tally.failed }).to_string())?
        }
        Output::Table => screen.line(&format!("{} passed, {} failed", tally.passed, tally.failed))?,
    }
    if tally == Tally::default() {
        return Err(Failure::stopped(format!("nothing was checked: {} is empty", file.display())));
    }
    if tally.failed == 0 { Ok(()) } else { Err(Failure::Reported) }
}

/// Whether the text is not empty and no line starts like a JSON object.
fn is_something_else(text: &str) -> bool {
    !text.trim().is_empty() && !text.lines().any(|line| line.trim_start().starts_with('{'))
}

fn check_lines(text: &str, screen: &mut Screen<'_>) -> Result<Tally, Failure> {
    let mut tally = Tally::default();
    for (index, line) in text.lines().enumerate() {
        // Files that were concatenated have a mark each.
        let line = trim_bom(line).trim();
        if line.is_empty() {
            continue;
        }
        let Err(difference) = check_line(line) else {
            tally.passed += 1;
            continue;
        };
        tally.failed += 1;
        match screen.output {
            Output::Json => screen
                .line(&json!({ "line": index + 1, "input": line, "difference": difference }).to_string())?,
            Output::Table => {
                screen.line(&format!("line {}: {}\n  {}", index + 1, visible(line), visible(&difference)))?
            }
        }
    }
    Ok(tally)
}

/// Advice for a line that looks like a crontab entry.
fn hint(line: &str) -> &'static str {
    let fields = line.split_whitespace().take(5).filter(|field| !field.contains(['{', '"', '=']));
    if fields.count() == 5 {
        "; to see when a crontab line runs: escapement schedule preview --cron '0 2 * * *'; to import a \
         crontab: escapement import crontab FILE"
    } else {
        ""
    }
}

/// Checks one line, and describes how it differs from the evaluator's result.
fn check_line(line: &str) -> Result<(), String> {
    let vector: Vector = serde_json::from_str(line)
        .map_err(|error| format!("not a line of a check: {error}{}", hint(line)))?;
    let from = Timestamp::parse(&vector.from)?;
    let expected = vector.next.iter().map(|next| Timestamp::parse(next)).collect::<Result<Vec<_>, _>>()?;
    let timezone = vector.tz.unwrap_or_else(|| "UTC".into());
    let dst = Dst::default();
    let trigger = match (vector.expr, vector.rrule) {
        (Some(expression), _) => Trigger::Cron { expression, timezone, dst, syntax: Syntax::Crontab },
        (None, Some(rule)) => Trigger::Rrule { rule, start: vector.start, timezone, dst, since: Since },
        (None, None) => return Err("not a line of a check: missing field `expr` or `rrule`".into()),
    };
    let schedule = match Schedule::compile(&trigger, TaskId(0), from) {
        Ok(schedule) => schedule,
        // An expression that never fires is rejected, which matches an empty list.
        Err(_) if expected.is_empty() => return Ok(()),
        Err(error) => return Err(format!("refused: {error}")),
    };
    // Take at least one, to check that an empty list really has no fires.
    let found: Vec<Timestamp> = schedule.between(from, Timestamp::MAX).take(expected.len().max(1)).collect();
    if found == expected {
        return Ok(());
    }
    let at = found.iter().zip(&expected).position(|(found, expected)| found != expected);
    let at = at.unwrap_or_else(|| found.len().min(expected.len()));
    let show = |list: &[Timestamp]| list.get(at).map_or_else(|| "nothing".to_owned(), Timestamp::to_string);
    Err(format!("instant {} should be {} and is {}", at + 1, show(&expected), show(&found)))
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;
    use escapement_client::zone::Zone;

    use super::*;

    fn run(lines: &str, output: Output) -> (Tally, String) {
        let mut out = Vec::new();
        let mut screen = Screen { out: &mut out, output, zone: Zone(Tz::UTC), style: Default::default() };
        let tally = check_lines(lines, &mut screen).expect("read");
        (tally, String::from_utf8(out).expect("a text"))
    }

    const GOOD: &str = r#"{"expr": "0 2 * * *", "tz": "Europe/Berlin", "from": "2026-03-28T00:00:00Z", "next": ["2026-03-28T01:00:00Z"]}"#;
    const BAD: &str = r#"{"expr": "0 2 * * *", "from": "2026-03-28T00:00:00Z", "next": ["2026-03-28T02:00:00Z", "2026-03-29T03:00:00+00:00"]}"#;

    #[test]
    fn every_line_is_counted_once_and_a_difference_is_shown() {
        let (tally, printed) = run(&format!("\u{feff}{GOOD}\n\n{BAD}\nnonsense\n{GOOD}\r\n"), Output::Table);
        assert_eq!(tally, Tally { passed: 2, failed: 2 });
        assert!(printed.starts_with(&format!("line 3: {BAD}\n  instant 2 should be 2026-03-29T03:00:00.000Z and is 2026-03-29T02:00:00.000Z\n")), "{printed}");
        assert!(printed.contains("line 4: nonsense\n  not a line of a check: "), "{printed}");
    }

    #[test]
    fn an_expression_that_is_refused_has_failed() {
        let (tally, printed) = run(
            r#"{"expr": "61 * * * *", "from": "2026-03-28T00:00:00Z", "next": ["2026-03-28T00:00:00Z"]}"#,
            Output::Json,
        );
        assert_eq!(tally, Tally { passed: 0, failed: 1 });
        assert!(printed.contains("\"difference\":\"refused: /expression"), "{printed}");
    }

    #[test]
    fn an_empty_list_says_that_nothing_follows() {
        let line =
            |expr: &str| format!(r#"{{"expr": "{expr}", "from": "2026-03-28T00:00:00Z", "next": []}}"#);
        assert_eq!(run(&line("0 0 30 2 *"), Output::Table).0, Tally { passed: 1, failed: 0 });
        let (tally, printed) = run(&line("0 0 * * *"), Output::Table);
        assert_eq!(tally, Tally { passed: 0, failed: 1 });
        assert!(printed.contains("instant 1 should be nothing and is 2026-03-29T00:00:00.000Z"), "{printed}");
    }

    #[test]
    fn the_committed_vectors_pass() {
        let (tally, printed) =
            run(include_str!("../../../../../crates/schedule/tests/vectors/cron.jsonl"), Output::Table);
        assert_eq!((tally, printed.as_str()), (Tally { passed: 600, failed: 0 }, ""));
    }

    #[test]
    fn an_empty_file_does_not_pass() {
        let mut out = Vec::new();
        let mut screen =
            Screen { out: &mut out, output: Output::Table, zone: Zone(Tz::UTC), style: Default::default() };
        assert!(matches!(check(Path::new("/dev/null"), &mut screen), Err(Failure::Stopped { .. })));
    }

    #[test]
    fn a_file_with_a_difference_fails_and_closes_with_the_tally() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let file = directory.path().join("vectors.jsonl");
        fs::write(&file, format!("{GOOD}\n{BAD}\n")).expect("written");
        let mut out = Vec::new();
        let checked = check(
            &file,
            &mut Screen {
                out: &mut out,
                output: Output::Table,
                zone: Zone(Tz::UTC),
                style: Default::default(),
            },
        );
        assert!(matches!(checked, Err(Failure::Reported)));
        assert!(String::from_utf8(out).expect("a text").ends_with("\n1 passed, 1 failed\n"));
    }

    #[test]
    fn a_crontab_is_refused_as_a_whole() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let file = directory.path().join("crontab");
        fs::write(&file, "# m h\n0 2 * * * test -x a || { b; }\n").expect("written");
        let mut out = Vec::new();
        let mut screen =
            Screen { out: &mut out, output: Output::Table, zone: Zone(Tz::UTC), style: Default::default() };
        let message = check(&file, &mut screen).expect_err("no vectors").error_text().expect("a text");
        assert!(message.lines().count() == 2 && message.contains("escapement import crontab"), "{message}");
        assert!(out.is_empty());
    }
}
