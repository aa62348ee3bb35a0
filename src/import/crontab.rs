//! crontabs: of a user, and of the system, where a user stands before each command.
//!
//! A job behaves as under cron: it runs in its user's home directory, beside an earlier one that still runs, without a limit of time,
//! and what was missed is not made good.

use serde_json::{Map, Value, json};

use super::{Imported, UNLIMITED, name_of, put};

/// How a crontab is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Crontab<'a> {
    /// What it is called when something is said of it.
    pub(crate) source: &'a str,
    /// The zone that is meant where it names none.
    pub(crate) zone: &'a str,
    /// Whether a user stands before each command.
    pub(crate) is_of_system: bool,
}

/// What is said above an entry, and holds for it.
#[derive(Clone, Default)]
struct Surroundings {
    shell: Option<String>,
    zone: Option<String>,
    jitter: Option<String>,
    variables: Map<String, Value>,
    comment: Vec<String>,
}

/// Reads a crontab.
pub(crate) fn crontab(text: &str, options: &Crontab<'_>) -> Imported {
    let (mut imported, mut around) = (Imported::default(), Surroundings::default());
    for (number, line) in (1..).zip(text.lines()) {
        let (line, place) = (line.trim(), format!("{}:{number}", options.source));
        if let Some(comment) = line.strip_prefix('#') {
            around.comment.push(comment.trim().to_owned());
        } else if line.is_empty() {
            around.comment.clear();
        } else if let Some((name, value)) = setting(line) {
            around.set(name, value, &place, &mut imported);
            around.comment.clear();
        } else {
            match entry(line, options, &around) {
                Ok(task) => imported.add(task),
                Err(why) => imported.note(&place, why),
            }
            around.comment.clear();
        }
    }
    imported
}

/// `NAME = value`, in quotes or not.
fn setting(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=')?;
    let name = name.trim().trim_matches(['"', '\'']);
    let is_name = !name.is_empty()
        && !name.starts_with(|first: char| first.is_ascii_digit())
        && name.chars().all(|char| char.is_ascii_alphanumeric() || char == '_');
    let value = value.trim();
    let quoted = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    is_name.then_some((name, quoted.unwrap_or(value)))
}

impl Surroundings {
    fn set(&mut self, name: &str, value: &str, place: &str, imported: &mut Imported) {
        match name {
            "SHELL" => self.shell = Some(value.to_owned()).filter(|shell| shell != "/bin/sh"),
            "CRON_TZ" => self.zone = Some(value.to_owned()).filter(|zone| !zone.is_empty()),
            "RANDOM_DELAY" => self.jitter = Some(format!("{value}m")).filter(|_| value != "0"),
            "MAILTO" | "MAILFROM" => {
                if !value.is_empty() {
                    let told = format!(
                        "nothing is mailed to {value}: `escapement logs TASK` shows what a job wrote, and \
                         `escapement notification put NAME --email ADDRESS` has failures mailed"
                    );
                    imported.note(place, told);
                }
            }
            _ => drop(self.variables.insert(name.to_owned(), json!(value))),
        }
    }
}

fn entry(line: &str, options: &Crontab<'_>, around: &Surroundings) -> Result<Value, String> {
    let fields = if line.starts_with('@') { 1 } else { 5 };
    let (expression, rest) = split(line, fields).ok_or("a schedule and a command are expected")?;
    if expression.eq_ignore_ascii_case("@reboot") {
        return Err(
            "@reboot has no counterpart, since a task is not of one machine: a systemd service does that"
                .into(),
        );
    }
    let (user, command) = if options.is_of_system {
        let (user, command) = split(rest, 1).ok_or("a user and a command are expected")?;
        (Some(user), command)
    } else {
        (None, rest)
    };
    let (command, input) = unescaped(command);
    let zone = around.zone.as_deref().unwrap_or(options.zone);
    // Relative paths were those of the home directory.
    let line = format!("cd; {command}");
    let mut action = match &around.shell {
        Some(shell) => json!({ "type": "process", "program": shell, "args": ["-c", line] }),
        None => json!({ "type": "process", "shell": line }),
    };
    put(&mut action, "env", around.variables.clone().into());
    put(&mut action, "stdin", json!(input));
    put(&mut action, "user", json!(user));
    let mut task = json!({
        "name": name_of(&command),
        "trigger": { "type": "cron", "expression": expression, "timezone": zone },
        "action": action,
        "timeout": UNLIMITED,
        "overlap": "allow",
        "misfire": { "policy": "skip" },
    });
    put(&mut task, "description", json!(Some(around.comment.join("\n")).filter(|text| !text.is_empty())));
    put(&mut task, "jitter", json!(around.jitter));
    Ok(task)
}

/// The first words of a line with single blanks between them, and what follows.
fn split(line: &str, words: usize) -> Option<(String, &str)> {
    let (mut taken, mut rest) = (Vec::with_capacity(words), line.trim_start());
    for _ in 0..words {
        let (word, after) = rest.split_once(char::is_whitespace)?;
        taken.push(word);
        rest = after.trim_start();
    }
    (!rest.is_empty()).then(|| (taken.join(" "), rest))
}

/// A `%` ends the command, and what follows is its input, where each further one is a line break; `\%` is one itself.
fn unescaped(command: &str) -> (String, Option<String>) {
    let (mut parts, mut is_escaped) = (vec![String::new()], false);
    for char in command.chars() {
        let last = parts.len() - 1;
        match char {
            '%' if is_escaped => {
                parts[last].pop();
                parts[last].push('%');
            }
            '%' => parts.push(String::new()),
            _ => parts[last].push(char),
        }
        is_escaped = char == '\\';
    }
    let input = parts.split_off(1);
    let input = (!input.is_empty()).then(|| input.join("\n") + "\n");
    (parts.concat().trim_end().to_owned(), input)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, is_of_system: bool) -> Imported {
        crontab(text, &Crontab { source: "crontab", zone: "Europe/Berlin", is_of_system })
    }

    #[test]
    fn a_job_behaves_as_under_cron() {
        let found = read(
            "PATH=/usr/local/bin:/usr/bin\nMAILTO=\"\"\n# Backs up\n# everything\n30 2 * * 1-5  /usr/local/bin/backup --all > log 2>&1\n",
            false,
        );
        assert_eq!(found.notes, Vec::<String>::new());
        let expected = json!({
            "name": "backup", "description": "Backs up\neverything",
            "trigger": { "type": "cron", "expression": "30 2 * * 1-5", "timezone": "Europe/Berlin" },
            "action": { "type": "process", "shell": "cd; /usr/local/bin/backup --all > log 2>&1",
                        "env": { "PATH": "/usr/local/bin:/usr/bin" } },
            "timeout": "7d", "overlap": "allow", "misfire": { "policy": "skip" },
        });
        assert_eq!(found.tasks, [expected]);
    }

    #[test]
    fn a_percent_sign_is_a_line_break_unless_it_is_escaped() {
        assert_eq!(unescaped(r"date +\%F"), ("date +%F".into(), None));
        assert_eq!(unescaped("mail a%Hello%there"), ("mail a".into(), Some("Hello\nthere\n".into())));
    }

    #[test]
    fn settings_hold_from_their_line_on_and_a_system_crontab_names_users() {
        let text = "@daily root first\nSHELL=/bin/bash\nCRON_TZ=Asia/Tokyo\nRANDOM_DELAY=5\nA='b c'\n*/5 * * * * www\t./second\n0 3 * * * www second\n";
        let tasks = read(text, true).tasks;
        let at = |number: usize, pointer: &str| tasks[number].pointer(pointer).cloned().unwrap_or_default();
        assert_eq!((at(0, "/trigger/expression"), at(0, "/action/user")), (json!("@daily"), json!("root")));
        assert_eq!((at(0, "/trigger/timezone"), at(0, "/jitter")), (json!("Europe/Berlin"), Value::Null));
        assert_eq!((at(1, "/trigger/timezone"), at(1, "/jitter")), (json!("Asia/Tokyo"), json!("5m")));
        assert_eq!((at(1, "/action/program"), at(1, "/action/env/A")), (json!("/bin/bash"), json!("b c")));
        assert_eq!((at(1, "/name"), at(2, "/name")), (json!("second"), json!("second-2")));
    }

    #[test]
    fn what_cannot_be_carried_over_is_said_with_its_line() {
        let found = read("MAILTO=ops@example.com\n@reboot /bin/x\n* * * *\n", false);
        assert_eq!(found.tasks, Vec::<Value>::new());
        let starts = [
            "crontab:1: nothing is mailed",
            "crontab:2: @reboot has no",
            "crontab:3: a schedule and a command",
        ];
        assert!(
            found.notes.iter().zip(starts).all(|(note, start)| note.starts_with(start)),
            "{:?}",
            found.notes
        );
    }
}
