//! The options that a definition holds for each part of its trigger.

use escapement_base::codec::Since;
use escapement_expression::Expression;
use escapement_schedule::DateRules;
use serde::{Deserialize, Serialize};

use crate::tasks::sealed::Sealed;

/// The options of a schedule or an event in a [`Trigger`](escapement_schedule::trigger::Trigger). The definition holds them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerOptions {
    /// What an event must satisfy besides the filter with pointers.
    pub filter: Option<Expression>,
    /// The values that it gives its task's parameters, as a JSON object.
    pub parameters: Option<Sealed>,
    /// The trigger's business days, the start of its day, and the zone of an `after` trigger.
    #[serde(with = "Since::<25>")]
    pub dates: DateRules,
}
