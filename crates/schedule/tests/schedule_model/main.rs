//! Tests schedules against two naive models: one iterates over every minute, one over every day.
//!
//! The models share no code with the implementation: local time comes from chrono-tz, and crontab's rules are
//! written again.

mod days;
mod decades;
mod fields;
mod nights;
mod recurrence_rules;
mod series;
mod texts;

use chrono_tz::Tz;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::Schedule;
use escapement_schedule::trigger::{Dst, Syntax, Trigger};

fn schedule(expression: &str, tz: Tz, dst: Dst) -> Option<Schedule> {
    let trigger = Trigger::Cron {
        expression: expression.into(),
        timezone: tz.name().into(),
        dst,
        syntax: Syntax::Crontab,
    };
    Schedule::compile(&trigger, TaskId(0), Timestamp(0)).ok()
}
