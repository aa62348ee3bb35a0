//! The routes of executions, workflows, approvals, hooks and test results.

use escapement_api::access::{session, session_on_tasks};
use escapement_api::router::Entry;
use escapement_security::Permission::{ManageHooks, OperateTasks, Read};

use crate::context::settings;
use crate::runs::hooks::form::Hooks;
use crate::runs::{
    approvals, artifacts, bulk, execution, execution_list, failures, hooks, run_form, test_exemptions,
    test_results, workflow_run,
};

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/executions", execution_list::show, session_on_tasks(Read)),
    page!(GET "/failures", failures::show, session_on_tasks(Read)),
    page!(GET "/bulk/{action}", bulk::confirm, session_on_tasks(OperateTasks)),
    page!(POST "/bulk/{action}", bulk::start, session_on_tasks(OperateTasks)),
    page!(GET "/bulk-operations", bulk::list, session_on_tasks(Read)),
    page!(GET "/bulk-operations/{operation}", bulk::show, session_on_tasks(Read)),
    page!(POST "/bulk-operations/{operation}/stop", bulk::stop, session_on_tasks(OperateTasks)),
    page!(GET "/tasks/{id}/run", run_form::show, session_on_tasks(OperateTasks)),
    page!(POST "/tasks/{id}/run", run_form::start, session_on_tasks(OperateTasks)).streamed(),
    page!(GET "/runs/csv", execution::csv, session_on_tasks(Read)),
    page!(GET "/executions/{id}", execution::show, session_on_tasks(Read)),
    page!(GET "/runs/{id}", execution::show, session_on_tasks(Read)),
    page!(GET "/executions/{id}/log", execution::log::show, session_on_tasks(Read)),
    page!(GET "/executions/{id}/log/download", execution::log::download, session_on_tasks(Read)),
    page!(GET "/executions/{id}/cancel", execution::confirm_cancel, session_on_tasks(OperateTasks)),
    page!(POST "/executions/{id}/retry", execution::retry, session_on_tasks(OperateTasks)),
    page!(POST "/executions/{id}/cancel", execution::cancel, session_on_tasks(OperateTasks)),
    page!(POST "/runs/{id}/retry", execution::retry, session_on_tasks(OperateTasks)),
    page!(POST "/runs/{id}/cancel", execution::cancel, session_on_tasks(OperateTasks)),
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
    page!(GET "/hooks", hooks::show, session(Read)),
    page!(GET "/settings/hooks/new", settings::new::<Hooks>, session(ManageHooks)),
    page!(POST "/settings/hooks/new", settings::create::<Hooks>, session(ManageHooks)),
    page!(GET "/settings/hooks/{name}/edit", settings::edit::<Hooks>, session(ManageHooks)),
    page!(POST "/settings/hooks/{name}/edit", settings::update::<Hooks>, session(ManageHooks)),
    page!(GET "/settings/hooks/{name}/delete", settings::confirm_delete::<Hooks>, session(ManageHooks)),
    page!(POST "/settings/hooks/{name}/delete", settings::delete::<Hooks>, session(ManageHooks)),
    page!(GET "/settings/hooks/{name}/rotate", hooks::form::confirm_rotate, session(ManageHooks)),
    page!(POST "/settings/hooks/{name}/rotate", hooks::form::rotate, session(ManageHooks)),
];
