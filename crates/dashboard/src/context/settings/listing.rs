//! The list of a kind of setting.

use askama::Template;

use super::SettingPages;
use crate::context::formatting::{DisplayTime, counted};
use crate::context::frame::{Frame, Page, Visitor};
use crate::context::paging::{LIST_BYTES_MAX, Pager, html_bytes};

/// Longer cells are cut off.
const CELL_CHARACTERS_MAX: usize = 300;

pub(crate) struct Cell {
    heading: &'static str,
    text: String,
    time: Option<DisplayTime>,
    link: Option<&'static str>,
}

impl Cell {
    pub(crate) fn text(heading: &'static str, text: impl Into<String>) -> Self {
        let mut text: String = text.into();
        if let Some((end, _)) = text.char_indices().nth(CELL_CHARACTERS_MAX) {
            text.replace_range(end.., "…");
        }
        Self { heading, text, time: None, link: None }
    }

    pub(crate) fn time(heading: &'static str, time: Option<DisplayTime>) -> Self {
        Self { heading, text: String::new(), time, link: None }.or("never")
    }

    pub(crate) fn linked_to(self, path: &'static str) -> Self {
        Self { link: Some(path), ..self }
    }

    /// Sets the text of a cell that would be empty.
    pub(crate) fn or(self, text: &str) -> Self {
        if self.text.is_empty() { Self { text: text.into(), ..self } } else { self }
    }
}

pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) cells: Vec<Cell>,
}

#[derive(Template)]
#[template(path = "setting_list.html")]
struct ListPage {
    frame: Frame,
    kind: SettingPages,
    headline: String,
    notice: Option<String>,
    may_manage: bool,
    rows: Vec<Row>,
    pager: Pager,
}

pub(crate) fn show<T>(
    visitor: &Visitor,
    kind: SettingPages,
    may_manage: bool,
    items: Vec<T>,
    row: impl Fn(T) -> Row,
) -> Page {
    let plural = format!("{}s", kind.noun);
    let headline =
        if items.is_empty() { format!("No {plural}") } else { counted(items.len(), kind.noun, &plural) };
    let mut rows: Vec<Row> = items.into_iter().map(row).collect();
    let pager = Pager::cut_to_bytes(visitor, "page", &mut rows, LIST_BYTES_MAX, |row| {
        5 * row.name.len() + row.cells.iter().map(|cell| html_bytes(&cell.text)).sum::<usize>()
    });
    Ok(visitor.show(&ListPage {
        frame: Frame::new(kind.screen, kind.screen, visitor),
        notice: kind.notice(visitor),
        kind,
        headline,
        may_manage,
        rows,
        pager,
    }))
}
