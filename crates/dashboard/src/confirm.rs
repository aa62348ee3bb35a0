//! The page that asks before a destructive action.

use askama::Template;

use super::frame::Frame;

/// A question with one button. The frame's title is the question.
#[derive(Template)]
#[template(path = "confirm.html")]
pub(crate) struct Confirmation {
    pub(crate) frame: Frame,
    /// What is lost or stopped.
    pub(crate) consequence: String,
    /// The names of the affected items, if there are several.
    pub(crate) items: Vec<String>,
    /// Empty if there is nothing to do.
    pub(crate) button: &'static str,
    /// The path to which the button posts `fields`.
    pub(crate) action: String,
    pub(crate) fields: Vec<(&'static str, String)>,
    /// The path to return to without the action.
    pub(crate) back: String,
}
