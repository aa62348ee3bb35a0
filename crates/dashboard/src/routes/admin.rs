//! The routes of the cluster, API keys, grants and the API browser.

use escapement_api::access::{Access, Requirement, session};
use escapement_api::router::Entry;
use escapement_security::Permission::{ManageCluster, ManageTokens, Read};

use crate::admin::api_keys::ApiKeys;
use crate::admin::grants::Grants;
use crate::admin::{api_keys, api_viewer, cluster, grants, key_operations};
use crate::context::settings;

const CLUSTER: Access = Access::Session(Requirement::Either(Read, ManageCluster));

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/settings/api-keys", api_keys::list, session(ManageTokens)),
    page!(GET "/settings/api-keys/new", settings::new::<ApiKeys>, session(ManageTokens)),
    page!(POST "/settings/api-keys/new", settings::create::<ApiKeys>, session(ManageTokens)),
    page!(GET "/settings/api-keys/{name}/delete", key_operations::show_revocation, session(ManageTokens)),
    page!(POST "/settings/api-keys/{name}/delete", key_operations::revoke, session(ManageTokens)),
    page!(GET "/settings/api-keys/{name}/rotate", key_operations::show_rotation, session(ManageTokens)),
    page!(POST "/settings/api-keys/{name}/rotate", key_operations::rotate, session(ManageTokens)),
    page!(GET "/settings/api-keys/confirm", key_operations::show_confirmation, session(ManageTokens)),
    page!(POST "/settings/api-keys/confirm", key_operations::confirm, session(ManageTokens)),
    page!(GET "/settings/grants", grants::list, session(ManageTokens)),
    page!(GET "/settings/grants/new", settings::new::<Grants>, session(ManageTokens)),
    page!(POST "/settings/grants/new", settings::create::<Grants>, session(ManageTokens)),
    page!(GET "/settings/grants/{name}/edit", settings::edit::<Grants>, session(ManageTokens)),
    page!(POST "/settings/grants/{name}/edit", settings::update::<Grants>, session(ManageTokens)),
    page!(GET "/settings/grants/{name}/delete", settings::confirm_delete::<Grants>, session(ManageTokens)),
    page!(POST "/settings/grants/{name}/delete", settings::delete::<Grants>, session(ManageTokens)),
    page!(GET "/cluster", cluster::show, CLUSTER),
    page!(GET "/cluster/csv", cluster::csv, CLUSTER),
    page!(GET "/docs", api_viewer::open, Access::PublicPage),
    page!(GET "/docs/{name}", api_viewer::file, Access::PublicPage),
];
