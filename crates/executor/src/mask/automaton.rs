//! An Aho-Corasick automaton that is advanced one byte at a time.
//!
//! The `aho-corasick` crate does not fit here. It does not expose the length of a partial match, which
//! decides how much live output is held back, and it stores every match of a state, which takes superlinear
//! memory for a value whose lines are suffixes of each other. Masking needs only the longest match.

use std::collections::VecDeque;

/// The index of a state. The limit on an action's secrets keeps the number of states far below its range.
pub(super) type StateId = u32;

/// The state in which no pattern has begun.
pub(super) const START: StateId = 0;

/// A text to find.
pub(super) struct Pattern<'a> {
    pub(super) text: &'a str,
    /// The length from which a prefix of the text is a match too.
    pub(super) prefix_bytes_min: usize,
    /// Identifies it in a match.
    pub(super) label: u32,
}

impl Pattern<'_> {
    /// Whether its first `length` bytes are a match. Half a character is none, since other characters begin alike.
    fn matches_at(&self, length: usize) -> bool {
        length == self.text.len() || length >= self.prefix_bytes_min && self.text.is_char_boundary(length)
    }

    fn byte(&self, at: usize) -> Option<u8> {
        self.text.as_bytes().get(at).copied()
    }
}

/// A prefix of at least one pattern.
#[derive(Clone, Copy, Default)]
struct State {
    /// The last byte of the prefix.
    byte: u8,
    /// The children of a state are adjacent and sorted by `byte`.
    first_child: StateId,
    children: u16,
    /// The longest proper suffix that is also a state.
    fallback: StateId,
    length: u32,
    /// Length of the longest match that ends here, or 0.
    matched: u32,
    /// The label of that match's pattern.
    label: u32,
}

pub(super) struct Automaton {
    states: Vec<State>,
    /// The children of [`START`] by byte, because most bytes of a text are looked up there.
    first: [StateId; 256],
}

impl Automaton {
    /// Builds the states breadth first, so that the fallback of a state is complete before it is needed. The patterns
    /// must be sorted.
    pub(super) fn new(patterns: &[Pattern<'_>]) -> Self {
        debug_assert!(patterns.is_sorted_by_key(|pattern| pattern.text));
        let mut automaton = Self { states: vec![State::default()], first: [START; 256] };
        let mut queue = VecDeque::from([(START, patterns)]);
        while let Some((id, with_prefix)) = queue.pop_front() {
            let parent = automaton.states[id as usize];
            let at = parent.length as usize;
            automaton.states[id as usize].first_child = automaton.states.len() as StateId;
            for group in with_prefix.chunk_by(|one, other| one.byte(at) == other.byte(at)) {
                let Some(byte) = group[0].byte(at) else { continue };
                let child = automaton.states.len() as StateId;
                let fallback = if id == START {
                    automaton.first[usize::from(byte)] = child;
                    START
                } else {
                    automaton.next(parent.fallback, byte)
                };
                let length = parent.length + 1;
                let suffix = automaton.states[fallback as usize];
                let (matched, label) = match group.iter().find(|pattern| pattern.matches_at(at + 1)) {
                    Some(pattern) => (length, pattern.label),
                    None => (suffix.matched, suffix.label),
                };
                automaton.states.push(State { byte, fallback, length, matched, label, ..State::default() });
                automaton.states[id as usize].children += 1;
                queue.push_back((child, group));
            }
        }
        automaton.states.shrink_to_fit();
        automaton
    }

    /// Takes amortized constant time: each fallback undoes at least one earlier step.
    pub(super) fn next(&self, mut id: StateId, byte: u8) -> StateId {
        loop {
            #[cfg(test)]
            super::tests::count_step();
            if id == START {
                return self.first[usize::from(byte)];
            }
            let state = &self.states[id as usize];
            let children = &self.states[state.first_child as usize..][..usize::from(state.children)];
            match children.binary_search_by_key(&byte, |child| child.byte) {
                Ok(index) => return state.first_child + index as StateId,
                Err(_) => id = state.fallback,
            }
        }
    }

    /// The number of latest bytes that are a prefix of a pattern.
    pub(super) fn prefix_length(&self, id: StateId) -> usize {
        self.states[id as usize].length as usize
    }

    /// The length of the longest match that ends with the latest byte, or 0.
    pub(super) fn match_length(&self, id: StateId) -> usize {
        self.states[id as usize].matched as usize
    }

    /// The label of the pattern of that match.
    pub(super) fn match_label(&self, id: StateId) -> u32 {
        self.states[id as usize].label
    }

    #[cfg(test)]
    pub(super) fn memory_bytes(&self) -> usize {
        self.states.capacity() * size_of::<State>()
    }
}
