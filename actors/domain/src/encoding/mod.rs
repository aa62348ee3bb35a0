//! The binary encoding of stored values, and what each of its versions has added.

pub mod capability;
mod later_variants;
