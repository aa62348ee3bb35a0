//! Masks plaintext credentials in definitions from callers who may not change the task, and advises authors
//! to use secrets.
//!
//! Credentials are recognised by the names of headers, variables, fields and options, and in URLs. The API and the
//! differences that the command line prints use the same rules. The [walk](escapement_domain::task::texts) decides which
//! texts are searched.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use escapement_documents::tasks::definition_json;
use escapement_domain::braces;
use escapement_domain::event::Event;
use escapement_domain::record::Hash;
use escapement_domain::task::action::Action;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::parameter_kinds::ParameterKind;
use escapement_domain::task::texts::{Content, References, Slot, Text, WORKSPACE, repository_user};
use escapement_domain::template::value_references;
pub use escapement_security::credentials::is_credential_name;
use escapement_security::credentials::{is_secret_header, is_secret_variable};
use escapement_security::references;
use reqwest::Url;
use serde_json::Value;

/// The mask shown in place of a value.
const HIDDEN: &str = "***";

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
        Some((scheme, (user, rest))) if !braces::end(user) && !is_path(user) => {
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
            _ if word.is_empty() || braces::occur_in(word) || precedes_credential(word) => {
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

fn hide_url(url: &str) -> String {
    match hidden_url(url).as_deref().and_then(|url| url.split_once('@')) {
        Some((user, rest)) => format!("{user}@{}", hide_words(rest)),
        None => hide_words(url),
    }
}

/// A repository's path has no query, so whatever one holds can only be a credential.
fn hide_repository(url: &str) -> String {
    let shown = url.split_once('?').map_or_else(|| url.to_owned(), |(path, _)| format!("{path}?{HIDDEN}"));
    match repository_user(url) {
        Some((user, _)) => shown.replacen(&format!("//{user}@"), &format!("//{HIDDEN}@"), 1),
        None => shown,
    }
}

fn hide_text(text: &str, is_credential: bool) -> String {
    let is_template = braces::opened(text).is_some()
        && braces::find(text).next().is_some_and(|it| it.range.end == text.len());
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

/// A text of a definition, with what its surroundings say about it.
struct Searched<'a> {
    text: Text<'a>,
    /// The option before an argument, if that suggests a credential.
    option: Option<String>,
}

impl Searched<'_> {
    /// Its pointer. That of an argument has the option before it, but no position.
    fn place(&self) -> String {
        let Text { owner, field, slot, .. } = self.text;
        match (slot, &self.option) {
            (Slot::Item(_), Some(option)) => format!("{owner}/{field} ({option})"),
            (Slot::Item(_), None) => format!("{owner}/{field}"),
            (Slot::Whole | Slot::Entry(_), _) => self.text.pointer(),
        }
    }

    /// A value in this place with its credentials masked, if it has any.
    fn masked(&self, value: &str) -> Option<String> {
        let is_credential =
            self.option.is_some() || matches!(self.text.slot, Slot::Entry(name) if is_credential_name(name));
        let masked = match self.text.content {
            Content::Public => return None,
            Content::Url => hide_url(value),
            Content::Repository => hide_repository(value),
            Content::Words => hide_text(value, is_credential),
            Content::Json => {
                // JSON with a number that is out of range cannot be searched.
                let mut value = serde_json::from_str(value).unwrap_or_else(|_| Value::from(HIDDEN));
                hide_value(&mut value, is_credential);
                value.to_string()
            }
        };
        (masked != self.canonical(value)).then_some(masked)
    }

    /// A client may send JSON back in another spelling.
    fn canonical(&self, value: &str) -> String {
        match self.text.content {
            Content::Json if let Ok(value) = serde_json::from_str::<Value>(value) => value.to_string(),
            _ => value.to_owned(),
        }
    }
}

/// A visitor of the texts that can hold a credential.
fn searching(mut visit: impl FnMut(Searched<'_>)) -> impl FnMut(Text<'_>) {
    let mut next_option = None;
    move |text| {
        let option = next_option.take().filter(|_| matches!(text.slot, Slot::Item(1..)));
        if matches!(text.slot, Slot::Item(_)) && precedes_credential(text.value) {
            next_option = Some(text.value.clone());
        }
        if text.content != Content::Public {
            visit(Searched { text, option });
        }
    }
}

/// Masks the plaintext credentials of a definition.
#[doc(hidden)]
pub fn conceal(definition: &mut Definition) {
    Concealed::take_from(definition);
}

/// The credentials that [`conceal`] masks in a definition. It can only be compared.
#[derive(Clone, Default)]
pub struct Concealed(BTreeMap<String, (String, Hash)>);

impl std::fmt::Debug for Concealed {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_list().entries(self.0.keys()).finish()
    }
}

impl Concealed {
    /// Masks the credentials of a definition, and keeps each masked text with the digest of the original.
    pub(super) fn take_from(definition: &mut Definition) -> Self {
        let mut texts = BTreeMap::new();
        definition.visit_texts(&mut searching(|found| {
            if let Some(masked) = found.masked(found.text.value) {
                texts.insert(found.text.pointer(), (masked.clone(), Hash::of(found.text.value.as_bytes())));
                *found.text.value = masked;
            }
        }));
        Self(texts)
    }

    /// The pointers of the texts that look the same in both definitions, although they differ.
    pub fn changed_since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter_map(|(pointer, (masked, digest))| {
            let (masked_before, digest_before) = earlier.0.get(pointer)?;
            (masked == masked_before && digest != digest_before).then_some(pointer.as_str())
        })
    }
}

/// Masks the definition in the JSON data of an event.
#[doc(hidden)]
pub fn conceal_event(event: &Event, data: &mut Value) {
    let Some(shown) = data.get_mut("definition") else { return };
    match event {
        Event::TaskCreated { definition, .. } | Event::TaskUpdated { definition, .. }
            if let Ok(mut definition) = definition.open_definition() =>
        {
            conceal(&mut definition);
            *shown = definition_json(&definition);
        }
        _ => conceal_definition_json(shown),
    }
}

/// Masks the credentials in every field of an action's JSON.
pub fn conceal_json(action: &mut Value) {
    for (name, value) in action.as_object_mut().into_iter().flatten() {
        match (name.as_str(), value) {
            ("url", Value::String(url)) => *url = hide_url(url),
            ("steps", Value::Object(steps)) => steps.values_mut().for_each(conceal_json),
            ("action", action) => conceal_json(action),
            (_, value) => conceal_value(value),
        }
    }
}

/// Like [`conceal_json`], for a whole definition.
pub fn conceal_definition_json(definition: &mut Value) {
    conceal_json(definition);
}

/// Masks the values of fields, options and assignments whose names suggest a credential, in any document.
pub fn conceal_value(document: &mut Value) {
    hide_value(document, false);
}

/// Restores masked strings that a client sent back unchanged, from the stored definition. Steps are matched by name.
pub(crate) fn restore(definition: &mut Definition, present: &Definition) {
    let mut stored: BTreeMap<(String, String), VecDeque<String>> = BTreeMap::new();
    present.clone().visit_texts(&mut searching(|found| {
        let value = &*found.text.value;
        // A header or variable may have been masked when it was exported, and refer to a secret by now.
        for masked in found.masked(value).into_iter().chain(is_named(&found.text).then(|| HIDDEN.into())) {
            stored.entry((found.place(), masked)).or_default().push_back(value.clone());
        }
        // Earlier releases masked only the password.
        if found.text.content == Content::Url
            && let Some(masked) = hidden_url(value)
        {
            stored.insert((found.place(), masked), [value.clone()].into());
        }
    }));

    definition.visit_texts(&mut searching(|found| {
        if found.text.value.contains(HIDDEN)
            && let Some(originals) = stored.get_mut(&(found.place(), found.canonical(found.text.value)))
        {
            // A new step gets a copy of the workspace too.
            let original = if found.text.owner == WORKSPACE {
                originals.front().cloned()
            } else {
                originals.pop_front()
            };
            if let Some(original) = original {
                *found.text.value = original;
            }
        }
    }));
}

/// Whether a text is the value of a header or a variable.
fn is_named(text: &Text<'_>) -> bool {
    text.content == Content::Words && matches!(text.slot, Slot::Entry(_))
}

/// Returns a warning for each plaintext credential in a header, variable or URL, for each mask that was saved, and
/// for a secret in a payload.
#[must_use]
pub fn plaintext_warnings(action: &Action) -> Vec<String> {
    warnings_with_secrets(action, &[])
}

/// As [`plaintext_warnings`], but a secret parameter counts as a secret.
#[doc(hidden)]
#[must_use]
pub fn plaintext_warnings_of(definition: &Definition) -> Vec<String> {
    warnings_with_secrets(
        &definition.action,
        &Vec::from_iter(ParameterKind::Secret.names(&definition.parameters)),
    )
}

fn warnings_with_secrets(action: &Action, parameters: &[&String]) -> Vec<String> {
    let is_secret =
        |path: &[&str]| matches!(path, ["parameters", name] if parameters.iter().any(|it| it == name));
    let has_secret = |text: &str| {
        value_references(text).iter().any(|(_, it)| it.path().is_some_and(|path| is_secret(&path)))
    };
    let has_git_token = action.leaves().any(|leaf| leaf.workspace().is_some_and(|it| it.token.is_some()));
    let has_inputs = action.leaves().any(|leaf| leaf.extension().uses.is_some());
    let mut warnings = Vec::new();
    let mut of_workspace = BTreeSet::new();
    action.clone().visit_texts(
        "/action",
        &mut searching(|found| {
            let plaintext = plaintext_warning(&found.text, has_git_token, has_inputs)
                .filter(|_| !has_secret(found.text.value));
            for warning in plaintext.into_iter().chain(mask_warning(&found)) {
                if found.text.owner != WORKSPACE || of_workspace.insert(warning.clone()) {
                    warnings.push(warning);
                }
            }
        }),
    );
    warnings
}

fn plaintext_warning(text: &Text<'_>, has_git_token: bool, has_inputs: bool) -> Option<String> {
    const ADVICE: &str = "this value is stored in plain text, in the task and in its events; store it encrypted with \
                          `escapement secret put NAME` and refer to it as {{secrets.NAME}}";
    let value = text.value.as_str();
    let detail = match (text.content, text.slot) {
        (Content::Url, _) if hidden_url(value).is_some() => ADVICE,
        (Content::Repository, _)
            if !has_git_token && repository_user(value).is_some_and(|(user, _)| user != HIDDEN) =>
        {
            "the user in this URL is stored in plain text, in the task, in its events and in each checkout; if it is a \
             token, store it encrypted with `escapement secret put NAME` and write `token: \"{{secrets.NAME}}\"`"
        }
        (Content::Words, Slot::Entry(name))
            if has_inputs && name.starts_with("INPUT_") && hidden_url(value).is_some() =>
        {
            ADVICE
        }
        // A misspelt reference has its own warning.
        (Content::Words, Slot::Entry(name))
            if is_plaintext(value)
                && !braces::opened(value).is_some_and(|rest| rest.starts_with("secrets.")) =>
        {
            let is_secret = if text.field == "headers" { is_secret_header } else { is_secret_variable };
            is_secret(name).then_some(ADVICE)?
        }
        _ if text.field == "payload" && !references(value).is_empty() => {
            "external workers receive this unchanged: secrets are only substituted in http, process and container actions"
        }
        _ => return None,
    };
    Some(format!("{}: {detail}", text.pointer()))
}

fn mask_warning(found: &Searched<'_>) -> Option<String> {
    // Asterisks are a mask only where other text would be masked.
    const PROBE: &str = "mask-probe";
    let value = &*found.text.value;
    let masks = Some(value.matches(HIDDEN).count()).filter(|masks| *masks > 0)?;
    let masked = found.masked(&value.replace(HIDDEN, PROBE))?;
    (masked.matches(PROBE).count() < masks).then(|| {
        let place = found.place();
        format!(
            "{place}: `{HIDDEN}` was saved in place of a credential; write the value, or {{{{secrets.NAME}}}}"
        )
    })
}

/// The strings of an action and of its steps that get secrets or ID tokens, each with its JSON Pointer.
#[doc(hidden)]
#[must_use]
pub fn texts_with_secrets(action: &Action) -> Vec<(String, String)> {
    let mut texts = Vec::new();
    let mut of_workspace = BTreeSet::new();
    action.clone().visit_texts("/action", &mut |text| {
        if text.references == References::Secrets
            && braces::occur_in(text.value)
            && (text.owner != WORKSPACE || of_workspace.insert(text.value.clone()))
        {
            texts.push((text.pointer(), std::mem::take(text.value)));
        }
    });
    texts
}

#[cfg(test)]
mod tests {
    use escapement_domain::task::action::{HttpAction, ProcessAction};
    use escapement_domain::task::trigger::Trigger;
    use escapement_domain::workflow::{Step, StepWork};

    use super::*;

    fn task(action: Action) -> Definition {
        Definition::new("t", Trigger::Manual, action)
    }

    fn concealed(action: Action) -> Action {
        let mut definition = task(action);
        conceal(&mut definition);
        definition.action
    }

    fn restored(sent: Action, stored: &Action) -> Action {
        let mut definition = task(sent);
        restore(&mut definition, &task(stored.clone()));
        definition.action
    }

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
        let seen = concealed(written.clone());
        let expected = [("X-Api-Key", "***"), ("authorization", "Bearer {{secrets.t}}"), ("X-A", "a")];
        assert_eq!(seen, call("https://u:***@h/x", &expected));
        assert_eq!(restored(seen, &written), written);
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
        let action = concealed(Action::Process(program));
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
        let sent = program(&["*** hi", "--password", "***", "--token", "***", "TOKEN=*** walk"]);
        let sent = restored(sent, &stored);
        assert_eq!(sent, program(&["*** hi", "--password", "b", "--token", "a", "TOKEN=*** walk"]));
        assert_eq!(plaintext_warnings(&sent).len(), 1);
    }

    #[test]
    fn the_user_of_a_repository_is_masked_reported_once_and_restored_in_a_new_step() {
        let workflow = |url: &str, names: &[&str]| {
            let mut action = Action::Process(ProcessAction::new("/bin/true"));
            action.change_extension(|it| it.workspace.get_or_insert_default().git = Some(url.into()));
            let steps = names.iter().map(|name| Step::new(*name, StepWork::Action(action.clone())));
            Action::Workflow { steps: steps.collect(), since: escapement_domain::codec::Since }
        };
        let url = "https://tok3n@h/{{parameters.a}}@b";
        let masked = "https://***@h/{{parameters.a}}@b";
        let stored = workflow(url, &["a", "b"]);
        assert_eq!(concealed(stored.clone()), workflow(masked, &["a", "b"]));
        assert!(
            matches!(&plaintext_warnings(&stored)[..], [it] if it.starts_with("/workspace/git: the user"))
        );
        assert_eq!(restored(workflow(masked, &["a", "b", "c"]), &stored), workflow(url, &["a", "b", "c"]));

        let diverted = workflow("https://***@other/r", &["a", "b"]);
        assert_eq!(restored(diverted.clone(), &stored), diverted);
        assert!(
            matches!(&plaintext_warnings(&diverted)[..], [it] if it.contains("in place of a credential"))
        );
        for url in ["ssh://git@h/r", "git@h:r", "https://h/@scope/r"] {
            assert_eq!(concealed(workflow(url, &["a"])), workflow(url, &["a"]));
        }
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
