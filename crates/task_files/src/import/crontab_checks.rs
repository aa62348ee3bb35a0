//! Adds checks to a cron job's command line, so that its success means that the work of its date was done.
//!
//! Cron mails a job's output and never repeats a day. A task is judged by its exit status, and can be backfilled.
//!
//! Invariant: [`without_checks`] gives back the line that [`with_checks`] was given.

use escapement_formats::shell::{Node, Shell, children, descendants};

use super::crontab_shell::{WAIT, base_name};

/// Stops a line that calls `date` in a requested run or a retry for another day.
const DATE_CHECK: &str = include_str!("crontab_date_check.sh");
/// Replaces `pipefail`, which older versions of dash lack, and which would also change the line's conditions. It opens a subshell
/// for the line, so the trap runs only after the line has ended. Bash would otherwise run it before it has started all commands of the pipeline.
const PIPELINE_CHECK: &str = include_str!("crontab_pipeline_check.sh");
/// Encloses each command before a pipe. `||` would suspend `set -e` in it, and `exec` would drop the trap without the inner subshell.
const STAGE_START: &str = "(trap check_status EXIT; ( ";
const STAGE_END: &str = "; ))";
/// Closes the subshell. Without a further command, Bash would run that in its own process, and lose the trap.
const EXIT: &str = "\n)\nexit";

/// The parser nests these against the shell's precedence if there are redirections, so only the order of their parts counts.
const FLATTENED: [&str; 6] =
    ["elif_clause", "else_clause", "list", "negated_command", "pipeline", "redirected_statement"];
const GROUPS: [&str; 3] = ["compound_statement", "if_statement", "subshell"];
const BEFORE_PIPELINE: [&str; 8] = ["&&", "||", ";", "&", "(", "{", "then", "else"];
const AFTER_PIPELINE: [&str; 6] = [";", "&", ")", "}", "fi", "comment"];
const PIPES: [&str; 2] = ["|", "|&"];

/// The line with the checks that it needs, in the syntax of a POSIX shell.
pub(super) fn with_checks(line: &str) -> String {
    let date_check = if calls_date(line) { DATE_CHECK } else { "" };
    let (commands, wait) = line.strip_suffix(WAIT).map_or((line, ""), |commands| (commands, WAIT));
    match with_checked_stages(commands) {
        Some(checked) => format!("{date_check}{PIPELINE_CHECK}{checked}{wait}{EXIT}"),
        None => format!("{date_check}{line}"),
    }
}

/// The line as the crontab has it. The user may have removed either check.
pub(super) fn without_checks(text: &str) -> String {
    let text = text.strip_prefix(DATE_CHECK).unwrap_or(text);
    match text.strip_prefix(PIPELINE_CHECK) {
        Some(line) => line.strip_suffix(EXIT).unwrap_or(line).replace(STAGE_START, "").replace(STAGE_END, ""),
        None => text.to_owned(),
    }
}

/// Also searches substitutions, and the lines that follow an option such as `-c` or `-lc`.
fn calls_date(line: &str) -> bool {
    if !line.contains("date") {
        return false;
    }
    let Some(shell) = Shell::parse(line) else { return false };

    let passes_call =
        |pair: &[String]| pair[0].starts_with('-') && pair[0].ends_with('c') && calls_date(&pair[1]);
    descendants(shell.root(), &[]).into_iter().any(|node| {
        let words = shell.words(node);
        words.first().is_some_and(|program| base_name(program) == "date") || words.windows(2).any(passes_call)
    })
}

/// Encloses the commands of the last pipeline, except the one that gives its status. `None` if the line ends otherwise.
fn with_checked_stages(line: &str) -> Option<String> {
    let shell = Shell::parse(line).filter(Shell::is_understood)?;
    let parts = last_pipeline(shell.root())?;

    let mut checked = String::new();
    let mut copied = 0;
    for stage in parts.split_inclusive(is_pipe) {
        let Some((_, command)) = stage.split_last().filter(|(last, _)| is_pipe(last)) else { break };
        let start = command.first()?.start_byte();
        let end = command.last()?.end_byte();
        checked.extend([line.get(copied..start)?, STAGE_START, line.get(start..end)?, STAGE_END]);
        copied = end;
    }
    checked.push_str(line.get(copied..)?);
    Some(checked)
}

/// The commands, redirections and pipes of the pipeline in which a line or a group ends.
fn last_pipeline(group: Node<'_>) -> Option<Vec<Node<'_>>> {
    let mut parts = flattened(group);
    let end = parts.iter().rposition(|part| !AFTER_PIPELINE.contains(&part.kind()))?;
    parts.truncate(end + 1);
    if let Some(before) = parts.iter().rposition(|part| BEFORE_PIPELINE.contains(&part.kind())) {
        parts = parts.split_off(before + 1);
    }

    let first = *parts.first()?;
    // A negated pipeline is a test, which is meant to fail.
    if first.kind() == "!" {
        None
    } else if parts.iter().any(is_pipe) {
        Some(parts)
    } else if GROUPS.contains(&first.kind()) {
        last_pipeline(first)
    } else {
        None
    }
}

fn flattened(node: Node<'_>) -> Vec<Node<'_>> {
    let mut parts = Vec::new();
    for child in children(node) {
        if FLATTENED.contains(&child.kind()) {
            parts.extend(flattened(child));
        } else {
            parts.push(child);
        }
    }
    parts
}

fn is_pipe(node: &Node<'_>) -> bool {
    PIPES.contains(&node.kind())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// The exit code and the output of a checked line.
    fn run(shell: &str, line: &str, variables: &[(&str, &str)]) -> (i32, String) {
        let checked = with_checks(line);
        assert_eq!(without_checks(&checked), line);

        let mut command = Command::new(shell);
        let output = command.args(["-c", &checked]).envs(variables.iter().copied()).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap().trim().to_owned())
    }

    #[test]
    fn a_failure_in_the_last_pipeline_fails_the_job_and_changes_nothing_else() {
        for (line, code, output) in [
            ("echo a | cat", 0, "a"),
            ("cd / && sh -c 'echo a; exit 3' 2>&1 | cat", 1, "a"),
            ("echo a | false 2>&1 | cat > /dev/null # b | c", 1, ""),
            ("false | { sleep 0.1; echo a; }", 1, "a"),
            ("true | sh -c 'exit 3'", 3, ""),
            ("yes | head -n 1", 0, "y"),
            ("false | true || echo a", 0, ""),
            ("false | true && echo a | cat", 0, "a"),
            ("false | true; echo a", 0, "a"),
            ("! false | false", 0, ""),
            ("(cd / && exec false | cat) > /dev/null", 1, ""),
            ("true & false | cat\nstatus=$?; wait; exit $status", 1, ""),
            ("true && { false | cat; }", 1, ""),
            ("if false | true; then false | cat; fi", 1, ""),
            ("set -e; (false; echo a) | cat", 1, ""),
            ("echo $((1 + 1)) 'a|b' | cat", 0, "2 a|b"),
        ] {
            for shell in ["/bin/sh", "/bin/bash"] {
                assert_eq!(run(shell, line, &[]), (code, output.to_owned()), "{shell}: {line}");
            }
        }
    }

    #[test]
    fn only_a_call_of_date_gets_the_date_check() {
        for (line, expected) in [
            (r#"[ "$(date -d tomorrow +%d)" = 01 ] && close"#, true),
            ("tar czf data-`/bin/date +%F`.tgz data", true),
            ("[ $(($(TZ=UTC date +%s) / 86400 % 2)) = 0 ] && a", true),
            ("flock /a bash -lc 'dump > $(date +%F)'", true),
            ("update --sort date '$(date)' # date", false),
        ] {
            assert_eq!(with_checks(line).starts_with(DATE_CHECK), expected, "{line}");
        }
    }

    #[test]
    fn a_line_that_calls_date_runs_for_another_day_only_on_schedule() {
        let line = "date > /dev/null; echo done | cat";
        for (requester, attempt, expected) in
            [("", "1", (0, "done")), ("ann", "1", (1, "")), ("", "2", (1, ""))]
        {
            let variables = [
                ("ESCAPEMENT_REQUESTED_BY", requester),
                ("ESCAPEMENT_ATTEMPT", attempt),
                ("ESCAPEMENT_RUN_BUSINESS_DATE", "2001-01-31"),
                ("ESCAPEMENT_RUN_TIMEZONE", "UTC"),
            ];
            let (code, output) = run("/bin/sh", line, &variables);
            assert_eq!((code, output.as_str()), expected, "{requester} {attempt}");
        }
    }
}
