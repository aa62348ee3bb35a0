//! Finds the background processes of a command line, which cron does not wait for.

use escapement_formats::shell::{Shell, descendants};

/// Appended to a line, makes the shell wait for its background processes and keeps its exit status.
pub(super) const WAIT: &str = "\nstatus=$?; wait; exit $status";
/// The shells that understand what the import adds to a line.
const POSIX_SHELLS: [&str; 6] = ["ash", "bash", "dash", "ksh", "sh", "zsh"];
/// Programs that start a process which outlives them.
const DAEMONIZERS: [&str; 6] = ["daemon", "daemonize", "screen", "setsid", "start-stop-daemon", "tmux"];

/// How a line uses background processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Background {
    None,
    /// Its last character is its only `&` operator.
    Trailing,
    /// The shell can wait for them.
    Children,
    /// The shell cannot wait for them.
    Detached,
}

/// The words of each command of a line.
pub(super) fn simple_commands(line: &str) -> Vec<Vec<String>> {
    Shell::parse(line).map(|shell| shell.commands()).unwrap_or_default()
}

/// The last component of a path.
pub(super) fn base_name(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().unwrap_or(path)
}

pub(super) fn is_posix_shell(shell: &str) -> bool {
    POSIX_SHELLS.contains(&base_name(shell))
}

/// Classifies the background processes of a line that `shell` runs.
pub(super) fn background(line: &str, shell: &str) -> Background {
    let is_posix = matches!(base_name(shell), "sh" | "dash");
    let starts_nested = |pair: &[String]| pair[0] == "-c" && !ampersands(&pair[1], false, &[]).is_empty();
    let detaches = |words: &Vec<String>| {
        words.first().is_some_and(|program| DAEMONIZERS.contains(&base_name(program)))
            || words.windows(2).any(starts_nested)
    };

    let started = ampersands(line, is_posix, &[]);
    match started[..] {
        _ if simple_commands(line).iter().any(detaches) => Background::Detached,
        [] => Background::None,
        _ if started != ampersands(line, is_posix, &["subshell"]) => Background::Detached,
        [end] if end == line.len() => Background::Trailing,
        _ => Background::Children,
    }
}

/// Where each `&` operator ends, outside substitutions and the `skipped` kinds of nodes. A POSIX shell reads `&>` as `&` and `>`.
fn ampersands(line: &str, is_posix: bool, skipped: &[&str]) -> Vec<usize> {
    let Some(shell) = Shell::parse(line) else { return Vec::new() };
    let nodes =
        descendants(shell.root(), &[&["command_substitution", "arithmetic_expansion"], skipped].concat());
    let operators =
        nodes.into_iter().filter(|it| it.kind() == "&" || is_posix && it.kind().starts_with("&>"));
    operators.map(|operator| operator.end_byte()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ampersand_operator_starts_a_background_process() {
        for (line, expected) in [
            ("a && b 2>&1 >&2 <&- |& c", Background::None),
            (r#"curl 'x?a&b' "c&d" e\& $(f & g) # h &"#, Background::None),
            ("[ -d /x ] || /bin/a&", Background::Trailing),
            ("(a; b) > log 2>&1 &", Background::Trailing),
            ("a & b &", Background::Children),
            ("a & # b &", Background::Children),
            ("a &> /dev/null", Background::Children),
            ("(a &)", Background::Detached),
            ("bash -c 'a &'", Background::Detached),
            ("pgrep a || /usr/bin/screen -dm a", Background::Detached),
        ] {
            assert_eq!(background(line, "/bin/sh"), expected, "{line}");
        }
        assert_eq!(background("a &> /dev/null", "/bin/bash"), Background::None);
    }
}
