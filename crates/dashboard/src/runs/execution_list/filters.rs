//! The filter of executions in a page's address. The list, the failures by cause and bulk operations share it.

use escapement_api::request::Parameters;
use escapement_base::identifier::TaskId;
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::Status;
use escapement_service::tasks::listing::TaskFilter;
use escapement_service::workers::agents::check_name;

use super::task_name;
use crate::context::formatting::StatusIcon;
use crate::context::frame::{PageError, Visitor, encoded};

/// Tasks offered when a name is ambiguous.
const CANDIDATES: usize = 10;

/// A text for each field of the form.
#[derive(Clone, Default)]
pub(crate) struct Filters {
    pub(crate) task: String,
    pub(crate) host: String,
    pub(crate) status: String,
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) param: String,
    pub(crate) error: String,
    pub(crate) cause: String,
}

/// The meaning of a form.
pub(crate) struct ResolvedFilters {
    pub(crate) filter: ExecutionFilter,
    /// The fields for links, with the task's id and absolute times.
    pub(crate) exact: Filters,
    pub(crate) errors: Filters,
    /// The name and query string of each task that an ambiguous name may mean.
    pub(crate) candidates: Vec<(String, String)>,
}

pub(super) struct StatusChoice {
    pub(super) value: &'static str,
    pub(super) label: &'static str,
    statuses: Vec<Status>,
}

impl Filters {
    pub(crate) fn read(parameters: &mut Parameters) -> Self {
        let mut text = |name| parameters.text(name).unwrap_or_default().trim().to_owned();
        Self {
            task: text("task"),
            host: text("host"),
            status: text("status"),
            from: text("from"),
            to: text("to"),
            param: text("param"),
            error: text("error"),
            cause: text("cause"),
        }
    }

    /// The name and text of each field that has one.
    pub(crate) fn filled(&self) -> Vec<(&'static str, &str)> {
        let Self { task, host, status, from, to, param, error, cause } = self;
        let mut fields: Vec<(&str, &str)> = vec![
            ("task", task),
            ("host", host),
            ("status", status),
            ("from", from),
            ("to", to),
            ("param", param),
            ("error", error),
            ("cause", cause),
        ];
        fields.retain(|(_, text)| !text.is_empty());
        fields
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.filled().is_empty()
    }

    pub(crate) fn query(&self) -> String {
        let fields: Vec<_> =
            self.filled().iter().map(|(name, text)| format!("{name}={}", encoded(text))).collect();
        fields.join("&")
    }

    /// Validates the fields, and rewrites them as the form shows them.
    pub(crate) async fn resolve(&mut self, visitor: &Visitor) -> Result<ResolvedFilters, PageError> {
        let mut resolved = self.validate(visitor);
        if self.task.is_empty() {
            return Ok(resolved);
        }

        match find_tasks(visitor, &self.task).await?.as_slice() {
            [] => resolved.errors.task = "No task has this name.".into(),
            [id] => {
                resolved.filter.task = Some(*id);
                resolved.exact.task = id.to_string();
                let name = task_name(visitor, *id);
                if find_tasks(visitor, &name).await? == [*id] {
                    self.task = name;
                }
            }
            several => {
                resolved.errors.task = "Several tasks match. Choose one below.".into();
                for id in several {
                    let link = Self { task: id.to_string(), ..self.clone() }.query();
                    resolved.candidates.push((task_name(visitor, *id), link));
                }
            }
        }
        Ok(resolved)
    }

    fn validate(&mut self, visitor: &Visitor) -> ResolvedFilters {
        let mut filter = ExecutionFilter::default();
        let mut errors = Self::default();
        let read_time = |text: &mut String, error: &mut String| {
            let at = visitor.zone.read(text);
            match at {
                Some(at) => *text = visitor.zone.field(at),
                None if text.is_empty() => {}
                None => *error = format!("“{text}” is not a date and time in {}.", visitor.zone.name()),
            }
            at
        };
        filter.from = read_time(&mut self.from, &mut errors.from);
        filter.to = read_time(&mut self.to, &mut errors.to);
        if filter.to.is_some() && filter.to <= filter.from {
            errors.to = "“To” must be later than “From”.".into();
        }

        match status_choices().into_iter().find(|choice| choice.value == self.status) {
            Some(choice) => filter.statuses = choice.statuses,
            None => errors.status = format!("There is no status “{}”.", self.status),
        }
        // A run whose open steps all wait has the status `running`, but the dashboard shows it as waiting.
        if filter.statuses.contains(&Status::Running) {
            let wants_waiting = self.status == "waiting";
            if visitor.call.service.execution_service().supports_blocked_filter() {
                filter.is_blocked = Some(wants_waiting);
            } else if wants_waiting {
                // The list must not select what its bulk operation cannot.
                filter.statuses.retain(|status| *status != Status::Running);
            }
        }
        for condition in self.param.split(" & ").filter(|condition| !condition.is_empty()) {
            if let Err(error) = filter.add_parameter(condition) {
                errors.param = error;
            }
        }
        if !self.error.is_empty() {
            errors.error = filter.set_error(&self.error).err().unwrap_or_default();
        }
        filter.cause = self.cause.parse().ok();
        if filter.cause.is_none() && !self.cause.is_empty() {
            errors.cause = "This is not the id of a cause.".into();
        }

        if !self.host.is_empty() && check_name(&self.host).is_err() {
            errors.host = "This is not the name of a host.".into();
        } else if !self.host.is_empty() && filter.is_search() {
            errors.host = "Clear the host to search by parameter, error or cause.".into();
        }

        let [from, to] = [filter.from, filter.to].map(|at| at.map(|at| at.to_string()).unwrap_or_default());
        ResolvedFilters { filter, exact: Self { from, to, ..self.clone() }, errors, candidates: Vec::new() }
    }
}

pub(super) fn status_choices() -> Vec<StatusChoice> {
    let choice =
        |value, label, statuses: &[Status]| StatusChoice { value, label, statuses: statuses.to_vec() };
    let mut choices = vec![
        choice("", "Any", &[]),
        choice("failures", "Failed, timed out or lost", &Status::FAILURES),
        choice("waiting", "Waiting for any reason", &[Status::Queued, Status::Retrying, Status::Running]),
    ];
    choices.extend(Status::ALL.map(|status| choice(status.name(), StatusIcon::of(status).label, &[status])));
    choices
}

/// Finds tasks by id, by name, or else by a part of the name.
async fn find_tasks(visitor: &Visitor, text: &str) -> Result<Vec<TaskId>, PageError> {
    if let Ok(id) = text.parse() {
        return Ok(vec![id]);
    }
    let exact = TaskFilter { name: Some(text.into()), ..TaskFilter::default() };
    for filter in [exact, TaskFilter { search: Some(text.into()), ..TaskFilter::default() }] {
        let found = visitor
            .call
            .service
            .task_service()
            .tasks(&visitor.caller, &filter, None, None, CANDIDATES)
            .await?;
        if !found.items.is_empty() {
            return Ok(found.items.iter().map(|task| task.id).collect());
        }
    }
    Ok(Vec::new())
}
