//! The [footprints](escapement_base::footprint) of the state's types, and the collections that keep their sum up to date.

mod counted;
mod definitions;
mod values;

pub(crate) use self::counted::{Account, Charge, Counted, Meter, Recounted, Tally, account};
