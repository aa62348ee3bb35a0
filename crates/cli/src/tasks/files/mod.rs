//! Tasks as code: `apply` and `export`, and the files that they read and write.

pub(crate) mod action_difference;
pub(crate) mod apply;
pub(crate) mod apply_order;
pub(crate) mod apply_report;
pub(crate) mod apply_settings;
mod backtest;
pub(crate) mod export;
pub(crate) mod export_portability;
pub(crate) mod manifest;
pub(crate) mod manifest_syntax;
pub(crate) mod setting;
pub(crate) mod setting_credentials;
pub(crate) mod setting_hooks;
