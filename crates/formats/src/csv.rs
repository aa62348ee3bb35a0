//! Tables as CSV (RFC 4180) for spreadsheets.
//!
//! Invariant: no cell is interpreted as a formula, whatever users wrote.

/// Characters with which a spreadsheet starts a formula. Some locales also accept the full-width forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// The cells of each row.
pub type Rows = Vec<Vec<String>>;

/// Which cells are quoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quoting {
    /// All but numbers and empty cells.
    Text,
    /// Only cells that contain a separator, a quote or a line break.
    Minimal,
}

/// Whether a text is a plain decimal number, such as `7` or `-12.5`.
fn is_number(text: &str) -> bool {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    text.strip_prefix('-').unwrap_or(text).splitn(2, '.').all(is_digits)
}

fn push_cell(out: &mut String, text: &str, quoting: Quoting) {
    if text.is_empty() || is_number(text) {
        out.push_str(text);
        return;
    }
    // An import may trim white space before it looks for a formula.
    let is_formula = text.starts_with(['\t', '\r']) || text.trim_start().starts_with(FORMULA_STARTS);
    // Spreadsheets may also split at semicolons and tabs, which would start a new cell within this one.
    if quoting == Quoting::Minimal && !is_formula && !text.contains([',', ';', '\t', '"', '\n', '\r']) {
        out.push_str(text);
        return;
    }

    out.push_str(if is_formula { "\"'" } else { "\"" });
    let mut start = 0;
    for (position, byte) in text.bytes().enumerate() {
        if byte == b'"' {
            // The quote ends this piece and begins the next, which doubles it.
            out.push_str(&text[start..=position]);
            start = position;
        }
    }
    out.push_str(&text[start..]);
    out.push('"');
}

/// Appends one row with its line end. Every CSV that Escapement writes is made of these.
pub fn push_line(out: &mut String, cells: &[impl AsRef<str>], quoting: Quoting) {
    for (position, text) in cells.iter().enumerate() {
        if position > 0 {
            out.push(',');
        }
        push_cell(out, text.as_ref(), quoting);
    }
    out.push_str("\r\n");
}

/// One row with its line end.
pub fn line(cells: &[impl AsRef<str>], quoting: Quoting) -> String {
    let mut out = String::new();
    push_line(&mut out, cells, quoting);
    out
}

/// Formats the rows of a table, without a header.
pub fn lines(rows: &Rows) -> String {
    let mut out = String::new();
    for row in rows {
        push_line(&mut out, row, Quoting::Text);
    }
    out
}

/// Formats an optional value as a cell. `None` gives an empty cell.
pub fn optional_cell(value: Option<impl ToString>) -> String {
    value.map_or_else(String::new, |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_are_escaped_and_numbers_are_not() {
        for (text, expected) in [
            ("=1+1", "\"'=1+1\""),
            ("@SUM(A1)", "\"'@SUM(A1)\""),
            ("say \"hi\", twice", "\"say \"\"hi\"\", twice\""),
            ("-12.5", "-12.5"),
            ("-inf", "\"'-inf\""),
            ("-1+1", "\"'-1+1\""),
            ("+1", "\"'+1\""),
            (" =1", "\"' =1\""),
            ("\tx", "\"'\tx\""),
            ("\rx", "\"'\rx\""),
            ("a;=1", "\"a;=1\""),
            ("", ""),
        ] {
            assert_eq!(line(&[text], Quoting::Text), format!("{expected}\r\n"));
            assert_eq!(line(&[text], Quoting::Minimal), format!("{expected}\r\n"));
        }
    }

    #[test]
    fn every_quote_is_doubled_and_empty_cells_keep_their_column() {
        let rows: Rows =
            vec![vec![String::new(), "\"é\"\"".into(), String::new()], vec!["a".into(), "7".into()]];
        assert_eq!(lines(&rows), ",\"\"\"é\"\"\"\"\",\r\n\"a\",7\r\n");
    }
}
