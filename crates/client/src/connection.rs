//! Global options: node address, credentials and output format.
//!
//! A token that is discovered automatically is sent only to loopback. Does not contain: a client
//! configuration file; options and environment variables are enough.

use std::fs;
use std::path::{Path, PathBuf};

use escapement_formats::text;
use reqwest::Url;

use crate::failure::Failure;

/// The default node address.
pub const ADDRESS: &str = "http://127.0.0.1:7070";
/// Where a development node writes its admin token.
const ADMIN_TOKEN: &str = "data/admin.token";

/// Whether output is for people or for scripts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Aligned columns, for people.
    Table,
    /// The unchanged API response, for scripts.
    Json,
}

/// Output formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Format {
    /// Aligned columns, fitted to the terminal
    #[default]
    Table,
    /// All columns, whatever the terminal's width
    Wide,
    /// The API's response, unchanged
    Json,
    /// The API's response as YAML
    Yaml,
    /// Only names, one per line
    Name,
}

/// Options that every command takes.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Common options")]
pub struct ConnectionOptions {
    /// Any node of the cluster [env: ESCAPEMENT_ADDRESS] [default: http://127.0.0.1:7070]
    #[arg(long, global = true, value_name = "URL")]
    pub address: Option<String>,
    /// A JSON Web Token [env: ESCAPEMENT_TOKEN] [default: the contents of ./data/admin.token, for a local
    /// node]
    #[arg(long, global = true, value_name = "TOKEN", conflicts_with = "token_file", hide_short_help = true)]
    pub token: Option<String>,
    /// Read the token from this file
    #[arg(long, global = true, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// CA certificates to trust in addition to the system's [env: ESCAPEMENT_CA_FILE]
    #[arg(long, global = true, value_name = "FILE", hide_short_help = true)]
    pub ca_file: Option<PathBuf>,
    /// Output format
    #[arg(short, long, global = true, value_enum, value_name = "FORMAT", default_value_t)]
    pub output: Format,
    /// Print only ids, one per line; for a new token, its secret
    #[arg(short, long, global = true, conflicts_with = "output")]
    pub quiet: bool,
    /// Omit the header line of lists
    #[arg(long, global = true)]
    pub no_headers: bool,
    /// Repeat a read-only command every 2 seconds, or at the given interval
    #[arg(long, global = true, value_name = "SECONDS", num_args = 0..=1, require_equals = true, default_missing_value = "2", value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub watch: Option<u64>,
}

/// A node's address and the token to send to it.
#[derive(Clone, PartialEq, Eq)]
pub struct Connection {
    pub address: Url,
    pub token: Option<String>,
    /// Certificates to trust in addition to the system's.
    pub ca_file: Option<PathBuf>,
    /// Whether only read requests are allowed.
    pub read_only: bool,
}

impl ConnectionOptions {
    /// Resolves the address and token from options, environment variables and the working directory.
    ///
    /// # Errors
    /// [`Failure`] if the address is invalid or the token cannot be read.
    pub fn resolve(&self) -> Result<Connection, Failure> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        self.resolve_with(variable, Path::new(ADMIN_TOKEN))
    }

    fn resolve_with(
        &self,
        variable: impl Fn(&str) -> Option<String>,
        found: &Path,
    ) -> Result<Connection, Failure> {
        let address = self.address.clone().or_else(|| variable("ESCAPEMENT_ADDRESS"));
        let address = parse_address(address.as_deref().unwrap_or(ADDRESS))?;
        let token = match (&self.token, &self.token_file) {
            (Some(token), _) => Some(token.clone()),
            (None, Some(path)) => Some(read_token(path)?),
            (None, None) => match variable("ESCAPEMENT_TOKEN") {
                Some(token) => Some(token),
                None if is_loopback(&address) && found.exists() => Some(read_token(found)?),
                None => None,
            },
        };
        let token = token.map(|token| token.trim().to_owned());
        let ca_file = self.ca_file.clone().or_else(|| variable("ESCAPEMENT_CA_FILE").map(PathBuf::from));
        Ok(Connection { address, token, ca_file, read_only: self.watch.is_some() })
    }
}

fn read_token(path: &Path) -> Result<String, Failure> {
    fs::File::open(path).and_then(text::read).map_err(|error| {
        Failure::file("read the token in", path, &error).advise("pass another with --token-file")
    })
}

/// `node-1:7070` means `http://node-1:7070`.
pub fn parse_address(text: &str) -> Result<Url, Failure> {
    let full = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
    let url = Url::parse(&full).ok().filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host());
    url.ok_or_else(|| Failure::Usage(format!("`{text}` is not an address such as {ADDRESS}")))
}

/// Whether an address is a loopback address.
pub fn is_loopback(address: &Url) -> bool {
    let host = address.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nothing(_: &str) -> Option<String> {
        None
    }

    #[test]
    fn the_default_is_the_local_node_with_its_admin_token() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let found = directory.path().join("admin.token");
        let options = ConnectionOptions::default();
        let connection = options.resolve_with(nothing, &found).expect("resolved");
        assert_eq!((connection.address.as_str(), connection.token), ("http://127.0.0.1:7070/", None));
        fs::write(&found, "abc\n").expect("written");
        assert_eq!(options.resolve_with(nothing, &found).expect("resolved").token.as_deref(), Some("abc"));
    }

    #[test]
    fn a_discovered_token_is_sent_only_to_loopback() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let found = directory.path().join("admin.token");
        fs::write(&found, "abc").expect("written");
        let options =
            ConnectionOptions { address: Some("https://cluster.example".into()), ..Default::default() };
        assert_eq!(options.resolve_with(nothing, &found).expect("resolved").token, None);
    }

    #[test]
    fn an_option_overrides_a_variable() {
        let variable =
            |name: &str| Some(if name == "ESCAPEMENT_TOKEN" { "v" } else { "http://[::1]:1" }.to_owned());
        let options = ConnectionOptions::default();
        let connection = options.resolve_with(variable, Path::new("/none")).expect("resolved");
        assert_eq!(
            (connection.address.as_str(), connection.token.as_deref()),
            ("http://[::1]:1/", Some("v"))
        );
        let options =
            ConnectionOptions { address: Some("host:2".into()), token: Some("o".into()), ..options };
        let connection = options.resolve_with(variable, Path::new("/none")).expect("resolved");
        assert_eq!((connection.address.as_str(), connection.token.as_deref()), ("http://host:2/", Some("o")));
    }

    #[test]
    fn an_invalid_address_is_a_usage_error() {
        for text in ["ftp://host", "http://", "not an address"] {
            assert!(matches!(parse_address(text), Err(Failure::Usage(_))), "{text}");
        }
    }

    #[test]
    fn loopback_is_known_by_name_and_number() {
        for (text, expected) in
            [("localhost:1", true), ("127.0.0.9:1", true), ("[::1]:1", true), ("10.0.0.1:1", false)]
        {
            assert_eq!(is_loopback(&parse_address(text).expect("an address")), expected, "{text}");
        }
    }
}
