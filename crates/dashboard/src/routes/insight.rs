//! The routes of the timeline, the report and the audit log.

use escapement_api::access::{Access, Requirement, session};
use escapement_api::router::Entry;
use escapement_security::Permission::{Audit, AuditAllTenants, Read};

use crate::insight::{audit, report, timeline};

const AUDIT: Access = Access::Session(Requirement::Either(Audit, AuditAllTenants));

pub(super) static PAGES: &[Entry] = &[
    // Notifications that were already sent link to this address.
    page!(GET "/timeline", timeline::show, session(Read)),
    page!(GET "/timeline/week/csv", timeline::week::csv, session(Read)),
    page!(GET "/report", report::show, session(Read)),
    page!(GET "/report/csv", report::csv, session(Read)),
    page!(GET "/audit", audit::show, AUDIT),
    page!(GET "/audit/csv", audit::csv, AUDIT),
];
