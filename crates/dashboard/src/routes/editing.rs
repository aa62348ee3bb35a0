//! The routes of the task form.

use escapement_api::access::session_on_tasks;
use escapement_api::router::Entry;
use escapement_security::Permission::{ChangeTasks, CreateTasks};

use crate::task_form;

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/tasks/new", task_form::new, session_on_tasks(CreateTasks)),
    page!(POST "/tasks/new", task_form::create, session_on_tasks(CreateTasks)),
    page!(GET "/tasks/{id}/edit", task_form::edit, session_on_tasks(ChangeTasks)),
    page!(POST "/tasks/{id}/edit", task_form::save, session_on_tasks(ChangeTasks)),
    page!(GET "/tasks/{id}/delete", task_form::confirm_deletion, session_on_tasks(ChangeTasks)),
    page!(POST "/tasks/{id}/delete", task_form::delete, session_on_tasks(ChangeTasks)),
];
