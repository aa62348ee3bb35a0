//! Converts `Condition…=` and `Assert…=` on paths to shell tests. Other conditions are reported.

use super::settings::{Setting, Settings};
use super::shell_word::quote;
use super::specifiers::Specifiers;
use crate::import::Conversion;

/// What a run that a condition prevents looks like.
pub(super) const SKIP_ADVICE: &str =
    "is checked at each run; if it is not met, the run does nothing and succeeds";

/// Returns the lines that end the script if a condition or an assertion of the unit is not met.
pub(super) fn guards(
    unit: &mut Settings,
    specifiers: Specifiers<'_>,
    conversion: &mut Conversion,
) -> Vec<String> {
    let mut lines = Vec::new();
    for (family, outcome, status) in [("Condition", "skipped", 0), ("Assert", "failed", 1)] {
        let settings = unit.take_matching("Unit", |key| key.starts_with(family));
        // Of the conditions that start with `|`, one is enough.
        let (alternatives, required): (Vec<&Setting>, Vec<&Setting>) =
            settings.iter().partition(|setting| setting.value.starts_with('|'));
        for group in required.chunks(1).chain((!alternatives.is_empty()).then_some(&alternatives[..])) {
            let tests =
                group.iter().map(|setting| test(&setting.key[family.len()..], &setting.value, specifiers));
            match tests.collect::<Result<Vec<String>, String>>() {
                Ok(tests) => {
                    let names: Vec<String> =
                        group.iter().map(|one| format!("{}={}", one.key, one.value)).collect();
                    let message = quote(&format!("{outcome}: not met: {}", names.join(" or ")));
                    lines.push(format!("{} || {{ echo {message}; exit {status}; }}", tests.join(" || ")));
                    for setting in group.iter().filter(|_| status == 0) {
                        conversion.advise(&setting.at, format!("{setting} {SKIP_ADVICE}"));
                    }
                }
                Err(reason) => {
                    for setting in group {
                        setting.not_converted(format!("{reason}, so the task runs regardless"), conversion);
                    }
                }
            }
        }
    }
    lines
}

fn test(kind: &str, value: &str, specifiers: Specifiers<'_>) -> Result<String, String> {
    let value = value.strip_prefix('|').unwrap_or(value).trim_start();
    let (negation, value) = value.strip_prefix('!').map_or(("", value), |rest| ("! ", rest.trim_start()));
    let word = specifiers.expand(value)?;
    let path = word.quoted();
    let test = match kind {
        "PathExists" => format!("[ -e {path} ]"),
        "PathExistsGlob" => format!("(set -- {}; [ -e \"$1\" ])", word.pattern()),
        "PathIsDirectory" => format!("[ -d {path} ]"),
        "PathIsSymbolicLink" => format!("[ -L {path} ]"),
        "PathIsMountPoint" => format!("mountpoint -q {path}"),
        "DirectoryNotEmpty" => format!("[ -n \"$(ls -A {path}/ 2>/dev/null)\" ]"),
        "FileNotEmpty" => format!("{{ [ -f {path} ] && [ -s {path} ]; }}"),
        "FileIsExecutable" => format!("{{ [ -f {path} ] && [ -x {path} ]; }}"),
        _ => return Err("only conditions on files and directories are checked".into()),
    };
    if word.is_absolute_path() {
        Ok(format!("{negation}{test}"))
    } else {
        Err("the path is not absolute".into())
    }
}
