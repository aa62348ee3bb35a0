//! The wording in which clients see the state machine's rejections.
//!
//! A rejection is stored in an event and covered by its hash, so every release must produce the same text.
//! Texts that use other terms than the manual are therefore replaced here, after they leave the log.

use escapement_domain::messages::response::Rejection;

/// The subjects of [`Rejection::TooMany`], each as stored and as shown.
const LIMITS: [(&str, &str); 18] = [
    ("backfills of one task at a time", "concurrent backfills per task"),
    ("bytes of changes in one step", "bytes of changes in one atomic request"),
    ("calendars of one task", "calendars per task"),
    ("changes in one step", "changes in one atomic request"),
    ("events that are being handed out or whose executions are open", "published events in progress"),
    ("executions in one choice", "executions in one selection"),
    ("executions of a backfill at once", "concurrent executions per backfill"),
    ("instants in one backfill", "occurrences per backfill"),
    ("occurrences of one task that are skipped or moved", "skipped or moved occurrences per task"),
    ("pools of one task", "pools per task"),
    ("steps of one run", "steps per run"),
    ("tasks after which one task runs", "predecessors per task"),
    ("tasks in one bulk", "tasks in one bulk request"),
    ("tasks of a chain of which each runs after the one before", "consecutive tasks in a chain"),
    ("tasks of one chain", "tasks per chain"),
    ("tasks planned anew in one command", "replanned tasks in one command"),
    ("tasks set back in one command", "clock-corrected tasks in one command"),
    ("tasks that run after one task", "successors per task"),
];

/// The details of [`Rejection::Unschedulable`] and [`Rejection::Unreadable`], each as stored and as shown. A
/// stored detail may begin with a timestamp, so they are matched as suffixes.
const DETAILS: [(&str, &str); 4] = [
    (
        "is past; a later instant is allowed, or `if_past`: `run` to run it at once",
        "is in the past; choose a later time, or set `if_past`: `run` to run it at once",
    ),
    (
        "the trigger names no instant that is to come, or none before `end_at`",
        "the trigger has no future occurrence, or none before `end_at`",
    ),
    ("a backfill is of instants of the past, in order", "a backfill must list past occurrences in order"),
    ("an event has a publisher, and JSON as its payload", "an event requires a publisher and a JSON payload"),
];

/// Returns the same rejection with the text that clients see.
pub(crate) fn reworded(mut rejection: Rejection) -> Rejection {
    reword(&mut rejection);
    rejection
}

fn reword(rejection: &mut Rejection) {
    match rejection {
        Rejection::TooMany { what, .. } => {
            if let Some((_, shown)) = LIMITS.iter().find(|(stored, _)| *stored == &**what) {
                *what = (*shown).into();
            }
        }
        Rejection::Unschedulable { detail, .. } | Rejection::Unreadable { detail } => {
            *detail = reworded_detail(detail).into();
        }
        Rejection::ChangeRefused { cause, .. } => reword(cause),
        _ => {}
    }
}

fn reworded_detail(detail: &str) -> String {
    DETAILS
        .iter()
        .find_map(|(stored, shown)| Some(format!("{}{shown}", detail.strip_suffix(stored)?)))
        .unwrap_or_else(|| detail.to_owned())
}

#[cfg(test)]
mod tests {
    use escapement_base::codec::Since;

    use super::*;
    use crate::ServiceError;

    fn too_many(what: &str) -> Rejection {
        Rejection::TooMany { what: what.into(), limit: 8 }
    }

    #[test]
    fn a_limit_is_reported_in_the_terms_of_the_manual() {
        let message = |what| ServiceError::from(too_many(what)).to_string();
        assert_eq!(
            message("tasks planned anew in one command"),
            "at most 8 replanned tasks in one command are allowed"
        );
        assert_eq!(message("secrets"), "at most 8 secrets are allowed");
    }

    #[test]
    fn the_cause_of_a_rejected_change_is_reworded() {
        let change = |what| Rejection::ChangeRefused {
            pointer: "/tasks/3".into(),
            cause: Box::new(too_many(what)),
            since: Since,
        };
        assert_eq!(reworded(change("tasks that run after one task")), change("successors per task"));
    }

    #[test]
    fn a_reworded_detail_keeps_its_timestamp_and_pointer() {
        let detail = "2026-03-01T12:00:00.000Z is past; a later instant is allowed, or `if_past`: `run` to \
                      run it at once";
        let rejection = Rejection::Unschedulable { pointer: "/trigger/at".into(), detail: detail.into() };
        let ServiceError::Invalid { faults: errors } = rejection.into() else {
            panic!("expected a validation error")
        };
        assert_eq!(errors[0].pointer, "/trigger/at");
        assert_eq!(
            errors[0].detail,
            "2026-03-01T12:00:00.000Z is in the past; choose a later time, or set `if_past`: `run` to run \
             it at once"
        );
    }
}
