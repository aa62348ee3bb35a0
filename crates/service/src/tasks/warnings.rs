//! The warnings about a definition. Every way of saving, `check` and `try` take them from [`definition_warnings`].

use escapement_documents::tasks::{Lint, Warning, date_warnings, named_warnings, zone_warning};
use escapement_domain::identifier::TaskId;
use escapement_domain::schedule::FindCalendar;
use escapement_domain::task::definition::Definition;
use escapement_domain::timestamp::Timestamp;
use escapement_executor::ProcessRules;
use escapement_security::secrets_named;

use super::hosts::host_warnings;
use super::redaction::{plaintext_warnings_of, texts_with_secrets};
use super::{TaskService, removed_occurrences};
use crate::caller::Caller;
use crate::dates::PlannedTasks;

/// Warnings about missing secrets per task. Each repeats the name of its header or variable, which may be
/// long.
const MISSING_SECRET_WARNINGS_MAX: usize = 20;

/// The warnings about a definition among the tasks and calendars of its files or its cluster. `node` has the tenant
/// and the rules of the node that saves it.
pub fn definition_warnings(
    definition: &Definition,
    node: Option<(&str, &ProcessRules)>,
    find_task: &dyn Fn(TaskId) -> Option<Definition>,
    find_calendar: FindCalendar<'_>,
    now: Timestamp,
) -> Vec<Warning> {
    let found = [
        named_warnings(definition, node),
        Lint::PlainCredential.each(plaintext_warnings_of(definition)),
        Lint::TimeZone.each(zone_warning(definition, find_task)),
        Lint::Join.each(date_warnings(definition, find_task, now)),
        Lint::Calendar.each(removed_occurrences::warning(definition, find_calendar, now)),
    ];
    found.concat()
}

impl TaskService<'_> {
    /// Returns warnings about a definition.
    #[must_use]
    pub fn warnings(self, caller: &Caller, definition: &Definition) -> Vec<String> {
        self.warnings_among(caller, definition, &PlannedTasks::new())
    }

    /// The same, for one of the definitions that a request writes together.
    pub(super) fn warnings_among(
        self,
        caller: &Caller,
        definition: &Definition,
        planned: &PlannedTasks<'_>,
    ) -> Vec<String> {
        let mut found = definition_warnings(
            definition,
            Some((caller.tenant(), &self.process_rules.get())),
            &|id| self.date_service().planned_definition(caller, planned, id),
            &|name| self.schedule_service().stored_calendar(caller, name),
            self.now(),
        );
        let of_hosts = self.deps.machine.read(|replica| host_warnings(caller.tenant(), definition, replica));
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
