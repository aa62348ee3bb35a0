//! The warnings about a definition. Every way of saving, `check` and `try` take them from [`definition_warnings`].

use escapement_boxed::boxed;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_executor::ProcessRules;
use escapement_security::secrets_named;
use escapement_task_files::tasks::{Lint, Warning, named_warnings};

use super::TaskService;
use super::hosts::host_warnings;
use super::redaction::{plaintext_warnings, texts_with_secrets};
use crate::context::caller::Caller;

/// Warnings about missing secrets per task. Each repeats the name of its header or variable, which may be
/// long.
const MISSING_SECRET_WARNINGS_MAX: usize = 20;

/// The warnings about a definition. `node` has the tenant and the rules of the node that saves it.
pub fn definition_warnings(definition: &Definition, node: Option<(&str, &ProcessRules)>) -> Vec<Warning> {
    let found = [
        named_warnings(definition, node),
        Lint::PlainCredential.each(plaintext_warnings(&definition.action)),
    ];
    found.concat()
}

impl<'a> TaskService<'a> {
    /// Returns warnings about a definition.
    #[boxed('a)]
    pub async fn warnings(self, caller: &Caller, definition: &Definition) -> Vec<String> {
        let rules = self.process_rules.get();
        // These actions have no text that must be parsed.
        let mut found =
            if matches!(definition.action, Action::Http(_) | Action::Queue { .. } | Action::Builtin { .. }) {
                definition_warnings(definition, Some((caller.tenant(), &rules)))
            } else {
                let definition = definition.clone();
                let tenant = caller.tenant().to_owned();
                self.evaluate(caller, move || definition_warnings(&definition, Some((&tenant, &rules)))).await
            };
        let of_hosts = self.deps.replica.read(|state| host_warnings(caller.tenant(), definition, state));
        found.extend(Lint::Hosts.each(of_hosts));

        let most = found.len() + MISSING_SECRET_WARNINGS_MAX;
        for (pointer, text) in texts_with_secrets(&definition.action) {
            for name in secrets_named(&text) {
                if found.len() < most && self.secret_service().find_secret(caller, name).is_none() {
                    found.push(Lint::MissingSecret.warning(format!(
                        "{pointer}: there is no secret `{name}` yet; no attempt can start without it"
                    )));
                }
            }
        }
        found.iter().map(ToString::to_string).collect()
    }
}
