//! Waits for dates with several occurrences or none, waits for a previous date, and the results of workflows.

use escapement_base::limits::RESULT_BYTES_MAX;

use super::*;

impl World {
    /// Does what the leader does for the dates that only the ledger can judge.
    fn pass_finished_dates(&mut self) {
        let mut ledger = Ledger::default();
        let records = self.records.iter().filter(|it| it.header.tenant == self.tenant());
        records.for_each(|it| ledger.fold(it, &NoRows));

        for date in self.replica.passable_dates() {
            let days = date.awaited.date..=date.awaited.date;
            let found =
                ledger.reader(&NoRows, Timestamp(self.now)).days(date.awaited.task, days, &|_, _| true);
            if found.is_none_or(|occurrences| date.is_finished(&occurrences)) {
                self.client(DateRequest::Pass(date.awaited, Since).into()).expect("passed");
            }
        }
        self.plan_dates();
    }

    /// Fires `prices`, which is due every six hours.
    fn fire_prices(&mut self, hour: i64) {
        self.now = self.now.max(hour * HOUR);
        self.fire(PRICES, hour * HOUR, Some((hour + 6) * HOUR));
        self.plan_dates();
    }

    fn is_released(&mut self, task: TaskId) -> bool {
        self.pass_finished_dates();
        self.running(task).is_some()
    }
}

/// `statements` waits for day 0 of `prices`, which has this schedule from this hour on.
fn waiting_for_prices(expression: &str, first_hour: i64) -> World {
    let mut world = World::with_worker(8);
    world.create(1, &daily("prices", expression, 0), Some(first_hour * HOUR));
    let steps = vec![wait(Awaited::Task { task: PRICES, within: Span::hours(48) }), work("send")];
    world.create(4, &with_steps(daily("statements", "0 6 * * *", 0), steps), None);
    world.start_at(STATEMENTS, Timestamp(6 * HOUR));
    world.plan_dates();
    world
}

/// `prices` waits for its own previous date.
fn in_order(expression: &str) -> World {
    let mut world = World::with_worker(8);
    let steps =
        vec![wait(Awaited::Previous { task: None, within: Span::hours(100), since: Since }), work("load")];
    let prices = Definition { overlap: Overlap::Allow, ..daily("prices", expression, 0) };
    world.create(1, &with_steps(prices, steps), None);
    world
}

#[test]
fn a_wait_passes_only_after_all_occurrences_of_its_date() {
    let mut world = waiting_for_prices("0 */6 * * *", 6);
    for hour in [6, 12, 18] {
        assert!(!world.is_released(STATEMENTS), "before {hour}:00");
        world.fire_prices(hour);
        assert!(!world.is_released(STATEMENTS), "at {hour}:00");
        world.succeed_with(PRICES, "1");
    }
    assert!(world.is_released(STATEMENTS));
}

#[test]
fn a_resolved_occurrence_holds_a_wait_until_an_operator_continues() {
    let mut world = waiting_for_prices("0 */6 * * *", 12);
    world.fire_prices(12);
    world.end_after(PRICES, 0, failed());
    world.fire_prices(18);
    world.succeed_with(PRICES, "1");
    assert!(!world.is_released(STATEMENTS));

    let at = Timestamp(12 * HOUR);
    let reason = "closed".into();
    let resolve =
        DateRequest::Resolve { task: PRICES, at, date: Day(0), reason, as_of: u64::MAX, since: Since };
    world.client(resolve.into()).expect("resolved");
    assert!(!world.is_released(STATEMENTS));

    world.client(DateRequest::Continue { task: PRICES, date: Day(0), at }.into()).expect("continued");
    assert!(world.is_released(STATEMENTS));
}

#[test]
fn a_wait_passes_if_its_task_is_not_due_on_the_date() {
    let mut world = waiting_for_prices("0 22 2 * *", 46);
    assert!(world.is_released(STATEMENTS));
}

#[test]
fn a_task_that_waits_for_its_previous_date_runs_its_dates_in_order() {
    let mut world = in_order("0 22 1,3 * *");
    world.start_for(PRICES, 0);
    assert!(world.is_released(PRICES), "its first date passes");
    world.end_after(PRICES, 0, failed());

    world.start_for(PRICES, 2);
    assert!(!world.is_released(PRICES));
    world.start_for(PRICES, 0);
    assert_eq!(world.replica.stalled_runs(Timestamp(world.now)).count(), 0);

    for day in [0, 2] {
        assert!(world.is_released(PRICES));
        assert_eq!(world.running(PRICES).expect("it runs").scheduled_at, time_of(PRICES, day));
        world.succeed_with(PRICES, "1");
    }
    assert!(world.open().is_empty());
    world
        .client(Request::DeleteTask { task: PRICES, expected_version: None })
        .expect("nothing else waits for it");
}

#[test]
fn a_result_does_not_contain_that_of_its_previous_date() {
    let mut world = in_order("0 22 * * *");
    for day in [0, 1] {
        world.start_for(PRICES, day);
        world.pass_finished_dates();
        world.succeed_with(PRICES, &day.to_string());
    }
    let outcome = world.replica.outcome_for_date(world.tenant(), PRICES, Day(1)).expect("it has succeeded");
    assert_eq!(outcome.result.as_ref().and_then(Sealed::text), Some(r#"{"load":1}"#));
}

#[test]
fn a_join_gets_the_results_of_a_workflows_steps_and_a_mark_for_one_that_does_not_fit() {
    let mut world = World::with_worker(8);
    let steps = vec![work("first"), work("second"), work("third")];
    world.create(1, &with_steps(daily("prices", "0 22 * * *", 0), steps), None);
    let from = Some(format!("/tasks/{PRICES}/result/third/rows"));
    let rows = Parameter { schema: "{}".into(), default: Some("0".into()), from };
    world.create(3, &Definition { parameters: [("rows".into(), rows)].into(), ..by_date(&[1]) }, None);

    let long = format!(r#""{}""#, "x".repeat(RESULT_BYTES_MAX / 2));
    world.start_for(PRICES, 0);
    for result in [&long, &long, r#"{"rows":42}"#] {
        world.succeed_with(PRICES, result);
    }

    assert_eq!(world.settled(), [r#"0 {"rows":42}"#]);
    let outcome = world.replica.outcome_for_date(world.tenant(), PRICES, Day(0)).expect("it has succeeded");
    let expected = format!(r#"{{"first":{long},"second":{{"$truncated":null}},"third":{{"rows":42}}}}"#);
    assert_eq!(outcome.result.as_ref().and_then(Sealed::text), Some(&*expected));
}
