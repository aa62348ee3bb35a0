//! Global options: node address, credentials and output format.
//!
//! Does not contain: their precedence over variables and contexts, which is in `selection`.

use std::path::PathBuf;

use reqwest::Url;

use crate::failure::Failure;
use crate::selection::Selection;

/// The default node address.
pub const ADDRESS: &str = "http://127.0.0.1:7070";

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
    /// Any node of the cluster [env: ESCAPEMENT_ADDRESS] [default: the context's, or http://127.0.0.1:7070]
    #[arg(long, global = true, value_name = "URL")]
    pub address: Option<String>,
    /// A JSON Web Token [env: ESCAPEMENT_TOKEN] [default: the context's, or ./data/admin.token for a local node]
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
    /// The context to use, or `dev` for the running development node [env: ESCAPEMENT_CONTEXT]
    #[arg(long, global = true, value_name = "NAME")]
    pub context: Option<String>,
}

/// A node's address and the token to send to it.
#[derive(Clone, PartialEq, Eq)]
pub struct Connection {
    /// The node's URL.
    pub address: Url,
    /// The token or API key.
    pub token: Option<String>,
    /// Certificates to trust in addition to the system's.
    pub ca_file: Option<PathBuf>,
    /// Whether only read requests are allowed.
    pub read_only: bool,
}

impl ConnectionOptions {
    /// Resolves the token and the first address of the [`Selection`].
    ///
    /// # Errors
    /// [`Failure`] if the address is invalid or the token cannot be read.
    pub fn resolve(&self) -> Result<Connection, Failure> {
        Selection::of(self)?.connection()
    }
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
