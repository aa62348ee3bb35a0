//! Alert rules on the load, the free memory and the free disk space of a tenant's hosts.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_actors::host_samples::HostSample;
use escapement_base::collecting::SharedSort as _;
use escapement_base::enum_names::EnumNames as _;
use escapement_formats::json::{Field, Node, ValidationError, read_object};
use escapement_security::Permission;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use super::input::READ_ONLY;
use super::result_input::number;
use super::thresholds::Reading;
use super::{AlertRule, AlertService, MetricRule, ResultRule};
use crate::context::caller::Caller;
use crate::monitoring::notifications::input::TaskScope;
use crate::workers::agents::samples::listed;

/// A metric that hosts report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostMetric {
    /// The load average of the last minute, for each processor.
    #[serde(rename = "HostLoad")]
    Load,
    /// The bytes of available memory.
    #[serde(rename = "HostMemoryFree")]
    MemoryFree,
    /// The free bytes on the disk of the data directory.
    #[serde(rename = "HostDiskFree")]
    DiskFree,
}

escapement_base::enum_names!(HostMetric {
    "host_load" => Load,
    "host_memory_free" => MemoryFree,
    "host_disk_free" => DiskFree,
});

/// A rule that every host of a tenant must meet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostRule {
    /// The metric.
    pub figure: HostMetric,
    /// The highest load, or the fewest free bytes.
    pub limit: Number,
}

impl HostRule {
    /// Formats a number of bytes.
    #[must_use]
    pub fn size(bytes: u64) -> String {
        if bytes < 10 << 30 { format!("{} MiB", bytes >> 20) } else { format!("{} GiB", bytes >> 30) }
    }

    /// Names the metric.
    #[must_use]
    pub fn subject(&self) -> &'static str {
        match self.figure {
            HostMetric::Load => "load",
            HostMetric::MemoryFree => "free memory",
            HostMetric::DiskFree => "free disk space",
        }
    }

    /// The limit, such as `at least 512 MiB`.
    #[must_use]
    pub fn bound(&self) -> String {
        let side = if self.figure == HostMetric::Load { "at most" } else { "at least" };
        format!("{side} {}", self.shown(self.limit.as_f64().unwrap_or_default()))
    }

    fn shown(&self, value: f64) -> String {
        if self.figure == HostMetric::Load { ResultRule::shown(value) } else { Self::size(value as u64) }
    }

    /// Judges the hosts; `None` if none reports the metric.
    pub(super) fn read(&self, samples: &BTreeMap<Arc<str>, HostSample>) -> Option<Reading> {
        let value_of = |sample: &HostSample| match self.figure {
            HostMetric::Load => sample.load,
            HostMetric::MemoryFree => sample.memory_free.map(|bytes| bytes as f64),
            HostMetric::DiskFree => sample.disk_free.map(|bytes| bytes as f64),
        };
        let limit = self.limit.as_f64()?;
        let excess = |value: f64| if self.figure == HostMetric::Load { value - limit } else { limit - value };

        let mut hosts = Vec::from_iter(samples.iter().filter_map(|(name, it)| Some((name, value_of(it)?))));
        hosts.shared_sort_by(|(_, one), (_, other)| excess(*other).total_cmp(&excess(*one)));
        let violations = hosts.iter().filter(|(_, value)| excess(*value) > 0.0).count();
        hosts.truncate(violations.max(1));

        let worst =
            listed(&Vec::from_iter(hosts.iter().map(|(name, it)| format!("{} on {name}", self.shown(*it)))))?;
        let text = format!("the {} is {worst}; it should be {}", self.subject(), self.bound());
        Some(Reading { is_violated: violations > 0, text })
    }
}

impl AlertService<'_> {
    /// The status warning for rules on hosts in a tenant that has none.
    pub(crate) fn hostless_warning(self, caller: &Caller) -> Option<String> {
        caller.may(Permission::Read).ok()?;
        let rules = self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant())?;
            if state.agents().of(tenant).any(|(_, agent)| !agent.is_revoked) {
                return None;
            }
            let on_hosts = state
                .alerts()
                .of(tenant)
                .filter(|(_, stored)| matches!(AlertRule::from_stored(&stored.rule), Ok(AlertRule::Host(_))));
            listed(&Vec::from_iter(on_hosts.map(|(name, _)| name.to_string())))
        })?;
        Some(format!(
            "these alert rules watch nothing, because the tenant has no agents: {rules}. `disk_free` watches the disks of nodes"
        ))
    }
}

pub(super) fn host_rule(node: Node<'_>) -> Result<HostRule, Vec<ValidationError>> {
    read_object(node, "an alert rule on hosts", |fields, errors| {
        fields.ignore(&READ_ONLY);
        let figure: HostMetric = fields.read_required("figure", None, errors, Field::word)?;
        let hint = Some("the highest load for each processor, such as 1.5, or the fewest free bytes");
        let limit = fields.read_required("limit", hint, errors, number);
        if limit.as_ref().and_then(Number::as_f64).is_some_and(|limit| limit <= 0.0) {
            errors.add("/limit", "the limit must be above 0");
        }

        // Responses have these fields for every rule, so the values that they have there may be sent back.
        let is_default = [
            (
                "tasks",
                fields
                    .read("tasks", errors, TaskScope::read)
                    .map(|it| crate::monitoring::notifications::TaskScope::from(it).is_all()),
            ),
            ("over", fields.read("over", errors, Field::string).map(|it| it == ResultRule::WINDOW)),
            (
                "spreads",
                fields.take("spreads").map(|it| it.node.text() == MetricRule::DEFAULT_SPREADS.to_string()),
            ),
            ("at_least", fields.take("at_least").map(|it| it.node.text() == "1")),
            ("queue", fields.take("queue").map(|_| false)),
        ];
        for (name, _) in is_default.into_iter().filter(|(_, is_default)| *is_default == Some(false)) {
            let detail = format!(
                "`{name}` is not allowed with `{}`, which judges the latest sample of every host",
                figure.word()
            );
            errors.add(format!("/{name}"), detail);
        }
        Some(HostRule { figure, limit: limit? })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_names_the_hosts_beyond_its_limit_from_the_worst() {
        let host = |name: &str, load, mib: u64| {
            (
                name.into(),
                HostSample { load: Some(load), disk_free: Some(mib << 20), ..HostSample::default() },
            )
        };
        let samples = BTreeMap::from([host("a", 0.5, 900), host("b", 2.0, 100), host("c", 3.5, 700)]);
        let read = |figure, limit: u64| HostRule { figure, limit: limit.into() }.read(&samples);

        let load = read(HostMetric::Load, 1).and_then(Reading::violation);
        assert_eq!(load.as_deref(), Some("the load is 3.5 on c, 2 on b; it should be at most 1"));
        let disk = read(HostMetric::DiskFree, 200 << 20).and_then(Reading::violation);
        assert_eq!(
            disk.as_deref(),
            Some("the free disk space is 100 MiB on b; it should be at least 200 MiB")
        );
        assert!(read(HostMetric::DiskFree, 1).is_some_and(|it| !it.is_violated));
        assert_eq!(read(HostMetric::MemoryFree, 1), None);
    }
}
