//! `--on` and `--on-each`, which choose the hosts of a task or of a one-off command.

use clap::Args;
use escapement_base::collecting::CollectTree as _;
use escapement_client::failure::Failure;
use escapement_domain::hosts::HostSelector;
use serde_json::{Map, Value, json};

/// Selects every agent.
const ALL: &str = "*";
/// Removes a task's hosts.
const NONE: &str = "none";

/// The hosts that run an action.
#[derive(Clone, Debug, Default, PartialEq, Args)]
pub(crate) struct HostOptions {
    /// Run on the least busy of these hosts: labels such as role=web, host names, or '*' for all agents. Can be
    /// repeated or separated by commas; `none` removes a task's hosts
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', help_heading = "Where it runs")]
    on: Vec<String>,
    /// Run on each of these hosts, given as for --on
    #[arg(
        long,
        value_name = "HOSTS",
        value_delimiter = ',',
        conflicts_with = "on",
        help_heading = "Where it runs"
    )]
    on_each: Vec<String>,
}

impl HostOptions {
    /// Whether either option is given.
    pub(crate) fn is_given(&self) -> bool {
        !self.on.is_empty() || self.is_each()
    }

    /// Whether each host runs the action.
    pub(crate) fn is_each(&self) -> bool {
        !self.on_each.is_empty()
    }

    /// The selected hosts; `None` without either option, and for `--on none`.
    ///
    /// # Errors
    /// [`Failure::Usage`] if the terms contradict each other, or one is empty.
    pub(crate) fn selector(&self) -> Result<Option<HostSelector>, Failure> {
        if !self.is_given() || self.on == [NONE] {
            return Ok(None);
        }
        let (option, terms) = if self.is_each() { ("--on-each", &self.on_each) } else { ("--on", &self.on) };
        let usage = |detail: String| Err(Failure::Usage(format!("{option}: {detail}")));
        let mut selector = HostSelector::default();
        for term in terms {
            match term.split_once('=') {
                Some((name, value)) => {
                    if selector.labels.insert(name.into(), value.into()).is_some() {
                        return usage(format!("the label `{name}` is given twice, but a host has one value"));
                    }
                }
                None if term == ALL && terms.len() == 1 => {}
                // An unset shell variable must not select every agent.
                None if ["", ALL, NONE].contains(&term.as_str()) => {
                    return usage(format!("expected NAME=VALUE or a host's name, got `{term}`"));
                }
                None => drop(selector.names.insert(term.as_str().into())),
            }
        }
        Ok(Some(selector))
    }

    /// The field `hosts` with this selection. The settings in `present` are kept if they still apply.
    pub(crate) fn document(&self, selector: &HostSelector, mut present: Map<String, Value>) -> Value {
        present.retain(|name, _| {
            self.is_each() || !matches!(name.as_str(), "order" | "batch" | "stop_after_failures")
        });
        let labels: Map<String, Value> =
            selector.labels.iter().map(|(name, value)| (name.to_string(), json!(&**value))).collect_tree();
        // The node refuses batches whose names are written in another order than it would take them in.
        let mut unlisted = selector.names.clone();
        let names =
            Vec::from_iter(self.on.iter().chain(&self.on_each).filter(|term| unlisted.remove(term.as_str())));
        let mut hosts = Value::Object(present);
        hosts["match"] = labels.into();
        hosts["names"] = json!(Some(names).filter(|names| !names.is_empty()));
        hosts["run"] = json!(if self.is_each() { "each" } else { "one" });
        hosts
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};

    use super::*;

    fn hosts(options: &[&str], present: Value) -> Result<Option<Value>, Failure> {
        let command = HostOptions::augment_args(Command::new("update").no_binary_name(true));
        let matches = command.try_get_matches_from(options).expect("understood");
        let options = HostOptions::from_arg_matches(&matches).expect("understood");
        let present = serde_json::from_value(present).expect("an object");
        Ok(options.selector()?.map(|selector| options.document(&selector, present)))
    }

    #[test]
    fn labels_and_names_are_told_apart() {
        let found = hosts(&["--on-each", "role=web,web-2", "--on-each", "web-1"], json!({}));
        let expected = json!({ "match": { "role": "web" }, "names": ["web-2", "web-1"], "run": "each" });
        assert_eq!(found.expect("accepted"), Some(expected));
        let all = json!({ "match": {}, "names": null, "run": "one" });
        assert_eq!(hosts(&["--on", "*"], json!({})).expect("accepted"), Some(all));
        assert_eq!(hosts(&["--on", "none"], json!({})).expect("accepted"), None);
    }

    #[test]
    fn a_new_selection_keeps_the_settings_that_still_apply() {
        let present = json!({ "match": { "role": "web" }, "run": "each", "batch": [1], "wait": "2h" });
        let each = json!({ "match": {}, "names": ["db"], "run": "each", "batch": [1], "wait": "2h" });
        assert_eq!(hosts(&["--on-each", "db"], present.clone()).expect("accepted"), Some(each));
        let one = json!({ "match": {}, "names": ["db"], "run": "one", "wait": "2h" });
        assert_eq!(hosts(&["--on", "db"], present).expect("accepted"), Some(one));
    }

    #[test]
    fn an_empty_or_contradictory_selection_is_refused() {
        for terms in ["", "a,", "*,a", "none", "role=web,role=db"] {
            assert!(matches!(hosts(&["--on-each", terms], json!({})), Err(Failure::Usage(_))), "{terms}");
        }
    }
}
