//! The list of API keys, and the form that issues one.

use escapement_api::middleware::limited_keys::check_names;
use escapement_api::problem::Problem;
use escapement_responses::access::ApiKey;
use escapement_security::{CustomRoles, Permission, Role};
use escapement_service::admin::access::api_keys::OwnedTasks;
use escapement_service::admin::access::input::api_key;
use serde_json::{Value, json};

use super::key_operations::CONFIRM_PATH;
use crate::context::frame::{Page, Visitor};
use crate::context::settings::form::Control::{Checkboxes, Labels, Lines, Text};
use crate::context::settings::form::{Field, Section};
use crate::context::settings::listing::{self, Cell, Row};
use crate::context::settings::{
    API_KEYS_SLUG, Setting, SettingNotice, SettingPages, SubmittedSetting, invalid, parse,
};

pub(crate) struct ApiKeys;

impl Setting for ApiKeys {
    const KIND: SettingPages = SettingPages {
        noun: "API key",
        slug: API_KEYS_SLUG,
        screen: "API keys",
        list: "/settings/api-keys",
        about: "Programs and workers authenticate with an API key. To replace its secret, rotate it. Its roles and \
                 limits cannot be changed.",
        is_credential: true,
    };

    fn sections(visitor: &Visitor) -> Vec<Section> {
        let may_grant = |role: &Role| {
            Permission::ALL.iter().all(|right| !role.has(*right) || visitor.caller.may(*right).is_ok())
        };
        let roles: Vec<Role> = custom_roles(visitor).all().into_iter().filter(may_grant).collect();
        let key = [
            Field::setting_name(),
            Field::new(Checkboxes, "roles", "Roles")
                .choices(roles.iter().map(|role| (role.name(), role.name())))
                .hint("You can give only permissions that you have. Without a role, only grants apply."),
            Field::new(Text, "expires_in", "Expires after")
                .hint("Such as `90d`. If empty, it is valid until it is revoked."),
        ];
        let limits = [
            Field::new(Lines, "queues", "Queues").hint("The queues that it may lease from, one per line."),
            Field::new(Labels, "labels", "Task labels")
                .hint("Only tasks with all of these labels. One `name=value` per line."),
            Field::new(Labels, "host_labels", "Host labels")
                .hint("Only tasks that select hosts with all of these labels."),
            Field::new(Lines, "calls", "API operations")
                .hint("One operation id per line, such as `run_task`."),
        ];
        vec![Section::new("Key", key), Section::optional("Limit what it can access", limits)]
    }

    async fn load(visitor: &Visitor, name: &str) -> Result<Value, Problem> {
        let keys = visitor.call.service.access_service().api_keys(&visitor.caller).await?;
        let found = keys.into_iter().find(|view| &*view.name == name);
        found.map(|view| json!(ApiKey::from(view))).ok_or_else(|| Self::KIND.missing(name))
    }

    async fn save(
        visitor: &Visitor,
        mut change: SubmittedSetting<'_>,
    ) -> Result<Option<SettingNotice>, Problem> {
        change.document["name"] = change.name.into();
        // The API requires the list, which is empty for a key that has only grants.
        if change.document["roles"].is_null() {
            change.document["roles"] = json!([]);
        }
        let input = parse(&change.document, |node| api_key(node, &custom_roles(visitor)))?;
        check_names(&input.limits.calls).map_err(|(_, detail)| invalid("/calls", detail))?;
        let (_, key) = visitor.call.service.access_service().create_api_key(&visitor.caller, &input).await?;
        Ok(Some(SettingNotice {
            message: format!("Copy the key `{}` now. It is not shown again.", change.name),
            values: vec![("API key", key.text().to_owned())],
        }))
    }

    fn consequence(_visitor: &Visitor, _name: &str) -> String {
        "Programs and sessions that use this key lose access at once. This cannot be undone.".into()
    }

    async fn delete(visitor: &Visitor, name: &str) -> Result<(), Problem> {
        Ok(visitor
            .call
            .service
            .access_service()
            .revoke_api_key(&visitor.caller, name, OwnedTasks::Refuse)
            .await?)
    }
}

pub(crate) fn custom_roles(visitor: &Visitor) -> CustomRoles {
    visitor.call.shared().map(|shared| shared.admission.roles()).unwrap_or_default()
}

pub(crate) async fn list(visitor: Visitor) -> Page {
    let found = visitor.call.service.access_service().api_keys(&visitor.caller).await?;
    let relative = |at| visitor.zone.relative(visitor.call.service.now(), at);
    listing::show(&visitor, ApiKeys::KIND, true, found, |view| {
        let limits = [
            ("queues", &view.limits.queues),
            ("tasks", &view.limits.labels),
            ("hosts", &view.limits.host_labels),
            ("operations", &view.limits.calls),
        ];
        let limits = limits.iter().filter(|(_, names)| !names.is_empty());
        let limits: Vec<String> =
            limits.map(|(kind, names)| format!("{kind}: {}", names.join(", "))).collect();
        let state = match ApiKey::from(view.clone()).suspension() {
            Some(suspension) => Cell::text("State", suspension).linked_to(CONFIRM_PATH),
            None if view.expires_at.is_some_and(|end| end <= visitor.call.service.now()) => {
                Cell::text("State", "expired")
            }
            None => Cell::text("State", "active"),
        };
        let issuer = view.rotation.as_ref().map_or(&view.created_by, |(_, by)| by);
        let cells = vec![
            state,
            Cell::text("Roles", view.roles.join(", ")).or("none"),
            Cell::text("Limited to", limits.join("; ")).or("not limited"),
            Cell::text("Issued by", &**issuer),
            Cell::time("Last used", view.last_used_at.map(relative)),
            Cell::time("Expiry", view.expires_at.map(relative)),
        ];
        Row { name: view.name.to_string(), cells }
    })
}
