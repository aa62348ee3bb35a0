//! The end of a lent attempt. Its host may report it hours later, so the time of the record is not used.

use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;

/// When the attempt that a record ends has ended: the time that its host reported if it has the fencing token
/// `lent_token`, and otherwise the time of the record.
#[must_use]
pub fn end_time(record: &Record, lent_token: Option<u64>) -> Timestamp {
    match &record.event {
        Event::TaskRetry { ended, .. }
        | Event::TaskCompleted { ended, .. }
        | Event::TaskFailed { ended, .. }
        | Event::TaskTimedOut { ended: Some(ended), .. }
        | Event::TaskCancelled { ended: Some(ended), .. }
            if Some(ended.token) == lent_token =>
        {
            ended.finished_at.min(record.header.at)
        }
        _ => record.header.at,
    }
}
