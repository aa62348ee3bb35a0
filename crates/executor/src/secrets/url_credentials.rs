//! Finds the credentials that are written in an action's URLs. Programs such as git repeat them in their errors.

use escapement_domain::task::action::Action;
use escapement_domain::task::texts::{Content, repository_user};
use percent_encoding::{percent_decode_str, percent_encode};

use super::place::IN_QUERY;

/// The texts to mask in an attempt's output. A user is masked only with its host, because it may be a common word.
pub(super) fn written_in(action: &mut Action) -> Vec<String> {
    let mut found = Vec::new();
    action.visit_texts("", &mut |text| {
        if text.content == Content::Repository {
            found.extend(text.value.split_once('?').map(|(_, query)| query.to_owned()));
        }
        if matches!(text.content, Content::Repository | Content::Words) && text.value.contains('@') {
            found.extend(users_in(text.value));
        }
    });
    found
}

/// Each `USER@HOST` of an HTTP URL, as it is written and as git prints it: decoded, and encoded again.
fn users_in(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for word in text.split(|it: char| it.is_whitespace() || "\"'".contains(it)) {
        for (user, host) in word.match_indices("http").filter_map(|(at, _)| repository_user(&word[at..])) {
            let decoded: Vec<u8> = percent_decode_str(user).collect();
            found.push(format!("{user}@{host}"));
            found.push(format!("{}@{host}", percent_encode(&decoded, &IN_QUERY)));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use escapement_domain::task::action::ProcessAction;

    use super::*;

    #[test]
    fn credentials_are_found_in_every_text_and_in_both_spellings() {
        let mut program = ProcessAction::new("sh");
        program.args = vec!["git clone 'http://first@h:8/r'; mail ann@example.com".into()];
        program.env.insert("REPO".into(), "https://a%2bb%7E@h/r".into());
        let mut action = Action::Process(program);
        action.change_extension(|it| {
            it.workspace.get_or_insert_default().git = Some("https://h/r?token=third".into());
        });

        let mut found = written_in(&mut action);
        found.sort();
        found.dedup();
        assert_eq!(found, ["a%2Bb~@h", "a%2bb%7E@h", "first@h", "token=third"]);
    }
}
