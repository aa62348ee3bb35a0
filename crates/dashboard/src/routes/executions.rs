//! The routes of an execution and its log.

use escapement_api::access::session_on_tasks;
use escapement_api::router::Entry;
use escapement_security::Permission::{OperateTasks, Read};

use crate::{run_form, runs};

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/tasks/{id}/run", run_form::show, session_on_tasks(OperateTasks)),
    page!(POST "/tasks/{id}/run", run_form::start, session_on_tasks(OperateTasks)).streamed(),
    page!(GET "/runs/csv", runs::csv, session_on_tasks(Read)),
    page!(GET "/executions/{id}", runs::show, session_on_tasks(Read)),
    page!(GET "/runs/{id}", runs::show, session_on_tasks(Read)),
    page!(GET "/executions/{id}/log", runs::log::show, session_on_tasks(Read)),
    page!(GET "/executions/{id}/log/download", runs::log::download, session_on_tasks(Read)),
    page!(GET "/executions/{id}/cancel", runs::confirm_cancel, session_on_tasks(OperateTasks)),
    page!(POST "/executions/{id}/retry", runs::retry, session_on_tasks(OperateTasks)),
    page!(POST "/executions/{id}/cancel", runs::cancel, session_on_tasks(OperateTasks)),
    page!(POST "/runs/{id}/retry", runs::retry, session_on_tasks(OperateTasks)),
    page!(POST "/runs/{id}/cancel", runs::cancel, session_on_tasks(OperateTasks)),
];
