//! The syntax of a crontab, as Debian's cron reads it: lines, settings, `%` and the user field.

use std::path::Path;

use escapement_formats::text;

/// User names that are not also program names.
const USERS: [&str; 4] = ["root", "www-data", "nobody", "postgres"];
/// Shell keywords and builtins that can start a command.
const SHELL_WORDS: [&str; 21] = [
    ".", "[", "[[", "{", "case", "cd", "command", "eval", "exec", "export", "for", "if", "set", "source",
    "test", "time", "type", "ulimit", "umask", "until", "while",
];
/// Words that often start a command, and are rarely a subcommand, as `sync` is in `rclone sync`.
const COMMAND_STARTS: [&str; 28] = [
    ".",
    "[",
    "bash",
    "bundle",
    "cd",
    "command",
    "curl",
    "docker",
    "echo",
    "find",
    "flock",
    "if",
    "ionice",
    "java",
    "mysqldump",
    "nice",
    "npm",
    "perl",
    "pg_dump",
    "php",
    "python",
    "python3",
    "rsync",
    "ruby",
    "run-parts",
    "sh",
    "tar",
    "wget",
];
/// Programs whose names are also common subcommands.
const SUBCOMMANDS: [&str; 12] =
    ["clear", "dump", "exec", "export", "import", "install", "ping", "prune", "rm", "set", "sync", "test"];
/// Directories searched for programs that a crontab names without a path.
const PROGRAMS: [&str; 6] = ["/usr/bin", "/bin", "/usr/local/bin", "/usr/sbin", "/sbin", "/usr/local/sbin"];
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
/// cron separates fields with these characters only.
pub(super) const BLANKS: [char; 2] = [' ', '\t'];

/// A line of a file.
pub(super) struct DecodedLine {
    /// From 1.
    pub(super) number: usize,
    pub(super) text: String,
    pub(super) is_latin1: bool,
}

/// Splits a file into lines. cron reads bytes, so a line that is not UTF-8 is read as Latin-1.
pub(super) fn decode_lines(bytes: &[u8]) -> Vec<DecodedLine> {
    let bytes = text::utf8_or_raw(bytes);
    let decode = |(number, line): (usize, &[u8])| {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let utf8 = std::str::from_utf8(line);
        let text = utf8.map_or_else(|_| line.iter().copied().map(char::from).collect(), str::to_owned);
        DecodedLine { number, text, is_latin1: utf8.is_err() }
    };
    let line_end = if bytes.contains(&b'\n') { b'\n' } else { b'\r' };
    (1..).zip(bytes.split(|byte| *byte == line_end)).map(decode).collect()
}

/// What a line is. Anything that is not recognised is an entry, which is either imported or reported.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line<'a> {
    Blank,
    Comment(&'a str),
    Setting { name: &'a str, value: &'a str },
    Entry(&'a str),
}

impl<'a> Line<'a> {
    pub(super) fn parse(line: &'a str) -> Self {
        let line = line.trim_matches(BLANKS);
        if line.is_empty() {
            Self::Blank
        } else if let Some(comment) = line.strip_prefix('#') {
            Self::Comment(comment)
        } else {
            setting(line).unwrap_or(Self::Entry(line))
        }
    }
}

/// Parses `NAME = value`. Either side may be quoted as a whole; there are no escapes and no comments.
fn setting(line: &str) -> Option<Line<'_>> {
    let (name, value) = line.split_once('=')?;
    let name = unquoted(name.trim_matches(BLANKS))?;
    let value = unquoted(value.trim_matches(BLANKS))?;
    (!name.is_empty() && !name.contains(BLANKS)).then_some(Line::Setting { name, value })
}

/// Returns `None` if an opening quote is not closed, or text follows the closing one.
fn unquoted(text: &str) -> Option<&str> {
    let Some(quote) = text.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        return Some(text);
    };
    text[1..].strip_suffix(quote).filter(|inner| !inner.contains(quote))
}

/// Splits off the first `words` words of a line, joined by single spaces. The rest is never empty.
pub(super) fn split_words(line: &str, words: usize) -> Option<(String, &str)> {
    let mut taken = Vec::with_capacity(words);
    let mut rest = line.trim_start_matches(BLANKS);
    for _ in 0..words {
        let (word, after) = rest.split_once(BLANKS)?;
        taken.push(word);
        rest = after.trim_start_matches(BLANKS);
    }
    (!rest.is_empty()).then(|| (taken.join(" "), rest))
}

/// Splits an entry into its schedule and the rest.
pub(super) fn split_schedule(entry: &str) -> Option<(String, &str)> {
    split_words(entry, if entry.starts_with('@') { 1 } else { 5 })
}

/// Reduces each step that exceeds its field to the field's size. For cron, both select only the first value.
pub(super) fn limit_steps(expression: &str) -> String {
    let limit = |(field, size): (&str, u32)| {
        let parts = field.split(',').map(|part| match part.split_once('/') {
            Some((range, step)) if step.parse::<u32>().is_ok_and(|step| step > size) => {
                format!("{range}/{size}")
            }
            _ => part.to_owned(),
        });
        parts.collect::<Vec<_>>().join(",")
    };
    expression.split(' ').zip([60, 24, 31, 12, 7]).map(limit).collect::<Vec<_>>().join(" ")
}

/// The first field of a valid task schedule that Debian's cron rejects, such as `5/15`, `L`, `H` or `?`.
pub(super) fn field_unknown_to_cron(expression: &str) -> Option<&str> {
    const NICKNAMES: [&str; 7] =
        ["@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly"];
    let is_value = |value: &str| {
        value.bytes().all(|byte| byte.is_ascii_digit())
            || value.len() >= 3 && value.bytes().all(|byte| byte.is_ascii_alphabetic())
    };
    let is_known = |part: &str| {
        let range = part.split('/').next().unwrap_or(part);
        range == "*" || range.split('-').all(is_value) && (range == part || range.contains('-'))
    };
    expression.split(' ').find(|field| !NICKNAMES.contains(field) && !field.split(',').all(is_known))
}

/// Whether a word looks like a field of a schedule.
pub(super) fn is_time_field(word: &str) -> bool {
    let is_value = |part: &str| {
        matches!(part, "*" | "?")
            || !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit())
            || WEEKDAYS.iter().any(|day| part.eq_ignore_ascii_case(day))
    };
    word.split([',', '-', '/', '#']).all(is_value)
}

/// Whether a comment is a disabled entry or a line of the usual diagram of the columns.
pub(super) fn is_boilerplate(comment: &str) -> bool {
    let comment = comment.trim_start_matches(['#', ' ', '\t']);
    let is_schedule =
        |(schedule, _): (String, &str)| schedule.starts_with('@') || schedule.split(' ').all(is_time_field);
    legend(comment).is_some() || split_schedule(comment).is_some_and(is_schedule)
}

/// If the comment only names the columns, returns whether they include a user.
fn legend(comment: &str) -> Option<bool> {
    let (fields, rest) = split_words(comment, 5)?;
    let is_legend = fields.eq_ignore_ascii_case("m h dom mon dow")
        || fields == "* * * * *" && rest.ends_with("command to be executed");
    is_legend.then(|| rest.starts_with("user"))
}

/// Returns the word after an entry's schedule, if it could be a user name, and the command after it.
pub(super) fn possible_user(entry: &str) -> Option<(String, &str)> {
    let (word, command) = split_words(split_schedule(entry)?.1, 1)?;
    let is_name = word.chars().all(|char| char.is_ascii_alphanumeric() || "_-".contains(char));
    (is_name && !command.starts_with(['-', '>', '|', '&'])).then_some((word, command))
}

pub(super) fn is_program(word: &str) -> bool {
    SHELL_WORDS.contains(&word) || PROGRAMS.iter().any(|directory| Path::new(directory).join(word).exists())
}

/// The word after an entry's schedule, if it is more likely a user than a program.
pub(super) fn suspected_user(entry: &str) -> Option<String> {
    let (word, command) = possible_user(entry)?;
    let next = command.split([' ', '\t', ';', '&', '|', '>']).next().unwrap_or_default();
    let is_command = next.starts_with(['/', '(', '$', '~'])
        || next.starts_with("./")
        || next.contains('=')
        || COMMAND_STARTS.contains(&next)
        || !next.is_empty() && is_program(next) && !SUBCOMMANDS.contains(&next)
        || next == "test" && command.contains(" -");
    // `backup` and `mail` are users as well as programs, but no program takes a shell's `if` or `[`.
    let is_shell_syntax = matches!(next, "[" | "if" | "cd") && !SHELL_WORDS.contains(&word.as_str());
    (USERS.contains(&word.as_str()) || is_shell_syntax || is_command && !is_program(&word)).then_some(word)
}

/// How sure it is that the entries of a crontab have a user field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UserFields {
    No,
    /// Only its header or its path says so, and both get copied.
    Probably,
    /// An entry has a well-known user.
    Yes,
}

/// `has_system_name` says that the file is named like `/etc/crontab`.
pub(super) fn user_fields(lines: &[DecodedLine], has_system_name: bool) -> UserFields {
    let mut has_legend = false;
    let mut users = Vec::new();
    for line in lines {
        match Line::parse(&line.text) {
            Line::Comment(comment) => has_legend |= legend(comment) == Some(true),
            Line::Entry(entry) if split_schedule(entry).is_some() => match possible_user(entry) {
                Some((user, _)) => users.push(user),
                None if has_system_name => {}
                None => return UserFields::No,
            },
            _ => {}
        }
    }
    if users.iter().any(|user| USERS.contains(&user.as_str())) {
        return UserFields::Yes;
    }
    if users.iter().any(|user| has_system_name || has_legend && !is_program(user)) {
        UserFields::Probably
    } else {
        UserFields::No
    }
}

/// Splits a command from its standard input at the first unescaped `%`.
///
/// In the command, `\%` and `\\` lose their backslash. In the input only `\%` does, and `%` is a line break.
pub(super) fn split_input(text: &str) -> (String, Option<String>) {
    let mut command = String::new();
    let mut chars = text.chars().peekable();
    while let Some(char) = chars.next().filter(|char| *char != '%') {
        let escaped = chars.next_if(|next| char == '\\' && matches!(next, '%' | '\\'));
        command.push(escaped.unwrap_or(char));
    }
    let rest: String = chars.collect();
    let mut input = rest.split("\\%").map(|part| part.replace('%', "\n")).collect::<Vec<_>>().join("%");
    if !input.is_empty() && !input.ends_with('\n') {
        input.push('\n');
    }
    (command.trim_end_matches(BLANKS).to_owned(), Some(input).filter(|input| !input.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percent_signs_and_backslashes_are_read_as_by_cron() {
        for (text, command, input) in [
            (r"date +\%F", "date +%F", None),
            (r"echo 'a\\b' \n \\\%", r"echo 'a\b' \n \%", None),
            (r"echo a\\%b", r"echo a\", Some("b\n")),
            ("mail a%Hello%%there%", "mail a", Some("Hello\n\nthere\n")),
            (r"cat%5\% a\\b", "cat", Some("5% a\\\\b\n")),
            ("cat%", "cat", None),
        ] {
            assert_eq!(split_input(text), (command.to_owned(), input.map(str::to_owned)), "{text}");
        }
    }

    #[test]
    fn a_setting_is_quoted_as_a_whole_and_has_no_comment() {
        for (line, name, value) in [
            ("A = b c  ", "A", "b c"),
            ("'A'=\" b \"", "A", " b "),
            ("a.b=c # d", "a.b", "c # d"),
            ("A=b=\"c\"", "A", "b=\"c\""),
            ("A=", "A", ""),
        ] {
            assert_eq!(Line::parse(line), Line::Setting { name, value });
        }
        for line in ["A=\"b\" # c", "A='b", "export A=b", "@daily A=b c", "* * * * * A=b c"] {
            assert_eq!(Line::parse(line), Line::Entry(line));
        }
    }
}
