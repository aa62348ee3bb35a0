//! The routes of sessions, assets, reports and the cluster.

use escapement_api::access::{Access, Requirement, session, session_on_tasks};
use escapement_api::router::Entry;
use escapement_security::Permission::{Audit, AuditAllTenants, ManageCluster, Read};

#[cfg(feature = "oidc")]
use crate::provider_sign_in;
use crate::{
    acknowledge, api_viewer, asset, audit, cluster, home, live, report, session, task_history, time_line,
    week, zone,
};

const AUDIT: Access = Access::Session(Requirement::Either(Audit, AuditAllTenants));
const CLUSTER: Access = Access::Session(Requirement::Either(Read, ManageCluster));

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/assets/{name}", asset, Access::PublicPage),
    page!(GET "/sign-in", home, Access::OptionalSession),
    page!(POST "/sign-in", session::sign_in, Access::PublicPage),
    #[cfg(feature = "oidc")]
    page!(GET "/sign-in/provider", provider_sign_in::begin, Access::PublicPage),
    #[cfg(feature = "oidc")]
    page!(GET "/sign-in/callback", provider_sign_in::finish, Access::PublicPage),
    page!(POST "/sign-out", session::sign_out, Access::OptionalSession),
    page!(GET "/live", live::live, session_on_tasks(Read)),
    page!(POST "/zone", zone::keep, Access::Session(Requirement::Nothing)),
    page!(GET "/tasks/{id}/history", task_history::show, session_on_tasks(Read)),
    // Notifications that were already sent link to this address.
    page!(GET "/timeline", time_line::show, session(Read)),
    page!(GET "/timeline/week/csv", week::csv, session(Read)),
    page!(GET "/report", report::show, session(Read)),
    page!(GET "/report/csv", report::csv, session(Read)),
    page!(GET "/audit", audit::show, AUDIT),
    page!(GET "/audit/csv", audit::csv, AUDIT),
    page!(GET "/acknowledge/{key}", acknowledge::show, Access::PublicPage),
    page!(POST "/acknowledge/{key}", acknowledge::send, Access::PublicPage),
    page!(GET "/cluster", cluster::show, CLUSTER),
    page!(GET "/cluster/csv", cluster::csv, CLUSTER),
    page!(GET "/docs", api_viewer::open, Access::PublicPage),
    page!(GET "/docs/{name}", api_viewer::file, Access::PublicPage),
];
