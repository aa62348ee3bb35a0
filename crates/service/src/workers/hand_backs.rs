//! Hand-backs with a reason, and the names from which a worker sees that it is too old for a job.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Execution;
use escapement_domain::messages::command::Request;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::sealed::Sealed;
use escapement_formats::json;
use escapement_security::Permission;

use super::WorkerService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

/// The parameters of a job or a run that are not merely defaults. `opened` is its definition, if that is decoded already, and
/// `current` is its task's, if that has changed since.
pub(super) fn explicit_parameters(
    whole: &Execution,
    opened: Option<&Definition>,
    current: Option<&Sealed>,
) -> Result<Vec<String>, ServiceError> {
    let values = whole.parameters().and_then(|text| json::parse(text.as_bytes()).ok()?.entries());
    let Some(values) = values.filter(|values| !values.is_empty()) else { return Ok(Vec::new()) };
    let definition = match opened {
        Some(definition) => definition,
        None => &whole.definition.open_definition()?,
    };
    let current = current.map(Sealed::open_definition).transpose()?;

    let mut names = Vec::new();
    for (name, value) in values {
        let is_default = definition.parameters.get(&name).is_some_and(|it| it.is_default(value.text()));
        let is_given = whole.options().given_defaults.as_ref().is_some_and(|all| all.contains(name.as_str()));
        if (is_given || !is_default) && current.as_ref().is_none_or(|it| it.parameters.contains_key(&name)) {
            names.push(name);
        }
    }
    Ok(names)
}

impl<'a> WorkerService<'a> {
    /// Returns an attempt that was not started, with the reason.
    ///
    /// # Errors
    /// As [`Self::complete_attempt`].
    #[boxed('a)]
    pub async fn hand_back(
        self,
        caller: &Caller,
        execution: ExecutionId,
        token: u64,
        error: Arc<str>,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        caller.may(Permission::Work)?;
        self.held_task(caller, execution).await?;
        let request = Request::HandBack { execution, token, reason: error, since: Since };
        self.submit_for_execution(caller, execution, Intent::Shared(request)).await
    }
}
