//! The routes of incidents, notifications, alerts and monitors.

use escapement_api::access::{Access, session, session_on_tasks};
use escapement_api::router::Entry;
use escapement_security::Permission::{ManageNotifications, ManageTokens, OperateTasks, Read};

use crate::context::settings;
use crate::monitoring::alerts::form::AlertRules;
use crate::monitoring::notifications::form::Notifications;
use crate::monitoring::{acknowledge, alerts, incidents, monitors, notifications};

pub(super) static PAGES: &[Entry] = &[
    page!(GET "/incidents", incidents::list, session(Read)),
    page!(POST "/incidents/{name}/{number}/acknowledge", incidents::acknowledge, session(OperateTasks)),
    page!(GET "/monitors", monitors::list::show, session_on_tasks(Read)),
    page!(GET "/monitors/ping-key", monitors::ping_url::show, session(ManageTokens)),
    page!(GET "/monitors/ping-key/rotate", monitors::ping_url::confirm_rotation, session(ManageTokens)),
    page!(POST "/monitors/ping-key/rotate", monitors::ping_url::rotate, session(ManageTokens)),
    page!(GET "/tasks/{id}/ping", monitors::ping_url::show, session_on_tasks(OperateTasks)),
    page!(GET "/tasks/{id}/ping/rotate", monitors::ping_url::confirm_rotation, session_on_tasks(OperateTasks)),
    page!(POST "/tasks/{id}/ping/rotate", monitors::ping_url::rotate, session_on_tasks(OperateTasks)),
    page!(GET "/alerts", alerts::show, session(Read)),
    page!(GET "/alerts/csv", alerts::csv, session(Read)),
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
    page!(GET "/acknowledge/{key}", acknowledge::show, Access::PublicPage),
    page!(POST "/acknowledge/{key}", acknowledge::send, Access::PublicPage),
];
