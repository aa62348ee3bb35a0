//! The list of a kind of setting, and its division into pages.

use askama::Template;

use super::Kind;
use crate::dashboard::formatting::{DisplayTime, counted};
use crate::dashboard::frame::{Frame, Page, Visitor};

/// The rows on one page.
pub(in crate::dashboard) const ROWS_MAX: usize = 50;
/// Longer cells are cut off.
const CELL_CHARACTERS_MAX: usize = 300;

/// The position in a list, counted from 1.
pub(in crate::dashboard) struct Pager {
    pub(in crate::dashboard) page: usize,
    pub(in crate::dashboard) pages: usize,
}

impl Pager {
    /// Keeps the rows of the requested page.
    pub(in crate::dashboard) fn cut<T>(visitor: &Visitor, rows: &mut Vec<T>, size: usize) -> Self {
        let pages = rows.len().div_ceil(size).max(1);
        let wanted =
            visitor.call.parameters().ok().and_then(|mut query| query.text("page")?.parse::<usize>().ok());
        let page = wanted.unwrap_or(1).clamp(1, pages);
        rows.truncate(page * size);
        rows.drain(..(page - 1) * size);
        Self { page, pages }
    }
}

pub(super) struct Cell {
    heading: &'static str,
    text: String,
    time: Option<DisplayTime>,
}

impl Cell {
    pub(super) fn text(heading: &'static str, text: impl Into<String>) -> Self {
        let mut text: String = text.into();
        if let Some((end, _)) = text.char_indices().nth(CELL_CHARACTERS_MAX) {
            text.replace_range(end.., "…");
        }
        Self { heading, text, time: None }
    }

    pub(super) fn time(heading: &'static str, time: Option<DisplayTime>) -> Self {
        Self { heading, text: String::new(), time }.or("never")
    }

    /// Sets the text of a cell that would be empty.
    pub(super) fn or(self, text: &str) -> Self {
        if self.text.is_empty() { Self { text: text.into(), ..self } } else { self }
    }
}

pub(super) struct Row {
    pub(super) name: String,
    pub(super) cells: Vec<Cell>,
}

#[derive(Template)]
#[template(path = "setting_list.html", config = "src/dashboard/askama.toml")]
struct ListPage {
    frame: Frame,
    kind: Kind,
    headline: String,
    notice: Option<String>,
    may_manage: bool,
    rows: Vec<Row>,
    pager: Pager,
}

pub(super) fn show<T>(
    visitor: &Visitor,
    kind: Kind,
    may_manage: bool,
    mut items: Vec<T>,
    row: impl Fn(T) -> Row,
) -> Page {
    let plural = format!("{}s", kind.noun);
    let headline =
        if items.is_empty() { format!("No {plural}") } else { counted(items.len(), kind.noun, &plural) };
    let pager = Pager::cut(visitor, &mut items, ROWS_MAX);
    Ok(visitor.show(&ListPage {
        frame: Frame::new(kind.screen, kind.screen, visitor),
        notice: kind.notice(visitor),
        kind,
        headline,
        may_manage,
        rows: items.into_iter().map(row).collect(),
        pager,
    }))
}
