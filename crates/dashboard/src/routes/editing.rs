//! The routes of the task form.

use escapement_api::access::session;
use escapement_api::router::Entry;
use escapement_security::Permission::{ChangeTasks, CreateTasks};

use crate::task_form;

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/tasks/new", task_form::new, session(CreateTasks)),
    page!(POST "/tasks/new", task_form::create, session(CreateTasks)),
    page!(GET "/tasks/{id}/edit", task_form::edit, session(ChangeTasks)),
    page!(POST "/tasks/{id}/edit", task_form::save, session(ChangeTasks)),
    page!(GET "/tasks/{id}/delete", task_form::confirm_deletion, session(ChangeTasks)),
    page!(POST "/tasks/{id}/delete", task_form::delete, session(ChangeTasks)),
];
