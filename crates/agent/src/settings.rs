//! What a host lets its attempts do, and what it reports about itself.

use escapement_base::collecting::CollectTree as _;
use escapement_domain::hosts::{AgentReport, SCRIPTS_FACT};
use escapement_domain::messages::command::WorkerCapabilities;
use escapement_executor::{NO_SANDBOX_FACT, ProcessRules, Route};
use serde::{Deserialize, Serialize};

/// The rules of a host. A supervisor keeps those that it was started with. A proxy's URL may contain a password.
#[derive(Clone, Serialize, Deserialize)]
pub struct HostSettings {
    /// How many attempts it runs at once.
    pub slots: u32,
    /// Whether it makes HTTP calls.
    pub http: bool,
    /// Which programs it runs, and how.
    pub programs: ProcessRules,
    /// The ranges that calls may reach in addition to public addresses.
    pub egress: Vec<String>,
    /// How its HTTP calls reach their targets.
    pub route: Route,
}

impl HostSettings {
    /// What a host with these rules reports.
    pub fn report(&self) -> AgentReport {
        let programs = self.programs.offered_programs();
        let images = self.programs.containers.images.iter().map(|image| image.as_str().into()).collect();
        let offers = WorkerCapabilities { http: self.http, builtin: false, programs, images };
        let host_name = host_name().unwrap_or_default();
        let is_enforceable = self.programs.files.check_enforceable().is_ok();
        let facts = [
            ("version", env!("CARGO_PKG_VERSION")),
            ("os", std::env::consts::OS),
            ("arch", std::env::consts::ARCH),
            ("hostname", &host_name),
            (SCRIPTS_FACT, "yes"),
            (NO_SANDBOX_FACT, if is_enforceable { "" } else { "the kernel cannot enforce it" }),
        ];
        let facts = facts.into_iter().filter(|(_, value)| !value.is_empty());
        let facts = facts.map(|(name, value)| (name.into(), value.into())).collect_tree();
        AgentReport { slots: self.slots, offers, facts }
    }
}

pub(crate) fn host_name() -> Option<String> {
    std::fs::read_to_string("/proc/sys/kernel/hostname").ok().map(|name| name.trim().to_owned())
}
