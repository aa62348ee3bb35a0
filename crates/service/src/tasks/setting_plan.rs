//! Checks the caller's rights to the settings of a deployment, before the first one is written.
//!
//! Does not contain: the validation of a setting's definition. Each write checks the rights again.

use std::collections::BTreeMap;

use escapement_domain::encoding::capability::Capability;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_formats::json::{Field, ValidationErrors, request_body};
use escapement_security::Permission;
use escapement_task_files::tasks::{calendars, labels};
use utoipa::ToSchema;

use super::TaskService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::setting_rights::label_list;

request_body! {
    /// A setting that is to be written or deleted.
    #[derive(Debug, ToSchema)]
    pub struct SettingToPlan("a setting") {
        /// `calendar`, `pool`, `limit`, `notification`, `alert`, `hook` or `grant`.
        #[schema(example = "pool")]
        kind: String = required(Field::string),
        /// Its name.
        #[schema(example = "staging")]
        name: String = required(Field::string),
        /// The labels that the request to write it will have, if any.
        labels: Option<BTreeMap<String, String>> = optional(labels),
        /// For a notification: the stored calendars that it will use, which may be hidden from the caller.
        calendars: Vec<String> = optional(calendars) or Vec::new(),
    }
}

pub(super) fn settings_to_plan(
    field: &Field<'_>,
    errors: &mut ValidationErrors,
) -> Option<Vec<SettingToPlan>> {
    field.elements(errors)?.iter().map(|element| SettingToPlan::read(element, errors)).collect()
}

impl TaskService<'_> {
    /// Refuses the settings that the caller may not change, each with its JSON Pointer.
    pub(super) fn check_setting_rights(
        self,
        caller: &Caller,
        settings: &[SettingToPlan],
    ) -> Result<(), ServiceError> {
        let mut errors = ValidationErrors::default();
        for (number, setting) in settings.iter().enumerate() {
            match self.may_change_setting(caller, setting) {
                Ok(()) => {}
                Err(ServiceError::Invalid { faults }) => {
                    for error in faults {
                        errors.add(format!("/settings/{number}{}", error.pointer), error.detail);
                    }
                }
                Err(refusal) => errors.add(format!("/settings/{number}"), refusal.to_string()),
            }
        }
        if errors.is_empty() { Ok(()) } else { Err(ServiceError::Invalid { faults: errors.into_vec() }) }
    }

    fn may_change_setting(self, caller: &Caller, setting: &SettingToPlan) -> Result<(), ServiceError> {
        let SettingToPlan { kind, name, labels, calendars } = setting;
        let tenant = caller.tenant();
        let (permission, stored) = match kind.as_str() {
            "calendar" => (Permission::ManageCalendars, self.calendar_labels(tenant, name)),
            "pool" => (
                Permission::ManageLimits,
                self.pool_labels(caller, &ConcurrencyLimit::Pool(name.as_str().into())),
            ),
            "notification" => (Permission::ManageNotifications, self.notification_labels(tenant, name)),
            "limit" => return caller.may(Permission::ManageLimits),
            "alert" => return caller.may(Permission::ManageNotifications),
            "hook" => return caller.may(Permission::ManageHooks),
            "grant" => return caller.may(Permission::ManageTokens),
            _ => return Err(ServiceError::invalid("/kind", "unknown kind of setting".into())),
        };

        let wanted = labels.as_ref().map(label_list);
        let what = format!("the {kind} `{name}`");
        let labels = caller.labels_for_setting(permission, &what, stored.as_deref(), wanted.as_deref())?;
        if !labels.is_empty() && !self.deps.replica.supports(Capability::LabelledSettings) {
            let detail = format!(
                "labels on a {kind} need format {}; upgrade all nodes, and remove `storage.format`",
                Capability::LabelledSettings.since()
            );
            return Err(ServiceError::invalid("/labels", detail));
        }

        let faults = self.quiet_hours_errors(tenant, &labels, calendars);
        if faults.is_empty() { Ok(()) } else { Err(ServiceError::Invalid { faults }) }
    }
}
