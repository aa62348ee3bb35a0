//! Finds the literal credentials in free text, such as a script: in URLs, and after names such as `--token`.
//!
//! What is found is also masked in output, so options, variables, expressions and prose are left alone. A mask is found
//! after every such name, because earlier releases masked those too.
//!
//! Invariant: time is linear, because a value that has been read to its end is not searched again.

use std::ops::Range;

use escapement_base::braces;
use escapement_domain::tasks::parameter_kinds::MASK;

use crate::credentials::{is_credential_name, is_secret_header};

/// The schemes in which a user without a password is a login. In any other it may be a token.
const LOGIN_SCHEMES: [&str; 9] =
    ["ssh", "sftp", "ftp", "rsync", "postgres", "postgresql", "mysql", "mariadb", "smtp"];
/// The schemes whose paths have no `@`, so that a password may contain both `/` and `@`.
const SERVER_SCHEMES: [&str; 6] = ["postgres", "postgresql", "mysql", "mariadb", "smtp", "smtps"];
/// The words before the credential in an `Authorization` header.
const AUTHORIZATION_SCHEMES: [&str; 3] = ["Bearer ", "Basic ", "Token "];
const SWITCHES: [&str; 8] = ["true", "false", "yes", "no", "on", "off", "none", "null"];
const QUOTES: [&str; 3] = ["\\\"", "\"", "'"];
/// The words after which `name = "value"` is a comparison.
const CONDITIONS: [&str; 9] = ["if", "when", "where", "and", "or", "not", "test", "[", "[["];
/// A longer run of letters is not a word of a sentence.
const PROSE_WORD_BYTES_MAX: usize = 15;

/// How much of `USER:PASSWORD` in a URL is masked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UrlLogin {
    Whole,
    Password,
}

/// A credential, or a mask in the place of one.
pub(super) struct Found {
    /// The bytes that a mask replaces.
    pub(super) range: Range<usize>,
    /// The texts that would reveal it in output. A mask has none.
    pub(super) values: Vec<String>,
    /// The name before it. The login of a URL has none.
    pub(super) name: Option<String>,
}

/// How a name is joined to its value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// `name=value`
    Assignment,
    /// `name = "value"`
    Statement,
    /// `--name value`
    Option,
    /// `name: value` at the start of a line, or a header.
    Key,
    /// `"name": "value"`
    QuotedKey,
    /// `name: value` within a line, or `Bearer value`. It may be part of a sentence.
    Phrase,
    /// `--no-name`, which takes no value.
    Negation,
}

/// The credentials of a text, in order.
pub(super) fn credentials_in(text: &str, login: UrlLogin) -> Vec<Found> {
    let is_in_name = |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '-');
    let mut scanner = Scanner { text, login, is_code: text.contains(char::is_whitespace), at: 0 };

    let mut found = Vec::new();
    while let Some(offset) = scanner.rest().find(is_in_name) {
        let start = scanner.at + offset;
        scanner.at = text[start..].find(|it| !is_in_name(it)).map_or(text.len(), |length| start + length);

        let name = &text[start..scanner.at];
        if scanner.rest().starts_with("://") {
            found.extend(scanner.url_login(name));
        } else if let Some(form) = scanner.separator(name, &text[..start]) {
            let name = name.trim_start_matches('-');
            found.extend(scanner.value(form).map(|it| Found { name: Some(name.to_owned()), ..it }));
        }
    }
    found
}

/// Whether a value turns something on or off, as in `USE_TOKEN=true`.
#[must_use]
pub fn is_switch(value: &str) -> bool {
    SWITCHES.iter().any(|word| word.eq_ignore_ascii_case(value))
}

/// The text after a word such as `Bearer`.
pub(super) fn after_scheme(text: &str) -> Option<&str> {
    AUTHORIZATION_SCHEMES.iter().find_map(|scheme| {
        let (first, rest) = text.split_at_checked(scheme.len())?;
        first.eq_ignore_ascii_case(scheme).then(|| rest.trim_start_matches(' '))
    })
}

/// Whether a text begins with something that a shell or `printf` replaces.
fn is_expansion(text: &str) -> bool {
    let is_variable = |rest: &str| match rest.as_bytes() {
        [b'0'..=b'9', next, ..] => !next.is_ascii_alphanumeric(),
        [first, ..] => first.is_ascii_alphanumeric() || b"_({".contains(first),
        [] => false,
    };
    text.starts_with('`') || text.starts_with("%s") || text.strip_prefix('$').is_some_and(is_variable)
}

fn is_identifier(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphabetic() || b"_.".contains(&byte))
}

fn after_quote(text: &str) -> Option<(&'static str, &str)> {
    QUOTES.into_iter().find_map(|quote| Some((quote, text.strip_prefix(quote)?)))
}

/// The text before a closing quote in the same line.
fn quoted<'a>(text: &'a str, quote: &str) -> Option<&'a str> {
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            _ if text[at..].starts_with(quote) => return Some(&text[..at]),
            '\n' => break,
            '\\' if quote == "\"" => _ = characters.next(),
            _ => {}
        }
    }
    None
}

/// The right side of an assignment with a space beside its `=`. `after_name` may begin with the end of a subscript, as
/// in `env["TOKEN"]`, or with a type.
fn right_side(after_name: &str) -> Option<&str> {
    let after_subscript = after_quote(after_name).and_then(|(_, rest)| rest.strip_prefix(']'));
    let after_type = after_name.strip_prefix(": ").map(|it| it.trim_start_matches(char::is_alphabetic));
    let rest = after_subscript.or(after_type.filter(|it| it.starts_with(" = "))).unwrap_or(after_name);

    let value = rest.trim_start_matches([' ', '\t']).strip_prefix('=')?.trim_start_matches([' ', '\t']);
    (value.len() + "=".len() < rest.len()).then_some(value)
}

/// Whether a text begins with a quoted string that is not part of a longer expression.
fn is_whole_string(text: &str) -> bool {
    let Some((quote, inside)) = after_quote(text) else { return false };
    let Some(value) = quoted(inside, quote) else { return false };
    let after = &inside[value.len() + quote.len()..];

    // Another kind of quote ends the code, as in `python -c "token = 'a'"`.
    let ends_code = after_quote(after).is_some_and(|(other, _)| other != quote);
    let next = after.trim_start_matches([' ', '\t']);
    ends_code
        || next.is_empty()
        || next.starts_with(['\n', '\r', '#', ';', ',', ')', '}'])
        || next.starts_with("//")
}

/// Whether the text before a name ends with a word such as `WHERE`. The name may have a prefix such as `$` or `users.`.
fn ends_with_condition(before: &str) -> bool {
    let before = before.trim_end_matches(|it: char| !it.is_whitespace()).trim_end_matches([' ', '\t']);
    let word = before.rsplit(char::is_whitespace).next().unwrap_or_default();
    CONDITIONS.iter().any(|it| it.eq_ignore_ascii_case(word))
}

struct Scanner<'a> {
    text: &'a str,
    login: UrlLogin,
    /// A text of one word is a value, in which `$` and quotes mean nothing.
    is_code: bool,
    at: usize,
}

impl<'a> Scanner<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Goes to the start of `rest`, which is an end of the text.
    fn go_to(&mut self, rest: &str) {
        self.at = self.text.len() - rest.len();
    }

    /// Goes past the next `length` bytes, which are a credential or a mask.
    fn take(&mut self, length: usize, values: Vec<String>) -> Found {
        self.at += length;
        Found { range: self.at - length..self.at, values, name: None }
    }

    fn url_login(&mut self, scheme: &str) -> Option<Found> {
        self.at += "://".len();
        let ends_url = |it: char| it.is_whitespace() || self.is_code && matches!(it, '"' | '\'');
        let url = self.rest().split("://").next()?.split(ends_url).next()?;
        let last_at = url.split('?').next()?.rfind('@');
        let password_end = last_at.filter(|at| SERVER_SCHEMES.contains(&scheme) && url[..*at].contains(':'));
        let login = &url[..password_end.or(url.split('/').next()?.rfind('@')).or_else(|| url.rfind('@'))?];

        // A password may contain a slash, and a path an `@`.
        let is_host = |it: &str| it.split_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_ok());
        if password_end.is_none()
            && login
                .split_once(['/', '?', '#'])
                .is_some_and(|(first, _)| !first.contains('@') && is_host(first))
        {
            return None;
        }

        let password = login.split_once(':').map(|(_, it)| it).filter(|it| !it.is_empty());
        let credential = password.unwrap_or(login);
        if credential == MASK {
            self.at += login.len() - MASK.len();
            return Some(self.take(MASK.len(), Vec::new()));
        }
        let is_login = password.is_none() && LOGIN_SCHEMES.contains(&scheme);
        let is_replaced = braces::occur_in(credential) || self.is_code && is_expansion(credential);
        if credential.is_empty() || is_login || is_replaced {
            return None;
        }

        let mut values = Vec::from_iter(password.map(str::to_owned));
        if password.is_some() && self.login == UrlLogin::Password {
            self.at += login.len() - credential.len();
            return Some(self.take(credential.len(), values));
        }
        // In output, a user is masked only with its host, because it may be a common word.
        let host = url[login.len()..].split([':', '/', '?', '#']).next()?;
        values.push(format!("{login}{host}"));
        Some(self.take(login.len(), values))
    }

    /// Goes to the value of a name that suggests a credential. `before` is the text before the name.
    fn separator(&mut self, name: &str, before: &str) -> Option<Form> {
        let after_key = after_quote(self.rest()).map(|(_, rest)| rest);
        let rest = after_key.unwrap_or(self.rest());
        let is_scheme = ["Bearer", "Basic"].contains(&name) && rest.starts_with(' ');

        let (form, value) = if let Some(value) = right_side(self.rest()) {
            (Form::Statement, value)
        } else if let Some(value) = self.rest().strip_prefix('=') {
            (Form::Assignment, value)
        } else if let Some(value) = rest.strip_prefix(':') {
            let is_first =
                before.trim_end_matches([' ', '-']).chars().next_back().is_none_or(|it| it == '\n');
            let form = if after_key.is_some() {
                Form::QuotedKey
            } else if is_secret_header(name) {
                Form::Key
            } else if !value.starts_with(' ') || name == "id_token" {
                // `${TOKEN:-}` is an expansion, and `id_token:` begins a reference.
                return None;
            } else if is_first {
                Form::Key
            } else {
                Form::Phrase
            };
            (form, value.trim_start_matches(' '))
        } else if rest.starts_with(' ') && (is_scheme || name.starts_with("--")) {
            let form = match name {
                _ if is_scheme => Form::Phrase,
                _ if name.starts_with("--no-") => Form::Negation,
                _ => Form::Option,
            };
            let value = rest.trim_start_matches(' ');
            (form, value.strip_prefix("\\\n").map_or(value, str::trim_start))
        } else {
            return None;
        };

        let follows_scheme = is_scheme && form == Form::Phrase;
        if !follows_scheme && !is_credential_name(name.trim_start_matches('-')) {
            return None;
        }
        if form == Form::Statement && (!is_whole_string(value) || ends_with_condition(before)) {
            return None;
        }
        self.go_to(value);
        Some(form)
    }

    /// Reads the value after a name.
    fn value(&mut self, form: Form) -> Option<Found> {
        if matches!(form, Form::Key | Form::Phrase)
            && let Some(rest) = after_scheme(self.rest())
        {
            self.go_to(rest);
        }
        let quote = after_quote(self.rest()).map(|(quote, inside)| {
            self.go_to(after_scheme(inside).unwrap_or(inside));
            quote
        });

        let rest = self.rest();
        if rest
            .strip_prefix(MASK)
            .is_some_and(|it| !it.starts_with(|it: char| it == '*' || it.is_alphanumeric()))
        {
            return Some(self.take(MASK.len(), Vec::new()));
        }

        let value = match (form, quote) {
            (Form::Negation, _) | (Form::QuotedKey, None) => return None,
            (Form::Option, _) if rest.starts_with('-') => return None,
            (_, Some(quote)) => self.quoted_value(quote)?,
            (_, None) => self.bare_value(form)?,
        };
        let is_literal =
            value.contains(char::is_alphanumeric) && !braces::occur_in(value) && !is_switch(value);
        let found = self.take(value.len(), vec![value.to_owned()]);
        is_literal.then_some(found)
    }

    fn quoted_value(&self, quote: &str) -> Option<&'a str> {
        let rest = self.rest();
        // The quote has closed the text that has the name, as in `input("Password: ")`.
        if rest.starts_with([' ', ')', ',']) {
            return None;
        }

        // Single quotes stop an expansion, unless they are inside double quotes, as in "password='$PW'".
        let is_expanded = quote != "'" || !rest.chars().take(3).any(char::is_lowercase);
        if self.is_code && is_expanded && is_expansion(rest) {
            return None;
        }
        quoted(rest, quote)
    }

    fn bare_value(&mut self, form: Form) -> Option<&'a str> {
        let rest = self.rest();
        if !self.is_code {
            return rest.split(['&', ';']).next();
        }
        if is_expansion(rest) || rest.starts_with(['{', '(', '[', '<', '>', '|', '=', ':', '\\']) {
            return None;
        }

        let word = rest.split(|it: char| it.is_whitespace() || "&;\"'`".contains(it)).next()?;
        let value = word.trim_end_matches([',', ')', '}', '\\']);
        let is_call = word.split_once(['(', '[']).is_some_and(|(name, _)| is_identifier(name));
        let is_argument = form != Form::Option && word.ends_with([',', ')', '}']) && is_identifier(value);
        let is_prose = form == Form::Phrase
            && value.len() <= PROSE_WORD_BYTES_MAX
            && is_identifier(value.trim_end_matches(['!', '?', ':']));
        if is_call || is_argument || is_prose {
            self.at += word.len();
            return None;
        }
        Some(value)
    }
}
