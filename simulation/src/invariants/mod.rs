//! The invariants of every simulation run, one per file, checked from outside the nodes.
//!
//! They read the records, the clients and the witness, never a node. Five more need the nodes and are checked
//! during the run: *agreement* (equal records and states at equal entries), *accounts* (a snapshot has the memory
//! usage that was counted), *convergence* (after healing,
//! everything is settled, drained and equal within a bound), *histories* (every event log verifies and
//! matches the observed records, and every read model is its fold) and *stopped* (no node stops without a
//! reason).

mod acknowledged;
mod alone;
pub mod api_keys;
mod cancelled;
mod capacity;
mod chain;
mod corrected;
pub mod counted;
pub mod dated;
mod delivered;
mod duplicate;
mod early;
mod effects;
mod expired;
mod fencing;
mod fold;
mod followed;
mod formatted;
pub(crate) mod hosts;
pub(crate) mod independent;
pub mod invitations;
mod justified;
mod late;
mod leased;
mod linearizable;
pub(crate) mod listed;
pub(crate) mod loans;
mod losses;
mod lost;
mod matching;
mod members;
mod memory;
pub mod monitored;
mod names;
pub(crate) mod notified;
mod occurrences;
mod opened_rules;
mod overdue;
mod overlap;
mod phantom;
mod rates;
mod retried;
mod rollouts;
mod run_origins;
mod served;
pub(crate) mod shards;
mod silent_timeouts;
mod stalls;
pub(crate) mod starts;
mod step_cases;
#[cfg(test)]
mod tampering;
mod task_history;
mod task_model;
pub mod team_settings;
pub(crate) mod timers;
mod vacuity;
mod verdicts;
pub(crate) mod workflows;
mod workspaces;

use self::task_history::TaskHistories;
pub use self::vacuity::{fires, shortfalls};
use crate::evidence::{Evidence, Violation};
use crate::profile::Profile;

type Check = fn(&Evidence, &TaskHistories) -> Vec<String>;

/// Every invariant that is checked at the end, by name.
const CHECKS: [(&str, Check); 33] = [
    ("lost", lost::check),
    ("duplicate", duplicate::check),
    ("early", early::check),
    ("late", late::check),
    ("phantom", phantom::check),
    ("delivered", delivered::check),
    ("followed", followed::check),
    ("overlap", overlap::check),
    ("fencing", fencing::check),
    ("acknowledged", acknowledged::check),
    ("linearizable", linearizable::check),
    ("capacity", capacity::check),
    ("members", members::check),
    ("names", names::check),
    ("formatted", formatted::check),
    ("silent-timeouts", silent_timeouts::check),
    ("chain", chain::check),
    ("fold", fold::check),
    ("matching", matching::check),
    ("served", served::check),
    ("justified", justified::check),
    ("alone", alone::check),
    ("retried", retried::check),
    ("losses", losses::check),
    ("leased", leased::check),
    ("cancelled", cancelled::check),
    ("corrected", corrected::check),
    ("overdue", overdue::check),
    ("rate", rates::check_rates),
    ("per-key", rates::check_keys),
    ("expired", expired::check),
    ("verdicts", verdicts::check),
    ("listed", listed::check),
];

/// The invariants of the profile `problems`. The others need the operations of clients, or a cluster that is never down for long.
const ACROSS_OUTAGES: [&str; 6] = ["lost", "duplicate", "chain", "fold", "verdicts", "listed"];

/// The invariants that assume correct or monotonic time. If all clocks ran ahead together, *corrected*
/// replaces them.
const CLOCK_DEPENDENT: [&str; 13] = [
    "lost",
    "early",
    "late",
    "matching",
    "justified",
    "retried",
    "delivered",
    "followed",
    "capacity",
    "cancelled",
    "phantom",
    "overdue",
    "silent-timeouts",
];

/// The result of checking a run.
#[derive(Clone, Debug)]
pub struct Judgement {
    /// The violations found.
    pub violations: Vec<Violation>,
    /// Occurrences that were matched to attempts without identifiers.
    pub matched: u64,
    /// Of these, the ones with a healthy majority, whose attempt had to start soon.
    pub matched_soon: u64,
}

/// Checks a run against all invariants.
#[must_use]
pub fn judge(evidence: &Evidence) -> Judgement {
    let mut judgement = judge_except(evidence, &[]);
    let found = memory::check(evidence, &TaskHistories::new());
    judgement.violations.extend(found.into_iter().map(|detail| Violation { invariant: "memory", detail }));
    judgement
}

fn judge_except(evidence: &Evidence, excluded: &[&str]) -> Judgement {
    let histories = task_history::task_histories(evidence);
    let mut violations = evidence.seen.clone();
    let all_ahead = evidence.settings.ahead_ms() > 0;
    let has_outages = evidence.settings.profile == Profile::Problems;
    let applies = |name: &str| !excluded.contains(&name) && (!has_outages || ACROSS_OUTAGES.contains(&name));
    let checks = CHECKS.into_iter().filter(|(name, _)| applies(name));
    for (invariant, check) in checks.filter(|(name, _)| !all_ahead || !CLOCK_DEPENDENT.contains(name)) {
        let found = check(evidence, &histories);
        violations.extend(found.into_iter().map(|detail| Violation { invariant, detail }));
    }
    violations.extend(loans::violations(evidence, &histories));
    let (matched, matched_soon) = matching::checked_counts(evidence, &histories);
    Judgement { violations, matched, matched_soon }
}
