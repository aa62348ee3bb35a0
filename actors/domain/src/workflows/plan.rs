//! A workflow's definition in the form that its runs use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::{self, Since};
use escapement_expression::Expression;
use escapement_schedule::trigger::Trigger;

use super::{Axis, KeptStep, Step, StepWork, Wait, When, WorkspaceUse};
use crate::executions::state::Status;
use crate::hosts::{Hosts, RunOn};
use crate::tasks::action::{Action, Operation};
use crate::tasks::definition::Definition;
use crate::tasks::parameters::Parameter;
use crate::tasks::scheduling_rules::{Requirement, SchedulingRules};
use crate::tasks::sealed::Sealed;

/// A workflow with its references resolved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The workflow's steps; each comes after those that it needs.
    pub steps: Vec<PlannedStep>,
    /// The task's parameters.
    pub parameters: BTreeMap<String, Parameter>,
}

/// One step of a [`Plan`]. Other steps are referred to by position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedStep {
    /// The step as it was defined.
    pub step: Step,
    /// The step's hosts, if it runs on each of them.
    pub each_host: Option<Hosts>,
    /// The step's name.
    pub name: Arc<str>,
    /// The steps that it needs.
    pub needs: Vec<usize>,
    /// The steps that this one needs, directly or indirectly.
    pub ancestors: BTreeSet<usize>,
    /// The ancestors that its action refers to.
    pub action_reads: BTreeSet<usize>,
    /// The ancestors that its condition and its matrix refer to.
    pub decision_reads: BTreeSet<usize>,
    /// The parameters that may be invalid when it runs: an error in one must not prevent a clean-up that does not
    /// use it.
    pub(crate) unchecked_parameters: BTreeSet<String>,
    /// Whether a later step or the next run refers to it, so that its results are kept.
    pub is_read: bool,
    /// Whether a matrix comes from its result, which may then be longer.
    pub(crate) feeds_matrix: bool,
    /// The rules of its executions.
    pub rules: Arc<SchedulingRules>,
    /// The definition of its executions: an ordinary task with the step's action.
    pub definition: Sealed,
}

impl PlannedStep {
    /// Whether it prepares the run's workspace.
    #[must_use]
    pub fn is_set_up(&self) -> bool {
        self.step.workspace().is_some_and(|workspace| workspace.is_set_up)
    }

    /// Whether each host of a rollout goes through it.
    #[must_use]
    pub fn is_by_host(&self) -> bool {
        self.step.options.rollout.is_some()
    }

    /// Whether it is an approval that its own expression can waive.
    #[must_use]
    pub fn is_conditional_approval(&self) -> bool {
        self.step.approval().is_some() && self.step.options.expression.is_some()
    }
}

impl Plan {
    /// Returns the plan of a definition, which has no steps unless it [has some](Definition::has_steps).
    ///
    /// Needs that do not precede their step are dropped, so that a run always ends. Validation rejects them.
    #[must_use]
    pub fn of(definition: &Definition) -> Self {
        let mut steps: Vec<PlannedStep> = Vec::new();
        let rollout = definition.hosts.as_deref().filter(|_| definition.is_rollout()).cloned().map(Arc::new);
        let mut positions: BTreeMap<Box<str>, usize> = BTreeMap::new();
        let mut conditional_approvals: Vec<usize> = Vec::new();
        for mut planned in definition.steps().into_owned() {
            let step = &planned;
            let position = |name: &String| positions.get(name.as_str()).copied();
            let mut needs: Vec<usize> = step.needs.iter().filter_map(position).collect();
            // Steps wait for the set-up by a rule of their own, because a retry that repeats it may keep them.
            let has_set_up = steps.first().is_some_and(PlannedStep::is_set_up);
            needs.retain(|need| !has_set_up || *need > 0);
            if step.is_finally {
                needs.retain(|need| steps[*need].step.is_finally);
                needs.extend((0..steps.len()).filter(|earlier| !steps[*earlier].step.is_finally));
            }
            let ancestors = ancestors_of(&needs, &steps);
            let among_ancestors = |names: BTreeSet<&str>| -> BTreeSet<usize> {
                let named = names.into_iter().filter_map(|name| positions.get(name).copied());
                named.filter(|position| ancestors.contains(position)).collect()
            };
            // Every text of the action is in its encoding, whichever fields actions gain.
            let encoded = codec::encode(&step.work);
            let text = String::from_utf8_lossy(&encoded);
            let action_reads = among_ancestors(referenced_steps(&text));
            let sources = step.matrix.values().filter_map(|axis| match axis {
                Axis::From(pointer) => Some(pointer),
                Axis::Values(_) => None,
            });
            let matrix_reads = among_ancestors(sources.filter_map(|pointer| step_of(pointer)).collect());
            let mut decision_reads =
                among_ancestors(step.condition.keys().filter_map(|pointer| step_of(pointer)).collect());
            decision_reads.extend(&matrix_reads);
            let paths = step.options.expression.as_ref().map(Expression::paths).unwrap_or_default();
            let named = paths.iter().filter(|path| path.first().is_some_and(|root| root == "steps"));
            decision_reads
                .extend(among_ancestors(named.filter_map(|path| Some(path.get(1)?.as_str())).collect()));
            // It evaluates the expressions of these approvals again.
            let approvals =
                Vec::from_iter(conditional_approvals.iter().copied().filter(|it| ancestors.contains(it)));
            decision_reads.extend(approvals.iter().flat_map(|approval| &steps[*approval].decision_reads));
            action_reads.iter().chain(&decision_reads).for_each(|read| steps[*read].is_read = true);
            matrix_reads.iter().for_each(|read| steps[*read].feeds_matrix = true);
            // An invalid value may have waived an approval, so no step after that one may overlook it.
            let may_pass_approval = !step.is_finally && !approvals.is_empty();
            let unchecked_parameters = if may_pass_approval {
                BTreeSet::new()
            } else {
                unchecked_parameters(definition, step, &text)
            };
            let mut own = step_definition(definition, step);
            let rules = Arc::new(step_rules(&own, step));
            let sealed = Sealed::definition(&own);
            // A selector can name thousands of hosts, so the step's copy of it is reused.
            let each_host = definition.hosts_of(step).filter(|hosts| hosts.is_each()).zip(own.hosts.take());
            let each_host =
                each_host.map(|(hosts, copy)| Hosts { run: hosts.run, wait: hosts.wait, ..*copy });
            let is_read = step.options.is_whole_task || step.workspace().is_some_and(|it| it.is_set_up);
            if has_set_up && (text.contains("run.commit") || text.contains("ESCAPEMENT_RUN_COMMIT")) {
                planned.options.change(|options| options.reads_commit = true);
            }
            if rollout.is_some() && !planned.precedes_rollout() {
                planned.options.change(|options| options.rollout.clone_from(&rollout));
            }
            positions.entry(planned.name.as_str().into()).or_insert(steps.len());
            steps.push(PlannedStep {
                name: planned.name.as_str().into(),
                step: planned,
                each_host,
                needs,
                ancestors,
                action_reads,
                decision_reads,
                unchecked_parameters,
                is_read,
                feeds_matrix: false,
                rules,
                definition: sealed,
            });
            if steps.last().is_some_and(PlannedStep::is_conditional_approval) {
                conditional_approvals.push(steps.len() - 1);
            }
        }

        let mut plan = Self { steps, parameters: definition.parameters.clone() };
        for step in plan.read_by_next_run() {
            plan.steps[step].is_read = true;
        }
        plan
    }

    /// The steps from whose results the next run takes parameters.
    #[must_use]
    pub fn read_by_next_run(&self) -> BTreeSet<usize> {
        let mut steps = BTreeSet::new();
        for parameter in self.parameters.values() {
            steps.extend(parameter.previous_step().and_then(|name| self.position(name)));
        }
        steps
    }

    /// As [`Plan::of`]. An unreadable definition has no steps.
    #[must_use]
    pub fn of_sealed(definition: &Sealed) -> Self {
        definition.open_definition().map(|definition| Self::of(&definition)).unwrap_or_default()
    }

    /// If it is a rollout: the first step that each host goes through, and the hosts.
    #[must_use]
    pub fn rollout(&self) -> Option<(usize, &Hosts)> {
        self.steps
            .iter()
            .enumerate()
            .find_map(|(position, it)| Some((position, it.step.options.rollout.as_deref()?)))
    }

    /// Whether a step takes its hosts from its task. The set-up has those of the steps that share its directory.
    pub(crate) fn has_task_hosts(&self, planned: &PlannedStep) -> bool {
        let users =
            self.steps.iter().skip(1).filter(|it| planned.is_set_up() && it.step.workspace().is_some());
        users.min_by_key(|it| !it.step.shares_workspace()).unwrap_or(planned).step.hosts.is_none()
    }

    /// Whether it uses its task's `hosts`, so that a start can narrow them.
    pub(crate) fn can_be_narrowed(&self) -> bool {
        self.steps.iter().any(|it| it.is_by_host() || it.rules.selects_hosts() && self.has_task_hosts(it))
    }

    /// Whether its first step prepares a workspace.
    #[must_use]
    pub fn has_workspace(&self) -> bool {
        self.steps.first().is_some_and(PlannedStep::is_set_up)
    }

    /// Whether a step waits for the set-up. All do, except for branches in which every step has `workspace: none` and
    /// needs no commit.
    pub(crate) fn follows_set_up(&self, step: usize) -> bool {
        let mut branch =
            self.steps[step].ancestors.iter().chain([&step]).map(|it| &self.steps[*it].step.options);
        step > 0
            && self.has_workspace()
            && branch.any(|it| it.workspace != WorkspaceUse::None || it.reads_commit)
    }

    /// Whether a retry keeps a step that may have left files in the workspace. Otherwise it gets a new one.
    #[must_use]
    pub fn keeps_workspace(&self, kept: &[KeptStep]) -> bool {
        kept.iter().any(|kept| {
            let has_run = kept.status.is_some_and(|it| it != Status::Skipped)
                || kept.skip_cause == Some(super::SkipCause::Operator)
                || !kept.succeeded.is_empty();
            has_run && self.steps.get(usize::from(kept.step)).is_some_and(|it| it.step.shares_workspace())
        })
    }

    /// The members of `steps` of which a text with references reads more than the status.
    pub(crate) fn read_results(&self, steps: &BTreeSet<usize>, text: &str) -> BTreeSet<usize> {
        let names: BTreeSet<&str> = step_references(text)
            .filter(|(_, rest)| !rest.starts_with(".status"))
            .map(|(name, _)| name)
            .collect();
        steps.iter().copied().filter(|step| names.contains(&*self.steps[*step].name)).collect()
    }

    /// The position of the step with this name.
    #[must_use]
    pub fn position(&self, name: &str) -> Option<usize> {
        self.steps.iter().position(|step| *step.name == *name)
    }
}

/// The needs of a step, and all that they need.
fn ancestors_of(needs: &[usize], earlier: &[PlannedStep]) -> BTreeSet<usize> {
    let mut is_ancestor = vec![false; earlier.len()];
    let mut needs = needs.to_vec();
    needs.sort_unstable();
    // A need of a later need adds nothing, and most needs of a `finally` step are of that kind.
    for need in needs.into_iter().rev() {
        if !std::mem::replace(&mut is_ancestor[need], true) {
            earlier[need].ancestors.iter().for_each(|ancestor| is_ancestor[*ancestor] = true);
        }
    }
    (0..earlier.len()).filter(|position| is_ancestor[*position]).collect()
}

/// The names that follow `steps.` in a text, each with the rest of the text.
fn step_references(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let ends_name = |char: char| !char.is_ascii_alphanumeric() && !matches!(char, '-' | '_');
    let after = text.match_indices("steps.").map(|(at, found)| &text[at + found.len()..]);
    after.map(move |rest| rest.split_at(rest.find(ends_name).unwrap_or(rest.len())))
}

/// The steps that a text refers to. A false match only keeps a result that is not needed.
fn referenced_steps(text: &str) -> BTreeSet<&str> {
    step_references(text).map(|(name, _)| name).collect()
}

/// The parameters that a step for failures or clean-up does not mention in the text of its action, or in its matrix.
fn unchecked_parameters(workflow: &Definition, step: &Step, text: &str) -> BTreeSet<String> {
    let mut text = text.to_owned();
    for axis in step.matrix.values() {
        if let Axis::From(pointer) = axis {
            text += &format!(" {}", pointer.replace('/', "."));
        }
    }

    // A script gets all parameters, and so do the programs that it starts.
    let may_use_all = text.matches("parameters").count() > text.matches("parameters.").count()
        || step.action().and_then(Action::script).is_some();
    if step.when == When::Succeeded && !step.is_finally || may_use_all {
        return BTreeSet::new();
    }
    workflow.parameters.keys().filter(|name| !text.contains(&format!("parameters.{name}"))).cloned().collect()
}

/// The step that a pointer into a run's values leads to.
fn step_of(pointer: &str) -> Option<&str> {
    pointer.strip_prefix("/steps/")?.split('/').next()
}

/// The labels are left out, because the run already counts towards their limits.
fn step_definition(workflow: &Definition, step: &Step) -> Definition {
    let action = match &step.work {
        StepWork::Action(action) => action.clone(),
        StepWork::Approval(_) | StepWork::Call(..) => {
            Action::Builtin { operation: Operation::Noop, parameters: None }
        }
    };
    let (retry, retry_on, max_losses) = match step.retry {
        Some(retry) => (retry, step.retry_on.clone(), step.max_losses),
        None if let Some(poll) = step.poll() => (poll.retry(), None, workflow.max_losses),
        // A program may fail after it has requested the reboot, so only the step can ask for retries.
        None if action.setup().reboots => (crate::tasks::definition::Retry::NONE, None, None),
        None => (workflow.retry, workflow.retry_on.clone(), workflow.max_losses),
    };
    let hosts = workflow.hosts_of(step).map(|hosts| {
        let default_wait = workflow
            .queue_timeout
            .or((hosts.is_each() || workflow.is_rollout()).then_some(Hosts::WAIT_OF_EACH));
        Box::new(Hosts { run: RunOn::One, wait: hosts.wait.or(default_wait), ..hosts.clone() })
    });
    let is_set_up = action.workspace().is_some_and(|workspace| workspace.is_set_up);
    Definition {
        // In a rollout it concerns the hosts, and must not make an HTTP step depend on a node's supervisor.
        lost_after: workflow.lost_after.filter(|_| hosts.is_some() || !workflow.is_rollout()),
        hosts,
        // Only a task that is written without steps has inputs.
        inputs: if is_set_up { BTreeMap::new() } else { workflow.inputs.clone() },
        kind: workflow.kind,
        timeout: step.timeout.unwrap_or(workflow.timeout),
        queue_timeout: workflow.queue_timeout,
        retry,
        retry_on,
        max_losses,
        circuit_breaker: workflow.circuit_breaker.filter(|_| step.poll().is_none()),
        execution_timeout: step.poll().map(|poll| poll.within).or(step.wait().and_then(Wait::within)),
        delivery: step.options.delivery.unwrap_or(workflow.delivery),
        priority: workflow.priority,
        resources: step.resources.clone(),
        author: workflow.author.clone(),
        // This also keeps a shard from agents that are too old for it.
        has_env: workflow.has_run_references() || step.options.split.is_some(),
        ..Definition::new(workflow.name.clone(), Trigger::Manual, action)
    }
}

fn step_rules(definition: &Definition, step: &Step) -> SchedulingRules {
    let rules = SchedulingRules::of(definition);
    match step.approval() {
        Some(approval) => SchedulingRules {
            requirement: Requirement::Approval { since: Since },
            execution_timeout: approval.expires,
            queue_timeout: None,
            claims: None,
            ..rules
        },
        None if step.call().is_some() || step.wait().is_some() => SchedulingRules {
            requirement: Requirement::Workflow { since: Since },
            queue_timeout: None,
            claims: None,
            ..rules
        },
        None => rules,
    }
}
