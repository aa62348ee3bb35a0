//! Response types for calendars.

use escapement_schedule::calendar as domain;
use escapement_service::tasks::schedules::calendar_input::CalendarBody;
use escapement_service::tasks::schedules::calendars::CalendarView;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::json;
use utoipa::ToSchema;

use crate::holds::CalendarState;

/// A named set of days and windows that restricts the schedules of the tasks that reference it.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(bound(serialize = "Definition: Serialize"))]
#[allow(missing_docs, reason = "field comments become part of the OpenAPI document")]
pub struct Calendar<Definition = CalendarBody> {
    /// The name, from the path.
    #[schema(example = "de-holidays")]
    pub name: String,
    #[serde(flatten, serialize_with = "without_empty_labels")]
    #[schema(value_type = CalendarBody)]
    pub definition: Definition,
    /// The version: starts at 1 and increases with each change.
    pub version: u32,
    /// Time of the last change.
    pub updated_at: String,
    /// Number of tasks that reference it.
    pub tasks: u64,
    /// Present if the calendar is enforced.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = CalendarState)]
    pub state: Option<CalendarState>,
    /// In the response to a put: probable mistakes, and hosts that the change has not reached.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The CLI of 0.5.0 exports every field of a calendar, and then refuses `labels` in its own export.
fn without_empty_labels<T: Serialize, S: Serializer>(
    definition: &T,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut value = json!(definition);
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, field| name != "labels" || *field != json!({}));
    }
    value.serialize(serializer)
}

impl From<CalendarView> for Calendar {
    fn from(view: CalendarView) -> Self {
        Self::of(&view)
    }
}

impl<Definition: From<domain::Calendar>> Calendar<Definition> {
    /// The response for a calendar.
    #[must_use]
    pub fn of(view: &CalendarView) -> Self {
        Self {
            name: view.name.to_string(),
            definition: view.calendar.as_ref().clone().into(),
            version: view.version,
            updated_at: view.updated_at.to_string(),
            tasks: view.tasks,
            state: None,
            warnings: Vec::new(),
        }
    }
}
