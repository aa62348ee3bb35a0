//! Generates random task definitions that cover every trigger, policy and delivery guarantee.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::monitoring::deadline::Deadline;
use escapement_domain::tasks::action::{Action, Completion, HttpAction, ProcessAction};
use escapement_domain::tasks::definition::{
    CircuitBreaker, Definition, Delivery, Misfire, MisfirePolicy, Overlap, Retry,
};
use escapement_domain::tasks::trigger_options::TriggerOptions;
use escapement_expression::Expression;
use escapement_schedule::calendar::{Calendar, CalendarMode, Window};
use escapement_schedule::trigger::{AfterCondition, Dst, IfPast, Syntax, Trigger};

use crate::rng::SimRng;

/// The calendar that some tasks refer to. It may not exist.
pub const CALENDAR: &str = "quiet";
/// The pool that some tasks claim resources from. It may not exist.
pub const POOL: &str = "shared";
/// The queue that external workers lease from.
pub const QUEUE: &str = "suites";
/// A label that some tasks have and that limits refer to.
pub const LABEL: (&str, &str) = ("suite", "nightly");
/// The event that triggers some tasks.
pub const EVENT: &str = "build.finished";
/// The payload field that some of them filter on, and its number of values.
pub const FILTER_FIELD: (&str, u64) = ("side", 3);
/// Filters that are expressions, each with its result for each value of that field. `None` is an error.
pub const FILTER_EXPRESSIONS: [(&str, [Option<bool>; 3]); 3] = [
    ("event.payload.side >= 1", [Some(false), Some(true), Some(true)]),
    ("event.payload.missing == 1 || event.payload.side in [0, 2]", [Some(true), None, Some(true)]),
    ("event.payload.side != '1' || event.payload.side < 1", [Some(true), None, None]),
];
/// The program that only some nodes run.
pub const RARE_PROGRAM: &str = "/bin/rare";
/// Maximum duration of an attempt that others wait for, in ms.
pub const BLOCKING_MS_MAX: u64 = 400;
/// Duration of a job that outlasts a lease, in ms.
const LONG_JOB_MS: u64 = 10_000;

/// Generates a definition as a user would write it at `now`.
pub fn draw(rng: &mut SimRng, now: Timestamp, aligned: bool) -> Definition {
    let trigger = trigger(rng, now, aligned);
    let overlap = overlap(rng);
    let plain = rng.per_mille(300);
    let duration_ms = match rng.below(20) {
        0 => rng.between(3_000, 14_000),
        1..=4 => rng.between(600, 2_500),
        _ => rng.between(5, 400),
    };
    let queues = overlap == Overlap::QueueAll || overlap == Overlap::QueueOne;
    // Keep attempts short if they block others of their task or tenant.
    let shares = !plain && rng.per_mille(250);
    let duration_ms =
        if queues || aligned || shares { duration_ms.min(BLOCKING_MS_MAX) } else { duration_ms };
    let fails = if plain { 0 } else { rng.pick(&[0, 100, 300, 700]) };
    let claims = if shares { claims(rng) } else { Claims::default() };
    // Only a target that fails often enough opens its breaker.
    let fails = if shares && claims.circuit_breaker.is_none() { fails.min(300) } else { fails };
    let action = action(rng, Behaviour { takes_ms: duration_ms, fails_per_mille: fails });
    let mut definition = Definition {
        timeout: if rng.per_mille(60) { Span::seconds(1) } else { Span::minutes(5) },
        retry: if plain { Retry::NONE } else { retry(rng) },
        circuit_breaker: claims.circuit_breaker,
        misfire: misfire(rng),
        overlap: if plain { Overlap::Allow } else { overlap },
        delivery: if rng.per_mille(300) { Delivery::AtMostOnce } else { Delivery::AtLeastOnce },
        priority: u8::try_from(rng.below(10)).unwrap_or(0),
        resources: claims.resources,
        jitter: if rng.per_mille(150) { Span(rng.between(1, 1_500)) } else { Span::ZERO },
        calendars: if rng.per_mille(120) { vec![CALENDAR.to_owned()] } else { Vec::new() },
        labels: claims.labels,
        start_at: rng.per_mille(80).then(|| now.plus(Span(rng.between(1_000, 30_000)))),
        end_at: rng.per_mille(80).then(|| now.plus(Span(rng.between(60_000, 200_000)))),
        // Low, so that faults reach it. Derived from another draw, so that it does not shift the seeds.
        max_losses: u32::try_from(duration_ms % 3).ok().filter(|most| *most > 0 && !plain),
        deadline: deadline(duration_ms, now),
        max_runs: rng.per_mille(80).then(|| u32::try_from(rng.between(1, 12)).unwrap_or(1)),
        max_concurrent: claims.max_concurrent,
        ..Definition::new("simulated", trigger, action)
    };
    if matches!(definition.trigger, Trigger::Event { .. }) {
        definition.calendars.clear();
        definition.jitter = Span::ZERO;
    }
    definition
}

/// Gives some event triggers an expression. The priority chooses it, so that it does not shift the seeds.
pub(crate) fn maybe_add_filter_expression(definition: &mut Definition) {
    if matches!(definition.trigger, Trigger::Event { .. })
        && let Some((text, _)) = FILTER_EXPRESSIONS.get(usize::from(definition.priority / 2))
    {
        let filter = Expression::parse(text, &["event"]).ok();
        let trigger = TriggerOptions { filter, ..TriggerOptions::default() };
        definition.trigger_options = vec![trigger];
    }
}

/// A deadline that some executions meet and others miss. It is derived from another draw, so that it does not
/// shift the seeds.
fn deadline(duration_ms: u64, now: Timestamp) -> Option<Deadline> {
    match duration_ms % 8 {
        1 | 2 => Some(Deadline::After(Span(duration_ms + duration_ms % 5 * 700))),
        3 => u32::try_from((now.0 / 1_000 + 30) % 86_400).ok().map(Deadline::TimeOfDay),
        _ => None,
    }
}

/// Generates a definition with a manual trigger.
pub fn draw_idle(rng: &mut SimRng, now: Timestamp) -> Definition {
    Definition { trigger: Trigger::Manual, ..draw(rng, now, false) }
}

/// Generates a definition that [`is_plain`] and catches up on every missed occurrence.
pub fn draw_plain(rng: &mut SimRng, now: Timestamp) -> Definition {
    let anchor = rng.per_mille(500).then(|| Timestamp(now.0 + rng.around(60_000)));
    let behaviour = Behaviour { takes_ms: rng.between(5, BLOCKING_MS_MAX), fails_per_mille: 0 };
    Definition {
        trigger: Trigger::Interval { every: Span(rng.between(3_000, 15_000)), anchor },
        action: call(behaviour),
        timeout: Span::minutes(5),
        retry: Retry::NONE,
        circuit_breaker: None,
        misfire: Misfire {
            policy: MisfirePolicy::RunAll,
            grace: Span::minutes(10),
            window: Span::minutes(10),
        },
        overlap: Overlap::Allow,
        delivery: Delivery::AtLeastOnce,
        resources: BTreeMap::new(),
        labels: BTreeMap::new(),
        jitter: Span::ZERO,
        calendars: Vec::new(),
        start_at: None,
        end_at: None,
        max_runs: None,
        max_losses: None,
        deadline: None,
        max_concurrent: None,
        ..draw(rng, now, false)
    }
}

/// Sometimes makes a definition run after some of these tasks.
pub fn maybe_add_upstream(definition: &mut Definition, rng: &mut SimRng, tasks: &[TaskId]) {
    if tasks.is_empty() || !rng.per_mille(200) {
        return;
    }
    let some = (0..rng.between(1, 3)).map(|_| tasks[rng.index(tasks.len())]);
    let tasks = some.collect::<BTreeSet<_>>().into_iter().collect();
    let condition =
        rng.pick(&[AfterCondition::AllSucceeded, AfterCondition::AllDone, AfterCondition::AnyFailed]);
    definition.trigger = Trigger::After { tasks, condition };
    definition.calendars.clear();
    definition.jitter = Span::ZERO;
    definition.start_at = None;
    definition.end_at = None;
}

/// Gives some tasks that run after others their `own` trigger too. The priority chooses them, so that it does not shift the seeds.
pub(crate) fn maybe_list_upstream(definition: &mut Definition, own: Trigger) {
    let is_listable = matches!(own, Trigger::Cron { .. } | Trigger::Interval { .. } | Trigger::Event { .. });
    if is_listable && matches!(definition.trigger, Trigger::After { .. }) && definition.priority % 3 == 1 {
        let schedules = vec![definition.trigger.clone(), own];
        definition.trigger = Trigger::Schedules { schedules, since: Since };
    }
}

/// A definition's resource claims and concurrency limits.
#[derive(Default)]
struct Claims {
    resources: BTreeMap<String, u32>,
    circuit_breaker: Option<CircuitBreaker>,
    max_concurrent: Option<u32>,
    labels: BTreeMap<String, String>,
}

fn claims(rng: &mut SimRng) -> Claims {
    let some = |rng: &mut SimRng, most| u32::try_from(rng.between(1, most)).unwrap_or(1);
    Claims {
        resources: rng.per_mille(600).then(|| (POOL.to_owned(), some(rng, 2))).into_iter().collect(),
        circuit_breaker: rng.per_mille(500).then(|| CircuitBreaker {
            failure_threshold: 1 + some(rng, 3),
            open_for: Span(rng.between(200, 1_500)),
        }),
        max_concurrent: rng.per_mille(300).then(|| some(rng, 2)),
        labels: rng.per_mille(400).then(|| (LABEL.0.into(), LABEL.1.into())).into_iter().collect(),
    }
}

fn trigger(rng: &mut SimRng, now: Timestamp, aligned: bool) -> Trigger {
    if aligned && rng.per_mille(800) {
        let every = Span::seconds(rng.pick(&[10, 20, 30]));
        return Trigger::Interval { every, anchor: Some(Timestamp(0)) };
    }
    match rng.below(12) {
        0..=3 => {
            let anchor = rng.per_mille(500).then(|| Timestamp(now.0 + rng.around(60_000)));
            Trigger::Interval { every: Span(rng.between(2_000, 25_000)), anchor }
        }
        4..=6 => {
            let expression =
                rng.pick(&["*/5 * * * * *", "*/20 * * * * *", "7,31 * * * * *", "* * * * *", "*/2 * * * *"]);
            let timezone = rng.pick(&["UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata"]);
            Trigger::Cron {
                expression: expression.into(),
                timezone: timezone.into(),
                dst: Dst::default(),
                syntax: Syntax::Crontab,
            }
        }
        7 | 8 => {
            let past = rng.per_mille(250);
            let at = if past {
                now.minus(Span(rng.between(1, 20_000)))
            } else {
                now.plus(Span(rng.between(500, 60_000)))
            };
            Trigger::Once { at, if_past: IfPast::Run }
        }
        9 | 10 => {
            let (place, sides) = FILTER_FIELD;
            let side = rng.per_mille(600).then(|| (format!("/{place}"), rng.below(sides).to_string()));
            Trigger::Event { name: EVENT.into(), filter: side.into_iter().collect() }
        }
        _ => Trigger::Manual,
    }
}

/// Generates a calendar with a daily window of a few minutes around now.
pub fn draw_calendar(rng: &mut SimRng, now: Timestamp) -> Calendar {
    let minute = |at: i64| u16::try_from(at.rem_euclid(24 * 60)).unwrap_or(0);
    let from = now.0.div_euclid(60_000) + rng.around(3);
    let length = i64::from(u8::try_from(rng.between(1, 3)).unwrap_or(1));
    let window =
        Window { weekly: false, from: minute(from), to: minute(from + length), timezone: Some("UTC".into()) };
    let mode = if rng.per_mille(800) { CalendarMode::Exclude } else { CalendarMode::Only };
    Calendar { mode, windows: vec![window], ..Calendar::default() }
}

pub(crate) fn overlap(rng: &mut SimRng) -> Overlap {
    rng.pick(&[Overlap::Skip, Overlap::QueueOne, Overlap::QueueAll, Overlap::CancelRunning, Overlap::Allow])
}

fn misfire(rng: &mut SimRng) -> Misfire {
    let policy = rng.pick(&[MisfirePolicy::Skip, MisfirePolicy::RunLatest, MisfirePolicy::RunAll]);
    let grace = Span(rng.pick(&[1_000, 4_000, 60_000]));
    let window = Span(rng.pick(&[10_000, 30_000, 120_000]));
    Misfire { policy, grace, window }
}

pub(crate) fn retry(rng: &mut SimRng) -> Retry {
    Retry {
        max_attempts: u32::try_from(rng.between(1, 4)).unwrap_or(1),
        initial_delay: Span(rng.between(0, 1_500)),
        multiplier_per_mille: 2_000,
        max_delay: Span::seconds(5),
        jitter_per_mille: 200,
    }
}

/// How a target handles a call. It is encoded in the call itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Behaviour {
    /// How long an attempt takes, in ms.
    pub takes_ms: u64,
    /// How many of a thousand attempts fail.
    pub fails_per_mille: u64,
}

/// Makes a job that blocks no other outlast a lease, and be retried if its attempt is lost.
pub fn prolong(definition: &mut Definition) {
    if definition.overlap == Overlap::Allow
        && escapement_domain::tasks::claims::Claims::of(definition).is_none()
    {
        definition.action = call(Behaviour { takes_ms: LONG_JOB_MS, fails_per_mille: 0 });
        definition.delivery = Delivery::AtLeastOnce;
    }
}

/// How long an execution may block the next one of its task, in ms.
#[must_use]
pub fn blocking_ms(retry: &Retry) -> u64 {
    let attempts = u64::from(retry.max_attempts);
    attempts * BLOCKING_MS_MAX + attempts.saturating_sub(1) * retry.max_delay.0
}

/// How long an execution of a definition takes with all of its attempts, in ms.
pub(crate) fn longest_ms(definition: &Definition) -> u64 {
    let attempts = u64::from(definition.retry.max_attempts);
    blocking_ms(&definition.retry) + attempts * Behaviour::of(&definition.action).takes_ms
}

impl Behaviour {
    /// The behaviour encoded in an action.
    #[must_use]
    pub fn of(action: &Action) -> Self {
        let text = match action {
            Action::Http(call) => call.body.as_deref(),
            Action::Process(process) => process.stdin.as_deref(),
            Action::Queue { payload, .. } => payload.as_deref(),
            Action::Builtin { .. } | Action::Workflow { .. } | Action::Container(..) => None,
        };
        Self::of_text(text.unwrap_or_default())
    }

    /// The behaviour encoded in a text.
    #[must_use]
    pub fn of_text(text: &str) -> Self {
        let mut numbers = text.trim_matches('"').split(',').filter_map(|number| number.parse().ok());
        let mut next = || numbers.next().unwrap_or(0);
        Self { takes_ms: next(), fails_per_mille: next() }
    }

    pub(crate) fn text(self) -> Option<String> {
        Some(format!("{},{}", self.takes_ms, self.fails_per_mille))
    }
}

fn action(rng: &mut SimRng, behaviour: Behaviour) -> Action {
    if rng.per_mille(150) {
        let stdin = behaviour.text();
        return Action::Process(ProcessAction { stdin, ..ProcessAction::new(RARE_PROGRAM) });
    }
    if rng.per_mille(150) {
        // JSON text, as the API would pass it.
        let payload = behaviour.text().map(|text| format!("\"{text}\""));
        return Action::Queue { queue: QUEUE.into(), payload };
    }
    call(behaviour)
}

pub(crate) fn call(behaviour: Behaviour) -> Action {
    Action::Http(HttpAction {
        method: "POST".into(),
        url: "https://target.example/".into(),
        headers: BTreeMap::new(),
        body: behaviour.text(),
        completion: Completion::Response,
        junit: false,
        secrets_in_artifacts: Vec::new(),
    })
}

/// Whether the task's attempts can be predicted without knowing about workers or other tasks: it recurs,
/// never fails, never waits for its own earlier executions, and is retried if its worker is lost.
#[must_use]
pub fn is_plain(definition: &Definition) -> bool {
    let behaviour = Behaviour::of(&definition.action);
    matches!(definition.trigger, Trigger::Cron { .. } | Trigger::Interval { .. })
        && !matches!(definition.action, Action::Queue { .. } | Action::Workflow { .. })
        && definition.hosts.is_none()
        && behaviour.fails_per_mille == 0
        && Span(behaviour.takes_ms) < definition.timeout
        && definition.overlap == Overlap::Allow
        && definition.delivery == Delivery::AtLeastOnce
        && definition.max_losses.is_none()
        && definition.jitter == Span::ZERO
        && definition.max_runs.is_none()
        && definition.calendars.is_empty()
        && definition.resources.is_empty()
        && definition.circuit_breaker.is_none()
        && definition.max_concurrent.is_none()
        && definition.labels.is_empty()
}

/// Whether a task catches up on every occurrence, however long the outage.
#[must_use]
pub fn catches_up(definition: &Definition) -> bool {
    let Misfire { policy, window, .. } = definition.misfire;
    policy == MisfirePolicy::RunAll && window >= Span::minutes(10)
}
