//! The page that asks before a destructive action.

use askama::Template;

use super::frame::Frame;

/// A question with one button. The frame's title is the question.
#[derive(Template)]
#[template(path = "confirm.html", config = "src/dashboard/askama.toml")]
pub(super) struct Confirmation {
    pub(super) frame: Frame,
    /// What is lost or stopped.
    pub(super) consequence: String,
    /// The names of the affected items, if there are several.
    pub(super) items: Vec<String>,
    pub(super) button: &'static str,
    /// The path to which the button posts `fields`.
    pub(super) action: String,
    pub(super) fields: Vec<(&'static str, String)>,
    /// The path to return to without the action.
    pub(super) back: String,
}
