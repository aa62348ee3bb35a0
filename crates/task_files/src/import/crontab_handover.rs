//! Hands the jobs of a crontab over to their tasks, or back to cron, at one instant.
//!
//! Each line gets a guard that compares the clock with the instant, and its task gets the opposite bound. The instant is a
//! whole minute, so a guard decides correctly unless cron starts a job a full minute late.
//!
//! Invariant: an occurrence before the instant belongs to one side, and every other occurrence to the other side.

use std::collections::BTreeMap;
use std::mem;

use escapement_base::collecting::CollectTree as _;
use escapement_base::timestamp::{Span, Timestamp};
use serde_json::{Value, json};

use super::Conversion;
use super::crontab_shell::is_posix_shell;
use super::crontab_syntax::{BLANKS, Line, split_schedule, split_words};
use super::recognition::name;

/// The least time that is left to save the tasks and to install the crontab.
const LEAD_MIN: Span = Span::seconds(30);
/// Debian's cron rejects a whole crontab for one longer command.
const COMMAND_BYTES_MAX: usize = 998;
/// `command -p` finds `date` whatever `PATH` the crontab sets. Nothing in a guard reads the job's input.
const GUARD_START: &str = r"[ $(command -p date +\%s) ";
const GUARD_END: &str = " ] || exit 0; ";

/// A change of the scheduler that starts a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handover {
    /// The task runs the occurrences at and after the instant.
    ToTasks(Timestamp),
    /// Cron runs the occurrences at and after the instant.
    ToCron(Timestamp),
}

impl Handover {
    /// The instant of the change.
    #[must_use]
    pub fn instant(self) -> Timestamp {
        let (Self::ToTasks(at) | Self::ToCron(at)) = self;
        at
    }

    /// Moves the instant up to a whole minute, which changes the side of no occurrence.
    ///
    /// # Errors
    /// A message, if the instant is in the past or too near.
    pub fn scheduled(self, now: Timestamp) -> Result<Self, String> {
        let minute = Span::minutes(1);
        let at = self.instant().plus(minute).minus(Span(1)).floor(minute);
        if at.since(now) < LEAD_MIN {
            return Err(format!(
                "the handover must be at least {LEAD_MIN} from now, because the crontab must be installed before it"
            ));
        }
        Ok(match self {
            Self::ToTasks(_) => Self::ToTasks(at),
            Self::ToCron(_) => Self::ToCron(at),
        })
    }

    fn guard(self) -> String {
        let operator = if matches!(self, Self::ToTasks(_)) { "-lt" } else { "-ge" };
        format!("{GUARD_START}{operator} {}{GUARD_END}", self.instant().0 / 1_000)
    }

    /// Splits a line into the line without its guard, and the handover that the guard stands for.
    pub(super) fn split(line: &str) -> Option<(String, Self)> {
        let (before, rest) = line.split_once(GUARD_START)?;
        let (test, command) = rest.split_once(GUARD_END)?;
        let (operator, seconds) = test.split_once(' ')?;
        let at = Timestamp(seconds.parse::<i64>().ok()?.checked_mul(1_000)?);
        let handover = match operator {
            "-lt" => Self::ToTasks(at),
            "-ge" => Self::ToCron(at),
            _ => return None,
        };

        // Only a schedule and a user may precede a guard.
        let Line::Entry(entry) = Line::parse(line) else { return None };
        let after_schedule = split_schedule(entry)?.1;
        let is_first = after_schedule.starts_with(GUARD_START)
            || split_words(after_schedule, 1).is_some_and(|(_, rest)| rest.starts_with(GUARD_START));
        is_first.then(|| (format!("{before}{command}"), handover))
    }

    /// Limits a task to the occurrences that the guard keeps from cron.
    pub(super) fn bound(self, task: &mut Value) {
        match self {
            Self::ToTasks(at) => task["start_at"] = json!(at.to_string()),
            // `end_at` includes its own instant.
            Self::ToCron(at) => task["end_at"] = json!(at.minus(Span::seconds(1)).to_string()),
        }
    }

    /// The guard of a line after this handover, given its `earlier` one. `None` if the job stays with cron.
    fn follow(self, earlier: Option<Self>, now: Timestamp) -> Result<Option<Self>, String> {
        let is_forward = matches!(self, Self::ToTasks(_));
        let Some(earlier) = earlier else { return Ok(is_forward.then_some(self)) };
        let has_same_direction = matches!(earlier, Self::ToTasks(_)) == is_forward;
        let at = earlier.instant();

        if at <= now && has_same_direction {
            Ok(is_forward.then_some(earlier))
        } else if at <= now || has_same_direction && at.since(now) >= LEAD_MIN {
            Ok(Some(self))
        } else {
            Err(format!("the job is about to be handed over at {at}; repeat this command after that"))
        }
    }
}

impl Conversion {
    /// Removes the bounds that earlier guards gave to the tasks, which could otherwise be left out as expired.
    pub fn remove_bounds(&mut self) {
        for fields in self.tasks.iter_mut().filter_map(|task| task.definition.as_object_mut()) {
            fields.remove("start_at");
            fields.remove("end_at");
        }
    }

    /// Bounds the tasks, which have been matched to those in `present`, and returns the crontab with their guards. Jobs
    /// that stay with cron are removed from the tasks.
    ///
    /// # Errors
    /// A message, if the input or one of its jobs cannot be handed over.
    pub fn hand_over(
        &mut self,
        handover: Handover,
        present: &[Value],
        now: Timestamp,
    ) -> Result<String, String> {
        let bytes = self.crontab.take().ok_or(
            "only the lines of a crontab can stop at an instant, and anacron's jobs and the scripts in cron.daily cannot",
        )?;
        let text = String::from_utf8(bytes).ok().filter(|text| !text.contains(['\r', '\u{feff}']));
        let text =
            text.ok_or("the crontab must be in UTF-8, without a byte order mark or carriage returns")?;
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        let present: BTreeMap<&str, &Value> = present.iter().map(|task| (name(task), task)).collect_tree();

        for mut task in mem::take(&mut self.tasks) {
            let line = task.at.line.and_then(|number| lines.get_mut(number - 1));
            let line = line.ok_or_else(|| format!("{}: the job has no line in the crontab", task.at))?;
            let existing = present.get(name(&task.definition)).copied();
            let guarded = guard_line(line, &mut task.definition, existing, handover, now);
            if guarded.map_err(|reason| format!("{}: {reason}", task.at))? {
                self.tasks.push(task);
            } else {
                self.advise(&task.at, "the job stays with cron");
            }
        }
        if self.tasks.is_empty() {
            return Err("all jobs stay with cron; for the way back, import the installed crontab, which has the guards".into());
        }
        Ok(lines.join("\n") + "\n")
    }
}

/// Gives a line its guard, and its task the matching bound. Returns `false` if the job stays with cron.
fn guard_line(
    line: &mut String,
    task: &mut Value,
    existing: Option<&Value>,
    handover: Handover,
    now: Timestamp,
) -> Result<bool, String> {
    let (plain, earlier) = match Handover::split(line) {
        Some((plain, earlier)) => (plain, Some(earlier)),
        None => (line.clone(), None),
    };
    // Some crons do run a schedule for which the import pauses the task.
    if task["state"] == "paused" {
        return Ok(false);
    }
    let Some(handover) = handover.follow(earlier, now)? else { return Ok(false) };

    match (handover, existing) {
        (Handover::ToTasks(at), Some(existing)) if at > now && existing["state"] == "paused" => {
            return Err(format!(
                "the task `{}` is paused, so nothing would run the job; resume it",
                name(task)
            ));
        }
        (Handover::ToCron(_), None) => {
            return Err(
                "the job has no task to stop; repeat the options of its import, or remove the line's guard"
                    .into(),
            );
        }
        _ => {}
    }
    let shell = task["action"]["env"]["SHELL"].as_str().unwrap_or("sh");
    if !is_posix_shell(shell) {
        return Err(format!(
            "a guard needs a POSIX shell, and SHELL is {shell}; call that shell in the command"
        ));
    }
    if !task["jitter"].is_null() {
        return Err("RANDOM_DELAY can move a start across the instant; remove it".into());
    }

    let mut command = split_schedule(plain.trim_start_matches(BLANKS)).map_or("", |(_, rest)| rest);
    if task["action"]["user"].is_string() {
        command = split_words(command, 1).map_or("", |(_, rest)| rest);
    }
    let guard = handover.guard();
    if guard.len() + command.len() > COMMAND_BYTES_MAX {
        return Err("with a guard, the command is too long for cron; move it into a script".into());
    }

    *line = format!("{}{guard}{command}", &plain[..plain.len() - command.len()]);
    handover.bound(task);
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::{CronFormat, CronImport};

    fn second(seconds: i64) -> Timestamp {
        Timestamp(seconds * 1_000)
    }

    fn read(text: &str, format: Option<CronFormat>) -> Conversion {
        let mut import = CronImport::new("UTC", format);
        import.add_bytes("crontab", text.as_bytes());
        import.finish()
    }

    fn tasks(conversion: Conversion) -> Vec<Value> {
        conversion.tasks.into_iter().map(|task| task.definition).collect()
    }

    fn hand_over(text: &str, handover: Handover, now: i64) -> Result<(String, Vec<Value>), String> {
        let mut conversion = read(text, None);
        conversion.remove_bounds();
        let crontab = conversion.hand_over(handover, &tasks(read(text, None)), second(now))?;
        Ok((crontab, tasks(conversion)))
    }

    #[test]
    fn only_imported_lines_get_a_guard_and_it_is_read_back_as_a_bound() {
        let guard = r"[ $(command -p date +\%s) -lt 600 ] || exit 0; ";
        for user in ["", "root\t"] {
            let crontab = |guard: &str| {
                format!("# a\nA = b\n @daily  {user}{guard}/bin/a \\%F%in put \n@reboot {user}/bin/b\n")
            };
            let (guarded, bounded) = hand_over(&crontab(""), Handover::ToTasks(second(600)), 0).unwrap();
            assert_eq!(guarded, crontab(guard));
            assert_eq!(bounded[0]["start_at"], "1970-01-01T00:10:00.000Z");
            assert_eq!(tasks(read(&guarded, None)), bounded);
        }
    }

    #[test]
    fn going_back_and_forward_again_replaces_guard_and_bound() {
        let plain = "* * * * * /bin/a\n";
        let (over, _) = hand_over(plain, Handover::ToTasks(second(600)), 0).unwrap();
        assert_eq!(hand_over(&over, Handover::ToTasks(second(1_200)), 700).unwrap().0, over);
        assert!(hand_over(&over, Handover::ToTasks(second(1_200)), 590).is_err());
        assert!(hand_over(&over, Handover::ToCron(second(1_200)), 0).is_err());

        let added = format!("{over}* * * * * /bin/new\n");
        let (back, ended) = hand_over(&added, Handover::ToCron(second(1_200)), 700).unwrap();
        assert_eq!(back, added.replace("-lt 600", "-ge 1200"));
        assert_eq!(ended.len(), 1);
        assert_eq!(ended[0]["end_at"], "1970-01-01T00:19:59.000Z");

        let again = Handover::ToTasks(second(1_800));
        assert!(hand_over(&back, again, 1_100).is_err());
        assert_eq!(
            hand_over(&back, again, 1_300),
            hand_over(&format!("{plain}* * * * * /bin/new"), again, 1_300)
        );
    }

    #[test]
    fn an_instant_is_a_whole_minute_that_leaves_time() {
        let scheduled = |at, now| Handover::ToTasks(second(at)).scheduled(second(now)).map(Handover::instant);
        assert_eq!(scheduled(600, 570), Ok(second(600)));
        assert_eq!(scheduled(541, 0), Ok(second(600)));
        assert!(scheduled(600, 571).is_err());
        assert!(scheduled(600, 700).is_err());
    }

    #[test]
    fn a_handover_that_could_lose_or_double_a_run_is_refused() {
        let over = Handover::ToTasks(second(600));
        let long = format!("@daily /bin/a {}", "b".repeat(960));
        for text in
            ["SHELL=/bin/csh\n@daily /bin/a", "RANDOM_DELAY=5\n@daily /bin/a", "@daily /bin/a\r\n", &long]
        {
            assert!(hand_over(text, over, 0).is_err(), "{text}");
        }
        assert!(read("1 5 a /bin/a", Some(CronFormat::Anacron)).hand_over(over, &[], second(0)).is_err());

        let paused = [json!({ "name": "backup", "state": "paused" })];
        assert!(read("@daily /bin/backup", None).hand_over(over, &paused, second(0)).is_err());
        let (guarded, _) = hand_over("@daily /bin/backup", over, 0).unwrap();
        assert!(read(&guarded, None).hand_over(Handover::ToCron(second(1_200)), &[], second(700)).is_err());
    }
}
