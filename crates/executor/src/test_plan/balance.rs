//! Divides weighted names among shards.
//!
//! Invariant: the result depends only on the arguments. Hosts of different releases share a run, so a change of the result fails
//! such runs with differing receipts.

use std::cmp::Reverse;

/// Only this many of the heaviest names are exchanged. The others fill the gaps.
const EXCHANGED_NAMES_MAX: usize = 512;
const EXCHANGES_MAX: usize = 256;

/// The shard of each weight, from 0. Each goes to the lightest shard, the heaviest first. That alone can be a third worse than
/// the best division, so the heaviest shard then exchanges names with the others.
pub(super) fn assign(weights: &[u64], count: usize) -> Vec<usize> {
    let mut order: Vec<usize> = (0..weights.len()).collect();
    order.sort_by_key(|name| Reverse(weights[*name]));

    let mut shards = vec![0; weights.len()];
    let mut loads = vec![0; count];
    for &name in &order {
        shards[name] = (0..count).min_by_key(|shard| loads[*shard]).unwrap_or(0);
        loads[shards[name]] += weights[name];
    }

    order.truncate(EXCHANGED_NAMES_MAX);
    for _ in 0..EXCHANGES_MAX {
        let heaviest = (0..count).max_by_key(|shard| loads[*shard]).unwrap_or(0);
        let mut best = None;
        let mut best_load = loads[heaviest];
        for &given in order.iter().filter(|name| shards[**name] == heaviest) {
            for &taken in &order {
                let moved = weights[given].saturating_sub(weights[taken]);
                let load = (loads[heaviest] - moved).max(loads[shards[taken]] + moved);
                if load < best_load {
                    best_load = load;
                    best = Some((given, taken, moved));
                }
            }
        }

        let Some((given, taken, moved)) = best else { break };
        loads[heaviest] -= moved;
        loads[shards[taken]] += moved;
        shards.swap(given, taken);
    }
    shards
}
