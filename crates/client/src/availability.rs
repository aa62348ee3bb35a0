//! Detects from a node's cluster status that waiting for it is pointless: it was removed, or it has no
//! majority.
//!
//! Does not contain: elections. A cluster with a majority but no leader will elect one shortly.

use escapement_responses::cluster::Cluster;

use crate::failure::Failure;

/// The reason a node cannot serve requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The node is not a member. `others` are the members' API addresses.
    Removed {
        /// Its id.
        node: u64,
        /// The addresses of the remaining nodes.
        others: Vec<String>,
    },
    /// Too few voters respond. `unreachable` lists the members that do not.
    NoMajority {
        /// The nodes that do not respond.
        unreachable: Vec<String>,
    },
}

impl Obstacle {
    /// Reads a cluster status. A node that knows no members yet has no obstacle, because its cluster is still
    /// forming.
    pub fn of(status: &Cluster) -> Option<Self> {
        let members = &status.nodes;
        if members.is_empty() {
            return None;
        }
        if let Some(node) = status.node
            && members.iter().all(|member| member.id != node)
        {
            let others = members.iter().map(|member| member.api.clone()).collect();
            return Some(Self::Removed { node, others });
        }
        let unreachable = members.iter().filter(|member| !member.is_reachable);
        let unreachable = unreachable.map(|member| member.id.to_string()).collect();
        (!status.majority).then_some(Self::NoMajority { unreachable })
    }

    /// A one-line description.
    pub fn description(&self) -> String {
        match self {
            Self::Removed { node, .. } => format!("node {node} is no longer a member of the cluster"),
            Self::NoMajority { unreachable } => match &unreachable[..] {
                [] => "no quorum".into(),
                [only] => format!("no quorum: node {only} is unreachable"),
                [first @ .., last] => {
                    format!("no quorum: nodes {} and {last} are unreachable", first.join(", "))
                }
            },
        }
    }

    /// The failure of a request abandoned for this reason. A write may already be in a log.
    pub fn failure(&self, is_change: bool) -> Failure {
        let (outcome, advice) = match self {
            Self::Removed { others, .. } => (
                "it may have passed the change on to the cluster",
                format!("use another node with --address: {}", others.join(", ")),
            ),
            Self::NoMajority { .. } => (
                "the change may still be made when the quorum is restored",
                "start those nodes, or see `escapement recover --help` if their disks are lost".into(),
            ),
        };
        if is_change {
            let message = format!("{}\n  the outcome is unknown: {outcome}", self.description());
            Failure::Abandoned { message, advice }
        } else {
            Failure::stopped(self.description()).advise(advice)
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::fixtures;

    fn status(node: u64, reachable: [bool; 3]) -> Cluster {
        let member =
            |id: u64, responds: bool| json!({ "id": id, "api": format!("h:{id}"), "answers": responds });
        let nodes: Vec<Value> = (1..).zip(reachable).map(|(id, responds)| member(id, responds)).collect();
        let majority = reachable.iter().filter(|reachable| **reachable).count() > 1;
        fixtures::cluster(json!({ "node": node, "majority": majority, "nodes": nodes }))
    }

    #[test]
    fn an_election_and_a_cluster_that_is_being_formed_are_no_obstacles() {
        assert_eq!(Obstacle::of(&status(3, [false, true, true])), None);
        assert_eq!(
            Obstacle::of(&fixtures::cluster(json!({ "node": 1, "majority": false, "nodes": [] }))),
            None
        );
    }

    #[test]
    fn only_a_write_has_an_unknown_outcome() {
        let obstacle = Obstacle::of(&status(3, [false, false, true])).expect("no majority");
        assert_eq!(obstacle.failure(false).to_string(), "no quorum: nodes 1 and 2 are unreachable");
        assert!(!obstacle.failure(false).is_outcome_unknown() && obstacle.failure(true).is_outcome_unknown());
    }

    #[test]
    fn a_removed_node_names_the_members() {
        let obstacle = Obstacle::of(&status(4, [true; 3])).expect("removed");
        let message = obstacle.failure(true).error_text().expect("a text");
        assert!(
            message.contains("node 4 is no longer a member")
                && message.ends_with("--address: h:1, h:2, h:3\n"),
            "{message}"
        );
    }
}
