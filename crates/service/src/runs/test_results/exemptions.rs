//! Quarantines cases, and excludes runs from flakiness. Both need the right to operate the task.

use escapement_actors::intent::Intent;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::executions::test_exemption::{Exemption, ExemptionChange, Exemptions, Target};
use escapement_domain::tasks::action::Action;
use escapement_executor::junit::{CaseStatus, is_stand_in};
use escapement_executor::test_plan::runner_arguments::Runner;
use escapement_formats::json::{Field, Node, ValidationError, read, request_body};
use escapement_security::Permission;
use utoipa::ToSchema;

use super::case_choice::choose;
use super::trend::Window;
use super::{EXECUTIONS_DEFAULT, EXECUTIONS_MAX, TestResultService};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

const NAME_BYTES_MAX: usize = 4_096;
const REASON_BYTES_MAX: usize = 256;
/// How long an expired quarantine is listed.
const EXPIRED_LISTED: Span = Span::hours(30 * 24);

request_body! {
    /// The quarantine of a test case, or the exclusion of a run from flakiness.
    #[derive(Debug, ToSchema)]
    pub struct WantedTestExemption("a quarantine or exclusion") {
        /// The case to quarantine: its full name, or the last parts of it if they are unique. Either this or `run` is required.
        #[schema(example = "tests/test_shop.py::test_pay")]
        case: Option<String> = optional(read::text(1..=NAME_BYTES_MAX)),
        /// The run to exclude: its number or its execution's id.
        run: Option<String> = optional(read::line(64)),
        /// When the quarantine expires. Required with `case`.
        #[schema(format = "date-time")]
        until: Option<Timestamp> as Option<String> = optional(Field::instant),
        /// A human-readable reason.
        #[schema(max_length = 256)]
        reason: String = required(read::line(REASON_BYTES_MAX)),
    }
}

/// A case or a run, as a user has named it.
#[derive(Clone, Debug)]
pub enum TargetName {
    /// The full name of a case, or its last parts.
    Case(String),
    /// The number or the id of a run.
    Run(String),
}

fn fault(pointer: &str, detail: &str) -> Vec<ValidationError> {
    vec![ValidationError { pointer: pointer.into(), detail: detail.into() }]
}

fn names_run(text: &str, id: ExecutionId, number: Option<u64>) -> bool {
    text.parse().ok() == Some(id) || number.is_some() && text.trim_start_matches('#').parse().ok() == number
}

fn names_in(exemptions: &Exemptions) -> Vec<(&str, &str)> {
    exemptions.all().iter().filter_map(|it| it.target.case().zip(it.target.case())).collect()
}

/// Checks that the runner of each step that has run a case can leave out that case alone.
fn check_exact(name: &str, action: &Action, window: &Window, known: &Exemptions) -> Result<(), String> {
    let history = &window.history;
    for case in history.cases.iter().filter(|case| &*case.full_name == name) {
        let Some(latest) = window.records().rfind(|record| case.outcome(*record).is_some()) else { continue };
        let own_action = match history.places.get(case.place) {
            Some((Some(step), _)) => {
                action.steps().iter().find(|it| it.name == **step).and_then(|it| it.action())
            }
            _ => Some(action),
        };

        // Only the latest run counts, so that renaming a case helps at once. That run lacks the quarantined cases.
        let mut neighbours = Vec::from_iter(known.quarantined(window.now).map(|(name, _)| (name, true)));
        for other in history.cases.iter().filter(|other| other.place == case.place) {
            if other.outcome(latest).is_some_and(|it| it.status != CaseStatus::Skipped) {
                neighbours.push((&*other.full_name, other.has_ever_failed()));
            }
        }
        for runner in own_action.map(Runner::named_by).unwrap_or_default() {
            runner.check_exact(name, &neighbours)?;
        }
    }
    Ok(())
}

impl WantedTestExemption {
    fn target(&self, now: Timestamp) -> Result<TargetName, Vec<ValidationError>> {
        match (self.case.clone(), self.run.clone(), self.until) {
            (Some(case), None, Some(until)) if until > now => Ok(TargetName::Case(case)),
            (Some(_), None, Some(_)) => Err(fault("/until", "must be in the future")),
            (Some(_), None, None) => Err(fault("/until", "a quarantine needs an end")),
            (None, Some(run), None) => Ok(TargetName::Run(run)),
            (None, Some(_), Some(_)) => Err(fault("/until", "the exclusion of a run has no end")),
            _ => Err(fault("/case", "exactly one of `case` and `run` is required")),
        }
    }
}

impl TargetName {
    fn fault(&self, detail: &str) -> Vec<ValidationError> {
        fault(if matches!(self, Self::Case(_)) { "/case" } else { "/run" }, detail)
    }

    /// Its target in a task's history, with the number of a run.
    fn in_history(
        &self,
        window: &Window,
        known: &Exemptions,
        action: &Action,
    ) -> Result<(Target, Option<u64>), String> {
        let text = match self {
            Self::Case(text) => text,
            Self::Run(text) => {
                return match window.runs.iter().find(|(run, _)| names_run(text, run.id, run.number)) {
                    Some((run, Some(_))) => Ok((Target::Run(run.id), run.number)),
                    _ => Err(format!("`{text}` is not among the task's latest runs with test results")),
                };
            }
        };

        // A quarantine can be extended even if its case has not run lately.
        let mut cases = names_in(known);
        let mut stand_ins = Vec::new();
        for case in &window.history.cases {
            let Some(latest) = window.records().rev().find_map(|record| case.outcome(record)) else {
                continue;
            };
            cases.push((case.name(), &case.full_name));
            if latest.status.has_failed() && is_stand_in(case.name(), latest.message.as_deref()) {
                stand_ins.push(&*case.full_name);
            }
        }
        if cases.is_empty() {
            return Err(
                "the task has no test results of its own; a called task has its own quarantines".into()
            );
        }

        let name = choose(text, &cases, &format!("the test cases of the last {EXECUTIONS_DEFAULT} runs"))?;
        if stand_ins.contains(&name) {
            return Err(format!("`{name}` is a failed hook or collection, which cannot be quarantined"));
        }
        check_exact(name, action, window, known)?;
        Ok((Target::Case(name.into()), None))
    }

    fn among(&self, known: &Exemptions) -> Result<Target, String> {
        match self {
            Self::Case(text) => {
                Ok(Target::Case(choose(text, &names_in(known), "the quarantined cases")?.into()))
            }
            Self::Run(text) => {
                let mut all = known.all().iter();
                let run = all.find_map(|it| it.target.run().filter(|run| names_run(text, *run, it.number)));
                run.map(Target::Run).ok_or_else(|| format!("`{text}` is not among the excluded runs"))
            }
        }
    }
}

impl<'a> TestResultService<'a> {
    /// Lists a task's quarantines, including those that have expired lately, and then its exclusions.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn list_exemptions(
        self,
        caller: &Caller,
        task: TaskId,
    ) -> Result<Vec<Exemption>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.require_readable(caller, task)?;

        let task = self.find_task(caller.tenant(), task).ok_or(ServiceError::NoSuchTask)?;
        let mut all = task.activity.carryover.exemptions.all().to_vec();
        all.retain(|it| it.is_in_force(self.now().minus(EXPIRED_LISTED)));
        Ok(all)
    }

    /// Adds or replaces the exemption that a [`WantedTestExemption`] describes.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] with the candidates if the case is unknown or ambiguous, or if its runner cannot leave it
    /// out alone; or another [`ServiceError`].
    #[boxed('a)]
    pub async fn exempt(
        self,
        caller: &Caller,
        task: TaskId,
        body: Node<'_>,
    ) -> Result<Exemption, ServiceError> {
        let invalid = |faults| ServiceError::Invalid { faults };
        let known = self.operable_exemptions(caller, task).await?;
        let wanted = read::document(body, WantedTestExemption::read).map_err(invalid)?;
        let name = self.whole_run(caller, wanted.target(self.now()).map_err(invalid)?);

        let runs = if wanted.run.is_some() { EXECUTIONS_MAX } else { EXECUTIONS_DEFAULT };
        let query = self.latest(caller, task, runs).await?;
        let action = self.require_task(caller, task).await?.definition.open_definition()?.action;
        let find =
            move |window: Window| name.in_history(&window, &known, &action).map_err(|why| name.fault(&why));
        let (target, number) = self.over_window(caller, query, 1, find).await?.map_err(invalid)?;

        let mut exemption = Exemption::new(target, wanted.until, &wanted.reason);
        exemption.number = number;
        self.change_exemption(caller, task, ExemptionChange::Set(exemption.clone())).await?;

        // Another request may have ended it already.
        exemption.by = caller.principal.subject.as_str().into();
        exemption.since = self.now();
        let task = self.find_task(caller.tenant(), task);
        let stored = task.and_then(|task| task.activity.carryover.exemptions.get(&exemption.target).cloned());
        Ok(stored.unwrap_or(exemption))
    }

    /// Ends a quarantine or an exclusion.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if there is none or the case is ambiguous, or another [`ServiceError`].
    #[boxed('a)]
    pub async fn end_exemption(
        self,
        caller: &Caller,
        task: TaskId,
        name: TargetName,
    ) -> Result<(), ServiceError> {
        let known = self.operable_exemptions(caller, task).await?;
        let name = self.whole_run(caller, name);
        match name.among(&known) {
            Ok(target) => self.change_exemption(caller, task, ExemptionChange::End(target)).await,
            // An earlier try with the same idempotency key may have ended it.
            Err(why) => self.refuse(caller, name.fault(&why)).await.map(drop),
        }
    }

    #[boxed('a)]
    pub(crate) async fn change_exemption(
        self,
        caller: &Caller,
        task: TaskId,
        change: ExemptionChange,
    ) -> Result<(), ServiceError> {
        self.task_service().operate(caller, task, Intent::Shared(change.request(task))).await.map(drop)
    }

    async fn operable_exemptions(self, caller: &Caller, task: TaskId) -> Result<Exemptions, ServiceError> {
        self.await_history(caller.consistency).await?;
        let task = self.require_task(caller, task).await?;
        caller.may_operate_task(&task)?;
        Ok(task.activity.carryover.exemptions.clone())
    }

    /// The id of a step stands for its run.
    fn whole_run(self, caller: &Caller, name: TargetName) -> TargetName {
        if let TargetName::Run(text) = &name
            && let Ok(id) = text.parse()
            && let Ok(row) = self.find_execution(caller, id)
            && let Occurrence::Step { run, .. } = row.occurrence
        {
            return TargetName::Run(run.to_string());
        }
        name
    }
}
