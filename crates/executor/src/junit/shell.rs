//! What a shell hides about a test runner: its exit code, other failures in its pipeline, and the commands that it skipped.
//!
//! The text of a script is only scanned, so a command counts as skipped in doubt.

use escapement_domain::task::action::Action;
use escapement_domain::task::script::InterpreterSource;

pub(super) const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];
/// The first words of commands that do not run tests, or whose failure the script handles.
const PREPARATIONS: [&str; 15] = [
    "cd", "rm", "mkdir", "cp", "export", "set", ".", "source", "[", "[[", "test", "if", "trap", "echo",
    "printf",
];
/// Words by which a command installs a runner, or asks it for something else than a run.
const QUERIES: [&str; 5] = ["install", "--collect-only", "--list", "--listTests", "--version"];
const RUNNERS: [&str; 11] = [
    "test",
    "--test",
    "pytest",
    "xmlrunner",
    "jest",
    "vitest",
    "mocha",
    "nextest",
    "ctest",
    "gotestsum",
    "run_tests.py",
];
/// Options that stop a runner silently at its first failure. The short ones mean something else after another word.
const FAIL_FAST_OPTIONS: [(&str, &str); 11] = [
    ("", "--bail"),
    ("", "--bail=1"),
    ("", "--failfast"),
    ("", "-failfast"),
    ("", "--fail-fast"),
    ("", "--stop-on-failure"),
    ("", "-Dsurefire.skipAfterFailureCount=1"),
    ("mocha", "-b"),
    ("jest", "-b"),
    ("xmlrunner", "-f"),
    ("unittest", "-f"),
];

/// Bash commands in one line that record hidden exit codes in the file `$_escapement_report`.
pub(crate) fn recorder(script: &str) -> String {
    let mut text = String::from(r#"trap '_escapement_failed "$LINENO ${PIPESTATUS[*]}"' ERR;"#);
    if script.contains("xargs") {
        for line in include_str!("xargs.bash").lines().filter(|line| !line.starts_with('#')) {
            text.extend([" ", line.trim()]);
        }
    }
    text
}

/// A pipeline, with the alternatives after its `||`.
struct Command {
    text: String,
    last_line: usize,
    is_before_and: bool,
    /// The number of `if` and `case` commands around it.
    depth: usize,
    /// Whether it follows `else` or `;;`, or is an `elif`.
    starts_branch: bool,
}

impl Command {
    fn has_word(&self, words: &[&str]) -> bool {
        self.text.split_whitespace().any(|word| words.contains(&file_name(word)))
    }

    fn is_preparation(&self) -> bool {
        let first = self.text.split_whitespace().find(|word| !["then", "else", "do", "{"].contains(word));
        !self.text.contains("xargs")
            && (PREPARATIONS.contains(&first.unwrap_or_default()) || self.has_word(&QUERIES))
    }

    fn only_prints(&self) -> bool {
        let text = self.text.trim();
        text == "exit 0"
            || text.starts_with("echo ") && !text.contains(['>', '|', '`']) && !text.contains("$(")
    }

    fn is_runner(&self) -> bool {
        !self.is_preparation() && (self.has_word(&RUNNERS) || self.text.contains("--junit"))
    }
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn commands(script: &str) -> Vec<Command> {
    let mut commands = Vec::new();
    let mut text = String::new();
    let mut quote = None;
    let mut depth = 0_usize;
    let mut has_branch_ended = false;
    for (index, line) in script.lines().enumerate() {
        let mut end = |text: &mut String, is_before_and| {
            let text = std::mem::take(text);
            match text.trim() {
                "" | "}" => {}
                "fi" | "esac" => {
                    depth = depth.saturating_sub(1);
                    has_branch_ended = false;
                }
                ";;" => has_branch_ended = true,
                trimmed => {
                    let mut words = trimmed.split_whitespace();
                    let starts_branch = std::mem::take(&mut has_branch_ended)
                        || words.clone().next().is_some_and(|word| ["else", "elif"].contains(&word));
                    let opens = words
                        .find(|word| !["then", "else", "do", "{"].contains(word))
                        .is_some_and(|word| ["if", "case"].contains(&word));
                    commands.push(Command {
                        text,
                        last_line: index + 1,
                        is_before_and,
                        depth,
                        starts_branch,
                    });
                    depth += usize::from(opens);
                }
            }
        };
        let mut characters = line.chars();
        let mut is_continued = false;
        while let Some(character) = characters.next() {
            match character {
                '\\' if quote != Some('\'') => is_continued = characters.next().is_none(),
                _ if quote == Some(character) => quote = None,
                _ if quote.is_some() => text.push(character),
                '\'' | '"' => quote = Some(character),
                '#' if text.is_empty() || text.ends_with([' ', '\t']) => break,
                ';' => {
                    end(&mut text, false);
                    if characters.as_str().starts_with(';') {
                        end(&mut ";;".into(), false);
                    }
                }
                '&' if characters.as_str().starts_with('&') => {
                    characters.next();
                    end(&mut text, true);
                }
                '(' | ')' => text.push(' '),
                _ => text.push(character),
            }
        }
        if quote.is_none() && !is_continued && !text.trim_end().ends_with('|') {
            end(&mut text, false);
        }
    }
    commands
}

fn command_line(action: &Action) -> Vec<String> {
    match action {
        Action::Process(it) => [std::slice::from_ref(&it.program), &it.args[..]].concat(),
        Action::Container(it, _) => [&it.entrypoint[..], &it.command[..]].concat(),
        _ => Vec::new(),
    }
}

pub(super) fn command_texts(script: &str) -> Vec<String> {
    commands(script).into_iter().map(|command| command.text).collect()
}

/// The action's command line and script, as one script.
pub(crate) fn commands_of(action: &Action) -> String {
    let script = action.script().map_or("", |script| &script.text);
    format!("{}\n{script}", command_line(action).join(" "))
}

/// The option with which a script's runner stops at its first failure without saying so.
pub(crate) fn fail_fast_option_in(script: &str) -> Option<&'static str> {
    for command in commands(script) {
        for (runner, option) in FAIL_FAST_OPTIONS {
            let mut words = command
                .text
                .split_whitespace()
                .skip_while(|word| !runner.is_empty() && file_name(word) != runner);
            if words.any(|word| word == option) {
                return Some(option);
            }
        }
    }
    None
}

fn has_option(word: &str, letter: char) -> bool {
    word.starts_with('-') && !word.starts_with("--") && word.contains(letter)
}

/// The first command of a called script that its runner's failure keeps from running.
pub(super) fn command_after_runner(script: &str) -> Option<String> {
    let mut options = script.lines().filter(|line| line.starts_with("#!") || line.starts_with("set "));
    let stops = !script.contains("set +e")
        && options.any(|line| line.split_whitespace().any(|word| word == "errexit" || has_option(word, 'e')));

    let commands = commands(script);
    commands.iter().enumerate().find_map(|(position, runner)| {
        let ends_early = runner.is_before_and || stops && !runner.text.contains("||");
        let later = &commands[position + 1..];
        (runner.is_runner() && ends_early).then(|| next_work(runner.depth, later))?
    })
}

/// The first of the `later` commands that follows one at `depth`, and does more than print.
fn next_work(mut depth: usize, later: &[Command]) -> Option<String> {
    let mut is_other_branch = false;
    for command in later {
        if command.depth < depth {
            depth = command.depth;
            is_other_branch = false;
        }
        is_other_branch |= command.depth == depth && command.starts_branch;
        if !is_other_branch && !command.only_prints() {
            return Some(command.text.trim().to_owned());
        }
    }
    None
}

/// Whether a runner's failure may have kept a command of the action's shell from running.
pub(crate) fn may_skip_commands(action: &Action, failed_line: Option<u32>) -> bool {
    let words = command_line(action);
    let is_default = action.script().is_some_and(|script| script.interpreter == InterpreterSource::Default);
    if !is_default && !words.iter().any(|word| SHELLS.contains(&file_name(word))) {
        return false;
    }

    let argument = words.iter().position(|word| has_option(word, 'c')).and_then(|at| words.get(at + 1));
    let Some(text) = action.script().map(|script| &script.text).or(argument) else { return false };
    let stops = is_default || text.contains("set -e") || words.iter().any(|word| has_option(word, 'e'));
    has_later_commands(text, failed_line.map(|line| line as usize), stops && !text.contains("set +e"))
}

/// `stops` says that any failure ends the script. Bash reports no `failed_line` for a command before `&&`.
pub(super) fn has_later_commands(script: &str, failed_line: Option<usize>, stops: bool) -> bool {
    // The scan does not know here-documents, whose text may open a quote.
    if let Some(line) = failed_line {
        let lines = script.lines().skip(line.saturating_sub(1)).map(str::trim);
        let mut later = lines.skip_while(|line| line.ends_with(['|', '\\'])).skip(1);
        if later.any(|line| !line.starts_with('#') && !["", "fi", "esac", ";;", ")"].contains(&line)) {
            return true;
        }
    }

    let mut commands = commands(script);
    let knows_runner = commands.iter().any(Command::is_runner);
    commands.pop();
    commands.iter().enumerate().any(|(position, command)| {
        let may_have_ended = match failed_line {
            Some(line) => command.last_line >= line && !command.is_before_and,
            None if knows_runner => stops && !command.text.contains("||"),
            None => command.is_before_and && position + 1 == commands.len(),
        };
        if knows_runner {
            command.is_runner() && (may_have_ended || command.is_before_and)
        } else {
            may_have_ended && !command.is_preparation()
        }
    })
}
