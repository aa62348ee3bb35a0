//! Validates pauses, changes of single upcoming occurrences, and backfills.

use escapement_domain::command::Change;
use escapement_domain::limits::BACKFILL_CONCURRENCY_MAX;
use escapement_domain::task::state::PauseTerms;
use escapement_domain::timestamp::Timestamp;
use escapement_formats::json::{
    Field, Node, Shape, TIMESTAMP_FORMAT, ValidationError, ValidationErrors, read, request_body, string_enum,
};
use serde::Serialize;
use utoipa::ToSchema;

/// Maximum length of a pause reason, in bytes.
pub(crate) const REASON_BYTES_MAX: usize = 1_024;

request_body! {
    /// For how long a task is paused, and why.
    #[derive(Debug, ToSchema)]
    #[schema(as = Pause)]
    #[non_exhaustive]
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

request_body! {
    /// A past time range to run.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, ToSchema)]
    pub struct BackfillRange("a backfill", now: Timestamp) ignoring ["parameters"] {
        /// The start of the range (inclusive).
        #[schema(example = "2026-03-01T00:00:00Z")]
        from: Timestamp as String = required(Field::instant, TIMESTAMP_FORMAT),
        /// The end of the range (inclusive), which must be in the past.
        #[schema(example = "2026-03-02T00:00:00Z")]
        to: Timestamp as String = required(Field::instant, TIMESTAMP_FORMAT),
        /// Maximum concurrent executions. Default: `1`.
        #[schema(minimum = 1, maximum = 100)]
        concurrency: u32 = optional(read::integer(1..=BACKFILL_CONCURRENCY_MAX)) or 1,
    }
    check |_, errors| check_range(from, to, now, errors)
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
pub fn occurrence_change(node: Node<'_>) -> Result<(Timestamp, Change), Vec<ValidationError>> {
    read::document(node, |field, errors| {
        let body = OccurrenceChange::read(field, errors)?;
        let change = match body.r#do {
            Deed::Skip => Change::Skip,
            Deed::Move => Change::Move { to: body.to? },
            Deed::Restore => Change::Restore,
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
