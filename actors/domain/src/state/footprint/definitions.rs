//! The footprints of rules, and of the parts of a definition that the plan of a workflow holds decoded.

use crate::hosts::{BatchSize, HostRequirement, HostSelector, Hosts};
use crate::monitoring::deadline::DeadlineRule;
use crate::tasks::action::{
    Action, ContainerAction, HttpAction, KubernetesJob, Mount, ProcessAction, ProgramSetup,
};
use crate::tasks::claims::{Claims, Guard, PerKey};
use crate::tasks::parameters::Parameter;
use crate::tasks::retry_on::{Numbers, RetryOn};
use crate::tasks::scheduling_rules::{After, Requirement, SchedulingRules};
use crate::tasks::script::Script;
use crate::workflows::{
    Approval, Axis, Call, CallAuthor, CheckoutOptions, Plan, PlannedStep, Step, StepOptions, StepWork,
    Workspace, WorkspaceRun,
};
use escapement_base::footprint;

footprint! {
    SchedulingRules, 368 {
        heap: retry_on, requirement, calendars, listens, claims, after, deadline, step_resources, calls;
        flat: timing, misfire, overlap, delivery, priority, retry, timeout, execution_timeout, queue_timeout,
            jitter, max_runs, pause_after_failures, max_losses, has_parameters, lost_after, offline,
            has_timers, delete_after, keep_executions, has_title;
    }
    After, 32 {
        heap: tasks;
        flat: condition, is_listed;
    }
    Claims, 96 {
        heap: resources, labels, guard, per_key;
        flat: max_concurrent;
    }
    PerKey, 56 {
        heap: parameter;
        flat: max_concurrent, rate;
    }
    Guard, 32 {
        heap: target;
        flat: breaker;
    }
    RetryOn, 56 {
        heap: http_status, exit_codes;
        flat: signal, timeout, connection, other;
    }
    DeadlineRule, 32 {
        heap: zone;
        flat: deadline;
    }
    HostRequirement, 104 {
        heap: selector, work;
        flat: if_offline;
    }
    HostSelector, 48 {
        heap: labels, names;
    }
    Hosts, 104 {
        heap: selector, batch;
        flat: run, stop_after_failures, if_offline, wait;
    }
    Plan, 48 {
        heap: steps, parameters;
    }
    PlannedStep, 848 {
        heap: step, each_host, name, needs, ancestors, action_reads, decision_reads, unchecked_parameters,
            rules, definition;
        flat: is_read, feeds_matrix;
    }
    Parameter, 72 {
        heap: schema, default, from;
    }
    Step, 576 {
        heap: name, work, needs, condition, matrix, retry_on, resources, hosts, options;
        flat: when, max_parallel, timeout, retry, max_losses, is_finally;
    }
    Approval, 48 {
        heap: role, parameters;
        flat: not_requester, expires;
    }
    Call, 48 {
        heap: parameters, author;
        flat: task;
    }
    CallAuthor, 72 {
        heap: subject, roles, groups;
    }
    StepOptions, 120 {
        heap: description, expression, exclude, rollout, wait, poll;
        flat: is_join, allows_failure, workspace, split, delivery, is_whole_task, reads_commit;
    }
    ProgramSetup, 304 {
        heap: script, inherited, workspace, uses, path, secrets_in_artifacts, checkout, credentials;
        flat: reboots, millicpus, has_stdout_result;
    }
    CheckoutOptions, 56 {
        heap: ssh_key, known_hosts;
        flat: lfs, submodules;
    }
    HttpAction, 120 {
        heap: method, url, headers, body, secrets_in_artifacts;
        flat: completion, junit;
    }
    ProcessAction, 296 {
        heap: program, args, env, stdin, user, directory, artifacts, junit, setup;
        flat: limits, kill_grace;
    }
    ContainerAction, 288 {
        heap: image, command, entrypoint, env, mounts, artifacts, junit, kubernetes, setup;
        flat: limits, pull, kill_grace;
    }
    KubernetesJob, 72 {
        heap: namespace, resources, template;
    }
    Mount, 56 {
        heap: source, target;
        flat: read_only;
    }
    Script, 32 {
        heap: text;
        flat: interpreter;
    }
    Workspace, 240 {
        heap: git, reference, token, needs, run;
        flat: depth, is_shared, is_set_up, is_local;
    }
    WorkspaceRun, 128 {
        heap: prepared, succeeded, remedy;
        flat: id, is_finally, is_successful, step;
    }
}

footprint! {
    match Requirement, 40 {
        Self::Builtin | Self::Http | Self::Workflow { since: _ } | Self::Approval { since: _ } => [],
        Self::Process(name) | Self::Queue(name) | Self::Container(name, _) => [name],
        Self::Host(needs, _) => [needs],
        Self::Scripts(work, _) | Self::Reboot(work, _) => [work],
        Self::Workspace { works, host, since: _ } => [works, host],
    }
}

footprint! {
    match StepWork, 304 {
        Self::Action(action) => [action],
        Self::Approval(approval) => [approval],
        Self::Call(call, _) => [call],
    }
}

footprint! {
    match Axis, 32 {
        Self::Values(text) | Self::From(text) => [text],
    }
}

footprint! {
    match Action, 296 {
        Self::Http(call) => [call],
        Self::Process(process) => [process],
        Self::Queue { queue, payload } => [queue, payload],
        Self::Builtin { operation: _, parameters } => [parameters],
        Self::Workflow { steps, since: _ } => [steps],
        Self::Container(container, _) => [container],
    }
}

footprint! {
    flat
    BatchSize: 8,
    Numbers: 4,
}
