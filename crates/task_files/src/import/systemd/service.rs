//! Converts the `[Service]` section to a process action and a timeout.

use escapement_base::limits::TIMEOUT_MAX;
use escapement_base::timestamp::Span;
use escapement_executor::ProgramUser;
use serde_json::{Value, json};

use super::commands::CommandContext;
use super::environment::Environment;
use super::settings::{Refusal, Settings};
use super::shell_word::{HOME, Piece, ShellWord};
use super::specifiers::{Manager, Specifiers};
use super::syntax::{INFINITY, split_while, time_span};
use crate::import::{Conversion, put};

const SECTION: &str = "Service";

/// A converted service.
pub(super) struct Service {
    pub(super) action: Value,
    pub(super) timeout: Span,
}

/// Converts a service. Its script starts with `guards`.
pub(super) fn convert(
    service: &mut Settings,
    mut specifiers: Specifiers<'_>,
    guards: Vec<String>,
    conversion: &mut Conversion,
) -> Result<Service, Refusal> {
    let user = user(service, specifiers, conversion)?;
    if user.is_some() && specifiers.manager == Manager::Unknown {
        specifiers.manager = Manager::System;
    }
    let is_oneshot = is_oneshot(service, conversion);
    let mut script = guards;
    let mut environment = Environment::take(service, specifiers, conversion);
    script.append(&mut environment.setup);
    let directory = directory(service, specifiers, &mut script)?;
    let mask = |value: &str| u32::from_str_radix(value, 8).ok().filter(|mask| *mask <= 0o777);
    script.extend(
        service.take_converted(SECTION, "UMask", conversion, mask).map(|mask| format!("umask {mask:04o}")),
    );
    script.extend(redirections(service, specifiers, conversion));
    let mut context = CommandContext {
        specifiers,
        environment: &mut environment,
        wrappers: priority_wrappers(service, conversion),
        is_oneshot,
        is_unprivileged: user.as_deref().is_some_and(|user| !matches!(user, "root" | "0")),
    };
    let commands = context.take_commands(service, conversion)?;
    script.extend(environment.splits_at_run_time.then(|| "set -f".to_owned()));
    script.extend(commands.lines);
    let mut action = json!({
        "type": "process", "shell": script.join("\n"), "env": environment.variables, "directory": directory,
    });
    put(&mut action, "user", json!(user));
    put(&mut action, "limits", limits(service, conversion));
    let written = action.to_string();
    if crate::import::has_secret_reference(&written) {
        conversion
            .not_converted(&service.at, "the task reads `{{…}}` in this service as a reference to a secret");
    }
    Ok(Service { action, timeout: timeout(service, is_oneshot, commands.count, conversion) })
}

fn user(
    service: &mut Settings,
    specifiers: Specifiers<'_>,
    conversion: &mut Conversion,
) -> Result<Option<String>, Refusal> {
    let Some(setting) = service.take_last(SECTION, "User") else { return Ok(None) };
    let user = specifiers.literal(&setting.value).map_err(|reason| setting.refusal(reason))?;
    if ProgramUser::any(&user).is_none() {
        return Err(setting.refusal("it is not a user name"));
    }
    // A group with the user's name is taken to be the user's primary group.
    if let Some(group) = service.take_last(SECTION, "Group").filter(|group| group.value != setting.value) {
        group.not_converted("the program runs with the primary group of its user", conversion);
    }
    Ok(Some(user))
}

fn is_oneshot(service: &mut Settings, conversion: &mut Conversion) -> bool {
    let Some(setting) = service.take_last(SECTION, "Type") else { return false };
    match setting.value.as_str() {
        "oneshot" => return true,
        "simple" | "exec" | "idle" => {}
        "forking" => {
            setting.not_converted("processes are killed five seconds after the first one exits", conversion);
        }
        _ => setting.not_converted("the task only waits for the program to exit", conversion),
    }
    false
}

/// Returns the action's `directory`. A directory that it cannot express is entered by the script.
fn directory(
    service: &mut Settings,
    specifiers: Specifiers<'_>,
    script: &mut Vec<String>,
) -> Result<String, Refusal> {
    let default = if specifiers.manager == Manager::User { "~" } else { "/" };
    let Some(setting) = service.take_last(SECTION, "WorkingDirectory") else { return Ok(default.into()) };
    let optional = setting.value.strip_prefix('-');
    let value = optional.unwrap_or(&setting.value);
    if value == "~" {
        script.extend(optional.map(|_| "cd 2>/dev/null".to_owned()));
        return Ok(if optional.is_some() { "/" } else { "~" }.into());
    }
    let path = specifiers.expand(value).map_err(|reason| setting.refusal(reason))?;
    if !path.is_absolute_path() {
        return Err(setting.refusal("expected an absolute path or `~`"));
    }
    match path.pieces() {
        _ if optional.is_some() => script.push(format!("cd {} 2>/dev/null", path.quoted())),
        [Piece::Literal(path)] => return Ok(path.clone()),
        [Piece::Expansion(_)] => return Ok("~".into()),
        [Piece::Expansion(home), Piece::Literal(rest)] if home == HOME && rest.starts_with('/') => {
            return Ok(format!("~{rest}"));
        }
        _ => script.push(format!("cd {} || exit", path.quoted())),
    }
    Ok("/".into())
}

/// Returns the lines that redirect the standard streams. Output for the journal becomes the attempt's output.
fn redirections(
    service: &mut Settings,
    specifiers: Specifiers<'_>,
    conversion: &mut Conversion,
) -> Vec<String> {
    let file = |operator: &str, path: &str| {
        let path = specifiers.expand(path).ok().filter(ShellWord::is_absolute_path)?;
        Some(format!("{operator}{}", path.quoted()))
    };
    let target = |value: &str| match value.split_once(':').unwrap_or((value, "")) {
        ("journal" | "syslog" | "kmsg" | "journal+console" | "syslog+console" | "kmsg+console", "") => {
            Some(String::new())
        }
        ("null", "") => Some(">/dev/null".into()),
        ("file", path) => file("<>", path),
        ("append", path) => file(">>", path),
        ("truncate", path) => file(">", path),
        _ => None,
    };
    let input = service.take_converted(SECTION, "StandardInput", conversion, |value| match value {
        "null" => Some(String::new()),
        _ => file("<", value.strip_prefix("file:")?),
    });
    // Output that inherits goes where the input comes from, which is `/dev/null`.
    let output = |value: &str| target(if value == "inherit" { "null" } else { value });
    let output = service.take_converted(SECTION, "StandardOutput", conversion, output).unwrap_or_default();
    let error = |value: &str| if value == "inherit" { Some(output.clone()) } else { target(value) };
    let error =
        service.take_converted(SECTION, "StandardError", conversion, error).unwrap_or_else(|| output.clone());
    let error = if error == output && !output.is_empty() { ">&1".into() } else { error };
    let streams =
        (0..).zip([input.unwrap_or_default(), output, error]).filter(|(_, target)| !target.is_empty());
    streams.map(|(descriptor, target)| format!("exec {descriptor}{target}")).collect()
}

fn priority_wrappers(service: &mut Settings, conversion: &mut Conversion) -> Vec<String> {
    let niceness = |value: &str| value.parse::<i8>().ok().filter(|nice| (-20..=19).contains(nice));
    let nice = service.take_converted(SECTION, "Nice", conversion, niceness);
    let class = service.take_converted(SECTION, "IOSchedulingClass", conversion, |value| match value {
        "realtime" | "1" => Some(1),
        "best-effort" | "2" => Some(2),
        "idle" | "3" => Some(3),
        _ => None,
    });
    let level = |value: &str| value.parse::<u8>().ok().filter(|level| *level <= 7);
    let level = service.take_converted(SECTION, "IOSchedulingPriority", conversion, level);
    let ionice = match (class, level) {
        (None, None) => None,
        // The idle class has no levels.
        (Some(class @ 3), _) | (Some(class), None) => Some(format!("ionice -c {class}")),
        (class, Some(level)) => Some(format!("ionice -c {} -n {level}", class.unwrap_or(2))),
    };
    nice.map(|nice| format!("nice -n {nice}")).into_iter().chain(ionice).collect()
}

fn limits(service: &mut Settings, conversion: &mut Conversion) -> Value {
    let size = |value: &str| {
        let (number, unit) = split_while(value, |next| next.is_ascii_digit());
        let power = ["", "K", "M", "G", "T"].iter().position(|known| *known == unit)?;
        let bytes = number.parse::<u64>().ok()?.checked_mul(1 << (10 * power))?;
        (1 << 20..=1 << 40).contains(&bytes).then_some(bytes)
    };
    let count = |value: &str| value.parse::<u64>().ok().filter(|count| (1..=1 << 20).contains(count));
    let mut limits = json!({});
    put(&mut limits, "memory", json!(service.take_converted(SECTION, "MemoryMax", conversion, size)));
    put(&mut limits, "open_files", json!(service.take_converted(SECTION, "LimitNOFILE", conversion, count)));
    limits
}

/// A oneshot service is starting for as long as it runs, so its start timeout limits the run. Other
/// services are limited by `RuntimeMaxSec`.
fn timeout(service: &mut Settings, is_oneshot: bool, commands: usize, conversion: &mut Conversion) -> Span {
    let start = service.take_matching(SECTION, |key| matches!(key, "TimeoutStartSec" | "TimeoutSec")).pop();
    let runtime = service.take_last(SECTION, "RuntimeMaxSec");
    let (limit, unused, reason) = if is_oneshot {
        (start, runtime, "it has no effect with `Type=oneshot`")
    } else {
        (runtime, start, "without `Type=oneshot` it does not limit how long the program runs")
    };
    if let Some(unused) = unused {
        conversion.advise(&unused.at, format!("{unused} is left out: {reason}"));
    }
    let Some(limit) = limit else { return TIMEOUT_MAX };
    match time_span(&limit.value) {
        Some(Span::ZERO | INFINITY) => {}
        Some(span) if span <= TIMEOUT_MAX => {
            if commands > 1 {
                conversion.advise(
                    &limit.at,
                    format!("{limit} limits the {commands} commands together, not each one"),
                );
            }
            return span;
        }
        Some(_) => {
            limit.not_converted(format!("the timeout is {TIMEOUT_MAX}, the longest allowed"), conversion);
        }
        None => limit.not_converted("it is not a time span", conversion),
    }
    TIMEOUT_MAX
}
