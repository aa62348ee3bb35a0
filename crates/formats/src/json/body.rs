//! Declares a request body once, and derives its reader, its `Serialize` and its OpenAPI schema.
//!
//! Serde's `Deserialize` cannot be the reader: it stops at the first error and knows no JSON Pointers.

use std::sync::Arc;

use escapement_base::enum_names::EnumNames as _;
use escapement_base::identifier::TaskId;
use escapement_base::rate::Rate;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::monitoring::deadline::Deadline;
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::tasks::definition::WorkKind;
use escapement_domain::tasks::retry_on::Numbers;
use escapement_schedule::calendar::{NamedDays, Window};
use serde::Serialize;

use super::{Field, raw};

/// Declares a JSON object of a request: the struct, `read(field, context…, errors)` and `Serialize`.
///
/// ```text
/// request_body! {
///     /// Becomes the description of the schema.
///     #[derive(Debug, ToSchema)]
///     pub(crate) struct Window("a window", now: Timestamp) ignoring ["version"] {
///         name: String = required(read::line(64)),
///         until: Option<Timestamp> as Option<String> = optional(Field::instant),
///         every: Span as String = optional(read::span(MIN..=MAX)) or Span::minutes(1),
///     }
///     check |object, errors| check_until(object, until, now, errors)
/// }
/// ```
///
/// - The parentheses hold the object's name in error messages, then any further parameters of `read`.
/// - `ignoring` lists response fields that a client may send back.
/// - `for Type`, before `ignoring`, adds conversions from and to a type that has the same fields.
/// - `as Type` gives the JSON type of a field where it differs from the Rust type; see [`Encode`].
///   `as Type | function` computes that value from the whole object.
/// - A reader is a `FnOnce(&Field, &mut ValidationErrors) -> Option<T>`. `required(reader, hint)` adds a
///   hint to the error for a missing field. The reader of `required_among` gets the object's `Fields` instead,
///   for a field that has a second spelling.
/// - Fields are read in order. Readers and defaults see the earlier fields, and `check` sees all fields,
///   each as an `Option` that is `None` if it is missing or invalid. Rules across fields therefore still
///   run when an unrelated field is invalid.
///
/// `read` returns `None` only if a required field has no value. An invalid optional field counts as
/// missing, so the result is valid only if no error was added.
#[macro_export]
macro_rules! request_body {
    (
        $(#[$($attribute:tt)*])*
        $visibility:vis struct $name:ident $(<$lifetime:lifetime>)?
            ($noun:literal $(, $context:ident: $context_type:ty)*)
            $(for $($twin:ident)::+)?
            $(ignoring $ignored:tt)?
        {
            $(
                $(#[$($field_attribute:tt)*])*
                $field:ident: $type:ty $(as $json:ty $(| $encoder:path)?)? = $presence:ident $reader:tt $(or $default:expr)?,
            )+
        }
        $(check $check:expr)?
    ) => {
        $(#[$($attribute)*])*
        $visibility struct $name $(<$lifetime>)? {
            $(
                $(#[$($field_attribute)*])*
                $(#[schema(value_type = $json)])?
                // A repetition must mention its variable; the `cfg_attr` does so without any effect.
                $(#[schema(required = false)] #[cfg_attr(any(), doc = stringify!($default))])?
                $visibility $field: $type,
            )+
        }

        impl<$($lifetime)?> $name<$($lifetime)?> {
            /// Reads the object and adds an error for every invalid or unknown field.
            $visibility fn read(
                object: &$crate::json::Field<$($lifetime)?>,
                $($context: $context_type,)*
                errors: &mut $crate::json::ValidationErrors,
            ) -> Option<Self> {
                let mut fields = object.object(errors)?;
                $(fields.ignore(&$ignored);)?
                $(let $field = $crate::request_body!(@read fields errors $field $presence $reader);)+
                $(object.check(errors, $check);)?
                fields.finish($noun, errors);
                Some(Self { $($field: $crate::request_body!(@value $field $presence $($default)?),)+ })
            }
        }

        impl<$($lifetime)?> ::serde::Serialize for $name<$($lifetime)?> {
            fn serialize<S: ::serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                use ::serde::ser::SerializeStruct as _;
                let length = [$(stringify!($field)),+].len();
                let mut object = serializer.serialize_struct(stringify!($name), length)?;
                $(
                    let value = $crate::request_body!(@encode self, &self.$field $(, $json $(, $encoder)?)?);
                    object.serialize_field($crate::request_body!(@key $field), &value)?;
                )+
                object.end()
            }
        }

        $crate::request_body!(@convert $name [$($($twin)::+)?] $($field)+);
    };

    (@key r#do) => { "do" };
    (@key r#in) => { "in" };
    (@key r#ref) => { "ref" };
    (@key $field:ident) => { stringify!($field) };

    (@read $fields:ident $errors:ident $field:ident optional($reader:expr)) => {
        $fields.read($crate::request_body!(@key $field), $errors, $reader)
    };
    (@read $fields:ident $errors:ident $field:ident required($reader:expr)) => {
        $fields.read_required($crate::request_body!(@key $field), None, $errors, $reader)
    };
    (@read $fields:ident $errors:ident $field:ident required($reader:expr, $hint:expr)) => {
        $fields.read_required($crate::request_body!(@key $field), Some($hint), $errors, $reader)
    };

    (@read $fields:ident $errors:ident $field:ident required_among($reader:expr)) => {
        $fields.read_with($errors, $reader)
    };
    (@value $field:ident required) => { $field? };
    (@value $field:ident required_among) => { $field? };
    (@value $field:ident optional) => { $field };
    (@value $field:ident optional $default:expr) => {
        match $field {
            Some(value) => value,
            None => $default,
        }
    };

    (@encode $object:expr, $value:expr) => { $value };
    (@encode $object:expr, $value:expr, $json:ty) => { <$json as $crate::json::Encode<_>>::encode($value) };
    (@encode $object:expr, $value:expr, $json:ty, $encoder:path) => { $encoder($object) };

    (@convert $name:ident [] $($field:ident)+) => {};
    (@convert $name:ident [$twin:ty] $($field:ident)+) => {
        impl From<$twin> for $name {
            fn from(value: $twin) -> Self {
                Self { $($field: value.$field),+ }
            }
        }

        impl From<$name> for $twin {
            fn from(body: $name) -> Self {
                Self { $($field: body.$field),+ }
            }
        }

        impl $crate::json::Encode<$twin> for $name {
            fn encode(value: &$twin) -> impl ::serde::Serialize {
                Self::from(<$twin>::clone(value))
            }
        }
    };
}

/// Declares an enum that is a string in JSON. [`Field::word`] reads it.
#[macro_export]
macro_rules! string_enum {
    (
        $(#[$($attribute:tt)*])*
        $visibility:vis enum $name:ident { $($(#[$($variant_attribute:tt)*])* $variant:ident = $word:tt,)+ }
    ) => {
        $(#[$($attribute)*])*
        #[derive(Clone, Copy, PartialEq, Eq)]
        $visibility enum $name {
            $($(#[$($variant_attribute)*])* #[serde(rename = $word)] $variant,)+
        }

        impl ::escapement_base::enum_names::EnumNames for $name {
            const NAMES: &'static [(&'static str, Self)] = &[$(($word, Self::$variant)),+];

            fn word(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }
        }
    };
}

/// Writes a `T` as the JSON type `Self`, for a field that is declared `T as Self`.
///
/// The `Serialize` of a domain type is its storage format, which is not what the API shows.
pub trait Encode<T> {
    /// Returns the value in its JSON form.
    fn encode(value: &T) -> impl Serialize;
}

impl<T, Json: Encode<T>> Encode<Option<T>> for Option<Json> {
    fn encode(value: &Option<T>) -> impl Serialize {
        value.as_ref().map(Json::encode)
    }
}

impl<T, Json: Encode<T>> Encode<Vec<T>> for Vec<Json> {
    fn encode(values: &Vec<T>) -> impl Serialize {
        values.iter().map(Json::encode).collect::<Vec<_>>()
    }
}

macro_rules! encode_with_display {
    ($($type:ty),+) => {$(
        impl Encode<$type> for String {
            fn encode(value: &$type) -> impl Serialize {
                value.to_string()
            }
        }
    )+};
}

encode_with_display!(Arc<str>, Day, Deadline, NamedDays, Numbers, Rate, Span, TaskId, Timestamp, u64, Window);

impl Encode<WorkKind> for String {
    fn encode(kind: &WorkKind) -> impl Serialize {
        kind.word()
    }
}

impl Encode<Field<'_>> for String {
    fn encode(field: &Field<'_>) -> impl Serialize {
        raw(field.node.text())
    }
}

/// For text that is JSON already.
impl Encode<Arc<str>> for serde_json::Value {
    fn encode(text: &Arc<str>) -> impl Serialize {
        raw(text)
    }
}

/// Reads a decimal number, in thousandths.
#[derive(Clone, Copy, Debug)]
pub struct PerMille(pub u32);

impl Encode<PerMille> for f64 {
    fn encode(value: &PerMille) -> impl Serialize {
        f64::from(value.0) / 1_000.0
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use utoipa::{PartialSchema as _, ToSchema};

    use super::*;
    use crate::json::{ValidationError, parse, read};

    request_body! {
        /// A range.
        #[derive(Debug, PartialEq, ToSchema)]
        struct SampleRange("a range", most: u8) ignoring ["version"] {
            name: String = required(read::line(8)),
            low: Option<u8> = optional(read::integer(0..=most)),
            high: Option<u8> = optional(read::integer(0..=most)),
            /// The step.
            every: Span as String = optional(read::span(Span(1)..=Span::hours(1))) or Span::minutes(1),
        }
        check |_, errors| if low.zip(high).is_some_and(|(low, high)| low > high) {
            errors.add("/low", "above `high`");
        }
    }

    fn range(text: &str) -> Result<SampleRange, Vec<ValidationError>> {
        let node = parse(text.as_bytes()).expect("JSON");
        read::document(node, |field, errors| SampleRange::read(field, 9, errors))
    }

    #[test]
    fn a_missing_field_hides_no_other_error() {
        let errors =
            range(r#"{"low": 5, "high": 2, "every": 7, "nmae": "a", "version": 1}"#).expect_err("invalid");
        let pointers: Vec<&str> = errors.iter().map(|error| error.pointer.as_str()).collect();
        assert_eq!(pointers, ["/name", "/every", "/low", "/nmae"]);
        assert!(errors[3].detail.contains("did you mean `name`?"), "{errors:?}");
    }

    #[test]
    fn a_serialized_body_is_read_back_unchanged() {
        let body = range(r#"{"name": "a", "low": 3}"#).expect("valid");
        let text = serde_json::to_string(&body).expect("JSON");
        assert_eq!(text, r#"{"name":"a","low":3,"high":null,"every":"1m"}"#);
        assert_eq!(range(&text), Ok(body));
    }

    #[test]
    fn the_schema_has_the_json_types_and_requires_what_the_reader_requires() {
        let schema = serde_json::to_value(SampleRange::schema()).expect("JSON");
        assert_eq!(schema["required"], json!(["name"]));
        assert_eq!(schema["properties"]["every"], json!({ "type": "string", "description": "The step." }));
    }
}
