//! The routes of hosts, queues and limits.

use escapement_api::access::session;
use escapement_api::router::Entry;
use escapement_security::Permission::{
    DrainAgents, ManageAgents, ManageLimits, ManageQueues, Read, ReadAgents,
};

use crate::context::settings;
use crate::workers::agent_tokens::AgentTokens;
use crate::workers::limits::forms::{Limits, Pools};
use crate::workers::{agent_tokens, hosts, limits, queues};

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/queues", queues::list, session(Read)),
    page!(GET "/queues/{name}", queues::show, session(Read)),
    page!(GET "/hosts", hosts::show, session(ReadAgents)),
    page!(POST "/hosts/{name}/drain", hosts::drain, session(DrainAgents)),
    page!(POST "/hosts/{name}/undrain", hosts::undrain, session(DrainAgents)),
    page!(GET "/hosts/{name}", hosts::detail::show, session(ReadAgents)),
    page!(GET "/hosts/{name}/labels", hosts::detail::edit_labels, session(ManageAgents)),
    page!(POST "/hosts/{name}/labels", hosts::detail::save_labels, session(ManageAgents)),
    page!(GET "/hosts/{name}/revoke", hosts::detail::confirm_revocation, session(ManageAgents)),
    page!(POST "/hosts/{name}/revoke", hosts::detail::revoke, session(ManageAgents)),
    page!(GET "/limits", limits::show, session(Read)),
    page!(GET "/limits/csv", limits::csv, session(Read)),
    page!(POST "/limits/queue/{name}/{change}", limits::change_queue, session(ManageQueues)),
    page!(POST "/limits/breaker/{name}/{change}", limits::change_breaker, session(ManageQueues)),
    page!(GET "/settings/agent-tokens", agent_tokens::list, session(ManageAgents)),
    page!(GET "/settings/agent-tokens/new", settings::new::<AgentTokens>, session(ManageAgents)),
    page!(POST "/settings/agent-tokens/new", settings::create::<AgentTokens>, session(ManageAgents)),
    page!(GET "/settings/agent-tokens/{name}/delete", settings::confirm_delete::<AgentTokens>, session(ManageAgents)),
    page!(POST "/settings/agent-tokens/{name}/delete", settings::delete::<AgentTokens>, session(ManageAgents)),
    page!(GET "/settings/pools/new", settings::new::<Pools>, session(ManageLimits)),
    page!(POST "/settings/pools/new", settings::create::<Pools>, session(ManageLimits)),
    page!(GET "/settings/pools/{name}/edit", settings::edit::<Pools>, session(ManageLimits)),
    page!(POST "/settings/pools/{name}/edit", settings::update::<Pools>, session(ManageLimits)),
    page!(GET "/settings/pools/{name}/delete", settings::confirm_delete::<Pools>, session(ManageLimits)),
    page!(POST "/settings/pools/{name}/delete", settings::delete::<Pools>, session(ManageLimits)),
    page!(GET "/settings/limits/new", settings::new::<Limits>, session(ManageLimits)),
    page!(POST "/settings/limits/new", settings::create::<Limits>, session(ManageLimits)),
    page!(GET "/settings/limits/{name}/edit", settings::edit::<Limits>, session(ManageLimits)),
    page!(POST "/settings/limits/{name}/edit", settings::update::<Limits>, session(ManageLimits)),
    page!(GET "/settings/limits/{name}/delete", settings::confirm_delete::<Limits>, session(ManageLimits)),
    page!(POST "/settings/limits/{name}/delete", settings::delete::<Limits>, session(ManageLimits)),
];
