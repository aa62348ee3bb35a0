//! A task's trigger: schema and validation.

use std::collections::BTreeMap;

use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_base::limits::{AWAITED_PER_TASK_MAX, INTERVAL_MIN, SCHEDULES_MAX, SPAN_MAX};
use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::deadline::Deadline;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::trigger_options::TriggerOptions;
use escapement_formats::duration;
use escapement_formats::json::{
    self, Encode, Field, Fields, Node, Shape, ValidationError, ValidationErrors, request_body,
};
use escapement_schedule::{EXPRESSION_BYTES_MAX, LocalClock, RULE_BYTES_MAX, Schedule, trigger as domain};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::dates::{BusinessDays, JoinKey, UTC};
use super::enums::{AfterCondition, Fold, Gap, IfPast, Syntax};
use super::{Purpose, TaskNames, ValidationContext, dates, inputs, predecessors};

const AVAILABLE: [&str; 9] =
    ["cron", "interval", "once", "event", "after", "manual", "rrule", "timer", "schedules"];

/// When a task runs.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Trigger {
    /// At the local times that match a cron expression.
    Cron {
        /// Five fields as in crontab, six with leading seconds, or a shorthand such as `@daily`. With
        /// `syntax` `quartz`, six or seven fields as in Quartz.
        #[schema(example = "0 2 * * 1-5")]
        expression: String,
        /// An IANA time zone. Default: UTC.
        #[serde(default)]
        #[schema(example = "Europe/Berlin")]
        timezone: String,
        /// How daylight saving time changes are handled.
        #[serde(default)]
        dst: Dst,
        /// The syntax of the expression. Default: `crontab`.
        #[serde(default, skip_serializing_if = "Syntax::is_default")]
        syntax: Syntax,
        /// Drops or moves the occurrences whose business dates a calendar closes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        business_days: Option<BusinessDays>,
        /// The local time at which a business date begins. An earlier occurrence works for the day before. Default: midnight.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(example = "07:00")]
        day_starts_at: Option<String>,
        /// Values for the task's parameters, in the runs that this trigger starts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<Object>)]
        parameters: Option<Box<RawValue>>,
    },
    /// At a fixed interval, counted from an anchor.
    Interval {
        /// A duration of at least a second.
        #[schema(example = "15m")]
        every: String,
        /// Any one time of the series. Default: the task's creation time.
        #[serde(default)]
        anchor: Option<String>,
        /// Values for the task's parameters, in the runs that this trigger starts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<Object>)]
        parameters: Option<Box<RawValue>>,
    },
    /// Once, at a given time.
    Once {
        /// The time. Except in `apply`, a request may give it relative to now, as in `in 30m` or `+30m`.
        at: String,
        /// What to do if the time has already passed. Default: `refuse`.
        #[serde(default)]
        if_past: IfPast,
        /// Values for the task's parameters, in the runs that this trigger starts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<Object>)]
        parameters: Option<Box<RawValue>>,
    },
    /// When an event with this name is published and its payload matches the filter.
    Event {
        /// The event's name.
        #[schema(max_length = 256, example = "build.finished")]
        name: String,
        /// JSON Pointers into the payload, with the values that they must all equal. Default: every event
        /// with this name matches. A request may have an expression here, which is short for `expression`.
        #[serde(default)]
        #[schema(value_type = BTreeMap<String, serde_json::Value>, example = json!({ "/branch": "main" }))]
        filter: BTreeMap<String, Box<RawValue>>,
        /// A CEL expression on `event.name`, `event.payload` and `event.at` that must be true. If a value is
        /// missing or has the wrong type, the event gives a failed execution.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(max_length = 2048, example = "event.payload.ref.startsWith('refs/tags/v')")]
        expression: Option<String>,
        /// Values for the task's parameters, in the runs that this trigger starts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<Object>)]
        parameters: Option<Box<RawValue>>,
    },
    /// When other tasks end.
    After {
        /// Their ids or names, 1 to 32. Responses contain ids.
        tasks: Vec<String>,
        /// The required outcome of those tasks. Default: `all_succeeded`.
        #[serde(default)]
        condition: AfterCondition,
        /// With `date`, it runs once for each business date, when all of those tasks have succeeded for it. With `order`, it
        /// pairs their outcomes as they arrive. It is required if tasks of several chains cannot be joined by date. Default: by
        /// date for tasks of several chains.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        by: Option<JoinKey>,
        /// The IANA time zone of the dates of its runs and of its deadline. It is required if those tasks have different
        /// zones. Default: the zone of those tasks.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(example = "Europe/Berlin")]
        timezone: Option<String>,
    },
    /// Only when started manually.
    Manual,
    /// At the local times of a recurrence rule (RFC 5545), such as every other Friday.
    Rrule {
        /// The rule, or the iCalendar lines `DTSTART`, `RRULE`, `RDATE` and `EXDATE`.
        #[schema(max_length = 16384, example = "FREQ=WEEKLY;INTERVAL=2;BYDAY=FR")]
        rule: String,
        /// The local time at which the rule starts, without a UTC offset. It sets the first period and the
        /// time of day. Default: the rule's `DTSTART`, which is then required.
        #[serde(default)]
        #[schema(example = "2027-01-01T09:00:00")]
        start: Option<String>,
        /// An IANA time zone. If it is omitted, the `TZID` of `DTSTART` is used, or else UTC.
        #[serde(default)]
        #[schema(example = "Europe/Berlin")]
        timezone: String,
        /// How daylight saving time changes are handled.
        #[serde(default)]
        dst: Dst,
        /// Drops or moves the occurrences whose business dates a calendar closes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        business_days: Option<BusinessDays>,
        /// The local time at which a business date begins. An earlier occurrence works for the day before. Default: midnight.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(example = "07:00")]
        day_starts_at: Option<String>,
        /// Values for the task's parameters, in the runs that this trigger starts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<Object>)]
        parameters: Option<Box<RawValue>>,
    },
    /// When one of its timers is due. Clients set them under `/timers` of the task.
    Timer,
    /// At the times of several schedules, on events, and after other tasks. A time that schedules share fires once. An event
    /// or the outcome of those tasks starts one run, which is no occurrence.
    Schedules {
        /// 1 to 16 triggers of the types `cron`, `rrule`, `interval` and `event`, and at most one `after`.
        #[schema(value_type = Vec<Object>)]
        schedules: Vec<Trigger>,
    },
}

impl Syntax {
    fn is_default(&self) -> bool {
        self.0 == domain::Syntax::Crontab
    }
}

request_body! {
    /// What happens to local times that a clock change skips or repeats.
    #[derive(Debug, ToSchema)]
    pub(crate) struct Dst("dst") for domain::Dst {
        /// For local times that do not exist.
        gap: domain::Gap as Gap = optional(Field::word) or domain::Gap::default(),
        /// For local times that exist twice.
        fold: domain::Fold as Fold = optional(Field::word) or domain::Fold::default(),
    }
}

/// A trigger with the fields that a document has inside it, and a definition beside it.
#[derive(Debug)]
pub(crate) struct TriggerWithOptions {
    pub(super) trigger: domain::Trigger,
    /// The options of each part. Missing ones have their defaults.
    pub(super) options: Vec<TriggerOptions>,
}

impl From<domain::Trigger> for TriggerWithOptions {
    fn from(trigger: domain::Trigger) -> Self {
        Self { options: vec![TriggerOptions::default(); trigger.parts().len()], trigger }
    }
}

impl TriggerWithOptions {
    /// The trigger that was just read, and its options if a definition must store them.
    pub(super) fn into_stored(self) -> (domain::Trigger, Vec<TriggerOptions>) {
        let Self { trigger, options } = self;
        // The options also keep a list with events from nodes that would not listen to them.
        let lists_event = matches!(trigger, domain::Trigger::Schedules { .. }) && trigger.event().is_some();
        let is_needed = lists_event || options.iter().any(|part| part.filter.is_some());
        (trigger, if is_needed { options } else { Vec::new() })
    }
}

impl Trigger {
    /// `options` are those of the trigger's parts.
    fn of(trigger: domain::Trigger, options: &[TriggerOptions]) -> Self {
        let TriggerOptions { filter: expression, parameters, dates } =
            options.first().cloned().unwrap_or_default();
        let parameters = parameters.as_ref().and_then(Sealed::text).and_then(json::raw);
        let business_days = dates.business_days.map(Into::into);
        let day_starts_at =
            (dates.day_starts_at > 0).then(|| Deadline::TimeOfDay(dates.day_starts_at).to_string());
        match trigger {
            domain::Trigger::Cron { expression, timezone, dst, syntax } => Self::Cron {
                expression,
                timezone,
                dst: dst.into(),
                syntax: Syntax(syntax),
                business_days,
                day_starts_at,
                parameters,
            },
            domain::Trigger::Interval { every, anchor } => Self::Interval {
                every: every.to_string(),
                anchor: anchor.map(|anchor| anchor.to_string()),
                parameters,
            },
            domain::Trigger::Once { at, if_past } => {
                Self::Once { at: at.to_string(), if_past: IfPast(if_past), parameters }
            }
            domain::Trigger::Event { name, filter } => {
                let expression = expression.map(|expression| expression.text().to_owned());
                let filter = filter.into_iter().filter_map(|(at, value)| Some((at, json::raw(&value)?)));
                Self::Event { name, filter: filter.collect_tree(), expression, parameters }
            }
            domain::Trigger::After { tasks, condition } => Self::After {
                tasks: tasks.iter().map(ToString::to_string).collect(),
                condition: AfterCondition(condition),
                by: if dates.is_by_date {
                    Some(JoinKey::Date)
                } else {
                    (tasks.len() > 1).then_some(JoinKey::Order)
                },
                timezone: dates.timezone.or_else(|| (!dates.is_by_date).then(|| UTC.into())),
            },
            domain::Trigger::Manual => Self::Manual,
            domain::Trigger::Schedules { schedules, .. } => {
                let mut parts = Vec::new();
                for (position, part) in schedules.into_iter().enumerate() {
                    let mut part = Self::of(part, options.get(position..=position).unwrap_or_default());
                    if let Self::After { timezone, .. } = &mut part {
                        *timezone = None;
                    }
                    parts.push(part);
                }
                Self::Schedules { schedules: parts }
            }
            domain::Trigger::Timer { .. } => Self::Timer,
            domain::Trigger::Rrule { rule, start, timezone, dst, .. } => Self::Rrule {
                rule,
                start,
                timezone,
                dst: dst.into(),
                business_days,
                day_starts_at,
                parameters,
            },
        }
    }
}

impl Encode<TriggerWithOptions> for Trigger {
    fn encode(value: &TriggerWithOptions) -> impl Serialize {
        Self::of(value.trigger.clone(), &value.options)
    }
}

/// Reads a trigger.
pub(super) fn read(
    field: &Field<'_>,
    context: &ValidationContext<'_>,
    names: &TaskNames,
    errors: &mut ValidationErrors,
) -> Option<TriggerWithOptions> {
    if field.node.shape() == Shape::List {
        return schedules(field, context, names, errors);
    }
    let mut fields = field.object(errors)?;
    let kind = fields.required("type", errors)?;
    let name = kind.string(errors)?;
    let before = errors.len();
    let parsed: Option<TriggerWithOptions> = match name.as_str() {
        "cron" => cron(&mut fields, errors).map(Into::into),
        "rrule" => rrule(&mut fields, errors).map(Into::into),
        "interval" => interval(&mut fields, errors).map(Into::into),
        "once" => once(&mut fields, context, errors).map(Into::into),
        "event" => inputs::event(&mut fields, errors),
        "after" => after(&mut fields, names, errors).map(Into::into),
        "schedules" => {
            fields.required("schedules", errors).and_then(|list| schedules(&list, context, names, errors))
        }
        "manual" => Some(domain::Trigger::Manual.into()),
        "timer" => Some(domain::Trigger::Timer { since: Since }.into()),
        other => {
            kind.unknown(other, "a trigger", &AVAILABLE, errors);
            return None;
        }
    };
    if matches!(name.as_str(), "cron" | "rrule" | "interval" | "once" | "event") {
        // `trigger_values` reads them, when the task's parameters are known.
        fields.take("parameters");
    }
    // `dates` reads these.
    dates::fields_of(&name).iter().for_each(|field| drop(fields.take(field)));
    fields.finish(&format!("a trigger of type {name}"), errors);
    let parsed = parsed.filter(|_| errors.len() == before)?;
    compiled(&parsed.trigger, field, context, errors).then_some(parsed)
}

fn schedules(
    list: &Field<'_>,
    context: &ValidationContext<'_>,
    names: &TaskNames,
    errors: &mut ValidationErrors,
) -> Option<TriggerWithOptions> {
    let (elements, before) = (list.elements_up_to(SCHEDULES_MAX, "schedules", errors)?, errors.len());
    if elements.is_empty() {
        errors.add(&list.pointer, "at least one schedule is required");
    }
    let is_alone = elements.len() == 1;
    let mut has_after = false;
    let mut parts = Vec::new();
    for element in elements {
        match element.node.field("type").and_then(Node::string).as_deref() {
            Some("cron" | "rrule" | "interval" | "event") => {
                parts.extend(read(&element, context, names, errors))
            }
            Some("after") if is_alone => {
                errors.add(&element.pointer, "`after` is the only trigger, so write it without a list");
            }
            Some("after") if has_after => errors.add(
                &element.pointer,
                "a list can have only one `after`; its `tasks` can name several tasks",
            ),
            Some("after") => {
                has_after = true;
                parts.extend(read(&element, context, names, errors));
                dates::check_listed_after(&element, errors);
            }
            Some("manual") => errors.add(&element.pointer, "a trigger in a list cannot be `manual`; remove it, because every task can be started manually"),
            _ => errors.add(
                &element.pointer,
                "a trigger in a list must have the type `cron`, `rrule`, `interval`, `event` or `after`",
            ),
        }
    }

    let (schedules, options): (_, Vec<_>) =
        parts.into_iter().map(|part| (part.trigger, part.options)).unzip();
    let trigger = domain::Trigger::Schedules { schedules, since: Since };
    (errors.len() == before).then(|| TriggerWithOptions { trigger, options: options.concat() })
}

fn cron(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Option<domain::Trigger> {
    let expression = fields.required("expression", errors);
    let expression = expression.and_then(|field| field.text(1..=EXPRESSION_BYTES_MAX, |_| true, "", errors));
    let timezone = fields.read("timezone", errors, Field::string);
    let dst = fields.read("dst", errors, Dst::read);
    let syntax = fields.read("syntax", errors, Field::word);
    Some(domain::Trigger::Cron {
        expression: expression?,
        timezone: timezone.unwrap_or_else(|| "UTC".into()),
        dst: dst.map(Into::into).unwrap_or_default(),
        syntax: syntax.unwrap_or_default(),
    })
}

fn rrule(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Option<domain::Trigger> {
    let rule = fields.required("rule", errors);
    let rule = rule.and_then(|field| field.text(1..=RULE_BYTES_MAX, |_| true, "", errors));
    let start = fields.read("start", errors, Field::string);
    let timezone = fields.read("timezone", errors, Field::string);
    let dst = fields.read("dst", errors, Dst::read).map(Into::into).unwrap_or_default();
    let rule = rule?;
    let in_zone = |timezone| domain::Trigger::Rrule {
        rule: rule.clone(),
        start: start.clone(),
        timezone,
        dst,
        since: Since,
    };
    // Responses show the zone that applies, also if only `DTSTART` names it.
    Some(in_zone(timezone.unwrap_or_else(|| LocalClock::of(&in_zone("UTC".into())).name().into())))
}

fn interval(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Option<domain::Trigger> {
    let every = fields.required("every", errors);
    let every = every.and_then(|field| field.span(INTERVAL_MIN..=SPAN_MAX, errors));
    let anchor = fields.read("anchor", errors, Field::instant);
    Some(domain::Trigger::Interval { every: every?, anchor })
}

fn once(
    fields: &mut Fields<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> Option<domain::Trigger> {
    let at_field = fields.required("at", errors);
    let at = at_field.as_ref().and_then(|field| time(field, context.now, errors));
    let before = errors.len();
    let if_past = fields.read("if_past", errors, Field::word);
    let is_if_past_valid = errors.len() == before;
    let at = at?;
    let if_past = if_past.unwrap_or_default();
    let may_be_past = match context.purpose {
        Purpose::Create => false,
        Purpose::CreateUnderKey => true,
        Purpose::Replace { once_at, .. } => once_at == Some(at),
    };
    if at <= context.now && if_past == domain::IfPast::Refuse && is_if_past_valid && !may_be_past {
        let pointer = at_field.map_or_else(String::new, |field| field.pointer);
        errors.add(
            pointer,
            format!("{at} is in the past; choose a later time, or set `if_past`: `run` to run it at once"),
        );
    }
    Some(domain::Trigger::Once { at, if_past })
}

fn delay_in(time: &str) -> Option<&str> {
    time.strip_prefix("in ").or_else(|| time.strip_prefix('+'))
}

/// The error of a declared task whose `once` time is relative. `pointer` is its position in the document.
#[must_use]
pub fn relative_time_error(task: Node<'_>, pointer: &str) -> Option<ValidationError> {
    delay_in(&task.field("trigger")?.field("at")?.string()?)?;
    Some(ValidationError {
        pointer: format!("{pointer}/trigger/at"),
        detail: "a relative time would run the task again each time it is applied; write a time such as \
                 `2030-01-31T08:00:00Z`, or use `escapement task create --at`"
            .into(),
    })
}

/// Reads a timestamp, or a duration from now.
fn time(field: &Field<'_>, now: Timestamp, errors: &mut ValidationErrors) -> Option<Timestamp> {
    let text = field.node.string().unwrap_or_default();
    let Some(delay) = delay_in(&text) else {
        return field.instant(errors);
    };
    match duration::parse(delay) {
        Ok(delay) if delay <= SPAN_MAX => return Some(now.plus(delay)),
        Ok(_) => errors.add(&field.pointer, format!("a relative time may be at most {SPAN_MAX} from now")),
        Err(detail) => errors.add(&field.pointer, detail),
    }
    None
}

fn after(
    fields: &mut Fields<'_>,
    names: &TaskNames,
    errors: &mut ValidationErrors,
) -> Option<domain::Trigger> {
    let field = fields.required("tasks", errors);
    let before = errors.len();
    let condition = fields.read("condition", errors, Field::word);
    let elements = field.as_ref().and_then(|field| field.elements(errors)).unwrap_or_default();
    let mut tasks: Vec<TaskId> = Vec::with_capacity(elements.len());
    // If there are too many, only their number is reported.
    for element in elements.iter().take(AWAITED_PER_TASK_MAX) {
        let Some(text) = element.string(errors) else { continue };
        match predecessors::resolve(&text, names) {
            Ok(task) if tasks.contains(&task) => {
                errors.add(&element.pointer, format!("{task} is listed twice; each task is waited for once"));
            }
            Ok(task) => tasks.push(task),
            Err(detail) => errors.add(&element.pointer, detail),
        }
    }
    if let Some(field) = field.filter(|_| !(1..=AWAITED_PER_TASK_MAX).contains(&elements.len()))
        && errors.len() == before
    {
        let most = AWAITED_PER_TASK_MAX;
        let found = elements.len();
        errors.add(&field.pointer, format!("1 to {most} tasks are allowed, got {found}"));
    }
    Some(domain::Trigger::After { tasks, condition: condition.unwrap_or_default() })
}

/// Whether the schedule compiles. Errors are reported with their column.
fn compiled(
    trigger: &domain::Trigger,
    field: &Field<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> bool {
    let found = match Schedule::compile(trigger, TaskId(0), context.now) {
        Ok(_) => return true,
        Err(error) => error.faults,
    };
    for invalid in found {
        let detail = match invalid.column {
            Some(column) => format!("column {column}: {}", invalid.detail),
            None => invalid.detail,
        };
        errors.add(format!("{}{}", field.pointer, invalid.pointer), detail);
    }
    false
}
