//! What a host lets its attempts do, and what it reports about itself.

use escapement_domain::agent::AgentReport;
use escapement_domain::command::{Programs, WorkerCapabilities};
use escapement_executor::{ProcessPolicy, ProcessRules, Route};
use serde::{Deserialize, Serialize};

use crate::config::ExecutionConfig;

/// The rules of a host. A supervisor keeps those that it was started with. A proxy's URL may contain a password.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct HostSettings {
    pub(super) slots: u32,
    pub(super) http: bool,
    pub(super) programs: ProcessRules,
    /// The ranges that calls may reach in addition to public addresses.
    pub(super) egress: Vec<String>,
    pub(super) route: Route,
}

impl HostSettings {
    /// The rules of a node's own host.
    pub(crate) fn of_node(execution: &ExecutionConfig) -> Self {
        Self {
            slots: execution.slots,
            http: execution.http,
            programs: execution.programs.clone(),
            egress: execution.egress.ranges().iter().map(ToString::to_string).collect(),
            route: execution.route.clone(),
        }
    }

    /// What a host with these rules reports.
    pub(crate) fn report(&self) -> AgentReport {
        let programs = match &self.programs.policy {
            ProcessPolicy::Any => Programs::Any,
            ProcessPolicy::Listed(listed) => {
                Programs::Listed(listed.iter().map(|path| path.as_str().into()).collect())
            }
        };
        let images = self.programs.containers.images.iter().map(|image| image.as_str().into()).collect();
        let offers = WorkerCapabilities { http: self.http, builtin: false, programs, images };
        let host_name = host_name().unwrap_or_default();
        let facts = [
            ("version", env!("CARGO_PKG_VERSION")),
            ("os", std::env::consts::OS),
            ("arch", std::env::consts::ARCH),
            ("hostname", &host_name),
        ];
        let facts = facts.into_iter().filter(|(_, value)| !value.is_empty());
        let facts = facts.map(|(name, value)| (name.into(), value.into())).collect();
        AgentReport { slots: self.slots, offers, facts }
    }
}

pub(super) fn host_name() -> Option<String> {
    std::fs::read_to_string("/proc/sys/kernel/hostname").ok().map(|name| name.trim().to_owned())
}
