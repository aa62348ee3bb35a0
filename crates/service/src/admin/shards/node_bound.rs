//! Finds the tasks that choose nodes as their hosts. On another shard, those names and labels mean other machines.

use escapement_base::identifier::TenantId;
use escapement_domain::hosts::{HostSelector, is_node_host};
use escapement_domain::tasks::sealed::Sealed;

use super::ShardService;
use crate::context::caller::Caller;

/// Tasks that a warning names.
const NAMED_MAX: usize = 10;

impl ShardService<'_> {
    /// The warning for a move of the tenant, if it has such tasks.
    pub(super) async fn node_bound_warning(self, caller: &Caller, tenant: &str) -> Option<String> {
        let (definitions, nodes) = self.deps.replica.read(|state| {
            let tasks = state.tasks_of(state.tenant_number(tenant)?, None);
            let on_hosts =
                tasks.filter(|task| task.rules.is_workflow() || task.rules.requirement.host().is_some());
            let nodes =
                state.agents().of(TenantId::CLUSTER).map(|(name, it)| (name.clone(), it.labels.clone()));
            Some((
                on_hosts.map(|task| task.definition.clone()).collect::<Vec<Sealed>>(),
                Vec::from_iter(nodes),
            ))
        })?;
        let chooses_node = |selector: &HostSelector| {
            selector.names.iter().any(|name| is_node_host(name))
                || nodes.iter().any(|(name, labels)| selector.matches(name, labels))
        };
        let mut names = Vec::new();
        for definition in definitions.iter().filter_map(|it| it.open_definition().ok()) {
            let steps = definition.steps();
            let mut hosts =
                steps.iter().filter_map(|step| definition.hosts_of(step)).chain(definition.hosts.as_deref());
            if hosts.any(|hosts| chooses_node(&hosts.selector)) {
                names.push(caller.name_in(&definition).to_owned());
            }
            tokio::task::yield_now().await;
        }
        let more = names
            .len()
            .checked_sub(NAMED_MAX)
            .filter(|more| *more > 0)
            .map(|more| format!(" and {more} more"));
        names.truncate(NAMED_MAX);
        (!names.is_empty()).then(|| {
            format!(
                "these tasks choose nodes of `{}` as their hosts, and will choose among the target's instead: {}{}",
                self.deps.name,
                names.join(", "),
                more.unwrap_or_default()
            )
        })
    }
}
