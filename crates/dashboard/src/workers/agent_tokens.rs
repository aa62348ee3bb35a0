//! The list of the tokens with which agents join, and the form that issues one.

use escapement_api::problem::Problem;
use escapement_responses::agents::JoinToken;
use escapement_service::workers::agents::input::join_token;
use serde_json::{Value, json};

use crate::context::frame::{Page, Visitor};
use crate::context::settings::form::Control::{Labels, Lines, Number, Text};
use crate::context::settings::form::{Field, Section};
use crate::context::settings::listing::{self, Cell, Row};
use crate::context::settings::{Setting, SettingNotice, SettingPages, SubmittedSetting, parse};

pub(crate) struct AgentTokens;

impl Setting for AgentTokens {
    const KIND: SettingPages = SettingPages {
        noun: "agent token",
        slug: "agent-tokens",
        screen: "Agent tokens",
        list: "/settings/agent-tokens",
        about: "A host joins with a token, which gives it its labels. A token cannot be changed: \
                 create another one, and revoke the old one.",
        is_credential: true,
    };

    fn sections(_visitor: &Visitor) -> Vec<Section> {
        let fields = [
            Field::new(Labels, "labels", "Host labels")
                .hint("One `name=value` per line, such as `role=web`."),
            Field::new(Lines, "names", "Host names")
                .hint("One per line. Needed for a name that another agent had, or that a task selects."),
            Field::new(Text, "expires", "Expires after").hint("At most `366d`. Default: `1h`."),
            Field::new(Number, "uses", "Number of hosts")
                .hint("How many agents may join with it. Default: the number of names, or 1."),
        ];
        vec![Section::new("Token", fields)]
    }

    /// The service generates a token's id.
    fn take_name(_visitor: &Visitor, _document: &mut Value) -> Result<String, Problem> {
        Ok(String::new())
    }

    async fn load(visitor: &Visitor, name: &str) -> Result<Value, Problem> {
        let tokens = visitor.call.service.agent_service().join_tokens(&visitor.caller).await?;
        let found = tokens.iter().find(|(id, _)| &**id == name);
        found.map(|(id, token)| json!(JoinToken::of(id, token))).ok_or_else(|| Self::KIND.missing(name))
    }

    async fn save(visitor: &Visitor, change: SubmittedSetting<'_>) -> Result<Option<SettingNotice>, Problem> {
        let input = parse(&change.document, join_token)?;
        let (_, token) =
            visitor.call.service.agent_service().create_join_token(&visitor.caller, input).await?;
        let command = format!(
            "escapement agent run --address {} --join {} --name NAME --data \
                 /var/lib/escapement-agent --allow PROGRAM",
            visitor.call.site(),
            token.expose()
        );
        Ok(Some(SettingNotice {
            message: "Copy the token now. It is not shown again.".into(),
            values: vec![("Agent token", token.expose()), ("Command to run on the host", command)],
        }))
    }

    fn consequence(_visitor: &Visitor, _name: &str) -> String {
        "No more hosts can join with it. Hosts that have joined stay.".into()
    }

    async fn delete(visitor: &Visitor, name: &str) -> Result<(), Problem> {
        Ok(visitor.call.service.agent_service().revoke_join_token(&visitor.caller, name).await?)
    }
}

pub(crate) async fn list(visitor: Visitor) -> Page {
    let found = visitor.call.service.agent_service().join_tokens(&visitor.caller).await?;
    let relative = |at| visitor.zone.relative(visitor.call.service.now(), at);
    listing::show(&visitor, AgentTokens::KIND, true, found, |(id, token)| {
        let labels: Vec<String> =
            token.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let cells = vec![
            Cell::text("Host labels", labels.join(", ")).or("none"),
            Cell::text("Host names", Vec::from_iter(token.names.iter().cloned()).join(", "))
                .or("any new name"),
            Cell::text("Uses left", token.uses.to_string()),
            Cell::time("Expiry", Some(relative(token.expires_at))),
        ];
        Row { name: id.to_string(), cells }
    })
}
