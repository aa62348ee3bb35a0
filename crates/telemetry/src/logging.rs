//! Log lines on standard error: human-readable, or one JSON object per line.
//!
//! `ESCAPEMENT_LOG` overrides the configured level; both take a level (`info`) or directives
//! (`info,escapement_http=debug`).

use std::io::IsTerminal as _;
use std::sync::OnceLock;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::reload::Handle;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::orderly_stop::StopFilter;

/// The variable that overrides the configured level.
const LEVEL_VARIABLE: &str = "ESCAPEMENT_LOG";

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Human,
    /// One JSON object per line.
    Json,
}

/// Why logging could not start.
#[derive(Debug, thiserror::Error)]
pub enum LoggingError {
    /// The level or directives are invalid.
    #[error(
        "{name}: `{found}` is neither a level (error, warn, info, debug, trace) nor directives such as info,escapement=debug"
    )]
    Filter {
        /// The key or variable that holds it.
        name: &'static str,
        /// The invalid value.
        found: String,
    },
    /// This process already has a global subscriber.
    #[error("logging was started twice")]
    Started,
}

/// Directives added to a bare level. They silence verbose libraries, and openraft's warnings, of which an
/// unreachable peer causes dozens per second. Explicit directives replace them.
const QUIET_DIRECTIVES: &str =
    "openraft=error,chunked_wal=warn,raft_log=warn,actix_server=warn,sled=warn,h2=warn,hyper=warn";

/// Whether `text` is a valid level or list of directives.
#[must_use]
pub fn check_filter(text: &str) -> bool {
    parse_filter("", text).is_ok()
}

/// The parser would accept a bare word as a target name. Here it must be a level.
fn parse_filter(name: &'static str, text: &str) -> Result<EnvFilter, LoggingError> {
    let error = || LoggingError::Filter { name, found: text.to_owned() };
    let levels = ["off", "error", "warn", "info", "debug", "trace"];
    let bare_words_are_levels = text.split(',').all(|directive| {
        let directive = directive.trim();
        let bare = directive.bytes().all(|byte| byte.is_ascii_alphanumeric());
        !directive.is_empty() && (!bare || levels.contains(&directive.to_ascii_lowercase().as_str()))
    });
    if !bare_words_are_levels {
        return Err(error());
    }
    let mut directives: Vec<&str> = text.split(',').map(str::trim).collect();
    if !text.contains('=') {
        directives.push(QUIET_DIRECTIVES);
    }
    EnvFilter::builder().parse(directives.join(",")).map_err(|_| error())
}

/// Starts logging to standard error for this process.
///
/// # Errors
/// [`LoggingError`] if the level is invalid, or logging has already started.
pub fn start_logging(format: LogFormat, level: &str) -> Result<(), LoggingError> {
    let filter = match std::env::var(LEVEL_VARIABLE) {
        Ok(text) if !text.is_empty() => parse_filter(LEVEL_VARIABLE, &text)?,
        _ => parse_filter("telemetry.level", level)?,
    };
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    let started = match format {
        LogFormat::Human => {
            let lines = lines.with_ansi(std::io::stderr().is_terminal()).with_filter_reloading();
            store_reload_handle(lines.reload_handle());
            lines.finish().with(StopFilter::of_process()).try_init()
        }
        LogFormat::Json => {
            let lines = lines.json().flatten_event(true).with_filter_reloading();
            store_reload_handle(lines.reload_handle());
            lines.finish().with(StopFilter::of_process()).try_init()
        }
    };
    started.map_err(|_| LoggingError::Started)
}

/// Replaces the log filter, and returns whether that succeeded.
type ReloadFilter = Box<dyn Fn(EnvFilter) -> bool + Send + Sync>;

/// The reload handle of the process-wide log filter.
static FILTER: OnceLock<ReloadFilter> = OnceLock::new();

fn store_reload_handle<S: 'static>(handle: Handle<EnvFilter, S>) {
    // A second start fails later, in `try_init`.
    let _ = FILTER.set(Box::new(move |filter| handle.reload(filter).is_ok()));
}

/// Whether the environment overrides the configured level.
pub fn is_level_overridden() -> bool {
    std::env::var(LEVEL_VARIABLE).is_ok_and(|text| !text.is_empty())
}

/// Changes the log level or directives, and returns whether that succeeded. It fails if the environment
/// overrides the level.
#[must_use]
pub fn change_level(level: &str) -> bool {
    let filter = parse_filter("telemetry.level", level).ok().filter(|_| !is_level_overridden());
    filter.zip(FILTER.get()).is_some_and(|(filter, put)| put(filter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directive_for_escapement_applies_to_all_its_crates() {
        let filter = parse_filter("", "warn, escapement=debug, escapement_store=error").expect("valid");
        let subscriber = tracing_subscriber::fmt().with_env_filter(filter).finish();
        tracing::subscriber::with_default(subscriber, || {
            assert!(tracing::enabled!(target: "escapement_api::middleware", tracing::Level::DEBUG));
            assert!(!tracing::enabled!(target: "escapement_store", tracing::Level::INFO));
        });
    }

    #[test]
    fn only_a_level_or_directives_are_accepted() {
        for good in ["info", "WARN", "off", "info,escapement_http=debug", "escapement=trace"] {
            assert!(check_filter(good), "{good}");
        }
        for bad in ["", "loud", "info,", "escapement=loud", "info,verbose"] {
            assert!(!check_filter(bad), "{bad}");
        }
    }

    #[test]
    fn an_invalid_level_names_its_setting() {
        let message = start_logging(LogFormat::Human, "loud").expect_err("no level").to_string();
        assert!(message.starts_with("telemetry.level: `loud` is neither a level"), "{message}");
    }
}
