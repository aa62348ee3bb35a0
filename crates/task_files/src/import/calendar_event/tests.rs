//! Tests of calendar events, by example and against `systemd-analyze calendar`.

use std::collections::BTreeMap;
use std::process::Command;

use escapement_schedule::trigger::{Fold, Gap};

use super::*;

const BASE_TIME: &str = "2026-01-01T00:00:00Z";
const ITERATIONS: usize = 12;

fn converted(event: &str) -> String {
    let trigger = trigger(event, "UTC").unwrap_or_else(|reason| panic!("{event}: {reason}"));
    trigger["expression"].as_str().unwrap().to_owned()
}

#[test]
fn an_event_becomes_an_expression() {
    for (event, expected) in [
        ("daily", "0 0 0 * * *"),
        ("Mon-Fri 09:00", "0 0 9 * * MON-FRI"),
        ("saturday,Sun, 8:00:15", "15 0 8 * * SUN,SAT"),
        ("*:0/15", "0 */15 * * * *"),
        ("9..17:5/20", "0 5,25,45 9-17 * * *"),
        ("semi-annually", "0 0 0 1 1,7 *"),
        ("*-*~01", "0 0 0 L * *"),
        ("*-02~3/2", "0 0 0 L-2,L 2 *"),
        ("Sat *-*-1..7 18:00", "0 0 18 * * SAT#1"),
        ("Mon *-05~07/1", "0 0 0 * 5 MONL"),
        ("Mon *-*-01", "0 0 0 */31,1 * MON"),
        ("Sun *-*-13", "0 0 0 13 * */7,SUN"),
        ("2030..31-1-1", "0 0 0 1 1 ? 2030-2031"),
    ] {
        assert_eq!(converted(event), expected, "{event}");
    }
    let once = json!({ "type": "once", "at": "2027-01-15T08:00:00.000Z" });
    assert_eq!(trigger("@1800000000", "UTC"), Ok(once));
}

#[test]
fn a_zone_in_the_event_replaces_the_default() {
    let zone = |event| trigger(event, "Europe/Berlin").unwrap()["timezone"].clone();
    assert_eq!(
        [zone("daily utc"), zone("Mon Asia/Tokyo"), zone("daily")],
        ["UTC", "Asia/Tokyo", "Europe/Berlin"]
    );
}

#[test]
fn a_rejected_event_has_its_reason() {
    for (event, reason) in [
        ("Caturday 8:00", "`Caturday` is not a day of the week"),
        ("Sat..Mon", "is reversed"),
        ("*:*/5", "`*/5` is not a valid minute"),
        ("*-02-30", "no date matches"),
        ("*-*-* 1:00 Mars/Olympus", "`Mars/Olympus` is not a time zone"),
        ("1:2:3.5", "expected whole numbers"),
        ("Fri 2030,2031,2035-*-13", "these years"),
    ] {
        let error = trigger(event, "UTC").unwrap_err();
        assert!(error.contains(reason), "{event}: {error}");
    }
}

/// Generates events, some of them invalid, from a seed.
struct Events(u64);

impl Events {
    fn below(&mut self, bound: u32) -> u32 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        u32::try_from(self.0 >> 33).unwrap() % bound
    }

    fn choose(&mut self, choices: &[&str]) -> String {
        choices[self.below(u32::try_from(choices.len()).unwrap()) as usize].to_owned()
    }

    fn field(&mut self, low: u32, count: u32) -> String {
        if self.below(3) == 0 {
            return "*".into();
        }
        let items = (0..=self.below(5) / 3).map(|_| {
            let first = low + self.below(count);
            let last = first + self.below(low + count + 1 - first);
            let step = 1 + self.below(count / 3);
            match self.below(8) {
                0 | 1 => format!("{first}..{last}"),
                2 => format!("{first}/{step}"),
                3 => format!("{first}..{last}/{step}"),
                _ => format!("{first:02}"),
            }
        });
        items.collect::<Vec<_>>().join(",")
    }

    fn event(&mut self) -> String {
        let weekdays =
            ["Mon", "Sun", "friday", "Mon-Fri", "Tue..Thu,Sun", "Sat,Sun,", "Fri..Sun", "Sun..Tue"];
        let weekdays = if self.below(3) == 0 { self.choose(&weekdays) } else { String::new() };
        let month = self.field(1, 12);
        let date = match self.below(8) {
            0 | 1 => String::new(),
            2 => format!("*-{month}~{}", self.field(1, 24)),
            3 => {
                format!("{month}{}", self.choose(&["-1..7", "-8..14,22..31", "~1..7", "~7/1", "-1", "-1/2"]))
            }
            4 => format!("{}-{month}-{}", self.field(2026, 9), self.field(1, 31)),
            _ => format!("*-{month}-{}", self.field(1, 31)),
        };
        let time = match self.below(5) {
            0 => String::new(),
            1 => format!("{}:{}:{}", self.field(0, 24), self.field(0, 60), self.field(0, 60)),
            2 => format!("{}:{}", self.field(0, 24), self.field(0, 60)),
            _ => format!("{}:{}", self.below(24), self.below(60)),
        };
        let mut parts = vec![weekdays, date, time];
        parts.retain(|part| !part.is_empty());
        if parts.is_empty() {
            parts.push(self.choose(&["minutely", "hourly", "Weekly", "monthly", "quarterly", "yearly"]));
        }
        // systemd starts a process for each time in another zone, which is slow.
        parts.push(if self.below(30) == 0 { "Asia/Kolkata" } else { "UTC" }.into());
        parts.join(" ")
    }
}

/// The next times of each event that systemd accepts; `None` if `systemd-analyze` is not installed.
fn times_by_systemd(events: &[String]) -> Option<BTreeMap<String, Vec<Timestamp>>> {
    let output = Command::new("systemd-analyze")
        .args(["calendar", &format!("--iterations={ITERATIONS}"), "--base-time=2026-01-01 00:00:00 UTC"])
        .args(events)
        .env("TZ", "UTC")
        .output();
    let Ok(output) = output else {
        assert!(
            std::env::var_os("CI").is_none(),
            "a check cannot run in CI: systemd-analyze is not installed"
        );
        eprintln!("SKIPPED: systemd-analyze is not installed");
        return None;
    };
    let text = String::from_utf8(output.stdout).unwrap();
    let blocks = text.split("\n\n").filter(|block| !block.trim().is_empty()).map(|block| {
        let lines: Vec<(&str, &str)> =
            block.lines().filter_map(|line| line.trim().split_once(": ")).collect();
        let times = lines.iter().filter(|(label, _)| label.starts_with("Next") || label.starts_with("Iter"));
        let times = times.filter_map(|(_, time)| match time.split(' ').collect::<Vec<_>>()[..] {
            [_, date, time, "UTC"] => Some(Timestamp::parse(&format!("{date}T{time}Z")).unwrap()),
            _ => None,
        });
        (lines[0].1.to_owned(), times.collect())
    });
    Some(blocks.collect())
}

fn times_of(trigger: &Value) -> Vec<Timestamp> {
    let text = |name: &str| trigger[name].as_str().unwrap().to_owned();
    let dst = if trigger["dst"].is_null() {
        Dst::default()
    } else {
        assert_eq!(trigger["dst"], json!({ "gap": "skip", "fold": "first" }));
        Dst { gap: Gap::Skip, fold: Fold::First }
    };
    let syntax = if trigger["syntax"] == "quartz" { Syntax::Quartz } else { Syntax::Crontab };
    let timezone = text("timezone");
    let trigger = if trigger["type"] == "rrule" {
        Trigger::Rrule { rule: text("rule"), start: Some(text("start")), timezone, dst, since: Since }
    } else {
        Trigger::Cron { expression: text("expression"), timezone, dst, syntax }
    };
    let schedule = Schedule::compile(&trigger, TaskId(0), Timestamp::MIN).unwrap();
    schedule.between(Timestamp::parse(BASE_TIME).unwrap(), Timestamp::MAX).take(ITERATIONS).collect()
}

#[test]
fn random_events_fire_when_systemd_says() {
    let mut generator = Events(41);
    let mut events: Vec<String> = (0..600).map(|_| generator.event()).collect();
    events.extend(
        ["03-28..30 02:30", "03-29 *:30", "10-24..26 02:30", "10-25 *:30"]
            .map(|event| format!("{event} Europe/Berlin")),
    );
    events.extend(["Fri *-*-13 UTC", "Tue *-*~8..14 9:30 UTC", "Fri 2026/2-*-13 UTC"].map(String::from));
    let Some(expected) = times_by_systemd(&events) else { return };
    let horizon = Timestamp::parse("2100-01-01T00:00:00Z").unwrap();
    let near = |times: &[Timestamp]| -> Vec<String> {
        times.iter().filter(|time| **time < horizon).map(ToString::to_string).collect()
    };
    let mut compared = 0;
    let mut differences = Vec::new();
    for event in &events {
        match (trigger(event, "UTC"), expected.get(event)) {
            (Ok(trigger), Some(times)) if near(&times_of(&trigger)) == near(times) => compared += 1,
            (Err(_), None) => {}
            (Err(reason), Some(times)) if times.is_empty() || reason.contains("these years") => {}
            (ours, theirs) => differences.push(format!(
                "{event}\n  ours: {:?}\n  systemd: {:?}",
                ours.map(|trigger| (near(&times_of(&trigger)), trigger)),
                theirs.map(|times| near(times))
            )),
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(compared > events.len() / 2, "only {compared} events were compared");
}
