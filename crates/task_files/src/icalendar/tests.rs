//! Tests of the reader of iCalendar files.

use super::*;

const NEXT_EVENT: &str = "END:VEVENT\nBEGIN:VEVENT";

fn today() -> Day {
    Day::parse("2027-01-02").expect("a date")
}

fn file(events: &str) -> String {
    let zone = "BEGIN:VTIMEZONE\r\nDTSTART:19700329T020000\r\nEND:VTIMEZONE";
    let events = events.replace("---", NEXT_EVENT);
    format!("BEGIN:VCALENDAR\r\n{zone}\r\nBEGIN:VEVENT\r\n{events}\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n")
}

/// The first three entries of a file.
fn first_entries(bytes: &[u8], options: &Options) -> Result<String, String> {
    let entries = Vec::from_iter(read(bytes, options, today())?.into_iter().take(3));
    Ok(texts(&entries).join(" "))
}

/// The first three entries of some events, which `---` separates.
fn days(events: &str) -> Result<String, String> {
    first_entries(file(events).as_bytes(), &Options::default())
}

#[track_caller]
fn assert_days(cases: &[(&str, &str)]) {
    for (events, expected) in cases {
        assert_eq!(days(events).as_deref(), Ok(*expected), "{events}");
    }
}

#[test]
fn events_become_days_and_ranges() {
    assert_days(&[
        ("DTSTART;VALUE=DATE:20270326\nDTEND;VALUE=DATE:20270330", "2027-03-26/2027-03-29"),
        (
            "DTSTART;TZID=\"a:b\":20270326T000000\nDURATION:P2D\nRDATE:2028\n 0414",
            "2027-03-26/2027-03-27 2028-04-14/2028-04-15",
        ),
        ("DTSTART:20261231\nDTEND:20261231\nRRULE:FREQ=YEARLY", "12-31"),
        ("DTSTART:20281231\nRRULE:", "2028-12-31"),
        ("DTSTART:20281231\nRRULE:FREQ=YEARLY;COUNT=2", "2028-12-31 2029-12-31"),
        (
            "DTSTART:19701126\nRRULE:FREQ=YEARLY;BYMONTH=11;BYDAY=4TH\nEXDATE:20271125",
            "2026-11-26 2028-11-23 2029-11-22",
        ),
        (
            "DTSTART:20270101\nRRULE:FREQ=DAILY\nEXRULE:FREQ=WEEKLY;BYDAY=SA,SU",
            "2027-01-01 2027-01-04 2027-01-05",
        ),
        (
            "DTSTART:20270101\nRRULE:FREQ=YEARLY;BYMONTH=2\nRRULE:FREQ=YEARLY;BYMONTH=3",
            "2027-01-01 2027-02-01 2027-03-01",
        ),
        ("DTSTART:20270803\nRRULE:FREQ=YEARLY;UNTIL=20270731\n---\nDTSTART:20270804", "2027-08-04"),
    ]);
}

#[test]
fn an_event_covers_each_day_that_it_touches() {
    assert_days(&[
        ("DTSTART:20270326T120000", "2027-03-26"),
        ("DTSTART;TZID=Asia/Tokyo:20270326T010000\nDURATION:PT23H1S", "2027-03-26/2027-03-27"),
        ("DTSTART;VALUE=DATE:20270326\nDTEND:20270327T235900", "2027-03-26/2027-03-27"),
        ("DTSTART:20270326T000000Z\nDTEND:20270327T000000Z", "2027-03-26"),
    ]);
}

#[test]
fn a_change_moves_or_cancels_one_occurrence() {
    let series = "UID:1\nSUMMARY:Fair\nDTSTART:20200501\nRRULE:FREQ=YEARLY;UNTIL=20280501";
    let change = "UID:1\nRECURRENCE-ID;VALUE=DATE:20270501\nDTSTART:20270503";
    assert_days(&[
        (&format!("{change}\n---\n{series}"), "2026-05-01 (Fair) 2027-05-03 (Fair) 2028-05-01 (Fair)"),
        (&format!("{series}\n---\n{change}\nSTATUS:CANCELLED"), "2026-05-01 (Fair) 2028-05-01 (Fair)"),
        (&format!("{series}\nEXDATE:20270501\n---\n{change}"), "2026-05-01 (Fair) 2028-05-01 (Fair)"),
        (&format!("{series}\nSTATUS:CANCELLED\n---\n{change}\n---\nDTSTART:20270101"), "2027-01-01"),
        (change, "2027-05-03"),
        (
            &format!("{series}\n---\nUID:1\nRECURRENCE-ID:20270502\nDTSTART:20270503"),
            "2026-05-01 (Fair) 2027-05-01 (Fair) 2027-05-03 (Fair)",
        ),
        (
            "UID:1\nDTSTART:20201224\nRRULE:FREQ=YEARLY\n---\nUID:1\nRECURRENCE-ID:20271224\nSTATUS:CANCELLED",
            "2026-12-24 2028-12-24 2029-12-24",
        ),
    ]);
}

#[test]
fn times_in_utc_are_converted_to_the_zone_of_the_event() {
    for zone in ["Europe/Berlin", "/mozilla.org/20070129_1/Europe/Berlin"] {
        let fridays =
            format!("DTSTART;TZID={zone}:20270108T000000\nRRULE:FREQ=WEEKLY;UNTIL=20270121T230000Z");
        assert_days(&[
            (&fridays, "2027-01-08 2027-01-15 2027-01-22"),
            (&format!("{fridays}\nEXDATE:20270114T230000Z"), "2027-01-08 2027-01-22"),
        ]);
    }
}

#[test]
fn a_time_whose_day_is_unknown_needs_a_zone() {
    let in_berlin = Options { timezone: Some(Tz::Europe__Berlin), ..Options::default() };
    for event in [
        "DTSTART:20270107T230000Z\nDTEND:20270108T230000Z",
        "DTSTART;TZID=UTC:20270107T230000\nDTEND;TZID=Etc/GMT:20270108T230000",
        "DTSTART:20270108\nRRULE:FREQ=DAILY;UNTIL=20270107T230000Z",
        "DTSTART;TZID=W. Europe Standard Time:20270108T000000\nRRULE:FREQ=DAILY;UNTIL=20270107T230000Z",
    ] {
        assert!(days(event).expect_err(event).contains("add `timezone`"), "{event}");
        assert_eq!(first_entries(file(event).as_bytes(), &in_berlin).as_deref(), Ok("2027-01-08"));

        let with_zone = file(event).replace("END:VCALENDAR", "X-WR-TIMEZONE:Europe/Berlin\nEND:VCALENDAR");
        assert_eq!(first_entries(with_zone.as_bytes(), &Options::default()).as_deref(), Ok("2027-01-08"));
    }
}

#[test]
fn what_would_be_ignored_is_refused_by_name() {
    for (rest, named) in [
        ("EXDATES:20270326", "line 5: the event `Fair` has the unknown property `EXDATES`"),
        ("DTSTART:20270327", "`DTSTART` twice"),
        ("DTEND:2027330", "`2027330` in `DTEND`"),
        ("DTEND:20270325", "`DTEND` before"),
        ("DTEND:20270327\nDURATION:P2D", "both `DTEND` and `DURATION`"),
        ("DURATION:P1M", "`DURATION:P1M`"),
        ("STATUS:CANCELED", "`STATUS:CANCELED`"),
        ("RDATE;VALUE=PERIOD:20270401T000000/P2D", "in `RDATE`"),
        ("RRULE:FREQ=YEARLY;RSCALE=HEBREW", "`RSCALE`"),
        ("RRULE:FREQ=HOURLY", "repeats within a day"),
        ("RECURRENCE-ID;RANGE=THISANDFUTURE:20270326", "`RANGE`"),
        ("RECURRENCE-ID:20270326\nRRULE:FREQ=YEARLY", "has `RRULE`"),
        ("UID:1\n---\nUID:1\nSEQUENCE:1\nDTSTART:20270327", "`SEQUENCE`"),
        ("EXDATE 20270326", "line 8: `EXDATE 20270326` is not a property"),
        ("BEGIN:VEVENT", "expected `END:VEVENT`"),
        ("END:VEVENT\nBEGIN:VTODO", "`VTODO`"),
        ("END:VEVENT\nMETHOD:CANCEL", "`METHOD:CANCEL`"),
        ("END:VEVENT\nEXDATE:20270326", "`EXDATE` is outside"),
        ("STATUS:CANCELLED", "no events"),
    ] {
        let error = days(&format!("SUMMARY:Fair\nDTSTART:20270326\n{rest}")).expect_err(rest);
        assert!(error.contains(named), "{error}");
    }
    let cut = read(b"BEGIN:VCALENDAR\nBEGIN:VEVENT\n", &Options::default(), today());
    assert!(cut.expect_err("cut").contains("not a complete"));
}

#[test]
fn events_are_selected_by_name_or_category() {
    let text = file(
        "SUMMARY:Valentine's Day\nCATEGORIES:Customs\nDTSTART:20270214\n---\n\
         SUMMARY:Broken\nDTSTART:2027\n---\n\
         UID:1\nSUMMARY:May Day\nCATEGORIES:Customs,Banks\\, all\nDTSTART:20270501\n---\n\
         UID:1\nSUMMARY:In lieu\nRECURRENCE-ID:20270501\nDTSTART:20270503",
    );
    let select = |only: &[&str], except: &[&str]| {
        let list = |labels: &[&str]| Vec::from_iter(labels.iter().map(ToString::to_string));
        let only = (!only.is_empty()).then(|| list(only));
        first_entries(text.as_bytes(), &Options { only, except: list(except), timezone: None })
    };

    assert_eq!(select(&["banks, ALL"], &[]).as_deref(), Ok("2027-05-03 (In lieu)"));
    assert_eq!(select(&["Customs"], &["May Day"]).as_deref(), Ok("2027-02-14 (Valentine's Day)"));
    assert_eq!(select(&[], &["Valentine's Day", "Broken"]).as_deref(), Ok("2027-05-03 (In lieu)"));
    let error = select(&[], &["Valentines Day"]).expect_err("misspelt");
    assert!(error.ends_with("did you mean `Valentine's Day`?"), "{error}");
}

#[test]
fn a_file_can_have_several_calendars_and_damaged_names() {
    let calendar =
        |event: &[u8]| [b"BEGIN:VCALENDAR\nBEGIN:VEVENT\n", event, b"\nEND:VEVENT\nEND:VCALENDAR\n"].concat();
    let folded = calendar(b"DTSTART\n :20270101\nSUMMARY:A\xc3\n \xb1o\\,\\nnuevo");
    let latin = calendar(b"DTSTART:20270102\nSUMMARY:D\xeda");
    let found = first_entries(&[folded, latin].concat(), &Options::default());
    assert_eq!(found.as_deref(), Ok("2027-01-01 (Año, nuevo) 2027-01-02 (D\u{fffd}a)"));
}

#[test]
fn names_are_shortened_to_fit_into_a_calendar() {
    for count in [1, CALENDAR_DAYS_MAX] {
        let entries =
            Vec::from_iter((0..count).map(|_| Entry { days: "12-25".into(), name: "€".repeat(100) }));
        let name_bytes = texts(&entries)[0].len() - "12-25 ()".len();
        assert!(name_bytes <= DAY_NAME_BYTES_MAX && name_bytes * count <= DAY_NAMES_BYTES_MAX);
    }
}
