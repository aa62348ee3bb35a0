//! Judges the tries of a step with `poll`.
//!
//! A try that is repeated ends with a `TaskRetry` without a failure, which [`Event::is_try`] recognizes.

use std::collections::BTreeMap;

use escapement_base::json::Json;
use escapement_base::limits::COMPARED_BYTES_MAX;
use escapement_expression::Expression;

use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::executions::failure::FailureClass;
use crate::executions::state::Execution;
use crate::messages::event::{AttemptEnded, Event, GiveUpCause};
use crate::state::apply::ApplyContext;
use crate::state::budget::JSON_BYTE_COST;
use crate::tasks::sealed::Sealed;

impl ApplyContext<'_> {
    /// Replaces the event that ends an attempt, if that is a try.
    pub(crate) fn judge_try(&self, open: &Execution, event: Event) -> Event {
        let Some((whole, _, planned)) = self.replica.step_of(open) else { return event };
        let Some(poll) = planned.step.poll() else { return event };
        let (ended, result) = match &event {
            Event::TaskCompleted { ended, result, .. } => (ended, result.as_ref()),
            Event::TaskRetry { ended, .. } => (ended, None),
            _ => return self.replica.as_end_of_wait(open, event, self.at),
        };

        let values = self.values_of_try(whole, ended, result);
        let expressions = Vec::from_iter(poll.until.iter().chain(&poll.fail_if));
        let compared = Expression::compared_bytes(&expressions, &values);
        self.charge(compared.unwrap_or(COMPARED_BYTES_MAX));

        // A value may be missing until the work is done, so an expression that fails is false.
        let fatal = match &poll.fail_if {
            _ if compared.is_none() => {
                Some(format!("`until` and `fail_if` compare more than {COMPARED_BYTES_MAX} bytes of values"))
            }
            _ if self.replica.supports(Capability::AlteredValues)
                && let Err(error) = expressions.iter().try_for_each(|it| it.check_unaltered(&values)) =>
            {
                Some(format!("poll: {error}"))
            }
            Some(it) if it.evaluate(&values) == Ok(true) => {
                Some(format!("`fail_if` holds: {}", it.explain(&values)))
            }
            _ => None,
        };
        let (task, execution) = (open.task, open.id);
        if let Some(error) = fatal {
            let failure = ended.failure.or(Some(FailureClass::Other));
            let ended = AttemptEnded { failure, error: Some(error.into()), ..ended.clone() };
            return Event::TaskFailed {
                task,
                execution,
                ended,
                result: result.cloned(),
                cause: GiveUpCause::NotRetried,
            };
        }

        if let Event::TaskRetry { ended, until, retry_after, .. } = event {
            return Event::TaskRetry {
                task,
                execution,
                ended: AttemptEnded { failure: None, ..ended },
                until,
                retry_after,
            };
        }
        let Some(reason) = poll.until.as_ref().and_then(|until| until.refute(&values).unwrap_or_else(Some))
        else {
            return event;
        };
        let ended =
            AttemptEnded { error: Some(format!("`until` does not hold: {reason}").into()), ..ended.clone() };
        match open.cancelling {
            Some(cause) => {
                self.replica.as_end_of_wait(open, execution_rules::stopped(open, cause, Some(ended)), self.at)
            }
            None => Event::TaskRetry {
                task,
                execution,
                ended,
                until: self.at.plus(poll.every),
                retry_after: None,
            },
        }
    }

    fn values_of_try(&self, whole: &Execution, ended: &AttemptEnded, result: Option<&Sealed>) -> Json {
        let (exit_code, http_status) = match ended.failure {
            Some(FailureClass::ExitCode(code)) => (code, 0),
            Some(FailureClass::HttpStatus(status)) => (0, status),
            _ => (0, 0),
        };
        let failure = format!(r#"{{"exit_code":{exit_code},"http_status":{http_status}}}"#);

        let mut fields = BTreeMap::new();
        let texts = [
            ("parameters", whole.parameters()),
            ("result", result.and_then(Sealed::text)),
            ("failure", Some(&*failure)),
        ];
        for (name, text) in texts {
            self.charge(JSON_BYTE_COST * text.map_or(0, str::len));
            fields.extend(text.and_then(Json::parse).map(|value| (name.to_owned(), value)));
        }
        Json::Object(fields)
    }
}
