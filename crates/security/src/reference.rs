//! Parses the references that are substituted when an attempt starts: `{{secrets.NAME}}` and
//! `{{id_token:AUDIENCE}}`.

use std::ops::Range;

use escapement_base::braces;

/// Characters allowed in a name besides letters and digits.
const NAME_PUNCTUATION: [char; 3] = ['-', '_', '.'];
/// Maximum length of a name.
const NAME_BYTES_MAX: usize = 128;

/// Whether a secret can have this name.
#[must_use]
pub fn is_secret_name(name: &str) -> bool {
    let allowed = |letter: char| letter.is_ascii_alphanumeric() || NAME_PUNCTUATION.contains(&letter);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(allowed)
}

/// A placeholder that is substituted when an attempt starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reference<'a> {
    /// The value of a secret.
    Secret(&'a str),
    /// An ID token for this audience that identifies the task.
    IdToken(&'a str),
}

impl<'a> Reference<'a> {
    fn read(inside: &'a str) -> Option<Self> {
        let secret = inside.strip_prefix("secrets.").filter(|name| is_secret_name(name));
        let audience =
            inside.strip_prefix("id_token:").map(str::trim).filter(|audience| !audience.is_empty());
        secret.map(Self::Secret).or(audience.map(Self::IdToken))
    }
}

/// The references in a text, in order, each with its range. Takes linear time.
#[must_use]
pub fn references(text: &str) -> Vec<(Range<usize>, Reference<'_>)> {
    // An audience may contain braces, so the outermost reference counts.
    let nested = braces::find(text).map(|found| found.nested());
    nested
        .filter_map(|mut all| all.find_map(|(range, inside)| Some((range, Reference::read(inside)?))))
        .collect()
}

/// The names of the secrets that a text refers to.
#[must_use]
pub fn secrets_named(text: &str) -> Vec<&str> {
    let secret = |(_, reference)| match reference {
        Reference::Secret(name) => Some(name),
        Reference::IdToken(_) => None,
    };
    references(text).into_iter().filter_map(secret).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_named_in_double_braces_and_nothing_else_is_touched() {
        let names = secrets_named;
        assert_eq!(names("Bearer {{secrets.ci-token}}"), ["ci-token"]);
        assert_eq!(names("{{{secrets.a}}{{ secrets.b.2 }}}}"), ["a", "b.2"]);
        for text in
            ["", "{{name}}", "{{secrets.}}", "{{secrets.a b}}", "{secrets.a}", "{{secrets.a}", "{{ä}}"]
        {
            assert_eq!(names(text), [""; 0], "{text}");
        }
        assert_eq!(references("x{{secrets.a}}y"), [(1..14, Reference::Secret("a"))]);
        let token = "{{ id_token: https://a.example }}";
        assert_eq!(references(token), [(0..token.len(), Reference::IdToken("https://a.example"))]);
        assert_eq!(references("{{id_token:}}{{id_token}}"), []);
    }
}
