//! The shared resources that a definition needs while it runs: pools, limits and a circuit breaker.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::rate::Rate;
use serde::{Deserialize, Serialize};

use super::action::Action;
use super::definition::{CircuitBreaker, Definition};
use crate::messages::record::Hash;

/// The hexadecimal digits of its hash that name a script as a breaker target.
pub const SCRIPT_TARGET_DIGITS: usize = 12;

/// The resources that an execution uses, any of which can block it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Claims {
    /// Shares of named pools, by name.
    pub resources: BTreeMap<Arc<str>, u32>,
    /// The task's labels, each as `name=value`: there may be limits on them.
    pub labels: Vec<Arc<str>>,
    /// How many executions of the task may run at once.
    pub max_concurrent: Option<u32>,
    /// The task's target and circuit breaker.
    pub guard: Option<Guard>,
    /// The task's limits for each value of a parameter.
    #[serde(with = "Since::<21>")]
    pub per_key: Option<Arc<PerKey>>,
}

/// Limits on the executions of a task that have the same value of a parameter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PerKey {
    /// The parameter whose value is the key.
    pub parameter: String,
    /// How many executions with one key may run at once.
    pub max_concurrent: Option<u32>,
    /// How often attempts with one key may start.
    pub rate: Option<Rate>,
}

/// A target behind a circuit breaker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Guard {
    /// The target: `http:host`, `process:program`, `script:hash`, `queue:name` or `builtin`.
    pub target: Arc<str>,
    /// When to stop calling it.
    pub breaker: CircuitBreaker,
}

impl Claims {
    /// Returns the claims of a definition; `None` if it makes none.
    #[must_use]
    pub fn of(definition: &Definition) -> Option<Self> {
        let claims = Self {
            resources: definition
                .resources
                .iter()
                .map(|(name, share)| (name.as_str().into(), *share))
                .collect(),
            labels: definition.labels.iter().map(|(name, value)| label(name, value)).collect(),
            max_concurrent: definition.max_concurrent,
            per_key: definition.per_key.clone(),
            guard: definition
                .circuit_breaker
                // Each step has a breaker for its own target.
                .filter(|_| !definition.has_steps())
                .map(|breaker| Guard { target: target(&definition.action), breaker }),
        };
        (claims != Self::default()).then_some(claims)
    }
}

/// Formats a label as `name=value`, the key of a limit.
#[must_use]
pub fn label(name: &str, value: &str) -> Arc<str> {
    format!("{name}={value}").into()
}

/// The breaker target of an action: tasks with the same target share its breaker.
#[must_use]
pub fn target(action: &Action) -> Arc<str> {
    // Unrelated scripts share an interpreter or an image.
    if let Some(script) = action.script() {
        let hash = Hash::of(script.text.as_bytes()).to_string();
        return format!("script:{hash:.SCRIPT_TARGET_DIGITS$}").into();
    }

    match action {
        Action::Http(call) => format!("http:{}", host(&call.url)).into(),
        Action::Process(process) => format!("process:{}", process.program).into(),
        Action::Queue { queue, .. } => format!("queue:{queue}").into(),
        Action::Container(container, _) => format!("container:{}", container.image).into(),
        Action::Builtin { .. } => "builtin".into(),
        Action::Workflow { .. } => "workflow".into(),
    }
}

/// The host of a URL as a breaker target. It includes the port unless that is the scheme's default, since
/// both are the same target.
#[must_use]
pub fn host(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let default_port = if scheme.eq_ignore_ascii_case("https") { 443 } else { 80 };
    let authority = rest.split(['/', '?', '#', '\\']).next().unwrap_or_default();
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    let host = host.to_ascii_lowercase();
    let Some((name, port)) = host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) else {
        return host;
    };
    match port.parse::<u16>() {
        Ok(port) if port != default_port => format!("{name}:{port}"),
        // A colon without a number behind it also means the default port.
        _ => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_is_extracted_from_a_url() {
        for (url, expected) in [
            ("https://Runner.example/suites/7", "runner.example"),
            ("http://ann:secret@127.0.0.1:8080?x", "127.0.0.1:8080"),
            ("http://[::1]:9/#top", "[::1]:9"),
            ("http://[::1]/", "[::1]"),
            ("HTTP://runner.example:80/x", "runner.example"),
            ("http://runner.example:", "runner.example"),
            ("https://runner.example:0443", "runner.example"),
            ("https://runner.example:80", "runner.example:80"),
        ] {
            assert_eq!(host(url), expected);
        }
    }
}
