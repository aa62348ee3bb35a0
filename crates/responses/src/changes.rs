//! Changes of tasks and settings, and the result of undoing one.

use escapement_base::collecting::SharedSort as _;
use escapement_service::Caller;
use escapement_service::admin::changes;
use escapement_service::admin::changes::ChangeService;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// One request that changed tasks or settings, or all requests of one `apply` or `undo`.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RecordedChange {
    /// The `seq` of its first event.
    pub id: u64,
    /// When it began.
    pub at: String,
    /// Who made it.
    pub by: String,
    /// The change that it has undone.
    #[schema(required = true)]
    pub undoes: Option<u64>,
    /// The number of its parts.
    pub count: usize,
    /// Its parts. A list has the first 10 of each change, and their values only if it is for one task or setting.
    pub parts: Vec<ChangePart>,
}

/// What happened, or happens, to one task or setting.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ChangePart {
    /// `task`, `calendar`, `pool`, `limit`, `notification`, `alert`, `hook`, `grant`, `secret`, `quarantine` or `exclusion`.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// What selects it in `of` and `only`, such as `pool/db` or `task/ID`.
    pub subject: String,
    /// `created`, `changed`, `deleted`, `restored`, `paused` or `resumed`.
    pub action: String,
    /// Its value before, with credentials masked. Absent if it had none, or that is unknown.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    #[schema(value_type = Option<Object>)]
    pub before: Value,
    /// Its value afterwards.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    #[schema(value_type = Option<Object>)]
    pub after: Value,
    /// In an undo: whether this overwrites a later change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_overtaken: bool,
}

/// What an undo did, or would do.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Undo {
    /// What is reverted; nothing if the change has been undone already.
    pub parts: Vec<ChangePart>,
    /// What cannot be brought back.
    pub notes: Vec<String>,
    /// The occurrences that did not run because of the change, and have not run since.
    pub suppressed: Vec<SuppressedOccurrences>,
    /// The callers, pending timers and queued jobs that the undo breaks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Whether a requested backfill was refused, or lacks occurrences that may not have run. The notes say why.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_backfill_incomplete: bool,
}

/// The suppressed occurrences of one task.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct SuppressedOccurrences {
    /// The task.
    #[schema(format = "uuid")]
    pub task_id: String,
    /// Its name.
    pub task_name: String,
    /// Their scheduled times, up to 10,000.
    pub times: Vec<String>,
    /// Whether there are more. Repeat the request to get them.
    pub has_more: bool,
    /// Whether this request has started a backfill of them.
    pub is_backfilled: bool,
}

impl ChangePart {
    fn of(
        service: ChangeService<'_>,
        caller: &Caller,
        part: &changes::ChangePart,
        [before, after]: [Value; 2],
    ) -> Self {
        let (kind, name) = (part.subject.kind().to_owned(), service.name_of(caller, part));
        let subject = format!("{kind}/{}", part.subject.key());
        Self { kind, name, subject, action: part.action.into(), before, after, is_overtaken: false }
    }
}

impl RecordedChange {
    /// A change with all parts and their values, or its outline.
    #[must_use]
    pub fn of(
        service: ChangeService<'_>,
        caller: &Caller,
        change: &changes::LoggedChange,
        is_whole: bool,
    ) -> Self {
        let mut parts: Vec<_> = change.parts.iter().collect();
        // An outline must not hide the tasks behind the settings.
        parts.shared_sort_by_key(|part| !is_whole && part.subject.kind() != "task");
        let parts = parts.into_iter().take(if is_whole { usize::MAX } else { 10 }).map(|part| {
            ChangePart::of(
                service,
                caller,
                part,
                if is_whole { service.values_of(caller, part) } else { Default::default() },
            )
        });
        let (at, by) = (change.at.to_string(), change.by.to_string());
        Self {
            id: change.id,
            at,
            by,
            undoes: change.undoes,
            count: change.parts.len(),
            parts: parts.collect(),
        }
    }
}

impl Undo {
    /// The result as a caller sees it.
    #[must_use]
    pub fn of(service: ChangeService<'_>, caller: &Caller, undone: changes::Undone) -> Self {
        let parts = undone.reversals.into_iter().map(|it| ChangePart {
            action: it.action.into(),
            is_overtaken: it.is_overtaken,
            ..ChangePart::of(service, caller, &it.part, it.values)
        });
        let suppressed = undone.suppressed.into_iter().map(|it| SuppressedOccurrences {
            task_id: it.task.to_string(),
            task_name: it.name,
            times: it.instants.iter().map(ToString::to_string).collect(),
            has_more: it.has_more,
            is_backfilled: it.is_backfilled,
        });
        Self {
            parts: parts.collect(),
            notes: undone.notes,
            suppressed: suppressed.collect(),
            warnings: undone.warnings,
            is_backfill_incomplete: undone.is_backfill_incomplete,
        }
    }
}
