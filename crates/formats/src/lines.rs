//! Compares two texts line by line, such as two versions of a script.
//!
//! The texts are aligned at the lines that occur once in each, as in a patience diff. That takes O(n log n) time for
//! any input, and may report more lines than the shortest difference would.

use std::collections::HashMap;

/// Unchanged lines that are shown before and after a change.
const CONTEXT_LINES: usize = 2;

/// The removed, added and nearby lines, each after `- `, `+ ` or two spaces. `…` stands for omitted lines.
#[must_use]
pub fn difference(before: &str, after: &str) -> Vec<String> {
    let old: Vec<&str> = before.split_terminator('\n').collect();
    let new: Vec<&str> = after.split_terminator('\n').collect();
    if old == new && before != after {
        let mark = if after.ends_with('\n') { '+' } else { '-' };
        return vec![format!("{mark} (a line break at the end)")];
    }

    let mut marked = Vec::new();
    let mut start = (0, 0);
    for anchor in anchors(&old, &new) {
        mark_gap(&old[start.0..anchor.0], &new[start.1..anchor.1], &mut marked);
        marked.push((' ', old[anchor.0]));
        start = (anchor.0 + 1, anchor.1 + 1);
    }
    mark_gap(&old[start.0..], &new[start.1..], &mut marked);

    let mut shown = Vec::new();
    let mut is_omitting = false;
    for (index, (mark, line)) in marked.iter().enumerate() {
        let nearby =
            &marked[index.saturating_sub(CONTEXT_LINES)..marked.len().min(index + CONTEXT_LINES + 1)];
        let is_omitted = nearby.iter().all(|(mark, _)| *mark == ' ');
        if !is_omitted {
            shown.push(format!("{mark} {line}"));
        } else if !is_omitting {
            shown.push("  …".into());
        }
        is_omitting = is_omitted;
    }
    shown
}

/// The positions of the longest sequence of lines that occur once in each text, and in the same order.
fn anchors(old: &[&str], new: &[&str]) -> Vec<(usize, usize)> {
    // For each line: how often it occurs in each text, and its last position in the new one.
    let mut occurrences: HashMap<&str, [usize; 3]> = HashMap::new();
    old.iter().for_each(|line| occurrences.entry(line).or_default()[0] += 1);
    for (position, line) in new.iter().enumerate() {
        if let Some([_, count, last]) = occurrences.get_mut(line) {
            *count += 1;
            *last = position;
        }
    }

    // `ends[n]` is the old position at which the best sequence of n + 1 lines ends.
    let target = |position: usize| occurrences[old[position]][2];
    let mut ends: Vec<usize> = Vec::new();
    let mut previous = vec![None; old.len()];
    for position in (0..old.len()).filter(|position| occurrences[old[*position]][..2] == [1, 1]) {
        let length = ends.partition_point(|end| target(*end) < target(position));
        previous[position] = ends[..length].last().copied();
        match ends.get_mut(length) {
            Some(end) => *end = position,
            None => ends.push(position),
        }
    }

    let backwards = std::iter::successors(ends.last().copied(), |position| previous[*position]);
    let mut anchors: Vec<_> = backwards.map(|position| (position, target(position))).collect();
    anchors.reverse();
    anchors
}

/// Marks the lines between two anchors as changed, except for a common beginning and end.
fn mark_gap<'a>(old: &[&'a str], new: &[&'a str], marked: &mut Vec<(char, &'a str)>) {
    let head = old.iter().zip(new).take_while(|(old, new)| old == new).count();
    let tail =
        old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(old, new)| old == new).count();
    for (mark, lines) in [
        (' ', &old[..head]),
        ('-', &old[head..old.len() - tail]),
        ('+', &new[head..new.len() - tail]),
        (' ', &old[old.len() - tail..]),
    ] {
        marked.extend(lines.iter().map(|line| (mark, *line)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_lines_and_their_neighbours_are_shown() {
        for (before, after, expected) in [
            ("a b c d e f g h", "x b c d e f g h i", "- a|+ x|  b|  c|  …|  g|  h|+ i"),
            ("a b c", "c a b", "+ c|  a|  b|- c"),
            ("fi a fi", "fi b fi fi", "  fi|- a|+ b|+ fi|  fi"),
            ("", "a  b", "+ a|+ |+ b"),
            ("a b ", "a b", "- (a line break at the end)"),
        ] {
            assert_eq!(difference(&before.replace(' ', "\n"), &after.replace(' ', "\n")).join("|"), expected);
        }
    }
}
