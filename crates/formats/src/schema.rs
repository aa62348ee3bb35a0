//! The JSON Schema (draft 2020-12) of a parameter.
//!
//! Invariant: validation reads no file or URL, and its work is bounded. Schemas cannot refer to other schemas,
//! their size is limited, and patterns run on an engine without backtracking.

use std::collections::BTreeMap;
use std::sync::Arc;

use boon::{Compiler, Draft, ErrorKind, SchemaIndex, Schemas, SchemeUrlLoader};
use escapement_base::json::Json;
use escapement_base::limits::PARAMETER_VALUES_BYTES_MAX;
use escapement_domain::tasks::parameter_kinds::{ParameterKind, Upload, ciphertext, passed_artifact};
use parking_lot::Mutex;
use regex::RegexBuilder;
use regex_syntax::hir::{Hir, HirKind, Look};
use serde_json::{Number, Value};

use crate::json::{ValidationError, escaped, shown, suggestion};

/// How deep schemas may be nested.
const DEPTH_MAX: usize = 8;
/// The number of schemas in one parameter, including its own.
const SUBSCHEMAS_MAX: usize = 64;
const PATTERN_BYTES_MAX: usize = 256;
/// The size of a compiled pattern, to which the time per matched byte is proportional.
const COMPILED_PATTERN_BYTES_MAX: usize = 512 * 1024;
/// The steps that a schema may take for each byte of a value, in the worst case.
const COST_MAX: usize = 1_000;
/// The cost of applying one schema. The shortest value in a list has two bytes.
const SUBSCHEMA_COST: usize = 4;
/// Messages can quote a value or a long `enum`.
const MESSAGE_BYTES_MAX: usize = 512;
/// The cache of compiled schemas is emptied when it has this many.
const CACHED_MAX: usize = 128;
const NOT_A_FILE: &str = "expected a file: the response to its upload, or in a call `{artifact: STEP/PATH}`";
const LOCATION: &str = "urn:escapement:parameter";

/// Keywords whose value is a schema, a list of schemas, and an object of schemas.
const OF_SCHEMA: [&str; 8] =
    ["items", "contains", "additionalProperties", "propertyNames", "not", "if", "then", "else"];
const OF_LIST: [&str; 4] = ["prefixItems", "allOf", "anyOf", "oneOf"];
const OF_OBJECT: [&str; 3] = ["properties", "patternProperties", "dependentSchemas"];
const PLAIN: [&str; 24] = [
    "type",
    "enum",
    "const",
    "title",
    "description",
    "examples",
    "format",
    "pattern",
    "minLength",
    "maxLength",
    "minimum",
    "maximum",
    "exclusiveMinimum",
    "exclusiveMaximum",
    "multipleOf",
    "minItems",
    "maxItems",
    "uniqueItems",
    "minContains",
    "maxContains",
    "required",
    "dependentRequired",
    "minProperties",
    "maxProperties",
];
const FORMATS: [&str; 12] = [
    "date",
    "time",
    "date-time",
    "duration",
    "email",
    "hostname",
    "ipv4",
    "ipv6",
    "uri",
    "uri-reference",
    "uuid",
    "json-pointer",
];

/// A compiled schema.
pub struct ParameterSchema {
    schemas: Schemas,
    root: SchemaIndex,
    kind: ParameterKind,
}

impl std::fmt::Debug for ParameterSchema {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("ParameterSchema")
    }
}

impl ParameterSchema {
    /// As [`ParameterSchema::compile`], for a schema that checks many values.
    ///
    /// # Errors
    /// The first problem, with a pointer into the schema.
    pub fn cached(text: &str) -> Result<Arc<Self>, ValidationError> {
        static CACHE: Mutex<BTreeMap<String, Arc<ParameterSchema>>> = Mutex::new(BTreeMap::new());
        if let Some(schema) = CACHE.lock().get(text) {
            return Ok(schema.clone());
        }
        let schema = Arc::new(Self::compile(text)?);
        let mut cache = CACHE.lock();
        if cache.len() >= CACHED_MAX {
            cache.clear();
        }
        cache.insert(text.to_owned(), schema.clone());
        Ok(schema)
    }

    /// Compiles a schema from JSON text.
    ///
    /// # Errors
    /// The first problem, with a pointer into the schema.
    pub fn compile(text: &str) -> Result<Self, ValidationError> {
        let mut schema = parse(text)?;
        let kind = take_kind(&mut schema)?;
        let mut count = 0;
        visit(&schema, "", 0, &mut |subschema, pointer| {
            count += 1;
            if count > SUBSCHEMAS_MAX {
                return Err(error(
                    "",
                    format!("a parameter may consist of at most {SUBSCHEMAS_MAX} schemas"),
                ));
            }
            check_keywords(subschema, pointer)
        })?;
        let mut compiler = Compiler::new();
        // The default loader reads files.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.set_default_draft(Draft::V2020_12);
        compiler.enable_format_assertions();
        let mut schemas = Schemas::new();
        compiler.add_resource(LOCATION, schema).map_err(|cause| error("", cause.to_string()))?;
        match compiler.compile(LOCATION, &mut schemas) {
            Ok(root) => Ok(Self { schemas, root, kind }),
            Err(boon::CompileError::ValidationError { src, .. }) => Err(first_cause(&src)),
            Err(other) => Err(error("", format!("invalid JSON Schema: {other:#}"))),
        }
    }

    /// Validates a value given as JSON text.
    ///
    /// # Errors
    /// The first problem, with a pointer into the value.
    pub fn check(&self, value: &str) -> Result<(), ValidationError> {
        let is = |test: fn(&Json) -> bool| Json::parse(value).as_ref().is_some_and(test);
        match self.kind {
            ParameterKind::File if is(|it| Upload::of(it).is_some() || passed_artifact(it).is_some()) => {
                return Ok(());
            }
            ParameterKind::File => return Err(error("", NOT_A_FILE)),
            // It was checked before it was encrypted, and is checked again once it is decrypted.
            ParameterKind::Secret if is(|it| ciphertext(it).is_some()) => return Ok(()),
            ParameterKind::Secret | ParameterKind::Plain => {}
        }

        let value = parse(value)?;
        match self.schemas.validate(&value, self.root) {
            // The usual messages quote the value.
            Err(_) if self.kind == ParameterKind::Secret => {
                Err(error("", "the secret value must be a string that fits the parameter's schema"))
            }
            Err(cause) if !is_rounding_error(&cause) => Err(first_cause(&cause)),
            _ => Ok(()),
        }
    }
}

/// Removes `secret` and `type: file`, which JSON Schema does not have.
fn take_kind(schema: &mut Value) -> Result<ParameterKind, ValidationError> {
    let Some(keywords) = schema.as_object_mut() else { return Ok(ParameterKind::Plain) };
    let secret = keywords.remove("secret");
    if secret.as_ref().is_some_and(|secret| !secret.is_boolean()) {
        return Err(error("/secret", "expected `true` or `false`"));
    }

    let is_secret = secret == Some(Value::Bool(true));
    let (kind, noun, allowed): (_, _, &[&str]) = match keywords.remove_entry("type") {
        Some((_, named)) if named == "file" && is_secret => {
            return Err(error("/secret", "a file cannot be secret; a secret string can have several lines"));
        }
        Some((_, named)) if named == "file" => (ParameterKind::File, "a file", &[]),
        Some((_, named)) if is_secret && named != "string" => {
            return Err(error("/type", "a secret parameter is a string"));
        }
        _ if is_secret => {
            (ParameterKind::Secret, "a secret", &["format", "pattern", "minLength", "maxLength"])
        }
        named => {
            keywords.extend(named);
            return Ok(ParameterKind::Plain);
        }
    };

    let is_allowed =
        |keyword: &str| ["title", "description"].contains(&keyword) || allowed.contains(&keyword);
    if let Some(other) = keywords.keys().find(|keyword| !is_allowed(keyword)) {
        return Err(error(format!("/{}", escaped(other)), format!("{noun} cannot have `{}`", shown(other))));
    }
    keywords.insert("type".into(), "string".into());
    Ok(kind)
}

/// The number of regular expressions in a schema, which decides how long it takes to compile.
#[must_use]
pub fn count_patterns(schema: &str) -> usize {
    let mut count = 0;
    // An invalid schema is reported when it is compiled.
    let _ = visit(&parse(schema).unwrap_or_default(), "", 0, &mut |subschema, _| {
        count += patterns(subschema).count();
        Ok(())
    });
    count
}

/// Refuses a valid schema that could take too long for a value. Only saving checks this, so stored tasks keep running.
///
/// # Errors
/// The schema's cost, and how to lower it.
pub fn check_schema_cost(schema: &str) -> Result<(), ValidationError> {
    let mut cost: usize = 0;
    visit(&parse(schema)?, "", 0, &mut |subschema, pointer| {
        // Only a nested schema is applied many times to one value.
        let compared = subschema["enum"].as_array().filter(|_| !pointer.is_empty()).map_or(0, Vec::len);
        cost = cost.saturating_add(SUBSCHEMA_COST + compared / 4);
        for (keyword, pattern) in patterns(subschema) {
            cost = cost.saturating_add(pattern_cost(pattern, pointer.is_empty() && keyword == "pattern"));
        }
        Ok(())
    })?;
    if cost <= COST_MAX {
        return Ok(());
    }
    let detail = format!(
        "the schema is too costly to check: it takes {cost} steps for each byte, and at most {COST_MAX} are allowed; use \
         `minLength` and `maxLength` instead of large repetition counts, or fewer patterns"
    );
    Err(error("", detail))
}

/// Without backtracking, each byte advances at most every position of a pattern.
fn pattern_cost(pattern: &str, is_matched_once: bool) -> usize {
    let Ok(parsed) = regex_syntax::parse(&with_ascii_classes(pattern)) else { return 0 };
    let is_anchored = parsed.properties().look_set_prefix().contains(Look::Start);
    let bytes_read = parsed.properties().maximum_len().filter(|_| is_anchored && is_matched_once);
    let bytes_read = bytes_read.unwrap_or(usize::MAX).min(PARAMETER_VALUES_BYTES_MAX);
    positions(&parsed).saturating_mul(bytes_read) / PARAMETER_VALUES_BYTES_MAX
}

/// The characters and classes in a pattern, with its repetitions written out.
fn positions(pattern: &Hir) -> usize {
    match pattern.kind() {
        HirKind::Empty | HirKind::Look(_) | HirKind::Class(_) => 1,
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Capture(group) => positions(&group.sub),
        HirKind::Repetition(repeated) => {
            positions(&repeated.sub).saturating_mul(repeated.max.unwrap_or(repeated.min).max(1) as usize)
        }
        HirKind::Concat(parts) | HirKind::Alternation(parts) => {
            parts.iter().map(positions).fold(0, usize::saturating_add)
        }
    }
}

fn parse(text: &str) -> Result<Value, ValidationError> {
    serde_json::from_str(text).map_err(|cause| error("", format!("cannot be validated: {cause}")))
}

fn error(pointer: impl Into<String>, detail: impl Into<String>) -> ValidationError {
    let mut detail = detail.into();
    if detail.len() > MESSAGE_BYTES_MAX {
        detail.truncate(detail.floor_char_boundary(MESSAGE_BYTES_MAX));
        detail.push('…');
    }
    ValidationError { pointer: pointer.into(), detail }
}

/// The validator divides binary fractions, for which 19.99 is no multiple of 0.01.
fn is_rounding_error(cause: &boon::ValidationError<'_, '_>) -> bool {
    match &cause.kind {
        ErrorKind::MultipleOf { got, want } => is_decimal_multiple(got, want).unwrap_or(false),
        ErrorKind::AnyOf | ErrorKind::OneOf(None) | ErrorKind::Contains => {
            cause.causes.iter().any(is_rounding_error)
        }
        _ => !cause.causes.is_empty() && cause.causes.iter().all(is_rounding_error),
    }
}

fn is_decimal_multiple(number: &Number, unit: &Number) -> Option<bool> {
    // The digits and the power of ten of the shortest decimal that denotes the number.
    let decimal = |number: &Number| {
        let text = format!("{:e}", number.as_f64()?);
        let (digits, exponent) = text.split_once('e')?;
        let places = i32::try_from(digits.split_once('.').map_or(0, |(_, fraction)| fraction.len())).ok()?;
        Some((digits.replace('.', "").parse::<i128>().ok()?, exponent.parse::<i32>().ok()? - places))
    };
    let ((digits, exponent), (unit_digits, unit_exponent)) = (decimal(number)?, decimal(unit)?);
    let scale = 10_i128.checked_pow(u32::try_from(exponent - unit_exponent).ok()?)?;
    Some(digits.checked_mul(scale)?.checked_rem(unit_digits)? == 0)
}

fn first_cause(cause: &boon::ValidationError<'_, '_>) -> ValidationError {
    let first = cause.causes.iter().find(|cause| !is_rounding_error(cause));
    if let Some(first) = first.filter(|_| !matches!(cause.kind, ErrorKind::OneOf(Some(_)))) {
        return first_cause(first);
    }
    let detail = match &cause.kind {
        ErrorKind::Type { got, want } => {
            let allowed: Vec<String> = want.iter().map(|kind| kind.to_string()).collect();
            format!("expected {}, got {got}", allowed.join(" or "))
        }
        ErrorKind::Enum { want } => {
            let allowed: Vec<String> = want.iter().map(Value::to_string).collect();
            format!("expected one of {}", allowed.join(", "))
        }
        ErrorKind::Minimum { got, want } => format!("must be at least {want}, got {got}"),
        ErrorKind::Maximum { got, want } => format!("must be at most {want}, got {got}"),
        ErrorKind::Pattern { want, .. } => format!("must match the pattern `{want}`"),
        other => other.to_string(),
    };
    error(cause.instance_location.to_string(), detail)
}

/// Calls `each` with a schema and all schemas in it.
fn visit(
    schema: &Value,
    pointer: &str,
    depth: usize,
    each: &mut impl FnMut(&Value, &str) -> Result<(), ValidationError>,
) -> Result<(), ValidationError> {
    if depth > DEPTH_MAX {
        return Err(error(pointer, format!("schemas may be nested at most {DEPTH_MAX} deep")));
    }
    each(schema, pointer)?;
    for (keyword, value) in schema.as_object().into_iter().flatten() {
        let place = format!("{pointer}/{}", escaped(keyword));
        if OF_SCHEMA.contains(&keyword.as_str()) {
            visit(value, &place, depth + 1, each)?;
        } else if OF_LIST.contains(&keyword.as_str()) {
            for (index, element) in value.as_array().into_iter().flatten().enumerate() {
                visit(element, &format!("{place}/{index}"), depth + 1, each)?;
            }
        } else if OF_OBJECT.contains(&keyword.as_str()) {
            for (name, field) in value.as_object().into_iter().flatten() {
                visit(field, &format!("{place}/{}", escaped(name)), depth + 1, each)?;
            }
        }
    }
    Ok(())
}

/// Refuses what JSON Schema would ignore, such as a misspelt keyword, and what has no bound.
fn check_keywords(schema: &Value, pointer: &str) -> Result<(), ValidationError> {
    let known = [&PLAIN[..], &OF_SCHEMA, &OF_LIST, &OF_OBJECT].concat();
    for (keyword, value) in schema.as_object().into_iter().flatten() {
        let detail = match (keyword.as_str(), value) {
            ("format", Value::String(format)) if !FORMATS.contains(&format.as_str()) => {
                format!("unknown format `{}`; {}", shown(format), suggestion(format, &FORMATS))
            }
            ("required", Value::Bool(_)) => {
                "expected a list of property names; a parameter is required unless it has a default"
                    .to_owned()
            }
            ("default" | "from" | "secret", _) => format!("`{keyword}` applies only to a whole parameter"),
            (keyword, _) if keyword.starts_with('$') => {
                format!("`{}` is not supported: write the schema out, in draft 2020-12", shown(keyword))
            }
            (keyword, _) if !known.contains(&keyword) => {
                let offered = [&["default", "from", "secret"], &known[..]].concat();
                format!("unknown keyword `{}`; {}", shown(keyword), suggestion(keyword, &offered))
            }
            _ => continue,
        };
        return Err(error(format!("{pointer}/{}", escaped(keyword)), detail));
    }
    patterns(schema).try_for_each(|(keyword, pattern)| {
        check_pattern(pattern).map_err(|detail| error(format!("{pointer}/{keyword}"), detail))
    })
}

/// The regular expressions of one schema, each with its keyword.
fn patterns(schema: &Value) -> impl Iterator<Item = (&'static str, &str)> {
    let of_names = schema["patternProperties"].as_object().into_iter().flatten();
    let of_names = of_names.map(|(pattern, _)| ("patternProperties", pattern.as_str()));
    schema["pattern"].as_str().map(|pattern| ("pattern", pattern)).into_iter().chain(of_names)
}

/// In JSON Schema these classes are ASCII, and so much smaller than the `regex` crate's.
fn with_ascii_classes(pattern: &str) -> String {
    let mut ascii = String::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match (character == '\\').then(|| characters.next()).flatten() {
            Some('d') => ascii.push_str("[0-9]"),
            Some('D') => ascii.push_str("[^0-9]"),
            Some('w') => ascii.push_str("[0-9A-Z_a-z]"),
            Some('W') => ascii.push_str("[^0-9A-Z_a-z]"),
            escape => ascii.extend([character].into_iter().chain(escape)),
        }
    }
    ascii
}

fn check_pattern(pattern: &str) -> Result<(), String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("a pattern may have at most {PATTERN_BYTES_MAX} bytes, got {}", pattern.len()));
    }
    match RegexBuilder::new(&with_ascii_classes(pattern)).size_limit(COMPILED_PATTERN_BYTES_MAX).build() {
        Ok(_) => Ok(()),
        Err(regex::Error::CompiledTooBig(_)) => {
            Err("the pattern is too complex: use `maxLength` instead of large repetition counts".into())
        }
        Err(cause) => {
            let cause = cause.to_string();
            let reason = cause.lines().next_back().unwrap_or_default().trim_start_matches("error: ");
            Err(format!("invalid pattern: {reason}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn shown_error(error: &ValidationError) -> String {
        format!("{}: {}", error.pointer, error.detail)
    }

    #[test]
    fn an_invalid_value_is_reported_with_its_place() {
        for (schema, value, expected) in [
            (json!({ "type": "integer" }), r#""7""#, ": expected integer, got string"),
            (json!({ "enum": ["shop", "crm"] }), r#""hr""#, r#": expected one of "shop", "crm""#),
            (json!({ "items": { "minimum": 1 } }), "[1,0]", "/1: must be at least 1, got 0"),
            (json!({ "pattern": r"^\w{1,200}$" }), r#""ü""#, ": must match the pattern"),
            (json!({ "pattern": "^.{1,255}$" }), r#""""#, ": must match the pattern"),
            (json!({ "format": "date" }), r#""2026-02-30""#, ": '2026-02-30' is not valid date"),
        ] {
            let compiled = ParameterSchema::compile(&schema.to_string()).expect("a valid schema");
            let found = shown_error(&compiled.check(value).expect_err(value));
            assert!(found.starts_with(expected), "{found}");
        }
    }

    #[test]
    fn the_cost_of_a_schema_is_that_of_its_slowest_value() {
        let is_allowed = |schema: Value| check_schema_cost(&schema.to_string()).is_ok();
        assert!(!is_allowed(json!({ "pattern": "[ab]*a[ab]{5000}[^ab]" })));
        assert!(!is_allowed(json!({ "allOf": vec![json!({ "pattern": "[ab]*a[ab]{50}[^ab]" }); 32] })));
        assert!(!is_allowed(json!({ "items": { "pattern": r"^\w{1,4000}$" } })));
        assert!(is_allowed(json!({ "pattern": r"^\w{1,4000}$" })), "it reads at most 4,000 bytes");
        assert!(is_allowed(json!({ "items": { "pattern": r"^[a-z0-9.-]{1,253}(:\d{1,5})?$" } })));
    }

    #[test]
    fn a_schema_that_is_invalid_or_unbounded_is_refused() {
        let deep = (0..=DEPTH_MAX).fold(json!({}), |inner, _| json!({ "not": inner }));
        for (schema, expected) in [
            (json!({ "type": "text" }), "/type: expected one of"),
            (json!({ "minimum": "1" }), "/minimum: expected number"),
            (json!({ "minimun": 1 }), "/minimun: unknown keyword `minimun`; did you mean `minimum`?"),
            (json!({ "items": { "$ref": "#" } }), "/items/$ref: `$ref` is not supported"),
            (json!({ "$schema": "file:///absent/schema.json" }), "/$schema: `$schema` is not supported"),
            (json!({ "format": "colour" }), "/format: unknown format"),
            (json!({ "pattern": "(?=a)" }), "/pattern: invalid pattern: look-around"),
            (json!({ "pattern": "(a{999}){999}" }), "/pattern: the pattern is too complex"),
            (json!({ "anyOf": vec![json!({}); SUBSCHEMAS_MAX] }), "at most 64 schemas"),
            (deep, "nested at most 8 deep"),
        ] {
            let found = shown_error(&ParameterSchema::compile(&schema.to_string()).expect_err(expected));
            assert!(found.contains(expected), "{found}");
        }
    }
}
