//! Masks plaintext credentials in definitions from callers who may not change the task, and advises authors
//! to use secrets.
//!
//! Credentials are recognised by the names of headers, variables, fields and options, and in URLs. The API and the
//! differences that the command line prints use the same rules.

use std::collections::{BTreeMap, VecDeque};

use escapement_documents::tasks::placed_actions;
use escapement_domain::task::action::Action;
use escapement_domain::workflow::{Axis, StepWork};
use escapement_formats::json::escaped;
use escapement_security::references;
use reqwest::Url;
use serde_json::Value;

/// The mask shown in place of a value.
const HIDDEN: &str = "***";
/// Headers that carry credentials, in lower case.
const HEADERS: [&str; 9] = [
    "authorization",
    "proxy-authorization",
    "cookie",
    "api-key",
    "x-api-key",
    "x-auth-token",
    "private-token",
    "x-gitlab-token",
    "x-vault-token",
];
/// Name suffixes of variables that carry credentials.
const VARIABLES: [&str; 8] =
    ["PASSWORD", "PASSWD", "TOKEN", "SECRET", "API_KEY", "ACCESS_KEY", "PRIVATE_KEY", "SECRET_KEY"];

fn is_secret_header(name: &str) -> bool {
    HEADERS.iter().any(|secret| secret.eq_ignore_ascii_case(name))
}

fn is_secret_variable(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    VARIABLES.iter().any(|end| name.ends_with(end))
}

/// Whether the name of a header, a variable, an option or a field suggests a credential.
#[must_use]
pub fn is_credential_name(name: &str) -> bool {
    is_secret_header(name)
        || is_secret_variable(&name.replace('-', "_"))
        || name.eq_ignore_ascii_case("apikey")
}

/// An action's map of named values: its field name, the map, and a test for sensitive names.
type NamedValues<'a> = (&'static str, &'a BTreeMap<String, String>, fn(&str) -> bool);

fn named_values(action: &Action) -> Option<NamedValues<'_>> {
    match action {
        Action::Http(call) => Some(("headers", &call.headers, is_secret_header)),
        Action::Process(program) => Some(("env", &program.env, is_secret_variable)),
        Action::Container(container, _) => Some(("env", &container.env, is_secret_variable)),
        Action::Queue { .. } | Action::Builtin { .. } | Action::Workflow { .. } => None,
    }
}

/// Whether a value is plaintext. A reference to a secret is not.
fn is_plaintext(value: &str) -> bool {
    !value.is_empty() && value != HIDDEN && references(value).is_empty()
}

/// The action's URL with its password masked, if it has a plaintext one.
fn hidden_url(url: &str) -> Option<String> {
    let mut url = Url::parse(url).ok().filter(|url| url.password().is_some())?;
    // Braces are percent-encoded in a parsed password.
    let password = url.password()?.replace("%7B", "{").replace("%7D", "}");
    is_plaintext(&password).then(|| url.set_password(Some(HIDDEN)).ok().map(|()| url.to_string()))?
}

fn precedes_credential(word: &str) -> bool {
    let word = word.trim_matches(['"', '\'']);
    let name = word.strip_prefix("--").or(word.strip_suffix(':'));
    ["Bearer", "Basic"].contains(&word)
        || name.is_some_and(|name| !name.contains('=') && is_credential_name(name))
}

/// Hides the user and password in a URL of any scheme, unless they are references.
fn hide_user(word: &str) -> String {
    // A password may contain a slash, and a path an `@`.
    let is_path = |user: &str| {
        user.split_once('/').is_some_and(|(host, _)| {
            !host.contains('@') && host.split_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_ok())
        })
    };
    let parts = word.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?)));
    match parts {
        Some((scheme, (user, rest))) if !user.ends_with("}}") && !is_path(user) => {
            format!("{scheme}://{HIDDEN}@{rest}")
        }
        _ => word.to_owned(),
    }
}

fn hide_words(text: &str) -> String {
    let (mut shown, mut is_value) = (String::new(), false);
    for piece in text.split_inclusive([' ', '\n', '?', '&', ';']) {
        let word = piece.trim_end_matches([' ', '\n', '?', '&', ';']);
        let assigned =
            word.split_once('=').filter(|(name, _)| is_credential_name(name.trim_start_matches('-')));
        match assigned {
            _ if word.is_empty() || word.contains("{{") || precedes_credential(word) => {
                shown += &hide_user(word)
            }
            Some((name, _)) => shown += &format!("{name}={HIDDEN}"),
            None if is_value => shown += HIDDEN,
            None => shown += &hide_user(word),
        }
        shown += &piece[word.len()..];
        is_value = precedes_credential(word) || is_value && word.is_empty();
    }
    shown
}

fn hide_text(text: &str, is_credential: bool) -> String {
    let is_template = text.starts_with("{{") && text.find("}}") == Some(text.len() - 2);
    if is_credential && is_plaintext(text) && !is_template { HIDDEN.into() } else { hide_words(text) }
}

fn hide_value(value: &mut Value, is_credential: bool) {
    match value {
        Value::Object(fields) => {
            fields.iter_mut().for_each(|(name, value)| hide_value(value, is_credential_name(name)))
        }
        Value::Array(items) => {
            let mut is_value = false;
            for item in items {
                let precedes = item.as_str().is_some_and(precedes_credential);
                hide_value(item, is_credential || is_value);
                is_value = precedes;
            }
        }
        Value::String(text) => *text = hide_text(text, is_credential),
        _ => {}
    }
}

/// How a string of an action is searched for credentials. The flag says that its name suggests one.
#[derive(Clone, Copy)]
enum Content {
    Url,
    Text(bool),
    Json(bool),
}

impl Content {
    /// The string with its credentials masked, if it has any.
    fn masked(self, text: &str) -> Option<String> {
        let masked = match self {
            Self::Url => match hidden_url(text).as_deref().and_then(|url| url.split_once('@')) {
                Some((user, rest)) => format!("{user}@{}", hide_words(rest)),
                None => hide_words(text),
            },
            Self::Text(is_credential) => hide_text(text, is_credential),
            Self::Json(is_credential) => {
                // JSON with a number that is out of range cannot be searched.
                let mut value = serde_json::from_str(text).unwrap_or_else(|_| Value::from(HIDDEN));
                hide_value(&mut value, is_credential);
                value.to_string()
            }
        };
        (masked != self.canonical(text)).then_some(masked)
    }

    /// A client may send JSON back in another spelling.
    fn canonical(self, text: &str) -> String {
        match self {
            Self::Json(_) if let Ok(value) = serde_json::from_str::<Value>(text) => value.to_string(),
            _ => text.to_owned(),
        }
    }
}

/// Receives a string with its place. That of an argument has the option before it, but no position.
type Visitor<'a> = &'a mut dyn FnMut(&str, Content, &mut String);

/// Visits every string of an action and of its steps that can hold a credential.
fn visit(action: &mut Action, place: &str, visitor: Visitor<'_>) {
    let mut field =
        |name: &str, content: Content, text: &mut String| visitor(&format!("{place}/{name}"), content, text);
    action.change_extension(|extension| {
        extension
            .script
            .iter_mut()
            .for_each(|script| field("script", Content::Text(false), &mut script.text));
    });
    match action {
        Action::Http(call) => {
            field("url", Content::Url, &mut call.url);
            call.body.iter_mut().for_each(|body| field("body", Content::Json(false), body));
            visit_named("headers", &mut call.headers, Content::Text, &mut field);
        }
        Action::Process(program) => {
            visit_arguments("args", &mut program.args, &mut field);
            program.stdin.iter_mut().for_each(|stdin| field("stdin", Content::Text(false), stdin));
            visit_named("env", &mut program.env, Content::Text, &mut field);
        }
        Action::Container(container, _) => {
            visit_arguments("entrypoint", &mut container.entrypoint, &mut field);
            visit_arguments("command", &mut container.command, &mut field);
            visit_named("env", &mut container.env, Content::Text, &mut field);
            if let Some(template) = container.kubernetes.as_mut().and_then(|job| job.template.as_mut()) {
                field("kubernetes/template", Content::Json(false), template);
            }
        }
        Action::Queue { payload, .. } => {
            payload.iter_mut().for_each(|it| field("payload", Content::Json(false), it))
        }
        Action::Builtin { parameters, .. } => {
            parameters.iter_mut().for_each(|it| field("parameters", Content::Json(false), it))
        }
        Action::Workflow { steps, .. } => {
            for step in steps {
                let within = |part: &str| format!("steps/{}/{part}", step.name);
                visit_named(&within("if"), &mut step.condition, Content::Json, &mut field);
                let axes = step.matrix.iter_mut().filter_map(|(name, axis)| match axis {
                    Axis::Values(values) => Some((name, values)),
                    Axis::From(_) => None,
                });
                visit_named(&within("matrix"), axes, Content::Json, &mut field);
                step.extension.change(|extension| {
                    for (index, values) in extension.exclude.iter_mut().enumerate() {
                        visit_named(&within(&format!("exclude/{index}")), values, Content::Json, &mut field);
                    }
                });
                match &mut step.work {
                    StepWork::Action(action) => visit(action, &within("action"), &mut field),
                    StepWork::Call(call, _) => visit_named(
                        &within("call/parameters"),
                        &mut call.parameters,
                        Content::Json,
                        &mut field,
                    ),
                    StepWork::Approval(_) => {}
                }
            }
        }
    }
}

fn visit_named<'a>(
    field: &str,
    values: impl IntoIterator<Item = (&'a String, &'a mut String)>,
    content: fn(bool) -> Content,
    visitor: Visitor<'_>,
) {
    for (name, value) in values {
        visitor(&format!("{field}/{}", escaped(name)), content(is_credential_name(name)), value);
    }
}

fn visit_arguments(field: &str, arguments: &mut [String], visitor: Visitor<'_>) {
    let mut option: Option<String> = None;
    for argument in arguments {
        let next = precedes_credential(argument).then(|| format!("{field} ({argument})"));
        visitor(option.as_deref().unwrap_or(field), Content::Text(option.is_some()), argument);
        option = next;
    }
}

/// Masks the plaintext credentials of an action and of its steps.
pub(crate) fn conceal(action: &mut Action) {
    visit(action, "", &mut |_, content, text| {
        if let Some(masked) = content.masked(text) {
            *text = masked;
        }
    });
}

/// Like `conceal`, for an action in an event's JSON.
pub fn conceal_json(action: &mut Value) {
    for (name, value) in action.as_object_mut().into_iter().flatten() {
        match (name.as_str(), value) {
            ("url", Value::String(url)) => *url = Content::Url.masked(url).unwrap_or_else(|| url.clone()),
            ("steps", Value::Object(steps)) => steps.values_mut().for_each(conceal_json),
            ("action", action) => conceal_json(action),
            (_, value) => conceal_value(value),
        }
    }
}

/// Like [`conceal_json`], for a whole definition.
pub fn conceal_definition_json(definition: &mut Value) {
    definition.get_mut("action").into_iter().for_each(conceal_json);
    definition.get_mut("env").into_iter().for_each(conceal_value);
}

/// Masks the values of fields, options and assignments whose names suggest a credential, in any document.
pub fn conceal_value(document: &mut Value) {
    hide_value(document, false);
}

/// Restores masked strings that a client sent back unchanged, from the stored action. Steps are matched by name.
pub(crate) fn restore(action: &mut Action, present: &Action) {
    let mut stored: BTreeMap<(String, String), VecDeque<String>> = BTreeMap::new();
    visit(&mut present.clone(), "", &mut |place, content, text| {
        // A header or variable may have been masked when it was exported, and refer to a secret by now.
        let is_named = place.contains("/headers/") || place.contains("/env/");
        for masked in content.masked(text).into_iter().chain(is_named.then(|| HIDDEN.into())) {
            stored.entry((place.to_owned(), masked)).or_default().push_back(text.clone());
        }
        // Earlier releases masked only the password.
        if let Content::Url = content
            && let Some(masked) = hidden_url(text)
        {
            stored.insert((place.to_owned(), masked), [text.clone()].into());
        }
    });

    visit(action, "", &mut |place, content, text| {
        if text.contains(HIDDEN)
            && let Some(original) =
                stored.get_mut(&(place.to_owned(), content.canonical(text))).and_then(VecDeque::pop_front)
        {
            *text = original;
        }
    });
}

/// Returns a warning for each plaintext credential in a header, variable or URL, for each mask that was saved, and
/// for a secret in a payload.
#[must_use]
pub fn plaintext_warnings(action: &Action) -> Vec<String> {
    let mut warnings: Vec<String> =
        placed_actions(action).flat_map(|(place, action)| plaintext_warnings_at(&place, action)).collect();

    visit(&mut action.clone(), "/action", &mut |place, content, text| {
        // Asterisks are a mask only where other text would be masked.
        const PROBE: &str = "mask-probe";
        let masks = text.matches(HIDDEN).count();
        if masks > 0
            && content
                .masked(&text.replace(HIDDEN, PROBE))
                .is_some_and(|it| it.matches(PROBE).count() < masks)
        {
            warnings.push(format!("{place}: `{HIDDEN}` was saved in place of a credential; write the value, or {{{{secrets.NAME}}}}"));
        }
    });
    warnings
}

fn plaintext_warnings_at(place: &str, action: &Action) -> Vec<String> {
    let advice = |pointer: String| {
        format!(
            "{pointer}: this value is stored in plain text, in the task and in its events; store it \
             encrypted with `escapement secret put NAME` and refer to it as {{{{secrets.NAME}}}}"
        )
    };
    let url = match action {
        Action::Http(call) if hidden_url(&call.url).is_some() => Some(advice(format!("{place}/url"))),
        _ => None,
    };
    let named = named_values(action).into_iter().flat_map(|(part, values, is_secret)| {
        let secret = values.iter().filter(move |(name, value)| is_secret(name) && is_plaintext(value));
        // A misspelt reference has its own warning.
        let secret = secret.filter(|(_, value)| !value.starts_with("{{secrets."));
        secret.map(move |(name, _)| advice(format!("{place}/{part}/{}", escaped(name))))
    });
    let has_reference =
        matches!(action, Action::Queue { payload: Some(payload), .. } if !references(payload).is_empty());
    let payload = has_reference.then(|| {
        format!("{place}/payload: external workers receive this unchanged: secrets are only substituted in http, process and container actions")
    });
    url.into_iter().chain(named).chain(payload).collect()
}

/// The strings of an action and of its steps that may refer to secrets, each with its JSON Pointer.
pub(crate) fn texts(action: &Action) -> Vec<(String, &str)> {
    let mut texts: Vec<_> =
        placed_actions(action).flat_map(|(place, action)| texts_at(&place, action)).collect();
    let token = action.leaves().find_map(|leaf| leaf.workspace()?.token.as_deref());
    texts.extend(token.map(|token| ("/workspace/token".to_owned(), token)));
    texts
}

fn texts_at<'a>(place: &str, action: &'a Action) -> Vec<(String, &'a str)> {
    let mut texts = Vec::new();
    match action {
        Action::Http(call) => {
            texts.push((format!("{place}/url"), call.url.as_str()));
            texts.extend(call.body.as_deref().map(|body| (format!("{place}/body"), body)));
        }
        Action::Process(program) => {
            let args = program.args.iter().enumerate();
            texts.extend(args.map(|(at, text)| (format!("{place}/args/{at}"), text.as_str())));
            texts.extend(program.stdin.as_deref().map(|stdin| (format!("{place}/stdin"), stdin)));
        }
        Action::Container(container, _) => {
            for (field, words) in [("entrypoint", &container.entrypoint), ("command", &container.command)] {
                let words = words.iter().enumerate();
                texts.extend(words.map(|(at, text)| (format!("{place}/{field}/{at}"), text.as_str())));
            }
        }
        Action::Queue { .. } | Action::Builtin { .. } | Action::Workflow { .. } => {}
    }
    if let Some((part, values, _)) = named_values(action) {
        let place = |name: &str| format!("{place}/{part}/{}", escaped(name));
        texts.extend(values.iter().map(|(name, value)| (place(name), value.as_str())));
    }
    texts
}

#[cfg(test)]
mod tests {
    use escapement_domain::task::action::{HttpAction, ProcessAction};

    use super::*;

    fn call(url: &str, headers: &[(&str, &str)]) -> Action {
        let headers = headers.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let method = "GET".into();
        let body = None;
        let completion = Default::default();
        Action::Http(HttpAction { junit: false, method, url: url.into(), headers, body, completion })
    }

    #[test]
    fn a_masked_value_that_is_sent_back_is_restored() {
        let written = call(
            "https://u:pw@h/x",
            &[("X-Api-Key", "k"), ("authorization", "Bearer {{secrets.t}}"), ("X-A", "a")],
        );
        let mut seen = written.clone();
        conceal(&mut seen);
        let expected = [("X-Api-Key", "***"), ("authorization", "Bearer {{secrets.t}}"), ("X-A", "a")];
        assert_eq!(seen, call("https://u:***@h/x", &expected));
        restore(&mut seen, &written);
        assert_eq!(seen, written);
        let reported = plaintext_warnings(&written);
        assert_eq!(reported.len(), 2, "{reported:?}");
        assert!(
            reported[1].starts_with("/action/headers/X-Api-Key: ")
                && reported[1].contains("{{secrets.NAME}}")
        );
        assert_eq!(plaintext_warnings(&call("https://u:{{secrets.p}}@h/", &[])), [""; 0]);
    }

    #[test]
    fn sensitive_variables_are_recognised_by_suffix() {
        let mut program = ProcessAction::new("/usr/bin/env");
        for (name, value) in [("PGPASSWORD", "x"), ("ci_token", "y"), ("TOKENS", "z"), ("API_KEY", "")] {
            program.env.insert(name.into(), value.into());
        }
        let mut action = Action::Process(program);
        conceal(&mut action);
        let Action::Process(ProcessAction { env, .. }) = action else { panic!("a program") };
        assert_eq!(env.values().collect::<Vec<_>>(), ["", "***", "z", "***"]);
    }

    #[test]
    fn masked_arguments_are_restored_after_a_move_and_reported_after_an_edit() {
        let program = |args: &[&str]| {
            let args = args.iter().map(|&argument| argument.into()).collect();
            Action::Process(ProcessAction { args, ..ProcessAction::new("/bin/sh") })
        };
        let stored = program(&["--token", "a", "--password", "b", "TOKEN=c run"]);
        let mut sent = program(&["*** hi", "--password", "***", "--token", "***", "TOKEN=*** walk"]);
        restore(&mut sent, &stored);
        assert_eq!(sent, program(&["*** hi", "--password", "b", "--token", "a", "TOKEN=*** walk"]));
        assert_eq!(plaintext_warnings(&sent).len(), 1);
    }

    #[test]
    fn paths_and_references_are_no_credentials() {
        for text in
            ["https://h:8/@scope/name", "https://h/a@b", "--token={{secrets.t}}", "{{parameters.token}}"]
        {
            assert_eq!(hide_words(text), text);
        }
        assert_eq!(hide_words("postgres://u:a/b@db/app"), "postgres://***@db/app");
    }

    #[test]
    fn credentials_are_masked_in_events_too() {
        let mut reported =
            serde_json::json!({ "url": "https://u:pw@h/", "headers": { "Cookie": "c", "Accept": "*/*" } });
        conceal_json(&mut reported);
        let expected =
            serde_json::json!({ "url": "https://u:***@h/", "headers": { "Cookie": "***", "Accept": "*/*" } });
        assert_eq!(reported, expected);
    }
}
