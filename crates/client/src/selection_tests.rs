//! Tests of the precedence of options, variables, contexts and development nodes. They send no request.

use std::fs;

use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use super::*;

/// A user's home and working directory.
struct Home(tempfile::TempDir);

impl Home {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.0.path().join(name);
        fs::write(&path, text).expect("written");
        path
    }

    fn use_context(&self) {
        let context =
            json!({ "addresses": ["https://a:1", "https://b:1"], "token_file": self.write("p", "p") });
        self.write("contexts", &json!({ "current": "prod", "contexts": { "prod": context } }).to_string());
    }

    /// Announces a node, whose token is the name of its file, until the result is dropped.
    fn node(&self, port: u16, token: &str) -> Runtime {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let address = ([127, 0, 0, 1], port).into();
        discovery::announce(
            &self.0.path().join("contexts"),
            address,
            &self.write(token, token),
            runtime.handle(),
        )
        .expect("announced");
        runtime
    }

    /// Returns the address and the token, or the error, for options and variables such as `--token=t ADDRESS=h:1`.
    fn select(&self, words: &str) -> String {
        let value = |name: &str| words.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        let options = ConnectionOptions {
            address: value("--address").map(Into::into),
            token: value("--token").map(Into::into),
            context: value("--context").map(Into::into),
            ..ConnectionOptions::default()
        };
        let environment = Environment {
            variable: &|name| value(name.strip_prefix("ESCAPEMENT_")?).map(Into::into),
            local_token: &self.0.path().join("local"),
            directory: PathBuf::new(),
            contexts_file: Some(self.0.path().join("contexts")),
        };

        match environment.select(&options).and_then(|selection| selection.connection()) {
            Ok(it) => format!("{} {}", it.address.authority(), it.token.as_deref().unwrap_or("-")),
            Err(failure) => failure.to_string(),
        }
    }
}

#[test]
fn options_variables_and_the_local_token_precede_the_current_context() {
    let home = Home::new();
    assert_eq!(home.select(""), "127.0.0.1:7070 -");

    home.write("local", "local\n");
    home.use_context();
    let _other = home.node(1, "other");
    for (words, expected) in [
        ("", "127.0.0.1:7070 local"),
        ("--address=localhost:2", "localhost:2 local"),
        ("--address=h:2", "h:2 -"),
        ("ADDRESS=[::1]:1 TOKEN=v", "[::1]:1 v"),
        ("ADDRESS=[::1]:1 TOKEN=v --address=h:2 --token=o", "h:2 o"),
        ("CONTEXT=prod", "a:1 p"),
    ] {
        assert_eq!(home.select(words), expected, "{words}");
    }
}

#[test]
fn the_token_of_a_context_goes_only_to_its_addresses() {
    let home = Home::new();
    home.use_context();
    let _node = home.node(1, "dev");
    for (words, expected) in [
        ("", "a:1 p"),
        ("TOKEN=v", "a:1 v"),
        ("--address=127.0.0.1:1", "127.0.0.1:1 -"),
        ("ADDRESS=h:2 CONTEXT=prod", "h:2 -"),
        ("--context=prod ADDRESS=h:2 TOKEN=v", "a:1 p"),
        ("--context=prod --address=b:1", "b:1 p"),
        ("--context=dev --address=h:1", "no development node is running at h:1"),
        ("--context=other", "there is no context `other`"),
    ] {
        assert_eq!(home.select(words), expected, "{words}");
    }
    assert!(home.select("--context=prod --address=http://b:1").contains("is not in the context"));
}

#[test]
fn a_development_node_is_found_while_it_runs_and_is_unambiguous() {
    let home = Home::new();
    let first = home.node(1, "first");
    assert_eq!(home.select(""), "127.0.0.1:1 first");
    assert_eq!(home.select("TOKEN=v"), "127.0.0.1:7070 v");
    assert_eq!(Home::new().select(""), "127.0.0.1:7070 -");

    let _second = home.node(2, "second");
    assert!(home.select("").starts_with("several development nodes"));
    assert_eq!(home.select("--context=dev --address=127.0.0.1:1"), "127.0.0.1:1 first");

    drop(first);
    assert_eq!(home.select(""), "127.0.0.1:2 second");
    let _local = home.node(3, "local");
    assert_eq!(home.select(""), "127.0.0.1:3 local");
}

#[test]
fn a_damaged_file_stops_only_the_commands_that_need_it() {
    let home = Home::new();
    home.write("contexts", "{");
    assert!(home.select("").starts_with("cannot read the contexts in"));
    assert_eq!(home.select("--address=h:2"), "h:2 -");
}
