//! Corrections of a retry: other values, and the current definition of its task.
//!
//! Invariant: a retry passes on every value that the job has, unless the caller has changed or removed it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::json::Json;
use escapement_base::limits::{NAME_BYTES_MAX, PARAMETER_VALUES_BYTES_MAX, PARAMETERS_MAX};
use escapement_domain::executions::inputs::ExecutionInputs;
use escapement_domain::messages::response::Rejection;
use escapement_domain::starts::StartSource;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::parameter_kinds::{ParameterKind, keeping_execution};
use escapement_domain::tasks::parameters::{Parameter, by_name};
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::state::Task;
use escapement_formats::json::{self, Field, Fields, ValidationError, ValidationErrors, read, shown};
use utoipa::ToSchema;

use super::ExecutionService;
use super::parameter_files::artifact_from;
use crate::Service;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;
use crate::tasks::waiting_jobs::{Values, misfit, validated};

/// The fields that [`RetryCorrection::take`] reads.
pub(crate) const CORRECTION_FIELDS: [&str; 4] = ["parameters", "unset", "latest", "again"];

/// What a retry changes. Each field needs the right to start the task, and is recorded.
#[derive(Clone, Debug, Default, ToSchema)]
pub struct RetryCorrection {
    /// Values that replace those of the job, by name. The others stay.
    #[schema(value_type = Option<Object>, example = json!({ "dry_run": true }))]
    parameters: Values,
    /// Parameters whose values are removed. They get their defaults, if the task still declares them.
    #[schema(value_type = Option<Vec<String>>)]
    unset: BTreeSet<String>,
    /// Whether a workflow continues with the current definition of its task. Other retries always use it. Default: false.
    #[schema(value_type = Option<bool>)]
    latest: bool,
    /// Whether it runs although its occurrence is done, resolved or under way. Default: false.
    #[schema(value_type = Option<bool>)]
    again: bool,
}

impl RetryCorrection {
    /// One that only says `again`.
    #[must_use]
    pub fn again() -> Self {
        Self { again: true, ..Self::default() }
    }

    /// Reads its fields from a body that may have others. The result is valid only if no error was added.
    pub fn take(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Self {
        let mut correction = Self::default();
        if let Some(field) = fields.take("parameters") {
            for (name, value) in field.entries_up_to(PARAMETERS_MAX, "parameters", errors).unwrap_or_default()
            {
                correction.parameters.insert(name, Json::Plain(value.node.compact()));
            }
            if field.node.compact().len() > 2 * PARAMETER_VALUES_BYTES_MAX {
                errors.add(
                    &field.pointer,
                    format!("the values may have {PARAMETER_VALUES_BYTES_MAX} bytes in all"),
                );
            }
        }

        let names =
            fields.take("unset").and_then(|list| list.elements_up_to(PARAMETERS_MAX, "names", errors));
        for field in names.unwrap_or_default() {
            let Some(name) = field.line(NAME_BYTES_MAX, errors) else { continue };
            if correction.parameters.contains_key(&name) {
                errors.add(&field.pointer, format!("`{}` also gets a value", shown(&name)));
            }
            correction.unset.insert(name);
        }

        correction.latest = fields.read("latest", errors, Field::boolean).unwrap_or(false);
        correction.again = fields.read("again", errors, Field::boolean).unwrap_or(false);
        correction
    }

    /// Reads a body that has no other fields.
    pub fn read(body: &Field<'_>, errors: &mut ValidationErrors) -> Option<Self> {
        let mut fields = body.object(errors)?;
        let correction = Self::take(&mut fields, errors);
        fields.finish("a bulk operation", errors);
        Some(correction)
    }

    /// One that changes nothing, but may say `again`.
    #[must_use]
    pub fn with_again(again: bool) -> Self {
        Self { again, ..Self::default() }
    }

    /// Whether it changes nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.changes_values() && !self.latest && !self.again
    }

    pub(crate) fn changes_values(&self) -> bool {
        !self.parameters.is_empty() || !self.unset.is_empty()
    }

    /// The form in which a bulk operation stores it.
    pub(super) fn sealed(&self) -> Sealed {
        let fields = [
            ("parameters", Json::Object(self.parameters.clone())),
            ("unset", Json::List(self.unset.iter().cloned().map(Json::Text).collect())),
            ("latest", Json::Plain(self.latest.to_string())),
        ];
        let again = self.again.then(|| ("again", Json::Plain("true".into())));
        sealed(fields.into_iter().chain(again).map(|(name, value)| (name.to_owned(), value)).collect_tree())
    }

    /// Refuses secret values and files, before the correction is recorded anywhere.
    pub(super) fn check_recordable(
        &self,
        declared: &BTreeMap<String, Parameter>,
    ) -> Result<(), ServiceError> {
        let mut special = self.parameters.clone();
        special.retain(|name, _| {
            declared.get(name).is_some_and(|it| ParameterKind::of(it) != ParameterKind::Plain)
        });
        validated(declared, special).map(drop).map_err(|faults| ServiceError::Invalid { faults })
    }

    /// Checks the values that it sets in a run with the `declared` parameters against the task's current ones. Otherwise a
    /// retry could choose a value that no start accepts any more.
    fn check_current(&self, declared: &BTreeMap<String, Parameter>, task: &Task) -> Result<(), ServiceError> {
        let current = task.definition.open_definition()?.parameters;
        let mut values = self.parameters.clone();
        // To remove a value is to choose the default of the run's definition.
        for name in &self.unset {
            if let Some(former) = declared.get(name)
                && let Some(default) = &former.default
                && current.get(name).is_none_or(|it| it.schema != former.schema)
            {
                values.insert(name.clone(), Json::Plain(default.clone()));
            }
        }

        let Err(mut faults) = validated(&current, values) else { return Ok(()) };
        for fault in &mut faults {
            fault.detail.push_str(" (a new value must also fit the task's current definition)");
        }
        Err(ServiceError::Invalid { faults })
    }

    pub(super) fn of_sealed(stored: &Sealed) -> Option<Self> {
        read::document(json::parse(stored.open().ok()?).ok()?, Self::read).ok()
    }
}

fn sealed(values: Values) -> Sealed {
    Sealed::in_clear(Json::Object(values).to_string().into_bytes())
}

/// The binding of a retry, and the parameters whose values differ from those of the job.
pub(crate) struct CorrectedBinding {
    pub(crate) binding: Option<Arc<ExecutionInputs>>,
    pub(crate) changed: BTreeSet<String>,
}

impl Service {
    /// A copy for one request, whose retries apply a correction.
    ///
    /// # Errors
    /// [`ServiceError`] if the cluster cannot do that yet.
    pub async fn correcting(&self, correction: RetryCorrection) -> Result<Self, ServiceError> {
        if correction.is_empty() {
            return Ok(self.clone());
        }
        Ok(Self { correction: Some(Arc::new(correction)), ..self.clone() })
    }

    /// Whether the retries of this copy may repeat an occurrence that has a closure.
    pub(crate) fn wants_again(&self) -> bool {
        self.correction.as_ref().is_some_and(|correction| correction.again)
    }

    /// Whether the retries of this copy give workflows their current definitions.
    pub(crate) fn wants_latest(&self) -> bool {
        self.correction.as_ref().is_some_and(|correction| correction.latest)
    }
}

impl ExecutionService<'_> {
    /// Applies the correction to a job that will run `definition`. The values of a call come from its step, so
    /// a correction does not change them.
    pub(crate) async fn corrected_binding(
        self,
        caller: &Caller,
        row: &ExecutionRow,
        (version, definition): (u32, &Sealed),
    ) -> Result<CorrectedBinding, ServiceError> {
        let mut binding = row.binding.clone();
        if let Some(binding) = binding.as_mut().filter(|it| it.options.is_corrected) {
            Arc::make_mut(binding).options.change(|options| options.is_corrected = false);
        }
        let own = self.correction.as_deref().filter(|_| row.calling_run().is_none());
        if own.is_some() {
            caller.may_start(StartSource::Manual, self.find_task(caller.tenant(), row.task).as_ref())?;
        }
        let own = own.filter(|correction| correction.changes_values());
        let is_redefined = version != row.task_version;
        if own.is_none() && !is_redefined {
            return Ok(CorrectedBinding { binding, changed: BTreeSet::new() });
        }

        let declared = definition.open_definition()?.parameters;
        let before = by_name(binding.as_ref().and_then(|it| it.parameters.as_ref()));
        let mut values = before.clone();
        let mut given = BTreeSet::new();
        if let Some(correction) = own {
            let invalid = |faults| ServiceError::Invalid { faults };
            for name in &correction.unset {
                if values.remove(name).is_none() && !declared.contains_key(name) {
                    let detail = format!("the job has no value for `{}`", shown(name));
                    return Err(invalid(vec![ValidationError { pointer: "/unset".into(), detail }]));
                }
            }
            values.extend(validated(&declared, correction.parameters.clone()).map_err(invalid)?);
            if let Some(task) = self.find_task(caller.tenant(), row.task).filter(|it| it.version != version) {
                correction.check_current(&declared, &task)?;
            }
            given.extend(correction.parameters.keys().map(|name| Arc::from(name.as_str())));
        }
        self.drop_former_defaults(row, &declared, &mut values).await?;
        for (name, parameter) in &declared {
            values.extend(
                self.artifact_now(row, parameter, before.get(name))?.map(|file| (name.clone(), file)),
            );
        }

        // The state machine has its own message for a call.
        let is_plain_call = row.calling_run().is_some() && row.workflow.is_none();
        if let Some(name) =
            values.keys().find(|name| !declared.contains_key(*name) && row.calling_run().is_none())
        {
            return Err(Rejection::LostValue(name.as_str().into(), Since).into());
        }
        if let Some(problem) = misfit(&declared, values.clone()).filter(|_| !is_plain_call) {
            let remedy = if row.calling_run().is_some() {
                "Retry from the step that called it"
            } else {
                "Correct it with `--param`"
            };
            let reason = format!(
                "cannot retry execution {} with version {version} of its task: {problem}. {remedy}",
                row.id
            );
            return Err(ServiceError::Unprepared { reason });
        }

        let differs =
            |name: &&String| values.get(*name).map(Json::to_string) != before.get(*name).map(Json::to_string);
        let changed: BTreeSet<_> = values.keys().chain(before.keys()).filter(differs).cloned().collect();
        let is_corrected = own.is_some() || row.workflow.is_some();
        if !changed.is_empty() || is_corrected {
            let binding = Arc::make_mut(binding.get_or_insert_default());
            binding.options.change(|options| {
                options.is_corrected = is_corrected;
                given.extend(options.given_defaults.iter().flat_map(|names| names.iter().cloned()));
                given.retain(|name| {
                    values
                        .get(&**name)
                        .zip(declared.get(&**name))
                        .is_some_and(|(value, it)| it.is_default(&value.to_string()))
                });
                options.given_defaults = (!given.is_empty()).then(|| Arc::new(given));
            });
            binding.parameters = Some(sealed(values));
        }
        Ok(CorrectedBinding { binding, changed })
    }

    /// The file that a parameter names now, in the run of a predecessor from which the job has its value.
    fn artifact_now(
        self,
        row: &ExecutionRow,
        parameter: &Parameter,
        value: Option<&Json>,
    ) -> Result<Option<Json>, ServiceError> {
        let keeper = value.and_then(keeping_execution).and_then(|id| id.parse().ok());
        let Some(keeper) =
            keeper.map(|id| self.deps.read_models.execution(row.tenant, id)).transpose()?.flatten()
        else {
            return Ok(None);
        };
        let cause = format!(r#"{{"tasks":{{"{}":{{"execution_id":"{}"}}}}}}"#, keeper.task, keeper.id);
        Ok(Json::parse(&cause).and_then(|cause| artifact_from(parameter, &cause)))
    }

    /// Removes the values of removed parameters that nobody has chosen. Only jobs of queues and workflows record that.
    async fn drop_former_defaults(
        self,
        row: &ExecutionRow,
        declared: &BTreeMap<String, Parameter>,
        values: &mut Values,
    ) -> Result<(), ServiceError> {
        if values.keys().all(|name| declared.contains_key(name)) {
            return Ok(());
        }
        let Some(former) = self.workflow_service().definition_of_run(row).await? else { return Ok(()) };
        let former = former.open_definition()?;
        if former.has_steps() || matches!(former.action, Action::Queue { .. }) {
            values.retain(|name, value| {
                declared.contains_key(name)
                    || row
                        .options()
                        .given_defaults
                        .as_ref()
                        .is_some_and(|given| given.contains(name.as_str()))
                    || former.parameters.get(name).is_none_or(|it| !it.is_default(&value.to_string()))
            });
        }
        Ok(())
    }
}
