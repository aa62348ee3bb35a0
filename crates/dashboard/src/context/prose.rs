//! Renders the server's messages, which quote names in backticks, as HTML.

use std::fmt;

use askama::filters::{Escaper as _, Html, HtmlSafe};

/// A message that is displayed escaped, with `<code>` for each pair of backticks.
pub(crate) struct Prose(String);

pub(crate) fn prose(message: impl fmt::Display) -> Prose {
    Prose(message.to_string())
}

impl HtmlSafe for Prose {}

impl fmt::Display for Prose {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0.as_str();
        while let Some((text, opened)) = rest.split_once('`')
            && let Some((code, after)) = opened.split_once('`')
        {
            Html.write_escaped_str(&mut *formatter, text)?;
            formatter.write_str("<code>")?;
            Html.write_escaped_str(&mut *formatter, code)?;
            formatter.write_str("</code>")?;
            rest = after;
        }
        Html.write_escaped_str(formatter, rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_of_backticks_become_code_and_everything_is_escaped() {
        assert_eq!(prose("<a `<b` `<c").to_string(), "&#60;a <code>&#60;b</code> `&#60;c");
    }
}
