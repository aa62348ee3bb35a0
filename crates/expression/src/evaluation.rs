//! Evaluates an expression on a stack, and tracks which values decide it.
//!
//! Both operands of `&&` and `||` are always evaluated. As in CEL, an operand that decides the result hides an error
//! of the other, whichever comes first.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use escapement_base::json::{Alteration, Json, Number};
use escapement_base::limits::COMPARED_BYTES_MAX;
use escapement_base::timestamp::Timestamp;

use super::value::{ValueType, preview};
use super::{Expression, Node, Operator, Segment, Written, names};

/// How many values an explanation shows.
const EXPLAINED_VALUES_MAX: usize = 4;
/// The cost of building the document of an event without its payload, in bytes.
const EVENT_COST_BYTES: usize = 128;
/// The error for a stored tree that no parser has produced.
const MALFORMED: &str = "the stored expression is malformed";

/// The values that paths lead into.
#[derive(Clone, Copy)]
struct Scope<'a> {
    values: &'a Json,
    /// Replaces `event.payload`, so that it is not copied for each listener.
    payload: Option<&'a Json>,
}

/// The result of a subtree.
struct Operand<'a> {
    value: Result<Cow<'a, Json>, String>,
    /// Set if the subtree is only this path.
    path: Option<&'a [Segment]>,
    /// The `Value` and `Has` nodes that decided it.
    reasons: Vec<&'a Node>,
}

impl Expression {
    /// Whether the condition holds for these values.
    ///
    /// # Errors
    /// A short message that names the value that is missing or has the wrong type.
    pub fn evaluate(&self, values: &Json) -> Result<bool, String> {
        self.run(Scope { values, payload: None }, false)?.truth()
    }

    /// The values that decide the result, such as `parameters.target is "staging"`, or the error.
    #[must_use]
    pub fn explain(&self, values: &Json) -> String {
        let scope = Scope { values, payload: None };
        let explanation =
            self.run(scope, false).and_then(|result| Ok(scope.explain(result.truth()?, result.reasons)));
        explanation.unwrap_or_else(|error| error)
    }

    /// The [explanation](Self::explain) if the condition is false, from a single evaluation.
    pub fn refute(&self, values: &Json) -> Result<Option<String>, String> {
        let scope = Scope { values, payload: None };
        let result = self.run(scope, false)?;
        Ok((!result.truth()?).then(|| scope.explain(false, result.reasons)))
    }

    /// Checks that the result does not depend on a value that was masked or cut.
    pub fn check_unaltered(&self, values: &Json) -> Result<(), String> {
        let scope = Scope { values, payload: None };
        let Some(error) = self.nodes.iter().find_map(|node| scope.altered(node)) else { return Ok(()) };
        // The other operand of `&&` or `||` may decide alone.
        self.run(scope, true)?.truth().map(drop).map_err(|_| error)
    }

    /// As [`Expression::evaluate`], for an event.
    pub fn matches_event(&self, name: &str, payload: &Json, at: Timestamp) -> Result<bool, String> {
        let event = BTreeMap::from([
            ("name".to_owned(), Json::Text(name.into())),
            ("payload".to_owned(), Json::null()),
            ("at".to_owned(), Json::Text(at.to_string())),
        ]);
        let values = Json::Object(BTreeMap::from([("event".to_owned(), Json::Object(event))]));
        self.run(Scope { values: &values, payload: Some(payload) }, false)?.truth()
    }

    /// The [`cost`](Self::cost) for one event. Most filters read only short strings of a large payload.
    pub fn event_cost(&self, payload: &Json, payload_bytes: usize) -> usize {
        let values = Json::null();
        let scope = Scope { values: &values, payload: Some(payload) };
        let bytes_at = |path: &[Segment]| match scope.find(path) {
            Ok(Json::Text(text) | Json::Plain(text)) => text.len(),
            Ok(Json::List(_) | Json::Object(_)) => payload_bytes,
            Err(_) => EVENT_COST_BYTES,
        };
        EVENT_COST_BYTES + self.cost_of_values(&bytes_at)
    }

    /// The bytes that evaluating all of these expressions reads; `None` if they exceed [`COMPARED_BYTES_MAX`].
    pub fn compared_bytes(expressions: &[&Self], values: &Json) -> Option<usize> {
        Scope { values, payload: None }.measure(expressions)
    }

    /// As [`Expression::compared_bytes`], for the payload of an event.
    pub fn compared_bytes_of_event(expressions: &[&Self], payload: &Json) -> Option<usize> {
        Scope { values: &Json::null(), payload: Some(payload) }.measure(expressions)
    }

    fn run<'a>(&'a self, scope: Scope<'a>, refuses_altered: bool) -> Result<Operand<'a>, String> {
        let mut stack: Vec<Operand<'a>> = Vec::new();
        for node in &self.nodes {
            let operand = match node {
                _ if refuses_altered && let Some(error) = scope.altered(node) => {
                    Operand::boolean(Err(error), Vec::new())
                }
                Node::Literal(text) => {
                    let value = Json::parse(text).ok_or(MALFORMED)?;
                    Operand { value: Ok(Cow::Owned(value)), path: None, reasons: Vec::new() }
                }
                Node::Value(path) => Operand {
                    value: scope.find(path).map(Cow::Borrowed),
                    path: Some(path),
                    reasons: vec![node],
                },
                Node::Has(path) => Operand::boolean(scope.has(path), vec![node]),
                Node::Not => {
                    let operand = stack.pop().ok_or(MALFORMED)?;
                    Operand::boolean(operand.truth().map(|holds| !holds), operand.reasons)
                }
                Node::Binary(operator) => {
                    let right = stack.pop().ok_or(MALFORMED)?;
                    let left = stack.pop().ok_or(MALFORMED)?;
                    combine(*operator, left, right)
                }
            };
            stack.push(operand);
        }
        stack.pop().filter(|_| stack.is_empty()).ok_or_else(|| MALFORMED.into())
    }
}

impl<'a> Scope<'a> {
    fn find(self, path: &[Segment]) -> Result<&'a Json, String> {
        let (mut value, start) = match (self.payload, path) {
            (Some(payload), [_, Segment::Field(name), ..]) if name == "payload" => (payload, 2),
            _ => (self.values, 0),
        };

        for (depth, segment) in path.iter().enumerate().skip(start) {
            let child = match (value, segment) {
                (Json::Object(fields), Segment::Field(name)) => fields.get(name),
                (Json::List(elements), Segment::Index(index)) => elements.get(*index as usize),
                _ => return Err(unreadable(path, depth, value)),
            };
            value = child.ok_or_else(|| format!("{} is missing", Written(&path[..=depth])))?;
        }
        Ok(value)
    }

    /// The error for a node that reads an altered value.
    fn altered(self, node: &Node) -> Option<String> {
        let (alteration, path) = match node {
            Node::Value(path) => (Alteration::at(self.values, &names(path))?, path),
            Node::Has(path) => (Alteration::before(self.values, &names(path))?, path),
            Node::Literal(_) | Node::Not | Node::Binary(_) => return None,
        };
        Some(alteration.error(&Written(path).to_string()))
    }

    fn has(self, path: &[Segment]) -> Result<bool, String> {
        let [parent @ .., Segment::Field(name)] = path else { return Err(MALFORMED.into()) };
        match self.find(parent)? {
            Json::Object(fields) => Ok(fields.contains_key(name)),
            // An error in CEL. But a step without a result, and an event without a payload, have `null`.
            value if ValueType::of(value) == ValueType::Null => Ok(false),
            value => Err(unreadable(path, parent.len(), value)),
        }
    }

    fn explain(self, holds: bool, reasons: Vec<&Node>) -> String {
        let mut facts = Vec::new();
        for fact in reasons.into_iter().filter_map(|node| self.fact(node)) {
            if facts.contains(&fact) {
                continue;
            }
            if facts.len() == EXPLAINED_VALUES_MAX {
                facts.push("…".into());
                break;
            }
            facts.push(fact);
        }
        if facts.is_empty() { format!("the expression is always {holds}") } else { facts.join(", ") }
    }

    /// Measuring a value visits all of it, so this ends at the first one that is beyond the limit.
    fn measure(self, expressions: &[&Expression]) -> Option<usize> {
        let mut bytes = 0;
        for expression in expressions {
            bytes += expression.cost(0);
            for node in &expression.nodes {
                let Node::Value(path) = node else { continue };
                bytes += self.find(path).map_or(0, Json::size);
                if bytes > COMPARED_BYTES_MAX {
                    return None;
                }
            }
        }
        Some(bytes)
    }

    /// States what a node has read.
    fn fact(self, node: &Node) -> Option<String> {
        match node {
            Node::Value(path) => Some(format!("{} is {}", Written(path), preview(self.find(path).ok()?))),
            Node::Has(path) => {
                let state = if self.has(path).ok()? { "present" } else { "missing" };
                Some(format!("{} is {state}", Written(path)))
            }
            Node::Literal(_) | Node::Not | Node::Binary(_) => None,
        }
    }
}

/// The error for a path whose first `depth` segments lead to a value that the next one does not fit.
fn unreadable(path: &[Segment], depth: usize, parent: &Json) -> String {
    format!("cannot read {}, because {} is {}", Written(path), Written(&path[..depth]), preview(parent))
}

impl<'a> Operand<'a> {
    fn boolean(truth: Result<bool, String>, reasons: Vec<&'a Node>) -> Self {
        let value = truth.map(|holds| Cow::Owned(Json::Plain(holds.to_string())));
        Self { value, path: None, reasons }
    }

    fn json(&self) -> Result<&Json, String> {
        self.value.as_deref().map_err(String::clone)
    }

    fn truth(&self) -> Result<bool, String> {
        match self.json()? {
            Json::Plain(text) if text == "true" => Ok(true),
            Json::Plain(text) if text == "false" => Ok(false),
            other => Err(format!("{} is not a boolean", self.describe(other))),
        }
    }

    fn describe(&self, value: &Json) -> String {
        match self.path {
            Some(path) => format!("{} ({})", Written(path), preview(value)),
            None => preview(value),
        }
    }
}

fn combine<'a>(operator: Operator, mut left: Operand<'a>, mut right: Operand<'a>) -> Operand<'a> {
    let truth = match operator {
        Operator::And | Operator::Or => {
            let decisive = operator == Operator::Or;
            match (left.truth(), right.truth()) {
                (Ok(holds), _) if holds == decisive => return Operand::boolean(Ok(holds), left.reasons),
                (_, Ok(holds)) if holds == decisive => return Operand::boolean(Ok(holds), right.reasons),
                (first, second) => first.and(second),
            }
        }
        _ => relate(operator, &left, &right),
    };
    left.reasons.append(&mut right.reasons);
    Operand::boolean(truth, left.reasons)
}

fn relate(operator: Operator, left: &Operand<'_>, right: &Operand<'_>) -> Result<bool, String> {
    let first = left.json()?;
    let second = right.json()?;

    let is_accepted = operator.accepts(ValueType::of(first), ValueType::of(second));
    is_accepted.then(|| apply(operator, first, second)).flatten().ok_or_else(|| {
        let is_overflow = is_accepted && operator != Operator::In;
        format!(
            "cannot apply `{}` to {} and {}: it needs {}",
            operator.symbol(),
            left.describe(first),
            right.describe(second),
            if is_overflow { "smaller exponents" } else { operator.requirement() }
        )
    })
}

/// Applies an operator other than `&&` and `||` to operands that it accepts.
fn apply(operator: Operator, left: &Json, right: &Json) -> Option<bool> {
    let order = || match (left, right) {
        (Json::Text(left), Json::Text(right)) => Some(left.cmp(right)),
        (Json::Plain(left), Json::Plain(right)) => Some(Number::parse(left)?.compare(Number::parse(right)?)),
        _ => None,
    };
    match (operator, left, right) {
        (Operator::Equal, ..) => Some(left.equals(right)),
        (Operator::NotEqual, ..) => Some(!left.equals(right)),
        (Operator::Less, ..) => order().map(Ordering::is_lt),
        (Operator::LessOrEqual, ..) => order().map(Ordering::is_le),
        (Operator::Greater, ..) => order().map(Ordering::is_gt),
        (Operator::GreaterOrEqual, ..) => order().map(Ordering::is_ge),
        (Operator::In, _, Json::List(elements)) => is_element(left, elements),
        (Operator::In, Json::Text(name), Json::Object(fields)) => Some(fields.contains_key(name)),
        (Operator::StartsWith, Json::Text(text), Json::Text(part)) => Some(text.starts_with(part.as_str())),
        (Operator::EndsWith, Json::Text(text), Json::Text(part)) => Some(text.ends_with(part.as_str())),
        (Operator::Contains, Json::Text(text), Json::Text(part)) => Some(text.contains(part.as_str())),
        _ => None,
    }
}

/// Whether a list contains a scalar. Returns `None` if the list has only values of other types, `null` aside.
fn is_element(wanted: &Json, elements: &[Json]) -> Option<bool> {
    let is_found = match wanted {
        // `Json::equals` would read a long number again for each element.
        Json::Plain(text) if let Some(wanted) = Number::parse(text) => elements.iter().any(|element| {
            matches!(element, Json::Plain(text) if matches!(Number::parse(text), Some(it) if it.equals(&wanted)))
        }),
        _ => elements.contains(wanted),
    };

    let wanted_kind = ValueType::of(wanted);
    if is_found || wanted_kind == ValueType::Null {
        return Some(is_found);
    }
    let mut kinds = elements.iter().map(ValueType::of).filter(|kind| *kind != ValueType::Null).peekable();
    (kinds.peek().is_none() || kinds.any(|kind| kind == wanted_kind)).then_some(false)
}
