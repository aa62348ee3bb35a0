//! The requests of the notification workload. Those about tasks and calendars are ordinary operations, so all
//! other invariants apply to them.

use std::collections::BTreeMap;
use std::rc::Rc;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Span;
use escapement_domain::tasks::definition::{Definition, Overlap};
use escapement_formats::json;
use escapement_schedule::calendar::{Calendar, CalendarMode, Window};
use escapement_schedule::trigger::Trigger;
use escapement_service::monitoring::notifications::input;
use futures::FutureExt;

use crate::definitions::{Behaviour, CALENDAR, EVENT, call};
use crate::evidence::{ClientRequest, OperationOutcome};
use crate::notifications::{
    Acknowledgement, DESTINATIONS, Destination, JOBS, Medium, Notification, RESUMED, STRANDED,
};
use crate::world::World;
use crate::world::clients::{TENANTS, caller};
use crate::world::task_names::kind_of;

/// The name of the tasks that an event starts all at once.
pub(super) const STORM: &str = "storm";
/// A client's timeout, in ms.
const TIMEOUT_MS: u64 = 4_000;
/// How often a request that the workload depends on is tried.
const TRIES_MAX: u32 = 40;
const MINUTES_PER_DAY: i64 = 24 * 60;

/// A task whose short attempts fail this often.
pub(super) fn definition(name: &str, fails_per_mille: u64) -> Definition {
    let trigger = if name == STORM {
        Trigger::Event { name: EVENT.into(), filter: BTreeMap::new() }
    } else if name == JOBS {
        Trigger::Timer { since: Since }
    } else {
        Trigger::Manual
    };
    let action = call(Behaviour { takes_ms: 10, fails_per_mille });
    Definition { overlap: Overlap::Allow, ..Definition::new(name, trigger, action) }
}

/// The channel of one step, as JSON. Only a mail channel has several destinations.
fn channel(step: &[&Destination]) -> String {
    let Destination { name, medium, .. } = step[0];
    match medium {
        Medium::Chat => format!(r#"{{"type": "slack", "url": "https://chat.example/{name}"}}"#),
        Medium::Pager => format!(r#"{{"type": "pagerduty", "routing_key": "{name}"}}"#),
        Medium::Mail => {
            let to: Vec<String> = step.iter().map(|one| format!(r#""{}@example.com""#, one.name)).collect();
            format!(r#"{{"type": "email", "to": [{}]}}"#, to.join(", "))
        }
    }
}

/// A notification as a user would write it.
fn document(notification: &Notification) -> String {
    let Notification { after_failures, remind_every, has_quiet_hours, .. } = notification;
    let own: Vec<&Destination> = DESTINATIONS.iter().filter(|one| one.notification == notification).collect();
    let steps: Vec<&[&Destination]> = own.chunk_by(|one, next| one.after_ms == next.after_ms).collect();
    let escalation = |step: &&[&Destination]| {
        format!(r#"{{"after": "{}", "channel": {}}}"#, Span(step[0].after_ms), channel(step))
    };
    let escalate = steps[1..].iter().map(escalation).collect::<Vec<_>>().join(", ");
    let calendars = if *has_quiet_hours { format!(r#""calendars": ["{CALENDAR}"],"#) } else { String::new() };
    format!(
        r#"{{"after_failures": {after_failures}, "remind_every": "{remind_every}", {calendars}
            "channel": {}, "escalate": [{escalate}]}}"#,
        channel(steps[0])
    )
}

impl World {
    /// Makes a request once, and returns whether it is known to have no more effect.
    pub(super) async fn request(self: &Rc<Self>, request: ClientRequest) -> bool {
        let number = self.issue(TENANTS[0], request, None);
        self.execute(number).await;
        matches!(self.outcome(number), OperationOutcome::Done(_) | OperationOutcome::Missing(_))
    }

    /// Repeats a request until it is confirmed.
    pub(super) async fn insist(self: &Rc<Self>, request: ClientRequest) {
        for _ in 0..TRIES_MAX {
            if self.request(request.clone()).await {
                return;
            }
            self.pause(500).await;
        }
    }

    /// The tasks of this name.
    pub(super) fn tasks_named(&self, name: &str) -> Vec<TaskId> {
        let ledger = self.holder(TENANTS[0]).ledger.borrow();
        let tasks = ledger.state().for_attempts_of(TENANTS[0]).tasks().iter();
        let named = tasks.filter(|task| {
            task.definition.header().is_ok_and(|header| kind_of(header.unscoped_name()) == name)
        });
        named.map(|task| task.id).collect()
    }

    /// A request that replaces the quiet hours with a range of whole minutes, counted from the current one.
    pub(super) fn quiet_hours(&self, first: i64, minutes: i64) -> ClientRequest {
        let now = self.context.wall().0 / 60_000;
        let minute = |offset| u16::try_from((now + offset) % MINUTES_PER_DAY).unwrap_or(0);
        let window =
            Window { weekly: false, from: minute(first), to: minute(first + minutes), timezone: None };
        ClientRequest::PutCalendar(Box::new(Calendar {
            mode: CalendarMode::Exclude,
            windows: vec![window],
            ..Calendar::default()
        }))
    }

    /// A request that moves the quiet hours beyond the end of the run.
    pub(super) fn no_quiet_hours(&self) -> ClientRequest {
        self.quiet_hours(MINUTES_PER_DAY / 2, 1)
    }

    /// Creates a notification or stores it again, and returns whether that was confirmed.
    pub(super) async fn put_notification(&self, notification: &'static Notification) -> bool {
        let text = document(notification);
        let parsed = json::parse(text.as_bytes()).ok().map(input::notification);
        let Some(Ok(input)) = parsed else {
            self.violate("workload", format!("invalid notification {text}: {parsed:?}"));
            return true;
        };
        let put = self.call_home(TENANTS[0], TIMEOUT_MS, move |service| {
            async move {
                service.notification_service().put_notification(&caller(None), notification.name, input).await
            }
            .boxed_local()
        });
        matches!(put.await, Some(Ok(_)))
    }

    /// Acknowledges or snoozes the incident of a task, if it was reported and not acknowledged before.
    pub(super) async fn acknowledge(&self, notification: &'static str, task: TaskId, snooze: Option<Span>) {
        let read = self.call_home(TENANTS[0], TIMEOUT_MS, move |service| {
            async move { service.notification_service().notification(&caller(None), notification).await }
                .boxed_local()
        });
        let Some(Ok(view)) = read.await else { return };
        let found = view.incidents.iter().find(|open| open.task == Some(task) && open.reported_at.is_some());
        let Some((number, since)) = found.map(|open| (open.number, open.since)) else { return };
        let until = snooze.map(|span| self.context.wall().plus(span));
        let position = {
            let all = &mut self.receivers.evidence.lock().acknowledgements;
            if all.iter().any(|one| (one.notification, one.task, one.since) == (notification, task, since)) {
                return;
            }
            let issued = self.context.now();
            all.push(Acknowledgement { notification, task, since, until, issued, confirmed: None });
            all.len() - 1
        };
        self.context
            .note(&[42, number], || format!("{notification}/{number} is acknowledged until {until:?}"));
        let request = self.call_home(TENANTS[0], TIMEOUT_MS, move |service| {
            async move {
                let notifications = service.notification_service();
                notifications.acknowledge_incident(&caller(None), notification, number, until).await
            }
            .boxed_local()
        });
        if let Some(Ok(_)) = request.await {
            self.receivers.evidence.lock().acknowledgements[position].confirmed = Some(self.context.now());
        }
    }

    /// Resends the undelivered messages of a notification. Returns whether an operator sees nothing that still
    /// waits or fails.
    pub(super) async fn resend(&self, notification: &'static str) -> bool {
        let request = self.call_home(TENANTS[0], TIMEOUT_MS, move |service| {
            async move { service.notification_service().resend(&caller(None), notification, None).await }
                .boxed_local()
        });
        let Some(Ok(view)) = request.await else { return false };
        let must_end = |name: &str| [STRANDED, RESUMED].contains(&kind_of(name));
        view.incidents.iter().all(|open| open.task.is_some() && !must_end(&open.subject))
            && view.destinations.iter().all(|one| one.waiting + one.undelivered == 0 && one.failing.is_none())
    }
}
