//! The routes of workflows, approvals, artifacts, tests, hosts, incidents, monitors, timers and the ledger.

use escapement_api::access::{session, session_on_tasks};
use escapement_api::router::Entry;
use escapement_security::Permission::{
    DrainAgents, ManageAgents, ManageTokens, OperateTasks, Read, ReadAgents,
};

use crate::monitor::{self, ping_url};
use crate::{
    approvals, artifacts, hosts, incidents, ledger, test_exemptions, test_results, timers, workflow_run,
};

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/tasks/{id}/tests", test_results::of_task, session_on_tasks(Read)),
    page!(GET "/tasks/{id}/tests/quarantine", test_exemptions::show, session_on_tasks(Read)),
    page!(POST "/tasks/{id}/tests/quarantine", test_exemptions::change, session_on_tasks(OperateTasks)),
    page!(GET "/executions/{id}/tests", test_results::of_execution, session_on_tasks(Read)),
    page!(GET "/executions/{id}/tests/export", test_results::export, session_on_tasks(Read)),
    page!(POST "/executions/{id}/tests/retry", test_results::retry, session_on_tasks(OperateTasks)),
    page!(GET "/executions/{id}/artifacts", artifacts::list, session_on_tasks(Read)),
    page!(GET "/executions/{id}/artifacts/content", artifacts::download, session_on_tasks(Read)),
    page!(POST "/executions/{id}/steps/{step}/retry", workflow_run::retry::retry_from, session_on_tasks(OperateTasks)),
    page!(GET "/approvals", approvals::list, session_on_tasks(Read)),
    page!(GET "/approvals/{id}", approvals::show, session_on_tasks(Read)),
    page!(POST "/approvals/{id}/approve", approvals::approve, session_on_tasks(Read)),
    page!(POST "/approvals/{id}/reject", approvals::reject, session_on_tasks(Read)),
    page!(GET "/hosts", hosts::show, session(ReadAgents)),
    page!(POST "/hosts/{name}/drain", hosts::drain, session(DrainAgents)),
    page!(POST "/hosts/{name}/undrain", hosts::undrain, session(DrainAgents)),
    page!(GET "/hosts/{name}", hosts::detail::show, session(ReadAgents)),
    page!(GET "/hosts/{name}/labels", hosts::detail::edit_labels, session(ManageAgents)),
    page!(POST "/hosts/{name}/labels", hosts::detail::save_labels, session(ManageAgents)),
    page!(GET "/hosts/{name}/revoke", hosts::detail::confirm_revocation, session(ManageAgents)),
    page!(POST "/hosts/{name}/revoke", hosts::detail::revoke, session(ManageAgents)),
    page!(GET "/incidents", incidents::list, session(Read)),
    page!(POST "/incidents/{name}/{number}/acknowledge", incidents::acknowledge, session(OperateTasks)),
    page!(GET "/monitors", monitor::list::show, session_on_tasks(Read)),
    page!(GET "/monitors/ping-key", ping_url::show, session(ManageTokens)),
    page!(GET "/monitors/ping-key/rotate", ping_url::confirm_rotation, session(ManageTokens)),
    page!(POST "/monitors/ping-key/rotate", ping_url::rotate, session(ManageTokens)),
    page!(GET "/tasks/{id}/ping", ping_url::show, session_on_tasks(OperateTasks)),
    page!(GET "/tasks/{id}/ping/rotate", ping_url::confirm_rotation, session_on_tasks(OperateTasks)),
    page!(POST "/tasks/{id}/ping/rotate", ping_url::rotate, session_on_tasks(OperateTasks)),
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
];
