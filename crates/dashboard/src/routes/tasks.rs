//! The routes of tasks, timers, the ledger, calendars and secrets.

use escapement_api::access::{session, session_on_tasks};
use escapement_api::router::Entry;
use escapement_security::Permission::{
    ChangeTasks, CreateTasks, ManageCalendars, ManageSecrets, OperateTasks, Read,
};

use crate::context::settings;
use crate::tasks::calendars::Calendars;
use crate::tasks::secrets::Secrets;
use crate::tasks::{self, calendars, form, history, ledger, list, secrets, selection, timers};

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/tasks/new", form::new, session_on_tasks(CreateTasks)),
    page!(POST "/tasks/new", form::create, session_on_tasks(CreateTasks)),
    page!(GET "/tasks/{id}/edit", form::edit, session_on_tasks(ChangeTasks)),
    page!(POST "/tasks/{id}/edit", form::save, session_on_tasks(ChangeTasks)),
    page!(GET "/tasks/{id}/delete", form::confirm_deletion, session_on_tasks(ChangeTasks)),
    page!(POST "/tasks/{id}/delete", form::delete, session_on_tasks(ChangeTasks)),
    page!(GET "/tasks", list::show, session_on_tasks(Read)),
    page!(GET "/tasks/csv", list::csv, session_on_tasks(Read)),
    page!(GET "/tasks/{id}", tasks::show, session_on_tasks(Read)),
    page!(POST "/tasks/{id}/pause", tasks::pause, session_on_tasks(OperateTasks)),
    page!(POST "/tasks/{id}/resume", tasks::resume, session_on_tasks(OperateTasks)),
    page!(POST "/task-selection", selection::operate, session_on_tasks(OperateTasks)),
    page!(POST "/task-selection/delete", selection::delete, session_on_tasks(ChangeTasks)),
    page!(GET "/ledger", ledger::show, session_on_tasks(Read)),
    page!(GET "/ledger/evidence", ledger::evidence, session_on_tasks(Read)),
    page!(POST "/tasks/{id}/resolve", ledger::resolve, session_on_tasks(OperateTasks)),
    page!(POST "/tasks/{id}/backfill", ledger::backfill, session_on_tasks(OperateTasks)),
    page!(GET "/timers", timers::list, session_on_tasks(Read)),
    page!(GET "/tasks/{id}/timers", timers::of_task, session_on_tasks(Read)),
    page!(POST "/tasks/{id}/timers", timers::form::set, session_on_tasks(OperateTasks)),
    page!(GET "/tasks/{id}/timers/new", timers::form::show, session_on_tasks(OperateTasks)),
    page!(GET "/tasks/{id}/timers/cancel", timers::confirm_cancellation, session_on_tasks(OperateTasks)),
    page!(POST "/tasks/{id}/timers/cancel", timers::cancel, session_on_tasks(OperateTasks)),
    page!(GET "/settings/secrets", secrets::list, session(ManageSecrets)),
    page!(GET "/settings/secrets/new", settings::new::<Secrets>, session(ManageSecrets)),
    page!(POST "/settings/secrets/new", settings::create::<Secrets>, session(ManageSecrets)),
    page!(GET "/settings/secrets/{name}/edit", settings::edit::<Secrets>, session(ManageSecrets)),
    page!(POST "/settings/secrets/{name}/edit", settings::update::<Secrets>, session(ManageSecrets)),
    page!(GET "/settings/secrets/{name}/delete", settings::confirm_delete::<Secrets>, session(ManageSecrets)),
    page!(POST "/settings/secrets/{name}/delete", settings::delete::<Secrets>, session(ManageSecrets)),
    page!(GET "/settings/calendars", calendars::list, session(Read)),
    page!(GET "/settings/calendars/new", settings::new::<Calendars>, session(ManageCalendars)),
    page!(POST "/settings/calendars/new", settings::create::<Calendars>, session(ManageCalendars)),
    page!(GET "/settings/calendars/{name}/edit", settings::edit::<Calendars>, session(ManageCalendars)),
    page!(POST "/settings/calendars/{name}/edit", settings::update::<Calendars>, session(ManageCalendars)),
    page!(GET "/settings/calendars/{name}/delete", settings::confirm_delete::<Calendars>, session(ManageCalendars)),
    page!(POST "/settings/calendars/{name}/delete", settings::delete::<Calendars>, session(ManageCalendars)),
    page!(GET "/tasks/{id}/history", history::show, session_on_tasks(Read)),
];
