//! Commands on secrets and master keys.

pub(crate) mod key_rotation;
pub mod master_key;
pub(crate) mod secret;
