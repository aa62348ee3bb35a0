//! Masks the literal credentials of definitions from callers who may not change the task, keeps masks from being stored, and
//! advises authors to use secrets. [One search](escapement_security::masking) finds the credentials.
//!
//! Invariant: a mask that is sent back gets its stored value, or is refused.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use escapement_base::braces;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Hash;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameter_kinds::MASK;
use escapement_domain::tasks::texts::{Content, References, Slot, Text, WORKSPACE};
use escapement_formats::json::ValidationError;
pub use escapement_security::credentials::is_credential_name;
use escapement_security::masking::{Searched, mask_document, visit_searched};
use escapement_security::references;
use escapement_task_files::tasks::definition_json;
use reqwest::Url;
use serde_json::Value;

const MASK_ADVICE: &str = "`***` stands in place of a credential; write the value, or `{{secrets.NAME}}`. If you mean \
                           asterisks, write another number of them";
const PAYLOAD_ADVICE: &str = "external workers receive this unchanged: secrets are only substituted in http, process and container actions";
/// Refused masks per task. Each error repeats the name of its header or variable, which may be long.
const MASK_ERRORS_MAX: usize = 20;

/// Whether a value is plaintext. A reference to a secret is not.
fn is_plaintext(value: &str) -> bool {
    !value.is_empty() && value != MASK && references(value).is_empty()
}

/// The action's URL with its password masked, if it has a plaintext one.
fn hidden_url(url: &str) -> Option<String> {
    let mut url = Url::parse(url).ok().filter(|url| url.password().is_some())?;
    // Braces are percent-encoded in a parsed password.
    let password = url.password()?.replace("%7B", "{").replace("%7D", "}");
    is_plaintext(&password).then(|| url.set_password(Some(MASK)).ok().map(|()| url.to_string()))?
}

/// Masks the literal credentials of a definition, and returns whether it had any.
pub fn conceal(definition: &mut Definition) -> bool {
    !Concealed::take_from(definition).is_empty()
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
        visit_searched(&mut definition.action, &mut |found| {
            if let Some(masked) = found.findings().masked {
                texts.insert(found.text.pointer(), (masked.clone(), Hash::of(found.text.value.as_bytes())));
                *found.text.value = masked;
            }
        });
        Self(texts)
    }

    /// Whether nothing was masked.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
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
pub fn conceal_event(event: &Event, data: &mut Value) {
    let Some(shown) = data.get_mut("definition") else { return };
    match event {
        Event::TaskCreated { definition, .. } | Event::TaskUpdated { definition, .. }
            if let Ok(mut definition) = definition.open_definition() =>
        {
            conceal(&mut definition);
            *shown = definition_json(&definition);
        }
        _ => mask_document(shown),
    }
}

/// A client may send JSON back in another spelling.
fn canonical(text: &Text<'_>) -> String {
    match text.content {
        Content::Json if let Ok(value) = serde_json::from_str::<Value>(text.value) => value.to_string(),
        _ => text.value.clone(),
    }
}

/// Restores masked strings that a client sent back unchanged, from the stored definition. Steps are matched by name.
pub(crate) fn restore(definition: &mut Definition, present: &Definition) {
    let mut stored: BTreeMap<(String, String), VecDeque<String>> = BTreeMap::new();
    visit_searched(&mut present.action.clone(), &mut |found| {
        let value = &*found.text.value;
        // A header or variable may have been masked when it was exported, and refer to a secret by now.
        for masked in found.findings().masked.into_iter().chain(is_named(&found.text).then(|| MASK.into())) {
            stored.entry((found.place(), masked)).or_default().push_back(value.clone());
        }
        // Earlier releases masked only the password.
        if found.text.content == Content::Url
            && let Some(masked) = hidden_url(value)
        {
            stored.insert((found.place(), masked), [value.clone()].into());
        }
    });

    visit_searched(&mut definition.action, &mut |found| {
        if found.text.value.contains(MASK)
            && let Some(originals) = stored.get_mut(&(found.place(), canonical(&found.text)))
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
    });
}

fn has_mask(found: &Searched<'_>) -> bool {
    found.text.value.contains(MASK) && found.findings().has_mask
}

/// An error for each mask that a definition would store. A text that the `present` one has already is accepted.
pub(crate) fn mask_errors(
    definition: &Definition,
    present: Option<&Definition>,
    place: &str,
) -> Vec<ValidationError> {
    let masks_of = |definition: &Definition| {
        let mut masks = BTreeSet::new();
        visit_searched(&mut definition.action.clone(), &mut |found| {
            if has_mask(&found) {
                masks.insert((found.text.pointer(), canonical(&found.text)));
            }
        });
        masks
    };

    let sent = masks_of(definition);
    if sent.is_empty() {
        return Vec::new();
    }
    let stored = present.map(masks_of).unwrap_or_default();
    let added = sent.difference(&stored).take(MASK_ERRORS_MAX);
    added
        .map(|(pointer, _)| ValidationError {
            pointer: format!("{place}{pointer}"),
            detail: MASK_ADVICE.into(),
        })
        .collect()
}

/// Whether a text is the value of a header or a variable.
fn is_named(text: &Text<'_>) -> bool {
    matches!(text.content, Content::Words | Content::Credential) && matches!(text.slot, Slot::Entry(_))
}

/// Returns a warning for each text in which a credential is masked, for each mask, and for a secret in a payload.
#[must_use]
pub(crate) fn plaintext_warnings(action: &Action) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut of_workspace = BTreeSet::new();
    visit_searched(&mut action.clone(), &mut |found| {
        let text = &found.text;
        let findings = found.findings();
        let details = [
            findings.masked.map(|masked| plaintext_advice(text, &masked)),
            findings.has_mask.then(|| MASK_ADVICE.into()),
            (text.field == "payload" && !references(text.value).is_empty()).then(|| PAYLOAD_ADVICE.into()),
        ];

        for detail in details.into_iter().flatten() {
            let warning = format!("{}: {detail}", text.pointer());
            if text.owner != WORKSPACE || of_workspace.insert(warning.clone()) {
                warnings.push(warning);
            }
        }
    });
    warnings
}

fn plaintext_advice(text: &Text<'_>, masked: &str) -> String {
    const ADVICE: &str = "is stored in plain text, in the task and in its events; store it encrypted with \
                          `escapement secret put NAME` and refer to it as {{secrets.NAME}}";
    if text.content == Content::Repository {
        return "the user or the query in this URL is stored in plain text, in the task, in its events and in each \
                checkout; if it is a token, store it encrypted with `escapement secret put NAME` and write \
                `token: \"{{secrets.NAME}}\"`"
            .into();
    }
    if text.field == "script" {
        // References are not substituted in a script.
        let line = text.value.lines().zip(masked.lines()).take_while(|(a, b)| a == b).count() + 1;
        return format!("line {line}: a credential {ADVICE} in `env`");
    }
    format!("{} {ADVICE}", if masked == MASK { "this value" } else { "a credential in this value" })
}

/// The strings of an action and of its steps that get secrets or ID tokens, each with its JSON Pointer.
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
    use escapement_domain::tasks::action::{HttpAction, ProcessAction};
    use escapement_domain::tasks::script::{InterpreterSource, Script};
    use escapement_domain::workflows::{Step, StepWork};
    use escapement_schedule::trigger::Trigger;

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
        Action::Http(HttpAction {
            junit: false,
            secrets_in_artifacts: Vec::new(),
            method,
            url: url.into(),
            headers,
            body,
            completion,
        })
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
        let masks = plaintext_warnings(&sent).into_iter().filter(|it| it.ends_with(MASK_ADVICE));
        assert_eq!(masks.count(), 1);
    }

    #[test]
    fn a_warning_comes_exactly_where_something_is_masked() {
        let variable = |name: &str, value: &str| {
            let env = [(name.into(), value.into())].into();
            Action::Process(ProcessAction { env, ..ProcessAction::new("/bin/sh") })
        };
        let script = |text: &str| {
            let mut action = Action::Process(ProcessAction::new("/bin/sh"));
            action.change_setup(|it| it.script = Some(Script::new(text, InterpreterSource::Default)));
            action
        };
        for (action, is_masked) in [
            (variable("USE_TOKEN", "true"), false),
            (variable("A_TOKEN", "{{parameters.token}}"), false),
            (variable("PGPASSWORD", "postgres"), true),
            (variable("DB", "postgres://app:hunter2@db/app"), true),
            (script("export PGPASSWORD=$PW; psql"), false),
            (script("export PGPASSWORD=hunter2; psql"), true),
            (call("https://h/?token=hunter2", &[]), true),
        ] {
            assert_eq!(concealed(action.clone()) != action, is_masked, "{action:?}");
            assert_eq!(plaintext_warnings(&action).len(), usize::from(is_masked), "{action:?}");
        }
        let warnings = plaintext_warnings(&script("cd /\nTOKEN=hunter2 run"));
        assert!(warnings[0].starts_with("/action/script: line 2: "), "{warnings:?}");
    }

    #[test]
    fn the_user_of_a_repository_is_masked_reported_once_and_restored_in_a_new_step() {
        let workflow = |url: &str, names: &[&str]| {
            let mut action = Action::Process(ProcessAction::new("/bin/true"));
            action.change_setup(|it| it.workspace.get_or_insert_default().git = Some(url.into()));
            let steps = names.iter().map(|name| Step::new(*name, StepWork::Action(action.clone())));
            Action::Workflow { steps: steps.collect(), since: escapement_base::codec::Since }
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
    fn a_mask_is_refused_unless_the_task_has_it_already() {
        let masked = task(call("https://u:***@h/", &[("X-Api-Key", "***"), ("X-Banner", "*** hi ***")]));
        let pointers =
            |present| Vec::from_iter(mask_errors(&masked, present, "/0").into_iter().map(|it| it.pointer));
        assert_eq!(pointers(None), ["/0/action/headers/X-Api-Key", "/0/action/url"]);
        assert_eq!(pointers(Some(&masked)), [""; 0]);
    }
}
