//! Pages of lists whose rows hold user text of any length.

use askama::Template;

use crate::request::Parameters;

/// Rows on a page, unless they are unusually large.
pub(crate) const ROWS_MAX: usize = 50;
const PAGE_BYTES_MAX: usize = 95_000;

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
        if limit == 1 || page.render().map_or(0, |text| text.len()) <= PAGE_BYTES_MAX {
            return page;
        }
        limit /= 2;
    }
}
