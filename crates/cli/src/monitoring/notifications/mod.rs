//! Commands on notifications and their incidents.

pub(crate) mod notification;
pub(crate) mod notification_view;
