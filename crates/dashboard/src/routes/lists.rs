//! The routes of the lists of tasks, executions and queues, of bulk operations, and of the page of a task.

use escapement_api::access::{session, session_on_tasks};
use escapement_api::router::Entry;
use escapement_security::Permission::{ChangeTasks, OperateTasks, Read};

use crate::{bulk, execution_list, failures, queues, tasks};

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/tasks", tasks::list::show, session_on_tasks(Read)),
    page!(GET "/tasks/csv", tasks::list::csv, session_on_tasks(Read)),
    page!(GET "/tasks/{id}", tasks::show, session_on_tasks(Read)),
    page!(POST "/tasks/{id}/pause", tasks::pause, session_on_tasks(OperateTasks)),
    page!(POST "/tasks/{id}/resume", tasks::resume, session_on_tasks(OperateTasks)),
    page!(POST "/task-selection", tasks::selection::operate, session_on_tasks(OperateTasks)),
    page!(POST "/task-selection/delete", tasks::selection::delete, session_on_tasks(ChangeTasks)),
    page!(GET "/executions", execution_list::show, session_on_tasks(Read)),
    page!(GET "/failures", failures::show, session_on_tasks(Read)),
    page!(GET "/bulk/{action}", bulk::confirm, session_on_tasks(OperateTasks)),
    page!(POST "/bulk/{action}", bulk::start, session_on_tasks(OperateTasks)),
    page!(GET "/bulk-operations", bulk::list, session_on_tasks(Read)),
    page!(GET "/bulk-operations/{operation}", bulk::show, session_on_tasks(Read)),
    page!(POST "/bulk-operations/{operation}/stop", bulk::stop, session_on_tasks(OperateTasks)),
    page!(GET "/queues", queues::list, session(Read)),
    page!(GET "/queues/{name}", queues::show, session(Read)),
];
