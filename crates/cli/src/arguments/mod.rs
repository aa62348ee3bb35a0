//! Arguments that commands of many features share.

pub(crate) mod completion;
pub(crate) mod confirmation;
pub(crate) mod date_range;
pub(crate) mod document;
pub(crate) mod listing;
pub(crate) mod script;
pub(crate) mod time_input;
