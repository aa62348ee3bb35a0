//! The comments that silence warnings, such as `# escapement: ignore unset-variable`.
//!
//! A comment covers the line that it ends, or else the next one, with all that is indented below that. At the top of a
//! document it covers the whole document.

use std::ops::RangeInclusive;

use crate::tasks::silenced_in;

/// One name in a comment.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Silence {
    pub(super) name: String,
    /// The line of the comment, from 1.
    pub(super) line: usize,
    pub(super) covered: RangeInclusive<usize>,
}

/// The comments that are read in one file. Finding what each covers takes time in proportion to the file.
const COMMENTS_MAX: usize = 10_000;

fn has_content(line: &str) -> bool {
    !line.trim_start().starts_with('#') && !line.trim().is_empty()
}

fn starts_document(line: &str) -> bool {
    line.starts_with("---")
}

/// Its indentation. The items of a list may be in the column of their key, and count as deeper.
fn depth(line: &str) -> usize {
    let content = line.trim_start();
    2 * (line.len() - content.len()) + usize::from(content == "-" || content.starts_with("- "))
}

pub(super) fn silences(text: &str) -> Vec<Silence> {
    let lines = Vec::from_iter(text.lines());
    let comments =
        lines.iter().map(|line| silenced_in(line)).enumerate().filter(|(_, names)| !names.is_empty());

    let mut found = Vec::new();
    for (at, names) in comments.take(COMMENTS_MAX) {
        let is_at_top =
            lines[..=at].iter().rfind(|line| has_content(line)).is_none_or(|line| starts_document(line));
        let first = (at..lines.len())
            .find(|it| has_content(lines[*it]) && !starts_document(lines[*it]))
            .unwrap_or(at);
        let is_beyond = |line: &&str| {
            starts_document(line) || !is_at_top && has_content(line) && depth(line) <= depth(lines[first])
        };
        let below = lines[first + 1..].iter().take_while(|line| !is_beyond(line)).count();

        let covered = first + 1..=first + 1 + below;
        found.extend(names.into_iter().map(|name| Silence {
            name: name.into(),
            line: at + 1,
            covered: covered.clone(),
        }));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_covers_a_field_or_a_document() {
        let text = "# escapement: ignore a\nname: x\n# escapement: ignore b\nsteps:\n- name: y # escapement: ignore c\n  \
                    script: z\n- name: w\ntitle: t # escapement: ignore d\n---\nname: other\n";
        let covered = Vec::from_iter(silences(text).into_iter().map(|silence| silence.covered));
        assert_eq!(covered, [2..=8, 4..=7, 5..=6, 8..=8]);
    }
}
