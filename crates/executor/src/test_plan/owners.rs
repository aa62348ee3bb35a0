//! Finds the listed name that runs a recorded case.
//!
//! A runner takes `tests/test_shop.py` and reports `tests.test_shop.Cart::test_pay`, so names are compared as sequences of words.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// Words of a name that are compared.
const WORDS_MAX: usize = 64;
/// Leading directories that a report may leave out, such as `src/test/java`.
const OMITTED_DIRECTORIES_MAX: usize = 8;
/// The extensions that a report drops when it names a file as a module or class.
const EXTENSIONS: [&str; 12] =
    ["py", "rb", "rs", "java", "kt", "scala", "groovy", "cs", "php", "exs", "swift", "dart"];
/// Separates a suite from what it contains.
const SUITE_END: &str = ">";

#[derive(Clone, Copy)]
struct Candidate {
    /// The position in the list; `None` if several names fit equally well.
    name: Option<usize>,
    omitted_directories: usize,
}

/// The names of a list, by the hash of their words.
pub(super) struct Owners(HashMap<u64, Candidate>);

impl Owners {
    pub(super) fn new(names: &[&str]) -> Self {
        let mut candidates = HashMap::new();
        for (position, name) in names.iter().enumerate() {
            let path = name.split("::").next().unwrap_or(name);
            let mut start = 0;
            for (omitted_directories, directory) in
                path.split('/').enumerate().take(OMITTED_DIRECTORIES_MAX + 1)
            {
                let mut hasher = DefaultHasher::new();
                words(&name[start..]).iter().for_each(|word| word.hash(&mut hasher));
                start += directory.len() + 1;

                let new = Candidate { name: Some(position), omitted_directories };
                let known = candidates.entry(hasher.finish()).or_insert(new);
                if omitted_directories < known.omitted_directories {
                    *known = new;
                } else if omitted_directories == known.omitted_directories && known.name != new.name {
                    known.name = None;
                }
            }
        }
        Self(candidates)
    }

    /// The position of the name that matches the most words of a case, and of those the earliest.
    pub(super) fn of(&self, full_name: &str) -> Option<usize> {
        let words = words(full_name);
        let mut best = None;
        let mut best_length = 0;
        for start in 0..words.len() {
            // Elsewhere, the end of a path could be mistaken for a function, or for a file in another directory.
            let starts_path = start == 0 || words[start - 1] == SUITE_END;
            let mut hasher = DefaultHasher::new();
            for (word, length) in words[start..].iter().zip(1..) {
                word.hash(&mut hasher);
                if length > best_length
                    && let Some(candidate) = self.0.get(&hasher.finish())
                    && (starts_path || candidate.omitted_directories == 0)
                {
                    best = candidate.name;
                    best_length = length;
                }
            }
        }
        best
    }
}

fn words(name: &str) -> Vec<&str> {
    // Parameters are one word, because they often differ only in punctuation.
    let bracket = name.find("::").and_then(|at| Some(at + name[at..].find('[')?));
    let (name, parameters) = name.split_at(bracket.unwrap_or(name.len()));

    let mut words = Vec::new();
    for part in name.split(['/', '\\', ':', ' ', '#', '$']) {
        let stem = part.rsplit_once('.').filter(|(_, extension)| EXTENSIONS.contains(extension));
        words.extend(stem.map_or(part, |(stem, _)| stem).split('.'));
    }
    words.push(parameters);
    words.retain(|word| !word.is_empty());
    words.truncate(WORDS_MAX);
    words
}
