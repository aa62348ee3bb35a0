//! Finds the words of a command that are certain to be data.
//!
//! Invariant: a word counts as data only if every recognised program before it has stopped reading options and code. Where
//! that cannot be shown, as after an unknown option, no later word does.

use std::collections::BTreeSet;

use escapement_base::braces;

use super::is_code_variable;
use super::programs::{Program, ProgramKind, lists, name_of};

/// Names under which a program opens its standard input.
const INPUT_NAMES: [&str; 4] = ["-", "/dev/stdin", "/dev/fd/0", "/proc/self/fd/0"];
/// Programs within programs. The bound keeps the time for a command linear.
const NESTING_MAX: usize = 16;
/// The position of data in a command that has none, even if words are appended.
const NOWHERE: usize = usize::MAX;

/// How a command treats its words and its input.
#[derive(Debug, Default)]
pub(super) struct Reading {
    /// The words from this position on are data.
    data_from: usize,
    /// The positions of earlier words that are data, such as those that set a harmless variable.
    earlier_data: BTreeSet<usize>,
    /// Whether standard input may be code.
    pub(super) runs_input: bool,
    nesting: usize,
}

/// The options and operands that one program has read.
#[derive(Default)]
struct Options {
    /// The position of the next word.
    next: usize,
    /// `--` was read.
    are_ended: bool,
    has_code: bool,
    /// Python's options end with its code.
    is_code_last: bool,
    has_unsafe_word: bool,
    runs_input: bool,
}

impl Reading {
    pub(super) fn of(words: &[&str]) -> Self {
        let mut reading = Self::default();
        reading.command(words, 0);
        reading
    }

    pub(super) fn is_data(&self, position: usize) -> bool {
        position >= self.data_from || self.earlier_data.contains(&position)
    }

    fn code_until(&mut self, end: usize) {
        self.data_from = self.data_from.max(end);
    }

    /// Reads the command whose program is at `start`.
    fn command(&mut self, words: &[&str], start: usize) {
        self.nesting += 1;
        self.code_until(start + 1);
        if self.nesting > NESTING_MAX || self.program(words, start).is_none() {
            self.data_from = NOWHERE;
            self.runs_input = true;
        }
    }

    /// Returns `None` if the command cannot be understood.
    fn program(&mut self, words: &[&str], start: usize) -> Option<()> {
        let mut options = Options { next: start + 1, ..Options::default() };
        let Some(program) = Program::find(words.get(start)?) else {
            self.other_program(words, start);
            return Some(());
        };
        let subcommand = (start..words.len()).find(|at| matches!(words[*at], "run" | "exec" | "create"));
        match program.kind {
            ProgramKind::Shell => self.interpreter(words, program, options, 1)?,
            ProgramKind::Interpreter(operands) => self.interpreter(words, program, options, operands)?,
            ProgramKind::Wrapper(_) | ProgramKind::Xargs => {
                self.options(words, program, &mut options)?;
                if program.kind == ProgramKind::Wrapper(1) {
                    options.next += 1;
                    self.options(words, program, &mut options)?;
                }
                let sets_variables = matches!(name_of(words[start]), "env" | "sudo");
                while sets_variables && words.get(options.next)?.contains('=') {
                    self.assignment(words, options.next);
                    options.next += 1;
                }
                self.wrapped(words, &options)?;
                self.runs_input |= program.kind == ProgramKind::Xargs && self.data_from > words.len();
            }
            ProgramKind::ContainerEngine => {
                let Some(subcommand) = subcommand else {
                    self.other_program(words, start);
                    return Some(());
                };
                options.next = subcommand + 1;
                self.options(words, program, &mut options)?;
                options.next += 1;
                if options.next >= words.len() && !options.has_unsafe_word {
                    // The image's own command is unknown, like that of any other program.
                    self.code_until(options.next + 1);
                } else {
                    self.wrapped(words, &options)?;
                }
            }
            ProgramKind::Kubectl => {
                match subcommand.and_then(|from| (from..words.len()).find(|at| words[*at] == "--")) {
                    Some(separator) => self.command(words, separator + 1),
                    None => self.other_program(words, start),
                }
            }
            ProgramKind::Find => {
                let is_command =
                    |at: &usize| matches!(words[*at - 1], "-exec" | "-execdir" | "-ok" | "-okdir");
                let mut command_end = start;
                for at in start + 1..words.len() {
                    if at >= command_end && is_command(&at) {
                        command_end = (at..words.len())
                            .find(|at| matches!(words[*at], ";" | "+"))
                            .unwrap_or(words.len());
                        let mut inner = Self { nesting: self.nesting, ..Self::default() };
                        inner.command(&words[..command_end], at);
                        self.runs_input |= inner.runs_input;
                        // A value could end the command, and so only part of a word is safe.
                        self.earlier_data.extend(
                            (at..command_end)
                                .filter(|at| inner.is_data(*at) && braces::opened(words[*at]).is_none()),
                        );
                    } else if at > command_end
                        && (lists(program.valued, words[at - 1]) || words[at].starts_with(['/', '.']))
                    {
                        self.earlier_data.insert(at);
                    }
                }
                self.data_from = NOWHERE;
            }
            ProgramKind::Ssh => {
                self.options(words, program, &mut options)?;
                options.next += 1;
                self.options(words, program, &mut options)?;
                let line: Vec<&str> =
                    words.get(options.next..)?.iter().flat_map(|word| word.split_whitespace()).collect();
                self.command(&line, 0);
                self.earlier_data.clear();
                self.data_from = NOWHERE;
            }
            ProgramKind::CodeInArguments => {
                self.data_from = NOWHERE;
                self.runs_input |=
                    words[start..].iter().any(|word| INPUT_NAMES.iter().any(|name| word.ends_with(name)));
            }
            ProgramKind::CodeAnywhere => return None,
        }
        Some(())
    }

    fn wrapped(&mut self, words: &[&str], options: &Options) -> Option<()> {
        self.command(words, options.next);
        (!options.has_unsafe_word).then_some(())
    }

    /// An unknown program may start a known one. A name alone, as in `--shell sh`, is no sign of that.
    fn other_program(&mut self, words: &[&str], start: usize) {
        let starts_command = |at: &usize| {
            let is_followed_by_option = words.get(at + 1).is_some_and(|next| next.starts_with('-'));
            let is_introduced = matches!(words[at - 1], "--" | "run" | "exec");
            let is_interpreter =
                |program: &Program| matches!(program.kind, ProgramKind::Shell | ProgramKind::Interpreter(_));
            let is_option_value = words[at - 1].starts_with("--")
                && words.get(at + 1).is_some_and(|next| next.starts_with("--"));
            let known = Program::find(words[*at]).filter(|_| !words[*at].starts_with('-'));
            known.is_some_and(|program| {
                is_introduced || (is_interpreter(program) && is_followed_by_option && !is_option_value)
            })
        };
        if let Some(inner) = (start + 1..words.len()).find(starts_command) {
            // The words before it belong to the unknown program.
            self.earlier_data.extend(start + 1..inner);
            self.command(words, inner);
        }
    }

    fn interpreter(
        &mut self,
        words: &[&str],
        program: &Program,
        mut options: Options,
        operands: usize,
    ) -> Option<()> {
        self.options(words, program, &mut options)?;
        for _ in 1..operands {
            options.has_unsafe_word |=
                words.get(options.next).is_some_and(|word| lists(program.unsafe_words, word));
            options.next += 1;
            self.options(words, program, &mut options)?;
        }
        let operand = words.get(options.next);
        // Even after its code, an interpreter reads the next word as an option, unless `--` comes first.
        let is_operand_data = options.has_code && (options.are_ended || options.is_code_last);
        options.has_unsafe_word |=
            !is_operand_data && operand.is_some_and(|word| lists(program.unsafe_words, word));
        self.code_until(if options.has_unsafe_word {
            NOWHERE
        } else {
            options.next + usize::from(!is_operand_data)
        });
        self.runs_input |= options.runs_input
            || (!options.has_code && operand.is_none_or(|word| INPUT_NAMES.contains(word)));
        Some(())
    }

    /// Advances to the next operand. Returns `None` at an unknown option.
    fn options(&mut self, words: &[&str], program: &Program, options: &mut Options) -> Option<()> {
        let is_shell = program.kind == ProgramKind::Shell;
        while let Some(&word) =
            words.get(options.next).filter(|_| !options.are_ended && !options.is_code_last)
        {
            let is_option = word.starts_with('-') || (is_shell && word.starts_with('+'));
            if !is_option || (word == "-" && !is_shell && !lists(program.flags, word)) {
                break;
            }
            options.next += 1;
            if word == "--" || (word == "-" && is_shell) {
                options.are_ended = true;
            } else if let Some((name, argument)) = word.split_once('=').filter(|_| word.starts_with("--")) {
                // An attached argument shows the option's arity, so it need not be known. It may be abbreviated.
                options.has_unsafe_word |=
                    program.unsafe_words.split(' ').any(|known| known.starts_with(name));
                options.runs_input |= INPUT_NAMES.contains(&argument);
                options.has_code |= lists(program.code, name);
            } else if [program.flags, program.valued, program.code].iter().any(|list| lists(list, word))
                && !word.starts_with('+')
            {
                self.option(words, program, options, word, "")?;
            } else if word.starts_with("--") {
                return None;
            } else {
                for (offset, letter) in word.char_indices().skip(1) {
                    // A shell takes the argument of `-o` from the next word, even inside a group.
                    let rest = if is_shell { "" } else { &word[offset + letter.len_utf8()..] };
                    if self.option(words, program, options, &format!("-{letter}"), rest)? && !is_shell {
                        break;
                    }
                }
            }
        }
        Some(())
    }

    /// Reads one option, with the rest of its word. Returns whether it has an argument.
    fn option(
        &mut self,
        words: &[&str],
        program: &Program,
        options: &mut Options,
        name: &str,
        rest: &str,
    ) -> Option<bool> {
        options.has_unsafe_word |= lists(program.unsafe_words, name);
        if lists(program.flags, name) {
            options.runs_input |= program.kind == ProgramKind::Shell && name == "-s";
            return Some(false);
        }
        let is_code = lists(program.code, name);
        if !is_code && !lists(program.valued, name) {
            return None;
        }
        let argument = if rest.is_empty() { *words.get(options.next)? } else { rest };
        if rest.is_empty() {
            if program.kind == ProgramKind::ContainerEngine && matches!(name, "-e" | "--env") {
                self.assignment(words, options.next);
            }
            options.next += 1;
        }
        options.has_code |= is_code;
        options.is_code_last = is_code && lists(program.code, "-m");
        options.has_unsafe_word |= name == "-m" && is_code && lists(program.unsafe_words, argument);
        options.runs_input |=
            INPUT_NAMES.contains(&argument) || (options.has_unsafe_word && options.is_code_last);
        Some(true)
    }

    fn assignment(&mut self, words: &[&str], position: usize) {
        let is_name = |name: &str| {
            !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        };
        if words[position].split_once('=').is_some_and(|(name, _)| is_name(name) && !is_code_variable(name)) {
            self.earlier_data.insert(position);
        }
    }
}
