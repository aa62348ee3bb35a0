//! Serves the body of a ping, which is stored as its execution's result, as the output of the attempt.

use escapement_domain::monitoring::monitor::WORKER;

use crate::context::read_models::{
    AttemptRow, AttemptWorker, ExecutionRow, LineStream, OutputCursor, OutputLine, OutputPage,
};

/// Returns up to `limit` lines of an external attempt after a cursor. Only a ping has any: the output of
/// external workers is stored on a node.
pub(super) fn ping_output(
    row: &ExecutionRow,
    attempt: &AttemptRow,
    after: Option<OutputCursor>,
    limit: usize,
) -> OutputPage {
    let is_ping = matches!(&attempt.worker, AttemptWorker::Outside(worker) if **worker == *WORKER);
    // The row holds only the result of its last attempt.
    let Some(at) = attempt.finished_at.filter(|_| is_ping && attempt.number == row.attempt) else {
        return OutputPage::default();
    };
    let body: String = row.result_text().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let cursors = (0..).map(|line| OutputCursor { attempt: attempt.number, pack: 0, line });
    let mut unread =
        body.lines().zip(cursors).filter(|(_, cursor)| after.is_none_or(|after| cursor.line > after.line));
    let mut page = OutputPage::default();
    for (text, cursor) in unread.by_ref().take(limit) {
        page.lines.push(OutputLine {
            attempt: attempt.number,
            at,
            stream: LineStream::Stdout,
            text: text.into(),
        });
        page.places.push(cursor);
    }
    page.next = unread.next().and(page.places.last().copied());
    page
}
