//! Runs, pauses, holds, resumes or deletes the tasks that are selected in the list.
//!
//! Each task is its own service call, so one rejection does not stop the others.

use std::collections::{BTreeMap, BTreeSet};

use actix_web::web::Form;
use escapement_api::problem::Problem;
use escapement_api::request::Parameters;
use escapement_base::identifier::TaskId;
use escapement_domain::tasks::state::PauseTerms;
use escapement_formats::json::ValidationError;
use escapement_service::ServiceError;

use super::can_start;
use super::list::ROWS;
use crate::context::confirm::{Confirmation, dependent_names};
use crate::context::formatting::counted;
use crate::context::frame::{Frame, Page, Visitor, see_other};
use crate::context::notice::Notice;
use crate::context::paging::excerpt;
use crate::context::refusals::reworded;

type Fields = Form<Vec<(String, String)>>;

#[derive(Clone, Copy)]
enum Action {
    Run,
    Pause,
    Hold,
    Resume,
    Delete,
}

impl Action {
    const ALL: [Self; 5] = [Self::Run, Self::Pause, Self::Hold, Self::Resume, Self::Delete];

    fn participle(self) -> &'static str {
        match self {
            Self::Run => "started",
            Self::Pause => "paused",
            Self::Hold => "held",
            Self::Resume => "resumed",
            Self::Delete => "deleted",
        }
    }
}

struct Selection {
    tasks: BTreeSet<TaskId>,
    /// The query string of the list, without its `?`.
    query: String,
}

fn invalid(field: &str, detail: impl Into<String>) -> Problem {
    Problem::invalid(vec![ValidationError { pointer: field.into(), detail: detail.into() }])
}

fn field<'a>(form: &'a Fields, wanted: &str) -> &'a str {
    form.iter().find(|(name, _)| name == wanted).map_or("", |(_, value)| value.as_str())
}

impl Selection {
    fn read(form: &Fields) -> Result<Self, Problem> {
        let ids = form.iter().filter(|(name, _)| name == "task").map(|(_, id)| id.parse::<TaskId>());
        let tasks =
            ids.collect::<Result<BTreeSet<_>, _>>().map_err(|_| invalid("task", "`task` must be a UUID"))?;
        if !(1..=ROWS).contains(&tasks.len()) {
            return Err(invalid(
                "task",
                format!("select 1 to {ROWS} tasks in the list, then choose an action"),
            ));
        }
        let query =
            field(form, "query").trim_start_matches('?').chars().filter(char::is_ascii_graphic).collect();
        Ok(Self { tasks, query })
    }
}

/// Consumes the parameter with which an action returns to the list, and words it.
pub(super) fn notice(parameters: &mut Parameters) -> Option<String> {
    Action::ALL.into_iter().map(Action::participle).find_map(|done| {
        let count = parameters.number(done, 1..=ROWS as u64)?;
        Some(format!("{} {done}.", counted(count as usize, "task", "tasks")))
    })
}

pub(crate) async fn operate(visitor: Visitor, form: Fields) -> Page {
    let action = match field(&form, "then") {
        "run" => Action::Run,
        "pause" => Action::Pause,
        "hold" => Action::Hold,
        "resume" => Action::Resume,
        _ => return Err(invalid("then", "`then` must be run, pause, hold or resume").into()),
    };
    apply_to_all(&visitor, Selection::read(&form)?, action).await
}

pub(crate) async fn delete(visitor: Visitor, form: Fields) -> Page {
    let selection = Selection::read(&form)?;
    if field(&form, "confirmed") == "yes" {
        return apply_to_all(&visitor, selection, Action::Delete).await;
    }
    let mut fields = vec![("confirmed", "yes".to_owned()), ("query", selection.query.clone())];
    let mut consequence = String::from("Deleting a task cancels its open executions and cannot be undone.");
    let mut items = Vec::new();
    for id in &selection.tasks {
        fields.push(("task", id.to_string()));
        let name = name_of(&visitor, *id).await;
        let dependents = dependent_names(&visitor, *id, &selection.tasks);
        if !dependents.is_empty() {
            let dependents = excerpt(dependents.join(", "));
            consequence +=
                &format!(" `{name}` will not be deleted, because these depend on it: {dependents}.");
        }
        items.push(name);
    }
    Ok(visitor.show(&Confirmation {
        frame: Frame::new("Tasks", format!("Delete {}?", counted(items.len(), "task", "tasks")), &visitor),
        consequence,
        button: if items.len() == 1 { "Delete task" } else { "Delete tasks" },
        items,
        action: "/task-selection/delete".into(),
        fields,
        back: format!("/tasks?{}", selection.query),
    }))
}

async fn name_of(visitor: &Visitor, id: TaskId) -> String {
    let task = visitor.call.service.task_service().task(&visitor.caller, id).await;
    task.map_or_else(|_| id.to_string(), |task| task.name)
}

async fn apply_to_all(visitor: &Visitor, selection: Selection, action: Action) -> Page {
    let Selection { tasks, query } = selection;
    // The names of the rejected tasks, by reason.
    let mut rejected = BTreeMap::<String, Vec<String>>::new();
    // Newest first, because a task in a chain is created after its predecessors.
    for id in tasks.iter().rev().copied() {
        if let Err(problem) = apply(visitor, id, action).await {
            let name = format!("`{}`", name_of(visitor, id).await);
            rejected.entry(reworded(visitor, problem.detail())).or_default().push(name);
        }
    }
    let done = action.participle();
    if rejected.is_empty() {
        let separator = if query.is_empty() { "" } else { "&" };
        return Ok(see_other(&format!("/tasks?{query}{separator}{done}={}", tasks.len())));
    }
    let accepted = tasks.len() - rejected.values().map(Vec::len).sum::<usize>();
    let title = format!("{accepted} of {} {done}", counted(tasks.len(), "task", "tasks"));
    let lines = rejected.iter().map(|(reason, names)| format!("{}: {reason}", excerpt(names.join(", "))));
    Ok(Notice::new(title, lines.collect()).show_on(&format!("/tasks?{query}"), visitor.call.request()))
}

async fn apply(visitor: &Visitor, id: TaskId, action: Action) -> Result<(), Problem> {
    let tasks = visitor.call.service.task_service();
    let caller = &visitor.caller;
    match action {
        Action::Pause => drop(tasks.pause_task(caller, id, PauseTerms::NONE).await?),
        Action::Hold => drop(tasks.hold_task(caller, id, PauseTerms::NONE).await?),
        Action::Resume => match tasks.resume_as_chosen(caller, id, None).await {
            Err(ServiceError::Invalid { .. }) => {
                return Err(invalid(
                    "task",
                    "its held runs have an earlier definition: resume it from its page",
                ));
            }
            resumed => drop(resumed?),
        },
        Action::Delete => tasks.delete_task(caller, id, None).await?,
        Action::Run if !can_start(visitor, &tasks.task(caller, id).await?) => {
            return Err(invalid("task", "it monitors a job that runs elsewhere"));
        }
        Action::Run => match tasks.start_job(caller, id, None).await {
            Err(ServiceError::Invalid { .. }) => {
                return Err(invalid("task", "it needs parameters: run it from its page"));
            }
            started => drop(started?),
        },
    }
    Ok(())
}
