//! Whether a learner writes the event history as fast as the leader does.
//!
//! A learner receives the log long before it has applied it. `promote` waits a few seconds for the learner to write
//! what the leader had at the request, so `add-node` waits until the learner does that in less time.

use std::collections::VecDeque;

use escapement_responses::cluster::Cluster;

use super::member;

/// The polls by which a learner may follow the leader. In a busy cluster, it never has the leader's latest index.
const POLLS_BEHIND_MAX: usize = 8;

#[derive(Default)]
pub(super) struct HistoryPace {
    /// The leader's history index at the most recent polls, oldest first.
    recent: VecDeque<u64>,
}

impl HistoryPace {
    /// Takes the status of one poll, and returns whether the learner has what the leader had a few polls ago.
    pub(super) fn keeps_up(&mut self, status: &Cluster, learner: u64) -> bool {
        let index_of = |id| member(status, id)?.history_index;
        // A node of 0.5.0 reports no indexes, so there is nothing to wait for.
        let Some(written) = index_of(learner) else { return true };

        self.recent.extend(status.leader.and_then(index_of));
        if self.recent.len() > POLLS_BEHIND_MAX {
            self.recent.pop_front();
        }
        self.recent.front().is_some_and(|target| written >= *target)
    }
}

#[cfg(test)]
mod tests {
    use escapement_client::fixtures;
    use serde_json::json;

    use super::*;

    fn poll(pace: &mut HistoryPace, leader: u64, learner: Option<u64>) -> bool {
        let nodes = json!([{ "id": 1, "history_index": leader }, { "id": 4, "history_index": learner }]);
        pace.keeps_up(&fixtures::cluster(json!({ "leader": 1, "nodes": nodes })), 4)
    }

    #[test]
    fn a_learner_that_is_still_applying_the_log_has_not_caught_up() {
        let mut pace = HistoryPace::default();
        assert!((0..20).all(|written| !poll(&mut pace, 20, Some(written))));
        assert!(poll(&mut pace, 20, Some(20)));
        assert!(poll(&mut HistoryPace::default(), 20, None), "release 0.5.0");
    }

    #[test]
    fn in_a_busy_cluster_a_learner_has_caught_up_once_it_follows_closely() {
        let catches_up = |polls_behind: u64| {
            let mut pace = HistoryPace::default();
            (100..200).any(|now| poll(&mut pace, now * 1_000, Some((now - polls_behind) * 1_000)))
        };
        assert!(catches_up(2) && !catches_up(20));
    }
}
