//! Wraps the domain's enums with their API schemas and wire names.

use std::borrow::Cow;

use escapement_base::enum_names::EnumNames;
use escapement_domain::tasks::{definition as domain, state};
use escapement_formats::json::Encode;
use escapement_schedule::trigger;
use serde::{Serialize, Serializer};
use utoipa::openapi::schema::{ObjectBuilder, SchemaType, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// Defines wrappers that serialize a domain enum by its wire name. `as` gives the schema another name than the type.
macro_rules! in_documents {
    ($(#[doc = $text:literal] $visibility:vis $name:ident($domain:ty) $(as $schema:literal)?;)+) => {$(
        #[doc = $text]
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        $visibility struct $name($visibility $domain);

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.0.word())
            }
        }

        impl Encode<$domain> for $name {
            fn encode(value: &$domain) -> impl Serialize {
                Self(*value)
            }
        }

        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                schema_of::<$domain>($text.trim())
            }
        }

        impl ToSchema for $name {
            fn name() -> Cow<'static, str> {
                Cow::Borrowed([$($schema,)? stringify!($name)][0])
            }
        }
    )+};
}

in_documents! {
    /// The kind of work that a task does.
    pub TaskKind(domain::WorkKind) as "Kind";
    /// Whether a task fires.
    pub State(state::Phase);
    /// Which missed occurrences are run.
    pub(crate) MisfirePolicy(domain::MisfirePolicy);
    /// What happens when a task is due while an earlier execution is open.
    pub(crate) Overlap(domain::Overlap);
    /// What happens to an attempt whose worker is lost or whose outcome is unknown.
    pub(crate) Delivery(domain::Delivery);
    /// The syntax of a cron expression.
    pub(crate) Syntax(trigger::Syntax);
    /// What happens to a local time that a clock change skips.
    pub(crate) Gap(trigger::Gap);
    /// What happens to a local time that a clock change repeats.
    pub(crate) Fold(trigger::Fold);
    /// What happens to an occurrence on a closed day.
    pub(crate) Roll(escapement_schedule::Roll);
    /// What to do with a time that has already passed.
    pub(crate) IfPast(trigger::IfPast);
    /// The required outcome of the preceding tasks.
    pub(crate) AfterCondition(trigger::AfterCondition);
    /// On how many of the matching hosts an action runs.
    pub(crate) RunOn(escapement_domain::hosts::RunOn);
    /// The order in which the hosts of a workflow go through its steps.
    pub(crate) HostOrder(escapement_domain::workflows::HostOrder);
    /// What happens to an execution whose host is offline, drained or unknown.
    pub(crate) IfOffline(escapement_domain::hosts::IfOffline);
    /// The directory of a step in a task with a workspace.
    pub(crate) StepWorkspace(escapement_domain::workflows::WorkspaceUse);
}

fn schema_of<T: EnumNames>(description: &str) -> RefOr<Schema> {
    let words = T::NAMES.iter().map(|(word, _)| *word);
    let schema = ObjectBuilder::new().schema_type(SchemaType::Type(Type::String));
    schema.description(Some(description)).enum_values(Some(words)).into()
}
