//! Edit distance, for "did you mean" suggestions.
//!
//! The distance of V. I. Levenshtein ("Binary codes capable of correcting deletions, insertions and
//! reversals", 1966), over bytes.

/// Returns how many letters must be changed, added or dropped to make one text of the other.
#[must_use]
pub fn distance(left: &str, right: &str) -> usize {
    strsim::generic_levenshtein(&Bytes(left), &Bytes(right))
}

/// Returns the [`distance`] if it is at most `limit`. Texts whose lengths differ by more are not compared.
#[must_use]
pub fn distance_within(left: &str, right: &str, limit: usize) -> Option<usize> {
    if left.len().abs_diff(right.len()) > limit {
        return None;
    }
    Some(distance(left, right)).filter(|distance| *distance <= limit)
}

/// As [`distance_within`], but swapping two neighbouring letters counts once.
#[must_use]
pub fn typos_within(left: &str, right: &str, limit: usize) -> Option<usize> {
    if left.len().abs_diff(right.len()) > limit {
        return None;
    }
    Some(strsim::osa_distance(left, right)).filter(|distance| *distance <= limit)
}

/// Lets `strsim` iterate over the bytes of a text; its `levenshtein` counts characters.
struct Bytes<'a>(&'a str);

impl<'a> IntoIterator for &Bytes<'a> {
    type Item = u8;
    type IntoIter = std::str::Bytes<'a>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_letter_that_is_changed_added_or_dropped_counts_once() {
        for (left, right, expected) in [
            ("", "", 0),
            ("berlin", "berlin", 0),
            ("berln", "berlin", 1),
            ("perlin", "berlin", 1),
            ("rome", "", 4),
            ("zürich", "zurich", 2),
        ] {
            assert_eq!(
                (distance(left, right), distance(right, left)),
                (expected, expected),
                "{left} {right}"
            );
        }
    }

    #[test]
    fn a_distance_beyond_the_limit_is_not_reported() {
        let words = ["", "rome", "berlin", "perlin", "dublin", "berlinale", "nilreb"];
        for (left, right) in words.iter().flat_map(|left| words.map(|right| (left, right))) {
            for limit in 0..8 {
                let expected = Some(distance(left, right)).filter(|distance| *distance <= limit);
                assert_eq!(distance_within(left, right, limit), expected, "{left} {right} {limit}");
            }
        }
    }
}
