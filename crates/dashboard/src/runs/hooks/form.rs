//! The form of a hook, and the replacement of its URL.

use escapement_api::problem::Problem;
use escapement_responses::hooks::Hook;
use escapement_service::runs::hooks::HookView;
use escapement_service::runs::hooks::input::{MASK, hook};
use serde_json::{Value, json};

use crate::context::confirm::Confirmation;
use crate::context::frame::{Frame, Page, Visitor};
use crate::context::settings::form::Control::{Credential, Labels, Lines, Select, Text};
use crate::context::settings::form::{Field, Section};
use crate::context::settings::{
    OutcomePage, Setting, SettingNotice, SettingPages, SubmittedSetting, parse, take_text,
};

pub(crate) struct Hooks;

impl Setting for Hooks {
    const KIND: SettingPages = SettingPages {
        noun: "hook",
        slug: "hooks",
        screen: "Hooks",
        list: "/hooks",
        about: "A hook receives webhooks from another system, and publishes events that start tasks.",
        is_credential: false,
    };

    fn sections(_visitor: &Visitor) -> Vec<Section> {
        let senders = [
            ("github", "GitHub"),
            ("gitlab", "GitLab"),
            ("bitbucket", "Bitbucket"),
            ("slack", "Slack"),
            ("stripe", "Stripe"),
            ("standard", "Standard Webhooks"),
            ("none", "None: anyone with the URL"),
        ];
        let sender = [
            Field::setting_name(),
            Field::new(Select, "verify", "Verification").choices(senders),
            Field::new(Credential, "secret", "Shared secret").hint(
                "The sender's secret, or `{{secrets.NAME}}`. `***` keeps the stored one. Leave it \
                 empty if there is no verification.",
            ),
        ];
        let event = [
            Field::new(Text, "event", "Event to publish")
                .hint("Such as `github.{type}`, where `{type}` stands for the sender's event type.")
                .required(),
            Field::new(Lines, "types", "Accepted event types")
                .hint("One per line, such as `push`. If empty, all."),
            Field::new(Text, "sender", "Field that names the sender")
                .hint("Such as `/sender/login`. That person counts as a requester, and cannot approve with `not_requester`."),
            Field::new(Labels, "subjects", "Subjects of senders").hint("One `name=subject` per line, where they differ."),
        ];
        vec![Section::new("Hook", sender), Section::new("Event", event)]
    }

    async fn load(visitor: &Visitor, name: &str) -> Result<Value, Problem> {
        let view = visitor.call.service.hook_service().hook(&visitor.caller, name).await?;
        Ok(json!(Hook::of(view, &visitor.call.site())))
    }

    async fn save(
        visitor: &Visitor,
        mut change: SubmittedSetting<'_>,
    ) -> Result<Option<SettingNotice>, Problem> {
        // A mask that is left in the form would be refused once verification is turned off.
        if change.document["secret"] == MASK {
            take_text(&mut change.document, "secret");
        }
        let input = parse(&change.document, hook)?;
        let (view, is_new) =
            visitor.call.service.hook_service().put_hook(&visitor.caller, change.name, input).await?;
        Ok(is_new.then(|| new_url(visitor, view)))
    }

    fn consequence(_visitor: &Visitor, _name: &str) -> String {
        "Its URL stops working at once. A new hook with the same name gets another URL.".into()
    }

    async fn delete(visitor: &Visitor, name: &str) -> Result<(), Problem> {
        Ok(visitor.call.service.hook_service().delete_hook(&visitor.caller, name).await?)
    }
}

fn new_url(visitor: &Visitor, view: HookView) -> SettingNotice {
    let hook = Hook::of(view, &visitor.call.site());
    SettingNotice {
        message: format!("Enter this URL in the system that sends to `{}`. Keep it secret.", hook.name),
        values: hook.url.into_iter().map(|url| ("URL", url)).collect(),
    }
}

pub(crate) async fn confirm_rotate(visitor: Visitor) -> Page {
    let name = visitor.call.segment("name");
    Hooks::load(&visitor, name).await?;
    let path = Hooks::KIND.path(name);
    Ok(visitor.show(&Confirmation {
        frame: Frame::new("Hooks", format!("Replace the URL of {name}?"), &visitor),
        consequence: "Deliveries fail until the sender has the new URL.".into(),
        items: Vec::new(),
        button: "Replace URL",
        action: format!("{path}/rotate"),
        fields: Vec::new(),
        back: format!("{path}/edit"),
    }))
}

pub(crate) async fn rotate(visitor: Visitor) -> Page {
    let name = visitor.call.segment("name");
    let view = visitor.call.service.hook_service().rotate_hook_url(&visitor.caller, name).await?;
    Ok(visitor.show(&OutcomePage::new(&visitor, Hooks::KIND, "has a new URL", new_url(&visitor, view))))
}
