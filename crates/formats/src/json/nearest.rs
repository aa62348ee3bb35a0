//! "Did you mean" suggestions for unknown names.

use escapement_domain::spelling::distance_within;

use super::synonyms::synonym;

/// Maximum edit distance for a suggestion.
const DISTANCE_MAX: usize = 3;
/// Maximum length of a name that is compared or shown in full, in bytes.
const WORD_BYTES_MAX: usize = 64;

/// Returns the allowed name closest to `found`, if one is close enough.
pub fn nearest<'w>(found: &str, allowed: &[&'w str]) -> Option<&'w str> {
    if found.len() > WORD_BYTES_MAX {
        return None;
    }
    let found = found.to_ascii_lowercase();
    let (distance, word) = allowed
        .iter()
        .filter_map(|word| Some((distance_within(&found, &word.to_ascii_lowercase(), DISTANCE_MAX)?, *word)))
        .min_by_key(|(distance, _)| *distance)?;
    (distance * 2 <= word.len().max(found.len())).then_some(word)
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
        assert_eq!(nearest(&"x".repeat(10_000), &allowed), None);
    }
}
