//! Reads the lists of problems from the nodes.
//!
//! Invariant: a list is kept only if no record was committed during its request, so that the checker knows what it must contain.

use escapement_base::identifier::NodeId;
use escapement_service::Service;
use futures::FutureExt;

use super::{POLL_MS, REQUEST_TIMEOUT_MS};
use crate::evidence::ProblemList;
use crate::world::World;
use crate::world::clients::{TENANTS, caller};
use crate::world::host::Host;

/// How often a healed node is asked. Reminders keep adding records to an idle cluster.
const FINAL_TRIES: usize = 10;

impl World {
    fn readable_nodes(&self, is_wanted: fn(&Host) -> bool) -> Vec<NodeId> {
        let hosts = self.hosts.borrow();
        let ready = hosts.values().filter(|host| host.is_member_awake() && host.ready().is_some());
        ready.filter(|host| is_wanted(host)).map(|host| host.id).collect()
    }

    /// Asks every running node once. Returns whether any list was kept.
    pub(super) async fn read_problems(&self, tenant: &'static str) -> bool {
        let reads = self.readable_nodes(|_| true).into_iter().map(|node| self.read_list(node, tenant));
        futures::future::join_all(reads).await.iter().any(Result::is_ok)
    }

    /// Reads the list of every tenant from every node of a drained cluster, which must return it.
    pub(in crate::world) async fn read_final_problems(&self) {
        let exists = |tenant: &&str| self.ledger.borrow().state().tenant_number(tenant).is_some();
        for tenant in TENANTS.into_iter().filter(exists) {
            // A node that has found damage in its read models rightly refuses.
            for node in self.readable_nodes(|host| !host.damaged) {
                let mut outcome = self.read_list(node, tenant).await;
                for _ in 1..FINAL_TRIES {
                    if outcome.is_ok() {
                        break;
                    }
                    self.pause(POLL_MS).await;
                    outcome = self.read_list(node, tenant).await;
                }
                if let Err(reason) = outcome {
                    self.violate(
                        "listed",
                        format!("node {node} does not list the problems of {tenant}: {reason}"),
                    );
                }
            }
        }
    }

    /// Keeps a node's list, or returns why not.
    async fn read_list(&self, node: NodeId, tenant: &'static str) -> Result<(), String> {
        let began = self.context.now();
        let at = self.context.wall();
        let records = self.ledger.borrow().records().len();

        let mut reader = caller(None);
        reader.principal.tenant = tenant.into();
        let read = move |service: Service| {
            async move { service.problem_service().problems(&reader).await }.boxed_local()
        };
        let response = self.call_node(node, REQUEST_TIMEOUT_MS, read).await.ok_or("no response")?;
        let problems = response.map_err(|error| error.to_string())?.items;

        // The observer takes the records that the node has just applied.
        self.pause(1).await;
        let ledger = self.ledger.borrow();
        if ledger.records().len() != records {
            return Err("records were committed meanwhile".into());
        }
        if self.healed().is_none()
            && self.wrong_clocks.borrow().get(&node).is_some_and(|until| *until > began)
        {
            return Err("its clock is wrong".into());
        }

        let tenant = ledger.state().tenant_number(tenant).ok_or("the tenant does not exist")?;
        self.context.note(&[38, node.0, problems.len() as u64], || {
            let listed =
                Vec::from_iter(problems.iter().map(|it| (it.kind, &it.subject, it.occurrences.len())));
            format!("node {node} lists {listed:?}")
        });
        self.problem_lists.borrow_mut().push(ProblemList { node, tenant, at, records, problems });
        Ok(())
    }
}
