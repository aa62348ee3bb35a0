//! The lease token that a target sends with its callbacks.
//!
//! A token identifies the waiting node and holds an unguessable secret for one attempt. Secrets are derived
//! from a secret that the nodes share, so any node can verify a token even if the waiting node is gone.
//! Without a shared secret they are random, and only the issuing node knows them.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use escapement_actors::ports::Entropy;
use escapement_base::identifier::{ExecutionId, NodeId};
use hmac::{Hmac, Mac as _};
use serde::{Deserialize, Serialize};
use sha2::Sha256;

/// The prefix of a lease token. It distinguishes them from the fencing tokens of external workers, which are
/// plain numbers.
const PREFIX: &str = "cb";

/// Proves that its holder is the target of an attempt: `cb-NODE-FENCING-SECRET`.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseToken {
    /// The node that waits.
    pub node: NodeId,
    /// The fencing token of the attempt.
    pub fencing: u64,
    pub(crate) secret: u128,
}

impl fmt::Display for LeaseToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{PREFIX}-{}-{}-{:032x}", self.node.0, self.fencing, self.secret)
    }
}

impl fmt::Debug for LeaseToken {
    /// Omits the secret.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{PREFIX}-{}-{}-…", self.node.0, self.fencing)
    }
}

impl FromStr for LeaseToken {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut parts = text.strip_prefix(PREFIX).ok_or(())?.strip_prefix('-').ok_or(())?.split('-');
        let mut next = || parts.next().ok_or(());
        let node = next()?;
        let fencing = next()?;
        let secret = next()?;
        let token = Self {
            node: NodeId(node.parse().map_err(drop)?),
            fencing: fencing.parse().map_err(drop)?,
            secret: u128::from_str_radix(secret, 16).map_err(drop)?,
        };
        // Accept only the canonical form.
        if token.to_string() == text { Ok(token) } else { Err(()) }
    }
}

/// Where the secrets of lease tokens come from.
#[derive(Clone)]
pub(crate) enum Secrets {
    /// Derived from the nodes' shared secret: a truncated HMAC (RFC 2104) of the node, execution and fencing
    /// token.
    Derived(Hmac<Sha256>),
    /// Random for each token.
    Random(Arc<dyn Entropy>),
}

impl Secrets {
    /// Issues the token for an attempt on this node.
    pub(crate) fn token(&self, node: NodeId, execution: ExecutionId, fencing: u64) -> LeaseToken {
        let secret = match self {
            Self::Derived(root) => {
                let made = attempt_mac(root, node, execution, fencing).finalize().into_bytes();
                made.iter().take(16).fold(0, |secret, byte| secret << 8 | u128::from(*byte))
            }
            Self::Random(entropy) => entropy.bits(),
        };
        LeaseToken { node, fencing, secret }
    }

    /// Whether a node of the cluster issued this token for an attempt of the execution.
    pub(crate) fn made(&self, execution: ExecutionId, token: LeaseToken) -> bool {
        let Self::Derived(root) = self else { return false };
        let made = attempt_mac(root, token.node, execution, token.fencing);
        made.verify_truncated_left(&token.secret.to_be_bytes()).is_ok()
    }
}

fn attempt_mac(root: &Hmac<Sha256>, node: NodeId, execution: ExecutionId, fencing: u64) -> Hmac<Sha256> {
    root.clone()
        .chain_update(node.0.to_be_bytes())
        .chain_update(execution.0.to_be_bytes())
        .chain_update(fencing.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_canonical_form_of_a_token_parses() {
        let token = LeaseToken { node: NodeId(3), fencing: 77, secret: 0xabc };
        let text = token.to_string();
        assert_eq!(text, "cb-3-77-00000000000000000000000000000abc");
        assert_eq!(text.parse(), Ok(token));
        for other in ["77", "", "cb", "cb-3-77", "cb-3-77-abc", "cb-03-77-00000000000000000000000000000abc"] {
            assert!(other.parse::<LeaseToken>().is_err(), "{other}");
        }
        assert!(format!("{text}-").parse::<LeaseToken>().is_err());
        assert!(text.replace("abc", "ABC").parse::<LeaseToken>().is_err());
        assert!(!format!("{token:?}").contains("abc"), "a secret is not logged");
    }
}
