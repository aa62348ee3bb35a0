//! Chooses the node that gets an agent's requests.

use escapement_client::members::KnownMembers;
use reqwest::Url;

/// Stays with one address until it fails. The fallbacks are tried only after all members have failed in a row.
pub(crate) struct Rotation {
    pub(crate) known: KnownMembers,
    pub(crate) current: Url,
    /// Counts the changes of `current`, so that concurrent failures of one node cause one change.
    pub(crate) turn: usize,
    /// The failures since the last success.
    pub(crate) failures: usize,
}

impl Rotation {
    /// Many agents have the same list, so `start` spreads them over it.
    pub(crate) fn new(known: KnownMembers, start: usize) -> Self {
        let current = known.members()[start % known.members().len()].clone();
        Self { known, current, turn: start, failures: 0 }
    }

    /// Moves on to the next address, unless another request has done so since `turn`.
    pub(crate) fn fail_over(&mut self, turn: usize) {
        if turn != self.turn {
            return;
        }
        self.turn += 1;
        self.failures += 1;

        let members = self.known.members();
        let candidates = if self.failures < members.len() { members.to_vec() } else { self.known.all() };
        let next = candidates.iter().position(|it| *it == self.current).map_or(self.turn, |at| at + 1);
        self.current = candidates[next % candidates.len()].clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configured_address_is_tried_only_after_all_members() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("members.json");
        std::fs::write(&file, r#"{"configured": ["https://a/"], "members": ["https://b/", "https://c/"]}"#)
            .expect("written");
        let known = KnownMembers::load(file, vec!["https://a".parse().expect("a URL")], true);
        let mut rotation = Rotation::new(known, 0);

        let mut next = |has_succeeded: bool| {
            rotation.failures *= usize::from(!has_succeeded);
            let turn = rotation.turn;
            rotation.fail_over(turn);
            rotation.fail_over(turn);
            rotation.current.authority().to_owned()
        };
        assert_eq!([true, true, false, false, false].map(&mut next), ["c", "b", "c", "a", "b"]);
    }
}
