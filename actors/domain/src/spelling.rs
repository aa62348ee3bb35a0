//! How far a word is from another one, to guess what was meant.
//!
//! The distance of V. I. Levenshtein ("Binary codes capable of correcting deletions, insertions and reversals", 1966), over bytes.

/// Returns how many letters must be changed, added or dropped to make one text of the other.
#[must_use]
pub fn distance(left: &str, right: &str) -> usize {
    distance_within(left, right, usize::MAX).unwrap_or(usize::MAX)
}

/// Returns the [`distance`] if it is at most `limit`. It stops early for unlike texts, which most candidates for a guess are.
#[must_use]
pub fn distance_within(left: &str, right: &str, limit: usize) -> Option<usize> {
    if left.len().abs_diff(right.len()) > limit {
        return None;
    }
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (above, left_byte) in left.bytes().enumerate() {
        let mut diagonal = row[0];
        row[0] = above + 1;
        for (index, right_byte) in right.bytes().enumerate() {
            let changed = diagonal + usize::from(left_byte != right_byte);
            diagonal = row[index + 1];
            row[index + 1] = changed.min(diagonal + 1).min(row[index] + 1);
        }
        // The smallest entry never shrinks from one row to the next.
        if row.iter().all(|distance| *distance > limit) {
            return None;
        }
    }
    Some(row[right.len()]).filter(|distance| *distance <= limit)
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
