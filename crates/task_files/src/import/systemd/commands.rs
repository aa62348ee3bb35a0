//! Converts a service's `Exec…=` lines to a shell script that runs the same programs with the same arguments.
//!
//! systemd's command lines are not shell code, so every argument is quoted.

use super::conditions::SKIP_ADVICE;
use super::environment::Environment;
use super::settings::{Refusal, Setting, Settings};
use super::specifiers::Specifiers;
use super::syntax::{Escapes, Word, split_while, words};
use crate::import::Conversion;

/// The names of the exit statuses from 0.
const LSB_STATUSES: [&str; 8] = [
    "SUCCESS",
    "FAILURE",
    "INVALIDARGUMENT",
    "NOTIMPLEMENTED",
    "NOPERMISSION",
    "NOTINSTALLED",
    "NOTCONFIGURED",
    "NOTRUNNING",
];
/// The names of the exit statuses from 64.
const BSD_STATUSES: [&str; 15] = [
    "USAGE",
    "DATAERR",
    "NOINPUT",
    "NOUSER",
    "NOHOST",
    "UNAVAILABLE",
    "SOFTWARE",
    "OSERR",
    "OSFILE",
    "CANTCREAT",
    "IOERR",
    "TEMPFAIL",
    "PROTOCOL",
    "NOPERM",
    "CONFIG",
];
/// systemd skips the service if an `ExecCondition` exits with 1 to 254.
const SKIP_OR_FAIL: &str = "{ [ $? -lt 255 ] || exit 255; echo 'skipped: not met: ExecCondition'; exit 0; }";
const OR_EXIT: &str = " || exit";

/// The settings of a service that affect all of its commands.
pub(super) struct CommandContext<'a> {
    pub(super) specifiers: Specifiers<'a>,
    pub(super) environment: &'a mut Environment,
    /// Programs that start each command, such as `nice`, with their arguments.
    pub(super) wrappers: Vec<String>,
    pub(super) is_oneshot: bool,
    /// Whether the service runs as a user other than root.
    pub(super) is_unprivileged: bool,
}

/// The part of a script that runs the commands.
pub(super) struct Commands {
    pub(super) lines: Vec<String>,
    pub(super) count: usize,
}

struct Command {
    line: String,
    may_fail: bool,
}

impl CommandContext<'_> {
    pub(super) fn take_commands(
        &mut self,
        service: &mut Settings,
        conversion: &mut Conversion,
    ) -> Result<Commands, Refusal> {
        let accepted = success_statuses(service, conversion);
        let accept = if accepted.is_empty() { "" } else { " || accept $?" };
        let keys: &[&str] = if self.is_oneshot {
            &["ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost", "ExecStop", "ExecStopPost"]
        } else {
            &["ExecCondition", "ExecStartPre", "ExecStart", "ExecStopPost"]
        };
        let mut lines = Vec::new();
        let mut cleanup = Vec::new();
        for &key in keys {
            let mut count = 0;
            for setting in service.take_list("Service", key) {
                for Command { line, may_fail } in self.commands(&setting, conversion)? {
                    count += 1;
                    let line = if may_fail {
                        format!("{line} || true")
                    } else if key == "ExecCondition" {
                        conversion.advise(&setting.at, format!("{setting} {SKIP_ADVICE}"));
                        format!("{line}{accept} || {SKIP_OR_FAIL}")
                    } else {
                        format!("{line}{accept}{OR_EXIT}")
                    };
                    let part = if key == "ExecStopPost" { &mut cleanup } else { &mut lines };
                    part.push(line);
                }
                if key == "ExecStart" && count > 1 && !self.is_oneshot {
                    let text = "systemd refuses several `ExecStart=` commands without `Type=oneshot`; the task runs them in order";
                    conversion.not_converted(&setting.at, text);
                }
            }
            if key == "ExecStart" && count == 0 {
                return Err(Refusal {
                    at: service.at.clone(),
                    reason: "the service has no `ExecStart=`".into(),
                });
            }
        }
        let count = lines.len() + cleanup.len();
        if let Some(last) = lines.last_mut().filter(|last| last.ends_with(OR_EXIT)) {
            last.truncate(last.len() - OR_EXIT.len());
        }
        if !cleanup.is_empty() {
            // The trap keeps the shell alive for the cleanup when a timeout ends the commands.
            let body = format!("trap : TERM\n(\n{}\n)\nstatus=$?", lines.join("\n"));
            lines = [vec![body], cleanup, vec!["exit $status".into()]].concat();
        }
        if !accepted.is_empty() {
            lines.insert(
                0,
                format!("accept() {{ case $1 in {}) ;; *) return \"$1\" ;; esac; }}", accepted.join("|")),
            );
        }
        Ok(Commands { lines, count })
    }

    fn commands(&mut self, setting: &Setting, conversion: &mut Conversion) -> Result<Vec<Command>, Refusal> {
        let words = words(&setting.value, Escapes::C).collect::<Result<Vec<_>, _>>();
        let words = words.map_err(|reason| setting.refusal(reason))?;
        let commands = words.split(|word| word.raw == ";").filter_map(<[Word<'_>]>::split_first);
        let converted =
            commands.map(|(first, arguments)| self.command(first, arguments, setting, conversion));
        converted.collect::<Result<_, _>>().map_err(|reason| setting.refusal(reason))
    }

    fn command(
        &mut self,
        first: &Word<'_>,
        mut arguments: &[Word<'_>],
        setting: &Setting,
        conversion: &mut Conversion,
    ) -> Result<Command, String> {
        let (prefixes, program) = split_while(&first.text, |next| "-@:+!|".contains(next));
        if prefixes.contains('|') {
            return Err("the prefix `|` is not supported".into());
        }
        if prefixes.contains('@') {
            arguments = arguments.get(1..).ok_or("the prefix `@` requires a second word")?;
            let text = format!(
                "the prefix `@` of {setting} is not converted: the program gets its path as its name"
            );
            conversion.not_converted(&setting.at, text);
        }
        // `!!` matters only on kernels without ambient capabilities.
        if self.is_unprivileged && (prefixes.contains('+') || prefixes.matches('!').count() == 1) {
            let text =
                format!("{setting} has a prefix that runs it as root, but the task runs it as its user");
            conversion.not_converted(&setting.at, text);
        }
        let program = self.specifiers.expand(program)?;
        let mut line = self.wrappers.clone();
        if !program.is_absolute_path() {
            let is_name = |name: &str| !name.is_empty() && !name.contains(['/', '=', '$']);
            if !program.literal().is_some_and(is_name) {
                return Err("the program is neither an absolute path nor a file name".into());
            }
            // Otherwise the shell would prefer its builtin of that name.
            line.extend(line.is_empty().then(|| "env".to_owned()));
        }
        line.push(program.quoted());
        for argument in arguments {
            let word = self.specifiers.expand(if argument.raw == r"\;" { ";" } else { &argument.text })?;
            if prefixes.contains(':') {
                line.push(word.quoted());
            } else {
                line.extend(self.environment.substitute(&word, setting, conversion));
            }
        }
        Ok(Command { line: line.join(" "), may_fail: prefixes.contains('-') })
    }
}

/// The exit statuses other than 0 that count as success.
fn success_statuses(service: &mut Settings, conversion: &mut Conversion) -> Vec<String> {
    let mut statuses = Vec::new();
    for setting in service.take_list("Service", "SuccessExitStatus") {
        for (position, word) in (1..).zip(setting.value.split_whitespace()) {
            let mut named = (0_u8..).zip(LSB_STATUSES).chain((64..).zip(BSD_STATUSES));
            match word
                .parse()
                .ok()
                .or_else(|| named.find(|(_, name)| *name == word).map(|(status, _)| status))
            {
                Some(0) => {}
                Some(status) => statuses.push(status.to_string()),
                None => {
                    let text = format!(
                        "word {position} of {setting} is left out: only exit statuses are converted, not signals"
                    );
                    conversion.not_converted(&setting.at, text);
                }
            }
        }
    }
    statuses
}
