//! The test harness: node processes, an API client, HTTP targets and polling helpers.

pub(crate) mod agent;
pub(crate) mod api;
pub(crate) mod breakers;
pub(crate) mod cluster;
pub(crate) mod collector;
pub(crate) mod definitions;
pub(crate) mod description;
pub(crate) mod development;
pub(crate) mod disk;
pub(crate) mod external_worker;
pub(crate) mod mail;
pub(crate) mod metrics;
pub(crate) mod node;
pub(crate) mod notice;
pub(crate) mod ports;
pub(crate) mod program;
pub(crate) mod prometheus;
pub(crate) mod raw_target;
pub(crate) mod repository;
pub(crate) mod reservation;
pub(crate) mod runbook;
pub(crate) mod shards;
pub(crate) mod target;
pub(crate) mod wait;
pub(crate) mod zone_data;
