//! Validates pauses, changes of single upcoming occurrences, and backfills.

use escapement_base::limits::BACKFILL_CONCURRENCY_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::tasks::state::PauseTerms;
use escapement_formats::json::{
    Encode, Field, Node, Shape, TIMESTAMP_FORMAT, ValidationError, ValidationErrors, read, request_body,
    string_enum,
};
use serde::Serialize;
use utoipa::ToSchema;

/// Maximum length of a pause reason, in bytes.
pub(crate) const REASON_BYTES_MAX: usize = 1_024;

request_body! {
    /// For how long a task is paused, and why.
    #[derive(Debug, ToSchema)]
    #[schema(as = Pause)]
    pub struct PauseBody("a pause", now: Timestamp) {
        /// Whether queued and newly started executions also wait until the task is resumed. Those that have begun go on.
        /// Default: false, which does not lift an earlier hold.
        hold: bool = optional(Field::boolean) or false,
        /// When the task resumes automatically. If omitted, it stays paused until resumed manually.
        until: Option<Timestamp> as Option<String> =
            optional(|field, errors| future_instant(field, now, errors)),
        /// A human-readable explanation.
        #[schema(max_length = 1024)]
        reason: Option<String> = optional(read::line(REASON_BYTES_MAX)),
    }
}

request_body! {
    /// A change to one upcoming occurrence of a task.
    #[derive(Debug, ToSchema)]
    pub struct OccurrenceChange("this call") {
        /// The occurrence's scheduled time.
        #[schema(example = "2026-12-24T01:00:00Z")]
        at: Timestamp as String = required(Field::instant, TIMESTAMP_FORMAT),
        /// `skip` does not run it, `move` runs it at another time, and `restore` runs it as originally
        /// scheduled.
        r#do: Deed = required(Field::word),
        /// The new time; only with `move`.
        to: Option<Timestamp> as Option<String> = optional(Field::instant),
    }
    check |object, errors| check_move(object, at, r#do, to, errors)
}

string_enum! {
    /// The kind of change to an occurrence.
    #[derive(Debug, Serialize, ToSchema)]
    pub enum Deed {
        /// Do not run it.
        Skip = "skip",
        /// Run it at another time.
        Move = "move",
        /// Run it as originally scheduled.
        Restore = "restore",
    }
}

const RANGE_END_FORMAT: &str = "a date such as 2027-01-29, or an RFC 3339 time";

/// An end of the range of a backfill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeEnd {
    /// A whole business date of the task.
    Date(Day),
    /// A time.
    Instant(Timestamp),
}

impl Encode<RangeEnd> for String {
    fn encode(end: &RangeEnd) -> impl Serialize {
        match end {
            RangeEnd::Date(date) => date.to_string(),
            RangeEnd::Instant(at) => at.to_string(),
        }
    }
}

impl RangeEnd {
    fn read(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Self> {
        let date = field.node.string().and_then(|text| Day::parse(&text));
        let instant = || Timestamp::parse(&field.node.string()?).ok();
        let end = date.map(Self::Date).or_else(|| instant().map(Self::Instant));
        if end.is_none() {
            errors.add(&field.pointer, format!("expected {RANGE_END_FORMAT}"));
        }
        end
    }

    fn instant(self) -> Option<Timestamp> {
        if let Self::Instant(at) = self { Some(at) } else { None }
    }
}

request_body! {
    /// A past time range to run.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, ToSchema)]
    pub struct BackfillRange("a backfill", now: Timestamp) ignoring ["parameters"] {
        /// The start of the range (inclusive): a business date of the task, or a time.
        #[schema(example = "2026-03-01")]
        from: RangeEnd as String = required(RangeEnd::read, RANGE_END_FORMAT),
        /// The end of the range (inclusive): a business date up to today's, or a time in the past.
        #[schema(example = "2026-03-07")]
        to: RangeEnd as String = required(RangeEnd::read, RANGE_END_FORMAT),
        /// Whether it also runs the occurrences that are done, resolved or under way. Default: false.
        again: bool = optional(Field::boolean) or false,
        /// Whether its runs count as regular, although `parameters` overrides a value. Default: false.
        regular: bool = optional(Field::boolean) or false,
        /// Maximum concurrent executions. Above 1, they also run beside the task's other executions. Default: `1`.
        #[schema(minimum = 1, maximum = 100)]
        concurrency: u32 = optional(read::integer(1..=BACKFILL_CONCURRENCY_MAX)) or 1,
    }
    check |_, errors| check_range(from.and_then(RangeEnd::instant), to.and_then(RangeEnd::instant), now, errors)
}

impl BackfillRange {
    /// The occurrences between two times that are missing or have failed, one at a time.
    #[must_use]
    pub fn between(from: Timestamp, to: Timestamp) -> Self {
        Self {
            from: RangeEnd::Instant(from),
            to: RangeEnd::Instant(to),
            again: false,
            regular: false,
            concurrency: 1,
        }
    }
}

/// Parses the terms of a pause, and whether it is a hold; `now` is the time of the request.
///
/// # Errors
/// All validation errors, at least one.
pub fn pause_request(node: Node<'_>, now: Timestamp) -> Result<(PauseTerms, bool), Vec<ValidationError>> {
    if node.shape() == Shape::Null {
        return Ok((PauseTerms::NONE, false));
    }
    let body = read::document(node, |field, errors| PauseBody::read(field, now, errors))?;
    Ok((PauseTerms { until: body.until, reason: body.reason.map(Into::into) }, body.hold))
}

pub(crate) fn future_instant(
    field: &Field<'_>,
    now: Timestamp,
    errors: &mut ValidationErrors,
) -> Option<Timestamp> {
    let until = field.instant(errors)?;
    if until <= now {
        errors.add(&field.pointer, format!("expected a time in the future; {until} has passed"));
    }
    Some(until)
}

/// Parses which occurrence to change, and how.
///
/// # Errors
/// All validation errors, at least one.
pub fn occurrence_change(node: Node<'_>) -> Result<(Timestamp, OccurrenceOverride), Vec<ValidationError>> {
    read::document(node, |field, errors| {
        let body = OccurrenceChange::read(field, errors)?;
        let change = match body.r#do {
            Deed::Skip => OccurrenceOverride::Skip,
            Deed::Move => OccurrenceOverride::Move { to: body.to? },
            Deed::Restore => OccurrenceOverride::Restore,
        };
        Some((body.at, change))
    })
}

fn check_move(
    object: &Field<'_>,
    at: Option<Timestamp>,
    action: Option<Deed>,
    to: Option<Timestamp>,
    errors: &mut ValidationErrors,
) {
    match action {
        Some(Deed::Move) if to.is_some() && to == at => {
            errors.add(object.pointer_to("to"), "must differ from `at`; use `restore` to undo a move");
        }
        Some(Deed::Move) => object.require("to", errors),
        Some(Deed::Skip | Deed::Restore) if object.has("to") => {
            errors.add(object.pointer_to("to"), "`to` is only allowed with `move`");
        }
        _ => {}
    }
}

/// Parses a backfill request, except for its `parameters`, which depend on the task.
///
/// # Errors
/// All validation errors, at least one.
pub fn backfill_range(node: Node<'_>, now: Timestamp) -> Result<BackfillRange, Vec<ValidationError>> {
    read::document(node, |field, errors| BackfillRange::read(field, now, errors))
}

fn check_range(
    from: Option<Timestamp>,
    to: Option<Timestamp>,
    now: Timestamp,
    errors: &mut ValidationErrors,
) {
    for (pointer, instant) in [("/from", from), ("/to", to)] {
        if let Some(instant) = instant.filter(|instant| *instant > now) {
            let detail = format!(
                "must not be later than now, {now}, got {instant}: future occurrences run on schedule"
            );
            errors.add(pointer, detail);
        }
    }
    if let (Some(from), Some(to)) = (from, to)
        && from > to
    {
        errors.add("/from", format!("must not be later than `to`, {to}, got {from}"));
    }
}
