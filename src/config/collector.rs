//! The trace endpoint: `telemetry.otlp_endpoint`, unless the standard OpenTelemetry variables override it.

use escapement_base::identifier::NodeId;
use escapement_telemetry::TraceOptions;
use reqwest::Url;

use super::Config;
use super::error::{ConfigFieldErrors, Place};
use super::sections::Reader;

/// Whether this build can export traces.
const IS_BUILT_IN: bool = cfg!(feature = "otlp");
/// The path of the traces endpoint on a collector.
const PATH: &str = "/v1/traces";
const ALLOWED: &str = "the URL of an OpenTelemetry collector, such as http://collector.example:4318";

impl Config {
    /// A node's trace export options.
    #[must_use]
    pub(crate) fn traces_of(&self, node: NodeId) -> TraceOptions {
        let endpoint = self.telemetry.traces.clone();
        let cluster = self.cluster.clone();
        TraceOptions { endpoint, cluster, node: node.0 }
    }
}

/// Reads the key from the file.
pub(super) fn endpoint(reader: &mut Reader<'_>) -> Option<String> {
    let found = reader.given("otlp_endpoint", ALLOWED, |entry| traces_url(entry.text()?))?;
    if !IS_BUILT_IN {
        let place = reader.section.get("otlp_endpoint").map_or(&reader.section.place, |entry| &entry.place);
        let key = reader.section.key("otlp_endpoint");
        reader.errors.add(place, key, "this program was built without OpenTelemetry (`--features otlp`)");
    }
    Some(found)
}

/// Applies the OpenTelemetry variables to the configured endpoint.
pub(super) fn apply_variables(
    configured: Option<String>,
    variables: &[(String, String)],
    errors: &mut ConfigFieldErrors,
) -> Option<String> {
    let given = |name: &str| {
        variables.iter().find(|(found, value)| found == name && !value.is_empty()).map(|(_, value)| value)
    };
    let is_off = given("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"))
        || given("OTEL_TRACES_EXPORTER").is_some_and(|value| value == "none");
    if !IS_BUILT_IN || is_off {
        return None;
    }
    // The first variable is the full URL, and the second the collector's base URL.
    let for_traces = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", url as fn(&str) -> Option<String>);
    for (name, read) in [for_traces, ("OTEL_EXPORTER_OTLP_ENDPOINT", traces_url)] {
        let Some(value) = given(name) else { continue };
        let found = read(value);
        if found.is_none() {
            // The variable may be meant for other programs on this machine that use gRPC.
            let problem = format!("no traces are sent: it is not {ALLOWED}; found {value:?}");
            errors.warn(&Place::Variable(name.into()), String::new(), problem);
        }
        return found;
    }
    configured
}

fn url(text: &str) -> Option<String> {
    let url = Url::parse(text).ok()?;
    (matches!(url.scheme(), "http" | "https") && url.has_host()).then(|| text.to_owned())
}

fn traces_url(text: &str) -> Option<String> {
    url(text).map(|url| format!("{}{PATH}", url.trim_end_matches('/')))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[track_caller]
    fn check(configured: Option<&str>, variables: &[(&str, &str)], expected: Option<&str>) {
        let variables: Vec<_> =
            variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let mut errors = ConfigFieldErrors::of(Path::new("cluster.toml"));
        let found = apply_variables(configured.and_then(traces_url), &variables, &mut errors);
        assert_eq!(found.as_deref(), expected.filter(|_| IS_BUILT_IN), "{variables:?}");
        assert!(errors.is_empty());
    }

    #[test]
    fn standard_variables_override_the_file() {
        let file = "http://a:4318/";
        let general = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://b:4318");
        check(None, &[], None);
        check(Some(file), &[], Some("http://a:4318/v1/traces"));
        check(Some(file), &[general], Some("http://b:4318/v1/traces"));
        let exact = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "https://c/intake");
        check(Some(file), &[general, exact], Some("https://c/intake"));
        check(Some(file), &[general, ("OTEL_SDK_DISABLED", "TRUE")], None);
        check(Some(file), &[("OTEL_TRACES_EXPORTER", "none")], None);
        check(Some(file), &[("OTEL_EXPORTER_OTLP_ENDPOINT", "")], Some("http://a:4318/v1/traces"));
    }

    #[test]
    fn a_variable_with_an_invalid_url_causes_a_warning() {
        let variables = [("OTEL_EXPORTER_OTLP_ENDPOINT".to_owned(), "collector:4318".to_owned())];
        let mut errors = ConfigFieldErrors::of(Path::new("cluster.toml"));
        assert_eq!(apply_variables(None, &variables, &mut errors), None);
        assert!(errors.is_empty());
        let warned = errors.into_warnings();
        assert_eq!(warned.len(), usize::from(IS_BUILT_IN), "{warned:?}");
        let named = |warning: &String| warning.starts_with("OTEL_EXPORTER_OTLP_ENDPOINT: no traces are sent");
        assert!(warned.iter().all(named), "{warned:?}");
    }
}
