//! Checks that every node serves the ledger that its events give.
//!
//! A node folds its ledger on another thread than its other read models, and stores it less often. After a kill, the two
//! therefore resume from different events.

use std::collections::BTreeSet;
use std::path::Path;

use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::ledger::Day;

use crate::harness::api::Api;
use crate::harness::program::escapement;
use crate::harness::wait::eventually;

/// Differing rows of a node that a failing test shows.
const ROWS_SHOWN: usize = 4;

/// Rows of a ledger's CSV export.
pub(crate) type LedgerRows = BTreeSet<String>;

/// The dates of a test.
#[derive(Debug)]
pub(crate) struct LedgerDates {
    from: String,
    to: String,
}

impl LedgerDates {
    /// The dates between two instants, in Unix milliseconds.
    pub(crate) fn between(from: i64, to: i64) -> Self {
        let date = |ms| Day::in_utc(Timestamp(ms)).to_string();
        Self { from: date(from), to: date(to) }
    }

    /// A node's own ledger, once it has caught up.
    #[track_caller]
    pub(crate) fn served_by(&self, api: &Api) -> LedgerRows {
        let path = format!("/api/ledger?format=csv&consistency=local&from={}&to={}", self.from, self.to);
        eventually("the ledger has caught up", || {
            let reply = api.try_send("GET", &path, &[], None).ok()?;
            (reply.status == 200).then(|| settled_rows(&reply.body))
        })
    }

    /// Compares the nodes' ledgers with the one that is recomputed from the events of a stopped node.
    pub(crate) fn differences(&self, served: &[(u64, LedgerRows)], data: &Path) -> Vec<String> {
        let data = data.display().to_string();
        let output =
            escapement(&["ledger", "--data", &data, "--from", &self.from, "--to", &self.to, "--csv"]);
        let recomputed = settled_rows(&output.out);
        if !recomputed.iter().any(|row| row.contains(",done,")) {
            return vec![format!("ledger: the events have no occurrence that is done: {}", output.err)];
        }

        let mut found = Vec::new();
        for (node, rows) in served.iter().filter(|(_, rows)| *rows != recomputed) {
            let extra = Vec::from_iter(rows.difference(&recomputed).take(ROWS_SHOWN));
            let lacking = Vec::from_iter(recomputed.difference(rows).take(ROWS_SHOWN));
            found.push(format!("ledger: unlike the events, node {node} has {extra:?} and lacks {lacking:?}"));
        }
        found
    }
}

/// Leaves out the rows that depend on the time of the read: a paused task's occurrences turn from pending to excused.
fn settled_rows(csv: &str) -> LedgerRows {
    let is_settled = |row: &&str| !row.contains(",pending,") && !row.contains(",excused,");
    csv.lines().filter(is_settled).map(str::to_owned).collect()
}
