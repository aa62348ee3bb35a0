//! Resolves the `on` of a manual start to names of hosts.
//!
//! Invariant: the result is a non-empty subset of the hosts that the task selects, and no called task can run on the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TenantId;
use escapement_base::limits::HOST_NAMES_BYTES_MAX;
use escapement_domain::hosts::{HostSelector, Labels, agent_id};
use escapement_domain::starts::StartSource;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::state::Task;
use escapement_domain::workflows::Step;
use escapement_formats::json::ValidationError;
use escapement_task_files::tasks::ManualStart;

use super::TaskService;
use super::hosts::{described, listed};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::tasks::view::TaskView;

/// The hosts that a task selects.
struct Candidates {
    labels: BTreeMap<Arc<str>, Arc<Labels>>,
    /// The hosts that a start cannot leave out, each with a step that selects it regardless of `on`.
    required_by: BTreeMap<Arc<str>, String>,
}

impl TaskService<'_> {
    /// The hosts that a start with this `on` would have now.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if the task's hosts cannot be narrowed, or not in this way.
    pub fn hosts_of_start(
        self,
        caller: &Caller,
        task: &TaskView,
        on: Option<&HostSelector>,
    ) -> Result<BTreeSet<Arc<str>>, ServiceError> {
        caller.may_start_task(task)?;
        let tenant = self.tenant_number(caller.tenant()).ok_or(ServiceError::NoSuchTask)?;
        let hosts = self.candidates(tenant, &task.definition).and_then(|candidates| match on {
            Some(on) => narrowed(&candidates, on),
            None => Ok(candidates.labels.into_keys().collect_tree()),
        });
        hosts.map_err(|detail| invalid(StartSource::Manual, 0, detail))
    }

    /// Sets the `hosts` of the jobs that have `on`.
    pub(super) async fn narrow(
        self,
        caller: &Caller,
        task: &Task,
        mut start: ManualStart,
        way: StartSource,
    ) -> Result<ManualStart, ServiceError> {
        let Some(first) = start.selectors.iter().position(Option::is_some) else { return Ok(start) };
        // A label that was just removed must not select its host.
        self.barrier().await?;
        let candidates = self.candidates(task.tenant, &task.definition.open_definition()?);
        let candidates = candidates.map_err(|detail| invalid(way, first, detail))?;

        // A bulk start compares each of its jobs with every host.
        let resolve = move || {
            let mut bytes = 0;
            for (index, (job, on)) in start.jobs.iter_mut().zip(&start.selectors).enumerate() {
                let Some(on) = on else { continue };
                let hosts = narrowed(&candidates, on).map_err(|detail| invalid(way, index, detail))?;
                bytes += hosts.iter().map(|name| name.len() + 1).sum::<usize>();
                if bytes > HOST_NAMES_BYTES_MAX {
                    let detail =
                        format!("the names of the hosts exceed {HOST_NAMES_BYTES_MAX} bytes: select fewer");
                    return Err(invalid(way, index, detail));
                }
                job.hosts = Some(Arc::new(hosts));
            }
            Ok(start)
        };
        self.compute(caller, resolve).await
    }

    fn candidates(self, tenant: TenantId, definition: &Definition) -> Result<Candidates, String> {
        let hosts = definition.hosts.as_ref().ok_or("the task has no `hosts` to narrow")?;
        let steps = definition.action.steps();
        let is_inherited =
            steps.iter().any(|step| step.hosts.is_none() && definition.hosts_of(step).is_some());
        if !steps.is_empty() && !is_inherited && !definition.is_rollout() {
            return Err("no step runs on the task's `hosts`, and a step's own cannot be narrowed".into());
        }

        let labels: BTreeMap<Arc<str>, Arc<Labels>> = self.deps.replica.read(|state| {
            let labelled = |name: Arc<str>| {
                let agent = state.agents().get(&agent_id(tenant, &name)).filter(|agent| !agent.is_revoked);
                (name, agent.map(|agent| agent.labels.clone()).unwrap_or_default())
            };
            state.hosts_matching(tenant, &hosts.selector).into_iter().map(labelled).collect_tree()
        });

        let mut required_by = BTreeMap::new();
        for (selector, step) in self.selectors_beyond_on(tenant, steps) {
            for (name, _) in labels.iter().filter(|(name, labels)| selector.matches(name, labels)) {
                required_by.entry(name.clone()).or_insert_with(|| step.name.clone());
            }
        }
        Ok(Candidates { labels, required_by })
    }

    /// The selectors that `on` does not narrow: a step's own with `run: each`, and all that its calls lead to.
    fn selectors_beyond_on(self, tenant: TenantId, steps: &[Step]) -> BTreeMap<HostSelector, &Step> {
        let mut selectors = BTreeMap::new();
        let mut visited = BTreeSet::new();
        for step in steps {
            if let Some(hosts) = step.hosts.as_ref().filter(|hosts| hosts.is_each()) {
                selectors.insert(hosts.selector.clone(), step);
            }

            let mut pending = Vec::from_iter(step.call().map(|call| call.task));
            while let Some(id) = pending.pop() {
                if !visited.insert(id) {
                    continue;
                }
                // A call of a deleted or unreadable task fails, and runs nowhere.
                let sealed = self.deps.replica.read(|state| Some(state.task(tenant, id)?.definition.clone()));
                let Some(called) = sealed.and_then(|sealed| sealed.open_definition().ok()) else { continue };
                let called_steps = called.action.steps();
                for hosts in called_steps.iter().flat_map(|it| &it.hosts).chain(&called.hosts) {
                    selectors.insert(hosts.selector.clone(), step);
                }
                pending.extend(called_steps.iter().filter_map(|it| Some(it.call()?.task)));
            }
        }
        selectors
    }
}

fn narrowed(candidates: &Candidates, on: &HostSelector) -> Result<BTreeSet<Arc<str>>, String> {
    let Candidates { labels: candidates, required_by } = candidates;
    if candidates.is_empty() {
        return Err("no host matches the task's `hosts`".into());
    }
    let all = || listed(&Vec::from_iter(candidates.keys()));
    for name in &on.names {
        let Some(labels) = candidates.get(name) else {
            return Err(format!("`{name}` is not among the task's hosts, which are {}", all()));
        };
        if !on.matches(name, labels) {
            return Err(format!(
                "`{name}` lacks one of the given labels; a host must match both names and labels"
            ));
        }
    }

    let matching = candidates.iter().filter(|(name, labels)| on.matches(name, labels));
    let hosts: BTreeSet<Arc<str>> = matching.map(|(name, _)| name.clone()).collect_tree();
    if hosts.is_empty() {
        return Err(format!("{} matches none of the task's hosts, which are {}", described(on), all()));
    }
    if let Some((host, step)) = required_by.iter().find(|(host, _)| !hosts.contains(*host)) {
        return Err(format!(
            "the step `{step}` could still run on `{host}`, because `on` narrows neither a called task nor a step's own `hosts`; \
             select that host too, or let the step use the task's `hosts`"
        ));
    }
    Ok(hosts)
}

fn invalid(way: StartSource, job: usize, detail: String) -> ServiceError {
    let pointer = if way == StartSource::Bulk { format!("/runs/{job}/on") } else { "/on".into() };
    ServiceError::Invalid { faults: vec![ValidationError { pointer, detail }] }
}
