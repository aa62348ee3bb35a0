//! Parameters that many operations share. A handler names them in the `params` of its `#[utoipa::path]`.

use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::SchemaType;
use utoipa::openapi::{Object, RefOr, Required, Schema, Type};
use utoipa::{IntoParams, PartialSchema};

/// Declares a type that stands for a list of parameters.
macro_rules! parameters {
    ($name:ident: $($parameter:expr),+) => {
        pub(crate) struct $name;

        impl $name {
            fn list() -> Vec<Parameter> {
                vec![$($parameter),+]
            }
        }

        impl IntoParams for $name {
            // Compiled again for each operation, so it only forwards.
            fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
                Self::list()
            }
        }
    };
}

parameters!(TaskInPath: parameter(ParameterIn::Path, "id", String::schema(), "The task's id"));
parameters!(ExecutionInPath: parameter(ParameterIn::Path, "id", String::schema(), "The execution's id"));
parameters!(IdempotencyKey: parameter(
    ParameterIn::Header,
    "Idempotency-Key",
    Object::with_type(SchemaType::from_iter([Type::String, Type::Null])).into(),
    "Deduplicates retries of the request for one hour",
));
parameters!(ReadConsistency: parameter(
    ParameterIn::Query,
    "consistency",
    String::schema(),
    "`linearizable`, or `local` to read this node's state",
));
parameters!(WaitForEnd: parameter(
    ParameterIn::Query,
    "wait",
    String::schema(),
    "Responds when the execution has ended, or after this duration, up to `1m`",
));
parameters!(ExecutionSearch:
    parameter(ParameterIn::Query, "param", Vec::<String>::schema(), "`NAME=VALUE`: only executions with this value of a parameter. Up to 8, which must all match"),
    parameter(ParameterIn::Query, "error", String::schema(), "Only executions whose error contains this text, ignoring the case of ASCII letters"),
    parameter(ParameterIn::Query, "cause", String::schema(), "Only failed executions with this `cause`, from the errors of a task")
);
parameters!(Paging:
    parameter(ParameterIn::Query, "limit", u32::schema(), "Page size, 1 to 1000 (default 100)"),
    parameter(ParameterIn::Query, "cursor", String::schema(), "The `next_cursor` of the previous page")
);

/// Only a parameter in the path is required.
fn parameter(place: ParameterIn, name: &str, schema: RefOr<Schema>, description: &str) -> Parameter {
    let required = if place == ParameterIn::Path { Required::True } else { Required::False };
    let parameter = ParameterBuilder::new().name(name).parameter_in(place).required(required);
    parameter.description(Some(description)).schema(Some(schema)).build()
}
