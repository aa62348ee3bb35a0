//! Masks plaintext credentials in definitions from callers who may not change the task, and advises authors
//! to use secrets.
//!
//! Credentials are recognised by header and variable names. Does not contain: credentials in bodies and
//! arguments, which cannot be distinguished from other text.

use std::collections::BTreeMap;

use escapement_documents::tasks::placed_actions;
use escapement_domain::task::action::{Action, HttpAction};
use escapement_domain::workflow::StepWork;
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

fn named_values_of(action: &mut Action) -> Option<&mut BTreeMap<String, String>> {
    match action {
        Action::Http(call) => Some(&mut call.headers),
        Action::Process(program) => Some(&mut program.env),
        Action::Container(container, _) => Some(&mut container.env),
        Action::Queue { .. } | Action::Builtin { .. } | Action::Workflow { .. } => None,
    }
}

/// Whether a value is plaintext. A reference to a secret is not.
fn is_plaintext(value: &str) -> bool {
    !value.is_empty() && value != HIDDEN && references(value).is_empty()
}

/// The action's URL with its password masked, if it has a plaintext one.
fn hidden_url(call: &HttpAction) -> Option<String> {
    let mut url = Url::parse(&call.url).ok().filter(|url| url.password().is_some())?;
    // Braces are percent-encoded in a parsed password.
    let password = url.password()?.replace("%7B", "{").replace("%7D", "}");
    is_plaintext(&password).then(|| url.set_password(Some(HIDDEN)).ok().map(|()| url.to_string()))?
}

/// The actions of a workflow's steps, with the steps' names; none for other actions.
fn step_actions(action: &mut Action) -> impl Iterator<Item = (&str, &mut Action)> {
    let steps = match action {
        Action::Workflow { steps, .. } => steps.as_mut_slice(),
        _ => &mut [],
    };
    steps.iter_mut().filter_map(|step| match &mut step.work {
        StepWork::Action(action) => Some((step.name.as_str(), action)),
        StepWork::Approval(_) | StepWork::Call(..) => None,
    })
}

/// Masks the plaintext credentials of an action and of its steps.
pub(crate) fn conceal(action: &mut Action) {
    step_actions(action).for_each(|(_, action)| conceal(action));
    if let Action::Http(call) = action
        && let Some(hidden) = hidden_url(call)
    {
        call.url = hidden;
    }
    let Some((_, values, is_secret)) = named_values(action) else { return };
    let secret = |(name, value): &(&String, &String)| is_secret(name) && is_plaintext(value);
    let names: Vec<String> = values.iter().filter(secret).map(|(name, _)| name.clone()).collect();
    let Some(values) = named_values_of(action) else { return };
    for name in names {
        values.insert(name, HIDDEN.into());
    }
}

/// Like `conceal`, for an action in an event's JSON.
pub fn conceal_json(action: &mut Value) {
    let steps = action.get_mut("steps").and_then(Value::as_object_mut).into_iter().flatten();
    steps.filter_map(|(_, step)| step.get_mut("action")).for_each(conceal_json);
    for (part, is_secret) in [("headers", is_secret_header as fn(&str) -> bool), ("env", is_secret_variable)]
    {
        let Some(values) = action.get_mut(part).and_then(Value::as_object_mut) else { continue };
        for (name, value) in values {
            if is_secret(name) && value.as_str().is_some_and(is_plaintext) {
                *value = HIDDEN.into();
            }
        }
    }
    let url = action.get("url").and_then(Value::as_str).map(str::to_owned);
    let call = url.map(|url| HttpAction {
        method: String::new(),
        url,
        headers: BTreeMap::new(),
        body: None,
        completion: Default::default(),
        junit: false,
    });
    if let Some(hidden) = call.as_ref().and_then(hidden_url) {
        action["url"] = hidden.into();
    }
}

/// Restores masked values that a client sent back, from the stored action. Steps are matched by name.
pub(crate) fn restore(action: &mut Action, present: &Action) {
    for (name, action) in step_actions(action) {
        let before = present.steps().iter().find(|step| step.name == name);
        if let Some(before) = before.and_then(|step| step.action()) {
            restore(action, before);
        }
    }
    if let (Action::Http(call), Action::Http(before)) = (&mut *action, present)
        && hidden_url(before).as_ref() == Some(&call.url)
    {
        call.url.clone_from(&before.url);
    }
    let Some((_, before, _)) = named_values(present) else { return };
    let before = before.clone();
    for (name, value) in named_values_of(action).into_iter().flatten().filter(|(_, value)| *value == HIDDEN) {
        if let Some(stored) = before.get(name) {
            value.clone_from(stored);
        }
    }
}

/// Returns a warning for each plaintext credential in an action and in its steps.
pub(crate) fn plaintext_warnings(action: &Action) -> Vec<String> {
    placed_actions(action).flat_map(|(place, action)| plaintext_warnings_at(&place, action)).collect()
}

fn plaintext_warnings_at(place: &str, action: &Action) -> Vec<String> {
    let advice = |pointer: String| {
        format!(
            "{pointer}: this value is stored in plain text, in the task and in its events; store it \
             encrypted with `escapement secret put NAME` and refer to it as {{{{secrets.NAME}}}}"
        )
    };
    let url = match action {
        Action::Http(call) if hidden_url(call).is_some() => Some(advice(format!("{place}/url"))),
        _ => None,
    };
    let named = named_values(action).into_iter().flat_map(|(part, values, is_secret)| {
        let secret = values.iter().filter(move |(name, value)| is_secret(name) && is_plaintext(value));
        secret.map(move |(name, _)| advice(format!("{place}/{part}/{}", escaped(name))))
    });
    url.into_iter().chain(named).collect()
}

/// The strings of an action and of its steps that may refer to secrets, each with its JSON Pointer.
pub(crate) fn texts(action: &Action) -> Vec<(String, &str)> {
    placed_actions(action).flat_map(|(place, action)| texts_at(&place, action)).collect()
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
    use escapement_domain::task::action::ProcessAction;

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
    fn credentials_are_masked_in_events_too() {
        let mut reported =
            serde_json::json!({ "url": "https://u:pw@h/", "headers": { "Cookie": "c", "Accept": "*/*" } });
        conceal_json(&mut reported);
        let expected =
            serde_json::json!({ "url": "https://u:***@h/", "headers": { "Cookie": "***", "Accept": "*/*" } });
        assert_eq!(reported, expected);
    }
}
