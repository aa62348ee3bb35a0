//! "Did you mean" suggestions for unknown names.

use std::collections::BTreeSet;

use escapement_base::collecting::CollectTree as _;
use escapement_base::spelling::typos_within;

use super::synonyms::synonym;

/// Maximum edit distance for a suggestion.
const DISTANCE_MAX: usize = 3;
/// Maximum length of a name that is compared or shown in full, in bytes.
const WORD_BYTES_MAX: usize = 64;

/// Returns the allowed name closest to `found`, if one is close enough and no other is as close. Of two that are as many
/// typos away, the one that begins with more of `found` is closer.
pub fn nearest<'w>(found: &str, allowed: &[&'w str]) -> Option<&'w str> {
    if found.len() > WORD_BYTES_MAX {
        return None;
    }
    let found = found.to_ascii_lowercase();
    let letters = |word: &str| word.bytes().filter(u8::is_ascii).fold(0_u128, |set, byte| set | 1 << byte);
    let found_letters = letters(&found);
    let typos = |word: &'w str| {
        // With more than one typo in three letters, unrelated words such as `memory` and `retry` are close.
        let limit = DISTANCE_MAX.min(word.len().max(found.len()) / 3);
        if word.len().abs_diff(found.len()) > limit {
            return None;
        }
        let lower = word.to_ascii_lowercase();
        // Each letter that the word lacks is a typo, and counting those is far cheaper than the distance.
        if (found_letters & !letters(&lower)).count_ones() as usize > limit {
            return None;
        }
        let shared = found.bytes().zip(lower.bytes()).take_while(|(left, right)| left == right).count();
        Some(((typos_within(&found, &lower, limit)?, found.len() - shared), word))
    };
    let close: BTreeSet<_> = allowed.iter().copied().filter_map(typos).collect_tree();

    let (least, word) = close.first()?;
    close.iter().nth(1).is_none_or(|(next, _)| next > least).then_some(*word)
}

/// Builds the error for an unknown name, with a suggestion and the allowed names.
#[must_use]
pub fn unknown_name_error(found: &str, allowed: &[&str]) -> String {
    format!("unknown value `{}`; {}", shown(found), suggestion(found, allowed))
}

/// Lists the allowed names, with a suggestion for `found` if there is one.
pub fn suggestion(found: &str, allowed: &[&str]) -> String {
    let synonym = (found.len() <= WORD_BYTES_MAX).then(|| synonym(found, allowed)).flatten();
    match synonym.or_else(|| nearest(found, allowed)) {
        Some(word) => format!("did you mean `{word}`? Allowed: {}", allowed.join(", ")),
        None => format!("allowed: {}", allowed.join(", ")),
    }
}

/// Truncates and escapes client input for an error message.
pub fn shown(found: &str) -> String {
    let mut text = String::new();
    for character in found.chars().take(WORD_BYTES_MAX) {
        match character {
            '\'' => text.push(character),
            _ => text.extend(character.escape_debug()),
        }
    }
    if found.chars().nth(WORD_BYTES_MAX).is_some() {
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_name_gets_a_suggestion_and_an_unrelated_one_does_not() {
        let allowed = ["max_attempts", "jitter", "multiplier"];
        assert_eq!(nearest("max_atempts", &allowed), Some("max_attempts"));
        assert_eq!(nearest("Jitter", &allowed), Some("jitter"));
        assert_eq!(nearest("colour", &allowed), None);
        assert_eq!(nearest("nmae", &["name"]), Some("name"));
        assert_eq!(nearest("memory", &["retry"]), None);
        assert_eq!(nearest("part3", &["part1", "part2"]), None);
        assert_eq!(nearest(&"x".repeat(10_000), &allowed), None);
    }
}
