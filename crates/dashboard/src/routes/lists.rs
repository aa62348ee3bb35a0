//! The routes of the lists of tasks and executions, and the page of a task.

use escapement_api::access::session;
use escapement_api::router::Entry;
use escapement_security::Permission::{ChangeTasks, OperateTasks, Read};

use crate::{execution_list, tasks};

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/tasks", tasks::list::show, session(Read)),
    page!(GET "/tasks/csv", tasks::list::csv, session(Read)),
    page!(GET "/tasks/{id}", tasks::show, session(Read)),
    page!(POST "/tasks/{id}/pause", tasks::pause, session(OperateTasks)),
    page!(POST "/tasks/{id}/resume", tasks::resume, session(OperateTasks)),
    page!(POST "/task-selection", tasks::selection::operate, session(OperateTasks)),
    page!(POST "/task-selection/delete", tasks::selection::delete, session(ChangeTasks)),
    page!(GET "/executions", execution_list::show, session(Read)),
];
