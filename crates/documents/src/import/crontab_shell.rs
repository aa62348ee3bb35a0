//! Splits a shell command line into simple commands, to name a job and to find its background processes.
//!
//! Nothing is expanded or validated: the job's shell still receives the original text.

use std::iter::Peekable;
use std::mem;
use std::str::Chars;

/// Appended to a line, makes the shell wait for its background processes and keeps its exit status.
pub(super) const WAIT: &str = "\nstatus=$?; wait; exit $status";
/// Programs that start a process which outlives them.
const DAEMONIZERS: [&str; 6] = ["daemon", "daemonize", "screen", "setsid", "start-stop-daemon", "tmux"];

/// A command without its redirections.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SimpleCommand {
    /// The words, without quotes.
    pub(super) words: Vec<String>,
    terminator: Terminator,
    is_in_subshell: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Terminator {
    Background,
    /// `&>`: a redirection in bash, but `&` followed by `>` in a POSIX shell.
    BashRedirection,
    Other,
}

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

#[derive(Default)]
struct Splitter {
    commands: Vec<SimpleCommand>,
    words: Vec<String>,
    word: Option<String>,
    is_redirected: bool,
    depth: usize,
}

impl Splitter {
    fn word(&mut self) -> &mut String {
        self.word.get_or_insert_default()
    }

    fn end_word(&mut self) {
        if let Some(word) = self.word.take()
            && !mem::take(&mut self.is_redirected)
        {
            self.words.push(word);
        }
    }

    fn end_command(&mut self, terminator: Terminator) {
        self.end_word();
        let words = mem::take(&mut self.words);
        self.commands.push(SimpleCommand { words, terminator, is_in_subshell: self.depth > 0 });
    }
}

/// Splits a line at its control operators. Commands may have no words.
pub(super) fn simple_commands(line: &str) -> Vec<SimpleCommand> {
    let mut splitter = Splitter::default();
    let mut chars = line.chars().peekable();
    while let Some(char) = chars.next() {
        match char {
            '#' if splitter.word.is_none() => break,
            ' ' | '\t' => splitter.end_word(),
            '\\' => splitter.word().extend(chars.next()),
            '\'' => splitter.word().extend(chars.by_ref().take_while(|char| *char != '\'')),
            '"' => read_quoted(&mut chars, '"', splitter.word()),
            '`' => {
                read_quoted(&mut chars, '`', &mut String::new());
                splitter.word().push('$');
            }
            '$' if chars.peek() == Some(&'(') => {
                skip_substitution(&mut chars);
                splitter.word().push('$');
            }
            '<' | '>' => {
                splitter.word.take_if(|word| word.bytes().all(|byte| byte.is_ascii_digit()));
                splitter.end_word();
                while chars.next_if(|next| "<>&|".contains(*next)).is_some() {}
                splitter.is_redirected = true;
            }
            '&' | '|' if chars.next_if_eq(&'&').is_some() => splitter.end_command(Terminator::Other),
            '&' if chars.peek() == Some(&'>') => splitter.end_command(Terminator::BashRedirection),
            '&' => splitter.end_command(Terminator::Background),
            ';' | '|' | '\n' => splitter.end_command(Terminator::Other),
            '(' | ')' => {
                splitter.end_command(Terminator::Other);
                splitter.depth = splitter.depth.saturating_add_signed(if char == '(' { 1 } else { -1 });
            }
            _ => splitter.word().push(char),
        }
    }
    splitter.end_command(Terminator::Other);
    splitter.commands
}

fn read_quoted(chars: &mut Peekable<Chars<'_>>, quote: char, word: &mut String) {
    while let Some(char) = chars.next().filter(|char| *char != quote) {
        word.extend(if char == '\\' { chars.next() } else { Some(char) });
    }
}

fn skip_substitution(chars: &mut Peekable<Chars<'_>>) {
    let mut depth = 0_usize;
    while let Some(char) = chars.next() {
        match char {
            '\\' => drop(chars.next()),
            '\'' => drop(chars.find(|char| *char == '\'')),
            '"' => read_quoted(chars, '"', &mut String::new()),
            '(' => depth += 1,
            ')' if depth <= 1 => return,
            ')' => depth -= 1,
            _ => {}
        }
    }
}

/// The last component of a path.
pub(super) fn base_name(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().unwrap_or(path)
}

/// Classifies the background processes of a line that `shell` runs.
pub(super) fn background(line: &str, shell: &str) -> Background {
    let is_posix = matches!(base_name(shell), "sh" | "dash");
    let commands = simple_commands(line);
    let in_background = |command: &&SimpleCommand| {
        command.terminator == Terminator::Background
            || is_posix && command.terminator == Terminator::BashRedirection
    };
    let detaches = |command: &SimpleCommand| {
        let nested = command.words.windows(2).filter(|pair| pair[0] == "-c");
        let mut nested = nested.flat_map(|pair| simple_commands(&pair[1]));
        command.words.first().is_some_and(|program| DAEMONIZERS.contains(&base_name(program)))
            || nested.any(|command| command.terminator == Terminator::Background)
    };
    let started: Vec<&SimpleCommand> = commands.iter().filter(in_background).collect();
    if commands.iter().any(detaches) || started.iter().any(|command| command.is_in_subshell) {
        return Background::Detached;
    }
    // The last `&` may be escaped or part of a comment, so the line is split again without it.
    let is_trailing = |rest: &str| !simple_commands(rest).iter().any(|command| in_background(&command));
    match started.len() {
        0 => Background::None,
        1 if line.strip_suffix('&').is_some_and(is_trailing) => Background::Trailing,
        _ => Background::Children,
    }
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
