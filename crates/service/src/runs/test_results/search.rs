//! Finds test cases by a part of their name, or by the id that their runner prints.

use std::collections::BTreeSet;

/// The different names that one search returns.
pub(super) const NAMES_MAX: usize = 20;
/// Runners print the file of a case with these, and reports name it without.
const EXTENSIONS: [&str; 10] = ["py", "js", "mjs", "cjs", "ts", "jsx", "tsx", "rb", "java", "go"];

/// The words of a name. Runners separate them differently in their output and in their reports.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_alphanumeric() && character != '_')
        .filter(|word| !word.is_empty())
}

/// The full names that match best, among pairs of a name and a full name.
pub(super) fn best_matches<'n>(
    query: &str,
    names: impl Iterator<Item = (&'n str, &'n str)>,
) -> BTreeSet<&'n str> {
    let part = query.trim().to_lowercase();
    // JUnit 4 prints `method(class)`.
    let swapped = query.strip_suffix(')').and_then(|it| it.rsplit_once('(')).filter(|(_, class)| {
        class.starts_with(char::is_alphabetic) && class.contains('.') && !class.contains([' ', ','])
    });
    let id = swapped.map_or_else(|| query.to_owned(), |(method, class)| format!("{class} {method}"));
    let wanted: Vec<&str> = words(&id).filter(|word| !EXTENSIONS.contains(word)).collect();
    let rank = |name: &str, full_name: &str| {
        let own = || words(full_name).filter(|word| !EXTENSIONS.contains(word));
        if name == query || full_name == query {
            return Some(0);
        }
        let mut remaining = own();
        let has_words = !wanted.is_empty() && wanted.iter().all(|word| remaining.any(|own| own == *word));
        // Only an id has several words: a single one is also a part of longer names.
        if has_words && wanted.len() > 1 && own().collect::<Vec<_>>().ends_with(&wanted) {
            Some(1)
        } else if [name, full_name].iter().any(|text| text.to_lowercase().contains(&part)) {
            Some(2)
        } else {
            has_words.then_some(3)
        }
    };
    let ranked: Vec<(u8, &str)> = names.filter_map(|(name, full)| Some((rank(name, full)?, full))).collect();
    let best = ranked.iter().map(|(rank, _)| *rank).min();
    ranked.into_iter().filter(|(rank, _)| Some(*rank) == best).map(|(_, name)| name).collect()
}
