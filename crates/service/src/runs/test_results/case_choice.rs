//! Resolves the text that names a case in a change.
//!
//! Unlike a search, it accepts no part of a word: a typing error must not quarantine another case.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};

use super::search::best_matches;

/// The candidates that an error names.
const CANDIDATES_MAX: usize = 5;
/// Runners separate the parts of an id differently in their output and in their reports.
const SEPARATORS: [&str; 6] = [".py::", "::", " > ", " › ", "/", "#"];

/// A name with a dot before each part. The parameters at its end stay as they are.
fn dotted(name: &str) -> String {
    let parameters = name.find('[').filter(|at| *at > 0).unwrap_or(name.len());
    let (path, parameters) = name.split_at(parameters);
    SEPARATORS.iter().fold(format!(".{path}"), |path, separator| path.replace(separator, ".")) + parameters
}

/// The names that have at least half of a text's trigrams, the closest first.
fn similar<'n>(text: &str, cases: &[(&'n str, &'n str)]) -> Vec<&'n str> {
    let text = dotted(text).to_lowercase();
    let wanted: HashSet<&[u8]> = text.as_bytes().windows(3).collect();

    let mut ranked = Vec::new();
    for (_, full_name) in cases {
        let own = dotted(full_name).to_lowercase();
        let mut shared = HashSet::new();
        shared.extend(own.as_bytes().windows(3).filter(|it| wanted.contains(it)));
        let entry = (Reverse(shared.len()), full_name.len(), *full_name);
        if 2 * shared.len() >= wanted.len()
            && let Err(at) = ranked.binary_search(&entry)
        {
            ranked.insert(at, entry);
            ranked.truncate(CANDIDATES_MAX);
        }
    }
    ranked.into_iter().map(|(.., name)| name).collect()
}

fn listed(names: &[&str]) -> String {
    crate::context::wording::listed(names.iter().map(|name| format!("`{name}`")), CANDIDATES_MAX)
}

/// The full name that a text stands for, among pairs of a name and a full name. The error has the candidates, and calls
/// the pairs `scope`.
pub(super) fn choose<'n>(text: &str, cases: &[(&'n str, &'n str)], scope: &str) -> Result<&'n str, String> {
    let ending = dotted(text);
    let mut matches = BTreeSet::new();
    for &(name, full_name) in cases {
        if full_name == text {
            return Ok(full_name);
        }
        if dotted(name).ends_with(&ending) || dotted(full_name).ends_with(&ending) {
            matches.insert(full_name);
        }
    }

    match &Vec::from_iter(matches)[..] {
        [] => {}
        [only] => return Ok(only),
        several => return Err(format!("`{text}` is ambiguous; use one of these names: {}", listed(several))),
    }

    let found = Vec::from_iter(best_matches(text, cases.iter().copied()));
    let candidates = if found.is_empty() { similar(text, cases) } else { found };
    let hint = if candidates.is_empty() {
        String::new()
    } else {
        format!("; did you mean {}?", listed(&candidates))
    };
    Err(format!("`{text}` is not among {scope}{hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CASES: [(&str, &str); 6] = [
        ("tests.test_shop::test_pay", "tests.test_shop::test_pay"),
        ("tests.test_shop::test_pay", "tests.test_shop::test_pay"),
        ("tests.test_shop::test_pay_twice", "tests.test_shop::test_pay_twice"),
        ("tests.test_shop::test_sum[1.2]", "tests.test_shop::test_sum[1.2]"),
        ("map.spec.js::zooms", "[desk] > map.spec.js::zooms"),
        ("map.spec.js::zooms", "[phone] > map.spec.js::zooms"),
    ];

    #[test]
    fn a_case_is_named_by_its_last_parts_or_as_its_runner_prints_it() {
        for (text, position) in [
            ("test_pay", 0),
            ("tests/test_shop.py::test_pay", 0),
            ("test_sum[1.2]", 3),
            ("[phone] › map.spec.js › zooms", 5),
        ] {
            assert_eq!(choose(text, &CASES, ""), Ok(CASES[position].1));
        }
    }

    #[test]
    fn a_mistyped_or_ambiguous_name_is_refused_with_the_candidates() {
        for (text, position) in [
            ("test_pay_tw", 2),
            ("test_pya", 0),
            ("test_sum", 3),
            ("test_sum[1/2]", 3),
            ("zooms", 4),
            ("zooms", 5),
        ] {
            let error = choose(text, &CASES, "").expect_err(text);
            assert!(error.contains(&format!("`{}`", CASES[position].1)), "{error}");
        }
    }
}
