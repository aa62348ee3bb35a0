//! The arguments with which a test runner leaves out the quarantined cases, or runs only those.
//!
//! Invariants: no argument has white space, so a script needs no quotes. A case is left out only if no other known case would
//! be left out with it.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io;
use std::path::Path;

use escapement_domain::tasks::action::Action;

use crate::junit::{commands_of, is_stand_in, numbered};

const PLUGIN: &str = "escapement_quarantine";
/// Playwright compares a title together with its tags.
const TAGS: &str = r"(?:\s+@\S+)*";
/// What is between two titles. A report's names are trimmed, so the white space at the ends of a title is unknown.
const GAP: &str = r"\s+";
/// Where a full name has `::`, which either separates two titles or is part of one.
const GAP_OR_COLONS: &str = r"(?:\s+|::)";

/// A test runner whose arguments are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runner {
    /// pytest 8.4 or later.
    Pytest,
    /// Jest, with jest-junit's default names.
    Jest,
    /// Mocha, with `xunit` or mocha-junit-reporter.
    Mocha,
    /// Playwright Test.
    Playwright,
    /// Maven's Surefire.
    Maven,
    /// `go test` 1.20 or later.
    Go,
}

/// What a call of the command prints.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Arguments {
    /// One argument in each line.
    pub lines: String,
    /// One line for each quarantined case that stays in the suite.
    pub warnings: String,
}

/// A regular expression for exactly this text, in JavaScript and in Go.
fn literal(text: &str) -> String {
    let mut pattern = String::new();
    for character in text.chars() {
        let _ = match character {
            '_' | '0'..='9' | 'a'..='z' | 'A'..='Z' => write!(pattern, "{character}"),
            '\0'..='\x7f' => write!(pattern, r"\x{:02x}", u32::from(character)),
            _ => write!(pattern, "{character}"),
        };
    }
    pattern
}

/// The selector of the same titles if every `::` separates two of them, in a form that can be compared.
fn without_gaps(selector: &str) -> String {
    selector.replace(GAP_OR_COLONS, &literal(" ")).replace(GAP, &literal(" "))
}

/// Whether the name of a Go test, or its selector, continues that of another one. Go cannot tell a subtest from a sibling
/// with a `/` in its name.
fn is_below(name: &str, parent: &str) -> bool {
    name.strip_prefix(parent).is_some_and(|rest| rest.starts_with('/'))
}

impl Runner {
    /// Each runner, with its name in `--for`.
    pub const ALL: [(&'static str, Self); 6] = [
        ("pytest", Self::Pytest),
        ("jest", Self::Jest),
        ("mocha", Self::Mocha),
        ("playwright", Self::Playwright),
        ("maven", Self::Maven),
        ("go", Self::Go),
    ];

    /// The runners for which an action calls `tests quarantined --for`.
    #[must_use]
    pub fn named_by(action: &Action) -> Vec<Self> {
        let commands = commands_of(action);
        let mut runners = Vec::new();
        for options in commands.split("escapement tests quarantined --").skip(1) {
            let mut words = options.split(|it: char| !it.is_alphanumeric());
            let named = words.find(|word| !["", "only", "for"].contains(word));
            runners
                .extend(Self::ALL.iter().filter(|(name, _)| Some(*name) == named).map(|(_, runner)| *runner));
        }
        runners.dedup();
        runners
    }

    /// Checks that the runner can leave out a case without its `neighbours`: the other cases of its step, each with
    /// whether it has failed. Two failing cases that the runner cannot tell apart can be quarantined together.
    ///
    /// # Errors
    /// The case that would be left out too, and the remedy.
    pub fn check_exact(self, case: &str, neighbours: &[(&str, bool)]) -> Result<(), String> {
        let Some(selector) = self.selector(case) else { return Ok(()) };
        for (name, has_failed) in neighbours {
            let Some(other) = self.selector(name).filter(|_| *name != case) else { continue };
            if self.also_selects(&selector, &other) && (!has_failed || self == Self::Go && other != selector)
            {
                return Err(format!("`{case}` cannot be quarantined, because {}", self.conflict(case, name)));
            }
        }
        Ok(())
    }

    /// Whether the selector of one case also selects a case with the `other` one.
    fn also_selects(self, selector: &str, other: &str) -> bool {
        match self {
            Self::Jest => other.split('|').any(|it| selector.split('|').any(|own| own == it)),
            Self::Mocha | Self::Playwright => without_gaps(other) == without_gaps(selector),
            Self::Go => other == selector || is_below(other, selector),
            Self::Pytest | Self::Maven => other == selector,
        }
    }

    fn conflict(self, case: &str, other: &str) -> String {
        let remedy = if self == Self::Go && is_below(other, case) {
            "quarantine only the failing subtests, or rename a subtest that has a `/`"
        } else {
            "rename one of them"
        };
        format!("the runner would also leave out `{other}`; {remedy}")
    }

    /// How the runner selects the case with this full name; `None` if it is no case of this runner. Cases that the runner
    /// cannot tell apart have the same.
    fn selector(self, full_name: &str) -> Option<String> {
        let name = numbered(full_name).0;
        let (owner, own) = name.split_once("::").unwrap_or(("", name));
        match self {
            Self::Pytest => Some(full_name.to_owned()),
            // Its pattern ignores case. The suite is the first `describe`, which only a title without one lacks.
            Self::Jest => {
                let title =
                    name.split_once(" > ").map(|(_, title)| format!("|{}", literal(&title.to_lowercase())));
                Some(literal(&name.to_lowercase()) + &title.unwrap_or_default())
            }
            Self::Mocha => {
                // mocha-junit-reporter writes the title first, and then the full title.
                let title = owner.rsplit(" > ").next().unwrap_or(owner);
                Some(if !title.is_empty() && own.ends_with(&format!(" {title}")) {
                    literal(own)
                } else {
                    Vec::from_iter(name.split("::").map(literal)).join(GAP_OR_COLONS)
                })
            }
            Self::Playwright => {
                let (project, file) =
                    owner.strip_prefix('[').and_then(|it| it.split_once("] > ")).unwrap_or(("", owner));
                let titles = Vec::from_iter(own.split(" › ").map(literal)).join(&format!("{TAGS}{GAP}"));
                (!file.is_empty())
                    .then(|| format!(r"{}\x20?{}{TAGS}{GAP}{titles}", literal(project), literal(file)))
            }
            Self::Maven => {
                let class = owner.rsplit(" > ").next().unwrap_or(owner);
                // JUnit 5 appends the types of a method, and cannot select one of its invocations.
                let method = own.split('(').next().filter(|method| !method.contains('[')).unwrap_or(own);
                let is_plain = |it: char| it.is_alphanumeric() || "_$[]".contains(it);
                let method: String = method.chars().map(|it| if is_plain(it) { it } else { '?' }).collect();
                let is_class = !class.is_empty() && class.chars().all(|it| is_plain(it) || it == '.');
                (is_class && !method.is_empty()).then(|| format!("{class}#{method}"))
            }
            Self::Go => {
                Some(Vec::from_iter(own.split('/').map(|part| format!("^{}$", literal(part)))).join("/"))
            }
        }
    }

    /// The arguments that leave out the `quarantined` cases or, if `is_only`, all others. `known` are the cases that the
    /// suite has run lately, and `directory` is where the runner finds the files of [`write_plugin`].
    #[must_use]
    pub fn arguments(
        self,
        quarantined: &[String],
        known: &[&str],
        is_only: bool,
        directory: &Path,
    ) -> Arguments {
        let mut found = Arguments::default();
        let mut selectors = BTreeSet::new();
        let is_other =
            |name: &&&str| !is_only && !quarantined.is_empty() && !quarantined.iter().any(|it| it == **name);
        let others: Vec<(&str, String)> =
            known.iter().filter(is_other).filter_map(|name| Some((*name, self.selector(name)?))).collect();
        for case in quarantined {
            // Go fails a test with its subtest, so both may be quarantined. Its other subtests must still run.
            let is_parent = self == Self::Go && quarantined.iter().any(|it| is_below(it, case));
            let Some(selector) = self.selector(case).filter(|_| !is_parent && !is_stand_in(case, None))
            else {
                continue;
            };
            if let Some((other, _)) = others.iter().find(|(_, other)| self.also_selects(&selector, other)) {
                let conflict = self.conflict(case, other);
                let _ = writeln!(found.warnings, "warning: `{case}` is not left out, because {conflict}");
            } else {
                selectors.insert(selector);
            }
        }

        let selectors = Vec::from_iter(selectors);
        let any = if selectors.is_empty() { "(?!)".to_owned() } else { selectors.join("|") };
        // In an attribute of a report, XML reads each tab and line break as a space.
        let titles = any.replace(&literal(" "), r"\r?\s");
        let arguments = match (self, is_only) {
            _ if selectors.is_empty() && !is_only => Vec::new(),
            (Self::Pytest, _) => {
                let mut all =
                    vec![format!("--override-ini=pythonpath={}", directory.display()), format!("-p{PLUGIN}")];
                all.extend(is_only.then(|| "--only-quarantined".to_owned()));
                all
            }
            (Self::Jest, false) => vec![format!(r"--testNamePattern=^(?!\s*(?:{titles})\s*$)")],
            (Self::Jest, true) => vec![format!(r"--testNamePattern=^\s*(?:{titles})\s*$")],
            (Self::Mocha, false) => vec![format!(r"--grep=^(?!\s*(?:{titles})\s*$)")],
            (Self::Mocha, true) => vec![format!(r"--grep=^\s*(?:{titles})\s*$")],
            (Self::Playwright, _) => {
                let option = if is_only { "grep" } else { "grep-invert" };
                vec![format!(r"--{option}=/^\s*(?:{titles}){TAGS}\s*$/"), "--pass-with-no-tests".into()]
            }
            (Self::Maven, _) => {
                let patterns =
                    if is_only { selectors.join(",") } else { format!("!{}", selectors.join(",!")) };
                let patterns = if patterns.is_empty() { "NoCaseIsQuarantined" } else { &patterns };
                vec![
                    format!("-Dtest={patterns}"),
                    "-DfailIfNoTests=false".into(),
                    "-Dsurefire.failIfNoSpecifiedTests=false".into(),
                ]
            }
            (Self::Go, false) => vec![format!("-skip={any}")],
            (Self::Go, true) => vec![format!("-run={}", if selectors.is_empty() { "^$" } else { &any })],
        };
        found.lines = arguments.into_iter().map(|argument| argument + "\n").collect();
        found
    }
}

/// Writes the files through which pytest selects these cases, with `write`.
///
/// # Errors
/// Those of `write`, which takes a file's name and its content.
pub fn write_plugin(quarantined: &[String], write: &dyn Fn(&str, &str) -> io::Result<()>) -> io::Result<()> {
    write(&format!("{PLUGIN}.py"), include_str!("escapement_quarantine.py"))?;
    write(&format!("{PLUGIN}.json"), &serde_json::Value::from(quarantined).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(runner: Runner, quarantined: &[&str], known: &[&str], is_only: bool) -> Arguments {
        runner.arguments(
            &Vec::from_iter(quarantined.iter().map(|name| (*name).to_owned())),
            known,
            is_only,
            "/files".as_ref(),
        )
    }

    #[test]
    fn a_space_in_a_report_stands_for_any_white_space_in_a_title() {
        let found = Runner::Jest.arguments(&["a b".into()], &[], true, Path::new("/"));
        assert_eq!(found.lines.trim_end(), r"--testNamePattern=^\s*(?:a\r?\sb)\s*$");
    }

    #[test]
    fn a_case_stays_in_the_suite_if_another_would_be_left_out_with_it() {
        for (runner, case, other) in [
            (Runner::Jest, "cart pays", "Cart pays"),
            (Runner::Jest, "cart > loads", "stock > loads"),
            (Runner::Mocha, "cart::pays", "cart::pays (2)"),
            (Runner::Mocha, "cart::pays late", "cart pays::late"),
            (Runner::Go, "api::TestRoutes/GET_/users", "api::TestRoutes/GET_/users/42"),
            (Runner::Go, "api::TestRoutes", "api::TestRoutes/GET_/users"),
            (Runner::Maven, "a.CartTest::pays(String)[1]", "a.CartTest::pays(String)[2]"),
            (Runner::Go, "acme.example/shop::TestPay", "acme.example/bank::TestPay"),
        ] {
            let found = arguments(runner, &[case], &[case, other], false);
            assert!(found.lines.is_empty() && found.warnings.contains(other), "{found:?}");
            assert_ne!(arguments(runner, &[case, other], &[case, other], false).lines, "", "{case}");
            assert!(runner.check_exact(case, &[(case, true), (other, false)]).is_err(), "{case}");
        }
    }

    #[test]
    fn failing_twins_can_be_quarantined_but_not_a_go_test_with_a_longer_name_beside_it() {
        assert_eq!(Runner::Jest.check_exact("cart pays", &[("cart pays (2)", true)]), Ok(()));
        assert!(Runner::Go.check_exact("a::Test/users", &[("a::Test/users/42", true)]).is_err());
        let neighbours = [("a::Test", true), ("a::Test/users", false), ("a::Test/users/421", false)];
        assert_eq!(Runner::Go.check_exact("a::Test/users/42", &neighbours), Ok(()));
    }

    #[test]
    fn an_empty_quarantine_leaves_out_nothing_and_selects_nothing() {
        for (name, runner) in Runner::ALL {
            assert_eq!(arguments(runner, &[], &["a::b"], false), Arguments::default(), "{name}");
            assert_ne!(arguments(runner, &[], &["a::b"], true).lines, "", "{name}");
            assert!(!arguments(runner, &["a::b c\t$(d)"], &[], false).lines.contains([' ', '\t']), "{name}");
        }
    }

    #[test]
    fn go_skips_a_subtest_without_its_siblings() {
        let found =
            arguments(Runner::Go, &["shop::TestPay", "shop::TestPay/zero"], &["shop::TestPay/one"], false);
        assert_eq!(found.lines, "-skip=^TestPay$/^zero$\n");
    }
}
