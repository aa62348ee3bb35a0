//! Proves that the generated cases leave out no field of a definition.
//!
//! A new field does not compile until it is listed here, and then fails the test until a case sets it.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::codec::{self, Since};
use escapement_base::identifier::TaskId;
use escapement_schedule::trigger::Trigger;

use super::cases::Case;
use crate::hosts::{HostSelector, Hosts};
use crate::messages::record::Hash;
use crate::state::tests::definition;
use crate::tasks::action::ProgramSetup;
use crate::tasks::definition::Definition;
use crate::tasks::parameters::Parameter;
use crate::tasks::trigger_options::TriggerOptions;
use crate::workflows::{Approval, Call, Step, StepOptions, StepWork, Workspace};

/// The digests of the values that each field has had.
#[derive(Default)]
struct Seen(BTreeMap<&'static str, BTreeSet<Hash>>);

/// Notes each field of a value. Those after the semicolon exist only in plans and orders, so no client can set them.
macro_rules! note {
    ($seen:expr, $value:expr, $type:ident { $($field:ident),* $(; $($derived:ident),*)? }) => {
        let $type { $($field,)* $($($derived: _,)*)? } = $value;
        $($seen.0.entry(concat!(stringify!($type), ".", stringify!($field))).or_default().insert(Hash::of(&codec::encode($field)));)*
    };
}

impl Seen {
    fn definition(&mut self, definition: &Definition) {
        note! { self, definition, Definition {
            name, description, kind, trigger, action, inputs, timeout, execution_timeout, queue_timeout, retry, retry_on,
            circuit_breaker, misfire, overlap, delivery, priority, resources, jitter, calendars, labels, start_at, end_at,
            max_runs, max_concurrent, pause_after_failures, notify, author, max_losses, deadline, parameters, hosts,
            lost_after, offline, delete_after, keep_executions, per_key, title, has_env, trigger_options,
            reads_previous, host_order, offsets; has_special_values, keep_artifacts, has_own_run_limit
        } }
        for (_, options) in definition.triggers() {
            note! { self, options, TriggerOptions { filter, parameters, dates } }
        }
        for parameter in definition.parameters.values() {
            note! { self, parameter, Parameter { schema, default, from } }
        }
        for action in definition.action.leaves() {
            note! { self, action.setup(), ProgramSetup { script, inherited, workspace, reboots, uses, path, checkout, millicpus, secrets_in_artifacts, credentials, has_stdout_result } }
        }
        definition.workspace().into_iter().for_each(|workspace| self.workspace(workspace));
        definition.hosts.iter().for_each(|hosts| self.hosts(hosts));
        definition.action.steps().iter().for_each(|step| self.step(step));
    }

    fn step(&mut self, step: &Step) {
        note! { self, step, Step {
            name, work, needs, when, condition, matrix, max_parallel, timeout, retry, retry_on, max_losses, resources,
            hosts, is_finally, options
        } }
        note! { self, &*step.options, StepOptions {
            description, is_join, allows_failure, expression, exclude, workspace, split, wait, poll, delivery; is_whole_task, reads_commit, rollout
        } }
        match &step.work {
            StepWork::Action(_) => {}
            StepWork::Approval(approval) => {
                note! { self, approval, Approval { role, not_requester, expires, parameters } }
            }
            StepWork::Call(call, _) => {
                note! { self, call, Call { task, parameters, author } }
            }
        }
    }

    fn hosts(&mut self, hosts: &Hosts) {
        note! { self, hosts, Hosts { selector, run, batch, stop_after_failures, if_offline, wait } }
        note! { self, &hosts.selector, HostSelector { labels, names } }
    }

    fn workspace(&mut self, workspace: &Workspace) {
        note! { self, workspace, Workspace { git, reference, token, depth, is_shared, is_local; is_set_up, needs, run } }
    }
}

/// The fields that have their default in all of these cases.
pub(super) fn omitted(cases: &[Case]) -> Vec<&'static str> {
    let mut seen = Seen::default();
    seen.definition(&Definition::new("", Trigger::Manual, definition().action));
    seen.step(&Step::new("", StepWork::Approval(Approval::default())));
    seen.step(&Step::new("", StepWork::Call(Call::new(TaskId(0), BTreeMap::new()), Since)));
    seen.hosts(&Hosts::default());
    seen.workspace(&Workspace::default());

    cases.iter().for_each(|case| seen.definition(&case.definition(1)));
    seen.0.into_iter().filter(|(_, values)| values.len() < 2).map(|(field, _)| field).collect()
}
