//! The values that the cluster reads to decide a step. Its pointers and its expressions are parsed into the same paths.

use escapement_base::json::{self, Json};
use escapement_domain::workflows::{Axis, Step, Wait};
use escapement_expression::Expression;
use escapement_formats::json::escaped;

/// Where a step names a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// A JSON Pointer in `if`.
    Pointer,
    /// The expression in `if`.
    Expression,
    /// An axis of its matrix.
    Axis,
    /// An expression of `wait` or `poll`.
    Waiting,
}

/// One value that a step reads.
pub(super) struct Read {
    pub(super) source: Source,
    /// The JSON Pointer of its field, below the step and without the first slash.
    pub(super) field: String,
    pub(super) path: Vec<String>,
    /// The constant that the value is compared with.
    pub(super) compared: Option<Json>,
}

/// All that a step reads. A path that an expression compares with a constant is listed with and without it.
pub(super) fn of(step: &Step) -> Vec<Read> {
    let mut reads = Vec::new();
    for (pointer, value) in &step.condition {
        // The reader of its field has reported an invalid pointer.
        let Some(path) = json::steps(pointer) else { continue };
        let field = format!("if/{}", escaped(pointer));
        reads.push(Read { source: Source::Pointer, field, path, compared: Json::parse(value) });
    }
    for (name, axis) in &step.matrix {
        let Axis::From(pointer) = axis else { continue };
        let path = json::steps(pointer).unwrap_or_default();
        reads.push(Read { source: Source::Axis, field: format!("matrix/{name}"), path, compared: None });
    }

    let mut add = |source, field: &str, expression: Option<&Expression>| {
        let Some(expression) = expression else { return };
        let compared = expression.comparisons().into_iter().map(|(path, value)| (path, Some(value)));
        let all = compared.chain(expression.paths().into_iter().map(|path| (path, None)));
        reads.extend(all.map(|(path, compared)| Read { source, field: field.into(), path, compared }));
    };
    add(Source::Expression, "if", step.options.expression.as_ref());
    if let Some(Wait::Event { event, .. }) = step.wait() {
        add(Source::Waiting, "wait", event.expression.as_ref());
    }
    if let Some(poll) = step.poll() {
        add(Source::Waiting, "poll/until", poll.until.as_ref());
        add(Source::Waiting, "poll/fail_if", poll.fail_if.as_ref());
    }
    reads
}

impl Read {
    /// The parameter that it reads, or a part of.
    pub(super) fn parameter(&self) -> Option<&String> {
        self.path.get(1).filter(|_| self.path[0] == "parameters")
    }

    /// A dotted path as its source would spell it.
    pub(super) fn spelled(&self, path: &str) -> String {
        if self.source == Source::Pointer {
            format!("`/{}`", path.replace('.', "/"))
        } else {
            format!("`{path}`")
        }
    }
}
