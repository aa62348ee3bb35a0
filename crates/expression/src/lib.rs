//! Conditions in a subset of the Common Expression Language (CEL), for event filters and the `if` of steps.
//!
//! An expression is parsed once, when its task is saved. Its tree is stored in postfix order, so neither decoding nor
//! evaluation recurses, and a later parser cannot change the meaning of a stored expression.
//!
//! Invariant: results, errors and explanations depend only on the tree and the values, because events contain them.

mod evaluation;
mod literals;
mod parser;
#[cfg(test)]
mod tests;
mod value;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::parser::ExpressionError;
use escapement_base::json::{Json, quoted};
use escapement_base::{footprint, limits};

use self::value::ValueType;

/// Bytes of an expression's text.
pub const EXPRESSION_BYTES_MAX: usize = 2_048;
/// How deep parentheses, arguments and `!` may be nested.
pub(crate) const EXPRESSION_DEPTH_MAX: usize = 16;
/// How often an expression may refer to a value. Each time can read all of it.
pub const EXPRESSION_PATHS_MAX: usize = 32;
/// The cost of one node besides the bytes that it reads.
const NODE_COST_BYTES: usize = 32;

/// A condition on JSON values.
///
/// ```
/// use escapement_expression::Expression;
/// use escapement_base::json::Json;
///
/// let expression = Expression::parse("parameters.target == 'production'", &["parameters"]).unwrap();
/// let values = Json::parse(r#"{"parameters": {"target": "staging"}}"#).unwrap();
/// assert_eq!(expression.evaluate(&values), Ok(false));
/// assert_eq!(expression.explain(&values), r#"parameters.target is "staging""#);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Expression {
    text: String,
    /// Each operator follows its operands.
    nodes: Vec<Node>,
}

const _: () = assert!(
    EXPRESSION_PATHS_MAX * limits::PARAMETER_VALUES_BYTES_MAX < limits::COMPARED_BYTES_MAX,
    "one expression may compare all parameters with each of its paths"
);

footprint! {
    Expression, 48 {
        heap: text, nodes;
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
enum Node {
    /// A scalar or a list of scalars, as JSON text.
    Literal(String),
    Value(Vec<Segment>),
    /// The path ends in a field.
    Has(Vec<Segment>),
    Not,
    Binary(Operator),
}

footprint! {
    match Node, 32 {
        Self::Literal(text) => [text],
        Self::Value(path) | Self::Has(path) => [path],
        Self::Not | Self::Binary(_) => [],
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
enum Segment {
    Field(String),
    Index(u32),
}

footprint! {
    match Segment, 24 {
        Self::Field(name) => [name],
        Self::Index(_) => [],
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
enum Operator {
    And,
    Or,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    StartsWith,
    EndsWith,
    Contains,
}

impl Expression {
    /// The text as the client wrote it.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The text without line breaks, for a sentence or a table.
    #[must_use]
    pub fn one_line(&self) -> String {
        Vec::from_iter(self.text.trim().lines().map(str::trim)).join(" ")
    }

    /// Every path that it reads or tests with `has`, such as `["steps", "fetch", "result", "changed"]`.
    #[must_use]
    pub fn paths(&self) -> Vec<Vec<String>> {
        let mut paths = Vec::new();
        for node in &self.nodes {
            if let Node::Value(path) | Node::Has(path) = node {
                let path = names(path);
                if !paths.contains(&path) {
                    paths.push(path);
                }
            }
        }
        paths
    }

    /// Each path that `==`, `!=`, `<`, `<=`, `>` or `>=` compares with a literal, and that literal. `in` with a
    /// literal list gives one entry for each element.
    #[must_use]
    pub fn comparisons(&self) -> Vec<(Vec<String>, Json)> {
        self.compared_by(Operator::is_comparison)
    }

    /// The [comparisons](Self::comparisons) by `==`, `!=` and `in`.
    #[must_use]
    pub fn equalities(&self) -> Vec<(Vec<String>, Json)> {
        self.compared_by(|operator| matches!(operator, Operator::Equal | Operator::NotEqual))
    }

    fn compared_by(&self, is_wanted: fn(Operator) -> bool) -> Vec<(Vec<String>, Json)> {
        let mut comparisons = Vec::new();
        for nodes in self.nodes.windows(3) {
            match nodes {
                [Node::Value(path), Node::Literal(list), Node::Binary(Operator::In)] => {
                    let Some(Json::List(elements)) = Json::parse(list) else { continue };
                    comparisons.extend(elements.into_iter().map(|element| (names(path), element)));
                }
                [Node::Value(path), Node::Literal(literal), Node::Binary(operator)]
                | [Node::Literal(literal), Node::Value(path), Node::Binary(operator)]
                    if is_wanted(*operator) =>
                {
                    comparisons.extend(Json::parse(literal).map(|literal| (names(path), literal)));
                }
                _ => {}
            }
        }
        comparisons
    }

    /// Each path whose value must be a boolean: the whole expression, or an operand of `!`, `&&` or `||`.
    #[must_use]
    pub fn boolean_paths(&self) -> Vec<Vec<String>> {
        let mut paths = Vec::new();
        let mut operands = Vec::new();
        for node in &self.nodes {
            match node {
                Node::Not => paths.push(operands.pop().flatten()),
                Node::Binary(Operator::And | Operator::Or) => {
                    paths.extend([operands.pop(), operands.pop()].map(Option::flatten))
                }
                Node::Binary(_) => operands.truncate(operands.len().saturating_sub(2)),
                Node::Literal(_) | Node::Value(_) | Node::Has(_) => {}
            }
            operands.push(if let Node::Value(path) = node { Some(names(path)) } else { None });
        }
        paths.into_iter().chain(operands).flatten().collect()
    }

    /// Suggests an expression that tests a path for a pattern such as `refs/tags/v*`. Returns `None` unless the
    /// pattern has both a `*` and other text.
    #[must_use]
    pub fn text_for_pattern(path: &[String], pattern: &str) -> Option<String> {
        let segment =
            |name: &String| name.parse().map_or_else(|_| Segment::Field(name.clone()), Segment::Index);
        let path = Written(&Vec::from_iter(path.iter().map(segment))).to_string();
        let test = |function: Operator, part: &str| {
            let part = quoted(&value::shortened(part));
            let part = if part.contains(['\'', '\\']) { part } else { part.replace('"', "'") };
            format!("{path}.{}({part})", function.symbol())
        };

        let (prefix, rest) = pattern.split_once('*')?;
        let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
        let middle = middle.split('*').find(|part| !part.is_empty()).unwrap_or_default();
        let parts =
            [(Operator::StartsWith, prefix), (Operator::Contains, middle), (Operator::EndsWith, suffix)];
        let tests =
            parts.iter().filter(|(_, part)| !part.is_empty()).map(|(function, part)| test(*function, part));
        Some(Vec::from_iter(tests).join(" && ")).filter(|text| !text.is_empty())
    }

    /// An upper bound of the bytes that [`evaluate`](Self::evaluate) and [`explain`](Self::explain) each read, if
    /// the values have `value_bytes` as JSON.
    #[must_use]
    pub fn cost(&self, value_bytes: usize) -> usize {
        self.cost_of_values(&|_| value_bytes)
    }

    fn cost_of_values(&self, bytes_at: &dyn Fn(&[Segment]) -> usize) -> usize {
        let mut cost = self.text.len() + self.nodes.len() * NODE_COST_BYTES;
        for node in &self.nodes {
            if let Node::Value(path) = node {
                cost = cost.saturating_add(bytes_at(path));
            }
        }
        cost
    }
}

impl Operator {
    fn symbol(self) -> &'static str {
        match self {
            Self::And => "&&",
            Self::Or => "||",
            Self::Equal => "==",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
            Self::In => "in",
            Self::StartsWith => "startsWith",
            Self::EndsWith => "endsWith",
            Self::Contains => "contains",
        }
    }

    fn is_comparison(self) -> bool {
        !matches!(self, Self::And | Self::Or | Self::In | Self::StartsWith | Self::EndsWith | Self::Contains)
    }

    /// The type rules, for the parser and for evaluation. They are stricter than CEL's, where `1 == '1'` is false.
    fn accepts(self, left: ValueType, right: ValueType) -> bool {
        match self {
            Self::And | Self::Or => left == ValueType::Boolean && right == ValueType::Boolean,
            Self::Equal | Self::NotEqual => {
                left == right || left == ValueType::Null || right == ValueType::Null
            }
            Self::Less | Self::LessOrEqual | Self::Greater | Self::GreaterOrEqual => {
                left == right && matches!(left, ValueType::Number | ValueType::Text)
            }
            // Searching for a list or an object would read it once for each element.
            Self::In if right == ValueType::List => !matches!(left, ValueType::List | ValueType::Object),
            Self::In => left == ValueType::Text && right == ValueType::Object,
            Self::StartsWith | Self::EndsWith | Self::Contains => {
                left == ValueType::Text && right == ValueType::Text
            }
        }
    }

    /// The rule of [`accepts`](Self::accepts), for an error message.
    fn requirement(self) -> &'static str {
        match self {
            Self::And | Self::Or => "two booleans",
            Self::Equal | Self::NotEqual => "two values of the same type",
            Self::Less | Self::LessOrEqual | Self::Greater | Self::GreaterOrEqual => {
                "two numbers or two strings"
            }
            Self::In => "a scalar and a list of its type, or a string and an object",
            Self::StartsWith | Self::EndsWith | Self::Contains => "two strings",
        }
    }
}

fn names(path: &[Segment]) -> Vec<String> {
    let name = |segment: &Segment| match segment {
        Segment::Field(name) => name.clone(),
        Segment::Index(index) => index.to_string(),
    };
    path.iter().map(name).collect()
}

/// Whether a field can follow a `.`.
fn is_identifier(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(is_word_character)
        && !["in", "true", "false", "null"].contains(&name)
}

fn is_word_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

/// Displays a path as it is written in an expression.
struct Written<'a>(&'a [Segment]);

impl fmt::Display for Written<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        for segment in self.0 {
            text += &match segment {
                Segment::Field(name) if text.is_empty() => name.clone(),
                Segment::Field(name) if is_identifier(name) => format!(".{name}"),
                Segment::Field(name) => format!("[{}]", quoted(name)),
                Segment::Index(index) => format!("[{index}]"),
            };
        }
        formatter.write_str(&value::shortened(&text))
    }
}
