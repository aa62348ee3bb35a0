//! The event filter of a task: the part of its trigger that decisions read.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::json::Json;
use escapement_base::limits::COMPARED_BYTES_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_expression::Expression;
use escapement_schedule::trigger::Trigger;
use serde::{Deserialize, Serialize};

use super::definition::Definition;

/// The events that make a task run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Listening {
    /// The event name.
    pub name: Arc<str>,
    /// JSON Pointers into the payload, and the JSON text that each must equal.
    filter: Vec<(Box<str>, Box<str>)>,
    /// The earliest matching event time.
    from: Option<Timestamp>,
    /// The latest matching event time.
    until: Option<Timestamp>,
    /// What must hold besides the filter.
    #[serde(with = "Since::<24>")]
    expression: Option<Expression>,
    /// The further events of a list of triggers.
    #[serde(with = "Since::<24>")]
    others: Vec<Listening>,
}

footprint! {
    Listening, 144 {
        heap: name, filter, expression, others;
        flat: from, until;
    }
}

impl Listening {
    /// The event filter of a definition; `None` if it has another trigger.
    #[must_use]
    pub fn of(definition: &Definition) -> Option<Self> {
        let mut all = Vec::new();
        for (part, options) in definition.triggers() {
            let Trigger::Event { name, filter } = part else { continue };
            let filter =
                filter.iter().map(|(pointer, value)| (pointer.as_str().into(), value.as_str().into()));
            all.push(Self {
                name: name.as_str().into(),
                filter: filter.collect(),
                from: definition.start_at,
                until: definition.end_at,
                expression: options.filter.clone(),
                others: Vec::new(),
            });
        }

        let first = (!all.is_empty()).then(|| all.remove(0))?;
        Some(Self { others: all, ..first })
    }

    /// This filter, and those of the task's further events.
    pub fn all(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.others)
    }

    /// The position among [all](Self::all) of the first filter that an event matches.
    #[must_use]
    pub(crate) fn first_match(&self, name: &str, payload: &Json, published_at: Timestamp) -> Option<usize> {
        self.all().position(|it| *it.name == *name && it.is_met_by(payload, published_at))
    }

    /// As [`first_match`](Self::first_match), for expressions that may have no value.
    ///
    /// # Errors
    /// The first expression without a value, if no filter matches.
    pub fn evaluate(
        &self,
        name: &str,
        payload: &Json,
        published_at: Timestamp,
    ) -> Result<Option<usize>, FilterError> {
        let can_compare = self.can_compare(name, payload);
        let mut failed = None;
        for (position, filter) in self.all().enumerate() {
            if *filter.name != *name || !filter.admits(payload, published_at) {
                continue;
            }
            let holds = match &filter.expression {
                _ if !can_compare => Err(format!(
                    "it would compare more than {COMPARED_BYTES_MAX} bytes of the event; search a long list less often"
                )),
                Some(expression) => expression.matches_event(name, payload, published_at),
                None => Ok(true),
            };
            match holds {
                Ok(true) => return Ok(Some(position)),
                Ok(false) => {}
                Err(error) => {
                    failed = failed.or(Some(FilterError { position, message: format!("filter: {error}") }))
                }
            }
        }
        failed.map_or(Ok(None), Err)
    }

    fn expressions_for(&self, name: &str) -> impl Iterator<Item = &Expression> {
        self.all().filter(move |it| *it.name == *name).flat_map(|it| &it.expression)
    }

    /// Whether its expressions stay within [`COMPARED_BYTES_MAX`] for an event.
    pub(crate) fn can_compare(&self, name: &str, payload: &Json) -> bool {
        Expression::compared_bytes_of_event(&Vec::from_iter(self.expressions_for(name)), payload).is_some()
    }

    /// An estimate of the bytes that matching reads. Comparing two numbers reads all their digits, but quickly.
    pub(crate) fn cost(&self, payload: &Json, payload_bytes: usize) -> usize {
        let equalities =
            self.filter.iter().map(|(pointer, value)| pointer.len() + value.len() + payload_bytes / 64);
        equalities.chain(self.expression.iter().map(|it| it.event_cost(payload, payload_bytes))).sum()
    }

    /// Whether an event with its name matches. A missing payload value equals nothing, not even `null`, and an
    /// expression that fails is false.
    #[must_use]
    pub fn is_met_by(&self, payload: &Json, published_at: Timestamp) -> bool {
        self.admits(payload, published_at)
            && self
                .expression
                .as_ref()
                .is_none_or(|it| it.matches_event(&self.name, payload, published_at) == Ok(true))
    }

    /// Whether an event meets everything but the expression.
    fn admits(&self, payload: &Json, published_at: Timestamp) -> bool {
        self.from.is_none_or(|from| published_at >= from)
            && self.until.is_none_or(|until| published_at <= until)
            && has_values(payload, self.filter.iter().map(|(pointer, value)| (&**pointer, &**value)))
    }
}

/// A filter whose expression has no value for an event. Events store it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilterError {
    /// The position of the filter among [all](Listening::all).
    pub position: usize,
    /// Names the value that is missing or has the wrong type.
    pub message: String,
}

/// Whether a document has each JSON text at its pointer.
pub(crate) fn has_values<'a>(
    document: &Json,
    mut expected: impl Iterator<Item = (&'a str, &'a str)>,
) -> bool {
    expected.all(|(pointer, value)| {
        document.at(pointer).zip(Json::parse(value)).is_some_and(|(found, value)| found.equals(&value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tasks::action::{Action, Operation};

    fn listening(filter: &[(&str, &str)]) -> Listening {
        let filter = filter.iter().map(|(pointer, value)| ((*pointer).into(), (*value).into())).collect();
        let action = Action::Builtin { operation: Operation::Noop, parameters: None };
        let trigger = Trigger::Event { name: "build.finished".into(), filter };
        let definition = Definition {
            start_at: Some(Timestamp(1_000)),
            end_at: Some(Timestamp(2_000)),
            ..Definition::new("t", trigger, action)
        };
        Listening::of(&definition).expect("an event trigger")
    }

    #[track_caller]
    fn check(filter: &[(&str, &str)], payload: &str, expected: bool) {
        let payload = Json::parse(payload).expect("JSON");
        assert_eq!(listening(filter).is_met_by(&payload, Timestamp(1_500)), expected);
    }

    #[test]
    fn every_value_of_a_filter_must_be_equal() {
        let filter = [("/branch", "\"main\""), ("/tests/failed", "0")];
        check(&filter, r#"{"branch":"main","tests":{"failed":0.0}}"#, true);
        check(&filter, r#"{"branch":"main","tests":{"failed":1}}"#, false);
        check(&filter, r#"{"branch":"main"}"#, false);
        check(&[], "null", true);
    }

    #[test]
    fn a_missing_value_does_not_equal_null() {
        check(&[("/branch", "null")], "{}", false);
        check(&[("/branch", "null")], r#"{"branch":null}"#, true);
        check(&[("", "null")], "null", true);
    }

    #[test]
    fn events_outside_the_time_bounds_do_not_match() {
        for (at, expected) in [(999, false), (1_000, true), (2_000, true), (2_001, false)] {
            assert_eq!(listening(&[]).is_met_by(&Json::null(), Timestamp(at)), expected, "{at}");
        }
    }
}
