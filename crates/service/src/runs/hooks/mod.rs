//! Hooks: inbound webhooks that publish events.

mod delivery;
pub mod input;
mod payload;
mod sender;
mod service;

pub use self::delivery::{DeliveryError, DeliveryOutcome};
pub use self::service::HookView;
pub(crate) use self::service::place;

crate::context::feature::feature_service! {
    /// Hooks: inbound webhooks that publish events.
    HookService, hook_service
}
