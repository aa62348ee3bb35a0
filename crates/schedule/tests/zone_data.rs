//! Adopted time zone data applies to every later computation and display of an instant.
//!
//! The data is process-wide, so this file has a single test.

use std::borrow::Cow;

use chrono_tz::Tz;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::calendar::{Calendar, CalendarMode};
use escapement_schedule::trigger::{Dst, Syntax, Trigger};
use escapement_schedule::{
    LocalClock, Schedule, ZoneData, adopt, local_time, zone_data_source, zone_data_version,
};

fn at(text: &str) -> Timestamp {
    Timestamp::parse(text).expect("an instant")
}

/// A compiled zone file without a change of its own: an offset, and the rule that holds for ever.
fn zone_file(offset: i32, rule: &str) -> Cow<'static, [u8]> {
    let counts = [0, 0, 0, 0, 1, 4].map(u32::to_be_bytes);
    let header = [b"TZif2".as_slice(), &[0; 15], counts.as_flattened()].concat();
    let block = [&offset.to_be_bytes(), [0, 0].as_slice(), b"LMT\0"].concat();
    [&header, &block, &header, &block, format!("\n{rule}\n").as_bytes()].concat().into()
}

#[test]
fn the_most_recently_adopted_data_applies_everywhere() {
    let berlin = Trigger::Cron {
        expression: "0 9 * * *".into(),
        timezone: "Europe/Berlin".into(),
        dst: Dst::default(),
        syntax: Syntax::Crontab,
    };
    // Compiled once, and evaluated with the data that is current at each call.
    let schedule = Schedule::compile(&berlin, TaskId(1), at("2026-07-01T00:00:00Z")).expect("a schedule");
    let calendar = Calendar {
        mode: CalendarMode::Exclude,
        windows: vec!["08:00-10:00".parse().expect("a window")],
        ..Calendar::default()
    };
    let nine = |offset: &str| at(&format!("2026-07-01T09:00:00{offset}"));
    let check = |offset: &str| {
        let expected = nine(offset);
        assert_eq!(schedule.next_after(at("2026-07-01T00:00:00Z")), Some(expected));
        assert!(!calendar.permits(expected, Tz::Europe__Berlin));
        let shown = format!("2026-07-01T09:00:00.000{offset}");
        assert_eq!(LocalClock::of(&berlin).show(expected), shown);
        assert_eq!(
            local_time(Tz::Europe__Berlin, expected).expect("a time").format("%H:%M").to_string(),
            "09:00"
        );
    };
    check("+02:00");
    let built_in = zone_data_version();
    let mut data = ZoneData::new("2099a", "a test");
    data.insert(Tz::Europe__Berlin, zone_file(10_800, "<+03>-3")).expect("sound");
    assert!(data.insert(Tz::Europe__Paris, Cow::Borrowed(b"nothing")).is_err());
    adopt(data.clone()).expect("adopted");
    assert_eq!((zone_data_version(), zone_data_source()), ("2099a", "a test"));
    check("+03:00");
    assert!(built_in < "2099a");
    // A zone that the data lacks is unchanged.
    let paris = local_time(Tz::Europe__Paris, nine("+02:00")).expect("a time");
    assert_eq!(paris.format("%H:%M").to_string(), "09:00");
    data.insert(Tz::Europe__Berlin, zone_file(0, "GMT0")).expect("sound");
    // An inserted file takes precedence over the fallback.
    let fallback = |_| Some(&*zone_file(18_000, "<+05>-5").into_owned().leak());
    adopt(data.with_fallback(fallback)).expect("adopted");
    check("+00:00");
    adopt(ZoneData::new("2099b", "a test").with_fallback(fallback)).expect("adopted");
    check("+05:00");
}
