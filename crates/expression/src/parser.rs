//! Parses an expression by recursive descent, and checks the types that are known without values.
//!
//! ```text
//! or       = and { "||" and }
//! and      = relation { "&&" relation }
//! relation = unary { ( "==" | "!=" | "<" | "<=" | ">" | ">=" | "in" ) unary }
//! unary    = "!" unary | primary { "." function "(" or ")" }
//! primary  = "(" or ")" | "has(" path ")" | literal | path
//! path     = name { "." name | "[" ( string | digits ) "]" }
//! ```
//!
//! Invariant: every accepted text is valid CEL with the same precedence, if its numbers fit into 64 bits.

use escapement_base::json::Json;

use super::value::{ValueType, shortened};
use super::{
    EXPRESSION_BYTES_MAX, EXPRESSION_DEPTH_MAX, EXPRESSION_PATHS_MAX, Expression, Node, Operator, Segment,
    Written, is_identifier, is_word_character,
};

/// An operator comes before those that are a prefix of it.
const RELATIONS: [Operator; 7] = [
    Operator::Equal,
    Operator::NotEqual,
    Operator::LessOrEqual,
    Operator::Less,
    Operator::GreaterOrEqual,
    Operator::Greater,
    Operator::In,
];
/// The binary operators, from the lowest precedence to the highest.
const LEVELS: [&[Operator]; 3] = [&[Operator::Or], &[Operator::And], &RELATIONS];
const FUNCTIONS: [Operator; 3] = [Operator::StartsWith, Operator::EndsWith, Operator::Contains];

/// What people write who know another language, and the remedy.
const REMEDIES: [(&[&str], &str); 13] = [
    (&["${{", "{{"], "an expression is not a template; leave out the braces, as in `parameters.name == 'a'`"),
    (&["$"], "an expression cannot read environment variables; use a parameter, as in `parameters.name`"),
    (&["=~", "~", "!~"], "patterns are not supported; use `startsWith`, `endsWith` or `contains`"),
    (&["="], "write `==` to compare"),
    (&["and", "AND", "&"], "write `&&` for \"and\""),
    (&["or", "OR", "|"], "write `||` for \"or\""),
    (&["not", "NOT"], "write `!` for \"not\", as in `!(a in b)`"),
    (&["is"], "write `==` or `!=` to compare, and `has(a.b)` to test whether a value exists"),
    (&["True", "False", "TRUE", "FALSE"], "write `true` and `false` in lower case"),
    (&["None", "nil"], "write `null`"),
    (&["+", "-", "*", "/", "%"], "arithmetic is not supported; compute the value in a step"),
    (&["?"], "`? :` is not supported; use `&&` and `||`"),
    (&["{"], "objects are not supported; compare their fields"),
];

/// Why a text is not an expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{position}: {detail}")]
pub struct ExpressionError {
    /// Such as `column 7`, or `line 2, column 7` in a text of several lines.
    pub position: String,
    /// What is wrong, and the remedy.
    pub detail: String,
}

pub(super) type Parsed<T> = Result<T, ExpressionError>;

pub(super) struct Parser<'a> {
    text: &'a str,
    /// The offset of the next byte. Between tokens, white space has been skipped.
    pub(super) at: usize,
    roots: &'a [&'a str],
    depth: usize,
    path_count: usize,
    nodes: Vec<Node>,
}

impl Expression {
    /// Parses a condition whose paths begin with one of `roots`.
    ///
    /// # Errors
    /// The first error of syntax or of types, or the limit that the text exceeds.
    pub fn parse(text: &str, roots: &[&str]) -> Result<Self, ExpressionError> {
        let mut parser = Parser { text, at: 0, roots, depth: 0, path_count: 0, nodes: Vec::new() };
        if text.len() > EXPRESSION_BYTES_MAX {
            let found = text.len();
            let detail = format!("an expression may have at most {EXPRESSION_BYTES_MAX} bytes, got {found}");
            return Err(parser.error(0, &detail));
        }

        parser.advance(0);
        let kind = parser.binary(0)?;
        if !parser.rest().is_empty() {
            return Err(parser.unexpected("an operator such as `==` or `&&`"));
        }
        if let Some(kind) = kind.filter(|kind| *kind != ValueType::Boolean) {
            let advice = match parser.nodes[..] {
                [Node::Literal(_)] if kind == ValueType::Text => "leave out the quotes around it",
                _ => "compare it with `==`",
            };
            let detail = format!("expected a condition, but this is {}; {advice}", kind.name());
            return Err(parser.error(0, &detail));
        }
        Ok(Self { text: text.into(), nodes: parser.nodes })
    }
}

impl<'a> Parser<'a> {
    pub(super) fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    pub(super) fn text_since(&self, start: usize) -> &'a str {
        &self.text[start..self.at]
    }

    /// Skips a token of `bytes`, and the white space after it.
    pub(super) fn advance(&mut self, bytes: usize) {
        self.at = self.text.len() - self.rest()[bytes..].trim_start_matches([' ', '\t', '\r', '\n']).len();
    }

    /// The letters, digits and underscores that come next.
    fn word(&self) -> &'a str {
        self.rest().split(|character| !is_word_character(character)).next().unwrap_or_default()
    }

    fn is_at(&self, token: &str) -> bool {
        if token.starts_with(is_word_character) {
            self.word() == token
        } else {
            self.rest().starts_with(token)
        }
    }

    /// Skips a token if it comes next.
    pub(super) fn accept(&mut self, token: &str) -> bool {
        let is_next = self.is_at(token);
        if is_next {
            self.advance(token.len());
        }
        is_next
    }

    fn expect(&mut self, token: &str) -> Parsed<()> {
        if self.accept(token) { Ok(()) } else { Err(self.unexpected(&format!("`{token}`"))) }
    }

    pub(super) fn error(&self, at: usize, detail: &str) -> ExpressionError {
        let before = &self.text[..at];
        let column = before.chars().rev().take_while(|character| *character != '\n').count() + 1;
        let position = match before.matches('\n').count() + 1 {
            1 if !self.text.trim_end().contains('\n') => format!("column {column}"),
            line => format!("line {line}, column {column}"),
        };
        ExpressionError { position, detail: detail.into() }
    }

    fn remedy(&self) -> Option<&'static str> {
        let found = REMEDIES.iter().find(|(tokens, _)| tokens.iter().any(|token| self.is_at(token)));
        found.map(|(_, remedy)| *remedy)
    }

    /// The error for the next token.
    pub(super) fn unexpected(&self, expected: &str) -> ExpressionError {
        if let Some(remedy) = self.remedy() {
            return self.error(self.at, remedy);
        }
        let found = match (self.word(), self.rest().chars().next()) {
            (_, None) => "the end".to_owned(),
            ("", Some(character)) if character.is_ascii_graphic() => format!("`{character}`"),
            ("", Some(character)) => format!("`{}`", character.escape_debug()),
            (word, _) => format!("`{}`", shortened(word)),
        };
        self.error(self.at, &format!("expected {expected}, found {found}"))
    }

    /// Parses the operators from this index of [`LEVELS`] on. Like the other rules, it returns the type of the
    /// subtree if that is known.
    fn binary(&mut self, level: usize) -> Parsed<Option<ValueType>> {
        let Some(operators) = LEVELS.get(level) else { return self.unary() };
        let mut left = self.binary(level + 1)?;
        loop {
            let at = self.at;
            let Some(operator) = operators.iter().find(|operator| self.accept(operator.symbol())) else {
                return Ok(left);
            };
            let right = self.binary(level + 1)?;
            left = self.push_operator(*operator, left, right, at)?;
        }
    }

    fn push_operator(
        &mut self,
        operator: Operator,
        left: Option<ValueType>,
        right: Option<ValueType>,
        at: usize,
    ) -> Parsed<Option<ValueType>> {
        let can_fit = ValueType::ALL.iter().any(|one| {
            ValueType::ALL.iter().any(|other| operator.accepts(left.unwrap_or(*one), right.unwrap_or(*other)))
        });
        if !can_fit {
            let known =
                Vec::from_iter([left, right].into_iter().flatten().map(ValueType::name)).join(" and ");
            let advice = match operator {
                Operator::In if right == Some(ValueType::Text) => "; for a part of a string, use `contains`",
                Operator::And | Operator::Or => "; write each comparison in full, or use `in [a, b]`",
                _ => "",
            };
            let symbol = operator.symbol();
            let detail = format!("`{symbol}` needs {}, but has {known}{advice}", operator.requirement());
            return Err(self.error(at, &detail));
        }

        self.nodes.push(Node::Binary(operator));
        Ok(Some(ValueType::Boolean))
    }

    /// Every recursion of the grammar passes through here.
    fn unary(&mut self) -> Parsed<Option<ValueType>> {
        let at = self.at;
        if self.depth > EXPRESSION_DEPTH_MAX {
            let detail = format!("an expression may be nested at most {EXPRESSION_DEPTH_MAX} deep");
            return Err(self.error(at, &detail));
        }

        self.depth += 1;
        let kind = if self.accept("!") { self.negation(at) } else { self.calls() };
        self.depth -= 1;
        kind
    }

    fn negation(&mut self, at: usize) -> Parsed<Option<ValueType>> {
        if let Some(kind) = self.unary()?.filter(|kind| *kind != ValueType::Boolean) {
            let kind = kind.name();
            return Err(self.error(at, &format!("`!` needs a boolean, but has {kind}; write `!(a == b)`")));
        }
        self.nodes.push(Node::Not);
        Ok(Some(ValueType::Boolean))
    }

    fn calls(&mut self) -> Parsed<Option<ValueType>> {
        let mut kind = self.primary()?;
        while self.accept(".") {
            let at = self.at;
            let Some(function) = FUNCTIONS.iter().find(|function| self.accept(function.symbol())) else {
                return Err(self.unknown_function());
            };
            self.expect("(")?;
            let argument = self.binary(0)?;
            self.expect(")")?;
            kind = self.push_operator(*function, kind, argument, at)?;
        }
        Ok(kind)
    }

    fn unknown_function(&self) -> ExpressionError {
        let name = shortened(self.word());
        let detail = match FUNCTIONS.iter().find(|function| function.symbol().eq_ignore_ascii_case(&name)) {
            Some(function) => format!("write `TEXT.{}(PART)`", function.symbol()),
            None if name.is_empty() => return self.unexpected("a function"),
            None if ["always", "success", "failure", "cancelled"].contains(&name.as_str()) => {
                format!("`{name}` is not supported; use a step's `when`, as in `when: always`, or `finally`")
            }
            None => format!(
                "`{name}` is not supported; the functions are `has`, `startsWith`, `endsWith` and `contains`"
            ),
        };
        self.error(self.at, &detail)
    }

    /// Whether a name and `(` come next.
    fn is_at_call(&self) -> bool {
        let name = self.word();
        !name.is_empty() && self.rest()[name.len()..].trim_start().starts_with('(')
    }

    fn primary(&mut self) -> Parsed<Option<ValueType>> {
        if self.accept("(") {
            let kind = self.binary(0)?;
            self.expect(")")?;
            return Ok(kind);
        }
        if self.accept("has") {
            return self.has();
        }
        if let Some(literal) = self.literal()? {
            self.nodes.push(Node::Literal(literal.to_string()));
            return Ok(Some(ValueType::of(&literal)));
        }

        let path = self.path()?;
        let kind = known_kind(&path);
        self.nodes.push(Node::Value(path));
        Ok(kind)
    }

    fn has(&mut self) -> Parsed<Option<ValueType>> {
        self.expect("(")?;
        let at = self.at;
        let path = self.path()?;
        if path.len() < 2 || self.text_since(at).trim_end().ends_with(']') {
            let detail = "`has` needs a path that ends in `.name`; for other names, write `'name' in OBJECT`";
            return Err(self.error(at, detail));
        }

        self.expect(")")?;
        self.nodes.push(Node::Has(path));
        Ok(Some(ValueType::Boolean))
    }

    fn path(&mut self) -> Parsed<Vec<Segment>> {
        let mut path = vec![self.root()?];
        loop {
            let before = self.at;
            if self.accept("[") {
                path.push(self.subscript()?);
            } else if self.accept(".") && !self.is_at_call() {
                let field = self.field(&path)?;
                path.push(field);
            } else {
                self.at = before;
                return Ok(path);
            }
        }
    }

    fn root(&mut self) -> Parsed<Segment> {
        let name = self.word();
        if !is_identifier(name) || self.remedy().is_some() {
            return Err(self.unexpected("a value"));
        }
        if self.is_at_call() {
            return Err(self.unknown_function());
        }
        if !self.roots.contains(&name) {
            let detail = format!(
                "`{}` is not a value here; a path begins with `{}`, and a string needs quotes",
                shortened(name),
                self.roots.join("`, `")
            );
            return Err(self.error(self.at, &detail));
        }

        self.path_count += 1;
        if self.path_count > EXPRESSION_PATHS_MAX {
            let detail =
                format!("an expression may have at most {EXPRESSION_PATHS_MAX} paths; use `in [a, b]`");
            return Err(self.error(self.at, &detail));
        }
        self.advance(name.len());
        Ok(Segment::Field(name.into()))
    }

    /// Parses the name after a `.`.
    fn field(&mut self, parent: &[Segment]) -> Parsed<Segment> {
        let mut words = self.rest().split(|character| character != '-' && !is_word_character(character));
        let name = words.next().unwrap_or_default().trim_end_matches('-');
        if name.is_empty() {
            return Err(self.error(self.at, "expected the name of a field after `.`"));
        }
        if !is_identifier(name) {
            let name = shortened(name);
            let subscript = if name.parse::<u32>().is_ok() { name.clone() } else { format!("'{name}'") };
            let detail = format!("`{name}` cannot follow a `.`; write `{}[{subscript}]`", Written(parent));
            return Err(self.error(self.at, &detail));
        }

        self.advance(name.len());
        Ok(Segment::Field(name.into()))
    }

    /// Parses what follows a `[`.
    fn subscript(&mut self) -> Parsed<Segment> {
        let at = self.at;
        let segment = match self.literal()? {
            Some(Json::Text(name)) => Some(Segment::Field(name)),
            Some(Json::Plain(number)) => number.parse().ok().map(Segment::Index),
            _ => None,
        };
        let segment =
            segment.ok_or_else(|| self.error(at, "expected a name in quotes, or an index from 0 on"))?;
        self.expect("]")?;
        Ok(segment)
    }
}

/// The type of a path that has the same one in every task.
fn known_kind(path: &[Segment]) -> Option<ValueType> {
    let is_text = match path {
        [Segment::Field(root), Segment::Field(field)] => {
            root == "event" && (field == "name" || field == "at")
        }
        [Segment::Field(root), _, Segment::Field(field)] => root == "steps" && field == "status",
        _ => false,
    };
    is_text.then_some(ValueType::Text)
}
