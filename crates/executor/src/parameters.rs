//! Validates an attempt's parameters before it starts, and substitutes values into the actions that cannot
//! refer to secrets.
//!
//! Invariant: no attempt starts with a value that its schema rejects. Values from events reach an execution
//! unchecked, because the replicated state must not depend on a validator.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_actors::pool::{Lane, Pool};
use escapement_actors::ports::{
    AttemptEnd, AttemptOrder, Clock, Executor, Finished, OutputChunk, OutputSink, OutputStream,
};
use escapement_base::json::Alteration;
use escapement_base::limits::{EVENT_PAYLOAD_BYTES_MAX, PARAMETER_VALUES_BYTES_MAX};
use escapement_domain::dependencies::rules::chains::AttemptValues;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::parameters::Parameter;
use escapement_formats::json::shown;
use escapement_formats::schema::ParameterSchema;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::{failure, secrets};

/// Bytes of values and schemas whose check is cheaper than passing it to another thread.
const QUICK_CHECK_BYTES_MAX: usize = 1_024;

/// Validates an attempt's values, and substitutes them into a queue payload or the parameters of a builtin.
/// Calls and programs are returned unchanged: they get their values together with their secrets.
///
/// # Errors
/// A message that says which value is missing or invalid.
pub fn with_checked_values(mut action: Action, values: &AttemptValues) -> Result<Action, String> {
    if !values.parameters.is_empty() {
        check_values(values)?;
    }
    if let Action::Queue { payload: Some(json), .. } | Action::Builtin { parameters: Some(json), .. } =
        &mut action
    {
        secrets::substitute_values(json, &values.document)?;
    }
    Ok(action)
}

/// Validates values against the schemas of their parameters.
///
/// # Errors
/// A message that says which value is missing or invalid.
pub fn check_values(values: &AttemptValues) -> Result<(), String> {
    let document = secrets::parse_values(&values.document)?;
    let given = document.field("parameters");
    for (name, parameter) in &values.parameters {
        let Some(value) = given.and_then(|given| given.field(name)) else {
            let used_bytes = given.map_or(0, |given| given.to_string().len());
            return Err(missing_value(name, parameter, used_bytes));
        };
        let advice = parameter
            .previous_pointer()
            .map_or("", |_| "; it comes from the previous result, and a run with `--param` replaces it");
        if let Some(alteration) = Alteration::within(value) {
            return Err(alteration.error(&format!("the parameter `{name}`")) + advice);
        }

        let checked =
            ParameterSchema::cached(&parameter.schema).and_then(|schema| schema.check(&value.to_string()));
        checked.map_err(|error| {
            format!("invalid parameter `{name}{}`: {}{advice}", error.pointer, error.detail)
        })?;
    }
    Ok(())
}

/// The error for a parameter without a value, when the other values have `used_bytes`.
fn missing_value(name: &str, parameter: &Parameter, used_bytes: usize) -> String {
    let from = parameter.from.as_deref();
    let source =
        from.map_or_else(|| "none was given".into(), |from| format!("the cause has no `{}`", shown(from)));
    let error = format!("the parameter `{name}` has no value: {source}");

    // A value that does not fit is left out too, and the attempt does not have the cause to tell which happened.
    // A payload is small, but a default or the result of a workflow can exceed the limit.
    let is_from_event = parameter.default.is_none() && from.is_some_and(|from| from.starts_with("/event/"));
    if is_from_event && used_bytes + EVENT_PAYLOAD_BYTES_MAX <= PARAMETER_VALUES_BYTES_MAX {
        return error;
    }
    format!(
        "{error}, or the values exceed {PARAMETER_VALUES_BYTES_MAX} bytes in total; a larger value must be a \
         parameter of `type: file`"
    )
}

/// Whether checking this many bytes of values is cheaper than passing the work to another thread.
#[must_use]
pub fn is_quick_to_check(parameters: &BTreeMap<String, Parameter>, value_bytes: usize) -> bool {
    let schema_bytes: usize = parameters.values().map(|parameter| parameter.schema.len()).sum();
    value_bytes + schema_bytes <= QUICK_CHECK_BYTES_MAX
        && parameters.values().all(|parameter| !parameter.schema.contains("pattern"))
}

/// As [`with_checked_values`], on another thread: compiling and matching patterns can take many milliseconds.
async fn check_in_background(
    tenant: &str,
    action: Action,
    values: Arc<AttemptValues>,
) -> Result<Action, String> {
    if values.parameters.is_empty() || is_quick_to_check(&values.parameters, values.document.len()) {
        return with_checked_values(action, &values);
    }
    Pool::Threads.run(Lane::Checking, tenant, move || with_checked_values(action, &values)).await
}

/// Checks an attempt's values before passing it to the inner executor.
pub(crate) struct ValueChecker {
    pub(crate) inner: Arc<dyn Executor>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Executor for ValueChecker {
    fn run(
        &self,
        mut order: AttemptOrder,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        let Some(values) = order.values.clone() else { return self.inner.run(order, output, cancel) };
        let (inner, clock) = (self.inner.clone(), self.clock.clone());
        async move {
            match check_in_background(&order.tenant, order.action, values).await {
                Ok(action) => {
                    order.action = action;
                    inner.run(order, output, cancel).await
                }
                Err(error) => {
                    output.write(OutputChunk {
                        at: clock.now(),
                        stream: OutputStream::System,
                        text: error.clone(),
                    });
                    AttemptEnd::from(failure(FailureClass::Inputs, error)).into()
                }
            }
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payload_with(parameters: &str) -> Result<Action, String> {
        let count = Parameter {
            schema: r#"{"type":"integer","minimum":1}"#.into(),
            default: None,
            from: Some("/event/payload/n".into()),
        };
        let values = AttemptValues {
            document: format!(r#"{{"parameters":{parameters}}}"#),
            parameters: [("count".to_owned(), count)].into(),
        };
        with_checked_values(queued(r#"["{{parameters.count}}","{{secrets.key}}"]"#), &values)
    }

    fn queued(payload: &str) -> Action {
        Action::Queue { queue: "q".into(), payload: Some(payload.into()) }
    }

    #[test]
    fn a_payload_gets_values_but_no_secrets() {
        assert_eq!(payload_with(r#"{"count":3}"#), Ok(queued(r#"[3,"{{secrets.key}}"]"#)));
    }

    #[test]
    fn an_altered_value_is_named_and_not_substituted() {
        let error = payload_with(r#"{"count":{"$masked":"***"}}"#).expect_err("masked");
        assert!(error.starts_with("cannot read the parameter `count`: a secret"), "{error}");

        let document = r#"{"steps":{"a":{"result":{"status":200,"body":{"$truncated":"[1,"}}}}}"#.into();
        let values = AttemptValues { document, parameters: BTreeMap::new() };
        let read = |path: &str| with_checked_values(queued(&format!(r#""{{{{steps.a.{path}}}}}""#)), &values);
        for path in ["result", "result.body", "result.body.rows"] {
            let error = read(path).expect_err("cut");
            assert!(error.starts_with(&format!("cannot read `steps.a.{path}`: it was cut")), "{error}");
        }
        assert_eq!(read("result.status"), Ok(queued("200")));
        assert_eq!(read("result.body.$truncated"), Ok(queued(r#""[1,""#)));
    }

    #[test]
    fn an_invalid_or_missing_value_is_named() {
        let invalid = payload_with(r#"{"count":0}"#).expect_err("too small");
        assert!(invalid.starts_with("invalid parameter `count`: "), "{invalid}");
        let missing = payload_with("{}").expect_err("no value");
        assert!(missing.ends_with("`count` has no value: the cause has no `/event/payload/n`"), "{missing}");
    }

    #[test]
    fn the_size_limit_is_named_if_the_missing_value_may_have_exceeded_it() {
        let others = format!(r#"{{"text":"{}"}}"#, "x".repeat(PARAMETER_VALUES_BYTES_MAX - 100));
        let missing = payload_with(&others).expect_err("no value");
        assert!(missing.contains("or the values exceed"), "{missing}");
    }
}
