//! Checks the commented-out keys of `cluster.toml` against the code.
//!
//! Setting a key to its default must not change the configuration. Every commented-out key is checked that
//! way, unless it is listed as an example.

use std::path::Path;

use escapement_actors::disk_space::RESERVE_BYTES;
use escapement_domain::placement::configuration::Settings;

use super::Config;

const FILE: &str = include_str!("../../cluster.toml");

/// Keys without a default, whose value in the file is an example.
const EXAMPLES: &[&str] = &[
    "node.listen_api",
    "node.listen_peer",
    "node.public_url",
    "node.labels",
    "raft.snapshot_entries",
    "raft.snapshot_bytes",
    "security.trusted_proxies",
    "security.issuer",
    "security.audience",
    "security.roles",
    "security.cors_origins",
    "oidc.issuer",
    "oidc.client_id",
    "oidc.client_secret_file",
    "oidc.tenant",
    "oidc.roles",
    "tls.certificate",
    "tls.key",
    "tls.peer_ca",
    "tls.peer_certificate",
    "tls.peer_key",
    "limits.requests_per_second",
    "execution.artifact_directories",
    "execution.container_images",
    "execution.container_mounts",
    "execution.container_engine",
    "execution.path",
    "execution.process_user",
    "execution.process_users",
    "execution.proxy",
    "execution.ca_file",
    "execution.keep_history_bytes",
    "storage.keep_events",
    "storage.keep_events_of",
    "storage.master_key_file",
    "storage.master_key_command",
    "storage.archive",
    "email.server",
    "email.from",
    "email.password_file",
    "telemetry.otlp_endpoint",
    "time.zone_data",
    "shards.directory",
    "shards.key_file",
    "shards.ca_file",
    "shards.assign_to",
    "shards.wait_at_start",
    "shards.clusters",
];

/// A line `# key = value`.
struct CommentedKey {
    line: usize,
    /// `section.key`.
    name: String,
    /// The line of its section's header, if that is commented out too.
    commented_header: Option<usize>,
}

fn commented_keys(text: &str) -> Vec<CommentedKey> {
    let is_name = |name: &str| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    let mut section = "";
    let mut commented_header = None;
    let mut keys = Vec::new();
    for (line, content) in text.lines().enumerate() {
        let commented = content.strip_prefix('#').map(str::trim_start);
        let first_word = commented.unwrap_or(content).split(' ').next().unwrap_or_default();
        let header = first_word.trim_matches(['[', ']']);
        if first_word.starts_with('[') && is_name(header) {
            section = header;
            commented_header = commented.map(|_| line);
        } else if let Some((key, _)) = commented.and_then(|rest| rest.split_once('='))
            && is_name(key.trim())
        {
            keys.push(CommentedKey { line, name: format!("{section}.{}", key.trim()), commented_header });
        }
    }
    keys
}

/// The effective configuration with some lines uncommented, in a form that can be compared.
fn effective(text: &str, uncommented: &[usize]) -> Result<String, String> {
    let lines = text.lines().enumerate().map(|(line, content)| {
        if uncommented.contains(&line) { content.trim_start_matches('#') } else { content }
    });
    let text = lines.collect::<Vec<_>>().join("\n");
    let mut config =
        Config::parse(Path::new("cluster.toml"), &text, Vec::new()).map_err(|error| error.to_string())?;
    let history_bytes = config.keep_history_bytes();
    let verdicts = config.keep_verdicts();
    // It lists which keys are written, not what they mean.
    config.settings = Settings::default();
    // The node resolves this default later, when it knows the size of the disk.
    config.storage.reserve_bytes.get_or_insert(RESERVE_BYTES);
    Ok(format!("{config:?} {history_bytes:?} {verdicts:?}"))
}

/// Describes each commented-out key that is neither a default nor a listed example.
fn mismatches(text: &str) -> Vec<String> {
    let keys = commented_keys(text);
    let is_example = |key: &CommentedKey| EXAMPLES.contains(&key.name.as_str());
    let mut found = Vec::new();
    // The default of `slots` depends on the number of processors.
    let checked = |key: &&CommentedKey| {
        key.name != "execution.slots" && (cfg!(feature = "oidc") || !key.name.starts_with("oidc."))
    };
    for key in keys.iter().filter(checked) {
        // The defaults of an optional section apply only once its required keys are set.
        let required = keys.iter().filter(|other| {
            other.line != key.line && is_example(other) && other.commented_header == key.commented_header
        });
        let mut lines: Vec<usize> = key.commented_header.into_iter().collect();
        if !lines.is_empty() {
            lines.extend(required.map(|other| other.line));
        }
        let unset = effective(text, &lines);
        lines.push(key.line);
        let problem = match (is_example(key), effective(text, &lines)) {
            // An example may name a directory that does not exist here.
            (true, Err(error)) if !error.contains("no such key") && !error.contains("not TOML") => continue,
            (_, Err(error)) => error,
            (true, set) if set == unset => "is the default; remove it from EXAMPLES".into(),
            (false, set) if set != unset => "is not the default; correct it, or add it to EXAMPLES".into(),
            _ => continue,
        };
        found.push(format!("{}: {problem}", key.name));
    }
    found
}

#[test]
fn every_commented_value_is_the_default_or_a_listed_example() {
    assert_eq!(mismatches(FILE), Vec::<String>::new());
    let keys = commented_keys(FILE);
    for example in EXAMPLES {
        assert!(keys.iter().any(|key| key.name == *example), "{example} is not in cluster.toml");
    }
}

#[test]
fn a_wrong_default_is_found() {
    for (name, wrong) in [
        ("storage.format", "25"),
        ("storage.reserve_bytes", "1000"),
        ("execution.keep_output", "\"8d\""),
        ("tls.peer_plain", "true"),
    ] {
        let keys = commented_keys(FILE);
        let key = keys.iter().find(|key| key.name == name).expect(name);
        let changed = format!("# {} = {wrong}", name.split_once('.').expect("a section").1);
        let mut lines: Vec<&str> = FILE.lines().collect();
        lines[key.line] = &changed;
        let found = mismatches(&lines.join("\n"));
        assert!(found.iter().any(|mismatch| mismatch.starts_with(name)), "{name}: {found:?}");
    }
}
