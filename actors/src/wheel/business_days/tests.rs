//! A leader in virtual time, while the calendar of a task is edited.

use escapement_base::codec::{Since, VERSION};
use escapement_base::identifier::{CommandId, TaskId};
use escapement_domain::messages::command::{Client, NewTask, Origin};
use escapement_domain::tasks::action::{Action, Operation};
use escapement_domain::tasks::definition::{Definition, Overlap};
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::trigger_options::TriggerOptions;
use escapement_schedule::calendar::{Calendar, CalendarMode};
use escapement_schedule::trigger::{Dst, Syntax, Trigger};
use escapement_schedule::{BusinessDays, Roll};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;
use crate::wheel::VirtualLeader;

fn at(text: &str) -> Timestamp {
    Timestamp::parse(&format!("{text}:00:00Z")).expect("an instant")
}

/// A task at 18:00 on the last business day of each month.
struct Closing(VirtualLeader, u128);

impl Closing {
    fn new(mode: CalendarMode, days: &str, roll: Roll) -> Self {
        let now = at("2026-12-01T00");
        let mut closing = Self(VirtualLeader::new(now), 0);
        closing
            .0
            .apply(Origin::Scheduler, Request::AdoptFormat { version: VERSION, since: Since })
            .expect("adopted");
        closing.save(mode, days);

        let expression = "0 18 L * *".into();
        let trigger = Trigger::Cron {
            expression,
            timezone: "UTC".into(),
            dst: Dst::default(),
            syntax: Syntax::Crontab,
        };
        let mut definition = Definition::new(
            "close",
            trigger,
            Action::Builtin { operation: Operation::Noop, parameters: None },
        );
        let mut options = TriggerOptions::default();
        options.dates.business_days = Some(BusinessDays { calendar: "bank".into(), roll, offset: 0 });
        definition.trigger_options = vec![options];
        definition.overlap = Overlap::Allow;

        let rules = Box::new(SchedulingRules::of(&definition));
        let definition = Sealed::definition(&definition);
        closing.submit(Request::CreateTasks(vec![NewTask {
            task: TaskId(1),
            rules,
            definition,
            created_at: now,
            next: None,
            paused: false,
        }]));
        closing
    }

    fn submit(&mut self, request: Request) {
        self.1 += 1;
        let client = Client {
            command: CommandId(self.1),
            issued_at: self.0.now(),
            idempotency: None,
            tenant: "acme".into(),
            subject: "ann".into(),
            correlation_id: "test".into(),
        };
        self.0.apply(Origin::Client(client), request).expect("accepted");
    }

    fn save(&mut self, mode: CalendarMode, days: &str) {
        let days = days.split(' ').map(|days| days.parse().expect("days")).collect();
        let calendar = Calendar { mode, days, ..Calendar::default() };
        self.submit(Request::PutCalendar { name: "bank".into(), calendar });
    }

    fn run_until(&mut self, end: &str) {
        self.run_to(at(end));
    }

    fn run_to(&mut self, end: Timestamp) {
        while let Some(next) = self.0.next().filter(|next| *next < end) {
            self.0.advance(next);
        }
        self.0.advance(end);
    }

    fn fires(&self) -> String {
        let fires = self.0.records.iter().filter_map(|record| match record.event {
            Event::TaskScheduled { scheduled_at, .. } => Some(scheduled_at.to_string()[5..10].to_owned()),
            _ => None,
        });
        Vec::from_iter(fires).join(" ")
    }
}

#[test]
fn december_is_closed_once_whenever_the_calendar_changes() {
    let open = "Sat Sun";
    let closed = "Sat Sun 12-31";
    for (before, after, edited_at, expected) in [
        (open, closed, "2026-12-10T00", "12-30 01-29"),
        (closed, open, "2026-12-10T00", "12-31 01-29"),
        (open, closed, "2026-12-30T20", "12-31 01-29"),
        (closed, open, "2026-12-30T20", "12-30 01-29"),
    ] {
        let mut closing = Closing::new(CalendarMode::Exclude, before, Roll::Previous);
        closing.run_until(edited_at);
        closing.save(CalendarMode::Exclude, after);
        closing.run_until("2027-02-10T00");
        assert_eq!(closing.fires(), expected, "{before}, {after}, {edited_at}");
    }
}

#[test]
fn a_planned_instant_does_not_fire_if_the_leader_was_down_since_the_edit() {
    let mut closing = Closing::new(CalendarMode::Exclude, "Sat Sun", Roll::Previous);
    closing.run_until("2026-12-10T00");
    closing.save(CalendarMode::Exclude, "Sat Sun 12-31");
    closing.0.advance(at("2027-01-02T00"));
    closing.run_until("2027-01-03T00");
    assert_eq!(closing.fires(), "12-30");
}

#[test]
fn a_task_continues_when_its_list_of_business_days_is_extended() {
    let mut closing = Closing::new(CalendarMode::Only, "2026-12-31", Roll::Skip);
    closing.run_until("2027-02-10T00");
    closing.save(CalendarMode::Only, "2026-12-31 2027-01-31 2027-02-28");
    closing.run_until("2027-04-10T00");
    assert_eq!(closing.fires(), "12-31 02-28");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    /// Each edit follows some hours in which the leader works or is down, and closes other days around the end of December.
    #[test]
    fn no_sequence_of_edits_loses_or_doubles_a_month(
        edits in vec((1..60_u64, any::<bool>(), btree_set(24..=31_u8, 0..6)), 1..8),
    ) {
        let mut closing = Closing::new(CalendarMode::Exclude, "Sat Sun", Roll::Previous);
        closing.run_until("2026-12-23T00");
        for (hours, is_down, closed) in edits {
            let end = closing.0.now().plus(Span(hours * 3_600_000));
            if is_down { closing.0.advance(end) } else { closing.run_to(end) }
            let days = Vec::from_iter(closed.iter().map(|day| format!("12-{day}")).chain(["Sat/Sun".into()]));
            closing.save(CalendarMode::Exclude, &days.join(" "));
        }
        closing.run_until("2027-02-10T00");

        let fires = closing.fires();
        prop_assert!(fires.len() == 11 && fires.starts_with("12-") && fires.ends_with(" 01-29"), "{fires}");
    }
}
