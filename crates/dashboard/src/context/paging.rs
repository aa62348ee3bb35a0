//! Keeps pages under 100 KB although their rows hold user text of any length.

use askama::Template;
use escapement_api::request::Parameters;

use super::forms::KEY_FIELD_BYTES;
use super::frame::Visitor;

/// Rows on a page, unless they are unusually large.
pub(crate) const ROWS_MAX: usize = 50;
const PAGE_BYTES_MAX: usize = 95_000;
/// The HTML of the rows of a list that has a page to itself.
pub(crate) const LIST_BYTES_MAX: usize = 72_000;
/// The HTML of a row without its texts.
const ROW_MARKUP_BYTES: usize = 700;
/// The HTML of a message in a row.
const EXCERPT_BYTES_MAX: usize = 400;

/// Consumes the position of the first row.
pub(crate) fn first_row(parameters: &mut Parameters) -> usize {
    let start = parameters.number("start", 0..=u64::from(u32::MAX));
    start.and_then(|start| usize::try_from(start).ok()).unwrap_or(0)
}

/// Builds a page with a row limit, which is halved until the page fits into [`PAGE_BYTES_MAX`].
pub(crate) fn fitted<P: Template>(build: impl Fn(usize) -> P) -> P {
    let mut limit = ROWS_MAX;
    loop {
        let page = build(limit);
        if limit == 1 || fits(&page) {
            return page;
        }
        limit /= 2;
    }
}

/// Shrinks a page until it fits, or until `shrink` returns false because it has nothing left to remove.
pub(crate) fn shrunk<P: Template>(mut page: P, shrink: impl Fn(&mut P) -> bool) -> P {
    while !fits(&page) && shrink(&mut page) {}
    page
}

fn fits(page: &impl Template) -> bool {
    let bytes = |text: String| text.len() + text.matches("<form").count() * KEY_FIELD_BYTES;
    page.render().map_or(0, bytes) <= PAGE_BYTES_MAX
}

fn escaped_bytes(character: char) -> usize {
    match character {
        '"' | '\'' | '&' | '<' | '>' => "&#60;".len(),
        '`' => "</code>".len(),
        other => other.len_utf8(),
    }
}

/// An upper bound of a text's size on a page.
pub(crate) fn html_bytes(text: &str) -> usize {
    text.chars().map(escaped_bytes).sum()
}

/// Cuts a text whose HTML is too large, and returns whether it was.
pub(crate) fn cut_text(text: &mut String, bytes_max: usize) -> bool {
    let mut bytes = 0;
    let Some(end) = text.find(|character| {
        bytes += escaped_bytes(character);
        bytes > bytes_max
    }) else {
        return false;
    };
    text.replace_range(end.., "…");
    true
}

/// The beginning of a message, for a row of a list.
pub(crate) fn excerpt(mut text: String) -> String {
    cut_text(&mut text, EXCERPT_BYTES_MAX);
    text
}

/// How many of the first rows, given by their sizes, fit into a budget. The first one always does.
pub(crate) fn count_within(sizes: impl Iterator<Item = usize>, bytes_max: usize) -> usize {
    let totals = sizes.scan(0, |total, size| {
        *total += size;
        Some(*total)
    });
    totals.enumerate().take_while(|(place, total)| *place == 0 || *total <= bytes_max).count()
}

/// The position in a list, counted from 1.
pub(crate) struct Pager {
    /// The query parameter that selects the page.
    pub(crate) parameter: &'static str,
    pub(crate) page: usize,
    pub(crate) pages: usize,
}

impl Pager {
    /// Keeps the rows of the requested page.
    pub(crate) fn cut<T>(visitor: &Visitor, rows: &mut Vec<T>, size: usize) -> Self {
        Self::cut_with(visitor, "page", rows, |_| size)
    }

    /// Like [`Self::cut`], but a page ends early if its rows are large.
    pub(crate) fn cut_to_bytes<T>(
        visitor: &Visitor,
        parameter: &'static str,
        rows: &mut Vec<T>,
        bytes_max: usize,
        text_bytes: impl Fn(&T) -> usize,
    ) -> Self {
        Self::cut_with(visitor, parameter, rows, |rest| {
            count_within(rest.iter().take(ROWS_MAX).map(|row| ROW_MARKUP_BYTES + text_bytes(row)), bytes_max)
        })
    }

    /// Like [`Self::cut`], with the size of the page that starts at the given rows.
    pub(crate) fn cut_with<T>(
        visitor: &Visitor,
        parameter: &'static str,
        rows: &mut Vec<T>,
        page_size: impl Fn(&[T]) -> usize,
    ) -> Self {
        let next = |start: &usize| Some(start + page_size(&rows[*start..])).filter(|next| *next < rows.len());
        let starts: Vec<usize> = std::iter::successors(Some(0), next).collect();
        let wanted =
            visitor.call.parameters().ok().and_then(|mut query| query.text(parameter)?.parse::<usize>().ok());
        let page = wanted.unwrap_or(1).clamp(1, starts.len());
        rows.truncate(starts.get(page).copied().unwrap_or(usize::MAX));
        rows.drain(..starts[page - 1]);
        Self { parameter, page, pages: starts.len() }
    }

    pub(crate) fn previous(&self, list: impl AsRef<str>) -> Option<String> {
        (self.page > 1).then(|| self.link(list.as_ref(), self.page - 1))
    }

    pub(crate) fn next(&self, list: impl AsRef<str>) -> Option<String> {
        (self.page < self.pages).then(|| self.link(list.as_ref(), self.page + 1))
    }

    /// The address of a page of the list at `list`, which may have a query.
    fn link(&self, list: &str, page: usize) -> String {
        format!("{list}{}{}={page}", if list.contains('?') { '&' } else { '?' }, self.parameter)
    }
}

/// Truncates user-supplied text, which bounds the size of a list.
pub(crate) fn shortened(text: &str) -> String {
    const CHARACTERS_MAX: usize = 140;
    text.char_indices()
        .nth(CHARACTERS_MAX)
        .map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}
