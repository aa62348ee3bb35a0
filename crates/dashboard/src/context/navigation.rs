//! The navigation: a row of groups, and a row with the pages of the current group.

use escapement_security::Permission::{
    self, Audit, AuditAllTenants, ManageAgents, ManageCluster, ManageSecrets, ManageTokens, Read, ReadAgents,
};
use escapement_service::Caller;

/// A page's name, its path, and the permissions of which it needs one.
type Destination = (&'static str, &'static str, &'static [Permission]);

const GROUPS: [(&str, &[Destination]); 5] = [
    (
        "Home",
        &[
            ("Overview", "/", &[Read]),
            ("Approvals", "/approvals", &[Read]),
            ("Incidents", "/incidents", &[Read]),
        ],
    ),
    (
        "Tasks",
        &[("Tasks", "/tasks", &[Read]), ("Monitors", "/monitors", &[Read]), ("Timers", "/timers", &[Read])],
    ),
    (
        "Activity",
        &[
            ("Ledger", "/ledger", &[Read]),
            ("Executions", "/executions", &[Read]),
            ("Failures", "/failures", &[Read]),
            ("Queues", "/queues", &[Read]),
            ("Bulk operations", "/bulk-operations", &[Read]),
            ("Timeline", "/timeline", &[Read]),
            ("Report", "/report", &[Read]),
            ("Audit", "/audit", &[Audit, AuditAllTenants]),
        ],
    ),
    ("System", &[("Cluster", "/cluster", &[Read, ManageCluster]), ("Hosts", "/hosts", &[ReadAgents])]),
    (
        "Settings",
        &[
            ("Limits", "/limits", &[Read]),
            ("Notifications", "/notifications", &[Read]),
            ("Alerts", "/alerts", &[Read]),
            ("Hooks", "/hooks", &[Read]),
            ("Calendars", "/settings/calendars", &[Read]),
            ("Secrets", "/settings/secrets", &[ManageSecrets]),
            ("API keys", "/settings/api-keys", &[ManageTokens]),
            ("Grants", "/settings/grants", &[ManageTokens]),
            ("Agent tokens", "/settings/agent-tokens", &[ManageAgents]),
        ],
    ),
];

/// The pages that show a user with only grants their tasks.
const ON_TASKS: [&str; 9] = [
    "/",
    "/approvals",
    "/tasks",
    "/monitors",
    "/timers",
    "/ledger",
    "/executions",
    "/failures",
    "/bulk-operations",
];

pub(crate) struct Link {
    pub(crate) name: &'static str,
    pub(crate) path: &'static str,
    pub(crate) is_current: bool,
}

/// The links that a user may follow. A group links to its first page.
#[derive(Default)]
pub(crate) struct Navigation {
    pub(crate) groups: Vec<Link>,
    pub(crate) pages: Vec<Link>,
}

impl Navigation {
    pub(crate) fn new(current_page: &str, caller: &Caller) -> Self {
        let mut navigation = Self::default();
        for (name, destinations) in GROUPS {
            let pages: Vec<Link> = destinations
                .iter()
                .filter(|(_, path, permissions)| {
                    permissions.iter().any(|needed| caller.may(*needed).is_ok())
                        || (caller.has_only_grants() && ON_TASKS.contains(path))
                })
                .map(|&(name, path, _)| Link { name, path, is_current: name == current_page })
                .collect();
            let is_current = pages.iter().any(|page| page.is_current);
            navigation.groups.extend(pages.first().map(|first| Link { name, path: first.path, is_current }));
            if is_current {
                navigation.pages = pages;
            }
        }
        navigation
    }
}
