//! The configuration file of a development node.
//!
//! It has the syntax of a cluster's file, without the settings that make the node a development node: its
//! cluster, addresses and keys. Those are errors, so that none is ignored.

use std::net::SocketAddr;
use std::path::Path;

use escapement_executor::ProcessPolicy;
use escapement_formats::text;

use super::document::{Document, NODE};
use super::error::{ConfigFieldErrors, Place};
use super::{Config, ConfigError, VARIABLE_PREFIX, sections};

/// The keys that name the token key and the master key, by section.
const KEY_SOURCES: [(&str, &[&str]); 2] = [
    ("security", &["jwt_key_file", "jwks_file", "jwks_url"]),
    ("storage", &["master_key_file", "master_key_command"]),
];

impl Config {
    /// As [`Config::dev`], with the settings of a file. Variables override the file.
    ///
    /// # Errors
    /// [`ConfigError`] if the file cannot be read, is invalid, or has a setting that a development node cannot
    /// take.
    pub(crate) fn dev_with_file(
        api: SocketAddr,
        peer: SocketAddr,
        data: &Path,
        path: &Path,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        let unreadable = |path: &Path, source| ConfigError::Read { path: path.to_path_buf(), source };
        let text = std::fs::File::open(path).and_then(text::read).map_err(|error| unreadable(path, error))?;
        // A relative path would be resolved against the file's directory.
        let data = std::path::absolute(data).map_err(|error| unreadable(data, error))?;

        let mut errors = ConfigFieldErrors::of(path);
        let Some(mut document) = Document::parse(&text, &mut errors) else { return Err(errors.into_error()) };
        reject_fixed_settings(&mut document, &mut errors);
        if !errors.is_empty() {
            return Err(errors.into_error());
        }

        // The node's own settings are added as variables and after the last line, so that errors name the
        // lines of the file.
        let execution = document.take("execution");
        let quoted = |path: &Path| toml::Value::from(&*path.to_string_lossy()).to_string();
        let mut defaults = vec![
            ("SECURITY__JWT_KEY_FILE", quoted(&data.join("jwt.key"))),
            ("STORAGE__MASTER_KEY_FILE", quoted(&data.join("master.key"))),
        ];
        if execution.get("slots").is_none() {
            defaults.push(("EXECUTION__SLOTS", sections::default_slots(true).to_string()));
        }
        if execution.get("sandbox").is_none() {
            defaults.push(("EXECUTION__SANDBOX", "false".into()));
        }
        if execution.get("egress_allow").is_none() {
            defaults.push(("EXECUTION__EGRESS_ALLOW", r#"["127.0.0.0/8", "::1"]"#.into()));
        }
        let defaults = defaults.into_iter().map(|(key, value)| (format!("{VARIABLE_PREFIX}{key}"), value));
        let text = format!(
            "{text}\n[cluster]\nname = \"dev\"\n[[node]]\nid = 1\napi = \"{api}\"\npeer = \"{peer}\"\ndata = {}\n",
            quoted(&data)
        );
        let mut config = Self::parse(path, &text, defaults.chain(variables))?;
        let policy = &mut config.execution.programs.policy;
        if execution.get("process_allow").is_none() && *policy == ProcessPolicy::Listed(Vec::new()) {
            *policy = ProcessPolicy::Any;
        }
        Ok(config)
    }
}

fn reject_fixed_settings(document: &mut Document, errors: &mut ConfigFieldErrors) {
    let problem = |reason: &str| {
        format!("`escapement dev` cannot take this: {reason}; remove it, or use `escapement server`")
    };
    for node in &document.nodes {
        errors.add(&node.place, NODE, problem("it is one node, set with --listen and --data"));
    }
    for (name, reason) in [("cluster", "its cluster is named dev"), ("tls", "it serves plain HTTP")] {
        let section = document.take(name);
        if section.place != Place::File {
            errors.add(&section.place, name, problem(reason));
        }
    }
    for (name, keys) in KEY_SOURCES {
        let section = document.take(name);
        for key in keys {
            if let Some(entry) = section.get(key) {
                errors.add(&entry.place, section.key(key), problem("its keys are in its data directory"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::KeySource;
    use super::*;

    /// Loads a file with this text. Returns the file's directory too.
    fn load(text: &str, variables: &[(&str, &str)]) -> (Result<Config, ConfigError>, tempfile::TempDir) {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("dev.toml");
        std::fs::write(&path, text).expect("written");
        let [api, peer] = [7070, 1].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        (Config::dev_with_file(api, peer, Path::new("data"), &path, variables), directory)
    }

    fn allows_loopback(config: &Config) -> bool {
        config.execution.egress.check([127, 0, 0, 1].into()).is_ok()
    }

    #[test]
    fn a_node_can_listen_on_all_interfaces() {
        let listen = SocketAddr::from(([0, 0, 0, 0], 7070));
        Config::dev(listen, crate::runtime::unused_by_dev(listen), Path::new("data"), []).expect("valid");
    }

    #[test]
    fn a_file_adds_to_the_defaults_and_its_paths_are_relative_to_it() {
        let text =
            "[email]\nserver = \"smtp://localhost\"\nfrom = \"a@example.com\"\npassword_file = \"secret\"";
        let (config, directory) = load(text, &[]);
        let config = config.expect("valid");
        assert!(allows_loopback(&config));
        assert_eq!(config.execution.programs.policy, ProcessPolicy::Any);
        assert_eq!(config.execution.programs.files.sandbox, None);
        assert_eq!(config.email.expect("set").password_file, Some(directory.path().join("secret")));
        let data = std::env::current_dir().expect("a working directory").join("data");
        assert_eq!(config.keys, KeySource::KeyFile(data.join("jwt.key")));
        assert_eq!(config.nodes[0].data, data);
    }

    #[test]
    fn a_file_replaces_defaults_and_variables_override_it() {
        let text = "[execution]\nslots = 3\negress_allow = []\nprocess_allow = []\nsandbox = true\n";
        let config = load(text, &[]).0.expect("valid");
        assert!(config.execution.programs.files.sandbox.is_some());
        assert!(!allows_loopback(&config));
        assert_eq!(config.execution.programs.policy, ProcessPolicy::Listed(Vec::new()));
        assert_eq!(config.execution.slots, 3);
        let config = load(text, &[("ESCAPEMENT__EXECUTION__SLOTS", "5")]).0.expect("valid");
        assert_eq!(config.execution.slots, 5);
    }

    #[test]
    fn every_setting_that_cannot_be_taken_is_named_with_its_line() {
        let text =
            "[cluster]\n[[node]]\n[tls]\n[security]\njwks_file = \"a\"\n[storage]\nmaster_key_file = \"b\"\n";
        let error = load(text, &[]).0.expect_err("refused").to_string();
        let places =
            ["1: cluster", "2: node", "3: tls", "5: security.jwks_file", "7: storage.master_key_file"];
        assert_eq!(error.lines().count(), places.len(), "{error}");
        for (line, place) in error.lines().zip(places) {
            assert!(line.contains(&format!("dev.toml:{place}: `escapement dev` cannot take this")), "{line}");
        }
    }

    #[test]
    fn an_invalid_value_is_named_with_its_line() {
        let error = load("\n[execution]\nslots = \"many\"", &[]).0.expect_err("refused").to_string();
        assert!(error.contains("dev.toml:3: execution.slots: must be"), "{error}");
    }
}
