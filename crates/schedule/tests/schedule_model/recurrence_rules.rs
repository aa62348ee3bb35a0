//! Recurrence rules: cases worked out from the calendar, and equivalence with cron around clock changes.

use escapement_base::codec::{self, Since};
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::trigger::{Dst, Fold, Gap, Syntax, Trigger};
use escapement_schedule::{LocalClock, Schedule, ScheduleError, describe};

/// A Friday.
const START: Option<&str> = Some("2027-01-01T09:00:00");

fn trigger(rule: &str, start: Option<&str>, zone: &str, dst: Dst) -> Trigger {
    Trigger::Rrule {
        rule: rule.into(),
        start: start.map(Into::into),
        timezone: zone.into(),
        dst,
        since: Since,
    }
}

fn compile(trigger: &Trigger) -> Result<Schedule, ScheduleError> {
    Schedule::compile(trigger, TaskId(1), Timestamp(0))
}

fn at(minute: &str) -> Timestamp {
    Timestamp::parse(&format!("{minute}:00Z")).expect("an instant")
}

/// Up to four occurrences after a time, in UTC and to the minute.
#[track_caller]
fn after(rule: &str, start: Option<&str>, from: &str) -> String {
    let schedule = compile(&trigger(rule, start, "UTC", Dst::default())).expect("a valid rule");
    let found = schedule.between(at(from), Timestamp::MAX).take(4);
    found.map(|instant| instant.to_string()[..16].to_owned()).collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn days(rule: &str) -> String {
    after(rule, START, "2020-01-01T00:00").replace("T09:00", "")
}

#[test]
fn each_part_selects_its_days() {
    for (rule, expected) in [
        ("FREQ=WEEKLY;INTERVAL=2;BYDAY=FR", "2027-01-01 2027-01-15 2027-01-29 2027-02-12"),
        ("freq=daily;interval=10;count=2;", "2027-01-01 2027-01-11"),
        ("FREQ=DAILY;UNTIL=20270102", "2027-01-01 2027-01-02"),
        ("FREQ=DAILY;UNTIL=20270102T090000Z", "2027-01-01 2027-01-02"),
        ("FREQ=DAILY;UNTIL=20270102T085959", "2027-01-01"),
        ("FREQ=WEEKLY;BYDAY=MO;COUNT=2", "2027-01-04 2027-01-11"),
        ("FREQ=WEEKLY;INTERVAL=2;BYDAY=FR,SU", "2027-01-01 2027-01-03 2027-01-15 2027-01-17"),
        ("FREQ=WEEKLY;INTERVAL=2;BYDAY=FR,SU;WKST=SU", "2027-01-01 2027-01-10 2027-01-15 2027-01-24"),
        ("FREQ=MONTHLY;BYMONTHDAY=31", "2027-01-31 2027-03-31 2027-05-31 2027-07-31"),
        ("FREQ=MONTHLY;BYDAY=MO,TU,WE,TH,FR;BYSETPOS=-1", "2027-01-29 2027-02-26 2027-03-31 2027-04-30"),
        ("FREQ=YEARLY;BYYEARDAY=-366,60", "2027-03-01 2028-01-01 2028-02-29 2029-03-01"),
    ] {
        assert_eq!(days(rule), expected, "{rule}");
    }
}

#[test]
fn cases_in_which_dateutil_differs_follow_the_standard() {
    assert_eq!(days("FREQ=MONTHLY;BYDAY=MO,1FR"), "2027-01-01 2027-01-04 2027-01-11 2027-01-18");
    assert_eq!(days("FREQ=WEEKLY;BYDAY=MO,FR;BYSETPOS=1;COUNT=2"), "2027-01-04 2027-01-11");
    // 2026, 2032, 2037 and 2043 have 53 weeks.
    assert_eq!(days("FREQ=YEARLY;BYWEEKNO=53;BYDAY=SA"), "2027-01-02 2033-01-01 2038-01-02 2044-01-02");
    assert_eq!(days("FREQ=YEARLY;BYWEEKNO=-53;BYDAY=MO;COUNT=2"), "2031-12-29 2036-12-29");
}

#[test]
fn pasted_lines_add_and_exclude_dates() {
    let text = "DTSTART;TZID=Europe/Berlin:20270101T090000\r\nRRULE:FREQ=DAI\r\n LY;COUNT=6\r\n\
                EXDATE;TZID=Europe/Berlin:20270101T090000\r\nEXDATE:20270102T080000Z\r\n\
                EXDATE;VALUE=DATE:20270103\r\nEXDATE;TZID=\"Asia/Tokyo\":20270104T170000\r\n\
                RDATE:20270103T120000Z,20270105T080000Z,20270105T120000Z\r\nRDATE;VALUE=DATE:20270701\r\n";
    let expected = "2027-01-05T08:00 2027-01-05T12:00 2027-01-06T08:00 2027-07-01T07:00";
    assert_eq!(after(text, None, "2020-01-01T00:00"), expected);
    assert_eq!(after(text, None, "2027-07-01T07:00"), "");
    assert_eq!(LocalClock::of(&trigger(text, None, "UTC", Dst::default())).name(), "Europe/Berlin");
    let one_line = "DTSTART:20270101T090000Z RRULE:FREQ=DAILY;COUNT=1";
    assert_eq!(after(one_line, None, "2020-01-01T00:00"), "2027-01-01T09:00");
}

/// Stepping from the start would take hours.
#[test]
fn distant_and_sparse_occurrences_are_found_directly() {
    let start = Some("1900-01-01");
    let found = after("FREQ=SECONDLY;INTERVAL=120", start, "9000-01-01T00:01");
    assert!(found.starts_with("9000-01-01T00:02 9000-01-01T00:04"), "{found}");
    let leap_monday = "FREQ=SECONDLY;BYMONTH=2;BYMONTHDAY=29;BYDAY=MO;BYHOUR=9;BYMINUTE=0;BYSECOND=0";
    assert_eq!(days(leap_monday), "2044-02-29 2072-02-29 2112-02-29 2140-02-29");
    assert_eq!(days("FREQ=YEARLY;INTERVAL=3000"), "2027-01-01 5027-01-01 8027-01-01");
    assert_eq!(days("FREQ=MONTHLY;INTERVAL=1000000000"), "2027-01-01");
    assert_eq!(after("FREQ=DAILY", START, "9999-12-31T00:00"), "9999-12-31T09:00");
}

#[test]
fn a_rule_fires_like_the_equivalent_cron_expression_under_every_dst_policy() {
    let pairs = [
        ("FREQ=DAILY;BYHOUR=2;BYMINUTE=15,30", "15,30 2 * * *"),
        ("FREQ=HOURLY;BYHOUR=2", "0 2 * * *"),
        ("FREQ=HOURLY;INTERVAL=2", "0 */2 * * *"),
        ("FREQ=MINUTELY;INTERVAL=20;BYHOUR=2", "*/20 2 * * *"),
    ];
    let folds = [Fold::Cron, Fold::First, Fold::Second, Fold::Both];
    for dst in
        [Gap::Cron, Gap::Skip, Gap::Shift].into_iter().flat_map(|gap| folds.map(|fold| Dst { gap, fold }))
    {
        for (rule, expression) in pairs {
            let timezone = "Europe/Berlin";
            let syntax = Syntax::Crontab;
            let cron =
                Trigger::Cron { expression: expression.into(), timezone: timezone.into(), dst, syntax };
            let [found, expected] = [trigger(rule, Some("2026-01-01"), timezone, dst), cron].map(|trigger| {
                let schedule = compile(&trigger).expect("valid");
                schedule.between(at("2026-03-28T00:00"), at("2026-10-27T00:00")).collect::<Vec<_>>()
            });
            assert!(found.len() > 200 && found == expected, "{rule} under {dst:?}");
        }
    }
}

#[track_caller]
fn refusal(rule: &str, start: Option<&str>) -> String {
    let dst = Dst { gap: Gap::Skip, fold: Fold::Cron };
    compile(&trigger(rule, start, "Europe/Berlin", dst)).expect_err(rule).to_string()
}

#[test]
fn a_rule_that_never_matches_is_rejected() {
    for rule in [
        "FREQ=SECONDLY;BYMONTH=2;BYMONTHDAY=30",
        "FREQ=SECONDLY;INTERVAL=2;BYSECOND=1",
        "FREQ=SECONDLY;BYDAY=MO;BYSETPOS=2",
        "FREQ=DAILY;INTERVAL=7;BYDAY=MO",
        "FREQ=MONTHLY;BYDAY=MO;BYSETPOS=6",
        "FREQ=DAILY;UNTIL=20261231",
        "FREQ=DAILY;UNTIL=20270101T075959Z",
        "FREQ=YEARLY;BYMONTH=3;BYDAY=-1SU;BYHOUR=2",
        "RRULE:FREQ=DAILY;COUNT=1\nEXDATE:20270101",
    ] {
        assert!(refusal(rule, START).starts_with("/rule: it can never fire"), "{rule}");
    }
}

#[test]
fn an_error_names_the_field_the_line_and_the_part() {
    for (rule, start, expected) in [
        ("BYDAY=FR", START, "/rule: FREQ is required"),
        ("0 2 * * *", START, "/rule: expected NAME=VALUE"),
        ("FREQ=DAILY;FREQ=DAILY", START, "/rule: FREQ is given twice"),
        ("FREQ=DAILY;INTERVAL=0", START, "/rule: INTERVAL must be 1 to"),
        ("FREQ=DAILY;COUNT=10001", START, "/rule: COUNT must be 1 to 10000"),
        ("FREQ=YEARLY;COUNT=500", START, "/rule: COUNT is not reached within 400 years"),
        ("FREQ=DAILY;COUNT=2;UNTIL=20280101", START, "/rule: COUNT and UNTIL"),
        ("FREQ=DAILY;BYMONTHDAY=0", START, "/rule: BYMONTHDAY must be 1 to 31 or -1 to -31"),
        ("FREQ=DAILY;BYDAY=1é", START, "/rule: BYDAY must be MO"),
        ("FREQ=DAILY;BYEASTER=0", START, "/rule: unknown rule part `BYEASTER`"),
        ("FREQ=DAILY;BYSETPOS=1", START, "/rule: BYSETPOS requires"),
        ("FREQ=WEEKLY;BYDAY=2FR", START, "/rule: a numbered BYDAY"),
        ("FREQ=WEEKLY;BYWEEKNO=2", START, "/rule: BYWEEKNO requires"),
        ("RRULE:FREQ=DAILY\nRRULE:FREQ=WEEKLY", START, "/rule: line 2: only one RRULE"),
        ("RRULE:FREQ=DAILY\nEXRULE:FREQ=WEEKLY", START, "/rule: line 2: `EXRULE` is not supported"),
        ("RRULE:FREQ=DAILY\nEXDATE:20270230", START, "/rule: line 2: EXDATE: expected a date"),
        ("RRULE:FREQ=DAILY\nRDATE;VALUE=PERIOD:x", START, "/rule: line 2: RDATE: `VALUE=PERIOD` is not"),
        ("FREQ=DAILY", None, "/start: a start is required"),
        ("FREQ=DAILY", Some("2027-01-01T09:00:00+01:00"), "/start: expected a date"),
        ("DTSTART:20270101\nRRULE:FREQ=DAILY", START, "/start: the rule has a DTSTART"),
        ("DTSTART:20270101T090000Z\nRRULE:FREQ=DAILY", None, "/timezone: the start is in UTC"),
    ] {
        let found = refusal(rule, start);
        assert!(found.starts_with(expected), "{rule}: {found}");
    }
}

#[test]
fn a_rule_is_described_in_words() {
    for (rule, expected) in [
        ("FREQ=WEEKLY;INTERVAL=2;BYDAY=FR", "every 2 weeks on Friday at 09:00, starting 2027-01-01"),
        (
            "FREQ=MONTHLY;BYDAY=-2FR;COUNT=3",
            "every month on the second to last Friday at 09:00, starting 2027-01-01, 3 times",
        ),
        (
            "FREQ=YEARLY;BYMONTH=3;BYMONTHDAY=11,22,-1;BYSETPOS=-1",
            "every year on the 11th, 22nd and last day of the month in March at 09:00, only the last of \
             these in each year, starting 2027-01-01",
        ),
        (
            "RRULE:FREQ=MINUTELY;INTERVAL=90;BYHOUR=9,10;UNTIL=20270301 EXDATE:20270102",
            "every 90 minutes in hours 9 and 10, starting 2027-01-01 09:00, until 2027-03-01, except 1 listed date",
        ),
    ] {
        let found = describe(&trigger(rule, START, "Europe/Berlin", Dst::default()));
        assert_eq!(found, format!("{expected}, Berlin time"));
    }
}

#[test]
fn a_rule_is_stored_in_the_format_that_added_it() {
    let trigger = trigger("FREQ=DAILY", START, "UTC", Dst::default());
    let bytes = codec::encode(&trigger);
    assert_eq!(bytes[0], 18);
    assert_eq!(codec::decode::<Trigger, 1_024>("trigger", &bytes), Ok(trigger));
}
