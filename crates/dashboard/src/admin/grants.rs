//! The list of grants and their form.

use escapement_api::problem::Problem;
use escapement_responses::access::Grant;
use escapement_service::admin::access::grants::wanted_grant;
use serde_json::{Value, json};

use super::api_keys::custom_roles;
use crate::context::frame::{Page, Visitor};
use crate::context::settings::form::Control::{Labels, Text};
use crate::context::settings::form::{Field, Section};
use crate::context::settings::listing::{self, Cell, Row};
use crate::context::settings::{Setting, SettingNotice, SettingPages, SubmittedSetting, parse};

pub(crate) struct Grants;

impl Setting for Grants {
    const KIND: SettingPages = SettingPages {
        noun: "grant",
        slug: "grants",
        screen: "Grants",
        list: "/settings/grants",
        about: "A grant gives a role on the tasks with certain labels. A `runner` sees them and their output, starts them, \
                and cancels or retries their own runs.",
        is_credential: false,
    };

    fn sections(_visitor: &Visitor) -> Vec<Section> {
        let fields = [
            Field::setting_name(),
            Field::new(Text, "subject", "Subject")
                .hint("A user, `group:NAME` for a group of the identity provider, or `key:NAME`."),
            Field::new(Text, "role", "Role")
                .hint("`runner`, `viewer`, `editor`, `operator`, `admin` or a custom role."),
            Field::new(Labels, "labels", "Task labels")
                .hint("One `name=value` per line. A task must have all of them."),
        ];
        vec![Section::new("Grant", fields)]
    }

    async fn load(visitor: &Visitor, name: &str) -> Result<Value, Problem> {
        let grants = visitor.call.service.access_service().grants(&visitor.caller).await?;
        let found = grants.iter().find(|(other, _)| &**other == name);
        found.map(|(_, stored)| json!(Grant::of(name, stored))).ok_or_else(|| Self::KIND.missing(name))
    }

    async fn save(visitor: &Visitor, change: SubmittedSetting<'_>) -> Result<Option<SettingNotice>, Problem> {
        let wanted = parse(&change.document, wanted_grant)?;
        visitor
            .call
            .service
            .access_service()
            .put_grant(&visitor.caller, change.name, wanted, &custom_roles(visitor))
            .await?;
        Ok(None)
    }

    fn consequence(_visitor: &Visitor, _name: &str) -> String {
        "Its subject loses the role at once. Runs that they started continue.".into()
    }

    async fn delete(visitor: &Visitor, name: &str) -> Result<(), Problem> {
        Ok(visitor.call.service.access_service().revoke_grant(&visitor.caller, name).await?)
    }
}

pub(crate) async fn list(visitor: Visitor) -> Page {
    let found = visitor.call.service.access_service().grants(&visitor.caller).await?;
    listing::show(&visitor, Grants::KIND, true, found, |(name, stored)| {
        let cells = vec![
            Cell::text("Subject", &*stored.grant.subject),
            Cell::text("Role", &*stored.grant.role),
            Cell::text("Task labels", stored.grant.labels.join(", ")),
            Cell::text("Granted by", &*stored.granted_by),
        ];
        Row { name: name.to_string(), cells }
    })
}
