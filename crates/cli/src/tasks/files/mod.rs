//! Tasks as code: `apply`, `check` and `export`, and the files that they read and write.

pub(crate) mod action_difference;
pub(crate) mod apply;
pub(crate) mod apply_order;
pub(crate) mod apply_report;
pub(crate) mod apply_settings;
mod backtest;
mod call_warnings;
mod check;
mod expansion;
pub(crate) mod export;
pub(crate) mod export_portability;
mod hints;
pub(crate) mod loading;
pub(crate) mod manifest;
mod manifest_syntax;
pub(crate) mod origin;
mod removed_occurrences;
pub(crate) mod setting;
pub(crate) mod setting_credentials;
pub(crate) mod setting_hooks;
mod silencing;
mod variables;

pub use self::check::CheckCommand;
pub(crate) use self::check::assumed_id;
pub use self::loading::load_files;
pub use self::manifest::{Definitions, Manifest};
pub use self::variables::VariableOptions;
