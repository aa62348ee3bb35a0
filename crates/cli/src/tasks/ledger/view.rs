//! Formats verdicts for `status`.

use escapement_client::ledger::occurrences;
use escapement_responses::ledger::LedgerItem;

/// Rows of each section of `status`.
const STATUS_ROWS: usize = 20;

/// A section of `status` that lists occurrences; empty if there are none.
pub(crate) fn status_section(title: &str, items: &[LedgerItem]) -> String {
    if items.is_empty() {
        return String::new();
    }
    let more = if items.len() > STATUS_ROWS { "`escapement ledger` lists more\n" } else { "" };
    format!("{title}\n{}{more}", occurrences(&items[..items.len().min(STATUS_ROWS)]))
}
