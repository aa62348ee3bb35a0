//! The routes of the settings.

use escapement_api::access::session;
use escapement_api::router::Entry;
use escapement_security::Permission::{
    ManageAgents, ManageCalendars, ManageHooks, ManageLimits, ManageNotifications, ManageQueues,
    ManageSecrets, ManageTokens, OperateTasks, Read,
};

use crate::settings::agent_tokens::AgentTokens;
use crate::settings::alert_rules::AlertRules;
use crate::settings::api_keys::ApiKeys;
use crate::settings::calendars::Calendars;
use crate::settings::gates::{Limits, Pools};
use crate::settings::grants::Grants;
use crate::settings::hooks::Hooks;
use crate::settings::notifications::Notifications;
use crate::settings::secrets::Secrets;
use crate::{alerts, hooks, limits, notifications, settings};

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/limits", limits::show, session(Read)),
    page!(GET "/limits/csv", limits::csv, session(Read)),
    page!(POST "/limits/queue/{name}/{change}", limits::change_queue, session(ManageQueues)),
    page!(POST "/limits/breaker/{name}/{change}", limits::change_breaker, session(ManageQueues)),
    page!(GET "/alerts", alerts::show, session(Read)),
    page!(GET "/alerts/csv", alerts::csv, session(Read)),
    page!(GET "/hooks", hooks::show, session(Read)),
    page!(GET "/notifications", notifications::show, session(Read)),
    page!(GET "/notifications/csv", notifications::export::csv, session(Read)),
    page!(POST "/notifications/{name}/test", notifications::test, session(ManageNotifications)),
    page!(POST "/notifications/{name}/{id}/acknowledge", notifications::acknowledge, session(OperateTasks)),
    page!(POST "/notifications/{name}/incidents/{number}/acknowledge", notifications::acknowledge_incident, session(OperateTasks)),
    page!(POST "/notifications/{name}/undelivered/resend", notifications::resend_all, session(ManageNotifications)),
    page!(POST "/notifications/{name}/undelivered/{number}/resend", notifications::resend_one, session(ManageNotifications)),
    page!(POST "/notifications/{name}/undelivered/discard", notifications::discard_all, session(ManageNotifications)),
    page!(POST "/notifications/{name}/undelivered/{number}/discard", notifications::discard_one, session(ManageNotifications)),
    page!(GET "/notifications/{name}/undelivered/discard", notifications::confirm_discard, session(ManageNotifications)),
    page!(GET "/notifications/{name}/undelivered/{number}/discard", notifications::confirm_discard, session(ManageNotifications)),
    page!(GET "/settings/secrets", settings::secrets::list, session(ManageSecrets)),
    page!(GET "/settings/secrets/new", settings::new::<Secrets>, session(ManageSecrets)),
    page!(POST "/settings/secrets/new", settings::create::<Secrets>, session(ManageSecrets)),
    page!(GET "/settings/secrets/{name}/edit", settings::edit::<Secrets>, session(ManageSecrets)),
    page!(POST "/settings/secrets/{name}/edit", settings::update::<Secrets>, session(ManageSecrets)),
    page!(GET "/settings/secrets/{name}/delete", settings::confirm_delete::<Secrets>, session(ManageSecrets)),
    page!(POST "/settings/secrets/{name}/delete", settings::delete::<Secrets>, session(ManageSecrets)),
    page!(GET "/settings/api-keys", settings::api_keys::list, session(ManageTokens)),
    page!(GET "/settings/api-keys/new", settings::new::<ApiKeys>, session(ManageTokens)),
    page!(POST "/settings/api-keys/new", settings::create::<ApiKeys>, session(ManageTokens)),
    page!(GET "/settings/api-keys/{name}/delete", settings::confirm_delete::<ApiKeys>, session(ManageTokens)),
    page!(POST "/settings/api-keys/{name}/delete", settings::delete::<ApiKeys>, session(ManageTokens)),
    page!(GET "/settings/grants", settings::grants::list, session(ManageTokens)),
    page!(GET "/settings/grants/new", settings::new::<Grants>, session(ManageTokens)),
    page!(POST "/settings/grants/new", settings::create::<Grants>, session(ManageTokens)),
    page!(GET "/settings/grants/{name}/edit", settings::edit::<Grants>, session(ManageTokens)),
    page!(POST "/settings/grants/{name}/edit", settings::update::<Grants>, session(ManageTokens)),
    page!(GET "/settings/grants/{name}/delete", settings::confirm_delete::<Grants>, session(ManageTokens)),
    page!(POST "/settings/grants/{name}/delete", settings::delete::<Grants>, session(ManageTokens)),
    page!(GET "/settings/agent-tokens", settings::agent_tokens::list, session(ManageAgents)),
    page!(GET "/settings/agent-tokens/new", settings::new::<AgentTokens>, session(ManageAgents)),
    page!(POST "/settings/agent-tokens/new", settings::create::<AgentTokens>, session(ManageAgents)),
    page!(GET "/settings/agent-tokens/{name}/delete", settings::confirm_delete::<AgentTokens>, session(ManageAgents)),
    page!(POST "/settings/agent-tokens/{name}/delete", settings::delete::<AgentTokens>, session(ManageAgents)),
    page!(GET "/settings/calendars", settings::calendars::list, session(Read)),
    page!(GET "/settings/calendars/new", settings::new::<Calendars>, session(ManageCalendars)),
    page!(POST "/settings/calendars/new", settings::create::<Calendars>, session(ManageCalendars)),
    page!(GET "/settings/calendars/{name}/edit", settings::edit::<Calendars>, session(ManageCalendars)),
    page!(POST "/settings/calendars/{name}/edit", settings::update::<Calendars>, session(ManageCalendars)),
    page!(GET "/settings/calendars/{name}/delete", settings::confirm_delete::<Calendars>, session(ManageCalendars)),
    page!(POST "/settings/calendars/{name}/delete", settings::delete::<Calendars>, session(ManageCalendars)),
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
    page!(GET "/settings/notifications/new", settings::new::<Notifications>, session(ManageNotifications)),
    page!(POST "/settings/notifications/new", settings::create::<Notifications>, session(ManageNotifications)),
    page!(GET "/settings/notifications/{name}/edit", settings::edit::<Notifications>, session(ManageNotifications)),
    page!(POST "/settings/notifications/{name}/edit", settings::update::<Notifications>, session(ManageNotifications)),
    page!(GET "/settings/notifications/{name}/delete", settings::confirm_delete::<Notifications>, session(ManageNotifications)),
    page!(POST "/settings/notifications/{name}/delete", settings::delete::<Notifications>, session(ManageNotifications)),
    page!(GET "/settings/alerts/new", settings::new::<AlertRules>, session(ManageNotifications)),
    page!(POST "/settings/alerts/new", settings::create::<AlertRules>, session(ManageNotifications)),
    page!(GET "/settings/alerts/{name}/edit", settings::edit::<AlertRules>, session(ManageNotifications)),
    page!(POST "/settings/alerts/{name}/edit", settings::update::<AlertRules>, session(ManageNotifications)),
    page!(GET "/settings/alerts/{name}/delete", settings::confirm_delete::<AlertRules>, session(ManageNotifications)),
    page!(POST "/settings/alerts/{name}/delete", settings::delete::<AlertRules>, session(ManageNotifications)),
    page!(GET "/settings/hooks/new", settings::new::<Hooks>, session(ManageHooks)),
    page!(POST "/settings/hooks/new", settings::create::<Hooks>, session(ManageHooks)),
    page!(GET "/settings/hooks/{name}/edit", settings::edit::<Hooks>, session(ManageHooks)),
    page!(POST "/settings/hooks/{name}/edit", settings::update::<Hooks>, session(ManageHooks)),
    page!(GET "/settings/hooks/{name}/delete", settings::confirm_delete::<Hooks>, session(ManageHooks)),
    page!(POST "/settings/hooks/{name}/delete", settings::delete::<Hooks>, session(ManageHooks)),
    page!(GET "/settings/hooks/{name}/rotate", settings::hooks::confirm_rotate, session(ManageHooks)),
    page!(POST "/settings/hooks/{name}/rotate", settings::hooks::rotate, session(ManageHooks)),
];
